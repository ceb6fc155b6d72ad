//! Limits how long coordinators keep a shard from its producers and consumers.
//!
//! A turn of a shard takes finished jobs, then messages, then timers. Each of these parts ends early
//! when coordinators have used a slice of time in it. After such a turn, other tasks run.
//!
//! [`crate::wait::TimeSlice`] would not do: it lets other tasks run, but not the shard's own requests.

const SLICE_NS: u64 = 1_000_000;

#[derive(Default)]
pub(crate) struct Slice {
    used_ns: u64,
    was_over: bool,
}

impl Slice {
    pub fn spend(&mut self, ns: u64) {
        self.used_ns = self.used_ns.saturating_add(ns);
    }

    /// Whether this part of the turn can go on. If not, the next part has a new slice.
    pub fn lasts(&mut self) -> bool {
        let is_over = self.used_ns >= SLICE_NS;
        if is_over {
            (self.used_ns, self.was_over) = (0, true);
        }
        !is_over
    }

    /// Returns whether the turn was long.
    pub fn end_turn(&mut self) -> bool {
        let Slice { used_ns, was_over } = std::mem::take(self);
        was_over || used_ns >= SLICE_NS
    }
}
