//! Decides whether the writes of a log count as large. Those bypass the page cache.
//!
//! Each change of the answer costs a sync and opens the file again. So after the first write it
//! follows an average. One large write after a slow sync does not change it.

/// Only so many batches count for the size of a write. With many small batches, the requests cost
/// more than the page cache, and producers would wait for the device.
const BATCHES_COUNTED: usize = 8;

/// The recent writes of a log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sizes {
    /// `None` before the first write.
    pub(crate) average: Option<usize>,
    pub(crate) are_large: bool,
}

impl Sizes {
    /// The size that counts for a write of so many bytes in so many batches. The first write of a
    /// follower has all that it missed while it was down, so only one of its batches counts.
    pub(crate) fn counted(self, bytes: usize, batches: usize) -> usize {
        let most = self.average.map_or(1, |_| BATCHES_COUNTED);
        bytes * most / batches.max(most)
    }

    /// The same with one more write, unless `bytes` is zero. Writes become large at an average of
    /// `large_min`, and small again below half of that.
    pub(crate) fn with(self, bytes: usize, large_min: usize) -> Sizes {
        let sample = bytes.min(large_min.saturating_mul(2));
        let average = match self.average {
            before if bytes == 0 => before,
            Some(before) => Some(before - before / 8 + sample / 8),
            None => Some(sample),
        };
        let least = large_min / if self.are_large { 2 } else { 1 };
        Sizes {
            average,
            are_large: average.unwrap_or(0) >= least,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For writes of so many KiB: `L` where they count as large.
    fn judged(writes: &[usize]) -> String {
        let mut sizes = Sizes::default();
        let judge = |kib: &usize| {
            sizes = sizes.with(kib << 10, 32 << 10);
            if sizes.are_large { 'L' } else { 's' }
        };
        writes.iter().map(judge).collect()
    }

    #[test]
    fn many_small_batches_count_as_a_small_write() {
        let sizes = Sizes::default().with(1, 32 << 10);
        assert_eq!(sizes.counted(64 << 10, 1), 64 << 10);
        assert_eq!(sizes.counted(64 << 10, 64), 8 << 10);
    }

    #[test]
    fn a_first_write_counts_as_one_of_its_batches() {
        assert_eq!(Sizes::default().counted(200_000, 20), 10_000);
    }

    #[test]
    fn a_single_write_changes_nothing() {
        assert_eq!(judged(&[10, 10, 5000, 10, 10]), "sssss");
        assert_eq!(judged(&[64, 64, 1, 0, 64]), "LLLLL");
    }

    #[test]
    fn writes_around_the_limit_change_nothing() {
        assert!(!judged(&[40, 20].repeat(50)).contains('s'));
        assert!(!judged(&[20, 40].repeat(50)).contains('L'));
    }

    #[test]
    fn a_lasting_change_is_followed() {
        assert_eq!(judged(&[1, 64, 64, 64, 64, 64, 64]), "ssssssL");
        assert_eq!(judged(&[32, 1, 1, 1, 1, 1, 1]), "LLLLLLs");
    }
}
