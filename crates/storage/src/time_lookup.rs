//! ListOffsets by time: finds the first record with a timestamp at or after a given one, or the
//! record with the largest timestamp. The indexes give the place to start, then the headers are
//! read, and only the records of the right batch are decompressed.

use std::cmp::Reverse;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use env::Disk;
use records::{Batch, Batches, search};
use types::{LeaderEpoch, NextOffset, Offset, TimestampMs};

use crate::error::ReadError;
use crate::log::{Health, Log};
use crate::read::{FilePlan, ReadPlan, ReadResult};
use crate::segment::IndexCell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    pub timestamp: TimestampMs,
    pub offset: Offset,
    /// The leader epoch of its batch.
    pub leader_epoch: LeaderEpoch,
}

/// Lets other tasks run between the batches of a search. To decompress them can take long.
pub trait Yield: Send {
    fn yield_if_due(&mut self) -> impl Future<Output = ()> + Send;
}

/// For a search that has its thread to itself.
impl Yield for () {
    async fn yield_if_due(&mut self) {}
}

/// Searches the first record at or after a time. It has a copy of the active segment's index, which
/// can take megabytes.
pub struct TimePlan<D: Disk> {
    target: TimestampMs,
    from: Offset,
    max: NextOffset,
    files: Vec<FilePlan<D>>,
    memory: Vec<Bytes>,
    decompressed_max: usize,
    /// The search for the largest timestamp can start at the last entry of the time index.
    wants_latest: bool,
}

/// Searches the record with the largest timestamp.
pub struct MaxTimePlan<D: Disk> {
    /// The batch with the largest timestamp, according to the segments.
    read: Option<ReadPlan<D>>,
    /// The segment that contains the start of the log. Its largest timestamp can be of a deleted
    /// record, so it is read.
    cut: Option<TimePlan<D>>,
    /// The segments whose largest timestamp is at `max` or later.
    unfinished: TimePlan<D>,
    /// The whole log, in case compaction has emptied the batch of `read`.
    compacted: Option<TimePlan<D>>,
    max: NextOffset,
    decompressed_max: usize,
}

/// The size of a read.
const STEP: usize = 256 << 10;

impl<D: Disk> Log<D> {
    /// Searches the first record before `max` whose timestamp is `target` or later. At most
    /// `decompressed_max` bytes are decompressed at once.
    ///
    /// # Errors
    /// [`ReadError::Offline`].
    pub fn offset_for_timestamp(
        &self,
        target: TimestampMs,
        max: NextOffset,
        decompressed_max: usize,
    ) -> Result<TimePlan<D>, ReadError> {
        if self.health() == Health::Offline {
            return Err(ReadError::Offline);
        }
        Ok(self.time_plan(target, max, decompressed_max, |_| true))
    }

    /// A search in the segments that `wanted` accepts by their base offsets.
    fn time_plan(
        &self,
        target: TimestampMs,
        max: NextOffset,
        decompressed_max: usize,
        wanted: impl Fn(i64) -> bool,
    ) -> TimePlan<D> {
        let max = max.min(self.log_end_offset());
        let written = self.progress.written().mark;
        let log_start = self.start.offset();
        let mut files = Vec::new();
        for row in self.segments.rows() {
            let from = Offset(row.base).max(log_start);
            let wanted = wanted(row.base)
                && row.max_timestamp >= target.0
                && row.next > from.0
                && from.is_before(max);
            let on_disk = row.base < written.segment
                || row.base == written.segment && from.0 < written.offset.0;
            if wanted && on_disk {
                files.push(self.file_plan(from, max, STEP, true));
            }
        }
        let active = self.segments.active();
        let from = Offset(active.base()).max(log_start);
        if wanted(active.base())
            && active.builder().max_timestamp() >= target.0
            && active.base() == written.segment
            && from.0 < written.offset.0
        {
            let mut plan = self.file_plan(from, max, STEP, true);
            // The search continues through the segment, so it needs the whole index.
            let cell = IndexCell::default();
            let _ = cell.set(Arc::new(active.builder().index().clone()));
            plan.index = cell;
            files.push(plan);
        }
        let mut memory = Vec::new();
        let mut at = written.offset.position().max(log_start);
        while at.is_before(max) {
            // A read ends at the end of a segment.
            let Some((chunks, _)) = self.tail.read(at, max, usize::MAX, true) else {
                break;
            };
            let chunk = join(ReadResult { bytes: 0, chunks });
            let Some(end) = Batches::new(chunk.clone()).filter_map(Result::ok).last() else {
                break;
            };
            at = end.header().next_offset().position();
            let row = self.segments.rows().find(|row| row.next >= at.0);
            if wanted(row.map_or(active.base(), |row| row.base)) {
                memory.push(chunk);
            }
        }
        TimePlan {
            target,
            from: log_start,
            max,
            files,
            memory,
            wants_latest: false,
            decompressed_max,
        }
    }

    /// Searches the record before `max` with the largest timestamp.
    ///
    /// # Errors
    /// As for [`Log::read`].
    pub fn offset_of_max_timestamp(
        &self,
        max: NextOffset,
        decompressed_max: usize,
    ) -> Result<MaxTimePlan<D>, ReadError> {
        let closed = self.segments.rows();
        let closed = closed.map(|row| (row.base, row.max_timestamp, row.max_timestamp_offset));
        let active = self.segments.active();
        let builder = active.builder();
        let (timestamp, offset) = (builder.max_timestamp(), builder.max_timestamp_offset());
        let all = closed.chain(std::iter::once((active.base(), timestamp, offset)));
        let (whole, cut): (Vec<_>, Vec<_>) = all
            .filter(|(_, timestamp, _)| *timestamp >= 0)
            .partition(|(base, _, _)| *base >= self.start.offset().0);
        let (whole, unfinished): (Vec<_>, Vec<_>) = whole
            .into_iter()
            .partition(|(_, _, last)| Offset(*last).is_before(max));
        // The first one with the largest timestamp.
        let best = whole
            .into_iter()
            .reduce(|best, next| if next.1 > best.1 { next } else { best });
        let read = best.map(|(_, _, last)| self.read(Offset(last), self.log_end_offset(), 1, true));
        let scan = |wanted: &dyn Fn(i64) -> bool| {
            self.time_plan(TimestampMs(0), max, decompressed_max, wanted)
        };
        let may_be_empty = best.is_some_and(|(_, _, last)| last < self.compacted.gaps_to().0);
        Ok(MaxTimePlan {
            read: read.transpose()?,
            cut: cut.first().map(|(base, ..)| scan(&|it| it == *base)),
            unfinished: TimePlan {
                wants_latest: true,
                ..scan(&|it| unfinished.iter().any(|(base, ..)| *base == it))
            },
            compacted: may_be_empty.then(|| scan(&|_| true)),
            max,
            decompressed_max,
        })
    }
}

impl<D: Disk> TimePlan<D> {
    /// Runs the search. It ends at a damaged range, which may contain the record. The fetch that
    /// follows reports the damage.
    ///
    /// # Errors
    /// As for [`ReadPlan::run`], except damage.
    pub async fn run(self, slice: &mut impl Yield) -> Result<Option<TimestampOffset>, ReadError> {
        let (target, from, max) = (self.target, self.from, self.max);
        let decompressed_max = self.decompressed_max;
        let mut found = None;
        let searched = self
            .each_batch(slice, |batch| {
                let first = search::first_at_or_after(batch, target, from, decompressed_max);
                found = first
                    .map_err(|_| undecodable(batch))?
                    .map(|found| place(batch, found));
                Ok(found.is_some())
            })
            .await;
        match searched {
            Err(ReadError::Faulty { from: damaged, .. }) => {
                found = Some(TimestampOffset {
                    timestamp: target,
                    offset: damaged.max(from),
                    leader_epoch: LeaderEpoch::NONE,
                });
            }
            other => other?,
        }
        Ok(found.filter(|found| found.offset.is_before(max)))
    }

    async fn run_max(self, slice: &mut impl Yield) -> Result<Option<TimestampOffset>, ReadError> {
        let (from, max, decompressed_max) = (self.from, self.max, self.decompressed_max);
        let mut best: Option<TimestampOffset> = None;
        self.each_batch(slice, |batch| {
            let better = |timestamp| best.is_none_or(|best| timestamp > best.timestamp);
            if !better(batch.header().max_timestamp) {
                return Ok(false);
            }
            let found = search::max_timestamp(batch, from, max, decompressed_max);
            if let Some(found) = found.map_err(|_| undecodable(batch))?
                && better(found.timestamp)
            {
                best = Some(place(batch, found));
            }
            Ok(false)
        })
        .await?;
        Ok(best)
    }

    /// Calls `visit` for each batch until it returns true.
    async fn each_batch(
        self,
        slice: &mut impl Yield,
        mut visit: impl FnMut(&Batch) -> Result<bool, ReadError>,
    ) -> Result<(), ReadError> {
        for mut plan in self.files {
            let index = plan.index().await?;
            let skip = match self.wants_latest {
                true => index.latest_before(self.max.0 - plan.row.base),
                false => index.before_time(self.target.0),
            };
            plan.from = plan.from.max(Offset(plan.row.base + skip));
            let end = plan.row.next.min(self.max.0);
            while plan.from.0 < end {
                let bytes = plan.run().await?.bytes;
                let before = plan.from;
                for batch in Batches::new(bytes).filter_map(Result::ok) {
                    slice.yield_if_due().await;
                    if visit(&batch)? {
                        return Ok(());
                    }
                    plan.from = batch.header().next_offset().position();
                }
                if plan.from == before {
                    break;
                }
            }
        }
        for bytes in self.memory {
            for batch in Batches::new(bytes).filter_map(Result::ok) {
                slice.yield_if_due().await;
                if visit(&batch)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

impl<D: Disk> MaxTimePlan<D> {
    /// Runs the search.
    ///
    /// # Errors
    /// As for [`ReadPlan::run`].
    pub async fn run(self, slice: &mut impl Yield) -> Result<Option<TimestampOffset>, ReadError> {
        let cut = match self.cut {
            Some(plan) => plan.run_max(slice).await?,
            None => None,
        };
        let mut whole = None;
        if let Some(read) = self.read
            && let Ok(batch) = Batch::parse(&join(read.run().await?))
        {
            // Its segment is completely after the start of the log.
            let found = search::max_timestamp(&batch, Offset(0), self.max, self.decompressed_max);
            whole = found
                .map_err(|_| undecodable(&batch))?
                .map(|found| place(&batch, found));
        }
        if let Some(plan) = self.compacted.filter(|_| whole.is_none()) {
            return plan.run_max(slice).await;
        }
        let all = [cut, whole, self.unfinished.run_max(slice).await?];
        Ok(all
            .into_iter()
            .flatten()
            .min_by_key(|it| (Reverse(it.timestamp), it.offset)))
    }
}

fn place(batch: &Batch, found: search::TimestampedOffset) -> TimestampOffset {
    TimestampOffset {
        timestamp: found.timestamp,
        offset: found.offset,
        leader_epoch: batch.header().leader_epoch,
    }
}

fn undecodable(batch: &Batch) -> ReadError {
    let (from, to) = (batch.header().base_offset, batch.header().next_offset());
    ReadError::Faulty {
        from,
        to,
        reason: "the records cannot be unpacked",
    }
}

/// Joins chunks.
fn join(result: ReadResult) -> Bytes {
    match result.chunks.as_slice() {
        [one] => one.clone(),
        many => {
            let mut out = BytesMut::with_capacity(many.iter().map(Bytes::len).sum());
            for chunk in many {
                out.extend_from_slice(chunk);
            }
            out.freeze()
        }
    }
}
