//! Finds the coordinator of a group and sends it requests.

use std::sync::Arc;

use env::Env;
use group::{GroupCoordinator, GroupRequest, Response};
use metadata::names::OFFSETS_TOPIC;
use tokio::sync::oneshot;
use types::{ErrorCode, PartitionIndex, TopicPartition};

use crate::context::Context;
use crate::shard::{Asked, ShardMessage};

/// The partition of `__consumer_offsets` whose leader coordinates the group.
///
/// # Errors
/// The topic does not exist yet, because no client has looked for a coordinator.
pub(crate) fn partition_of<E: Env>(
    context: &Context<E>,
    group_id: &str,
) -> Result<TopicPartition, ErrorCode> {
    let image = context.image();
    let topic = image
        .topic(OFFSETS_TOPIC)
        .ok_or(ErrorCode::NOT_COORDINATOR)?;
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    if count == 0 {
        return Err(ErrorCode::NOT_COORDINATOR);
    }
    Ok(TopicPartition {
        topic_id: topic.id,
        partition: group::partition_for(group_id, count),
    })
}

/// Puts a request about one group into the queue of its coordinator. The future returns the answer
/// of the coordinator, or the request's own form of an error.
pub(crate) async fn ask<E: Env, R: GroupRequest>(
    context: &Arc<Context<E>>,
    request: R,
) -> impl Future<Output = R::Answer> + Send + use<E, R>
where
    R::Answer: Send,
{
    let partition = match request.group_id() {
        Some(group_id) => partition_of(context, group_id),
        None => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
    };
    ask_partition(context, partition, request).await
}

/// Puts a request into the queues of all coordinators of this node.
pub(crate) async fn ask_all<E: Env, R: GroupRequest + Clone>(
    context: &Arc<Context<E>>,
    request: R,
) -> Vec<impl Future<Output = R::Answer> + Send + use<E, R>>
where
    R::Answer: Send,
{
    let image = context.image();
    let Some(topic) = image.topic(OFFSETS_TOPIC) else {
        return Vec::new();
    };
    let mut asked = Vec::with_capacity(topic.partitions.len());
    for (index, registration) in topic.partitions.iter() {
        if registration.leader != context.config.node_id && !types::mutant!("OTT-j") {
            continue;
        }
        let partition = TopicPartition {
            topic_id: topic.id,
            partition: PartitionIndex(*index),
        };
        asked.push(ask_partition(context, Ok(partition), request.clone()).await);
    }
    asked
}

async fn ask_partition<E: Env, R: GroupRequest>(
    context: &Arc<Context<E>>,
    partition: Result<TopicPartition, ErrorCode>,
    request: R,
) -> impl Future<Output = R::Answer> + Send + use<E, R>
where
    R::Answer: Send,
{
    let refusal = request.refusal();
    let waiting = match partition {
        Ok(partition) => {
            let (reply, answer) = oneshot::channel();
            let question = Asked::<GroupCoordinator> {
                request: request.into(),
                reply,
            };
            let message = ShardMessage::Ask(partition, Box::new(question));
            let shard = &context.shards[context.shard_of(&partition)];
            let is_taken = shard.send(message).await.is_ok();
            is_taken.then_some(answer).ok_or(ErrorCode::NOT_COORDINATOR)
        }
        Err(error) => Err(error),
    };
    async move {
        let response: Result<Response, ErrorCode> = match waiting {
            Ok(answer) => answer.await.unwrap_or(Err(R::UNANSWERED)),
            Err(error) => Err(error),
        };
        match response {
            Ok(response) => R::unwrap(response).expect("a request is answered with its own kind"),
            Err(error) => refusal(error),
        }
    }
}
