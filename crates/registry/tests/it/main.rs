//! The registry beside simulated brokers. The tests are one program, because each costs a link.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod site;

mod api;
mod guard;
mod invariants;
mod moving;
mod serdes;
mod stored;
mod validation;
