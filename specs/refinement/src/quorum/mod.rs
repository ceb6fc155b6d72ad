//! The quorum that commits the metadata log.
//!
//! **Source** Raft §5 and §6, KIP-595, KIP-853.

mod mapping;
mod spec;

pub use spec::Quorum;
