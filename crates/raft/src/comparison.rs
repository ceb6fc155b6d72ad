//! A replica that has just started compares logs with the other voters before it votes.
//!
//! Its disk may have gone back to an earlier snapshot, and nothing on the disk shows that. It has then
//! forgotten records that it acknowledged, and votes that it gave. The other voters still have both. So
//! until the replica has caught up with a leader, it votes only for a candidate (itself included)
//!
//! * whose log is as complete as that of every other voter, and
//! * in an epoch that no other voter had reached when this replica first heard from it.
//!
//! This needs no messages of its own. A voter without a leader shows its log in each fetch and each
//! pre-vote. Voters that have kept running vote as usual, so the failover after a crash does not wait.
//!
//! A majority must be enough to go on. So the replica gives up on silent voters after one wait, and on a
//! fuller voter that does not win after [`WAITS_MAX`]. It then skips epochs, because that voter may have
//! other records of the next ones. Logs that differ in their epochs are noticed when the voter returns.

use std::collections::BTreeMap;

use types::{BrokerId, LeaderEpoch, Mono, NextOffset, sometimes};

use crate::election::Role;
use crate::message::{Effect, Request, Timer};
use crate::quorum::QuorumReplica;

/// An election that passes over a voter skips at least so many epochs, and at most twice as many.
pub const EPOCHS_SKIPPED_MIN: i32 = 1_000;
/// One wait lasts so many fetch timeouts.
const FETCH_TIMEOUTS_PER_WAIT: i64 = 4;
const WAITS_MAX: u8 = 3;
/// Limits the memory that unknown candidates can use.
const NODES_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Comparison {
    /// By node, because a voter that has lost its disk has nothing left to compare.
    shown: BTreeMap<BrokerId, Shown>,
    /// The epoch at the start of this replica.
    first_epoch: LeaderEpoch,
    /// How many waits have ended without a leader.
    waits: u8,
    is_waiting: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Shown {
    /// The epoch of its first request. This replica cannot have voted for it in a later one.
    first_epoch: LeaderEpoch,
    log_end: (LeaderEpoch, NextOffset),
}

impl Comparison {
    pub fn new(first_epoch: LeaderEpoch) -> Comparison {
        Comparison {
            shown: BTreeMap::new(),
            first_epoch,
            waits: 0,
            is_waiting: false,
        }
    }
}

impl QuorumReplica {
    /// Whether the vote of this replica still depends on the logs of the others.
    #[must_use]
    pub fn is_comparing(&self) -> bool {
        self.comparison.is_some()
    }

    /// The other voters that have not shown their logs since this replica started.
    pub fn uncompared_voters(&self) -> impl Iterator<Item = BrokerId> {
        let is_silent =
            |id: &BrokerId| (self.comparison.as_ref()).is_some_and(|it| !it.shown.contains_key(id));
        self.other_voters().filter(is_silent)
    }

    /// Notes the log that the sender of `request` has.
    pub(crate) fn compare_with_sender(
        &mut self,
        now: Mono,
        request: &Request,
        out: &mut Vec<Effect>,
    ) {
        if !self.is_comparing() {
            return;
        }
        let (sender, first_epoch, log_end) = match *request {
            // The candidate can be a voter that this replica has forgotten.
            Request::Vote {
                epoch,
                candidate,
                voter,
                last_epoch,
                log_end,
                ..
            } if voter == self.config.me => {
                self.begin_wait(now, out);
                (candidate.id, epoch, (last_epoch, log_end))
            }
            Request::Fetch {
                epoch,
                replica,
                from,
                last_epoch,
                ..
            } if self.other_voters().any(|id| id == replica.id) => {
                (replica.id, epoch, (last_epoch, from))
            }
            _ => return,
        };
        if let Some(Comparison { shown, .. }) = &mut self.comparison
            && shown.len() < NODES_MAX
        {
            let first = Shown {
                first_epoch,
                log_end,
            };
            shown.entry(sender).or_insert(first).log_end = log_end;
        }
    }

    /// Whether the logs of the others allow a vote for `candidate` in `epoch`.
    pub(crate) fn may_support(
        &self,
        candidate: BrokerId,
        log_end: (LeaderEpoch, NextOffset),
        epoch: LeaderEpoch,
    ) -> bool {
        let Some(comparison) = &self.comparison else {
            return true;
        };
        // Only a founder stands with an empty log, and it has seen that all logs are empty.
        if log_end.1 == NextOffset(0) {
            return true;
        }
        let allows = |(id, it): (&BrokerId, &Shown)| {
            *id == candidate || (it.log_end <= log_end && it.first_epoch < epoch)
        };
        let is_patient = comparison.waits == 0 && self.misses_a_voter();
        !is_patient && comparison.shown.iter().all(allows)
    }

    /// An election needs this replica. If none succeeds in time, the replica asks for less.
    pub(crate) fn begin_wait(&mut self, now: Mono, out: &mut Vec<Effect>) {
        if let Some(comparison) = &mut self.comparison
            && !std::mem::replace(&mut comparison.is_waiting, true)
        {
            let wait_ms = self.config.fetch_timeout_ms * FETCH_TIMEOUTS_PER_WAIT;
            self.set_timer(Timer::Comparison, now, wait_ms, out);
        }
    }

    pub(crate) fn end_wait(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let misses_a_voter = self.misses_a_voter();
        let Some(comparison) = &mut self.comparison else {
            return;
        };
        comparison.is_waiting = false;
        if let Role::Resigned
        | Role::Follower {
            has_heard: true, ..
        } = self.role
        {
            return;
        }
        comparison.waits += 1;
        let first_epochs = comparison.shown.values().map(|it| it.first_epoch);
        let known = first_epochs.fold(comparison.first_epoch, LeaderEpoch::max);
        if comparison.waits == WAITS_MAX {
            self.comparison = None;
        } else if !misses_a_voter {
            return;
        }
        sometimes!(Uncommon: "a voter gives up on comparing its log with another");
        // Another voter may have skipped them already.
        let least = known.0.saturating_add(EPOCHS_SKIPPED_MIN);
        if self.epoch().0 < least {
            // The forgotten history can have skipped from the same epoch.
            let spread = i32::try_from(self.random_ms(EPOCHS_SKIPPED_MIN.into())).unwrap_or(0);
            let epoch = LeaderEpoch(least.saturating_add(spread));
            self.observe_epoch(now, epoch, BrokerId::NONE, out);
        }
    }

    /// A replica with an empty log may not even know who the voters are.
    fn misses_a_voter(&self) -> bool {
        let knows_none = self.voters.latest().is_empty() && self.config.founders.is_empty();
        knows_none || self.uncompared_voters().next().is_some()
    }

    fn other_voters(&self) -> impl Iterator<Item = BrokerId> {
        let voters = self.voters.latest();
        let founders = self.config.founders.keys().filter(|_| voters.is_empty());
        let all = voters.iter().map(|it| it.id).chain(founders.copied());
        all.filter(|id| *id != self.config.me.id)
    }
}
