//! Tests of the stores. Each names its endpoint and its keys, and talks only to a server of its own on 127.0.0.1.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests with real sockets and files"
)]

mod contract;
mod credentials;
mod failures;
mod folder;
mod mock;
mod proof;
mod refusals;
mod roles;
