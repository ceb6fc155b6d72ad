//! Models that test the real protocol cores with every order of events.
//!
//! A model is a small world around the shipped cores: disks, a network, clients and faults.
//! stateright visits every state within the bounds of a [`Scenario`], and checks the invariants in
//! each. Planted bugs show that the bounds are large enough. `specs/README.md` lists the models.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: stateright hands out its findings in a HashMap"
)]

mod compaction;
mod floors;
mod groups;
mod instant;
mod lone_voter;
mod parts;
mod promotion;
mod quorum;
mod replication;
mod run;
mod scenario;
mod shares;
mod single;
mod stable_offset;
mod sweeps;
mod transactions;
mod writes;

pub use run::{Outcome, Verdict};
pub use scenario::Scenario;
