//! Three services, each with a common mistake. The simulator finds the mistake, and passes the fix.
//!
//! Each file stands alone: the service, its test, and the one line that differs.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

extern crate client as ottla_client;

mod duplicates;
mod lost_update;
mod zombie;
