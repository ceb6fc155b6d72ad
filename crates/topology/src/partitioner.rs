//! How the keys of a topic are spread over its partitions.

pub use client::Partitioner;
