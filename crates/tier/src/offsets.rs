//! The positions of groups and the ends of logs, for a restore.
//!
//! A restore loses the records that were not uploaded yet. If a group has written some of them, it must read
//! their input again. So a restore uses offsets only if the records of their time had long been due for
//! their upload when the snapshot of the metadata was taken ([`key::OffsetsKey::valid_from`]).

use std::collections::BTreeMap;

use env::objects::WHOLE;
use futures_util::{StreamExt, TryStreamExt, stream};
use metadata::Image;
use protocol::Str;
use types::{NextOffset, Offset, TopicPartition, Uuid};

use crate::format::offsets::{Positions, decode};
use crate::key::{self, Key, OffsetsKey, SnapshotKey};
use crate::{Bucket, TierError};

const READS_AT_ONCE: usize = 8;
/// The time in which a receipt reaches the bucket, and the least that a chunk gets for its upload.
const UPLOAD_MS_MIN: i64 = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupKind {
    /// It commits offsets.
    Consumer,
    Share,
}

/// By group and topic, and then by partition.
pub type Offsets = BTreeMap<((Str, GroupKind), Str), BTreeMap<i32, Offset>>;

/// After this time, a restore finds a committed record, unless its upload fails or waits for a transaction.
#[must_use]
pub fn upload_ms(image: &Image) -> i64 {
    let chunk_ms = image.broker_config().objects.chunk_ms;
    let mut tierings = image.topics().filter_map(|it| it.config.tiering);
    match tierings.all(|it| it.is_diskless) {
        true => UPLOAD_MS_MIN,
        false => chunk_ms.saturating_add(chunk_ms.clamp(UPLOAD_MS_MIN, 60_000)),
    }
}

/// Where the groups go on in a cluster that is restored from `snapshot`, whose content is `image`. A group
/// that has only newer offsets begins at offset 0.
///
/// # Errors
/// The store fails.
pub async fn for_restore(
    bucket: &Bucket,
    snapshot: SnapshotKey,
    image: &Image,
) -> Result<Offsets, TierError> {
    let mut all = Offsets::new();
    read_all(bucket, snapshot.space, |key, positions| {
        let committed = (positions.committed.into_iter()).map(|it| (GroupKind::Consumer, it));
        let shared = (positions.shared.into_iter()).map(|it| (GroupKind::Share, it));
        for (kind, it) in committed.chain(shared) {
            let Some(topic) = image.topic_by_id(it.partition.topic_id) else {
                continue;
            };
            let index = it.partition.partition.0;
            if topic.partition(index).is_none() {
                continue;
            }
            let partitions = all.entry(((it.group, kind), topic.name.clone()));
            let offset = partitions.or_default().entry(index).or_default();
            if key.valid_from <= snapshot.written_at {
                *offset = it.offset;
            }
        }
    })
    .await?;
    Ok(all)
}

/// The highest ends that the nodes have reported in a space.
///
/// # Errors
/// The store fails.
pub(crate) async fn ends(
    bucket: &Bucket,
    space: Uuid,
) -> Result<BTreeMap<TopicPartition, NextOffset>, TierError> {
    let mut ends = BTreeMap::new();
    read_all(bucket, space, |_, positions| {
        for (partition, end) in positions.ends {
            let known = ends.entry(partition).or_insert(end);
            *known = end.max(*known);
        }
    })
    .await?;
    Ok(ends)
}

/// The oldest first.
async fn read_all(
    bucket: &Bucket,
    space: Uuid,
    mut take: impl FnMut(OffsetsKey, Positions),
) -> Result<(), TierError> {
    let select = |key, _| match key {
        Key::Offsets(key) => Some(key),
        _ => None,
    };
    let read = |key: OffsetsKey| async move {
        match bucket.read_checked(key.to_string(), WHOLE, decode).await {
            // Older offsets only repeat more work.
            Err(error @ TierError::Broken { .. }) => {
                tracing::warn!(%error, "some offsets of groups are left out");
                Ok((key, Positions::default()))
            }
            read => read.map(|it| (key, it)),
        }
    };
    let keys = bucket.list(&key::offsets_of(space), select).await?;
    let mut reads = stream::iter(keys).map(read).buffered(READS_AT_ONCE);
    while let Some((key, positions)) = reads.try_next().await? {
        take(key, positions);
    }
    Ok(())
}
