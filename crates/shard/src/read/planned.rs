//! A read that a shard has planned, and its result.

use std::ops::Range;
use std::sync::Weak;

use bytes::Bytes;
use env::Disk;
use metadata::bucket::Head;
use partition::Fence;
use storage::format::index::TxnEntry;
use storage::read::ReadPlan;
use storage::read::transactions::AbortedPlan;
use types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

use crate::News;

/// Only the [`Reader`](crate::Reader) can run it.
pub struct PlannedRead<D: Disk> {
    pub(crate) partition: TopicPartition,
    /// After a truncation, the same offsets can have other records. An error is not about those.
    pub(crate) fence: Fence,
    pub(crate) source: Source<D>,
    /// For a reader of committed records. Chunks bring their own.
    pub(crate) aborted: Option<AbortedPlan<D>>,
}

/// Where the records of a read are.
pub(crate) enum Source<D: Disk> {
    /// Batches in the log, or in memory after the bucket has delivered them.
    Log(ReadPlan<D>),
    /// A part of the log that an earlier process has appended. The reader looks whether it has pointers.
    Unchecked(ReadPlan<D>),
    /// A part of the log whose pointers the client must not get.
    Pointers(ReadPlan<D>, Limits),
    Chunks(Box<Chunks>, Limits),
}

/// The limits of a read from the bucket. Only the reader learns the size of its records.
pub(crate) struct Limits {
    pub bytes_max: usize,
    pub min_one: bool,
    /// A download wakes it. Without one, the read waits for the download.
    pub waiter: Weak<News>,
}

/// The records of a partition before its local log.
pub(crate) struct Chunks {
    pub head: Head,
    pub offsets: Range<Offset>,
    pub local_start: Offset,
    /// The reader diverges if the manifest has another end of this epoch.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    pub needs_aborted: bool,
}

impl<D: Disk> PlannedRead<D> {
    /// Whether it reads no file, so that the read is quick.
    pub fn is_in_memory(&self) -> bool {
        !self.local().is_some_and(ReadPlan::reads_file)
    }

    /// Its read of the log or of memory.
    pub(crate) fn local(&self) -> Option<&ReadPlan<D>> {
        match &self.source {
            Source::Log(plan) | Source::Unchecked(plan) | Source::Pointers(plan, _) => Some(plan),
            Source::Chunks(..) => None,
        }
    }

    pub(crate) fn into_local(self) -> Option<ReadPlan<D>> {
        match self.source {
            Source::Log(plan) | Source::Unchecked(plan) | Source::Pointers(plan, _) => Some(plan),
            Source::Chunks(..) => None,
        }
    }

    pub(crate) fn size_hint(&self) -> usize {
        self.local().map_or(0, ReadPlan::size_hint)
    }

    pub(crate) fn needs_bucket(&self) -> bool {
        matches!(self.source, Source::Pointers(..) | Source::Chunks(..))
    }

    pub(crate) fn limits_mut(&mut self) -> Option<&mut Limits> {
        match &mut self.source {
            Source::Pointers(_, limits) | Source::Chunks(_, limits) => Some(limits),
            Source::Log(_) | Source::Unchecked(_) => None,
        }
    }

    /// The same read, but pointers stay as the log has them.
    pub(crate) fn with_pointers(self) -> Self {
        let source = match self.source {
            Source::Unchecked(plan) | Source::Pointers(plan, _) => Source::Log(plan),
            source => source,
        };
        PlannedRead { source, ..self }
    }
}

/// The result of a read of one partition.
pub enum Read {
    /// There can be none, if the first batch exceeds the budget.
    Batches(Batches),
    /// The partition has no records in this response, and the client asks for them again. The read was
    /// put off, or its segment was compacted, cut or deleted meanwhile.
    Deferred,
    /// The shard knows of the error.
    Failed(ErrorCode),
}

/// Whole batches of one partition.
#[derive(Default)]
pub struct Batches {
    /// The content in order. A batch can be split between two chunks.
    pub chunks: Vec<Bytes>,
    pub bytes: usize,
    /// The aborted transactions among the batches, for a reader of committed records.
    pub aborted: Vec<TxnEntry>,
}
