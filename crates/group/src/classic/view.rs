//! What the specification of groups sees of classic groups, whose rebalances are not in the log.

use protocol::Str;

use super::GroupState;
use crate::coordinator::Soft;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicView<'a> {
    pub group_id: &'a Str,
    pub state: GroupState,
    pub generation_id: i32,
    pub leader: Option<&'a Str>,
    pub members: Vec<MemberView<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberView<'a> {
    pub member_id: &'a Str,
    pub instance_id: Option<&'a Str>,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    /// Whether its JoinGroup or SyncGroup waits for an answer.
    pub is_waiting: bool,
    /// Whether it has yet to send SyncGroup in this generation.
    pub owes_sync: bool,
}

impl Soft {
    /// The classic groups with members.
    pub fn classic_groups(&self) -> impl Iterator<Item = ClassicView<'_>> {
        let groups = self.groups.values().filter(|it| !it.members.is_empty());
        groups.map(|group| {
            let members = group.members.values().map(|it| MemberView {
                member_id: &it.member_id,
                instance_id: it.group_instance_id.as_ref(),
                session_timeout_ms: it.session_timeout_ms,
                rebalance_timeout_ms: it.rebalance_timeout_ms,
                is_waiting: it.awaiting_join.is_some() || it.awaiting_sync.is_some(),
                owes_sync: group.pending_sync.contains(&it.member_id),
            });
            ClassicView {
                group_id: &group.group_id,
                state: group.state,
                generation_id: group.generation_id,
                leader: group.leader.as_ref(),
                members: members.collect(),
            }
        })
    }
}
