//! Tells the shards and the handlers about changes of the metadata.
//!
//! The shards are told first. So when a handler sees a new partition and sends a request for it,
//! the shard already knows the partition.

use std::sync::Arc;

use env::Disk;
use env::watch;
use group::GroupCoordinator;
use metadata::names::OFFSETS_TOPIC;
use metadata::{Delta, Image, ReplicaChange, TopicImage};
use tokio::sync::{mpsc, oneshot};
use types::TopicPartition;

use crate::context::shard_of;
use crate::shard::{Asked, Install, ShardMessage};

pub(crate) struct Publisher<D: Disk> {
    pub shards: Vec<mpsc::Sender<ShardMessage<D>>>,
    pub image: watch::Sender<Arc<Image>>,
}

impl<D: Disk> Publisher<D> {
    /// Publishes `new` to this node.
    pub async fn publish(&self, new: Image) {
        let delta = Delta::between(&self.image.borrow().clone(), &new);
        for change in delta.replicas_of(new.node_id()) {
            match change {
                ReplicaChange::Remove(it)
                    if types::mutant!("OTT-a") && new.topic_by_id(it.topic_id).is_some() => {}
                ReplicaChange::Remove(partition) => {
                    self.tell(&partition, ShardMessage::Delete(partition)).await;
                }
                ReplicaChange::Configure(partition, config) => {
                    let message = ShardMessage::Configure(partition, config);
                    self.tell(&partition, message).await;
                }
                ReplicaChange::Host {
                    topic,
                    partition,
                    registration,
                } => {
                    let install = Install {
                        partition,
                        topic: topic.name.clone(),
                        registration,
                        config: topic.config.clone(),
                    };
                    self.tell(&partition, ShardMessage::Install(install)).await;
                }
            }
        }
        if let Some(offsets) = new.topic(OFFSETS_TOPIC) {
            self.forget_offsets(offsets, &delta.deleted).await;
        }
        self.image.send_replace(Arc::new(new));
    }

    /// Deletes the committed offsets of deleted topics.
    async fn forget_offsets(&self, offsets: &TopicImage, deleted: &[Arc<TopicImage>]) {
        if deleted.is_empty() {
            return;
        }
        let topics: Vec<_> = (deleted.iter())
            .map(|topic| (topic.name.clone(), topic.id))
            .collect();
        for index in offsets.partitions.keys() {
            let partition = offsets.id_of(*index);
            let request = group::DeleteTopics {
                topics: topics.clone(),
            };
            // Nobody waits for the answer. If the coordinator is loading, the offsets remain until
            // they expire.
            let (reply, _) = oneshot::channel();
            let question = Asked::<GroupCoordinator> {
                request: request.into(),
                reply,
            };
            let message = ShardMessage::Ask(partition, Box::new(question));
            self.tell(&partition, message).await;
        }
    }

    async fn tell(&self, partition: &TopicPartition, message: ShardMessage<D>) {
        // A shard stops only when the node stops.
        let _ = self.shards[shard_of(partition, self.shards.len())]
            .send(message)
            .await;
    }
}
