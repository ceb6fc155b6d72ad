//! The integration tests of this crate. They are one program, because each program costs a link.

mod common;

mod brokers;
mod cluster;
mod comparison;
mod diskless;
mod elections;
mod kafka_answers;
mod limits;
mod promises;
mod properties;
mod settings;
mod stalls;
mod unreachable;
