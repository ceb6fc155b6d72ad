//! The share coordinator: stores the state of share partitions in a partition of
//! `__share_group_state`. It is a [`StateMachine`] without soft state but a timer.
//!
//! The group coordinator initialises and deletes a share partition. The leader of its partition
//! reads it once, and then writes each change.
//!
//! The log has a snapshot of each share partition, followed by updates. It cannot be compacted,
//! because each update counts. Instead the coordinator *prunes* it: it writes all snapshots again,
//! and when they are committed, it orders the host to delete what is before them.
//!
//! Invariants:
//! * After a leader has read the state, no earlier leader can write it.
//! * Only [`Initialize`] with a higher state epoch lowers the start offset or revives a record. So does the
//!   first [`Write`] of a leader whose log is truncated, but only for offsets that have lost their records.

mod footprint;
mod record;
mod requests;

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::Image;
use state_machine::{Decision, StateMachine, Ticket, With};
use types::{LeaderEpoch, Mono, NextOffset, Now, Offset, TimestampMs, knob};

use self::footprint::batches_of;
use crate::Notes;
use crate::state::{ShareKey, StateBatch, merge};

pub use record::Record;
pub use requests::{
    Delete, Initialize, List, Listed, Read, Request, Response, State, Summarize, Summary, Write,
};

/// The start offset of a share partition whose leader has not chosen one yet.
pub const NO_START: Offset = Offset(-1);

/// So many records beyond the snapshots are pruned at once, because a new leader replays them.
const SURPLUS_RECORDS_MAX: usize = 50_000;

type Out = Decision<Record, Response>;

/// Everything that is stored about a share partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Snapshot {
    pub snapshot_epoch: i32,
    pub state_epoch: i32,
    pub created: TimestampMs,
    pub written: TimestampMs,
    pub progress: Progress,
}

/// What the leader of the partition writes. In an update it has only the batches that have changed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Progress {
    pub leader_epoch: LeaderEpoch,
    pub start_offset: Offset,
    /// How many offsets from the start offset on are finished, or -1 (KIP-1226).
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
    pub notes: Notes,
}

impl Progress {
    fn with(&self, update: &Progress) -> Progress {
        let start_offset = self.start_offset.max(update.start_offset);
        let is_overtaken = update.start_offset != NO_START && update.start_offset < start_offset;
        let newest = if is_overtaken { self } else { update };
        Progress {
            leader_epoch: self.leader_epoch.max(update.leader_epoch),
            start_offset,
            delivery_complete_count: newest.delivery_complete_count,
            batches: merge(&self.batches, &update.batches, start_offset),
            notes: self.notes.with(&update.notes),
        }
    }
}

#[derive(Clone, Debug)]
pub struct ShareCoordinator {
    /// Decisions read these two. The replayed state does not depend on them.
    image: Arc<Image>,
    log_end: NextOffset,
    commit_timeout_ms: i64,
    prune_interval_ms: i64,
    updates_per_snapshot: i64,
    /// Each with the number of updates since its last snapshot.
    partitions: BTreeMap<ShareKey, (Snapshot, i64)>,
    replayed: usize,
    /// The number of batches in `partitions`.
    batches: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Soft {
    prune_at: Mono,
    /// How many of the replayed records were pruned.
    pruned: usize,
}

impl ShareCoordinator {
    #[must_use]
    pub fn new(image: Arc<Image>) -> ShareCoordinator {
        let setting = |name| image.layers().integer(&format!("share.coordinator.{name}"));
        ShareCoordinator {
            commit_timeout_ms: setting("write.timeout.ms"),
            prune_interval_ms: setting("state.topic.prune.interval.ms"),
            updates_per_snapshot: setting("snapshot.update.records.per.snapshot"),
            image,
            log_end: NextOffset(0),
            partitions: BTreeMap::new(),
            replayed: 0,
            batches: 0,
        }
    }

    /// Sets the topics and the end of the log for the next decision.
    pub fn observe(&mut self, image: Arc<Image>, log_end: NextOffset) {
        self.image = image;
        self.log_end = log_end;
    }

    pub fn partitions(&self) -> impl Iterator<Item = (&ShareKey, &Snapshot)> {
        self.partitions.iter().map(|(key, (it, _))| (key, it))
    }

    fn stored(&self, key: &ShareKey) -> Option<&Snapshot> {
        self.partitions.get(key).map(|(snapshot, _)| snapshot)
    }

    /// The records in the log beyond one snapshot for each share partition.
    fn surplus(&self, soft: &Soft) -> usize {
        (self.replayed - soft.pruned).saturating_sub(self.partitions.len())
    }

    fn prune(&self, soft: &mut Soft, now: Now, out: &mut Out) {
        soft.pruned = self.replayed;
        for (key, stored) in self.partitions() {
            let snapshot = Snapshot {
                snapshot_epoch: stored.snapshot_epoch.wrapping_add(1),
                written: now.wall.into(),
                ..stored.clone()
            };
            out.record(Record::Snapshot(key.clone(), Some(snapshot)));
        }
        out.orders.push(Response::Prune(self.log_end.position()));
    }
}

impl StateMachine for ShareCoordinator {
    type Request = Request;
    type Response = Response;
    type Record = Record;
    type Soft = Soft;

    /// The log may end after any record, and one snapshot can fill a batch.
    const BATCH_RECORDS_MAX: usize = 1;

    fn handle(&self, soft: &mut Soft, now: Now, ticket: Ticket, request: Request, out: &mut Out) {
        let with = With {
            core: self,
            soft,
            now,
            out,
        };
        request.decide(with, ticket);
    }

    fn tick(&self, soft: &mut Soft, now: Now, out: &mut Out) {
        if soft.prune_at <= now.mono {
            soft.prune_at = now.mono.after_ms(self.prune_interval_ms);
            let deleted = self
                .partitions
                .keys()
                .filter(|it| !self.image.has_partition(it.partition));
            (out.records).extend(deleted.map(|key| Record::Snapshot(key.clone(), None)));
        }
        // Pruning writes each snapshot, so it must remove more records than that.
        if out.records.is_empty() && self.surplus(soft) > self.partitions.len() {
            self.prune(soft, now, out);
        }
    }

    fn deadline(&self, soft: &Soft) -> Option<Mono> {
        if self.surplus(soft)
            > knob!("surplus records of share state": SURPLUS_RECORDS_MAX, 5..=50)
                .max(self.partitions.len())
        {
            return Some(Mono(0));
        }
        (self.replayed > soft.pruned).then_some(soft.prune_at)
    }

    fn commit_timeout_ms(&self) -> Option<i64> {
        Some(self.commit_timeout_ms)
    }

    fn activate(&self, soft: &mut Soft, now: Now, _: &mut Out) {
        soft.prune_at = now.mono.after_ms(self.prune_interval_ms);
    }

    fn replay(&mut self, record: &Record) {
        self.replayed += 1;
        match record {
            Record::Snapshot(key, Some(snapshot)) => {
                let old = self.partitions.insert(key.clone(), (snapshot.clone(), 0));
                self.batches += snapshot.progress.batches.len();
                self.batches -= batches_of(old.as_ref());
            }
            Record::Snapshot(key, None) => {
                self.batches -= batches_of(self.partitions.remove(key).as_ref());
            }
            // A log that Kafka has pruned can begin with updates. A snapshot follows them.
            Record::Update { key, update, .. } => {
                if let Some((snapshot, updates)) = self.partitions.get_mut(key) {
                    self.batches -= snapshot.progress.batches.len();
                    snapshot.progress = snapshot.progress.with(update);
                    self.batches += snapshot.progress.batches.len();
                    *updates += 1;
                }
            }
        }
    }
}
