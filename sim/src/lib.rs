//! The simulator: runs a cluster and clients with faults, and checks the results.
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
//! | [`watch`] | reads the messages between nodes and their files, for the checks |
//! | [`damage`] | which files were damaged, and what the checks allow because of that |
//! | [`history`] | the state of all checks |
//! | [`cluster`], [`run`] | the settings of the nodes; runs a scenario |
//! | `validate` | refuses a scenario file with a mistake |
//! | [`campaign`], [`range`], [`cli`] | runs many seeds; the command `run`; the command line |
//! | [`gate`], [`known`] | the seeds that each change must pass, and known bugs |
//! | [`rig`] | tests your own application beside real brokers, with the same faults and checks |
//! | `bench` | micro-benchmarks of the broker and the simulator |
//! | [`failure`], [`junit`] | the description and the files of a failure; a report for CI services |
//! | [`shrink`] | removes what a failure does not need |
//! | [`recording`], [`view`] | writes down a run; shows it as a page or as text |
//! | [`flight`] | replays the flight recording of a real node |
//! | [`coverage`], [`hunt`] | what runs have reached; looks for new failures with its help |
//! | [`mutants`], [`scoreboard`] | planted bugs, and which of them are found |
#![warn(missing_docs)]
#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate owns the world and reads scenario files; the workloads in it keep to `env`"
)]

pub use ::world::*;

mod bench;
pub mod campaign;
pub mod cli;
pub mod cluster;
pub mod coverage;
pub mod damage;
pub mod failure;
pub mod faults;
pub mod flight;
pub mod gate;
pub mod history;
pub mod hunt;
pub mod junit;
pub mod known;
pub mod mutants;
pub mod oracles;
mod panics;
pub mod payload;
mod program;
mod progress;
pub mod range;
pub mod recording;
pub mod rig;
pub mod run;
pub mod scenario;
pub mod scoreboard;
pub mod shrink;
pub mod sometimes;
mod stop;
pub mod swarm;
mod validate;
pub mod view;
pub mod watch;
pub mod workloads;

pub use campaign::{Campaign, Report, run, run_with};
pub use rig::{check, find};
pub use run::{Outcome, RunFailure};
pub use scenario::Scenario;
