//! How other tasks reach the shards of a node.

use std::sync::Arc;

use env::Disk;
use storage::Logs;
use tokio::sync::mpsc;
use types::{ErrorCode, TopicPartition};

use crate::ledger::Ledger;
use crate::{FirstBatches, Holds, Produce, Replication, ShardMap, ShardMessage, Tiers};

/// The queues of all shards, and the state that they share with the handlers.
pub struct Shards<D: Disk> {
    pub map: Arc<ShardMap>,
    pub queues: Vec<mpsc::Sender<ShardMessage<D>>>,
    pub logs: Logs<D>,
    pub replication: Arc<Replication>,
    pub first_batches: Arc<FirstBatches>,
    pub holds: Arc<Holds>,
    pub ledger: Arc<Ledger>,
    /// `None` on a node without a bucket.
    pub tiers: Option<Arc<Tiers>>,
}

impl<D: Disk> Shards<D> {
    /// The queue of the shard that owns a partition.
    pub fn queue_of(&self, partition: &TopicPartition) -> &mpsc::Sender<ShardMessage<D>> {
        &self.queues[self.shard_of(partition)]
    }

    /// Which shard owns a partition.
    pub fn shard_of(&self, partition: &TopicPartition) -> usize {
        self.map.shard_of(partition)
    }

    /// Refuses the batches if their shard has stopped.
    pub async fn send_batches(&self, shard: usize, batches: Vec<Produce>) {
        match self.queues[shard].reserve().await {
            Ok(place) => place.send(ShardMessage::Produce(batches)),
            Err(_) => {
                for batch in batches {
                    batch.refuse(ErrorCode::NOT_LEADER_OR_FOLLOWER);
                }
            }
        }
    }

    /// Splits `items` by the shard that owns each one's partition; shards without items are left out.
    pub fn by_shard<T>(
        &self,
        items: impl IntoIterator<Item = T>,
        partition: impl Fn(&T) -> TopicPartition,
    ) -> Vec<(usize, Vec<T>)> {
        let mut split = ByShard::default();
        for item in items {
            split.add(self.shard_of(&partition(&item)), item);
        }
        split.0
    }
}

/// Items, by the number of their shard.
pub struct ByShard<T>(pub Vec<(usize, Vec<T>)>);

impl<T> Default for ByShard<T> {
    fn default() -> Self {
        ByShard(Vec::new())
    }
}

impl<T> ByShard<T> {
    pub fn add(&mut self, shard: usize, item: T) {
        // There are as many shards as processors, and most requests concern few of them.
        match self.0.iter_mut().find(|(known, _)| *known == shard) {
            Some((_, items)) => items.push(item),
            None => self.0.push((shard, vec![item])),
        }
    }
}
