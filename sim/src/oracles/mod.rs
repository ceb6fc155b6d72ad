//! Checks of the simulator. Each family of invariants has a file. Each invariant counts how often
//! it was checked.
//!
//! The checks run outside the nodes. They compare the answers that clients got with events that
//! nodes report ([`env::Seen`]). They do not ask the broker.
//!
//! `invariants` lists what is checked, and `elsewhere` what stands for each other id.
//!
//! Some are checked by their effects. L2, L4 and L5 compare the broker's answers (ends of epochs,
//! offsets by time, known producers) with the log. G9 checks the first answer of each process.

pub(crate) mod about;
pub mod access;
pub(crate) mod accounts;
pub mod admin;
pub mod bucket;
pub(crate) mod bucket_work;
pub mod catalog;
pub(crate) mod clock_jumps;
mod custody;
pub(crate) mod diskless;
pub mod elections;
#[cfg(test)]
mod elsewhere;
pub mod expiry;
pub mod files;
pub(crate) mod followers;
pub(crate) mod forward;
pub mod group;
mod invariants;
pub mod isr_changes;
pub mod journal;
pub mod ledger;
pub mod liveness;
pub mod log;
mod losses;
pub mod markers;
pub(crate) mod minority;
pub(crate) mod operations;
pub mod producer;
pub mod queue;
pub mod quorum;
pub mod quotas;
pub mod reads;
pub mod refusals;
pub mod replay;
pub mod replicas;
mod restore;
pub(crate) mod retained;
mod starts;
pub mod table;
pub mod teams;
pub mod wire;

use std::collections::BTreeMap;

pub use invariants::{INVARIANTS, Invariant, NO_PANIC, name_of};

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The id of the invariant.
    pub invariant: &'static str,
    /// What happened.
    pub detail: String,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Violation { invariant, detail } = self;
        write!(f, "{invariant} {}: {detail}", name_of(invariant))
    }
}

/// Counts the checks, and keeps the first violation.
#[derive(Clone, Debug, Default)]
pub struct Judge {
    /// How often each invariant was checked.
    pub evaluations: BTreeMap<&'static str, u64>,
    /// The first violation.
    pub violation: Option<Violation>,
    /// While it is set, nothing is checked.
    pub is_suspended: bool,
}

impl Judge {
    /// Checks an invariant. `detail` is called only if it is broken. The module `about` names its subject.
    pub fn check(&mut self, invariant: &'static str, holds: bool, detail: impl FnOnce() -> String) {
        *self.evaluations.entry(invariant).or_default() += 1;
        if !holds && self.violation.is_none() && !self.is_suspended {
            let detail = crate::recording::note_violation(detail);
            self.violation = Some(Violation { invariant, detail });
        }
    }
}
