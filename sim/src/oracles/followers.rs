//! Checks when a leader drops a follower from the ISR (`replica.lag.time.max.ms`), by the leader's own clock.
//!
//! A leader can be paused, so the upper bound counts its checks instead of the time.

use std::collections::{BTreeMap, VecDeque};

use partition::{Effect, Input, Replica};
use types::{BrokerId, LeaderEpoch, Mono, NextOffset, PartitionEpoch};

use super::log::show;
use super::{Judge, about};

/// A follower may lag during so many periods of half the lag time. A leader needs up to three.
const PERIODS_MAX: usize = 5;

/// The followers of one partition, as its leader sees them in one epoch.
#[derive(Debug, Default)]
pub(crate) struct Followers {
    epoch: Option<LeaderEpoch>,
    isr: Vec<BrokerId>,
    /// The last partition epoch in which the leader has asked for a change.
    proposed_in: Option<PartitionEpoch>,
    /// When the log got each end. Only the first is older than the lag time.
    ends: VecDeque<(Mono, NextOffset)>,
    /// The log end at the start of the last periods, the newest last.
    periods: VecDeque<(Mono, NextOffset)>,
    checks: u64,
    /// For each follower: the most that it has claimed, and the number of checks before its last fetch.
    fetched: BTreeMap<BrokerId, (NextOffset, u64)>,
}

impl Followers {
    pub fn isr(&self) -> &[BrokerId] {
        &self.isr
    }

    pub fn stepped(
        &mut self,
        (replica, input, effects): (&Replica, &Input, &[Effect]),
        now: Mono,
        lag_ms: i64,
        judge: &mut Judge,
    ) {
        let (epoch, end) = (Some(replica.leader_epoch()), replica.log_end());
        if self.epoch != epoch {
            *self = Followers {
                epoch,
                ..Followers::default()
            };
        }
        if self.ends.back().is_none_or(|it| it.1 != end) {
            // A full disk can take appends back.
            self.periods.retain(|it| it.1 <= end);
            self.ends.push_back((now, end));
        }
        // Half of an odd lag time is rounded down.
        let is_old = |at: Mono| at.after_ms(lag_ms - 1) <= now;
        while self.ends.get(1).is_some_and(|it| is_old(it.0)) {
            self.ends.pop_front();
        }
        let proposal = effects.iter().find_map(|effect| match effect {
            Effect::ChangeIsr(change) => Some(&change.staying),
            _ => None,
        });
        if proposal.is_some() {
            self.proposed_in = Some(replica.partition_epoch());
        }
        match input {
            Input::BecomeLeader {
                partition_epoch,
                isr,
                ..
            } if *partition_epoch == replica.partition_epoch() => {
                self.isr.clone_from(isr);
            }
            Input::FollowerFetched { follower, at } => {
                let known = self.fetched.entry(follower.id).or_default();
                *known = (known.0.max(at.held_end), self.checks);
            }
            Input::CheckFollowers { .. } => {
                let _about = about::partition(replica.partition());
                let old_end = self.ends.front().filter(|it| is_old(it.0)).map(|it| it.1);
                for id in self
                    .isr
                    .iter()
                    .filter(|id| proposal.is_some_and(|it| !it.contains(id)))
                {
                    self.judge_drop(replica, *id, old_end, judge);
                }
                self.checks += 1;
                if self
                    .periods
                    .back()
                    .is_none_or(|it| it.0.after_ms(lag_ms / 2) <= now)
                {
                    self.periods.push_back((now, end));
                }
                if self.periods.len() > PERIODS_MAX {
                    self.periods.pop_front();
                    self.judge_patience(replica, judge);
                }
            }
            _ => {}
        }
    }

    /// `old_end` is the log end of a lag time ago, if the epoch is that old.
    fn judge_drop(
        &self,
        replica: &Replica,
        id: BrokerId,
        old_end: Option<NextOffset>,
        judge: &mut Judge,
    ) {
        let holds = |end: NextOffset| replica.followers_with(end.position()).any(|it| it == id);
        // In a quiet partition, a follower that has stopped fetching goes with the first record that it lacks.
        let is_silent = self
            .fetched
            .get(&id)
            .is_none_or(|it| it.1 + 1 < self.checks);
        let lags =
            old_end.is_some_and(|end| !holds(end) || (is_silent && !holds(replica.log_end())));
        judge.check("R23", lags, || {
            let at = show(replica.partition());
            format!("the leader of {at} drops node {} from the ISR, although its log end of a lag time ago was {old_end:?}, and the follower has {:?}", id.0, self.fetched.get(&id).map(|it| it.0))
        });
    }

    fn judge_patience(&self, replica: &Replica, judge: &mut Judge) {
        let Some(&(_, due)) = self.periods.front() else {
            return;
        };
        let mut followers = self.isr.iter().filter(|id| **id != replica.config().me);
        let lagging =
            followers.find(|id| self.fetched.get(id).map_or(NextOffset(0), |it| it.0) < due);
        judge.check("R23", lagging.is_none() || self.proposed_in == Some(replica.partition_epoch()), || {
            let at = show(replica.partition());
            format!("the leader of {at} keeps {lagging:?} in the ISR, which has lacked the records before {due:?} for twice the lag time")
        });
    }
}
