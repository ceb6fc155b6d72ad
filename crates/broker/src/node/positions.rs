//! Uploads what a restore needs of this node's groups and logs ([`tier::offsets`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use env::{Clock, Entropy, Env};
use flow::wait::{pause, within};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use metadata::Image;
use metadata::custody::Doubt;
use protocol::Str;
use rand_core::Rng;
use shard::{ReplicaSample, Tiers};
use share::ShareKey;
use share::coordinator::{NO_START, Summarize};
use tier::Bucket;
use tier::format::offsets::{self, GroupOffset, Positions};
use tier::key::OffsetsKey;
use tier::restore::logs::GAP;
use types::{NextOffset, TopicPartition, Uuid, Wall};

use crate::context::Context;
use crate::monitor;
use crate::share::state;

/// How often the task looks whether an upload is due, or an operator has asked for a flush.
const CHECK_MS: i64 = 500;
/// Between the uploads it looks for new groups. That takes at most one in so many seconds.
const REST_TIMES: i64 = 100;
/// The pause of that search after an upload that has failed, or lacks the start of a share partition.
const RETRY_MS: i64 = 5_000;
/// So many share coordinators are asked at the same time, and all of them get this time.
const REQUESTS_MAX: usize = 64;
const SHARES_MS: i64 = 10_000;

/// What the coordinators of this node know of their groups.
#[derive(Default)]
struct Groups {
    committed: Vec<GroupOffset>,
    /// The partitions of share groups.
    share_keys: Vec<ShareKey>,
    /// How many partitions each group has.
    sizes: BTreeMap<Str, usize>,
}

/// Runs until the task is aborted.
///
/// A group without a position would begin at the end of its topics after a restore. So a new one does not wait
/// for the next interval.
pub(super) async fn upload_often<E: Env>(context: Arc<Context<E>>, tiers: Arc<Tiers>) {
    let (bucket, flushed) = (&tiers.cache.bucket, &tiers.flushed.positions);
    let (env, mut random) = (&context.env, context.env.entropy().stream("offsets", 0));
    let (clock, mut uploaded) = (env.clock(), BTreeMap::new());
    let (mut last, mut rests_until, mut flushes_seen) = (clock.mono(), clock.mono(), 0);
    loop {
        pause(env, CHECK_MS).await;
        let (image, began) = (context.image(), clock.mono());
        let flushes = image.custody().flushes_asked;
        let is_due = std::mem::replace(&mut flushes_seen, flushes) != flushes
            || (flushed.load(Relaxed) < flushes && began >= rests_until)
            || began >= last.after_ms(image.broker_config().objects.snapshot_interval_ms);
        let Some(space) = space_of(&image).filter(|_| is_due || began >= rests_until) else {
            continue;
        };
        drop(image);
        let mut groups = groups(&context).await;
        let sizes = std::mem::take(&mut groups.sizes);
        rests_until = began.after_ms(rest_ms(
            clock.mono().since(began).as_millis() as i64,
            &sizes,
        ));
        if is_due {
            last = began;
        } else {
            let is_new = |group: &Str| sizes.get(group) > uploaded.get(group);
            groups.committed.retain(|it| is_new(&it.group));
            groups.share_keys.retain(|it| is_new(&it.group_id));
        }
        let asked = groups.share_keys.len();
        let positions = positions(&context, groups, is_due).await;
        if put(&context, bucket, (space, random.next_u64()), &positions).await
            && (is_due || positions.shared.len() == asked)
        {
            uploaded = sizes;
            if is_due {
                flushed.store(flushes, Relaxed);
            }
        } else {
            rests_until = rests_until.max(clock.mono().after_ms(RETRY_MS));
        }
    }
}

/// The pause after a search that has found groups of these `sizes`. A search also takes long if it waits for a
/// disk or a busy machine. So the pause is at most 1 ms for each group and position.
fn rest_ms(search_ms: i64, sizes: &BTreeMap<Str, usize>) -> i64 {
    let found = sizes.len() + sizes.values().sum::<usize>();
    (search_ms * REST_TIMES).min(found as i64)
}

/// For a node that stops.
pub(super) async fn upload<E: Env>(context: &Context<E>, bucket: &Bucket) {
    let space = space_of(&context.image());
    if let Some(space) = space {
        let nonce = context.env.entropy().stream("last offsets", 0).next_u64();
        let positions = positions(context, groups(context).await, true).await;
        put(context, bucket, (space, nonce), &positions).await;
    }
}

/// `None` while the cluster uploads no positions.
fn space_of(image: &Image) -> Option<Uuid> {
    let space = image.spaces()?.own;
    (!image.doubt().is_some_and(Doubt::hides_history)).then_some(space)
}

async fn positions<E: Env>(context: &Context<E>, groups: Groups, with_ends: bool) -> Positions {
    Positions {
        committed: groups.committed,
        shared: start_offsets(context, groups.share_keys).await,
        ends: match with_ends {
            true => far_ends(context).await,
            false => Vec::new(),
        },
    }
}

/// Returns whether the bucket has them. The meter shows a failure.
async fn put<E: Env>(
    context: &Context<E>,
    bucket: &Bucket,
    (space, nonce): (Uuid, u64),
    positions: &Positions,
) -> bool {
    if *positions == Positions::default() {
        return true;
    }
    let upload_ms = tier::offsets::upload_ms(&context.image());
    let key = OffsetsKey {
        space,
        valid_from: Wall(context.env.clock().wall().0.saturating_add(upload_ms)),
        node: context.config.node_id,
        nonce,
    };
    bucket.put(&key, offsets::encode(positions)).await.is_ok()
}

async fn groups<E: Env>(context: &Context<E>) -> Groups {
    let samples = monitor::groups_up_to(context, usize::MAX).await;
    let (image, mut all) = (context.image(), Groups::default());
    for group in samples.into_iter().flatten().flat_map(|it| it.groups) {
        let before = all.committed.len() + all.share_keys.len();
        for (topic, partitions) in group.offsets {
            let Some(topic) = image.topic(&topic).filter(|it| !it.is_internal()) else {
                continue;
            };
            all.committed
                .extend(partitions.into_iter().map(|(index, offset)| GroupOffset {
                    group: group.group_id.clone(),
                    partition: topic.id_of(index),
                    offset,
                }));
        }
        for (id, indexes) in group.share_partitions {
            let Some(topic) = image.topic_by_id(id) else {
                continue;
            };
            all.share_keys
                .extend(indexes.into_iter().map(|index| ShareKey {
                    group_id: group.group_id.clone(),
                    partition: topic.id_of(index),
                }));
        }
        let size = all.committed.len() + all.share_keys.len() - before;
        all.sizes.insert(group.group_id, size);
    }
    all
}

/// If a coordinator does not answer, a restore takes the offset from an earlier upload.
async fn start_offsets<E: Env>(context: &Context<E>, keys: Vec<ShareKey>) -> Vec<GroupOffset> {
    let ask = |key: ShareKey| -> BoxFuture<'_, Option<GroupOffset>> {
        Box::pin(async move {
            let (group, partition) = (key.group_id.clone(), key.partition);
            let summary = state::ask(&context.coordinators, Summarize { key }).await;
            let offset = summary.ok()?.start_offset;
            (offset != NO_START).then_some(GroupOffset {
                group,
                partition,
                offset,
            })
        })
    };
    let mut answers = stream::iter(keys)
        .map(ask)
        .buffer_unordered(REQUESTS_MAX)
        .boxed();
    let mut offsets = Vec::new();
    let collect = async {
        while let Some(answer) = answers.next().await {
            offsets.extend(answer);
        }
    };
    within(&context.env, SHARES_MS, collect).await;
    offsets
}

/// The ends of the logs that a restore's gap would not be sure to cover.
async fn far_ends<E: Env>(context: &Context<E>) -> Vec<(TopicPartition, NextOffset)> {
    let replicas = monitor::replicas(context).await.unwrap_or_default();
    let image = context.image();
    let far_end = |(id, sample)| {
        let ReplicaSample::Open(log) = sample else {
            return None;
        };
        let uploaded = image.head(id).map_or(0, |it| it.settled_end().0);
        Some((id, log.latest.filter(|it| it.0 - uploaded >= GAP / 10)?))
    };
    replicas.into_iter().filter_map(far_end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_positions_delay_the_search_for_new_groups() {
        let sizes = |count| BTreeMap::from([(Str::from("billing"), count)]);
        assert!(rest_ms(1_000, &sizes(12)) < CHECK_MS);
        assert_eq!(rest_ms(200, &sizes(100_000)), 20_000);
    }
}
