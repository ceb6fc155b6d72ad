//! The integration tests of this crate. They are one program, because each program costs a link.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

extern crate client as ottla_client;

mod rig;

mod examples;
mod guide;
mod oracles;
#[cfg(planted)]
mod planted;
mod readers;
mod rust_client;
mod seeds;
mod services;
mod tools;
