//! Moves a member towards its target, and decides whose commits count.
//!
//! **Source**: KIP-848, KIP-1251; Kafka's `CurrentAssignmentBuilder`.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{OffsetCommitRequest, Str};
use types::{ErrorCode, sometimes};

use super::{Change, Current, Draft, Group, MemberState, Protocol, Rebalance, Units};
use crate::requests::Commit;

impl<P: Protocol> Draft<'_, P> {
    /// Takes the next step for a member that reports to own `owned`. `None` means the same as
    /// before. Returns whether its assignment has changed.
    pub fn reconcile(&mut self, member_id: &Str, owned: Option<&Units<P>>) -> bool {
        let old = self.group.current(member_id);
        let Some(new) = self.group.next(member_id, &old, owned) else {
            self.keep_alive(member_id, Rebalance::Unchanged);
            return false;
        };
        let has_changed = !new.assigned.keys().eq(old.assigned.keys());
        let rebalance = match new.state {
            MemberState::Unrevoked => Rebalance::Begins,
            MemberState::Stable | MemberState::Unreleased => Rebalance::Done,
        };
        self.keep_alive(member_id, rebalance);
        self.write(Change::Current(member_id.clone(), Some(Arc::new(new))));
        has_changed
    }
}

impl<P: Protocol> Group<P> {
    /// The next state of a member, if it can take a step.
    pub(crate) fn next(
        &self,
        member_id: &Str,
        old: &Current<P>,
        owned: Option<&Units<P>>,
    ) -> Option<Current<P>> {
        let epoch = self.assignment_epoch();
        let owns_any = |units: &BTreeMap<P::Unit, i32>| {
            units
                .keys()
                .any(|unit| owned.is_none_or(|owned| owned.contains(unit)))
        };
        if (old.state == MemberState::Stable && old.epoch == epoch) || owns_any(&old.revoking) {
            return None;
        }
        let target = self.target(member_id);
        let (mut assigned, revoking): (BTreeMap<_, _>, BTreeMap<_, _>) =
            (old.assigned.clone().into_iter()).partition(|(unit, _)| target.contains(unit));
        if owns_any(&revoking) {
            sometimes!(Common: "a member must give up partitions");
            return Some(Current {
                epoch: old.epoch,
                // A late heartbeat of an earlier epoch must not confirm this revocation.
                previous_epoch: old.epoch,
                state: MemberState::Unrevoked,
                assigned,
                revoking,
            });
        }
        for unit in target.iter() {
            if !assigned.contains_key(unit) && P::is_free(self, member_id, unit) {
                assigned.insert(unit.clone(), epoch);
            }
        }
        sometimes!(Common: "a member waits for partitions of another"
            if assigned.len() < target.len());
        let new = Current {
            epoch,
            previous_epoch: old.epoch,
            state: if assigned.len() == target.len() {
                MemberState::Stable
            } else {
                MemberState::Unreleased
            },
            assigned,
            revoking: BTreeMap::new(),
        };
        ((new.epoch, new.state, &new.assigned) != (old.epoch, old.state, &old.assigned))
            .then_some(new)
    }

    /// Checks whether a commit is allowed.
    pub(crate) fn validate_commit(
        &self,
        request: &OffsetCommitRequest,
        commit: Commit,
    ) -> Result<(), ErrorCode> {
        let epoch = request.generation_id_or_member_epoch;
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self
            .members
            .get(&request.member_id)
            .ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        let stale = match commit {
            _ if P::classic_session_timeout_ms(member).is_some() => ErrorCode::ILLEGAL_GENERATION,
            _ if commit.knows_member_epochs() => ErrorCode::STALE_MEMBER_EPOCH,
            Commit::InTransaction(_) => ErrorCode::ILLEGAL_GENERATION,
            Commit::Version(_) => return Err(ErrorCode::UNSUPPORTED_VERSION),
        };
        let current = self.current(&request.member_id);
        if !(0..=current.epoch).contains(&epoch) {
            sometimes!(Rare: "a commit has a member epoch out of range");
            return Err(stale);
        }
        if epoch == current.epoch {
            return Ok(());
        }
        // A heartbeat has overtaken the commit. That is harmless for units that the member has
        // owned ever since.
        let unit_of = P::committers(self);
        for topic in &request.topics {
            for partition in &topic.partitions {
                let unit = unit_of(topic, partition.partition_index);
                let since = unit
                    .and_then(|unit| current.assigned.get(&unit).or(current.revoking.get(&unit)));
                if since.is_none_or(|since| *since > epoch) {
                    sometimes!(Uncommon: "a commit with an old epoch names a moved partition");
                    return Err(stale);
                }
            }
        }
        sometimes!(Uncommon: "a commit with an old epoch is accepted");
        Ok(())
    }

    /// Checks an OffsetFetch that names a member.
    pub(crate) fn validate_fetch(&self, member_id: &str, epoch: i32) -> Result<(), ErrorCode> {
        let member = self
            .members
            .get(member_id)
            .ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if self.current(member_id).epoch == epoch {
            Ok(())
        } else if P::classic_session_timeout_ms(member).is_some() {
            Err(ErrorCode::ILLEGAL_GENERATION)
        } else {
            sometimes!(Rare: "an OffsetFetch has an old member epoch");
            Err(ErrorCode::STALE_MEMBER_EPOCH)
        }
    }
}
