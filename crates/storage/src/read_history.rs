//! What was read from a segment. [`crate::read_ahead`] decides by it what to read next, and how.

use std::collections::BTreeSet;
use std::ops::Range;

/// So many readers of a segment are told apart.
const READS_MAX: usize = 128;
/// A share group often uses only a part of a read, so its next read starts inside that one. This
/// counts for only so many reads, because all reads together can cover the segment.
const NEWEST_READS: usize = 4;

#[derive(Default)]
pub(crate) struct ReadHistory {
    /// The positions of each reader's last read, oldest first.
    reads: Vec<Range<u32>>,
    /// The pieces that were read without the page cache.
    pieces: BTreeSet<u32>,
}

impl ReadHistory {
    /// Returns whether the read continues an earlier one, or may continue the segment before.
    pub(crate) fn add_read(&mut self, read: Range<u32>) -> bool {
        let newest = self.reads.len().saturating_sub(NEWEST_READS);
        let ends_there = self.reads.iter().position(|it| it.end == read.start);
        let continued = ends_there.or_else(|| {
            (newest..self.reads.len()).find(|at| self.reads[*at].contains(&read.start))
        });
        if continued.is_some() || self.reads.len() == READS_MAX {
            self.reads.remove(continued.unwrap_or(0));
        }
        let is_sequential = continued.is_some() || read.start == 0;
        self.reads.push(read);
        is_sequential
    }

    /// Returns whether the piece is new.
    pub(crate) fn add_piece(&mut self, number: u32) -> bool {
        self.pieces.insert(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_of_many_readers_is_sequential_from_its_second_read_on() {
        let mut history = ReadHistory::default();
        for turn in 0..5 {
            for start in (1..=100).map(|reader| reader * 1_000 + turn * 10) {
                assert_eq!(history.add_read(start..start + 10), turn > 0);
            }
        }
    }

    #[test]
    fn a_read_can_start_inside_a_new_read_only() {
        let mut history = ReadHistory::default();
        for start in (1..=1_000).map(|number| number * 100) {
            history.add_read(start..start + 50);
        }
        assert_eq!(history.reads.len(), READS_MAX);
        assert!(history.add_read(100_010..100_060));
        assert!(!history.add_read(99_010..99_060));
    }
}
