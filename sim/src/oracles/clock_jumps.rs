//! The jumps of the nodes' wall clocks. A jump ahead lets nothing expire early, and delays an expiry by at most its size.

use world::NodeId;

/// A node ignores smaller jumps.
const TOLERANCE_MS: i64 = 200;

#[derive(Debug, Default)]
pub(crate) struct ClockJumps(Vec<Jump>);

#[derive(Debug)]
struct Jump {
    node: NodeId,
    at_ns: u64,
    by_ms: i64,
}

impl ClockJumps {
    pub(crate) fn add(&mut self, node: NodeId, at_ns: u64, by_ms: i64) {
        self.0.push(Jump { node, at_ns, by_ms });
    }

    /// No expiry comes later than this. A disk can bring the jumps of another machine.
    pub(crate) fn delay_ms_max(&self) -> i64 {
        self.0.iter().map(|it| it.by_ms.max(0)).sum()
    }

    /// The time that a process must leave out, if it has run since `since_ns`. After a jump back, it
    /// may not have seen the lower time.
    pub(crate) fn lead_ms_min(&self, node: NodeId, since_ns: u64) -> i64 {
        let jumps = self.0.iter().filter(|it| it.node == node);
        if jumps.clone().any(|it| it.by_ms < 0) {
            return 0;
        }
        let seen = jumps.filter(|it| it.at_ns > since_ns);
        (seen.map(|it| it.by_ms).sum::<i64>() - TOLERANCE_MS).max(0)
    }
}
