//! Reads batches. The log makes a plan, which then runs elsewhere.
//!
//! Reads return whole batches. Data from a file is checked first ([`crate::format::proof`]).
//! Damaged batches are never returned. Instead, the error has the damaged range of offsets.

use bytes::Bytes;
use env::Disk;
use records::{BatchHeader, HEADER_SIZE};
use types::{NextOffset, Offset, knob};

use crate::error::ReadError;
use crate::read::Reads;
use crate::read::read_ahead::ReadAhead;
use crate::read::segment_plan::{FilePlan, SegmentPlan};
use crate::segment::read_history::PIECE_BYTES_MAX;
use crate::write::schedule::Health;
use crate::write::tail::Rest;

/// The largest read from a file, unless a single batch is larger.
const READ_BYTES_MAX: usize = 8 << 20;

pub struct ReadPlan<D: Disk> {
    kind: Kind<D>,
    size_hint: usize,
    rest: Option<Rest>,
}

enum Kind<D: Disk> {
    Memory(Vec<Bytes>),
    File(FilePlan<D>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadResult {
    /// The content in order. Batches can be split between two chunks.
    pub chunks: Vec<Bytes>,
    pub bytes: usize,
}

impl ReadResult {
    fn new(chunks: Vec<Bytes>) -> ReadResult {
        let bytes = chunks.iter().map(Bytes::len).sum();
        ReadResult { chunks, bytes }
    }

    /// The header of each batch.
    pub fn headers(&self) -> impl Iterator<Item = BatchHeader> {
        let mut chunks = self.chunks.iter();
        let (mut chunk, mut skip): (&[u8], usize) = (&[], 0);
        std::iter::from_fn(move || {
            let (mut head, mut filled) = ([0; HEADER_SIZE], 0);
            while filled < HEADER_SIZE {
                while skip >= chunk.len() {
                    skip -= chunk.len();
                    chunk = chunks.next()?;
                }
                let count = (HEADER_SIZE - filled).min(chunk.len() - skip);
                head[filled..filled + count].copy_from_slice(&chunk[skip..skip + count]);
                (filled, skip) = (filled + count, skip + count);
            }
            let header = BatchHeader::parse(&head).ok()?;
            skip += header.total_size() - HEADER_SIZE;
            Some(header)
        })
    }
}

impl<D: Disk> Reads<'_, D> {
    /// Plans a read of whole batches, from the one that contains `from` up to `max` (the high
    /// watermark, the last stable offset or the end of the log). Returns as many as fit into
    /// `max_bytes`, with `min_one` at least one of any size. A read ends at the end of a segment.
    /// If `from` is not before `max`, the plan is empty.
    ///
    /// # Errors
    /// [`ReadError::OutOfRange`], [`ReadError::Faulty`] if `from` is known to be damaged, or
    /// [`ReadError::Offline`].
    pub fn read(
        &self,
        from: Offset,
        max: NextOffset,
        max_bytes: usize,
        min_one: bool,
    ) -> Result<ReadPlan<D>, ReadError> {
        if self.contents.health == Health::Offline {
            return Err(ReadError::Offline);
        }
        let end = self.contents.end();
        let start = self.contents.start.offset();
        if from < start || from.0 > end.0 {
            return Err(ReadError::OutOfRange {
                offset: from,
                start,
                end,
            });
        }
        let max = max.min(end);
        let max = self.contents.damage.readable_to(from, max)?;
        if !from.is_before(max) {
            return Ok(ReadPlan::memory(Vec::new(), None));
        }
        if let Some((chunks, rest)) = self.contents.tail.read(from, max, max_bytes, min_one) {
            return Ok(ReadPlan::memory(chunks, rest));
        }
        let next = (self.contents.segments).first_offset(self.contents.segments.number_of(from));
        if from < next {
            // There is a gap after compaction.
            return self.read(next, max, max_bytes, min_one);
        }
        let plan = self.file_plan(
            from,
            max,
            max_bytes.min(knob!("bytes of a read": READ_BYTES_MAX, 100..=4_096)),
            min_one,
        );
        if plan.row().size == 0 {
            // Not even the first batch is written completely, so the file may not exist.
            return Ok(ReadPlan::memory(Vec::new(), None));
        }
        let rest = match plan.row().next < max.0 {
            true => Some(Rest::Elsewhere),
            false => plan
                .leaves_batches()
                .then_some(Rest::BeyondLimit(max_bytes)),
        };
        Ok(ReadPlan {
            size_hint: plan.size_hint(),
            rest,
            kind: Kind::File(plan),
        })
    }

    /// Plans a read from the local segment that has `from`.
    pub(crate) fn file_plan(
        &self,
        from: Offset,
        max: NextOffset,
        max_bytes: usize,
        min_one: bool,
    ) -> FilePlan<D> {
        SegmentPlan {
            source: self.local_source(from, max_bytes),
            from,
            max,
            ends_at_damage: (self.contents.damage)
                .ranges()
                .iter()
                .any(|it| it.from == max.position()),
            max_bytes,
            min_one,
        }
    }
}

impl<D: Disk> ReadPlan<D> {
    /// A plan for whole batches that are in memory.
    #[must_use]
    pub fn memory(chunks: Vec<Bytes>, rest: Option<Rest>) -> ReadPlan<D> {
        ReadPlan {
            size_hint: chunks.iter().map(Bytes::len).sum(),
            rest,
            kind: Kind::Memory(chunks),
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(&self.kind, Kind::Memory(chunks) if chunks.is_empty())
    }

    #[must_use]
    pub fn reads_file(&self) -> bool {
        matches!(self.kind, Kind::File(_))
    }

    /// The end of the read, if the plan knows it. A read ends at the end of a segment.
    #[must_use]
    pub fn end_max(&self) -> Option<NextOffset> {
        match &self.kind {
            Kind::Memory(_) => None,
            Kind::File(plan) => Some(plan.max.min(NextOffset(plan.row().next))),
        }
    }

    /// The approximate size of the read. For a file, this is the largest possible size, unless the
    /// first batch may exceed the limit.
    #[must_use]
    pub fn size_hint(&self) -> usize {
        self.size_hint
    }

    /// `None` if the read gets all that it may have, or if that is not known yet.
    #[must_use]
    pub fn rest(&self) -> Option<Rest> {
        self.rest
    }

    /// How much memory the read can need beyond [`ReadPlan::size_hint`], because it takes whole
    /// intervals from a file. This loads the index.
    pub async fn excess_max(&self) -> usize {
        let Kind::File(plan) = &self.kind else {
            return 0;
        };
        // The read tries again, and may succeed.
        let Ok(index) = plan.index().await else {
            return READ_BYTES_MAX.min(plan.row().size as usize);
        };
        let span = plan.span(&index);
        let excess = ((span.end - span.start) as usize).saturating_sub(self.size_hint());
        // A fetch of many partitions with huge batches gets only one of these.
        let reads_nothing =
            excess > PIECE_BYTES_MAX as usize && Box::pin(plan.is_refused(&index)).await;
        if reads_nothing { 0 } else { excess }
    }

    /// Whether it takes its first batch from a file, even if that exceeds [`ReadPlan::size_hint`].
    #[must_use]
    pub fn must_read_a_batch(&self) -> bool {
        matches!(&self.kind, Kind::File(plan) if plan.min_one)
    }

    /// Whether the read must open a file, although the node is short of file descriptors.
    #[must_use]
    pub fn lacks_descriptor(&self) -> bool {
        matches!(&self.kind, Kind::File(plan) if plan.source.lacks_descriptor())
    }

    /// Runs the read.
    ///
    /// # Errors
    /// [`ReadError::Faulty`] if the first batch is damaged (a later one only ends the read),
    /// [`ReadError::Gone`] if the segment was deleted meanwhile, [`ReadError::Replaced`] if it was
    /// compacted, or [`ReadError::Io`].
    pub async fn run(self) -> Result<ReadResult, ReadError> {
        match self.kind {
            Kind::Memory(chunks) => Ok(ReadResult::new(chunks)),
            Kind::File(plan) => {
                let mut chunks = vec![plan.run().await?.bytes];
                chunks.retain(|chunk| !chunk.is_empty());
                Ok(ReadResult::new(chunks))
            }
        }
    }

    /// Runs a read for a consumer that will continue. Uses data that was read ahead, and starts to
    /// read the next part.
    ///
    /// # Errors
    /// As for [`ReadPlan::run`].
    pub async fn run_ahead(self, ahead: &ReadAhead<D>) -> Result<ReadResult, ReadError> {
        self.run_with(ahead, true).await
    }

    /// Runs one of many reads of a consumer. Uses data that was read ahead, but reads no further.
    ///
    /// # Errors
    /// As for [`ReadPlan::run`].
    pub async fn run_among_many(self, ahead: &ReadAhead<D>) -> Result<ReadResult, ReadError> {
        self.run_with(ahead, false).await
    }

    /// Starts a read that its consumer will soon ask for again. It may do nothing.
    pub fn prepare(self, ahead: &ReadAhead<D>) {
        if let Kind::File(plan) = self.kind {
            ahead.prepare(plan);
        }
    }

    async fn run_with(self, ahead: &ReadAhead<D>, goes_on: bool) -> Result<ReadResult, ReadError> {
        match self.kind {
            Kind::Memory(chunks) => Ok(ReadResult::new(chunks)),
            Kind::File(plan) => Ok(ReadResult::new(ahead.read(&plan, goes_on).await?)),
        }
    }
}
