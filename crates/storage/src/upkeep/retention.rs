//! Deletes old records: by time, by size, and by DeleteRecords.
//!
//! First a later start of the log is requested. [`crate::upkeep`] makes it durable, and the log
//! starts there. The next upkeep deletes the files. So after a crash the log never starts before its
//! files, and no record is refused that a crash could bring back. Only whole segments are deleted,
//! and never the active one. A segment also waits for the snapshot of its producers.

use env::{Disk, Wall};
use partition::LogState;
use types::{NextOffset, Offset, sometimes};

use crate::contents::Contents;
use crate::format::names;
use crate::segment::segments::is_before_start;
use crate::upkeep::Maintenance;

/// The result of retention.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retained {
    pub segments_removed: usize,
    /// Whether the active segment was closed.
    pub has_rolled: bool,
    /// The requested start of the log.
    pub log_start: Offset,
}

/// A negative number means no limit.
#[derive(Clone, Copy)]
struct Limits {
    ms: i64,
    bytes: i64,
    /// A timestamp that is more than `ms` ahead counts as wrong. So no segment stays for over twice `ms`.
    expires_future: bool,
}

impl Limits {
    fn expires(self, timestamp: i64, now: Wall) -> bool {
        let age_ms = now.0.saturating_sub(timestamp);
        let is_beyond = age_ms > self.ms || (self.expires_future && age_ms < -self.ms);
        self.ms >= 0 && timestamp >= 0 && is_beyond
    }
}

impl<D: Disk> Maintenance<'_, D> {
    /// Requests that the log starts at `offset` (DeleteRecords). The start never moves back, and
    /// never after the end of the written records, because an append that is not written can still
    /// be rolled back. Returns false if it was requested before. [`crate::JobOutcome::log_start`]
    /// reports the new start when it is durable.
    pub fn delete_records_before(&mut self, offset: Offset) -> bool {
        self.ask_for_start(offset.min(self.contents.written_end().position()))
    }

    /// Applies `retention.ms` and `retention.bytes` to records before `high_watermark`. Closes the
    /// active segment if all its records are too old. If the records of a segment have no
    /// timestamp, the time when the segment was closed counts (Kafka uses the modification time of
    /// the file). `state` is the current state of the log. `lead_ms` lengthens `retention.ms`
    /// (see [`crate::ClockJumps`]).
    pub fn apply_retention(
        &mut self,
        state: &LogState,
        high_watermark: NextOffset,
        now: Wall,
        lead_ms: i64,
    ) -> Retained {
        // One of them may still have been active when the start moved to its end.
        self.drop_segments_before_start();
        let limits = Limits {
            ms: match self.contents.config.retention_ms {
                ..0 => -1,
                ms => ms.saturating_add(lead_ms),
            },
            bytes: self.contents.config.retention_bytes,
            expires_future: self.contents.config.is_tiered,
        };
        // Only a closed segment gives its space back.
        let is_trimmed = self.contents.dir.grant().pressure().lacks_bytes()
            && !self.contents.start.wanted().is_before(self.contents.end());
        let has_rolled = self.contents.can_roll()
            && (is_trimmed
                || self
                    .contents
                    .has_expired_active(limits, high_watermark, now))
            && !self.schedule.has_job()
            && self.contents.dir.grant().try_borrow();
        if has_rolled {
            sometimes!(Uncommon: "retention closes the active segment");
            self.upkeep.roll(self.contents, state, now);
        }
        let (start, removed) = self.contents.expired_segments(limits, high_watermark, now);
        sometimes!(Common: "retention deletes a segment" if removed > 0);
        self.ask_for_start(start);
        let is_closing = self.contents.segments.waiting().next().is_some();
        if !is_closing && !self.upkeep.is_upkeep_due(self.contents) && self.schedule.is_idle() {
            self.contents.dir.grant().end_loan();
        }
        Retained {
            segments_removed: removed,
            has_rolled,
            log_start: start,
        }
    }

    /// Requests a later start. Nothing changes until upkeep has made it durable. Returns
    /// false if it was requested before.
    fn ask_for_start(&mut self, offset: Offset) -> bool {
        let is_new = self.contents.start.ask(offset);
        if is_new {
            self.upkeep.state_changed();
            // Deletions may free space.
            self.schedule.look_for_room();
        }
        is_new
    }

    /// The log now durably starts at `offset`. The next upkeep deletes the files before it.
    pub(crate) fn move_start(&mut self, offset: Offset) {
        if !self.contents.start.move_to(offset) {
            return;
        }
        self.schedule.look_for_room();
        self.contents.damage.forget_before(offset);
        self.drop_segments_before_start();
    }

    fn drop_segments_before_start(&mut self) {
        let needed_from = (self.upkeep.snapshots).needed_from(self.contents.start.offset());
        for row in self.contents.segments.remove_before(needed_from) {
            // The current `log-state` may still contain this segment.
            self.upkeep.state_changed();
            let files =
                names::SEGMENT_FILES.map(|suffix| self.contents.dir.segment_file(row.base, suffix));
            self.upkeep.remove(files);
        }
    }
}

impl<D: Disk> Contents<D> {
    /// Where the log would start with these values of `retention.ms` and `retention.bytes`. It changes nothing.
    #[must_use]
    pub fn start_after_retention(
        &self,
        (ms, bytes): (i64, i64),
        high_watermark: NextOffset,
        now: Wall,
    ) -> Offset {
        let limits = Limits {
            ms,
            bytes,
            expires_future: false,
        };
        let (start, _) = self.expired_segments(limits, high_watermark, now);
        let mut closed = self.segments.closed().iter();
        let keeps_closed = closed.any(|it| start.0 < it.row().next);
        match !keeps_closed && self.has_expired_active(limits, high_watermark, now) {
            true => self.end().position(),
            false => start,
        }
    }

    fn has_expired_active(&self, limits: Limits, high_watermark: NextOffset, now: Wall) -> bool {
        limits.expires(self.segments.active().builder().max_timestamp(), now)
            && self.end() <= high_watermark
    }

    /// The end and the number of the closed segments that `limits` do not keep.
    fn expired_segments(
        &self,
        limits: Limits,
        high_watermark: NextOffset,
        now: Wall,
    ) -> (Offset, usize) {
        let cap = u64::try_from(limits.bytes).ok();
        let mut size = self.size_bytes();
        let mut start = self.start.wanted();
        let mut removed = 0;
        for segment in self.segments.closed() {
            let row = segment.row();
            // It is closed by the next job. Only then can it be deleted.
            if segment.is_waiting() {
                break;
            }
            if !is_before_start(segment, self.start.wanted()) {
                let left = size - u64::from(row.size);
                let too_many = cap.is_some_and(|cap| left >= cap);
                let is_committed = row.next <= high_watermark.0;
                sometimes!(Common: "retention stops at the high watermark" if !is_committed);
                if !is_committed || !(limits.expires(row.latest(), now) || too_many) {
                    break;
                }
                start = start.max(Offset(row.next));
                removed += 1;
            }
            size -= u64::from(row.size);
        }
        (start, removed)
    }
}
