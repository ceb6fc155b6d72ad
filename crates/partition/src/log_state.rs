//! State that is derived from the batches of a log: leader epochs, producers, transactions.

use types::{LeaderEpoch, Mono, Offset};

use crate::batch::BatchMeta;
use crate::epoch_cache::{EpochCache, EpochEntry};
use crate::pack::packed;
use crate::producer_state::{AbortedTransaction, ProducerState, Undo};

/// State that depends only on the batches of the log.
///
/// [`LogState::apply`] adds a batch. The leader calls it for each append, and storage for each
/// batch when it opens a log. Storage then passes the state to the replica, which owns it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogState {
    pub epochs: EpochCache,
    pub producers: ProducerState,
}

/// The changes of one batch, for undoing them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Applied {
    /// If the batch aborted a transaction: its entry for the transaction index.
    pub aborted: Option<AbortedTransaction>,
    epoch: Option<NewEpoch>,
    producer: Option<Undo>,
}

packed! { struct Applied { aborted, epoch, producer } }

/// The batch was the first of its leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct NewEpoch {
    /// An empty epoch that it replaced.
    replaced: Option<EpochEntry>,
}

packed! { struct NewEpoch { replaced } }

impl LogState {
    /// Adds the batch at `base_offset`.
    pub fn apply(
        &mut self,
        now: Mono,
        leader_epoch: LeaderEpoch,
        base_offset: Offset,
        batch: &BatchMeta,
    ) -> Applied {
        let mut applied = Applied::default();
        let latest = self.epochs.latest();
        let is_new = latest.is_none_or(|latest| latest.epoch < leader_epoch);
        if is_new {
            let replaced = latest.filter(|latest| latest.start >= base_offset);
            if self.epochs.assign(leader_epoch, base_offset) {
                applied.epoch = Some(NewEpoch { replaced });
            }
        }
        if let Some((undo, completed)) = self.producers.apply(now, batch, base_offset) {
            applied.aborted = completed.and_then(|txn| self.producers.aborted(txn));
            applied.producer = Some(undo);
        }
        applied
    }

    /// Undoes the latest `apply`. Commits since then stay.
    pub fn take_back(&mut self, applied: Applied) {
        if let Some(undo) = applied.producer {
            self.producers.take_back(undo);
        }
        if let Some(NewEpoch { replaced }) = applied.epoch {
            self.epochs.forget_latest(replaced);
        }
    }
}
