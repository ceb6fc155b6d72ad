//! The pipeline's part of a scenario.

use serde::{Deserialize, Serialize};

/// Transactions, and groups that read them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pipeline {
    /// The number of partitions of the input.
    pub partitions: i32,
    /// The number of writers that use our producer.
    pub writers: u32,
    /// Whether another writer sends requests of transactions that have ended.
    pub straggler: bool,
    /// Whether a client notes the last stable offset at each new high watermark.
    #[serde(default)]
    pub sentry: bool,
    /// Whether a client changes one offset in all ways, and reads it after each step.
    #[serde(default)]
    pub bookkeeper: bool,
    /// Whether a client plays all members of a group.
    #[serde(default)]
    pub puppeteer: bool,
    /// Whether a client deletes records while its transactions are open.
    #[serde(default)]
    pub purger: bool,
    /// Whether a client asks the wrong brokers first. Its checks allow no fault but one `isolate`.
    #[serde(default)]
    pub wanderer: bool,
    /// Whether producers use transaction version 1.
    pub version_1: bool,
    /// The transaction timeout in ms.
    pub timeout_ms: u64,
    /// The longest pause between transactions, in ms.
    pub pause_ms_max: u64,
    /// The chance for each transaction, in millionths, that it is aborted, stalls or is fenced.
    pub mischief_ppm: u32,
    /// The largest size of a partition in a fetch response.
    pub fetch_bytes_max: i32,
    /// With this `delete.retention.ms`, writers also update a compacted table.
    pub table_retention_ms: Option<u64>,
    /// The group that reads the input.
    pub group: Option<Members>,
}

/// The members of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Members {
    /// Their number.
    pub count: u32,
    /// Whether they copy the input in transactions. Otherwise they only commit offsets.
    pub copies: bool,
    /// The chance for each join, in millionths, that it uses the classic protocol.
    pub classic_ppm: u32,
    /// Whether classic members keep their partitions during a rebalance.
    pub cooperative: bool,
    /// Whether they are static.
    pub fixed: bool,
    /// The session timeout and the rebalance timeout, in ms.
    pub session_ms: u64,
    /// The chance for each poll, in millionths, that a member leaves, stalls or subscribes anew.
    pub churn_ppm: u32,
}
