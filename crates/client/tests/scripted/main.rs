//! Tests the client with brokers whose behaviour a test defines.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod broker;
mod connection;
mod moved_coordinator;
mod oauth;
mod old_leader;
mod one_partition_broken;
mod poll_interval;
mod promises;
mod quota;
mod several_brokers;
mod slow_broker;
mod timeouts;
mod transactions;
