//! The replication of one partition: the controller, and the replicas.
//!
//! **Source** KIP-101, KIP-320, KIP-497, KIP-966.

mod mapping;
mod spec;

pub use spec::Replication;

#[cfg(test)]
mod tests;
