//! Finds the older backups that have records which the cluster has lost through damage or a truncation.

use anyhow::Result;
use client::{Admin, TopicPartition};
use env_tokio::TokioEnv;
use types::Uuid;

use super::leader;
use super::loss::Loss;
use super::manifest::{Damaged, Manifest, Partition, Topic};
use super::store::{Store, is_missing};

/// Compares each partition of the new `manifest` with the last of the backups `ids`. If the partition is damaged, that
/// backup can have the same loss. Then the search goes on in the ones before it.
pub(super) async fn losses(
    admin: &mut Admin<TokioEnv>,
    store: &Store,
    ids: &[String],
    manifest: &Manifest,
) -> Result<Vec<Loss>> {
    let (mut losses, mut is_last) = (Vec::new(), true);
    let mut unresolved = Vec::new();
    for (name, topic) in &manifest.topics {
        for (saved, number) in topic.partitions.iter().zip(0..) {
            unresolved.push((TopicPartition::new(name.clone(), number), &topic.id, saved));
        }
    }
    for id in ids.iter().rev() {
        if unresolved.is_empty() {
            break;
        }
        let older = match Manifest::load(store, id).await {
            Err(error) if error.is::<Damaged>() || is_missing(&error) => continue,
            loaded => loaded?,
        };
        for (at, topic_id, saved) in std::mem::take(&mut unresolved) {
            let topic = (older.topics.get(&*at.topic)).filter(|it| it.id == *topic_id);
            let before = topic.and_then(|it| it.partitions.get(at.partition as usize));
            let is_compacted = topic.is_some_and(Topic::is_compacted);
            let is_damaged = saved.missed_end.is_some();
            let cause = if is_damaged { "damage" } else { "a truncation" };
            let lacks = Loss::in_older_backup(&at, id, cause);
            let loss = match before.filter(|it| may_have_more(it, saved)) {
                Some(before) if before.end > saved.end => Some(lacks),
                // Compaction may have removed a record for a newer one behind the damage.
                Some(before) if is_damaged && is_compacted && before.missed_end.is_none() => {
                    Some(lacks)
                }
                Some(before) if is_last => {
                    match is_replaced(admin, (&at, topic_id.parse()?), before).await {
                        Ok(is_replaced) => is_replaced.then_some(lacks),
                        Err(_) => Some(Loss::not_compared(&at, id)),
                    }
                }
                _ => None,
            };
            if loss.is_none() && is_damaged && before.is_none_or(|it| it.missed_end.is_some()) {
                unresolved.push((at, topic_id, saved));
            }
            losses.extend(loss);
        }
        is_last = false;
    }
    Ok(losses)
}

/// Not if the last records of `before` were deleted on purpose, or if `saved` has their file.
fn may_have_more(before: &Partition, saved: &Partition) -> bool {
    let is_saved = |sha256: &str| saved.chunks.iter().any(|it| it.sha256 == sha256);
    (before.chunks.last()).is_some_and(|it| it.end > saved.start && !is_saved(&it.sha256))
}

/// Whether the log has another batch in the place of the last one of `before`.
async fn is_replaced(
    admin: &mut Admin<TokioEnv>,
    partition: (&TopicPartition, Uuid),
    before: &Partition,
) -> Result<bool> {
    let last = before.end - 1;
    // The request for a deleted topic would be repeated until its timeout.
    if leader::is_deleted(admin, &partition.0.topic, partition.1).await {
        return Ok(false);
    }
    let Some(batch) = leader::batch_at(admin, partition, last).await? else {
        return Ok(false);
    };
    let it = batch.header();
    if it.base_offset.0 > last {
        // Compaction has removed the batch. The leader still knows where its epoch ends.
        let position = (before.end, before.last_epoch);
        let data = leader::fetch(admin, partition, position, before.end).await?;
        return Ok(data.diverging_epoch.epoch >= 0);
    }
    // Compaction can change the checksum of a batch, but not its last offset or its epoch.
    let is_compacted =
        it.records_count <= it.last_offset_delta || it.attributes.has_delete_horizon();
    Ok(
        (it.last_offset().0, it.leader_epoch.0) != (last, before.last_epoch)
            || !is_compacted && it.crc != before.last_crc,
    )
}
