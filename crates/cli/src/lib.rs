//! The commands that administer and examine a cluster, with a file or folder for each.
//!
//! A command has its options and its output here. An operation that another crate uses too is in
//! the module of the same name in `admin`.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

pub mod acl;
pub mod check;
pub mod cluster;
pub mod config;
pub mod consume;
pub mod doctor;
pub mod explain;
pub mod group;
pub mod link;
pub mod log;
pub mod objects;
pub mod produce;
pub mod profile;
pub mod quota;
pub mod schema;
pub mod shell;
#[cfg(feature = "simulator")]
pub mod simulator;
pub mod top;
pub mod topic;
pub mod txn;
pub mod user;
pub mod version;
