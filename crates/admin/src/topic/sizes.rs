//! The sizes of partitions on the disks.

use std::collections::BTreeMap;

use client::Admin;
use env_tokio::TokioEnv;
use security::acl::Operation;

use crate::cluster::{if_answered, may};

/// The size of the largest replica of each partition, by topic. Empty without the right to describe the cluster.
pub async fn sizes(
    admin: &mut Admin<TokioEnv>,
    only: Option<&[client::TopicPartition]>,
) -> BTreeMap<String, BTreeMap<i32, i64>> {
    let mut sizes: BTreeMap<String, BTreeMap<i32, i64>> = BTreeMap::new();
    if !may(admin, Operation::Describe).await.unwrap_or(false) {
        return sizes;
    }
    let brokers = if_answered(admin, async |admin| {
        admin.describe_log_dirs(&[], only).await
    })
    .await;
    let dirs = brokers
        .unwrap_or_default()
        .into_values()
        .flatten()
        .flatten();
    for topic in dirs.flat_map(|it| it.topics) {
        let partitions = sizes.entry(topic.name.to_string()).or_default();
        for it in topic.partitions {
            let size = partitions.entry(it.partition_index).or_default();
            *size = it.partition_size.max(*size);
        }
    }
    sizes
}
