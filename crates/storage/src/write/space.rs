//! What the logs of a log directory know about the space on its disk.
//!
//! The [reserve](crate::dirs::reserve) finds the [`Pressure`], and the writers of the node obey it. This
//! module also limits *preallocation*, the space that the logs have allocated beyond their records.
//! Each log holds a `Grant` for that. A grant counts in full until the log allocates again, so
//! writes need no bookkeeping.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};

use env::Mutex;

/// All logs together preallocate at most one in so many bytes of their disk.
const DISK_PARTS: u64 = 10;
/// Closing a segment takes five inodes, and gives them back only with its deletion. So many logs fit into the reserve.
const BORROWERS_MAX: usize = 6;

/// What a disk lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pressure {
    None,
    /// Records of clients are refused. Coordinators and the metadata use half of the reserve.
    Full,
    /// That half is used up, too. The rest is for deletions and starts, so only the metadata log grows.
    Exhausted,
    /// Records of clients are refused. Only deletions, starts and the metadata log create files.
    NoInodes,
}

impl Pressure {
    /// Whether a file may be created that stays, and that no deletion and no start needs.
    #[must_use]
    pub fn allows_new_files(self) -> bool {
        matches!(self, Pressure::None | Pressure::Full)
    }

    #[must_use]
    pub fn lacks_bytes(self) -> bool {
        matches!(self, Pressure::Full | Pressure::Exhausted)
    }
}

#[derive(Debug, Default)]
pub struct Space {
    pressure: AtomicU8,
    grants: Mutex<Grants>,
    borrowers: AtomicUsize,
}

#[derive(Debug)]
struct Grants {
    bytes_max: u64,
    bytes: u64,
    /// The logs with a grant above zero.
    holders: u64,
}

impl Default for Grants {
    fn default() -> Grants {
        Grants {
            bytes_max: u64::MAX,
            bytes: 0,
            holders: 0,
        }
    }
}

impl Grants {
    /// The largest new grant. If all holders have it, half of the limit is left for more logs.
    fn share(&self) -> u64 {
        self.bytes_max / (2 * self.holders + 8)
    }

    fn are_scarce(&self) -> bool {
        self.bytes > self.bytes_max - self.bytes_max / 4
    }

    fn replace(&mut self, grant: &AtomicU64, bytes: u64) {
        let old = grant.swap(bytes, Ordering::Relaxed);
        self.bytes = self.bytes - old + bytes;
        self.holders = self.holders - u64::from(old > 0) + u64::from(bytes > 0);
    }
}

impl Space {
    #[must_use]
    pub fn pressure(&self) -> Pressure {
        match self.pressure.load(Ordering::Relaxed) {
            0 => Pressure::None,
            1 => Pressure::Full,
            2 => Pressure::Exhausted,
            _ => Pressure::NoInodes,
        }
    }

    pub fn set_pressure(&self, pressure: Pressure) {
        self.pressure.store(pressure as u8, Ordering::Relaxed);
    }

    /// Limits preallocation to a tenth of `total_bytes`, and to half of `free_bytes`. So it falls to
    /// nothing as the disk fills up.
    pub fn limit_preallocation(&self, total_bytes: u64, free_bytes: u64) {
        self.grants.lock().bytes_max = (total_bytes / DISK_PARTS).min(free_bytes / 2);
    }

    /// The logs have allocated at most so much beyond their records.
    #[must_use]
    pub fn preallocated_bytes(&self) -> u64 {
        self.grants.lock().bytes
    }

    /// Whether the logs should be asked for [`crate::upkeep::Maintenance::give_back_space`].
    #[must_use]
    pub fn wants_space_back(&self) -> bool {
        self.grants.lock().are_scarce()
    }
}

/// What one log may have preallocated, and whether it may borrow from the reserve.
#[derive(Debug, Default)]
pub(crate) struct Grant {
    space: Arc<Space>,
    bytes: AtomicU64,
    borrows: AtomicBool,
}

impl Grant {
    pub(crate) fn new(space: Arc<Space>) -> Grant {
        Grant {
            space,
            bytes: AtomicU64::new(0),
            borrows: AtomicBool::new(false),
        }
    }

    pub(crate) fn pressure(&self) -> Pressure {
        self.space.pressure()
    }

    /// Whether the log may close a segment in order to delete it. If all logs did that at once, none
    /// would have room for its deletion.
    pub(crate) fn try_borrow(&self) -> bool {
        if self.pressure().allows_new_files() || self.borrows() {
            return true;
        }
        let one_more = |count| (count < BORROWERS_MAX).then_some(count + 1);
        let borrows = (self.space.borrowers)
            .try_update(Ordering::Relaxed, Ordering::Relaxed, one_more)
            .is_ok();
        self.borrows.store(borrows, Ordering::Relaxed);
        borrows
    }

    pub(crate) fn borrows(&self) -> bool {
        self.borrows.load(Ordering::Relaxed)
    }

    pub(crate) fn end_loan(&self) {
        if self.borrows.swap(false, Ordering::Relaxed) {
            self.space.borrowers.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// The log has used up its grant. Returns the next one, which has whole blocks and at most `wanted` bytes.
    pub(crate) fn renew(&self, wanted: u64, block: u64) -> u64 {
        let mut grants = self.space.grants.lock();
        grants.replace(&self.bytes, 0);
        let left = grants.bytes_max.saturating_sub(grants.bytes);
        let bytes = wanted.min(grants.share()).min(left) / block * block;
        grants.replace(&self.bytes, bytes);
        bytes
    }

    /// The file of the active segment has so many bytes beyond its records.
    pub(crate) fn set(&self, bytes: u64) {
        self.space.grants.lock().replace(&self.bytes, bytes);
    }

    /// Whether the limit is near, and this log has clearly more than its share.
    pub(crate) fn is_surplus(&self) -> bool {
        let grants = self.space.grants.lock();
        let share = grants.share();
        grants.are_scarce() && self.bytes.load(Ordering::Relaxed) > share + share / 4
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.set(0);
        self.end_loan();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_logs_give_back_what_busy_ones_need() {
        let space = Arc::<Space>::default();
        space.limit_preallocation(10 << 30, u64::MAX);
        let logs = [(); 500].map(|()| Grant::new(space.clone()));
        let granted = logs.each_ref().map(|it| it.renew(64 << 20, 4096));
        assert_eq!((granted[0], granted[499]), (64 << 20, 0));
        assert!(granted.iter().sum::<u64>() <= 1 << 30);
        assert!(space.wants_space_back());
        for log in logs.iter().filter(|it| it.is_surplus()) {
            log.set(0);
        }
        assert!(!space.wants_space_back());
        assert!(logs[499].renew(64 << 20, 4096) >= 1 << 20);
        drop(logs);
        assert_eq!(space.preallocated_bytes(), 0);
    }
}
