//! The integration tests of this crate. They are one program, because each program costs a link.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "these tests wait for real processes"
)]

mod common;

mod absent;
mod backup;
mod bench;
mod client_state;
mod deleted;
mod doctor;
mod examples;
mod flight;
mod habits;
mod http;
mod names;
mod objects;
mod offline;
mod program;
mod queues;
mod schemas;
mod scripts;
mod stakes;
mod streams;
mod terminal;
mod traces;
mod trouble;
mod users;
