//! What the shards need of the node that runs them.

use std::fmt::Debug;
use std::sync::Arc;

use group::GroupCoordinator;
use partition::{Effect, Input, Replica};
use records::pointer::Pointer;
use state_machine::Step;
use txn::TransactionCoordinator;

use crate::ledger::Ledger;
use crate::{Cleaner, Errands, FirstBatches, Holds, Replication, Tiers};

/// The settings of all shards.
#[derive(Clone)]
pub struct ShardConfig {
    pub cluster_id: types::ClusterId,
    pub me: types::BrokerId,
    /// How many shards the node has.
    pub shards: usize,
    pub open_mode: env::OpenMode,
    /// The largest size of a segment, even if a topic's setting is higher.
    pub segment_bytes_max: u32,
    /// The share of one shard in `ottla.log.cache.bytes`.
    pub cache_bytes: usize,
    pub retention_check_ms: i64,
    pub decompressed_bytes_max: usize,
    pub group: Arc<group::GroupConfig>,
    pub transactions: txn::TransactionConfig,
    pub errands: Arc<Errands>,
    /// Limits the compaction of the whole node.
    pub cleaner: Arc<Cleaner>,
    pub first_batches: Arc<FirstBatches>,
    pub holds: Arc<Holds>,
    pub ledger: Arc<Ledger>,
    pub replication: Arc<Replication>,
    /// `None` on a node without a bucket.
    pub tiers: Option<Arc<Tiers>>,
    /// Whether consumers can read from followers (`replica.selector.class`).
    pub followers_serve: bool,
    pub observer: Option<Arc<dyn ReplicaObserver>>,
}

/// Sees each step of a replica, before its effects are carried out.
pub trait ReplicaObserver: Debug + Send + Sync {
    fn replica_opened(&self, replica: &Replica);
    fn replica_stepped(&self, replica: &Replica, input: &Input, effects: &[Effect]);
    /// Its log has taken a pointer, whose header has the offset and the leader epoch.
    fn pointer_appended(&self, replica: &Replica, pointer: &Pointer);
    fn groups_stepped(&self, replica: &Replica, step: Step<'_, GroupCoordinator>);
    fn transactions_stepped(&self, replica: &Replica, step: Step<'_, TransactionCoordinator>);
}
