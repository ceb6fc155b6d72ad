//! The simulator: runs a cluster and clients with faults, and checks the results.
//!
//! **The API of this crate** is [`check`], [`find`], the module [`rig`], [`SimEnv`] and [`NodeId`]. Later releases keep it.
//! The other modules serve the command `ottla sim` and the other simulators of Ottla, and can change.
//!
//! The crate `world` has the simulated environment. It knows only the traits of `env`, and is
//! re-exported here.
//!
//! | Module | Contents |
//! |---|---|
//! | [`scenario`], [`swarm`] | the description of a run, and how to make one from a seed |
//! | [`faults`] | the faults |
//! | [`workloads`] | the clients: producers, consumers, groups, admins, and invalid requests |
//! | [`oracles`] | the checks, with a file for each family of invariants |
//! | `watch` | reads the messages between nodes and their files, for the checks |
//! | [`damage`] | which files were damaged, and what the checks allow because of that |
//! | [`history`] | the state of all checks |
//! | `cluster`, [`run`] | the settings of the nodes; runs a scenario |
//! | `validate` | refuses a scenario file with a mistake |
//! | [`campaign`], `range`, [`cli`] | runs many seeds; the command `run`; the command line |
//! | `gate`, [`known`] | the seeds that each change must pass, and known bugs |
//! | [`rig`] | tests your own application beside real brokers, with the same faults and checks |
//! | `bench` | micro-benchmarks of the broker and the simulator |
//! | [`failure`], `junit` | the description and the files of a failure; a report for CI services |
//! | `shrink` | removes what a failure does not need |
//! | [`recording`], `view` | writes down a run; shows it as a page or as text |
//! | `flight` | replays the flight recording of a real node |
//! | [`coverage`], `hunt` | what runs have reached; looks for new failures with its help |
//! | `fields` | compares the requests of simulated clients with those of real ones |
//! | [`planted`], [`scoreboard`] | planted bugs, and which of them are found |
#![warn(missing_docs)]
#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate owns the world and reads scenario files; the workloads in it keep to `env`"
)]

#[doc(hidden)]
pub use ::world::*;
pub use ::world::{NodeId, SimEnv};

mod bench;
#[doc(hidden)]
pub mod campaign;
#[doc(hidden)]
pub mod cli;
mod cluster;
#[doc(hidden)]
pub mod coverage;
#[doc(hidden)]
pub mod damage;
#[doc(hidden)]
pub mod failure;
#[doc(hidden)]
pub mod faults;
mod fields;
mod flight;
mod gate;
#[doc(hidden)]
pub mod history;
mod hunt;
mod junit;
#[doc(hidden)]
pub mod known;
#[doc(hidden)]
pub mod oracles;
mod panics;
#[doc(hidden)]
pub mod payload;
#[doc(hidden)]
pub mod planted;
mod program;
mod progress;
mod range;
#[doc(hidden)]
pub mod recording;
pub mod rig;
#[doc(hidden)]
pub mod run;
#[doc(hidden)]
pub mod scenario;
#[doc(hidden)]
pub mod scoreboard;
mod shrink;
mod sometimes;
mod stop;
#[doc(hidden)]
pub mod swarm;
mod validate;
mod view;
mod watch;
#[doc(hidden)]
pub mod workloads;

#[doc(hidden)]
pub use campaign::run;
pub use rig::{check, find};
#[doc(hidden)]
pub use scenario::Scenario;
