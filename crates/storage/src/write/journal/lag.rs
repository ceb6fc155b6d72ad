//! Decides whether a disk of the journal's own is so slow that the logs do better without it.

use std::time::Duration;

use types::Mono;

/// No faster write is slow, whatever the disk of the logs does.
const SLOW: Duration = Duration::from_millis(50);
/// A log needs up to three syncs for what the journal does with one.
const SYNCS: u32 = 4;
/// A disk is slow when its slow groups have outweighed the others by this time, and are so many. So one
/// stall does not count.
const DEBT: Duration = Duration::from_secs(2);
const SLOW_GROUPS: u32 = 3;

#[derive(Default)]
pub(super) struct Lag {
    /// The time of the last small sync in the log directory.
    sync_of_logs: Duration,
    debt: Duration,
    slow_groups: u32,
    last_group: Mono,
}

impl Lag {
    pub(super) fn note_sync_of_logs(&mut self, took: Duration) {
        self.sync_of_logs = took;
    }

    pub(super) fn is_long(&self, took: Duration) -> bool {
        took > SLOW.max(self.sync_of_logs * SYNCS)
    }

    /// A group has ended at `now`. Returns whether the disk has just proved slow.
    pub(super) fn note_group(&mut self, took: Duration, now: Mono) -> bool {
        let since_last = now.since(std::mem::replace(&mut self.last_group, now));
        if self.is_long(took) {
            (self.debt, self.slow_groups) = (self.debt + took, self.slow_groups + 1);
        } else {
            self.debt = self.debt.saturating_sub(since_last);
        }
        let is_slow = self.debt >= DEBT && self.slow_groups >= SLOW_GROUPS;
        if is_slow || self.debt.is_zero() {
            (self.debt, self.slow_groups) = (Duration::ZERO, 0);
        }
        is_slow
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The index of the first group after which the disk counts as slow.
    fn trips(logs_ms: u64, groups_ms: impl IntoIterator<Item = u64>) -> Option<usize> {
        let (mut lag, mut now) = (Lag::default(), Mono(0));
        lag.note_sync_of_logs(Duration::from_millis(logs_ms));
        groups_ms.into_iter().position(|ms| {
            now = now.after_ms(ms as i64);
            lag.note_group(Duration::from_millis(ms), now)
        })
    }

    #[test]
    fn a_disk_is_slow_if_it_lags_behind_that_of_the_logs_most_of_the_time() {
        assert_eq!(trips(1, [1_000; 9]), Some(2));
        assert_eq!(trips(1, [100; 99]), Some(19));
        assert_eq!(trips(1, [1, 1, 1_000].repeat(9)), Some(8));
        assert_eq!(trips(1, [15; 999]), None, "a disk that seeks");
        assert_eq!(trips(500, [1_000; 99]), None, "both are slow");
        let stall = [&[2_500][..], &[10; 300]].concat();
        assert_eq!(trips(1, stall.repeat(9)), None);
    }
}
