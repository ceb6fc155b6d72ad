//! Sends the request of a client to the coordinator of its group, if the client has the right.

use env::Env;
use flow::memory::PRIVATE_BYTES;
use group::GroupRequest;
use metadata::names::OFFSETS_TOPIC;
use shard::Writer;
use tokio::sync::oneshot;
use types::{ErrorCode, TopicPartition};

use super::Call;
use crate::coordinators::{Origin, partition_of};
use crate::guard::{Group, Operation, Read, TransactionalId, Write};

/// Puts a request about one group into the queue of its coordinator. The future returns the answer
/// of the coordinator, or the request's own form of an error.
///
/// The client needs the right to do `operation` with the group.
pub(crate) async fn ask<E: Env, R: GroupRequest>(
    call: &Call<'_, E>,
    operation: Operation,
    request: R,
) -> impl Future<Output = R::Answer> + Send + use<E, R> {
    let partition = partition_of_group(call, operation, &request);
    call.context
        .coordinators
        .ask_group(partition, Origin::of(call.client()), request)
        .await
}

/// The same for a request whose answer can wait for a whole rebalance. A large one frees its memory as
/// soon as the coordinator has read it.
pub(crate) async fn ask_and_release<E: Env, R: GroupRequest>(
    call: &mut Call<'_, E>,
    request: R,
) -> impl Future<Output = R::Answer> + Send + use<E, R> {
    let partition = partition_of_group(call, Read, &request);
    let is_large = call.held.bytes() > PRIVATE_BYTES;
    let (unread, read) = is_large.then(oneshot::channel).unzip();
    let coordinators = &call.context.coordinators;
    let origin = Origin {
        unread,
        ..Origin::of(call.client())
    };
    let answer = coordinators.ask_group(partition, origin, request).await;
    if let Some(read) = read {
        let _ = read.await;
        call.held.resize(0).await;
    }
    answer
}

/// The same, but the coordinator gets the request only when its partition is in the transaction.
pub(crate) async fn ask_in_transaction<E: Env, R: GroupRequest>(
    call: &Call<'_, E>,
    writer: Writer,
    request: R,
) -> impl Future<Output = R::Answer> + Send + use<E, R> {
    let partition = (call
        .access
        .check(Write, TransactionalId, &writer.transactional_id))
    .and_then(|()| partition_of_group(call, Read, &request));
    let origin = Origin {
        writer: Some(writer),
        ..Origin::of(call.client())
    };
    call.context
        .coordinators
        .ask_group(partition, origin, request)
        .await
}

fn partition_of_group<E: Env, R: GroupRequest>(
    call: &Call<'_, E>,
    operation: Operation,
    request: &R,
) -> Result<TopicPartition, ErrorCode> {
    let group_id = request.group_id().ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
    call.access.check(operation, Group, group_id)?;
    let image = call.context.image();
    // Members and commits need Read.
    if operation == Read && image.links().holds_group(group_id) {
        if R::JOINS {
            call.context.links.member_waits(group_id);
        }
        return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
    }
    if operation == Read && !R::PASSES_SEAL && image.is_group_sealed(group_id) {
        return Err(ErrorCode::GROUP_AUTHORIZATION_FAILED);
    }
    partition_of(&image, OFFSETS_TOPIC, group_id)
}
