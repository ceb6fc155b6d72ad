//! The log of a partition. Appends go to memory, and jobs write them to the disk.
//!
//! The log has three ends: *durable* <= *written* <= *log end*. An append advances the log end and
//! does no I/O. Jobs ([`Jobs::start_job`], [`Jobs::finish_job`]) advance the other two. `partition`
//! decides what is appended and when it is acknowledged.
//!
//! One task owns the log. Reads and jobs get a copy of the data that they need and run elsewhere.
//! They share only the [deferred](crate::write::deferred) writes with it.

pub mod driver;
mod lifecycle;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, Wall};
use partition::{AbortedTransaction, AgeMark, LogState};
use records::BatchHeader;
use records::layout::{self, HEADER_SIZE};
use types::{LeaderEpoch, NextOffset, Offset, TimestampMs};

use crate::config::LogConfig;
use crate::contents::Contents;
use crate::error::AppendError;
use crate::format::epoch_note::EpochNote;
use crate::format::identity::LogIdentity;
use crate::format::index::IndexBuilder;
use crate::format::state::{FaultyRange, Losses};
use crate::jobs::Jobs;
use crate::jobs::write_files::WriteFiles;
use crate::read::Reads;
use crate::recovery::Recovery;
use crate::upkeep::compaction::Compaction;
use crate::upkeep::{Maintenance, Upkeep};
use crate::write::directory::Directory;
use crate::write::journal::Announcer;
use crate::write::schedule::{Health, WriteSchedule};
use crate::write::space::Pressure;

/// The log of a partition. It joins the concerns, and lends each the parts that it needs.
pub struct Log<D: Disk> {
    contents: Contents<D>,
    upkeep: Upkeep,
    schedule: WriteSchedule,
    write_files: WriteFiles<D>,
    announcer: Announcer,
    epoch_note: EpochNote,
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
    pub fn contents(&self) -> &Contents<D> {
        &self.contents
    }

    #[must_use]
    pub fn reads(&self) -> Reads<'_, D> {
        Reads {
            contents: &self.contents,
            late_readers: &self.write_files.late_readers,
            gaps_to: self.upkeep.compacted.gaps_to(),
        }
    }

    pub fn jobs(&mut self) -> Jobs<'_, D> {
        Jobs {
            contents: &mut self.contents,
            upkeep: &mut self.upkeep,
            schedule: &mut self.schedule,
            write_files: &mut self.write_files,
            announcer: &mut self.announcer,
            epoch_note: &mut self.epoch_note,
        }
    }

    pub fn maintenance(&mut self) -> Maintenance<'_, D> {
        Maintenance {
            contents: &mut self.contents,
            upkeep: &mut self.upkeep,
            schedule: &mut self.schedule,
        }
    }

    #[must_use]
    pub fn compaction(&self) -> Compaction<'_, D> {
        Compaction {
            contents: &self.contents,
            upkeep: &self.upkeep,
            reads: self.reads(),
        }
    }

    pub(crate) fn recovery(&mut self) -> Recovery<'_, D> {
        Recovery {
            dir: self.contents.dir.clone(),
            contents: &mut self.contents,
            upkeep: &mut self.upkeep,
            schedule: &mut self.schedule,
        }
    }

    #[must_use]
    pub fn dir(&self) -> &Path {
        self.contents.dir.path()
    }

    #[must_use]
    pub fn identity(&self) -> &LogIdentity {
        self.contents.dir.identity()
    }

    #[must_use]
    pub fn config(&self) -> &LogConfig {
        &self.contents.config
    }

    /// Changes the settings.
    pub fn set_config(&mut self, config: LogConfig) {
        self.contents.config = config;
    }

    /// Notes the high watermark, without I/O. It is stored when `log-state` is replaced for another
    /// reason, and when the log is closed.
    pub fn set_high_watermark(&mut self, high_watermark: NextOffset) {
        self.upkeep.high_watermark = Some(high_watermark);
    }

    /// The first offset of the log.
    #[must_use]
    pub fn log_start_offset(&self) -> Offset {
        self.contents.start.offset()
    }

    /// The first offset of the log, when the deletions that were requested are durable.
    #[must_use]
    pub fn requested_start(&self) -> Offset {
        self.contents.start.wanted()
    }

    /// The end of the log, and the offset of the next batch.
    #[must_use]
    pub fn log_end_offset(&self) -> NextOffset {
        self.contents.end()
    }

    /// The end of the records that jobs have written or deferred. Deferred ones do not survive
    /// `kill -9`, so only [`crate::JobOutcome`] says what `acks=1` may be told.
    #[must_use]
    pub fn written_end(&self) -> NextOffset {
        self.contents.written_end()
    }

    /// The end of the records that survive a power loss.
    #[must_use]
    pub fn durable_end(&self) -> NextOffset {
        self.contents.durable_end()
    }

    /// The size of all batches in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.contents.size_bytes()
    }

    /// Bytes that are not written yet.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.contents.tail.pending_bytes()
    }

    /// The memory of the end of the log, if [`Log::shrink_cache`] can free any of it.
    #[must_use]
    pub fn cached_bytes(&self) -> usize {
        self.contents.tail.cached_bytes()
    }

    /// Drops the oldest written batches from memory, until at most `bytes` are used.
    pub fn shrink_cache(&mut self, bytes: usize) {
        self.contents.tail.evict(bytes);
    }

    #[must_use]
    pub fn segments(&self) -> usize {
        self.contents.segments.len()
    }

    #[must_use]
    pub fn health(&self) -> Health {
        self.contents.health
    }

    #[must_use]
    pub fn faulty(&self) -> &[FaultyRange] {
        self.contents.damage.ranges()
    }

    /// Deleted batches whose retries the log does not recognise, because their producer snapshot is lost.
    #[must_use]
    pub fn lost_producers(&self) -> Option<FaultyRange> {
        self.upkeep.lost_producers(&self.contents)
    }

    /// For a repair.
    pub(crate) fn losses_mut(&mut self) -> &mut Losses {
        &mut self.contents.damage.losses
    }

    /// From this offset on, the log can be read but lacks something that another replica may have.
    #[must_use]
    pub fn first_loss(&self) -> Option<Offset> {
        let first = self
            .lost_producers()
            .or(self.contents.damage.losses.records);
        first.map(|it| it.from)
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
        let (end, got) = (self.contents.tail.mark(), header.base_offset);
        if got.is_before(end.offset) {
            let expected = end.offset;
            return Err(AppendError::OutOfOrder { expected, got });
        }
        if !self.contents.segments.active().can_index(header) {
            let (seed, interval) = (
                self.contents.dir.seed(),
                self.contents.config.index_interval_bytes,
            );
            let builder = IndexBuilder::new(got.0, seed, interval);
            self.contents.segments.skip_to(end, got.0, builder, now);
            self.contents.tail.roll(self.contents.segment_start(got.0));
        }
        if got > end.offset.position() {
            self.upkeep.allow_gap(end.segment, got.end_before());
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
        let (end, aborted) = (self.contents.tail.mark(), aborted.map(Into::into));
        let durable = self.durable_end();
        (self.epoch_note).add(header.leader_epoch, end.offset.position(), durable);
        let place = (self.contents.segments)
            .active_mut()
            .append(header, end, now, aborted);
        let buffer = |len| self.contents.dir.disk().write_buffer(len);
        (self.contents.tail).append([&head, &batch[HEADER_SIZE..]], place, buffer);
        Appended {
            base_offset: header.base_offset,
            next_offset: place.mark.offset,
            max_timestamp: header.max_timestamp,
            crc: header.crc,
        }
    }

    fn check_append(&mut self, size: usize) -> Result<(), AppendError> {
        match self.contents.health {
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
        let pending = self.contents.tail.pending_bytes();
        if pending > 0 && pending + size > self.contents.config.pending_bytes_max {
            return Err(AppendError::Busy);
        }
        Ok(())
    }

    /// Whether [`Log::roll`] must be called before this batch, because the active segment is full
    /// or too old.
    #[must_use]
    pub fn must_roll(&self, next: &BatchHeader, now: Wall) -> bool {
        let end = self.contents.tail.mark();
        let next = BatchHeader {
            // The batch of a producer has the offset 0. That of a leader can follow a gap.
            base_offset: next.base_offset.max(end.offset.position()),
            ..*next
        };
        let active = self.contents.segments.active();
        self.contents.health == Health::Online
            && active.must_close(&next, end, now, &self.contents.config)
    }

    /// Whether the active segment has batches and can be closed.
    #[must_use]
    pub fn can_roll(&self) -> bool {
        self.contents.can_roll()
    }

    /// Starts a new segment. `state` is the current state of the log.
    ///
    /// # Panics
    /// If the active segment is empty.
    pub fn roll(&mut self, state: &LogState, now: Wall) {
        self.upkeep.roll(&mut self.contents, state, now);
    }

    /// Marks records as damaged after a failed read. Later reads of them fail. The end of the log
    /// does not change.
    pub fn mark_faulty(&mut self, from: Offset, to: NextOffset) {
        let to = to.min(self.log_end_offset());
        if self.contents.damage.add(FaultyRange { from, to }) {
            self.upkeep.state_changed();
        }
    }

    /// Closes the log and returns its directory, which running jobs can still use. Reads find that
    /// the log is gone.
    pub(crate) fn into_directory(self) -> Arc<Directory<D>> {
        self.contents.segments.mark_replaced();
        self.contents.dir
    }

    /// Closes files that can be opened again. Returns the number of closed files. Files with
    /// unsynced records stay open.
    pub fn close_files(&mut self) -> usize {
        let mut closed = self.contents.segments.close_files();
        if self.schedule.is_idle()
            && self.contents.progress.durable() == self.contents.progress.written().mark
        {
            closed += self.write_files.close();
        }
        closed
    }

    /// Frees the indexes and file handles of the segments that are not being read.
    pub fn release_readers(&mut self) {
        self.contents.segments.release();
    }

    /// Frees buffers, indexes and file handles that are not needed now.
    pub fn release_idle(&mut self) {
        if !self.schedule.is_idle() {
            return;
        }
        self.contents.tail.evict(0);
        self.contents.segments.release();
        if self.contents.progress.durable() == self.contents.progress.written().mark {
            self.write_files.close();
        }
    }

    /// Whether the log has grown by less than `distance` since a start after a clean stop. Such a start
    /// does not read the last checkpoint, so the log does not know where that is.
    #[must_use]
    pub fn is_near_clean_start(&self, distance: u32) -> bool {
        (self.upkeep.checkpoints).is_near_clean_start(self.contents.tail.mark(), distance)
    }

    /// The newest mark that is at least `age_ms` old.
    #[must_use]
    pub fn mark_of_age(&self, age_ms: i64) -> Option<AgeMark> {
        let marks = &self.upkeep.aging.ages.marks;
        marks.iter().rfind(|it| it.1 >= age_ms).map(|it| it.0)
    }

    /// See [`partition::Replica::expired_end`].
    #[must_use]
    pub fn expired_end(&self) -> NextOffset {
        self.upkeep.aging.ages.expired_end
    }

    /// What the disk of this log lacks.
    #[must_use]
    pub fn pressure(&self) -> Pressure {
        self.contents.dir.grant().pressure()
    }

    /// A consumer gets about so many bytes.
    pub fn note_consumer(&mut self, bytes: usize) {
        self.write_files.late_readers.note_consumer(bytes);
    }

    /// Call it after each append, with its bytes. If that `is_affordable`, a log whose readers need its
    /// files goes on to write through the page cache.
    pub fn serve_late_readers(&mut self, appended: usize, is_affordable: bool) {
        (self.write_files.late_readers).serve(&self.contents, appended, is_affordable);
    }
}
