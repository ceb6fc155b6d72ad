//! Shares what is [measured](crate::write::schedule::route) of a journal's device with its logs, without a lock.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use super::{Bypass, Journal};
use crate::write::schedule::route::{Device, ENTRY_BYTES_MAX};

/// Each sync that is too large raises the limit by this fraction, until the next group. So the journal
/// still measures a device on which all syncs are too large.
const PROBE_FRACTION: u32 = 256;

#[derive(Default)]
pub(crate) struct Gauge {
    awaited_bytes: AtomicU32,
    other_bytes: AtomicU32,
    segment_bytes: AtomicU64,
    journal_bytes: AtomicU64,
    delayed_bytes: AtomicU64,
}

/// What the journal of a log directory has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sample {
    /// The bytes of batches that the logs have synced, in either way.
    pub segment_bytes: u64,
    /// With stamps, parity and blanks.
    pub journal_bytes: u64,
    /// Those of them that it wrote while the device was saturated.
    pub delayed_bytes: u64,
    /// The largest sync that goes to the journal, if a client waits.
    pub entry_bytes_max: u32,
    /// Whether the logs could lack their newest records when the node started.
    pub has_uncertain_ends: bool,
    /// Whether it cannot be written, or its disk is not there.
    pub is_failing: bool,
    /// Whether the logs do without it, because its disk is slow.
    pub is_slow: bool,
    /// The logs that stay closed, because it may have lost their newest records.
    pub held_logs: usize,
}

impl Gauge {
    pub(super) fn show(&self, device: &Device) {
        let route = device.route();
        self.awaited_bytes.store(route.awaited_bytes, Relaxed);
        self.other_bytes.store(route.other_bytes, Relaxed);
    }

    /// Whether a sync of so many bytes goes to the journal. `is_awaited`: a client waits for it.
    pub(crate) fn takes(&self, bytes: u32, is_awaited: bool) -> bool {
        let most = match is_awaited {
            true => &self.awaited_bytes,
            false => &self.other_bytes,
        };
        (1..=most.load(Relaxed)).contains(&bytes)
    }

    pub(crate) fn note_sync(&self, bytes: u32) {
        self.segment_bytes.fetch_add(bytes.into(), Relaxed);
        let most = self.awaited_bytes.load(Relaxed);
        if (most + 1..=ENTRY_BYTES_MAX).contains(&bytes) {
            (self.awaited_bytes).store(most + most / PROBE_FRACTION, Relaxed);
        }
    }

    /// Returns all bytes of the journal, and all that logs have synced.
    pub(super) fn note_written(&self, bytes: u64, is_delayed: bool) -> (u64, u64) {
        if is_delayed {
            self.delayed_bytes.fetch_add(bytes, Relaxed);
        }
        let journal_bytes = self.journal_bytes.fetch_add(bytes, Relaxed) + bytes;
        (journal_bytes, self.segment_bytes.load(Relaxed))
    }
}

impl Journal {
    pub(crate) fn sample(&self) -> Sample {
        let (gauge, state) = (&self.gauge, self.state.lock());
        Sample {
            segment_bytes: gauge.segment_bytes.load(Relaxed),
            journal_bytes: gauge.journal_bytes.load(Relaxed),
            delayed_bytes: gauge.delayed_bytes.load(Relaxed),
            entry_bytes_max: gauge.awaited_bytes.load(Relaxed),
            has_uncertain_ends: state.has_uncertain_ends,
            is_failing: self.home.fault().is_some()
                || matches!(state.bypass, Some(Bypass::Failing(_))),
            is_slow: state.bypass == Some(Bypass::Slow),
            held_logs: state.held.len(),
        }
    }
}
