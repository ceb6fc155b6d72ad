//! DescribeLogDirs (key 35): the sizes of the logs and the free space on the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use env::{Disk, Env};
use futures_util::future::join_all;
use protocol::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use protocol::{DescribeLogDirsRequest, DescribeLogDirsResponse, Str};
use shard::ShardMessage;
use tokio::sync::oneshot;
use types::{ErrorCode, TopicPartition};

use super::Call;
use crate::cluster::log_dirs::DataDir;
use crate::context::Context;
use crate::guard::needs;
use crate::net::answer::Reply;

needs!(DescribeLogDirsRequest: only Describe on Cluster);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: DescribeLogDirsRequest) -> Reply {
    // Null means all partitions, an empty list means none.
    let wanted: Option<BTreeSet<(Str, i32)>> = request.topics.map(|topics| {
        topics
            .into_iter()
            .flat_map(|topic| {
                topic
                    .partitions
                    .into_iter()
                    .map(move |index| (topic.topic.clone(), index))
            })
            .collect()
    });
    let mut waiting = Vec::new();
    for shard in &call.context.shards.queues {
        let (reply, answer) = oneshot::channel();
        let _ = shard.send(ShardMessage::Describe(reply)).await;
        waiting.push(answer);
    }
    let context = call.context.clone();
    call.to.later(async move {
        let sizes = join_all(waiting)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect();
        let dirs = context.shards.logs.placement().dirs();
        let mut results = Vec::with_capacity(dirs.len());
        for (dir, topics) in dirs.iter().zip(contents(&context, &sizes, wanted.as_ref())) {
            results.push(describe(context.env.disk(), dir, topics).await);
        }
        DescribeLogDirsResponse {
            results,
            ..Default::default()
        }
    })
}

type Topics = BTreeMap<Str, Vec<DescribeLogDirsPartition>>;

/// The replicas in each directory. One that is moving is also listed in its target, as a future one.
fn contents<E: Env>(
    context: &Context<E>,
    sizes: &BTreeMap<TopicPartition, u64>,
    wanted: Option<&BTreeSet<(Str, i32)>>,
) -> Vec<Topics> {
    let (image, placement) = (context.image(), context.shards.logs.placement());
    let targets = context.log_dirs.moves.targets.lock().clone();
    let mut contents = vec![Topics::new(); placement.dirs().len()];
    for (id, dir) in placement.logs() {
        let Some(topic) = image.topic_by_id(id.topic_id) else {
            continue;
        };
        let (size, target) = (sizes.get(&id), targets.get(&id));
        let is_wanted =
            wanted.is_none_or(|wanted| wanted.contains(&(topic.name.clone(), id.partition.0)));
        if !is_wanted || size.is_none() && target.is_none() {
            continue;
        }
        let mut add = |dir: usize, size: u64, is_future_key| {
            let partitions = contents[dir].entry(topic.name.clone()).or_default();
            partitions.push(DescribeLogDirsPartition {
                partition_index: id.partition.0,
                partition_size: i64::try_from(size).unwrap_or(i64::MAX),
                offset_lag: if is_future_key { -1 } else { 0 },
                is_future_key,
            });
        };
        add(dir, size.copied().unwrap_or(0), false);
        if let Some(target) = target.filter(|target| target.dir != dir) {
            add(
                target.dir,
                target.copied_bytes.load(Ordering::Relaxed),
                true,
            );
        }
    }
    contents
}

async fn describe(disk: &impl Disk, dir: &DataDir, topics: Topics) -> DescribeLogDirsResult {
    let mut result = DescribeLogDirsResult {
        log_dir: Str::from(dir.path.to_string_lossy().into_owned()),
        ..Default::default()
    };
    if !dir.is_online() {
        result.error_code = ErrorCode::KAFKA_STORAGE_ERROR.0;
        return result;
    }
    let or_unknown =
        |bytes: std::io::Result<u64>| bytes.ok().and_then(|b| i64::try_from(b).ok()).unwrap_or(-1);
    result.total_bytes = or_unknown(disk.total_bytes(&dir.path).await);
    result.usable_bytes = or_unknown(disk.free_bytes(&dir.path).await);
    let topic = |(name, partitions)| DescribeLogDirsTopic { name, partitions };
    result.topics = topics.into_iter().map(topic).collect();
    result
}
