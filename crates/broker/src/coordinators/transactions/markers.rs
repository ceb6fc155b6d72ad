//! Both sides of WriteTxnMarkers: the coordinator that sends markers, and the leader that appends them.

use std::collections::{BTreeMap, BTreeSet};

use env::Env;
use flow::wait::rare_pause;
use futures_util::future::join_all;
use protocol::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use shard::{MarkerOrder, ShardMessage, WriteMarker};
use tokio::sync::oneshot;
use txn::{MarkersWritten, Partitions, Producer, by_topic};
use types::{ErrorCode, TimestampMs, sometimes};

use crate::coordinators::lanes::{Batched, COMMIT_MS, Lanes};
use crate::coordinators::{Coordinators, Origin};

impl Batched for WriteTxnMarkersRequest {
    type Item = WritableTxnMarker;
    type Result = WritableTxnMarkerResult;

    fn of(markers: Vec<Self::Item>) -> Self {
        WriteTxnMarkersRequest { markers }
    }

    fn must_keep_order(marker: &Self::Item) -> bool {
        marker.transaction_version < 2
    }

    fn results(response: WriteTxnMarkersResponse) -> Result<Vec<Self::Result>, ErrorCode> {
        Ok(response.markers)
    }
}

/// Sends the markers to the leaders, and tells the coordinator.
pub(crate) async fn deliver<E: Env>(
    coordinators: &Coordinators<E>,
    lanes: &Lanes<E, WriteTxnMarkersRequest>,
    order: MarkerOrder,
) {
    // Without a new epoch, only the order of the queues keeps a marker from the next transaction.
    if order.markers.is_bumped {
        rare_pause(&coordinators.env, "markers are late", 150).await;
    }
    let MarkerOrder {
        coordinator,
        coordinator_epoch,
        markers,
    } = order;
    let image = coordinators.cluster.image();
    // Shards hear of an election before the image shows it. An older image may lack a new topic.
    let own = image.registration(coordinator);
    let is_current = own.is_some_and(|it| it.leader_epoch == coordinator_epoch);
    sometimes!(Rare: "a replaced coordinator holds back its markers" if !is_current);
    let (mut results, mut by_leader) = (Vec::new(), BTreeMap::<_, Partitions>::new());
    for key in markers.partitions.into_iter().filter(|_| is_current) {
        match image.topic(&key.0).and_then(|it| it.partition(key.1)) {
            Some(partition) => drop(by_leader.entry(partition.leader).or_default().insert(key)),
            None => results.push((key, ErrorCode::NONE)),
        }
    }
    let mut sent = Vec::new();
    for (leader, partitions) in by_leader {
        let marker = WritableTxnMarker {
            producer_id: markers.producer.id.0,
            producer_epoch: markers.producer.epoch.0,
            transaction_result: markers.committed,
            topics: by_topic(&partitions, |name, partition_indexes| {
                WritableTxnMarkerTopic {
                    name,
                    partition_indexes,
                }
            }),
            coordinator_epoch: coordinator_epoch.0,
            transaction_version: if markers.is_bumped { 2 } else { 1 },
            ottla_decided_at_ms: markers.decided_at.0,
        };
        sent.push(async move {
            match leader == coordinators.cluster.config.node_id {
                true => Some(serve(coordinators, marker).await.await),
                false => lanes.call(&coordinators.cluster, leader, marker).await,
            }
        });
    }
    for topic in join_all(sent)
        .await
        .into_iter()
        .flatten()
        .flat_map(|it| it.topics)
    {
        for it in topic.partitions {
            results.push((
                (topic.name.clone(), it.partition_index),
                ErrorCode(it.error_code),
            ));
        }
    }
    if coordinators.env.buggify("a marker is written twice") {
        results.pop();
    }
    let report = MarkersWritten {
        transactional_id: markers.transactional_id,
        load: markers.load,
        results,
    };
    // If the coordinator has gone, its successor writes the markers again.
    drop(super::ask_partition(coordinators, Origin::default(), Ok(coordinator), report).await);
}

/// Puts the markers into the queues of the shards. The future ends when they are committed.
pub(crate) async fn serve<E: Env>(
    coordinators: &Coordinators<E>,
    marker: WritableTxnMarker,
) -> impl Future<Output = WritableTxnMarkerResult> + Send + use<E> {
    let image = coordinators.cluster.image();
    let (mut topics, mut writes, mut waiting) = (Vec::new(), Vec::new(), Vec::new());
    for topic in marker.topics {
        let known = image.topic(&topic.name);
        let mut partitions = Vec::new();
        for partition_index in BTreeSet::from_iter(topic.partition_indexes) {
            if let Some(known) = known.filter(|it| it.partition(partition_index).is_some()) {
                let (reply, result) = oneshot::channel();
                waiting.push((topics.len(), partitions.len(), result));
                writes.push(WriteMarker {
                    partition: known.id_of(partition_index),
                    producer: Producer::new(marker.producer_id, marker.producer_epoch),
                    committed: marker.transaction_result,
                    is_bumped: marker.transaction_version >= 2,
                    coordinator_epoch: marker.coordinator_epoch,
                    decided_at: (marker.ottla_decided_at_ms >= 0)
                        .then_some(TimestampMs(marker.ottla_decided_at_ms)),
                    timeout_ms: COMMIT_MS,
                    reply,
                });
            }
            partitions.push(WritableTxnMarkerPartitionResult {
                partition_index,
                error_code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0,
            });
        }
        topics.push(WritableTxnMarkerTopicResult {
            name: topic.name,
            partitions,
        });
    }
    for (shard, writes) in coordinators.shards.by_shard(writes, |it| it.partition) {
        // A shard that has stopped drops the replies.
        let _ = coordinators.shards.queues[shard]
            .send(ShardMessage::Markers(writes))
            .await;
    }
    async move {
        for (topic, partition, result) in waiting {
            let result = result.await.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT));
            topics[topic].partitions[partition].error_code =
                result.err().unwrap_or(ErrorCode::NONE).0;
        }
        WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics,
        }
    }
}
