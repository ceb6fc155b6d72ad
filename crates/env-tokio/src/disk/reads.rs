//! Keeps the reads of old records from filling the queue of a busy device.
//!
//! A sync is several operations of the device in a row, and each waits for the reads before it. So
//! while syncs are slow, large direct reads run one at a time. But consumers and followers must
//! catch up, so this ends when they read too little (docs/decisions/0062-stalls.md).

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::DiskOptions;
use crate::pool::Pool;

/// A direct read of this size or more is large.
pub(super) const LARGE_READ_BYTES: usize = 256 << 10;
/// After a slow sync, the device counts as busy for so long.
const BUSY: Duration = Duration::from_secs(1);
/// How often the rates of reads and writes are compared.
const INTERVAL: Duration = Duration::from_millis(200);
/// Reads run one at a time only while they have so many times the rate of writes.
const LEAD: u64 = 2;

/// The threads that read from one file system.
#[derive(Debug)]
pub(super) struct Readers {
    /// Each of its jobs calls [`Readers::note_large_read`] first.
    pub(super) large: Pool,
    pub(super) other: Pool,
    slow_sync: Duration,
    /// The bytes that were written in this interval.
    written: AtomicU64,
    load: Mutex<Load>,
}

#[derive(Debug)]
struct Load {
    busy_until: Instant,
    interval_start: Instant,
    /// The bytes of the large direct reads in this interval.
    read: u64,
    /// Whether these had less than their [`LEAD`] in the interval before.
    are_reads_behind: bool,
}

impl Readers {
    pub(super) fn new(options: &DiskOptions, now: Instant) -> Readers {
        Readers {
            large: Pool::new("ottla-stream", options.threads_max, options.queue_max),
            other: Pool::new("ottla-read", options.threads_max, options.queue_max),
            slow_sync: options.slow_sync,
            written: AtomicU64::new(0),
            load: Mutex::new(Load {
                busy_until: now,
                interval_start: now,
                read: 0,
                are_reads_behind: false,
            }),
        }
    }

    pub(super) fn note_write(&self, bytes: u64) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn note_sync(&self, began: Instant, now: Instant) {
        if now - began >= self.slow_sync {
            self.lock().busy_until = now + BUSY;
        }
    }

    /// Counts a read that starts, and decides whether the next one waits for it.
    pub(super) fn note_large_read(&self, bytes: usize, now: Instant) {
        let mut load = self.lock();
        let elapsed = now.saturating_duration_since(load.interval_start);
        if elapsed >= INTERVAL {
            let written = self.written.swap(0, Ordering::Relaxed);
            // After a long time without reads, their rate says nothing.
            load.are_reads_behind = load.read / LEAD < written && elapsed < 10 * INTERVAL;
            (load.interval_start, load.read) = (now, 0);
        }
        load.read += bytes as u64;
        (self.large).set_serial(now < load.busy_until && !load.are_reads_behind);
    }

    /// The bytes that were written and read in this interval, and until when the device is busy.
    #[cfg(test)]
    pub(super) fn counts(&self) -> (u64, u64, Instant) {
        let load = self.lock();
        (
            self.written.load(Ordering::Relaxed),
            load.read,
            load.busy_until,
        )
    }

    fn lock(&self) -> MutexGuard<'_, Load> {
        self.load.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Its times are in milliseconds.
    struct Device(Readers, Instant);

    impl Device {
        fn new() -> Device {
            let start = Instant::now();
            Device(Readers::new(&DiskOptions::default(), start), start)
        }

        fn at(&self, ms: u64) -> Instant {
            self.1 + Duration::from_millis(ms)
        }

        fn sync(&self, from: u64, to: u64) {
            self.0.note_sync(self.at(from), self.at(to));
        }

        fn is_serial(&self, ms: u64, bytes: usize) -> bool {
            self.0.note_large_read(bytes, self.at(ms));
            self.0.large.is_serial()
        }
    }

    #[test]
    fn large_direct_reads_are_serial_for_a_second_after_a_slow_sync() {
        let device = Device::new();
        device.sync(0, 5);
        assert!(!device.is_serial(6, MIB));
        device.sync(10, 30);
        assert!(device.is_serial(31, MIB));
        assert!(device.is_serial(1_000, MIB));
        assert!(!device.is_serial(1_100, MIB));
    }

    #[test]
    fn reads_that_do_not_catch_up_are_parallel_again() {
        let device = Device::new();
        device.sync(0, 20);
        // Each decision follows from the bytes of the line before.
        for (ms, mib, is_serial) in [
            (50, 30, true),
            (300, 15, true),
            (600, 30, false),
            (900, 1, true),
        ] {
            assert_eq!(device.is_serial(ms, mib * MIB), is_serial, "{ms}");
            device.0.note_write(10 * MIB as u64);
        }
        device.sync(9_000, 9_020);
        assert!(device.is_serial(9_050, MIB), "a new reader");
    }
}
