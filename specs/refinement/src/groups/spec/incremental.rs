//! The abstract state of a consumer, share or streams group, and the actions that may change it.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Str;
use types::{Mono, Uuid};

/// A topic id and a partition.
pub type Unit = (Uuid, i32);

/// The epoch of a static member that has left for a while.
pub const AWAY: i32 = -2;

#[derive(Clone, Debug, Default)]
pub struct Group {
    /// `consumer`, `share` or `streams`.
    pub protocol: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    /// The time of the last assignment, if this coordinator has made it.
    pub assigned_at: Option<i64>,
    /// Whether it is taking over the members of a classic group.
    pub is_converting: bool,
    pub members: BTreeMap<Str, Member>,
}

#[derive(Clone, Debug, Default)]
pub struct Member {
    pub profile: Profile,
    pub target: BTreeSet<Unit>,
    /// `None` until its first record.
    pub holding: Option<Holding>,
    pub session_end: Mono,
    /// By then it must have revoked, or as a classic member have joined or synced.
    pub rebalance_end: Option<Mono>,
}

/// What a member says about itself.
#[derive(Clone, Debug, Default)]
pub struct Profile {
    pub instance: Option<Str>,
    pub rebalance_ms: i32,
    pub classic_session_ms: Option<i32>,
    pub topics: Vec<Str>,
}

/// What a member owns. Each unit has the epoch in which the member got it.
#[derive(Clone, Debug, Default)]
pub struct Holding {
    pub epoch: i32,
    pub must_revoke: bool,
    pub assigned: BTreeMap<Unit, i32>,
    pub revoking: BTreeMap<Unit, i32>,
}

/// What a request says that its member owns.
#[derive(Clone, Debug)]
pub enum Claim {
    Unchanged,
    Only(BTreeSet<Unit>),
    /// The request has no units in a form that the specification reads.
    Unknown,
}

#[derive(Debug)]
pub enum Action<'a> {
    RaiseEpoch {
        to: i32,
    },
    Assign {
        epoch: i32,
    },
    /// Adds a member, or changes what it says about itself.
    Admit {
        member: &'a Str,
        profile: Profile,
        by: Option<&'a Str>,
    },
    Reconcile {
        member: &'a Str,
        new: Holding,
        by: Option<&'a Str>,
        claim: &'a Claim,
    },
    /// Removes a member that has neither left nor been replaced.
    Expel {
        member: &'a Str,
    },
    Commit {
        member: &'a Str,
        epoch: i32,
        units: &'a [Unit],
    },
    /// Ends a decision. If it has removed a member, this was the epoch before.
    Finish {
        shrunk_in: Option<i32>,
    },
}

impl Holding {
    fn since(&self, unit: &Unit) -> Option<i32> {
        self.assigned.get(unit).or(self.revoking.get(unit)).copied()
    }

    fn units(&self) -> impl Iterator<Item = &Unit> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}

impl Group {
    pub fn apply(&mut self, action: &Action<'_>, now: Mono) -> Result<(), String> {
        match *action {
            Action::RaiseEpoch { to } => {
                guard!(to >= self.epoch, "the group has epoch {}", self.epoch);
                self.epoch = to;
            }
            Action::Assign { epoch } => {
                guard!(epoch == self.epoch, "the group has epoch {}", self.epoch);
                self.assignment_epoch = epoch;
            }
            Action::Admit {
                member,
                ref profile,
                by,
            } => {
                guard!(
                    by == Some(member) || self.is_converting,
                    "only its own request changes a member"
                );
                self.members.entry(member.clone()).or_default().profile = profile.clone();
            }
            Action::Reconcile {
                member,
                ref new,
                by,
                claim,
            } => {
                guard!(
                    by == Some(member) || self.is_converting,
                    "only its own request changes a member"
                );
                self.reconcile(member, new, claim, now)?;
            }
            Action::Expel { member } => {
                let it = self.members.remove(member).unwrap_or_default();
                let end = it
                    .rebalance_end
                    .map_or(it.session_end, |end| end.min(it.session_end));
                guard!(now >= end, "the member has {:?} left", end.since(now));
            }
            Action::Commit {
                member,
                epoch,
                units,
            } => {
                let Some(holding) = self.members.get(member).and_then(|it| it.holding.as_ref())
                else {
                    return Err("the sender must be a member".to_owned());
                };
                let has_kept = |unit| holding.since(unit).is_some_and(|since| since <= epoch);
                guard!(
                    epoch == holding.epoch || (epoch < holding.epoch && units.iter().all(has_kept)),
                    "the member must have owned the partitions since that epoch, but has {holding:?}"
                );
            }
            Action::Finish { shrunk_in } => {
                guard!(
                    shrunk_in.is_none_or(|it| self.epoch > it),
                    "a removal must raise the epoch"
                );
                guard!(
                    !self.members.is_empty() || self.assignment_epoch == self.epoch,
                    "an empty group must have the assignment of its epoch {}",
                    self.epoch
                );
                let (mut instances, mut units) = (BTreeSet::new(), BTreeSet::new());
                for (id, it) in &self.members {
                    let instance = it.profile.instance.as_ref();
                    guard!(
                        instance.is_none_or(|it| instances.insert(it)),
                        "another member has the instance id of {id}"
                    );
                    guard!(
                        it.target.iter().all(|it| units.insert(it)),
                        "the target of {id} overlaps with another"
                    );
                }
            }
        }
        Ok(())
    }

    fn reconcile(
        &mut self,
        id: &Str,
        new: &Holding,
        claim: &Claim,
        now: Mono,
    ) -> Result<(), String> {
        for (other, it) in self.members.iter().filter(|(other, _)| *other != id) {
            let shared = new.units().find(|unit| {
                it.holding
                    .as_ref()
                    .is_some_and(|it| it.since(unit).is_some())
            });
            guard!(shared.is_none(), "member {other} still owns {shared:?}");
        }
        let Some(member) = self.members.get_mut(id) else {
            return Err("the member must exist".to_owned());
        };
        let old = member.holding.replace(new.clone());
        // A static member that returns begins with the partitions of its predecessor.
        let inherits = old.is_none() && new.epoch == 0 && member.profile.instance.is_some();
        if self.is_converting || inherits {
            return Ok(());
        }
        let (old, target) = (old.unwrap_or_default(), &member.target);
        let foreign = new
            .units()
            .find(|it| old.since(it).is_none() && !target.contains(it));
        guard!(foreign.is_none(), "the target lacks {foreign:?}");
        if new.epoch != old.epoch && new.epoch != AWAY {
            guard!(
                new.epoch == self.assignment_epoch,
                "the assignment has epoch {}",
                self.assignment_epoch
            );
            let kept = new.units().find(|it| !target.contains(it));
            guard!(
                kept.is_none() && !new.must_revoke,
                "the member must first give up {kept:?}"
            );
        }
        let is_in_use = |unit: &&Unit| match claim {
            Claim::Unchanged => true,
            Claim::Only(units) => units.contains(unit),
            Claim::Unknown => false,
        };
        let taken = old
            .units()
            .filter(is_in_use)
            .find(|it| new.since(it).is_none());
        guard!(taken.is_none(), "the member has not given up {taken:?}");
        member.rebalance_end = new.must_revoke.then(|| member.rebalance_end_from(now));
        Ok(())
    }
}

impl Member {
    pub fn rebalance_end_from(&self, now: Mono) -> Mono {
        now.after_ms(self.profile.rebalance_ms.max(0).into())
    }
}
