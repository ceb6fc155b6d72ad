//! The integration tests of this crate. They are one program, because each program costs a link.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod cluster;
mod script;

#[cfg(planted)]
mod planted;
mod quorum;
mod transcripts;
