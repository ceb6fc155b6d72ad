//! What all models share. It depends on no protocol core.
//!
//! A model is a small world around the shipped cores: disks, a network, clients and faults.
//! stateright visits every state within the bounds of a [`Scenario`], and checks the invariants in
//! each. Planted bugs show that the bounds are large enough. `specs/README.md` lists the models.

#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "native: it measures time and prints, and stateright hands out its findings in a HashMap"
)]

pub mod parts;
mod program;
pub mod run;
mod scenario;
mod stories;
mod transcript;

pub use program::main;
pub use run::{Outcome, Verdict};
pub use scenario::{Models, Scenario};
pub use transcript::{Told, Transcript};
