//! What was read from a segment. [`crate::read::read_ahead`] decides by it what to read next, and how.

use std::collections::BTreeMap;
use std::ops::Range;

use types::Offset;

/// So many readers of a segment are told apart.
const READS_MAX: usize = 128;
/// A share group often uses only a part of a read, so its next read starts inside that one. This
/// counts for only so many reads, because all reads together can cover the segment.
const NEWEST_READS: usize = 4;
/// One reader repeats a read now and then, for example after a long pause. So a segment counts as
/// shared only from this [score](ReadHistory::repeats) on.
const SHARED_MIN: u32 = 12;
const SCORE_MAX: u32 = 256;

#[derive(Default)]
pub(crate) struct ReadHistory {
    /// Each reader's last read, oldest first: its positions, and the offset after it if that is known.
    reads: Vec<(Range<u32>, Option<Offset>)>,
    /// For each piece: a read from this offset, or from an earlier one, repeats another.
    pieces: BTreeMap<u32, Offset>,
    /// It rises by two for a repeated read of the file, and falls by one for any other.
    repeats: u32,
    was_read: bool,
    /// Oldest first: a read from this offset begins with a batch of at least this size.
    refused: Vec<(Offset, usize)>,
}

impl ReadHistory {
    /// Returns whether the read continues an earlier one, or may continue the segment before.
    pub(crate) fn add_read(&mut self, read: Range<u32>, next: Option<Offset>) -> bool {
        self.was_read = true;
        let newest = self.reads.len().saturating_sub(NEWEST_READS);
        let ends_there = self.reads.iter().position(|it| it.0.end == read.start);
        let continued = ends_there.or_else(|| {
            (newest..self.reads.len()).find(|at| self.reads[*at].0.contains(&read.start))
        });
        if continued.is_some() || self.reads.len() == READS_MAX {
            self.reads.remove(continued.unwrap_or(0));
        }
        let is_sequential = continued.is_some() || read.start == 0;
        self.reads.push((read, next));
        is_sequential
    }

    /// The position of an offset, if a read has ended there.
    pub(crate) fn position_of(&self, offset: Offset) -> Option<u32> {
        let read = self.reads.iter().find(|it| it.1 == Some(offset))?;
        Some(read.0.end)
    }

    /// Counts a read of the file that begins now. Returns whether further readers will probably want its bytes.
    pub(crate) fn begin_read(&mut self, piece: u32, from: Offset) -> bool {
        let is_repeated = self.pieces.get(&piece).is_some_and(|last| from <= *last);
        if is_repeated {
            self.repeats = (self.repeats + 2).min(SCORE_MAX);
        } else {
            self.repeats = self.repeats.saturating_sub(1);
            self.pieces.insert(piece, from);
        }
        is_repeated || self.repeats >= SHARED_MIN
    }

    /// The first batch was too large for the read, so its reader will ask again.
    pub(crate) fn cancel_read(&mut self, piece: u32, from: Offset) {
        if self.pieces.get(&piece) == Some(&from) {
            self.pieces.insert(piece, from.plus(-1));
        }
    }

    /// The reader will ask for this batch in each fetch, until its partition is the first with records.
    pub(crate) fn add_refused(&mut self, from: Offset, bytes: usize) {
        if self.refused.len() == READS_MAX {
            self.refused.remove(0);
        }
        self.refused.push((from, bytes));
    }

    pub(crate) fn is_too_large(&self, from: Offset, max_bytes: usize) -> bool {
        (self.refused.iter()).any(|it| it.0 == from && it.1 > max_bytes)
    }

    /// Whether it was read since the last call, and a reader is still before `end`.
    pub(crate) fn check_use(&mut self, end: u32) -> bool {
        std::mem::take(&mut self.was_read) && self.reads.iter().any(|it| it.0.end < end)
    }

    /// These pieces are read to their end.
    pub(crate) fn add_pieces(&mut self, numbers: Range<u32>) {
        self.pieces.extend(numbers.map(|it| (it, Offset(i64::MAX))));
    }
}

/// The largest size of a piece.
pub(crate) const PIECE_BYTES_MAX: u32 = 1 << 20;

/// How far to read ahead of a reader.
pub(crate) const AHEAD_BYTES_MAX: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_of_many_readers_is_sequential_from_its_second_read_on() {
        let mut history = ReadHistory::default();
        for turn in 0..5 {
            for start in (1..=100).map(|reader| reader * 1_000 + turn * 10) {
                assert_eq!(history.add_read(start..start + 10, None), turn > 0);
            }
        }
    }

    #[test]
    fn a_read_can_start_inside_a_new_read_only() {
        let mut history = ReadHistory::default();
        for start in (1..=1_000).map(|number| number * 100) {
            history.add_read(start..start + 50, None);
        }
        assert_eq!(history.reads.len(), READS_MAX);
        assert!(history.add_read(100_010..100_060, None));
        assert!(!history.add_read(99_010..99_060, None));
    }
}
