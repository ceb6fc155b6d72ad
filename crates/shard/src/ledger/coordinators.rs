//! What the ledger knows about the coordinators of its node.
//!
//! Only the leader of an internal partition has its state in memory, and a successor must take all of it. So a node plans
//! for leading every such partition of which it has a replica, and expects those to be as large as the ones it leads.
//!
//! Data from a larger machine, or from before the budget, may not fit into memory at all. Then the coordinators load one
//! at a time, and the last ones wait until the others are trimmed.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use super::{Kind, Ledger, Usage};

#[derive(Default)]
pub(super) struct Coordinators {
    /// The open replicas of each kind's topic.
    hosted: Usage,
    /// Those that the node leads, and the sum of their replication factors.
    led: Usage,
    replicas_of_led: Usage,
    /// Whether a coordinator has the turn for a large load.
    pub is_turn_taken: AtomicBool,
    /// How many coordinators wait because the memory is full.
    pub stalled: AtomicUsize,
}

impl Ledger {
    /// The memory that this usage would take after the worst failover.
    pub(super) fn planned(&self, usage: &Usage) -> usize {
        let weigh = |kind| self.weigh(kind, usage.of(kind));
        Kind::ALL.into_iter().map(weigh).sum()
    }

    pub(super) fn weigh(&self, kind: Kind, bytes: usize) -> usize {
        let all = &self.coordinators;
        // A node that has just started leads few partitions, and one large group must not count fifty times.
        let inherited = all.hosted.of(kind).min(all.replicas_of_led.of(kind));
        let weighed = (bytes * inherited).checked_div(all.led.of(kind));
        weighed.unwrap_or(0).max(bytes)
    }

    pub(super) fn ceiling(&self) -> usize {
        self.loaded_bytes_max.max(self.budget())
    }
}

/// The place of one replica of an internal topic in the ledger.
pub(crate) struct Seat {
    ledger: Arc<Ledger>,
    kind: Kind,
    /// The replication factor while the replica has a core, and otherwise zero.
    replicas: usize,
    has_turn: bool,
    is_stalled: bool,
}

impl Seat {
    pub fn new(ledger: &Arc<Ledger>, kind: Kind) -> Seat {
        ledger.coordinators.hosted.replace(kind, 0, 1);
        Seat {
            ledger: ledger.clone(),
            kind,
            replicas: 0,
            has_turn: false,
            is_stalled: false,
        }
    }

    /// `replicas` is zero if the replica has no core.
    pub fn lead(&mut self, replicas: usize) {
        let (all, old) = (&self.ledger.coordinators, self.replicas);
        all.led.replace(self.kind, old.min(1), replicas.min(1));
        all.replicas_of_led.replace(self.kind, old, replicas);
        self.replicas = replicas;
    }

    /// Whether a coordinator that has loaded so many bytes may read on. One that has the turn goes on to its end,
    /// because only a loaded coordinator can delete anything.
    pub fn may_load(&mut self, loaded_bytes: usize) -> bool {
        let (used, ceiling) = (self.ledger.usage.sum(), self.ledger.ceiling());
        let is_free = used < ceiling / 2 || loaded_bytes < ceiling / 1024;
        if !is_free && !self.has_turn && used < ceiling {
            self.has_turn = !self.ledger.coordinators.is_turn_taken.swap(true, Relaxed);
        }
        self.stall(!is_free && !self.has_turn && used >= ceiling);
        is_free || self.has_turn
    }

    pub fn end_load(&mut self) {
        self.stall(false);
        if std::mem::take(&mut self.has_turn) {
            self.ledger.coordinators.is_turn_taken.store(false, Relaxed);
        }
    }

    fn stall(&mut self, is_stalled: bool) {
        let stalled = &self.ledger.coordinators.stalled;
        match (
            std::mem::replace(&mut self.is_stalled, is_stalled),
            is_stalled,
        ) {
            (false, true) => stalled.fetch_add(1, Relaxed),
            (true, false) => stalled.fetch_sub(1, Relaxed),
            _ => return,
        };
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.end_load();
        self.lead(0);
        self.ledger.coordinators.hosted.replace(self.kind, 1, 0);
    }
}
