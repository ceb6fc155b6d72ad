//! Decides whether a client may take memory, a connection or a thread (docs/internals/resource-limits.md).
//!
//! [`Admission`] owns these limits. A request that must wait for one of them takes permits of a
//! [`FairSemaphore`].
//!
//! | Module | Contents |
//! |---|---|
//! | `connections` | how many connections the node and each address can have |
//! | `handshakes` | TLS handshakes take turns |
//! | `patience` | when a slow client may keep its connection and its memory |
//! | `credits` | slows down producers that are faster than their partition |
//! | `decompressors` | keeps the memory for decompression |

pub(crate) mod connections;
pub(crate) mod credits;
pub(crate) mod decompressors;
pub(crate) mod handshakes;
pub(crate) mod patience;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::Env;
use flow::memory::Memory;
use flow::permit::FairSemaphore;
use flow::slice::TimeSlice;
use shard::ReaderConfig;

use self::connections::{PerAddress, reserved_for_nodes};
use self::credits::Credits;
use self::decompressors::Decompressors;
use self::handshakes::Handshakes;
use crate::cluster::ClusterView;
use crate::config::{BrokerConfig, Limits};
use crate::net::fetch_session::Slots;

/// How many searches by time run at once. Each needs some megabytes.
const SEARCHES_MAX: u32 = 16;

/// Fetch sessions can use one eighth of the memory limit for clients, and so can reading ahead.
const SESSIONS_PART: usize = 8;
const READ_AHEAD_PART: usize = 8;
/// Reading ahead gets at most so much for each shard. Two to eight shards count.
const READ_AHEAD_SHARD_BYTES_MAX: usize = 32 << 20;
/// Other nodes get a quarter of that limit on top.
const NODES_PART: usize = 4;

/// The resources of a node that clients compete for.
pub(crate) struct Admission<E: Env> {
    /// Operators can change some limits at runtime.
    pub cluster: Arc<ClusterView<E>>,
    connection_slots: Arc<FairSemaphore>,
    connection_ids: AtomicU64,
    pub per_address: PerAddress,
    pub handshakes: Handshakes,
    /// Memory for requests and answers.
    pub memory: Arc<Memory>,
    pub fetch_session_slots: Slots,
    /// Connections, sessions and memory that only other nodes get, so that clients cannot starve them.
    pub node_slots: Arc<FairSemaphore>,
    pub node_session_slots: Slots,
    pub node_memory: Arc<Memory>,
    pub credits: Credits,
    /// One permit for each search by time that may run.
    pub searches: Arc<FairSemaphore>,
    /// The same for tiered partitions. Their searches wait for the bucket, which must not delay the others.
    pub tiered_searches: Arc<FairSemaphore>,
    /// One permit for each list of all topics that may be made. So half of the threads stay free.
    pub listings: Arc<FairSemaphore>,
    /// The same for long lists of named topics. Producers ask for those, and must not wait for the others.
    pub named_listings: Arc<FairSemaphore>,
    /// A listing that found no memory in its turn waits for it here. Each kind of listing has one line.
    pub starved_listings: [Arc<FairSemaphore>; 2],
    /// One permit for each huge batch that may be decompressed.
    huge_batches: Arc<FairSemaphore>,
    pub decompressors: Arc<Decompressors>,
}

impl<E: Env> Admission<E> {
    pub fn new(cluster: Arc<ClusterView<E>>) -> Admission<E> {
        let (limits, shards) = (&cluster.config.limits, cluster.config.shards);
        let bytes = limits.queued_request_bytes_max;
        let session_bytes = bytes / SESSIONS_PART;
        // Each shard of each follower has one or two.
        let node_sessions = limits.fetch_sessions_max.saturating_mul(shards);
        let huge_batches = huge_batches_max(limits, shards);
        Admission {
            connection_slots: FairSemaphore::first_come(limits.open_files.connections),
            connection_ids: AtomicU64::new(1),
            per_address: PerAddress::default(),
            handshakes: Handshakes::new(shards),
            memory: Memory::new(bytes - session_bytes - read_ahead_bytes(&cluster.config)),
            fetch_session_slots: Slots::new(limits.fetch_sessions_max, session_bytes),
            node_slots: FairSemaphore::first_come(reserved_for_nodes(shards)),
            node_session_slots: Slots::new(node_sessions, session_bytes),
            node_memory: Memory::new(bytes / NODES_PART),
            credits: Credits::new(),
            searches: FairSemaphore::new(SEARCHES_MAX, SEARCHES_MAX * 3 / 4),
            tiered_searches: FairSemaphore::new(SEARCHES_MAX, SEARCHES_MAX * 3 / 4),
            listings: FairSemaphore::first_come(shards.div_ceil(2)),
            named_listings: FairSemaphore::first_come(shards.div_ceil(2)),
            starved_listings: [1, 1].map(FairSemaphore::first_come),
            huge_batches: FairSemaphore::new(huge_batches, huge_batches),
            decompressors: Arc::default(),
            cluster,
        }
    }

    /// The share of the reader in the memory and the threads of the node.
    pub fn reader_config(&self) -> ReaderConfig {
        let config = &self.cluster.config;
        ReaderConfig {
            ahead_bytes: read_ahead_bytes(config),
            piece_bytes: config.limits.read_ahead_piece_bytes,
            huge_batches: self.huge_batches.clone(),
        }
    }

    /// Begins a long computation for `client`.
    pub fn time_slice(&self, client: IpAddr) -> TimeSlice<'_, E> {
        TimeSlice::new(&self.cluster.env, &self.huge_batches, client)
    }

    /// The number of the next connection.
    pub fn next_connection_id(&self) -> u64 {
        self.connection_ids.fetch_add(1, Ordering::Relaxed)
    }
}

fn read_ahead_bytes(config: &BrokerConfig) -> usize {
    let bytes = config.limits.queued_request_bytes_max / READ_AHEAD_PART;
    bytes.min(READ_AHEAD_SHARD_BYTES_MAX * config.shards.clamp(2, 8))
}

/// A huge batch needs its records, the codec's window, and the result of another codec.
const HUGE_BATCH_COPIES: usize = 3;

/// How many huge batches checks and searches may decompress at once. They leave half of the threads
/// for codecs free, and need at most as much memory again as all requests, unless one alone needs more.
fn huge_batches_max(limits: &Limits, shards: usize) -> u32 {
    let bytes = limits.decompressed_bytes_max.max(1);
    let fitting = limits.queued_request_bytes_max / HUGE_BATCH_COPIES / bytes;
    fitting.min(shards.div_ceil(2)).max(1) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_and_memory_limit_huge_batches() {
        for (mib, shards, batches) in [(100, 16, 1), (1_000, 16, 3), (9_000, 16, 8), (9_000, 1, 1)]
        {
            let limits = Limits {
                queued_request_bytes_max: mib << 20,
                decompressed_bytes_max: 100 << 20,
                ..Limits::default()
            };
            assert_eq!(huge_batches_max(&limits, shards), batches);
        }
    }
}
