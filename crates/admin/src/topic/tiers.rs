//! Where the records of a tiered topic are.

use std::collections::BTreeMap;

use client::admin::Resource;
use client::{Admin, Isolation, OffsetSpec, Topic, TopicPartition};
use env_tokio::TokioEnv;
use metadata::findings::REMOTE_BYTES;
use protocol::Str;

use super::show::DescribedPartition;
use crate::cluster::if_answered;
use crate::output::{Size, rows};

rows! {
    /// Where the records of a tiered topic are. Those that were uploaded lately are in both places.
    struct Tiers {
        /// Size of the records in the bucket.
        remote_bytes: Size,
        /// Size of the largest replica of each partition, if the user may describe the cluster.
        local_bytes: Option<Size>,
        /// Number of offsets that are in no chunk yet, if all leaders have answered.
        upload_lag: Option<i64>,
    }
}

/// `None` unless the topic is tiered or diskless. The caller adds `local_bytes`.
pub async fn of(
    admin: &mut Admin<TokioEnv>,
    topic: &Topic,
    partitions: &[DescribedPartition],
) -> Option<Tiers> {
    let (resource, keys) = (
        [Resource::topic(topic.name.clone())],
        [Str::from_static(REMOTE_BYTES)],
    );
    let described = if_answered(admin, async |admin| {
        admin
            .describe_configs(&resource, Some(&keys), false, false)
            .await
    });
    let entry = described.await?.pop()?.1.ok()?.pop()?;
    let at = |it: &DescribedPartition| TopicPartition::new(topic.name.clone(), it.partition);
    let answering = partitions.iter().filter(|it| it.end.is_some());
    let specs = BTreeMap::from_iter(answering.map(|it| (at(it), OffsetSpec::LatestTiered)));
    let tiered = admin.list_offsets(specs, Isolation::ReadUncommitted).await;
    let lag = |it: &DescribedPartition| {
        let last = tiered.get(&at(it))?.as_ref().ok()?.offset;
        Some((it.end? - last.map_or(it.start?, |last| last.0 + 1)).max(0))
    };
    Some(Tiers {
        remote_bytes: Size(entry.value?.parse().ok()?),
        local_bytes: None,
        upload_lag: partitions.iter().map(lag).sum(),
    })
}
