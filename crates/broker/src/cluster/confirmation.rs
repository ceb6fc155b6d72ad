//! A leader confirms that it has no successor, before it tells a client where its log ends
//! (docs/internals/replication.md).
//!
//! A replaced leader learns of the election only from the metadata, which can be late. So it asks the other
//! replicas whether they know a later leader epoch, as Raft does for a read (ReadIndex). A successor needs
//! `min.insync.replicas` of them to commit. If too few respond, a heartbeat must show that the session still
//! runs. No clock decides this, because a paused machine does not know how long it was away.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use channel::Dialer;
use env::{Clock, Either, Env, Mutex, Spawner, race, watch};
use flow::wait::{pause, within};
use futures_util::stream::{FuturesUnordered, StreamExt};
use metadata::Image;
use peers::Peers;
use protocol::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use tokio::sync::{Notify, Semaphore, oneshot};
use types::{BrokerId, ErrorCode, LeaderEpoch, Mono, TopicPartition, sometimes};

use super::ClusterView;

/// How long the replicas may take before the controller is asked, too.
const REPLICAS_MS: i64 = 100;
/// How long a client waits at most.
const PATIENCE_MS: i64 = 2_000;
/// The most requests that are under way to one broker. Each needs a connection.
const REQUESTS_MAX: usize = 8;

/// The partitions that this broker leads, with their leader epochs.
pub(crate) type Led = BTreeMap<TopicPartition, LeaderEpoch>;

pub(crate) struct Confirmation<E: Env> {
    /// Wakes the task of the heartbeats.
    pub wants_heartbeat: Notify,
    /// When the last heartbeat that renewed the session was sent.
    renewed: (watch::Sender<Mono>, watch::Receiver<Mono>),
    peers: Peers<E>,
    turns: Mutex<BTreeMap<BrokerId, Arc<Semaphore>>>,
}

impl<E: Env> Confirmation<E> {
    pub fn new(env: &E, dialer: &Dialer) -> Self {
        Confirmation {
            wants_heartbeat: Notify::new(),
            renewed: watch::channel(Mono(0)),
            peers: Peers::new(env.clone(), dialer, PATIENCE_MS),
            turns: Mutex::default(),
        }
    }

    pub fn session_renewed(&self, asked_at: Mono) {
        self.renewed.0.send_replace(asked_at);
    }

    /// The partitions of `led` that may have had another leader before this call.
    pub async fn doubtful(&self, cluster: &ClusterView<E>, led: &Led) -> BTreeSet<TopicPartition> {
        let (env, image) = (&cluster.env, cluster.image());
        let mut poll = Poll::new(&image, led);
        if poll.open.is_empty() {
            return BTreeSet::new();
        }
        let mut responses: FuturesUnordered<_> = (poll.requests(&image, led).into_iter())
            .map(|(broker, request)| self.ask(cluster, broker, request))
            .collect();
        let replicas = async {
            while !poll.open.is_empty() {
                match responses.next().await {
                    Some(Some((broker, response))) => poll.count(&image, broker, &response),
                    Some(None) => {}
                    None => std::future::pending().await,
                }
            }
        };
        let controller = async {
            let began = env.clock().mono();
            pause(env, REPLICAS_MS).await;
            sometimes!(Uncommon: "too few replicas confirm a leader");
            self.wants_heartbeat.notify_one();
            let mut renewed = self.renewed.1.clone();
            renewed.wait_for(|asked_at| *asked_at > began).await
        };
        let first = within(env, PATIENCE_MS, race(replicas, controller)).await;
        if matches!(first, Some(Either::Second(Ok(())))) {
            let image = cluster.image();
            (poll.open).retain(|id, _| has_later_epoch(&image, *id, led[id]));
        }
        poll.replaced.extend(poll.open.into_keys());
        poll.replaced
    }

    async fn ask(
        &self,
        cluster: &ClusterView<E>,
        broker: BrokerId,
        request: OffsetForLeaderEpochRequest,
    ) -> Option<(BrokerId, OffsetForLeaderEpochResponse)> {
        let (image, peers) = (cluster.image(), self.peers.clone());
        let endpoint = (image.broker(broker)?).endpoint(cluster.config.inter_broker_listener())?;
        let address = (endpoint.host.to_string(), endpoint.port);
        let turn = self.turns_of(broker).acquire_owned().await.ok()?;
        let (reply, response) = oneshot::channel();
        // The caller rarely waits for all brokers, and a call that is dropped closes its connection.
        cluster.env.spawner().spawn("confirmation", async move {
            let _ = reply.send(peers.call(&address, &request, 0).await);
            drop(turn);
        });
        Some((broker, response.await.ok()?.ok()?))
    }

    fn turns_of(&self, broker: BrokerId) -> Arc<Semaphore> {
        let mut turns = self.turns.lock();
        let new = || Arc::new(Semaphore::new(REQUESTS_MAX));
        turns.entry(broker).or_insert_with(new).clone()
    }
}

/// Whether the metadata show an election after `epoch`.
pub(crate) fn has_later_epoch(image: &Image, id: TopicPartition, epoch: LeaderEpoch) -> bool {
    (image.registration(id)).is_some_and(|it| it.leader_epoch > epoch)
}

/// What the replicas have said so far.
#[derive(Default)]
struct Poll {
    open: BTreeMap<TopicPartition, Unconfirmed>,
    replaced: BTreeSet<TopicPartition>,
}

struct Unconfirmed {
    /// The other replicas that have not confirmed the epoch.
    replicas: Vec<BrokerId>,
    /// A successor needs so many of them to commit.
    min_isr: usize,
    /// The replicas that can be elected. An active one may have joined the ISR unnoticed.
    electable: Vec<BrokerId>,
}

impl Unconfirmed {
    fn can_commit(&self) -> bool {
        self.replicas.len() >= self.min_isr
            && self.replicas.iter().any(|it| self.electable.contains(it))
    }
}

impl Poll {
    fn new(image: &Image, led: &Led) -> Poll {
        let unconfirmed = |id: &TopicPartition| {
            let topic = image.topic_by_id(id.topic_id)?;
            let partition = topic.partition(id.partition.0)?;
            // As in Kafka, all replicas are enough. A reassignment can make them fewer.
            let replicas_min = (partition.target_replicas().count())
                .min(partition.replication_factor())
                .max(1);
            let min_isr = usize::try_from(topic.config.min_insync_replicas).unwrap_or(1);
            let others = partition.replicas.iter().copied();
            let others = others.filter(|it| *it != image.node_id());
            let is_electable = |it: &BrokerId| {
                partition.isr.contains(it) || partition.elr.contains(it) || image.is_active(*it)
            };
            let unconfirmed = Unconfirmed {
                electable: others.clone().filter(is_electable).collect(),
                replicas: others.collect(),
                min_isr: min_isr.clamp(1, replicas_min),
            };
            unconfirmed.can_commit().then_some((*id, unconfirmed))
        };
        Poll {
            open: led.keys().filter_map(unconfirmed).collect(),
            ..Poll::default()
        }
    }

    /// One request for each broker. It asks for the end of no epoch, because only the check of the current one counts.
    fn requests(
        &self,
        image: &Image,
        led: &Led,
    ) -> BTreeMap<BrokerId, OffsetForLeaderEpochRequest> {
        let mut requests = BTreeMap::<_, OffsetForLeaderEpochRequest>::new();
        for (id, unconfirmed) in &self.open {
            let Some(topic) = image.topic_by_id(id.topic_id) else {
                continue;
            };
            for broker in &unconfirmed.replicas {
                let request = requests.entry(*broker).or_default();
                request.replica_id = image.node_id().0;
                let mut asked = (request.topics.pop_if(|it| it.topic == topic.name))
                    .unwrap_or_else(|| OffsetForLeaderTopic {
                        topic: topic.name.clone(),
                        ..Default::default()
                    });
                asked.partitions.push(OffsetForLeaderPartition {
                    partition: id.partition.0,
                    current_leader_epoch: led[id].0,
                    leader_epoch: LeaderEpoch::NONE.0,
                });
                request.topics.push(asked);
            }
        }
        requests
    }

    fn count(&mut self, image: &Image, broker: BrokerId, response: &OffsetForLeaderEpochResponse) {
        for result in &response.topics {
            let Some(topic) = image.topic(&result.topic) else {
                continue;
            };
            for partition in &result.partitions {
                let id = topic.id_of(partition.partition);
                let Some(unconfirmed) = self.open.get_mut(&id) else {
                    continue;
                };
                match ErrorCode(partition.error_code) {
                    ErrorCode::FENCED_LEADER_EPOCH => {
                        sometimes!(Rare: "a replica tells a leader of its successor");
                        self.replaced.insert(id);
                        unconfirmed.replicas.clear();
                    }
                    // It follows this leader, cannot write, or has not even heard of the epoch or the topic.
                    ErrorCode::NOT_LEADER_OR_FOLLOWER
                    | ErrorCode::KAFKA_STORAGE_ERROR
                    | ErrorCode::UNKNOWN_LEADER_EPOCH
                    | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                        unconfirmed.replicas.retain(|it| *it != broker);
                    }
                    _ => {}
                }
                if !unconfirmed.can_commit() {
                    self.open.remove(&id);
                }
            }
        }
    }
}
