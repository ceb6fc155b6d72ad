//! Keeps the reads of old records from filling the queue of a busy device.
//!
//! A sync is several operations of the device in a row, and each waits for the reads before it. So
//! while syncs are slow, large reads run one at a time, and on a slow device in
//! steps. But consumers and followers must catch up, so this ends when they read
//! too little (docs/internals/storage.md).

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::DiskOptions;
use crate::pool::Pool;

/// A read of this size or more is large.
pub(super) const LARGE_READ_BYTES: usize = 256 << 10;
/// After a slow sync, the device counts as busy for so long.
const BUSY: Duration = Duration::from_secs(1);
/// How often the rates of reads and writes are compared.
const INTERVAL: Duration = Duration::from_millis(200);
/// Reads go in steps only while they have so many times the rate of writes.
const LEAD: u64 = 2;
/// A step of such a read has what the device can move in this time.
const STEP: Duration = Duration::from_millis(3);

/// The threads that read from one file system.
#[derive(Debug)]
pub(super) struct Readers {
    /// For large reads that probably need the device. Those call [`Readers::note_large_read`] first.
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
    /// The bytes of the large reads in this interval.
    read: u64,
    pace: Pace,
    /// What the device has moved in a [`STEP`] of its best interval. `None` before the first one.
    step_bytes: Option<usize>,
}

/// How large reads go while the device is busy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pace {
    Steps,
    /// One whole read at a time, after an interval without their [`LEAD`].
    Serial,
    /// They were slower than writes even without steps.
    Parallel,
}

impl Readers {
    pub(super) fn new(options: &DiskOptions, now: Instant) -> Readers {
        Readers {
            large: Pool::new("ottla-stream", options.read_threads_max, options.queue_max),
            other: Pool::new("ottla-read", options.read_threads_max, options.queue_max),
            slow_sync: options.slow_sync,
            written: AtomicU64::new(0),
            load: Mutex::new(Load {
                busy_until: now,
                interval_start: now,
                read: 0,
                pace: Pace::Steps,
                step_bytes: None,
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

    /// Counts a read that starts, and decides whether the next one waits for it. Returns how many of
    /// its bytes the device may get at once.
    pub(super) fn note_large_read(&self, bytes: usize, now: Instant) -> usize {
        let mut load = self.lock();
        let elapsed = now.saturating_duration_since(load.interval_start);
        if elapsed >= INTERVAL {
            let written = self.written.swap(0, Ordering::Relaxed);
            // After a long time without reads, their rate says nothing.
            let is_recent = elapsed < 10 * INTERVAL;
            load.pace = if load.read / LEAD >= written || !is_recent {
                Pace::Steps
            } else if load.read > written || load.pace == Pace::Steps {
                Pace::Serial
            } else {
                Pace::Parallel
            };
            let moved = (load.read + written) as f64 * STEP.div_duration_f64(elapsed);
            load.step_bytes = load.step_bytes.max(is_recent.then_some(moved as usize));
            (load.interval_start, load.read) = (now, 0);
        }
        load.read += bytes as u64;
        let is_serial = now < load.busy_until && load.pace != Pace::Parallel;
        self.large.set_serial(is_serial);
        let step = load
            .step_bytes
            .filter(|_| is_serial && load.pace == Pace::Steps);
        step.map_or(bytes, |it| {
            (it / LARGE_READ_BYTES).max(1) * LARGE_READ_BYTES
        })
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
    fn the_steps_of_serial_reads_follow_the_best_rate_of_the_device() {
        let device = Device::new();
        device.sync(0, 20);
        // Each step follows from the bytes of the lines before. The last read is not serial.
        for (ms, mib, step_kib) in [
            (50, 30, 30 << 10),
            (250, 100, 256),
            (500, 1, 1024),
            (750, 1, 1024),
            (1_100, 9, 9 << 10),
        ] {
            let step = device.0.note_large_read(mib * MIB, device.at(ms));
            assert_eq!(step >> 10, step_kib, "{ms}");
        }
    }

    #[test]
    fn reads_without_their_lead_first_give_up_their_steps() {
        let device = Device::new();
        device.sync(0, 20);
        device.0.note_write(10 * MIB as u64);
        assert_eq!(device.0.note_large_read(MIB, device.at(200)), MIB);
        assert!(device.0.large.is_serial());
    }

    #[test]
    fn reads_that_do_not_catch_up_are_parallel_again() {
        let device = Device::new();
        device.sync(0, 20);
        // Each decision follows from the bytes of the line before.
        for (ms, mib, is_serial) in [
            (50, 30, true),
            (300, 15, true),
            (500, 9, true),
            (700, 15, false),
            (900, 1, true),
        ] {
            assert_eq!(device.is_serial(ms, mib * MIB), is_serial, "{ms}");
            device.0.note_write(10 * MIB as u64);
        }
        device.sync(9_000, 9_020);
        assert!(device.is_serial(9_050, MIB), "a new reader");
    }
}
