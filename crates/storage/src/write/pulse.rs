//! Shows whether the disk of a log directory makes progress (docs/internals/replication.md).
//!
//! Only records that become durable count. The page cache takes writes although its disk hangs, and
//! the sync of an unchanged file may never reach the device.
//!
//! An idle disk shows nothing, so the node also probes each disk, and notes the result here.

use std::sync::{Arc, MutexGuard};

use env::Mutex;

#[derive(Debug, Default)]
pub struct Pulse(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    looks: u64,
    waits: usize,
    /// Those of them that began before the last look.
    old_waits: usize,
    has_progress: bool,
    progress: u64,
    probed: Probed,
}

/// What the last probes of a disk agree on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Probed {
    #[default]
    Sound,
    Slow,
    ReadOnly,
    Failing,
}

impl State {
    fn is_still(&self) -> bool {
        self.old_waits > 0 && !self.has_progress
    }
}

/// A write or a sync is under way until this is dropped.
pub struct DiskWait {
    pulse: Arc<Pulse>,
    looks: u64,
    /// Set this if it has made records durable.
    pub is_progress: bool,
}

impl Pulse {
    #[must_use]
    pub fn wait(self: &Arc<Self>) -> DiskWait {
        let mut state = self.state();
        state.waits += 1;
        DiskWait {
            pulse: self.clone(),
            looks: state.looks,
            is_progress: false,
        }
    }

    /// Whether one wait has lasted since the last call, and no other has brought progress.
    pub fn has_stood_still(&self) -> bool {
        let mut state = self.state();
        let has_stood_still = state.is_still();
        state.looks += 1;
        (state.old_waits, state.has_progress) = (state.waits, false);
        has_stood_still
    }

    /// The same, without beginning a new interval.
    pub fn stands_still(&self) -> bool {
        self.state().is_still()
    }

    /// How often records have become durable.
    pub fn progress(&self) -> u64 {
        self.state().progress
    }

    pub fn probed(&self) -> Probed {
        self.state().probed
    }

    pub fn set_probed(&self, probed: Probed) {
        self.state().probed = probed;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl Drop for DiskWait {
    fn drop(&mut self) {
        let mut state = self.pulse.state();
        state.waits -= 1;
        state.old_waits -= usize::from(self.looks < state.looks);
        state.has_progress |= self.is_progress;
        state.progress += u64::from(self.is_progress);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wait_without_progress_counts() {
        let pulse = Arc::<Pulse>::default();
        let two_looks = || [(); 2].map(|()| pulse.has_stood_still());
        assert_eq!(two_looks(), [false, false]);
        let stuck = pulse.wait();
        assert_eq!(two_looks(), [false, true]);
        drop(pulse.wait());
        assert_eq!(two_looks(), [true, true], "another log has only written");
        pulse.wait().is_progress = true;
        assert_eq!(two_looks(), [false, true]);
        let next = pulse.wait();
        drop(stuck);
        assert!(
            !pulse.has_stood_still(),
            "writes overlap, and none needs a sync"
        );
        drop(next);
        assert_eq!(two_looks(), [false, false]);
    }
}
