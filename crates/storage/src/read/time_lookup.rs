//! ListOffsets by time: finds the first record with a timestamp at or after a given one, or the
//! record with the largest timestamp. The indexes give the place to start, then the headers are
//! read, and only the records of the right batch are decompressed.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use env::Disk;
use records::compression::QUICK_BYTES_MAX;
use records::search::{self, TimestampedOffset};
use records::{Batch, BatchError, BatchHeader, Batches};
use types::{LeaderEpoch, NextOffset, Offset, TimestampMs, knob};

use crate::error::ReadError;
use crate::format::index::SegmentIndex;
use crate::read::Reads;
use crate::read::plan::{ReadPlan, ReadResult};
use crate::read::segment_plan::{FilePlan, SegmentPlan};
use crate::segment::source::SegmentSource;
use crate::write::schedule::Health;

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

    /// The batch that a pointer stands for. `None` leaves it out of the search.
    fn resolve(&mut self, pointer: Batch) -> impl Future<Output = Option<Batch>> + Send {
        async { Some(pointer) }
    }

    /// Runs a codec on another thread, because it cannot pause. `step` gets the most bytes that it may
    /// decompress. While its result `needs_more`, it runs again with a higher limit, up to `bytes_max`.
    fn run_codec<T: Send + 'static>(
        &mut self,
        bytes_max: usize,
        step: impl Fn(usize) -> T + Clone + Send + 'static,
        needs_more: fn(&T) -> bool,
    ) -> impl Future<Output = T> + Send;
}

/// For a search that has its thread to itself.
impl Yield for () {
    async fn yield_if_due(&mut self) {}

    async fn run_codec<T: Send + 'static>(
        &mut self,
        bytes_max: usize,
        step: impl Fn(usize) -> T + Clone + Send + 'static,
        _: fn(&T) -> bool,
    ) -> T {
        step(bytes_max)
    }
}

/// Searches the first record at or after a time. It has a copy of the active segment's index from
/// there on, which can take megabytes.
pub struct TimePlan<D: Disk> {
    goal: Goal,
    from: Offset,
    max: NextOffset,
    files: VecDeque<FilePlan<D>>,
    memory: VecDeque<Bytes>,
    decompressed_max: usize,
}

#[derive(Clone, Copy)]
enum Goal {
    /// The records with this time or a later one.
    Since(TimestampMs),
    /// The largest time. The search can start at the last entry of the time index.
    Latest,
}

impl Goal {
    fn time(self) -> TimestampMs {
        match self {
            Goal::Since(time) => time,
            Goal::Latest => TimestampMs(0),
        }
    }

    /// Moves the plan past the batches that the time index rules out.
    fn skip(self, plan: &mut SegmentPlan<impl SegmentSource>, index: &SegmentIndex) {
        let skipped = match self {
            Goal::Since(time) => index.before_time(time.0),
            Goal::Latest => index.latest_before(plan.max.0 - plan.row().base),
        };
        plan.from = plan.from.max(Offset(plan.row().base + skipped));
    }

    /// Reads the next batches that can have the record, and moves the plan past them.
    async fn next_batches(
        self,
        plan: &mut SegmentPlan<impl SegmentSource>,
    ) -> Result<Option<Bytes>, ReadError> {
        let index = plan.index().await?;
        self.skip(plan, &index);
        if plan.from.0 < plan.row().next.min(plan.max.0) {
            let read = plan.run().await?;
            if !read.bytes.is_empty() && read.next > plan.from {
                (plan.from, plan.max_bytes) = (
                    read.next,
                    knob!("bytes of a step of a search by time": STEP, 100..=2_000),
                );
                return Ok(Some(read.bytes));
            }
        }
        Ok(None)
    }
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

/// A search of either kind.
pub enum Search<D: Disk> {
    Timestamp(Box<TimePlan<D>>),
    MaxTimestamp(Box<MaxTimePlan<D>>),
}

impl<D: Disk> Search<D> {
    /// # Errors
    /// As for its plan.
    pub async fn run(self, slice: &mut impl Yield) -> Result<Option<TimestampOffset>, ReadError> {
        match self {
            Search::Timestamp(plan) => plan.run(slice).await,
            Search::MaxTimestamp(plan) => plan.run(slice).await,
        }
    }
}

/// The size of the first read of a segment. The time index usually leads close to the record.
const FIRST_STEP: usize = 32 << 10;
/// The size of further reads.
const STEP: usize = 256 << 10;

impl<D: Disk> Reads<'_, D> {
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
        if self.contents.health == Health::Offline {
            return Err(ReadError::Offline);
        }
        Ok(self.time_plan(Goal::Since(target), max, decompressed_max, |_| true))
    }

    /// A search in the segments that `wanted` accepts by their base offsets.
    fn time_plan(
        &self,
        goal: Goal,
        max: NextOffset,
        decompressed_max: usize,
        wanted: impl Fn(i64) -> bool,
    ) -> TimePlan<D> {
        let (target, max) = (goal.time(), max.min(self.contents.end()));
        let written = self.contents.progress.written().mark;
        let log_start = self.contents.start.offset();
        let mut files = Vec::new();
        for row in self.contents.segments.rows() {
            let from = Offset(row.base).max(log_start);
            let wanted = wanted(row.base)
                && row.max_timestamp >= target.0
                && row.next > from.0
                && from.is_before(max);
            let on_disk = row.base < written.segment
                || row.base == written.segment && from.0 < written.offset.0;
            if wanted && on_disk {
                files.push(self.file_plan(
                    from,
                    max,
                    knob!("bytes of a step of a search by time": FIRST_STEP, 100..=2_000),
                    true,
                ));
            }
        }
        let active = self.contents.segments.active();
        let from = Offset(active.base()).max(log_start);
        if wanted(active.base())
            && active.builder().max_timestamp() >= target.0
            && active.base() == written.segment
            && from.0 < written.offset.0
        {
            let mut plan = self.file_plan(from, max, FIRST_STEP, true);
            let index = active.builder().index();
            goal.skip(&mut plan, index);
            let start = index.position(plan.from.0 - active.base());
            // A header can overstate its time, so the search may go on to the end.
            let rest = Arc::new(index.part(start, u32::MAX));
            plan.source.set_own_index(Arc::new(OnceLock::from(rest)));
            files.push(plan);
        }
        let mut memory = Vec::new();
        let mut at = written.offset.position().max(log_start);
        while at.is_before(max) {
            // A read ends at the end of a segment.
            let Some((chunks, _)) = self.contents.tail.read(at, max, usize::MAX, true) else {
                break;
            };
            let chunk = join(ReadResult { bytes: 0, chunks });
            let Some(end) = Batches::new(chunk.clone()).filter_map(Result::ok).last() else {
                break;
            };
            at = end.header().next_offset().position();
            let row = self.contents.segments.rows().find(|row| row.next >= at.0);
            if wanted(row.map_or(active.base(), |row| row.base)) {
                memory.push(chunk);
            }
        }
        TimePlan {
            goal,
            from: log_start,
            max,
            files: files.into(),
            memory: memory.into(),
            decompressed_max,
        }
    }

    /// Searches the record before `max` with the largest timestamp.
    ///
    /// # Errors
    /// As for [`Reads::read`].
    pub fn offset_of_max_timestamp(
        &self,
        max: NextOffset,
        decompressed_max: usize,
    ) -> Result<MaxTimePlan<D>, ReadError> {
        let closed = self.contents.segments.rows();
        let closed = closed.map(|row| (row.base, row.max_timestamp, row.max_timestamp_offset));
        let active = self.contents.segments.active();
        let builder = active.builder();
        let (timestamp, offset) = (builder.max_timestamp(), builder.max_timestamp_offset());
        let all = closed.chain(std::iter::once((active.base(), timestamp, offset)));
        let (whole, cut): (Vec<_>, Vec<_>) = all
            .filter(|(_, timestamp, _)| *timestamp >= 0)
            .partition(|(base, _, _)| *base >= self.contents.start.offset().0);
        let (whole, unfinished): (Vec<_>, Vec<_>) = whole
            .into_iter()
            .partition(|(_, _, last)| Offset(*last).is_before(max));
        // The first one with the largest timestamp.
        let best = whole
            .into_iter()
            .reduce(|best, next| if next.1 > best.1 { next } else { best });
        let read = best.map(|(_, _, last)| self.read(Offset(last), self.contents.end(), 1, true));
        let scan = |goal, wanted: &dyn Fn(i64) -> bool| {
            self.time_plan(goal, max, decompressed_max, wanted)
        };
        let everything = Goal::Since(TimestampMs(0));
        // The time index can name a batch that compaction has emptied.
        let cut_goal = |base| match base < self.gaps_to.0 {
            true => everything,
            false => Goal::Latest,
        };
        let may_be_empty = best.is_some_and(|(_, _, last)| last < self.gaps_to.0);
        Ok(MaxTimePlan {
            read: read.transpose()?,
            cut: cut
                .first()
                .map(|(base, ..)| scan(cut_goal(*base), &|it| it == *base)),
            unfinished: scan(Goal::Latest, &|it| {
                unfinished.iter().any(|(base, ..)| *base == it)
            }),
            compacted: may_be_empty.then(|| scan(everything, &|_| true)),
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
        let (target, from, max) = (self.goal.time(), self.from, self.max);
        let found = match self.run_first(slice).await {
            Err(ReadError::Faulty { from: damaged, .. }) => Some(TimestampOffset {
                timestamp: target,
                offset: damaged.max(from),
                leader_epoch: LeaderEpoch::NONE,
            }),
            other => other?,
        };
        Ok(found.filter(|found| found.offset.is_before(max)))
    }

    async fn run_first(
        mut self,
        slice: &mut impl Yield,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let wanted = Wanted::First(self.goal.time(), self.from);
        while let Some(bytes) = self.next_batches().await? {
            for batch in Batches::new(bytes).filter_map(Result::ok) {
                let found = wanted.find(batch, self.decompressed_max, slice).await?;
                if found.is_some() {
                    return Ok(found);
                }
            }
        }
        Ok(None)
    }

    /// Times mostly rise, so each batch beats the one before. Their headers can show that, and only
    /// the best one is decompressed.
    async fn run_max(
        mut self,
        slice: &mut impl Yield,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let wanted = Wanted::Latest(self.from, self.max);
        let all = (self.files.clone(), self.memory.clone());
        let (mut best_cut, mut best_whole) = (None, None::<Batch>);
        while let Some(bytes) = self.next_batches().await? {
            slice.yield_if_due().await;
            for batch in Batches::new(bytes).filter_map(Result::ok) {
                let header = batch.header();
                let beats = |it: &Batch| header.max_timestamp > it.header().max_timestamp;
                if header.base_offset < self.from || header.next_offset() > self.max {
                    let found = wanted.find(batch, self.decompressed_max, slice).await?;
                    best_cut = latest([best_cut, found]);
                } else if header.records_count > 0 && best_whole.as_ref().is_none_or(beats) {
                    best_whole = Some(batch);
                }
            }
        }
        let Some(batch) = best_whole else {
            return Ok(best_cut);
        };
        let stated = batch.header().max_timestamp;
        let found = wanted.find(batch, self.decompressed_max, slice).await?;
        if found.is_some_and(|it| it.timestamp >= stated) {
            return Ok(latest([best_cut, found]));
        }
        (self.files, self.memory) = all;
        self.run_max_by_records(slice).await
    }

    /// For batches whose headers overstate their times.
    async fn run_max_by_records(
        mut self,
        slice: &mut impl Yield,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let wanted = Wanted::Latest(self.from, self.max);
        let mut best: Option<TimestampOffset> = None;
        while let Some(bytes) = self.next_batches().await? {
            slice.yield_if_due().await;
            for batch in Batches::new(bytes).filter_map(Result::ok) {
                if best.is_none_or(|best| batch.header().max_timestamp > best.timestamp) {
                    let found = wanted.find(batch, self.decompressed_max, slice).await?;
                    best = latest([best, found]);
                }
            }
        }
        Ok(best)
    }

    async fn next_batches(&mut self) -> Result<Option<Bytes>, ReadError> {
        while let Some(plan) = self.files.front_mut() {
            if let Some(batches) = self.goal.next_batches(plan).await? {
                return Ok(Some(batches));
            }
            self.files.pop_front();
        }
        Ok(self.memory.pop_front())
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
            let wanted = Wanted::Latest(Offset(0), self.max);
            whole = wanted.find(batch, self.decompressed_max, slice).await?;
        }
        if let Some(plan) = self.compacted.filter(|_| whole.is_none()) {
            return plan.run_max(slice).await;
        }
        Ok(latest([cut, whole, self.unfinished.run_max(slice).await?]))
    }
}

/// The first record with the largest time.
pub fn latest(found: impl IntoIterator<Item = Option<TimestampOffset>>) -> Option<TimestampOffset> {
    (found.into_iter().flatten()).min_by_key(|it| (Reverse(it.timestamp), it.offset))
}

/// A record of a batch.
#[derive(Clone, Copy)]
pub enum Wanted {
    /// The first one with this time or a later one, from this offset on.
    First(TimestampMs, Offset),
    /// The one with the largest time between these offsets.
    Latest(Offset, NextOffset),
}

impl Wanted {
    /// # Errors
    /// [`ReadError::Faulty`] if the records cannot be decompressed.
    pub async fn find(
        self,
        batch: Batch,
        decompressed_max: usize,
        slice: &mut impl Yield,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        slice.yield_if_due().await;
        let header = *batch.header();
        let batch = match header.attributes.is_pointer() {
            true if !self.may_be_in(&header) => None,
            true => slice.resolve(batch).await,
            false => Some(batch),
        };
        let Some(batch) = batch else { return Ok(None) };
        let quick_max = decompressed_max.min(QUICK_BYTES_MAX);
        let mut found = self.search(&batch, quick_max);
        let needs_more = |it: &Result<_, _>| matches!(it, Err(BatchError::Compression(_)));
        if needs_more(&found) {
            let search = move |limit| self.search(&batch, limit);
            found = slice.run_codec(decompressed_max, search, needs_more).await;
        }
        let found = found.map_err(|_| ReadError::Faulty {
            from: header.base_offset,
            to: header.next_offset(),
            reason: "the records cannot be unpacked",
        })?;
        Ok(found.map(|found| TimestampOffset {
            timestamp: found.timestamp,
            offset: found.offset,
            leader_epoch: header.leader_epoch,
        }))
    }

    /// Saves the download of a batch whose header rules it out.
    fn may_be_in(self, header: &BatchHeader) -> bool {
        match self {
            Wanted::First(time, from) => {
                header.max_timestamp >= time && header.last_offset() >= from
            }
            Wanted::Latest(from, end) => {
                header.last_offset() >= from && header.base_offset.is_before(end)
            }
        }
    }

    fn search(self, batch: &Batch, limit: usize) -> Result<Option<TimestampedOffset>, BatchError> {
        match self {
            Wanted::First(time, from) => search::first_at_or_after(batch, time, from, limit),
            Wanted::Latest(from, end) => search::max_timestamp(batch, from, end, limit),
        }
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
