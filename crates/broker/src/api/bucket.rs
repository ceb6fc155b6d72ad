//! OttlaAlterBucket and OttlaRepairObjects (keys 1005, 1006): `ottla objects flush`, `claim` and `skip`.

use env::Env;
use flow::wait::within;
use futures_util::future::{BoxFuture, join_all};
use metadata::custody::Command;
use protocol::ottla_repair_objects_response::{RepairedPartition, UnreadableOffsets};
use protocol::{OttlaAlterBucketRequest, OttlaRepairObjectsRequest, OttlaRepairObjectsResponse};
use shard::{Repair, RepairError, Unreadable};
use tier::rebuild::Depth;
use types::{ErrorCode, Offset};

use super::Call;
use super::quorum::WithError;
use crate::context::Context;
use crate::guard::{Delete, needs, with_partition};
use crate::net::answer::Reply;

needs!(OttlaAlterBucketRequest: only AlterConfigs on Cluster);
needs!(OttlaRepairObjectsRequest: Delete on Topic);

/// The controller decides, and all nodes see the command in the metadata.
pub(crate) async fn alter<E: Env>(call: Call<'_, E>, request: OttlaAlterBucketRequest) -> Reply {
    if let Some(command) = Command::of(request.action) {
        call.access.audit(format_args!("{command:?} the bucket"));
    }
    let decided = call.forward(Ok(request)).await;
    call.to.now(&decided.unwrap_or_else(WithError::with_error))
}

/// The leader checks the objects of each partition, replaces those whose records it finds elsewhere, gives up the offsets
/// that the request names, and lists what still cannot be read.
pub(crate) async fn repair<E: Env>(call: Call<'_, E>, request: OttlaRepairObjectsRequest) -> Reply {
    let (context, image) = (call.context.clone(), call.context.image());
    let depth = match request.reads_records {
        true => Depth::Records,
        false => Depth::Footers,
    };
    let mut repairs = Vec::new();
    for asked in request.partitions {
        let found = call.access.topic(Delete, &image, &asked.topic);
        let repair = with_partition(found, asked.partition).and_then(|topic| {
            let skipped = asked.skipped.iter();
            let repair = Repair {
                partition: topic.id_of(asked.partition),
                depth,
                skipped: skipped.map(|it| Offset(it.start)..Offset(it.end)).collect(),
            };
            (topic.config.tiering.map(|_| repair)).ok_or(ErrorCode::INVALID_CONFIG)
        });
        let result = RepairedPartition {
            topic: asked.topic,
            partition: asked.partition,
            ..Default::default()
        };
        repairs.push((result, repair));
    }
    let timeout_ms = i64::from(request.timeout_ms);
    call.to.later(async move {
        let mut results: Vec<BoxFuture<'_, _>> = Vec::new();
        for (result, repair) in repairs {
            results.push(Box::pin(carry_out(&context, result, repair, timeout_ms)));
        }
        OttlaRepairObjectsResponse {
            partitions: join_all(results).await,
        }
    })
}

async fn carry_out<E: Env>(
    context: &Context<E>,
    mut result: RepairedPartition,
    repair: Result<Repair, ErrorCode>,
    timeout_ms: i64,
) -> RepairedPartition {
    let repaired = async {
        let (repair, tiers) = (repair?, context.shards.tiers.as_ref());
        let repaired = tiers.ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?.repair(repair);
        (within(&context.env, timeout_ms, repaired).await).ok_or(ErrorCode::REQUEST_TIMED_OUT)
    };
    match repaired.await {
        Ok(Ok(unreadable)) => result.unreadable = unreadable.iter().map(row).collect(),
        Ok(Err(RepairError::Failed(why))) => {
            result.error_code = ErrorCode::KAFKA_STORAGE_ERROR.0;
            result.error_message = Some(why.into());
        }
        Ok(Err(RepairError::NotLeader)) => result.error_code = ErrorCode::NOT_LEADER_OR_FOLLOWER.0,
        Err(ErrorCode::INVALID_CONFIG) => {
            result.error_code = ErrorCode::INVALID_CONFIG.0;
            result.error_message = Some("the topic is neither tiered nor diskless".into());
        }
        Err(error) => result.error_code = error.0,
    }
    result
}

fn row(it: &Unreadable) -> UnreadableOffsets {
    UnreadableOffsets {
        start: it.offsets.start.0,
        end: it.offsets.end.0,
        reason: it.cause.to_string().into(),
        is_archived: it.cause.is_archived(),
    }
}
