//! What producers and consumers count. Counters start at zero when their client is made, and only grow.
//!
//! ```no_run
//! use ottla_client::{Env, Producer, Subscription};
//!
//! fn report<E: Env>(producer: &Producer<E>, orders: &Subscription<E>) {
//!     let (written, read) = (producer.metrics(), orders.metrics());
//!     println!("{} delivered, {} failed", written.delivered_records, written.failed_records);
//!     println!("{} read, lag {:?}", read.consumer.records, read.consumer.lag);
//! }
//! ```

use std::time::Duration;

/// The result of [`Producer::metrics`](crate::Producer::metrics).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerMetrics {
    /// Records that were written.
    pub delivered_records: u64,
    /// Records that were accepted, and whose delivery has failed.
    pub failed_records: u64,
    /// Batches that were written.
    pub delivered_batches: u64,
    /// The size of these batches, after compression.
    pub delivered_bytes: u64,
    /// How often a batch was queued again after a temporary error.
    pub retries: u64,
    /// Produce requests that have ended, with or without a response.
    pub requests: u64,
    /// The sum of their durations.
    pub request_time: Duration,
    /// The sum of the waits that brokers have demanded because of a quota.
    pub throttle_time: Duration,
    /// How much of [`buffer_bytes`](crate::ProducerOptions::buffer_bytes) is in use at this moment.
    pub buffered_bytes: usize,
}

/// The result of [`Consumer::metrics`](crate::Consumer::metrics).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerMetrics {
    /// Records that were returned.
    pub records: u64,
    /// Fetches that have got a response.
    pub fetches: u64,
    /// The size of the batches in these responses, before decompression.
    pub fetched_bytes: u64,
    /// How often a broker or a partition has failed.
    pub errors: u64,
    /// The sum of the waits that brokers have demanded because of a quota.
    pub throttle_time: Duration,
    /// The size of the batches that wait to be returned at this moment.
    pub buffered_bytes: usize,
    /// The sum of [`Consumer::lag`](crate::Consumer::lag) over all partitions. `None` if one of them is unknown.
    pub lag: Option<i64>,
}

/// The result of [`GroupConsumer::metrics`](crate::GroupConsumer::metrics).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMetrics {
    /// The metrics of the member's consumer.
    pub consumer: ConsumerMetrics,
    /// Partitions that the member has got.
    pub assigned_partitions: u64,
    /// Partitions that it has given up in a rebalance.
    pub revoked_partitions: u64,
    /// Partitions that it has lost without a chance to commit.
    pub lost_partitions: u64,
    /// Successful commits of the member itself, without those of a transaction or a [`Progress`](crate::Progress).
    pub commits: u64,
    /// Such commits that have failed.
    pub failed_commits: u64,
}
