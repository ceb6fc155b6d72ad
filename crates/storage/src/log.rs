//! The log of a partition. Appends go to memory, and jobs write them to the disk.
//!
//! The log has three ends: *durable* <= *written* <= *log end*. An append advances the log end and
//! does no I/O. Jobs ([`Log::start_job`], [`Log::finish_job`]) advance the other two. `partition`
//! decides what is appended and when it is acknowledged.
//!
//! One task owns the log. Reads and jobs get a copy of the data that they need and run elsewhere.
//! They share only the [deferred](crate::write::deferred) writes with it.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, Wall};
use partition::{AbortedTransaction, EpochCache, LogState};
use records::BatchHeader;
use records::layout::{self, HEADER_SIZE};
use types::{LeaderEpoch, NextOffset, Offset, TimestampMs};

use crate::config::{LogConfig, LogIdentity};
use crate::dirs::directory::Directory;
use crate::error::AppendError;
use crate::format::checkpoint::Checkpoints;
use crate::format::epoch_note::EpochNote;
use crate::format::index::IndexBuilder;
use crate::format::log_start::LogStart;
use crate::format::names;
use crate::format::state::{FaultyRange, Mark, StateFile};
use crate::segment::damage::Damage;
use crate::segment::segments::Segments;
use crate::segment::{Active, SegmentStart};
use crate::upkeep::Upkeep;
use crate::upkeep::ages::Aging;
use crate::upkeep::compaction::Compacted;
use crate::upkeep::snapshots::Snapshots;
use crate::write::journal::Announcer;
use crate::write::progress::Progress;
use crate::write::schedule::WriteSchedule;
use crate::write::tail::{Place, Tail};
use crate::write::write_files::WriteFiles;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Online,
    /// The disk is full. Reads work, but appends are refused until there is space.
    Full,
    /// The disk failed. The log must be opened again.
    Offline,
}

pub struct Log<D: Disk> {
    pub(crate) dir: Arc<Directory<D>>,
    pub(crate) dir_for_reads: Arc<Directory<D>>,
    pub(crate) config: LogConfig,
    pub(crate) health: Health,
    pub(crate) start: LogStart,
    pub(crate) segments: Segments<D>,
    pub(crate) tail: Tail,
    pub(crate) progress: Progress,
    pub(crate) epoch_note: EpochNote,
    pub(crate) damage: Damage,
    pub(crate) aging: Aging,
    pub(crate) upkeep: Upkeep,
    pub(crate) snapshots: Snapshots,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) write_files: WriteFiles<D>,
    pub(crate) schedule: WriteSchedule,
    pub(crate) announcer: Announcer,
    pub(crate) compacted: Compacted,
    pub(crate) high_watermark: Option<NextOffset>,
    /// The high watermark in `log-state` when the log was opened.
    pub(crate) high_watermark_at_open: Option<NextOffset>,
}

/// The position of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: Offset,
    /// The offset after the batch, which is the new end of the log.
    pub next_offset: NextOffset,
    /// The largest timestamp of the stored records.
    pub max_timestamp: TimestampMs,
    /// The CRC of the stored batch.
    pub crc: u32,
}

impl<D: Disk> Log<D> {
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    #[must_use]
    pub fn identity(&self) -> &LogIdentity {
        self.dir.identity()
    }

    #[must_use]
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Changes the settings.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// Notes the high watermark, without I/O. It is stored when `log-state` is replaced for another
    /// reason, and when the log is closed.
    pub fn set_high_watermark(&mut self, high_watermark: NextOffset) {
        self.high_watermark = Some(high_watermark);
    }

    /// The first offset of the log.
    #[must_use]
    pub fn log_start_offset(&self) -> Offset {
        self.start.offset()
    }

    /// The first offset of the log, when the deletions that were requested are durable.
    #[must_use]
    pub fn requested_start(&self) -> Offset {
        self.start.wanted()
    }

    /// The end of the log, and the offset of the next batch.
    #[must_use]
    pub fn log_end_offset(&self) -> NextOffset {
        self.tail.mark().offset
    }

    /// The end of the records that jobs have written or deferred. Deferred ones do not survive
    /// `kill -9`, so only [`crate::JobOutcome`] says what `acks=1` may be told.
    #[must_use]
    pub fn written_end(&self) -> NextOffset {
        self.progress.written().mark.offset
    }

    /// The end of the records that survive a power loss.
    #[must_use]
    pub fn durable_end(&self) -> NextOffset {
        self.progress.durable().offset
    }

    /// The size of all batches in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.segments.closed_bytes() + u64::from(self.tail.mark().position)
    }

    /// About the size of the batches from `from` on. It needs no I/O.
    #[must_use]
    pub fn bytes_from(&self, from: Offset) -> u64 {
        let (active, end) = (self.segments.active(), self.tail.mark());
        if !from.is_before(end.offset) {
            return 0;
        }
        if from.0 >= active.base() {
            let position = active.builder().index().position(from.0 - active.base());
            return u64::from(end.position.saturating_sub(position));
        }
        let closed = &self.segments.closed()[self.segments.number_of(from)..];
        let sizes = closed.iter().map(|segment| {
            let row = segment.row();
            // The index may not be in memory, so all records count as equally large.
            let records = (row.next - row.base.max(from.0)).max(0);
            i128::from(row.size) * i128::from(records) / i128::from((row.next - row.base).max(1))
        });
        sizes.sum::<i128>() as u64 + u64::from(end.position)
    }

    /// The batches with records from `from` on have at least this size. It needs no I/O.
    #[must_use]
    pub fn bytes_min_from(&self, from: Offset) -> u64 {
        let (active, end) = (self.segments.active(), self.tail.mark().position);
        if from.0 > active.base() {
            let next = (active.builder().index()).position_after(from.0 - active.base());
            return next.map_or(0, |it| end.saturating_sub(it).into());
        }
        let closed = &self.segments.closed()[self.segments.number_of(from)..];
        let whole = closed.iter().filter(|it| it.row().base >= from.0);
        whole.map(|it| u64::from(it.row().size)).sum::<u64>() + u64::from(end)
    }

    /// Bytes that are not written yet.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.tail.pending_bytes()
    }

    /// The size of the closed segments.
    #[must_use]
    pub fn closed_bytes(&self) -> u64 {
        self.segments.closed_bytes()
    }

    /// The memory for buffers and loaded indexes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.tail.memory() + self.progress.written_carry().len() + self.segments.memory()
    }

    /// The memory of the end of the log, if [`Log::shrink_cache`] can free any of it.
    #[must_use]
    pub fn cached_bytes(&self) -> usize {
        self.tail.cached_bytes()
    }

    /// Drops the oldest written batches from memory, until at most `bytes` are used.
    pub fn shrink_cache(&mut self, bytes: usize) {
        self.tail.evict(bytes);
    }

    #[must_use]
    pub fn segments(&self) -> usize {
        self.segments.len()
    }

    #[must_use]
    pub fn health(&self) -> Health {
        self.health
    }

    #[must_use]
    pub fn faulty(&self) -> &[FaultyRange] {
        self.damage.ranges()
    }

    /// Deleted batches whose retries the log does not recognise, because their producer snapshot is lost.
    #[must_use]
    pub fn lost_producers(&self) -> Option<FaultyRange> {
        // The log would have forgotten expired producers anyway.
        (self.damage.losses.producers).filter(|it| it.to > self.expired_end())
    }

    /// From this offset on, the log can be read but lacks something that another replica may have.
    #[must_use]
    pub fn first_loss(&self) -> Option<Offset> {
        let first = self.lost_producers().or(self.damage.losses.records);
        first.map(|it| it.from)
    }

    /// The end of the newest damaged records before the start of the log, or 0.
    #[must_use]
    pub fn deleted_damage_end(&self) -> NextOffset {
        self.damage.deleted_end(self.start.offset())
    }

    /// Appends a batch in memory, without I/O. It is copied once, and the copy gets its offset and
    /// leader epoch.
    ///
    /// `base_offset` must be the end of the log. `aborted` is the transaction that the batch
    /// aborts, if any. Check [`Log::must_roll`] before.
    ///
    /// # Errors
    /// The log did not change.
    ///
    /// # Panics
    /// If `header` does not belong to `batch`, or if the segment has no room.
    pub fn append(
        &mut self,
        batch: &Bytes,
        header: &BatchHeader,
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
        aborted: Option<AbortedTransaction>,
        now: Wall,
    ) -> Result<Appended, AppendError> {
        // The limits for producers are checked earlier. A coordinator cannot split its batch, so
        // one that is larger than `segment.bytes` gets a segment of its own.
        self.check_append(batch.len())?;
        let (expected, got) = (self.log_end_offset(), base_offset);
        if got != expected.position() {
            return Err(AppendError::OutOfOrder { expected, got });
        }
        let placed = BatchHeader {
            base_offset,
            leader_epoch,
            ..*header
        };
        Ok(self.push(batch, &placed, aborted, now))
    }

    /// Appends a batch from the leader, with the offset and leader epoch that it has. The leader may
    /// have compacted its log or used other settings. So the batch can follow a gap, be empty, or
    /// be larger than `segment.bytes`. Check [`Log::must_roll`] before.
    ///
    /// # Errors
    /// The log did not change.
    ///
    /// # Panics
    /// As for [`Log::append`].
    pub fn append_replicated(
        &mut self,
        batch: &Bytes,
        header: &BatchHeader,
        aborted: Option<AbortedTransaction>,
        now: Wall,
    ) -> Result<Appended, AppendError> {
        self.check_append(batch.len())?;
        let (end, got) = (self.tail.mark(), header.base_offset);
        if got.is_before(end.offset) {
            let expected = end.offset;
            return Err(AppendError::OutOfOrder { expected, got });
        }
        if !self.segments.active().can_index(header) {
            let (seed, interval) = (self.dir.seed(), self.config.index_interval_bytes);
            let builder = IndexBuilder::new(got.0, seed, interval);
            self.segments.skip_to(end, got.0, builder, now);
            self.tail.roll(self.segment_start(got.0));
        }
        if got > end.offset.position() {
            self.allow_gap(end.segment, got.end_before());
        }
        Ok(self.push(batch, header, aborted, now))
    }

    /// Copies a batch to the tail, with the offset and leader epoch of `header`.
    fn push(
        &mut self,
        batch: &Bytes,
        header: &BatchHeader,
        aborted: Option<AbortedTransaction>,
        now: Wall,
    ) -> Appended {
        assert_eq!(
            batch.len(),
            header.total_size(),
            "the header is that of the batch"
        );
        let mut head = [0u8; HEADER_SIZE];
        head.copy_from_slice(&batch[..HEADER_SIZE]);
        layout::set_base_offset(&mut head, header.base_offset);
        layout::set_leader_epoch(&mut head, header.leader_epoch);
        let (end, aborted) = (self.tail.mark(), aborted.map(Into::into));
        let durable = self.durable_end();
        (self.epoch_note).add(header.leader_epoch, end.offset.position(), durable);
        let place = self.segments.active_mut().append(header, end, now, aborted);
        let buffer = |len| self.dir.disk().write_buffer(len);
        (self.tail).append([&head, &batch[HEADER_SIZE..]], place, buffer);
        Appended {
            base_offset: header.base_offset,
            next_offset: place.mark.offset,
            max_timestamp: header.max_timestamp,
            crc: header.crc,
        }
    }

    fn check_append(&mut self, size: usize) -> Result<(), AppendError> {
        match self.health {
            Health::Online => {}
            Health::Offline => return Err(AppendError::Offline),
            Health::Full => {
                self.schedule.look_for_room();
                return Err(AppendError::Full);
            }
        }
        let max = i32::MAX as usize;
        if size > max {
            return Err(AppendError::TooLarge { size, max });
        }
        let pending = self.tail.pending_bytes();
        if pending > 0 && pending + size > self.config.pending_bytes_max {
            return Err(AppendError::Busy);
        }
        Ok(())
    }

    /// Whether [`Log::roll`] must be called before this batch, because the active segment is full
    /// or too old.
    #[must_use]
    pub fn must_roll(&self, next: &BatchHeader, now: Wall) -> bool {
        let end = self.tail.mark();
        let next = BatchHeader {
            // The batch of a producer has the offset 0. That of a leader can follow a gap.
            base_offset: next.base_offset.max(end.offset.position()),
            ..*next
        };
        let active = self.segments.active();
        self.health == Health::Online && active.must_close(&next, end, now, &self.config)
    }

    /// Whether the active segment has batches and can be closed.
    #[must_use]
    pub fn can_roll(&self) -> bool {
        self.health == Health::Online && self.tail.mark().position > 0
    }

    /// Starts a new segment. `state` is the current state of the log.
    ///
    /// # Panics
    /// If the active segment is empty.
    pub fn roll(&mut self, state: &LogState, now: Wall) {
        self.close_active(state, now);
        self.keep_snapshot(self.segments.active().base(), state);
    }

    /// Closes the active segment in memory. The next job closes it on the disk.
    pub(crate) fn close_active(&mut self, state: &LogState, now: Wall) {
        let end = self.tail.mark();
        assert!(
            end.position > 0,
            "an empty segment is not rolled: the next would have its name"
        );
        let next = self.new_active(end.offset.0, state, now);
        self.segments.roll(end, next, now);
        let place = self.segment_start(end.offset.0);
        self.tail.roll(place);
    }

    /// An empty segment. `state` is the state of the log before it.
    pub(crate) fn new_active(&self, base: i64, state: &LogState, now: Wall) -> Active<D> {
        let interval = self.config.index_interval_bytes;
        let builder = IndexBuilder::new(base, self.dir.seed(), interval);
        Active::new(base, builder, -1, now, SegmentStart::new(base, state))
    }

    /// The start of a segment.
    pub(crate) fn segment_start(&self, base: i64) -> Place {
        Place::segment_start(base, self.dir.seed())
    }

    /// The content of `log-state` at `recovery`.
    pub(crate) fn state_at(&self, recovery: Mark) -> StateFile {
        let start = self.segments.start_of(recovery.segment);
        self.state_file(recovery, start.epochs.clone())
    }

    /// The content of `log-state` at `recovery`. `epochs` has the leader epochs up to the active
    /// segment or further.
    pub(crate) fn state_file(&self, recovery: Mark, mut epochs: EpochCache) -> StateFile {
        let log_start = self.start.wanted();
        epochs.truncate_from_start(log_start);
        let needed_from = self.snapshots.needed_from(log_start);
        StateFile {
            identity: self.dir.identity().clone(),
            log_start,
            recovery,
            waypoints: self.progress.waypoints_before(recovery),
            claims_floor: self.progress.last_claim(),
            segments: self.segments.rows_for_state(recovery.segment, needed_from),
            epochs: epochs.entries().to_vec(),
            faulty: self.damage.ranges().to_vec(),
            deleted_damage_end: self.damage.deleted_end(log_start),
            losses: self.damage.losses,
            snapshot: self.snapshots.newest_up_to(NextOffset(recovery.segment)),
            ages: self.aging.ages.clone(),
            compacted: self.compacted_for_state(),
            gaps_to: self.compacted.gaps_to(),
            high_watermark: self.high_watermark.map(|end| end.min(recovery.offset)),
            truncation: None,
            producers: Vec::new(),
        }
    }

    /// Marks records as damaged after a failed read. Later reads of them fail. The end of the log
    /// does not change.
    pub fn mark_faulty(&mut self, from: Offset, to: NextOffset) {
        let to = to.min(self.log_end_offset());
        if self.damage.add(FaultyRange { from, to }) {
            self.upkeep.state_changed();
        }
    }

    /// The next upkeep writes a producer snapshot for `at`, unless there is one.
    pub(crate) fn keep_snapshot(&mut self, at: i64, state: &LogState) {
        if !self.snapshots.has(NextOffset(at)) {
            let path = self.dir.segment_file(at, names::SNAPSHOT);
            self.snapshots
                .put(NextOffset(at), path, state.producers.clone());
        }
    }

    /// Closes the log and returns its directory, which running jobs can still use. Reads find that
    /// the log is gone.
    pub(crate) fn into_directory(self) -> Arc<Directory<D>> {
        self.segments.mark_replaced();
        self.dir
    }

    /// Closes files that can be opened again. Returns the number of closed files. Files with
    /// unsynced records stay open.
    pub fn close_files(&mut self) -> usize {
        let mut closed = self.segments.close_files();
        if self.schedule.is_idle() && self.progress.durable() == self.progress.written().mark {
            closed += self.write_files.close();
        }
        closed
    }

    /// Frees the indexes and file handles of the segments that are not being read.
    pub fn release_readers(&mut self) {
        self.segments.release();
    }

    /// Frees buffers, indexes and file handles that are not needed now.
    pub fn release_idle(&mut self) {
        if !self.schedule.is_idle() {
            return;
        }
        self.tail.evict(0);
        self.segments.release();
        if self.progress.durable() == self.progress.written().mark {
            self.write_files.close();
        }
    }
}
