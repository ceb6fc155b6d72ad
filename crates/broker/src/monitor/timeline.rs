//! When the records of one partition arrived.
//!
//! Each sample sees the end of the log, so a record between two ends arrived between two samples.
//! That is enough for groups that keep up, and reads nothing. For an older record, the caller reads
//! the header of its batch, once.

use std::collections::{BTreeMap, BTreeSet};

use types::{NextOffset, Offset, TimestampMs};

/// A record that may be older than this should be read.
const RECENT_MS: i64 = 30_000;
/// So many of the newest marks stay although no group is there yet.
const MARKS_AHEAD: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Timeline {
    marks: BTreeMap<Offset, Mark>,
    /// The last end that was seen.
    end: Option<Offset>,
}

#[derive(Clone, Copy, Debug)]
enum Mark {
    /// The log ended here during this time.
    End { from_ms: i64, until_ms: i64 },
    /// The timestamp of the first record from here on.
    Record { at_ms: i64 },
    /// Consumers get nothing from here up to that offset: the records are deleted, or are markers.
    Skipped { to: Offset },
}

impl Mark {
    /// Records before the mark arrived by the first time, and the others after the second.
    fn times_ms(self) -> Option<(i64, i64)> {
        match self {
            Mark::End { from_ms, until_ms } => Some((from_ms, until_ms)),
            Mark::Record { at_ms } => Some((at_ms, at_ms)),
            Mark::Skipped { .. } => None,
        }
    }
}

/// What a read at an offset has found.
#[derive(Clone, Copy, Debug)]
pub(super) enum Found {
    Record(TimestampMs),
    NothingBefore(Offset),
}

impl Timeline {
    pub fn saw_end(&mut self, now: TimestampMs, end: NextOffset) {
        let end = end.position();
        if self.end.replace(end) > Some(end) {
            // An unclean election has cut the log.
            self.marks.clear();
        }
        let from_ms = match self.marks.get(&end) {
            Some(Mark::End { from_ms, .. }) => *from_ms,
            _ => now.0,
        };
        self.marks.insert(
            end,
            Mark::End {
                from_ms,
                until_ms: now.0,
            },
        );
    }

    pub fn read(&mut self, offset: Offset, found: Found) {
        let mark = match found {
            Found::Record(at) => Mark::Record { at_ms: at.0 },
            Found::NothingBefore(to) => Mark::Skipped {
                to: to.max(Offset(offset.0 + 1)),
            },
        };
        self.marks.insert(offset, mark);
    }

    /// The offset to read, if the age of the first record from `committed` on is not known well.
    pub fn to_read(&self, now: TimestampMs, committed: Offset) -> Option<Offset> {
        let offset = self.first_unread(committed)?;
        let is_known = matches!(self.marks.get(&offset), Some(Mark::Record { .. }))
            || self
                .before(offset)
                .is_some_and(|(_, ms)| now.0.saturating_sub(ms) <= RECENT_MS);
        (!is_known).then_some(offset)
    }

    /// The age of the first record from `committed` on, or 0 if there is none.
    pub fn age_ms(&self, now: TimestampMs, committed: Offset) -> Option<i64> {
        let Some(offset) = self.first_unread(committed) else {
            return Some(0);
        };
        // A producer can leave the timestamp out.
        let (low, low_ms) = self.before(offset).filter(|(_, ms)| *ms >= 0)?;
        let (high, high_ms) = self.after(offset)?;
        let part = (offset.0 - low.0) as f64 / (high.0 - low.0) as f64;
        let at_ms = low_ms as f64 + part * (high_ms as f64 - low_ms as f64).max(0.0);
        Some((now.0 - at_ms as i64).max(0))
    }

    /// Forgets what groups at these offsets do not need.
    pub fn keep_for(&mut self, committed: impl Iterator<Item = Offset>) {
        if self.marks.len() <= 2 * MARKS_AHEAD {
            return;
        }
        let mut kept: BTreeSet<_> = self.marks.keys().rev().take(MARKS_AHEAD).copied().collect();
        for offset in committed.flat_map(|it| self.skips(it)) {
            let around = self.before(offset).into_iter().chain(self.after(offset));
            kept.extend(around.map(|(offset, _)| offset).chain([offset]));
        }
        self.marks.retain(|offset, _| kept.contains(offset));
    }

    fn first_unread(&self, committed: Offset) -> Option<Offset> {
        self.skips(committed)
            .last()
            .filter(|it| Some(*it) < self.end)
    }

    fn skips(&self, from: Offset) -> impl Iterator<Item = Offset> {
        std::iter::successors(Some(from), |offset| match self.marks.get(offset) {
            Some(Mark::Skipped { to }) => Some(*to),
            _ => None,
        })
    }

    fn before(&self, offset: Offset) -> Option<(Offset, i64)> {
        let mut marks = self.marks.range(..=offset).rev();
        marks.find_map(|(at, mark)| Some((*at, mark.times_ms()?.1)))
    }

    fn after(&self, offset: Offset) -> Option<(Offset, i64)> {
        let mut marks = self.marks.range(offset..).filter(|(at, _)| **at > offset);
        marks.find_map(|(at, mark)| Some((*at, mark.times_ms()?.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(second: i64) -> TimestampMs {
        TimestampMs(second * 1000)
    }

    fn with_ends(ends: &[(i64, i64)]) -> Timeline {
        let mut timeline = Timeline::default();
        for (at, end) in ends {
            timeline.saw_end(second(*at), NextOffset(*end));
        }
        timeline
    }

    /// The age in seconds, and the offset to read.
    fn look(timeline: &Timeline, now: i64, committed: i64) -> (Option<i64>, Option<i64>) {
        let (now, committed) = (second(now), Offset(committed));
        (
            timeline.age_ms(now, committed).map(|ms| ms / 1000),
            timeline.to_read(now, committed).map(|it| it.0),
        )
    }

    #[test]
    fn a_group_that_keeps_up_needs_no_read_even_after_a_long_pause() {
        let timeline = with_ends(&[(0, 100), (1000, 100), (1010, 200), (1020, 200)]);
        assert_eq!(look(&timeline, 1020, 150), (Some(15), None));
        assert_eq!(look(&timeline, 1020, 200), (Some(0), None));
        assert_eq!(look(&timeline, 1020, i64::MAX), (Some(0), None));
    }

    #[test]
    fn an_old_record_is_read_once_and_memory_stays_bounded() {
        let mut timeline = with_ends(&[(1000, 100)]);
        assert_eq!(look(&timeline, 1000, 5), (None, Some(5)));
        timeline.read(Offset(5), Found::NothingBefore(Offset(50)));
        timeline.read(Offset(50), Found::Record(second(400)));
        for now in 1000..1100 {
            timeline.saw_end(second(now), NextOffset(now));
            timeline.keep_for([Offset(5), Offset(i64::MAX)].into_iter());
            assert_eq!(look(&timeline, now, 5), (Some(now - 400), None));
            assert!(timeline.marks.len() <= 2 * MARKS_AHEAD);
        }
    }

    #[test]
    fn the_marker_of_the_last_transaction_does_not_age() {
        let mut timeline = with_ends(&[(0, 0), (10, 8), (500, 8)]);
        assert_eq!(look(&timeline, 500, 7).1, Some(7));
        timeline.read(Offset(7), Found::NothingBefore(Offset(8)));
        assert_eq!(look(&timeline, 500, 7), (Some(0), None));
        timeline.saw_end(second(510), NextOffset(20));
        assert_eq!(look(&timeline, 510, 7), (Some(10), None));
    }

    #[test]
    fn odd_timestamps_and_a_cut_log_give_no_wrong_age() {
        for (timestamp, age) in [(-1, None), (i64::MIN, None), (i64::MAX, Some(0))] {
            let mut timeline = with_ends(&[(10, 8)]);
            timeline.read(Offset(3), Found::Record(TimestampMs(timestamp)));
            assert_eq!(look(&timeline, 10, 3), (age, None));
        }
        assert_eq!(
            look(&with_ends(&[(0, 0), (5, 90), (10, 8)]), 10, 3),
            (None, Some(3))
        );
    }
}
