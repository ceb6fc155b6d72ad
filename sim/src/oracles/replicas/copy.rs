//! The batches that one node has of one partition.

use std::collections::BTreeMap;

/// A batch. Its leader epoch and its first offset identify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    pub epoch: i32,
    pub next: i64,
}

/// Batches by their first offsets.
pub(super) type Batches = BTreeMap<i64, Batch>;

#[derive(Clone, Debug, Default)]
pub(crate) struct LogCopy {
    pub batches: Batches,
    pub start: i64,
    /// The newest leader epoch when the start moved.
    pub start_epoch: i32,
    /// The newest leader epoch when the process ended, until the log is opened again.
    pub closed_in: Option<i32>,
    pub end: i64,
    pub durable: i64,
    /// The high watermark since the log was opened.
    pub high_watermark: i64,
    /// The epoch in which the node believes that it leads.
    pub leads: Option<i32>,
    /// A fault may have taken committed records from it, and it has not joined the ISR since.
    pub is_suspect: bool,
    /// Its disk has returned from a snapshot, and it has not been in the ISR with all committed records since.
    pub is_old: bool,
}

impl LogCopy {
    /// Batches are dropped only here, because a crash can undo a truncation that has begun.
    pub fn opened(&mut self, start: i64, end: i64, epoch: i32) {
        self.batches.retain(|_, batch| batch.next <= end);
        if start > self.end {
            self.batches.clear();
        }
        // A process can end after it has moved the start, and before it has reported that.
        let epoch = self.closed_in.take().unwrap_or(epoch);
        self.starts_at(start, epoch);
        (self.end, self.durable) = (end, end);
        (self.high_watermark, self.leads) = (0, None);
    }

    pub fn starts_at(&mut self, start: i64, epoch: i32) {
        if start != self.start {
            (self.start, self.start_epoch) = (start, epoch);
        }
    }

    /// Whether the batch was written later, at offsets that this log had deleted before.
    pub fn skips(&self, batch: Batch) -> bool {
        batch.next <= self.start && batch.epoch > self.start_epoch
    }

    /// Whether it has the batch, or had it until retention or compaction removed it.
    pub fn has(&self, base: i64, batch: Batch) -> bool {
        match self.batches.range(..batch.next).next_back() {
            // A log can start inside a batch. Followers still copy all of that batch, so it counts.
            own if batch.next <= self.start && own.is_none_or(|(_, it)| it.next <= self.start) => {
                true
            }
            Some((first, own)) if own.next > base => (*first, *own) == (base, batch),
            _ => batch.next <= self.end,
        }
    }
}
