//! Tells the shards and the handlers about changes of the metadata.
//!
//! The shards are told first. So when a handler sees a new partition and sends a request for it,
//! the shard already knows the partition.
//!
//! A broker uses only images with the registration of its own process. In an older image it would lead
//! in the epochs of the process before it, and would not know all topics that it has logs of.

use std::sync::Arc;

use env::{Clock, Disk, Env, watch};
use futures_util::future::BoxFuture;
use group::GroupCoordinator;
use metadata::names::OFFSETS_TOPIC;
use metadata::{Delta, Image, ReplicaChange, TopicImage};
use quorum::{History, Publish};
use shard::{Asked, Install, ShardMap, ShardMessage};
use storage::Logs;
use tokio::sync::{mpsc, oneshot};
use types::{NextOffset, TopicPartition, Uuid};

use crate::cluster::membership::departures::Departures;
use crate::cluster::strays;
use crate::guard::Logins;

pub(crate) struct Publisher<D: Disk> {
    pub shard_map: Arc<ShardMap>,
    pub shards: Vec<mpsc::Sender<ShardMessage<D>>>,
    pub image: watch::Sender<Arc<Image>>,
    /// Gets every image.
    pub applied: watch::Sender<Arc<Image>>,
    /// `None` on a node that is only a controller.
    pub incarnation_id: Option<Uuid>,
    pub logs: Logs<D>,
    pub departures: Arc<Departures>,
    pub logins: Arc<Logins>,
}

impl<E: Env> Publish<E> for Publisher<E::Disk> {
    fn is_broker(&self) -> bool {
        self.incarnation_id.is_some()
    }

    fn is_first(&self) -> bool {
        self.has_no_image()
    }

    fn publish<'a>(&'a self, env: &'a E, image: Image, history: &'a History) -> BoxFuture<'a, ()> {
        Box::pin(self.apply(env, image, history))
    }
}

impl<D: Disk> Publisher<D> {
    /// Whether the shards and the handlers have no image yet.
    fn has_no_image(&self) -> bool {
        self.image.borrow().position().0 == NextOffset(0)
    }

    async fn apply(&self, env: &impl Env<Disk = D>, new: Image, history: &History) {
        let (disk, new) = (env.disk(), Arc::new(new));
        self.logins.follow(new.security());
        let registered = new
            .broker(new.node_id())
            .map(|broker| broker.incarnation_id);
        let is_first = self.has_no_image();
        if self.incarnation_id.is_none() {
            self.image.send_replace(new.clone());
        } else if registered == self.incarnation_id {
            if is_first {
                strays::sweep(disk, &self.logs, &new, history).await;
                strays::review_known(&self.logs, &new).await;
            }
            self.tell_shards(&new, is_first).await;
            (self.departures).note(env.clock().mono(), &self.image.borrow(), &new);
            let trim_of = |image: &Image| image.broker_config().client_state_trim_before;
            let trims = trim_of(&self.image.borrow()) != trim_of(&new);
            self.image.send_replace(new.clone());
            for shard in self.shards.iter().filter(|_| trims) {
                let _ = shard.send(ShardMessage::Trim).await;
            }
        }
        self.applied.send_replace(new);
    }

    async fn tell_shards(&self, new: &Image, is_first: bool) {
        let old = self.image.borrow().clone();
        let delta = Delta::between(&old, new);
        for change in delta.replicas_of(new.node_id()) {
            match change {
                ReplicaChange::Remove(partition) => {
                    if let Some(topic) = old.topic_by_id(partition.topic_id) {
                        self.logs.clear_owner(&topic.name, partition);
                    }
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
                    let me = new.node_id();
                    let is_only = registration.replicas.len() == 1;
                    let is_relied_on = !is_only
                        && registration.directory(me).is_some()
                        && registration.candidates().any(|id| id == me);
                    let is_known = self.logs.known().presence(partition).is_some();
                    let lacks_directory = new.lacks_directory(&registration, me);
                    // An only replica stays without a log until an operator accepts the loss.
                    let is_awaited = is_only && lacks_directory && !registration.has_leader();
                    let is_trusted = (is_relied_on || is_known) && !lacks_directory;
                    self.shard_map.fix(|| new.brokers().count());
                    self.logs.set_owner(&topic.name, partition);
                    let install = Install {
                        expects_log: is_first && (is_awaited || is_trusted),
                        working_dirs: new.broker(me).map_or(0, |it| it.log_dirs.len()),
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
            // Nobody waits for the answer. If the coordinator loads for long, the offsets remain
            // until they expire.
            let (reply, _) = oneshot::channel();
            let question = Asked::<GroupCoordinator> {
                request: request.into(),
                writer: None,
                client: None,
                unread: None,
                reply,
            };
            let message = ShardMessage::Ask(partition, Box::new(question));
            self.tell(&partition, message).await;
        }
    }

    async fn tell(&self, partition: &TopicPartition, message: ShardMessage<D>) {
        // A shard stops only when the node stops.
        let _ = self.shards[self.shard_map.shard_of(partition)]
            .send(message)
            .await;
    }
}
