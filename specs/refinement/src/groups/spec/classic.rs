//! The abstract state of a classic group with members, and the actions that may change it.

use std::collections::BTreeMap;

use group::GroupState;
use protocol::Str;
use types::Mono;

#[derive(Clone, Debug)]
pub struct Group {
    pub state: GroupState,
    pub generation: i32,
    pub leader: Option<Str>,
    /// The members must have joined, or sent SyncGroup, between these moments. Their timeouts can differ.
    pub phase_end: (Mono, Mono),
    pub members: BTreeMap<Str, Member>,
}

#[derive(Clone, Debug, Default)]
pub struct Member {
    pub instance: Option<Str>,
    pub session_ms: i32,
    pub rebalance_ms: i32,
    /// Whether its JoinGroup or SyncGroup waits.
    pub is_waiting: bool,
    pub owes_sync: bool,
    /// Whether it waits for its first generation.
    pub is_new: bool,
    /// Whether the generation was formed without this static member.
    pub is_absent: bool,
    /// Its session ends between these moments. A heartbeat must renew it, and any request may.
    pub session_end: (Mono, Mono),
}

#[derive(Debug)]
pub enum Action<'a> {
    Admit {
        member: &'a Str,
        instance: Option<&'a Str>,
        is_asked: bool,
    },
    /// Removes a member that has neither left nor been replaced.
    Expel { member: &'a Str },
    /// `joiner` is the member whose request completes the rebalance.
    Form {
        generation: i32,
        joiner: Option<&'a Str>,
    },
    /// Accepts a heartbeat, a SyncGroup or a commit.
    Hear {
        member: &'a Str,
        instance: Option<&'a Str>,
        generation: i32,
    },
    /// Writes the assignment of a new generation.
    Assign {
        by: Option<&'a Str>,
        generation: i32,
    },
}

impl Group {
    pub fn apply(&mut self, action: &Action<'_>, now: Mono) -> Result<(), String> {
        match *action {
            Action::Admit {
                member,
                instance,
                is_asked,
            } => {
                guard!(is_asked, "only a JoinGroup adds a member");
                let is_taken = self
                    .members
                    .values()
                    .any(|it| it.instance.as_ref() == instance);
                guard!(
                    instance.is_none() || !is_taken,
                    "another member has this instance id"
                );
                let new = Member {
                    instance: instance.cloned(),
                    is_new: true,
                    ..Member::default()
                };
                self.members.insert(member.clone(), new);
            }
            Action::Expel { member } => {
                let it = self.members.remove(member).unwrap_or_default();
                // A member cannot send heartbeats while its request waits.
                let is_silent = now >= it.session_end.0 && (it.is_new || !it.is_waiting);
                let is_late = now >= self.phase_end.0 && self.awaits(&it);
                // Without a timeout, a whole rebalance can pass in one step.
                guard!(
                    is_silent || is_late || it.rebalance_ms == 0,
                    "{:?} of its session are left, and {:?} of the phase {:?}: {it:?}",
                    it.session_end.0.since(now),
                    self.phase_end.0.since(now),
                    self.state
                );
            }
            Action::Form { generation, joiner } => {
                guard!(
                    generation > self.generation,
                    "the group has generation {}",
                    self.generation
                );
                let is_joining = self.state == GroupState::PreparingRebalance;
                for (id, it) in &mut self.members {
                    let has_joined =
                        (is_joining && it.is_waiting) || it.is_new || Some(id) == joiner;
                    guard!(
                        has_joined || it.instance.is_some(),
                        "member {id} has not joined"
                    );
                    (it.is_new, it.is_absent) = (false, !has_joined);
                }
                self.generation = generation;
            }
            Action::Hear {
                member,
                instance,
                generation,
            } => {
                let Some(it) = self.members.get(member) else {
                    return Err("the sender must be a member".to_owned());
                };
                guard!(
                    instance.is_none_or(|id| it.instance.as_ref() == Some(id)),
                    "the instance id is not its own"
                );
                guard!(
                    generation == self.generation,
                    "the group has generation {}",
                    self.generation
                );
                guard!(!it.is_absent, "the member has not joined this generation");
            }
            Action::Assign { by, generation } => {
                guard!(
                    by.is_some() && by == self.leader.as_ref(),
                    "only the leader {:?} assigns",
                    self.leader
                );
                guard!(
                    generation == self.generation,
                    "the group has generation {}",
                    self.generation
                );
            }
        }
        Ok(())
    }

    /// Whether the end of the phase removes the member. A static member need not join.
    pub fn awaits(&self, member: &Member) -> bool {
        match self.state {
            GroupState::PreparingRebalance => !member.is_waiting && member.instance.is_none(),
            _ => member.owes_sync,
        }
    }
}
