//! The integration tests of this crate. They are one program, because each program costs a link.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod script;

mod promises;
mod properties;
mod transcripts;
