//! Offsets, epochs, ids, timestamps and Kafka's error codes.
//!
//! A position in a log is either the [`Offset`] of a record or the [`NextOffset`] after the last
//! record. They are different types, because confusing inclusive and exclusive ends loses or
//! repeats records.

mod backoff;
pub mod cluster_id;
pub mod coverage;
pub mod error_code;
mod hash;
pub mod ids;
pub mod knobs;
pub mod lookup_map;
pub mod offset;
pub mod shared_map;
pub mod time;

pub use backoff::backoff_ms;
pub use cluster_id::ClusterId;
pub use error_code::ErrorCode;
pub use hash::fnv1a;
pub use ids::{
    BrokerId, LeaderEpoch, PartitionEpoch, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    TopicPartition, Uuid,
};
pub use lookup_map::LookupMap;
pub use offset::{LogPosition, NextOffset, Offset};
pub use shared_map::SharedMap;
pub use time::{Mono, Now, TimestampMs, Wall};
