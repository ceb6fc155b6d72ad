//! A simulated environment: implements [`::env::Env`] with an executor, clocks, a network and disks
//! that a seed controls.
//!
//! The seed and the code of the processes determine everything that happens. So the same seed gives
//! the same run on every machine, event by event. [`trace`] computes a hash of all events, and
//! [`meta`] compares two runs. This crate does not depend on Ottla. The crate `sim` runs Ottla in
//! it and checks the results.
//!
//! [`World`] has the nodes and the main loop. [`executor`] chooses the next task. Processes use
//! [`clock`], [`entropy`], [`network`], [`disk`] and [`spawner`]. [`faults`] has the faults.
//! [`objects`] is a bucket that the nodes can share.
#![warn(missing_docs)]
#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate stands where the operating system stands"
)]

mod world;

pub mod node;
pub mod profile;

pub mod clock;
mod cpu;
pub mod disk;
pub mod entropy;
mod env;
pub mod executor;
pub mod faults;
pub mod network;
pub mod objects;
pub mod spawner;

pub mod client_tap;
pub mod inject;
pub mod listen;
pub mod meta;
pub mod seed;
mod shared;
pub mod strikes;
pub mod tap;
pub mod trace;
pub mod tripwire;

pub use env::SimEnv;
pub use executor::Schedule;
pub use faults::power_loss::{Leaves, Piece};
pub use faults::{AfterFailure, Damage, Harm, HarmKind, HarmLog};
pub use node::{NodeId, Stop};
pub use profile::{DiskProfile, Limits, NetworkProfile, Profile};
pub use strikes::STRIKES;
pub use trace::{Event, Fingerprint, Trace, TraceOptions};
pub use world::{Failure, Observer, SeenAt, World, panic_message};
