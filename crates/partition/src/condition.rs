//! Whether the open log of a replica can be trusted, and how it gets there again.
//!
//! ```text
//! sound --> damaged --> resigned --> on trial --> cut at the damage --> a new replica, sound
//! ```
//!
//! A repair cuts off the damage, and with it good records that may be damaged at the leader. So a
//! *trial* comes first: the replica fetches all that it would cut, and throws it away. If the leader
//! cannot read it, nothing is cut.

use types::{BrokerId, LeaderEpoch, NextOffset, Offset, sometimes};

use crate::defect::{Defect, Membership, Remedy, Standing};
use crate::effect::Cut;
use crate::follower::{FetchPosition, LeaderAnswer};
use crate::replica::{Durability, Replica};
use crate::report::{Health, Report};

/// After so many disk errors at one offset, the records there count as damaged.
const READ_FAILURES_MAX: u32 = 3;
/// So many offsets with disk errors are remembered.
const UNREADABLE_MAX: usize = 4;
/// After so many errors at other offsets, these take their place.
const OTHER_FAILURES_MAX: u32 = 256;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Condition {
    /// See [`Defect::DroppedAppends`].
    dropped_appends_in: Option<LeaderEpoch>,
    /// The disk was not the reason for that, so the replica can lead the next epoch.
    can_go_on: bool,
    /// The log has lost records that may be committed. A new epoch is not enough then.
    is_short: bool,
    unreadable: Unreadable,
    damage: Option<Damage>,
    /// See [`Condition::disputes`].
    disputed_in: Option<LeaderEpoch>,
}

/// The reads that the disk has refused. Readers of one bad sector can begin at different offsets, and
/// retry in turn. Errors at different offsets do not add up, because a repair cuts the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Unreadable {
    /// Where reads began, and how often they failed.
    offsets: [Option<(Offset, u32)>; UNREADABLE_MAX],
    other_failures: u32,
}

impl Unreadable {
    fn add(&mut self, from: Offset) {
        let mut places = self.offsets.iter_mut();
        if let Some(place) = places.find(|it| it.is_none_or(|(at, _)| at == from)) {
            let (_, failures) = place.get_or_insert((from, 0));
            *failures = failures.saturating_add(1);
        } else if self.other_failures < OTHER_FAILURES_MAX {
            self.other_failures += 1;
        } else {
            *self = Unreadable::default();
        }
    }

    fn damaged(&self) -> impl Iterator<Item = Offset> {
        let known = self.offsets.iter().flatten();
        known.filter_map(|(at, failures)| (*failures >= READ_FAILURES_MAX).then_some(*at))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Damage {
    from: Offset,
    found_in: LeaderEpoch,
    /// The next fetch of the trial.
    trial: Option<FetchPosition>,
}

impl Condition {
    /// The replica has closed its log in `epoch`, and so dropped appends that others may have. If the
    /// log `was_sound`, it has all that was written, and so all committed records.
    #[must_use]
    pub fn after_dropped_appends(self, epoch: LeaderEpoch, was_sound: bool) -> Condition {
        Condition {
            dropped_appends_in: Some(epoch),
            can_go_on: was_sound && (self.can_go_on || self.allows_role_in(epoch)),
            is_short: self.is_short,
            ..Condition::default()
        }
    }

    /// The log was opened again in `epoch`, and lacks records that were written to it.
    #[must_use]
    pub fn of_short_log(epoch: LeaderEpoch) -> Condition {
        Condition {
            dropped_appends_in: Some(epoch),
            is_short: true,
            ..Condition::default()
        }
    }

    #[must_use]
    pub fn is_short(&self) -> bool {
        self.is_short
    }

    /// Call this before the replica takes a role. If an election has overtaken the resignation of a
    /// short log, it resigns again.
    pub fn follow(&mut self, now: impl FnOnce() -> Membership) {
        if let Some(now) = self.is_short.then(now)
            && self.allows_role_in(now.leader_epoch)
        {
            self.is_short = now.standing == Standing::Eligible && now.has_successor;
            self.dropped_appends_in = self.is_short.then_some(now.leader_epoch);
        }
    }

    /// Whether the replica may lead or follow in `epoch`.
    #[must_use]
    pub fn allows_role_in(&self, epoch: LeaderEpoch) -> bool {
        self.dropped_appends_in.is_none_or(|it| it < epoch)
    }

    /// A damaged follower fetches only for its trial.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.damage.is_some()
    }

    /// The disk has refused a read.
    pub fn read_failed(&mut self, from: Offset) {
        if !self.is_damaged() {
            self.unreadable.add(from);
        }
    }

    /// Whether the follower must not act on this answer, because the leader may have an old disk. It asks the controller
    /// for a comparison instead. That cannot help if the leader has `committed` records that this log lacks.
    pub(crate) fn disputes(
        &mut self,
        asked: FetchPosition,
        answer: LeaderAnswer,
        committed: NextOffset,
        now: Membership,
    ) -> bool {
        let disputes = matches!(answer, LeaderAnswer::Diverging(it) if committed <= it.end)
            && asked.leader_epoch == now.leader_epoch
            && now.is_uncompared;
        sometimes!(Rare: "a follower asks for a comparison before it cuts its log" if disputes);
        self.disputed_in = disputes.then_some(now.leader_epoch);
        disputes
    }

    /// Returns what the controller must hear. `faulty` is the first offset that storage knows to be
    /// damaged. Call this after each change, and now and then, because a report can get lost.
    pub fn review(
        &mut self,
        replica: &Replica,
        faulty: Option<Offset>,
        is_compacted: bool,
        now: Membership,
    ) -> Option<Report> {
        if replica.is_offline() {
            return Defect::Unusable.report(now, None);
        }
        let extent = Some(replica.extent());
        if !self.allows_role_in(now.leader_epoch) {
            sometimes!(Uncommon: "a replica has dropped appends of its epoch");
            let can_lead = self.can_go_on && faulty.is_none();
            return Defect::DroppedAppends.report(now, extent.filter(|_| can_lead));
        }
        let first = self.first_damaged(faulty, replica.log_start());
        // The leader may have dropped a tombstone or a marker that the records before the damage need.
        let first = first.map(|at| {
            if is_compacted {
                replica.log_start()
            } else {
                at
            }
        });
        self.damage = first.map(|from| self.damage_at(from, now));
        if let Some(damage) = self.damage {
            sometimes!(Uncommon: "a replica reports damage");
            return Defect::Damaged(damage.found_in).report(now, extent);
        }
        if self.disputed_in == Some(now.leader_epoch) && now.is_uncompared {
            return Some(now.report(Health::Diverged, extent));
        }
        let can_return = now.standing == Standing::LastKnown
            && replica.config().durability == Durability::Synced;
        (can_return || now.leader == BrokerId::NONE).then(|| now.report(Health::Sound, extent))
    }

    fn first_damaged(&self, faulty: Option<Offset>, log_start: Offset) -> Option<Offset> {
        let unreadable = self.unreadable.damaged().filter(|at| *at >= log_start);
        let faulty = faulty.map(|from| from.max(log_start));
        unreadable.chain(faulty).min()
    }

    /// A new leader or an earlier damage starts the trial again.
    fn damage_at(&self, from: Offset, now: Membership) -> Damage {
        let found_in = self.damage.map_or(now.leader_epoch, |it| it.found_in);
        let running = self.damage.filter(|it| it.from == from);
        let trial = (running.and_then(|it| it.trial))
            .filter(|trial| trial.leader_epoch == now.leader_epoch)
            .unwrap_or(FetchPosition::without_claim(
                now.leader_epoch,
                from.end_before(),
            ));
        let may_repair = Defect::Damaged(found_in).remedy(now) == Remedy::Repair;
        Damage {
            from,
            found_in,
            trial: may_repair.then_some(trial),
        }
    }

    /// What to fetch next for the trial.
    #[must_use]
    pub fn trial(&self) -> Option<FetchPosition> {
        self.damage?.trial
    }

    /// The leader has answered with records that end at `sent`, if any. Returns the cut when the
    /// trial is passed.
    pub fn trial_answered(
        &mut self,
        replica: &Replica,
        asked: FetchPosition,
        answer: LeaderAnswer,
        sent: Option<NextOffset>,
    ) -> Option<Cut> {
        let damage = self.damage.as_mut().filter(|it| it.trial == Some(asked))?;
        let log_end = sent.unwrap_or(asked.log_end);
        damage.trial = Some(FetchPosition::without_claim(asked.leader_epoch, log_end));
        let leader_has_more = match answer {
            LeaderAnswer::Agreed(leader) => sent.is_some() || log_end < leader.high_watermark,
            LeaderAnswer::Diverging(_) | LeaderAnswer::OutOfRange { .. } => false,
        };
        let to = damage.from.end_before();
        (!leader_has_more || log_end >= replica.log_end()).then_some(Cut::Truncate { to })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn damaged_after(failures: impl IntoIterator<Item = i64>) -> Option<Offset> {
        let mut condition = Condition::default();
        for from in failures {
            condition.read_failed(Offset(from));
        }
        condition.first_damaged(None, Offset(0))
    }

    #[test]
    fn a_short_log_takes_no_role_while_it_is_eligible_and_has_a_successor() {
        for (standing, has_successor, is_allowed) in [
            (Standing::Eligible, true, false),
            (Standing::Eligible, false, true),
            (Standing::Outside, true, true),
        ] {
            let short = Condition::of_short_log(LeaderEpoch(3));
            let mut moved_again = short.after_dropped_appends(LeaderEpoch(3), true);
            moved_again.follow(|| Membership {
                leader: BrokerId(1),
                leader_epoch: LeaderEpoch(4),
                partition_epoch: types::PartitionEpoch(4),
                standing,
                has_other_copy: true,
                has_successor,
                is_uncompared: false,
            });
            assert_eq!(moved_again.allows_role_in(LeaderEpoch(4)), is_allowed);
            assert!(!moved_again.can_go_on);
        }
    }

    #[test]
    fn only_repeated_errors_are_damage_and_other_readers_do_not_hide_them() {
        assert_eq!(damaged_after([7, 4, 9, 1, 7]), None);
        assert_eq!(damaged_after([7, 4, 7, 4, 7]), Some(Offset(7)));
        assert_eq!(damaged_after((10..50).cycle().take(90)), Some(Offset(10)));
        let later = (0..4).chain([90; 300]);
        assert_eq!(damaged_after(later), Some(Offset(90)));
    }
}
