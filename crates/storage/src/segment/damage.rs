//! The damaged records of a log.

use types::{NextOffset, Offset};

use crate::error::ReadError;
use crate::format::state::{FaultyRange, Losses, SegmentRow, StateFile};

/// Separate ranges, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Damage {
    ranges: Vec<FaultyRange>,
    /// The end of the newest forgotten range.
    deleted_end: NextOffset,
    pub(crate) losses: Losses,
}

impl Damage {
    pub(crate) fn new(state: &StateFile) -> Damage {
        Damage {
            ranges: state.faulty.clone(),
            deleted_end: state.deleted_damage_end,
            losses: state.losses,
        }
    }

    pub(crate) fn ranges(&self) -> &[FaultyRange] {
        &self.ranges
    }

    /// Adds damage and joins touching ranges. Returns false if it was known.
    pub(crate) fn add(&mut self, mut range: FaultyRange) -> bool {
        let known = |old: &FaultyRange| old.from <= range.from && range.to <= old.to;
        let is_new = range.from.is_before(range.to) && !self.ranges.iter().any(known);
        if is_new {
            self.ranges.retain(|old| {
                let apart = old.to < range.from.end_before() || range.to < old.from.end_before();
                if !apart {
                    range.from = range.from.min(old.from);
                    range.to = range.to.max(old.to);
                }
                apart
            });
            self.ranges.push(range);
            self.ranges.sort_by_key(|range| range.from);
        }
        is_new
    }

    /// The log has no damage any more, and lacks the records of `lost` instead.
    pub(crate) fn give_up(&mut self, lost: impl Iterator<Item = FaultyRange>) {
        self.ranges.clear();
        self.losses.records = (lost.chain(self.losses.records)).reduce(|a, b| FaultyRange {
            from: a.from.min(b.from),
            to: a.to.max(b.to),
        });
    }

    /// Whether the segment has damaged records.
    pub(crate) fn meets(&self, row: &SegmentRow) -> bool {
        self.ranges.iter().any(|range| range.meets(row))
    }

    /// The end of a read that starts at `from`. It is before the next damaged record.
    ///
    /// # Errors
    /// [`ReadError::Faulty`] if `from` is damaged.
    pub(crate) fn readable_to(
        &self,
        from: Offset,
        max: NextOffset,
    ) -> Result<NextOffset, ReadError> {
        let Some(next) = self.ranges.iter().find(|range| from.is_before(range.to)) else {
            return Ok(max);
        };
        if next.from <= from {
            return Err(ReadError::Faulty {
                from: next.from,
                to: next.to,
                reason: "known to be damaged",
            });
        }
        Ok(max.min(next.from.end_before()))
    }

    /// The end of the newest damage before `log_start`, or 0.
    pub(crate) fn deleted_end(&self, log_start: Offset) -> NextOffset {
        let ends = self.ranges.iter().map(|range| range.to);
        let deleted = ends.filter(|end| *end <= log_start.end_before());
        deleted.fold(self.deleted_end, NextOffset::max)
    }

    /// Removes ranges before the start of the log.
    pub(crate) fn forget_before(&mut self, log_start: Offset) {
        self.deleted_end = self.deleted_end(log_start);
        (self.losses.records).take_if(|range| !log_start.is_before(range.to));
        self.ranges
            .retain(|range| range.to > log_start.end_before());
    }
}
