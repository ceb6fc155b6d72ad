//! Finds the coordinator of a group or a transactional id, and sends it requests.
//!
//! The coordinators themselves run in the shards.
//!
//! | Module | Contents |
//! |---|---|
//! | `errands` | carries out work that shards hand over |
//! | `transactions` | verification and markers |
//! | `lanes` | sends the items of many callers to another broker in one request |
//! | `producer_ids` | hands out the ids of idempotent producers |

pub(crate) mod errands;
pub(crate) mod lanes;
mod producer_ids;
pub(crate) mod transactions;

use std::sync::Arc;

use env::Env;
use group::{GroupCoordinator, GroupRequest};
use metadata::Image;
use metadata::names::OFFSETS_TOPIC;
use shard::ledger::Client;
use shard::{Asked, Question, ShardMessage, Shards, Writer};
use state_machine::{Kind, StateMachine};
use tokio::sync::oneshot;
use types::{BrokerId, ErrorCode, TopicPartition};

use self::producer_ids::ProducerIds;
use crate::cluster::ClusterView;
use crate::share::state::StateLanes;

/// The partition of `topic` whose leader coordinates `key`.
///
/// # Errors
/// The topic does not exist yet, because no client has looked for a coordinator.
pub(crate) fn partition_of(
    image: &Image,
    topic: &str,
    key: &str,
) -> Result<TopicPartition, ErrorCode> {
    let topic = image.topic(topic).ok_or(ErrorCode::NOT_COORDINATOR)?;
    match i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX) {
        0 => Err(ErrorCode::NOT_COORDINATOR),
        count => Ok(topic.id_of(group::partition_for(key, count).0)),
    }
}

pub(crate) fn leader_of(image: &Image, topic: &str, key: &str) -> Option<BrokerId> {
    let index = partition_of(image, topic, key).ok()?.partition;
    Some(image.topic(topic)?.partition(index.0)?.leader)
}

/// Who has sent a request. The default is the node itself.
#[derive(Default)]
pub(crate) struct Origin {
    /// Who holds the state that the request creates.
    pub client: Option<Client>,
    /// Set if its records belong to a transaction.
    pub writer: Option<Writer>,
    /// It is dropped when the coordinator no longer needs the bytes of the request.
    pub unread: Option<oneshot::Sender<()>>,
}

impl Origin {
    pub fn of(client: Client) -> Origin {
        Origin {
            client: Some(client),
            ..Origin::default()
        }
    }
}

/// What a task needs to reach a coordinator, on this node or another.
pub(crate) struct Coordinators<E: Env> {
    pub env: E,
    pub cluster: Arc<ClusterView<E>>,
    pub shards: Arc<Shards<E::Disk>>,
    pub producer_ids: ProducerIds<E>,
    pub share_state: StateLanes<E>,
}

impl<E: Env> Coordinators<E> {
    pub fn new(cluster: Arc<ClusterView<E>>, shards: Arc<Shards<E::Disk>>) -> Coordinators<E> {
        Coordinators {
            env: cluster.env.clone(),
            producer_ids: ProducerIds::new(cluster.controller.clone(), cluster.image.clone()),
            share_state: StateLanes::new(&cluster.env, &cluster.config.security.to_brokers),
            cluster,
            shards,
        }
    }

    /// The partitions of `topic` whose coordinators run on this node.
    pub fn led_partitions(&self, topic: &str) -> Vec<TopicPartition> {
        let image = self.cluster.image();
        let Some(topic) = image.topic(topic) else {
            return Vec::new();
        };
        (topic.partitions.iter())
            .filter(|(_, it)| it.leader == self.cluster.config.node_id)
            .map(|(index, _)| topic.id_of(*index))
            .collect()
    }

    /// Puts a request into the queue of a coordinator on this node. The future returns `None` if the
    /// coordinator got the request but did not answer it. Its records may be in the log.
    pub async fn submit<
        M: StateMachine<Response: Send> + 'static,
        R: Kind<M::Response> + Into<M::Request>,
    >(
        &self,
        partition: Result<TopicPartition, ErrorCode>,
        origin: Origin,
        request: R,
    ) -> impl Future<Output = Option<Result<R::Answer, ErrorCode>>> + Send + use<E, M, R>
    where
        Asked<M>: Question,
    {
        let (reply, answer) = oneshot::channel();
        let question = Asked::<M> {
            request: request.into(),
            writer: origin.writer.map(Box::new),
            client: origin.client,
            unread: origin.unread,
            reply,
        };
        let sent = match partition {
            Ok(partition) => {
                let message = ShardMessage::Ask(partition, Box::new(question));
                let shard = self.shards.queue_of(&partition);
                shard
                    .send(message)
                    .await
                    .or(Err(ErrorCode::NOT_COORDINATOR))
            }
            Err(error) => Err(error),
        };
        async move {
            if let Err(error) = sent {
                return Some(Err(error));
            }
            let response = answer.await.ok()?;
            Some(response.map(|it| R::unwrap(it).expect("a request is answered with its own kind")))
        }
    }

    /// Puts a request into the queues of all group coordinators of this node.
    pub async fn ask_all<R: GroupRequest + Clone>(
        &self,
        request: R,
    ) -> Vec<impl Future<Output = R::Answer> + Send + use<E, R>> {
        let mut asked = Vec::new();
        for partition in self.led_partitions(OFFSETS_TOPIC) {
            asked.push(
                self.ask_group(Ok(partition), Origin::default(), request.clone())
                    .await,
            );
        }
        asked
    }

    /// Puts a request into the queue of the group coordinator of a partition.
    pub async fn ask_group<R: GroupRequest>(
        &self,
        partition: Result<TopicPartition, ErrorCode>,
        origin: Origin,
        request: R,
    ) -> impl Future<Output = R::Answer> + Send + use<E, R> {
        let refusal = request.refusal();
        let asked = self
            .submit::<GroupCoordinator, R>(partition, origin, request)
            .await;
        async move {
            asked
                .await
                .unwrap_or(Err(R::UNANSWERED))
                .unwrap_or_else(refusal)
        }
    }
}
