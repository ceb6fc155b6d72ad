//! Counts the faults that had an effect.
//!
//! A requested fault does not count if it had no effect, for example if the sync that should fail
//! was never called, or if nobody read the damaged sector.

use std::collections::BTreeMap;

/// The names of all counted faults.
///
/// Faults with a certain effect, such as a kill or a clock jump, are counted by the code that
/// requests them.
pub const STRIKES: &[&str] = &[
    // Connections.
    "net-accept-error",
    "net-backlog-full",
    "net-black-hole",
    "net-glued",
    "net-half-open",
    "net-held-by-partition",
    "net-power-off-silence",
    "net-refused",
    "net-reset",
    "net-reset-in-backlog",
    "net-short-read",
    "net-short-write",
    "net-split",
    "net-stalled",
    // Errors and delays of the disk.
    "disk-call-late",
    "disk-full",
    "disk-no-space",
    "disk-read-error",
    "disk-slow",
    "disk-stalled",
    "disk-sticky-error",
    "disk-sync-failed-dirty",
    "disk-sync-failed-dropped",
    "disk-sync-failed-kept",
    "disk-sync-failed-names",
    "disk-unsynced-evicted",
    "disk-write-error",
    "disk-write-in-parts",
    // What remains after a crash.
    "crash-garbage-in-new-sector",
    "crash-length-without-bytes",
    "crash-name-lost",
    "crash-write-cut-short",
    "crash-write-lost",
    "crash-write-torn",
    // Damage.
    "damage-bit-rot",
    "damage-emptied",
    "damage-misdirected",
    "damage-sector-unreadable",
    "damage-stale-read",
    "damage-swapped",
    "damage-tail-garbage",
    // Clocks and scheduling.
    "clock-off",
    "clock-rate",
    "timer-late",
    "poll-spurious",
];

/// The counts of faults.
#[derive(Clone, Debug, Default)]
pub(crate) struct Strikes {
    counts: BTreeMap<&'static str, u64>,
    /// Faults that are not in the trace yet.
    fresh: Vec<&'static str>,
}

impl Strikes {
    /// A fault had an effect.
    pub(crate) fn hit(&mut self, kind: &'static str) {
        *self.counts.entry(kind).or_insert_with(|| {
            assert!(STRIKES.contains(&kind), "{kind} is a kind of strike");
            0
        }) += 1;
    }

    /// The same, in code that cannot access the trace. [`Strikes::take_fresh`] returns it later.
    pub(crate) fn hit_and_tell(&mut self, kind: &'static str) {
        self.hit(kind);
        self.fresh.push(kind);
    }

    /// The faults that are not in the trace yet.
    pub(crate) fn take_fresh(&mut self) -> Vec<&'static str> {
        std::mem::take(&mut self.fresh)
    }

    pub(crate) fn add_to(&self, all: &mut BTreeMap<&'static str, u64>) {
        for (kind, times) in &self.counts {
            *all.entry(kind).or_default() += times;
        }
    }
}
