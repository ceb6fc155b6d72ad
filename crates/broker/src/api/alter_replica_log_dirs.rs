//! AlterReplicaLogDirs (key 34): starts to move replicas to other log directories of this node.

use std::collections::BTreeMap;
use std::path::Path;

use env::Env;
use protocol::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use protocol::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use types::{ErrorCode, TopicPartition};

use super::Call;
use crate::cluster::log_dirs::assignments::hosted;
use crate::context::Context;
use crate::guard::{Alter, needs};
use crate::net::answer::Reply;

needs!(AlterReplicaLogDirsRequest: Alter on Cluster);

pub(crate) async fn handle<E: Env>(
    call: Call<'_, E>,
    request: AlterReplicaLogDirsRequest,
) -> Reply {
    let allowed = call.access.check_cluster(Alter);
    let dirs = call.context.shards.logs.placement().dirs();
    let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for wanted in request.dirs {
        let to = dirs
            .iter()
            .position(|dir| dir.path == Path::new(&*wanted.path));
        for topic in wanted.topics {
            let results = topic.partitions.iter().map(|&partition_index| {
                let started =
                    allowed.and_then(|()| start(call.context, &topic.name, partition_index, to));
                let error_code = started.err().unwrap_or(ErrorCode::NONE).0;
                AlterReplicaLogDirPartitionResult {
                    partition_index,
                    error_code,
                }
            });
            topics
                .entry(topic.name.clone())
                .or_default()
                .extend(results);
        }
    }
    let result = |(topic_name, partitions)| AlterReplicaLogDirTopicResult {
        topic_name,
        partitions,
    };
    call.to.now(&AlterReplicaLogDirsResponse {
        throttle_time_ms: 0,
        results: topics.into_iter().map(result).collect(),
    })
}

fn start<E: Env>(
    context: &Context<E>,
    topic: &str,
    index: i32,
    to: Option<usize>,
) -> Result<(), ErrorCode> {
    let (image, placement) = (context.image(), context.shards.logs.placement());
    let to = to.ok_or(ErrorCode::LOG_DIR_NOT_FOUND)?;
    // After this error Kafka's tool asks again, because a reassignment may bring the replica.
    let absent = ErrorCode::REPLICA_NOT_AVAILABLE;
    let partition = TopicPartition::new(image.topic(topic).ok_or(absent)?.id, index);
    hosted(&image, partition).ok_or(absent)?;
    // A new replica has no directory yet.
    let from = placement.dir_of(partition);
    if from
        .into_iter()
        .chain([to])
        .any(|dir| !placement.dirs()[dir].is_online())
    {
        return Err(ErrorCode::KAFKA_STORAGE_ERROR);
    }
    // A move to the current directory takes an earlier one back.
    let stays = from == Some(to)
        && !context
            .log_dirs
            .moves
            .targets
            .lock()
            .contains_key(&partition);
    if !stays && placement.dirs().len() > 1 {
        from.ok_or(absent)?;
        context.log_dirs.moves.add(partition, to);
    }
    Ok(())
}
