//! What the tasks of share partitions use.

use std::sync::Arc;

use env::Env;
use flow::permit::FairSemaphore;
use flow::stopping::Stopping;
use shard::{Reader, Shards};

use super::dead_letters::DeadLetterSender;
use super::registry::Shares;
use crate::cluster::ClusterView;
use crate::coordinators::Coordinators;

/// The state of the share groups on this node, and the parts of the node that delivery needs.
pub(crate) struct ShareServices<E: Env> {
    pub env: E,
    pub cluster: Arc<ClusterView<E>>,
    pub shards: Arc<Shards<E::Disk>>,
    pub reader: Arc<Reader<E>>,
    pub coordinators: Arc<Coordinators<E>>,
    /// The node's permits for searches by time.
    pub searches: Arc<FairSemaphore>,
    pub tiered_searches: Arc<FairSemaphore>,
    pub stopping: Stopping,
    pub shares: Arc<Shares>,
    pub dead_letters: DeadLetterSender<E>,
}
