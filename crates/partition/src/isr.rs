//! The leader's view of its followers: what they have, and who belongs in the ISR.
//!
//! The controller owns the ISR. The leader proposes changes, and learns the result only from the
//! metadata. A proposal is valid for one partition epoch, and the controller can accept it at any
//! time during that epoch. So until the next partition epoch, the high watermark waits for every
//! replica that is in the ISR or was proposed for it (KIP-497).

use std::collections::{BTreeMap, BTreeSet};

use types::{BrokerId, LeaderEpoch, NextOffset, Offset, PartitionEpoch, sometimes};

use crate::effect::Effect;
use crate::follower::FetchPosition;
use crate::pack::packed;
use crate::read::{Isolation, Readable};
use crate::replica::Replica;

/// The sender of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Follower {
    pub id: BrokerId,
    pub broker_epoch: i64,
    /// Whether the metadata has this broker epoch, neither fenced nor shutting down (KIP-841).
    pub is_active: bool,
}

/// A request to the controller (AlterPartition).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IsrChange {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// The members that stay.
    pub staying: Vec<BrokerId>,
    /// A new member, with the broker epoch in which it has caught up (KIP-903).
    pub joining: Option<(BrokerId, i64)>,
}

/// What the last fetch or report of a follower showed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Progress {
    broker_epoch: i64,
    log_start: Offset,
    log_end: NextOffset,
    held_end: NextOffset,
    /// Outside the ISR: the leader's log end at the time of the fetch.
    aim: Option<NextOffset>,
    /// It is outside the ISR, but only one fetch behind. The high watermark waits for it, because
    /// under steady load it could never reach a moving high watermark.
    is_close: bool,
    /// Outside the ISR: it was ahead of its disk, which has got further since the last check.
    synced_since_check: bool,
}

packed! { struct Progress { broker_epoch, log_start, log_end, held_end, aim, is_close, synced_since_check } }

impl Progress {
    /// Decides whether a follower outside the ISR is close. The leader's log ends at `end`.
    fn approach(&mut self, before: Option<Progress>, end: NextOffset) {
        self.aim = Some(end);
        let Some(before) = before else { return };
        let has_synced = before.held_end < self.held_end.min(before.log_end);
        self.synced_since_check = has_synced || before.synced_since_check;
        let has_same_end = self.log_end == before.log_end;
        if has_synced && has_same_end {
            // It only reports a sync. Its last fetch may still reach the aim.
            (self.aim, self.is_close) = (before.aim, before.is_close);
            return;
        }
        // A report can also come just before the fetch from the same end.
        let keeps_pace =
            before.aim.is_some_and(|aim| aim <= self.log_end) || (has_same_end && before.is_close);
        // Producers must not wait for a follower that fetches while its disk stands still.
        let disk_works =
            self.held_end == self.log_end || self.synced_since_check || before.is_close;
        self.is_close = keeps_pace && disk_works;
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct InSync {
    /// The ISR of the latest partition epoch.
    pub(crate) isr: BTreeSet<BrokerId>,
    pub(crate) replicas: BTreeSet<BrokerId>,
    /// The number of replicas, without those that a reassignment is adding.
    pub(crate) replication_factor: usize,
    /// The ELR and the last known ELR.
    pub(crate) eligible: Vec<BrokerId>,
    /// Whether a change was proposed in this partition epoch.
    pub(crate) is_changing: bool,
    /// The replica that was proposed as a new member in this partition epoch.
    pub(crate) joining: Option<BrokerId>,
    /// Followers that have not fetched in this leader epoch are missing.
    pub(crate) followers: BTreeMap<BrokerId, Progress>,
    /// Followers that hold less than this lag too much.
    pub(crate) required: Option<NextOffset>,
}

impl InSync {
    /// The state at the start of a partition epoch.
    pub(crate) fn of(
        isr: Vec<BrokerId>,
        replicas: Vec<BrokerId>,
        adding: &[BrokerId],
        eligible: Vec<BrokerId>,
    ) -> InSync {
        let counts = |id: &&BrokerId| !adding.contains(id);
        InSync {
            isr: isr.into_iter().collect(),
            replication_factor: replicas.iter().filter(counts).count(),
            replicas: replicas.into_iter().collect(),
            eligible,
            ..InSync::default()
        }
    }

    /// The followers that the controller can elect. `None` stands for one that has not fetched.
    fn electable(&self, me: BrokerId) -> impl Iterator<Item = Option<&Progress>> {
        let others = self
            .isr
            .iter()
            .chain(&self.joining)
            .filter(move |id| **id != me);
        others.map(|id| self.followers.get(id))
    }

    /// The offset up to which all replicas that count have the log.
    pub(crate) fn held_by_all(&self, me: BrokerId, own_end: NextOffset) -> Option<NextOffset> {
        let close = self.followers.values().filter(|follower| follower.is_close);
        let mut all = self.electable(me).chain(close.map(Some));
        all.try_fold(own_end, |held, follower| Some(held.min(follower?.held_end)))
    }

    /// The offset before which all replicas in the ISR have deleted the log.
    pub(crate) fn low_watermark(&self, me: BrokerId, own_start: Offset) -> Option<Offset> {
        self.electable(me)
            .try_fold(own_start, |low, it| Some(low.min(it?.log_start)))
    }

    pub(crate) fn log_starts(&self) -> impl Iterator<Item = Offset> {
        self.followers.values().map(|it| it.log_start)
    }

    fn lags(&self, id: BrokerId) -> bool {
        self.followers.get(&id).map(|follower| follower.held_end) < self.required
    }
}

impl Replica {
    /// Whether the ISR is large enough for `min.insync.replicas`. As in Kafka, the replication
    /// factor is sufficient.
    #[must_use]
    pub fn has_min_isr(&self) -> bool {
        let wanted = usize::try_from(self.config.min_insync_replicas).unwrap_or(0);
        self.in_sync.isr.len() >= wanted.min(self.in_sync.replication_factor)
    }

    /// Whether a follower must start anew at this log's start, although its fetch is in range.
    ///
    /// An empty log names no epoch, so it cannot be compared. If it starts after this one, it has
    /// deleted the records in between, but an unclean election may have given their offsets to
    /// others. As a leader it would delete those on all replicas. A replica that can be elected
    /// has missed no such election, and must keep its end.
    #[must_use]
    pub fn must_start_anew(&self, id: BrokerId, at: &FetchPosition) -> bool {
        let InSync { isr, eligible, .. } = &self.in_sync;
        let is_electable =
            || isr.contains(&id) || eligible.contains(&id) || self.in_sync.joining == Some(id);
        at.log_start == at.log_end.position()
            && at.log_start > self.log_start
            && at.leader_epoch == self.leader_epoch
            && self.is_leader()
            && !is_electable()
    }

    /// Whether the high watermark waits for a follower that is not in the ISR yet.
    #[must_use]
    pub fn is_about_to_join(&self, id: BrokerId) -> bool {
        let is_close = self
            .in_sync
            .followers
            .get(&id)
            .is_some_and(|it| it.is_close);
        is_close || self.in_sync.joining == Some(id)
    }

    /// The followers in the ISR from which a consumer can read at `offset` (KIP-392).
    pub fn followers_with(&self, offset: Offset) -> impl Iterator<Item = BrokerId> {
        let has_it = move |it: &Progress| (it.log_start..=it.held_end.position()).contains(&offset);
        let isr = self.in_sync.isr.iter().copied();
        isr.filter(move |id| self.in_sync.followers.get(id).is_some_and(has_it))
    }

    pub(crate) fn follower_fetched(
        &mut self,
        follower: Follower,
        at: FetchPosition,
        out: &mut Vec<Effect>,
    ) {
        let before = self.in_sync.followers.get(&follower.id).copied();
        let is_old_process = before.is_some_and(|it| follower.broker_epoch < it.broker_epoch);
        sometimes!(Rare: "an earlier process of a follower fetches" if is_old_process);
        if !at.is_claim()
            && !is_old_process
            && let Some(progress) = self.in_sync.followers.get_mut(&follower.id)
            && progress.is_close
        {
            // It stays out for now, so producers must not wait for it.
            (progress.is_close, progress.aim) = (false, None);
            return self.advance_high_watermark(out);
        }
        if is_old_process || !at.is_claim() || !self.counts(follower.id, &at) {
            return;
        }
        let is_outside = !self.in_sync.isr.contains(&follower.id);
        let may_join = is_outside && follower.is_active;
        let mut progress = Progress {
            broker_epoch: follower.broker_epoch,
            log_start: at.log_start,
            log_end: at.log_end,
            held_end: at.held_end.min(at.log_end),
            aim: None,
            is_close: false,
            synced_since_check: false,
        };
        if is_outside {
            progress.approach(before, self.log_end);
            progress.is_close &= may_join;
        }
        self.in_sync.followers.insert(follower.id, progress);
        if may_join && !self.in_sync.is_changing && self.has_caught_up(follower.id, &progress) {
            sometimes!(Common: "a follower is proposed for the ISR");
            sometimes!(Common: "a follower joins the ISR behind the leader's end"
                if at.log_end < self.log_end);
            self.in_sync.joining = Some(follower.id);
            self.propose(Some((follower.id, follower.broker_epoch)), out);
        }
        self.advance_high_watermark(out);
        self.answer_deleted(out);
    }

    /// Whether a fetch comes from a replica of this epoch whose log agrees with this one.
    fn counts(&self, id: BrokerId, at: &FetchPosition) -> bool {
        let epoch_is_current = at.leader_epoch == self.leader_epoch;
        let from = at.log_end.position();
        let readable = self.readable(Isolation::LogEnd, None, at.last_epoch, from);
        let agrees = matches!(readable, Ok(Readable::UpTo(_)));
        sometimes!(Common: "a follower with another log is not counted" if !agrees);
        sometimes!(Common: "a fetch from another epoch is not counted" if !epoch_is_current);
        sometimes!(Uncommon: "an empty follower must start anew" if self.must_start_anew(id, at));
        let is_replica = self.in_sync.replicas.contains(&id);
        epoch_is_current
            && agrees
            && !self.must_start_anew(id, at)
            && id != self.config.me
            && is_replica
    }

    fn has_caught_up(&self, id: BrokerId, at: &Progress) -> bool {
        let end = at.held_end;
        // An earlier leader may have committed everything before the start of this epoch.
        let has_older = end >= self.epoch_start;
        let has_committed = end >= self.high_watermark;
        // Records before the leader's log start could not be compared.
        let is_compared = at.log_start >= self.log_start;
        // Below min ISR the high watermark stands still, so a follower can reach it and still lag.
        let keeps_up = !self.in_sync.lags(id);
        has_older && has_committed && is_compared && keeps_up
    }

    pub(crate) fn check_followers(&mut self, required: Option<NextOffset>, out: &mut Vec<Effect>) {
        if !self.is_leader() {
            return;
        }
        self.in_sync.required = required;
        for follower in self.in_sync.followers.values_mut() {
            // A follower that is ahead of a slow disk needs two syncs to reach the high watermark.
            follower.is_close &= follower.synced_since_check;
            follower.synced_since_check = false;
        }
        if !self.in_sync.is_changing && self.staying().count() < self.in_sync.isr.len() {
            sometimes!(Common: "a leader proposes to drop a follower from the ISR");
            self.propose(None, out);
        }
        self.advance_high_watermark(out);
    }

    /// The failed request may still reach the controller. Only a new partition epoch ends that
    /// doubt, so the leader proposes a change that the controller has no reason to refuse.
    pub(crate) fn isr_change_failed(&mut self, epoch: PartitionEpoch, out: &mut Vec<Effect>) {
        if self.is_leader() && epoch == self.partition_epoch && self.in_sync.is_changing {
            sometimes!(Common: "a change of the ISR fails and is proposed again");
            sometimes!(Common: "a change that adds to the ISR fails"
                if self.in_sync.joining.is_some());
            self.propose(None, out);
        }
    }

    fn staying(&self) -> impl Iterator<Item = BrokerId> {
        let isr = self.in_sync.isr.iter().copied();
        isr.filter(|id| *id == self.config.me || !self.in_sync.lags(*id))
    }

    fn propose(&mut self, joining: Option<(BrokerId, i64)>, out: &mut Vec<Effect>) {
        self.in_sync.is_changing = true;
        out.push(Effect::ChangeIsr(IsrChange {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            staying: self.staying().collect(),
            joining,
        }));
    }
}
