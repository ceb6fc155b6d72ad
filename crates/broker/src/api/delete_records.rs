//! DeleteRecords (key 21): advances the start of logs.

use env::Env;
use flow::wait::rare_pause;
use protocol::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use protocol::{DeleteRecordsRequest, DeleteRecordsResponse};
use shard::{DeleteRecords, ShardMessage};
use tokio::sync::oneshot;
use types::{ErrorCode, Offset, TopicPartition};

use super::Call;
use crate::guard::{Delete, needs, with_partition};
use crate::net::answer::Reply;

needs!(DeleteRecordsRequest: Delete on Topic);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: DeleteRecordsRequest) -> Reply {
    let image = call.context.image();
    let mut response = DeleteRecordsResponse::default();
    let mut places = Vec::new();
    let mut orders = Vec::new();
    for topic in &request.topics {
        let found = call.access.topic(Delete, &image, &topic.name);
        let mut out = DeleteRecordsTopicResult {
            name: topic.name.clone(),
            ..Default::default()
        };
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let mut result = DeleteRecordsPartitionResult {
                partition_index: index,
                low_watermark: -1,
                ..Default::default()
            };
            match with_partition(found, index) {
                Err(error) => result.error_code = error.0,
                Ok(found) if found.is_internal() => {
                    result.error_code = ErrorCode::INVALID_TOPIC_EXCEPTION.0;
                }
                Ok(found) if !found.config.deletes() || image.guards(&found.name) => {
                    result.error_code = ErrorCode::POLICY_VIOLATION.0;
                }
                Ok(found) => {
                    let (reply, answer) = oneshot::channel();
                    orders.push(DeleteRecords {
                        partition: TopicPartition::new(found.id, index),
                        before: Offset(partition.offset),
                        timeout_ms: request.timeout_ms,
                        reply,
                    });
                    places.push((response.topics.len(), out.partitions.len(), answer));
                }
            }
            out.partitions.push(result);
        }
        response.topics.push(out);
    }
    for (shard, orders) in call
        .context
        .shards
        .by_shard(orders, |order| order.partition)
    {
        rare_pause(&call.context.env, "deletion reaches its shard late", 50).await;
        // If the shard has stopped, the message is dropped, and the reply channels with it.
        let _ = call.context.shards.queues[shard]
            .send(ShardMessage::DeleteRecords(orders))
            .await;
    }
    call.to.later(async move {
        for (topic, partition, answer) in places {
            let out = &mut response.topics[topic].partitions[partition];
            match answer
                .await
                .unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER))
            {
                Ok(low_watermark) => out.low_watermark = low_watermark.0,
                Err(error) => out.error_code = error.0,
            }
        }
        response
    })
}
