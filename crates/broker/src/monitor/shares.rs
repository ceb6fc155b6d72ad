//! How far share groups are. Their coordinator knows their partitions, and the share coordinators the rest.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use env::Env;
use flow::wait::within;
use futures_util::future::join_all;
use group::GroupSample;
use protocol::Str;
use share::coordinator::{NO_START, Summarize};
use share::{Losses, ShareKey};
use types::TopicPartition;

use super::{ANSWER_MS, IDLE_SHARE_GROUPS_MAX};
use crate::context::Context;
use crate::share::state;

/// The records of a topic that a share group has passed, although no member has accepted them.
pub struct GivenUp {
    pub group_id: Str,
    pub topic: Str,
    pub losses: Losses,
}

/// What is missing in the samples of share groups.
pub(super) struct Shares {
    /// By group and partition: how many records after the start offset are finished.
    pub finished: BTreeMap<(Str, TopicPartition), i64>,
    pub given_up: Vec<GivenUp>,
    /// Whether all share coordinators have answered.
    pub is_complete: bool,
    /// How many groups without members were left out.
    pub omitted: usize,
}

/// Gives each share group its start offsets as committed offsets. A topic gets all of them, or none.
pub(super) async fn add_offsets<E: Env>(
    context: &Arc<Context<E>>,
    groups: &mut Vec<GroupSample>,
) -> Shares {
    let omitted = prefer_used(groups);
    let (image, mut asked) = (context.image(), Vec::new());
    for (place, group) in groups.iter().enumerate() {
        for (id, indexes) in &group.share_partitions {
            let Some(topic) = image.topic_by_id(*id) else {
                continue;
            };
            let ask = |index: &i32| {
                let (group_id, partition) = (group.group_id.clone(), topic.id_of(*index));
                let key = ShareKey {
                    group_id,
                    partition,
                };
                async move {
                    let summary = Box::pin(state::ask(&context.coordinators, Summarize { key }));
                    Some((
                        partition,
                        within(&context.env, ANSWER_MS, summary).await?.ok()?,
                    ))
                }
            };
            let (name, summaries) = (topic.name.clone(), join_all(indexes.iter().map(ask)));
            asked.push(async move { (place, name, summaries.await) });
        }
    }
    let (mut finished, mut is_complete) = (BTreeMap::new(), true);
    let mut given_up = Vec::new();
    for (place, topic, summaries) in join_all(asked).await {
        if summaries.iter().any(Option::is_none) {
            is_complete = false;
            continue;
        }
        let (group, mut offsets) = (&mut groups[place], Vec::new());
        let mut losses = Losses::default();
        for (id, summary) in summaries.into_iter().flatten() {
            losses.add(&summary.notes.losses);
            if summary.start_offset != NO_START {
                let count = summary.delivery_complete_count.max(0);
                finished.insert((group.group_id.clone(), id), count.into());
                let past_gap = image.end_of_gap(&topic, id.partition.0, summary.start_offset);
                offsets.push((id.partition.0, past_gap.unwrap_or(summary.start_offset)));
            }
        }
        given_up.push(GivenUp {
            group_id: group.group_id.clone(),
            topic: topic.clone(),
            losses,
        });
        group.offsets.push((topic, offsets));
    }
    Shares {
        finished,
        given_up,
        is_complete,
        omitted,
    }
}

/// Orders the share groups so that the used ones are asked for first. Returns how many it has dropped.
fn prefer_used(groups: &mut Vec<GroupSample>) -> usize {
    let mut shared = Vec::from_iter(groups.extract_if(.., |it| !it.share_partitions.is_empty()));
    shared.sort_by_key(|it| it.idle_since.map(Reverse));
    let wanted = shared.partition_point(|it| it.idle_since.is_none()) + IDLE_SHARE_GROUPS_MAX;
    let omitted = shared.len().saturating_sub(wanted);
    groups.extend(shared.into_iter().take(wanted));
    omitted
}
