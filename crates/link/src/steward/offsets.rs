//! Follows the offsets of the held groups, and the starts of the logs.
//!
//! An offset says that the records before it have been processed, and the results are in other partitions. So it
//! counts here only when all copies have what their sources had after it was read. Then a failover makes a
//! group repeat work, and never skip any. A log start can say the same, because Kafka Streams deletes what it has read.

use std::collections::{BTreeMap, BTreeSet};

use client::Metadata;
use metadata::Image;
use metadata::links::{GroupStep, ItemKind, Link, Linked};
use protocol::Str;
use protocol::ottla_apply_link_request::AppliedOffset;
use types::{ErrorCode, Mono, Offset, TopicPartition};

use super::ends::{Ends, Found};
use super::groups::{Offsets, SourceGroup};
use super::survey::{Survey, apply_to_groups, apply_to_partitions, describe_groups};
use crate::site::{Site, some};

/// Offsets that have waited so long for a copy get a warning.
const LATE_MS: i64 = 60_000;

/// What the source had, read in this order.
pub(super) struct Snapshot {
    pub at: Mono,
    pub starts: Found,
    pub groups: BTreeMap<Str, SourceGroup>,
    pub ends: Ends,
    pub has_all_groups: bool,
    /// Where the copies ended when they had reached `ends`. The recovery point must pass these offsets.
    pub reached: Option<BTreeMap<TopicPartition, i64>>,
}

/// The partitions in which each held group has an offset here.
pub(super) type Committed = BTreeMap<Str, BTreeSet<client::TopicPartition>>;

/// Removes the offsets of other topics, also of those that have only the name of a copy.
pub(super) fn keep_linked(offsets: &mut Offsets, source: &Metadata, image: &Image, link: &Link) {
    offsets.retain(|at, _| {
        let linked = image
            .topic(&at.topic)
            .and_then(|it| image.links().topic(it.id));
        let source_id = source.topic(&at.topic).map(|it| it.id);
        linked.is_some_and(|it| it.link == link.id && Some(it.source_id) == source_id)
    });
}

pub(crate) fn find<'a>(
    image: &'a Image,
    at: &client::TopicPartition,
) -> Option<(TopicPartition, &'a Linked)> {
    let topic = image.topic(&at.topic)?;
    Some((
        topic.id_of(at.partition),
        topic.partition(at.partition)?.linked.as_deref()?,
    ))
}

/// The offsets as a coordinator takes them. None is after `limit`, or after the end of a switched copy.
pub(super) fn to_apply(
    image: &Image,
    offsets: &Offsets,
    limit: impl Fn(TopicPartition, &Linked) -> i64,
) -> Vec<AppliedOffset> {
    let applied = offsets.iter().filter_map(|(at, (offset, metadata))| {
        let (id, linked) = find(image, at)?;
        let end = linked
            .progress
            .end
            .filter(|_| linked.topic.phase.is_switched());
        Some(AppliedOffset {
            topic_id: id.topic_id,
            partition: id.partition.0,
            offset: offset
                .0
                .min(limit(id, linked))
                .min(end.map_or(i64::MAX, |it| it.0)),
            metadata: metadata.clone(),
        })
    });
    applied.collect()
}

/// Applies a step to the groups that may take it. Returns those that have refused it.
async fn apply(
    site: &Site,
    (image, link): (&Image, &Link),
    step: GroupStep,
    groups: &BTreeMap<Str, SourceGroup>,
    limit: impl Fn(TopicPartition, &Linked) -> i64,
) -> Vec<(Str, ErrorCode)> {
    let takes_it = |name: &Str| {
        let item = image.links().item(ItemKind::Group, name);
        item.is_some_and(|(owner, state)| owner == link.id && step.is_allowed_in(state))
    };
    let groups = groups
        .iter()
        .filter(|(name, it)| !it.offsets.is_empty() && takes_it(name));
    let groups = Vec::from_iter(groups.map(|(name, it)| {
        (
            name.clone(),
            it.is_share,
            to_apply(image, &it.offsets, &limit),
        )
    }));
    let names = Vec::from_iter(groups.iter().map(|it| it.0.clone()));
    let results = names
        .into_iter()
        .zip(apply_to_groups(site, step, groups).await);
    results.filter(|(_, error)| !error.is_none()).collect()
}

/// Until a group has offsets that count, it stands at the starts of the copies. Without any, a failover would
/// leave it to `auto.offset.reset`.
pub(super) async fn begin(
    site: &Site,
    image: &Image,
    link: &Link,
    survey: &Survey,
    groups: &BTreeMap<Str, SourceGroup>,
) {
    let start = |id, _: &Linked| {
        survey
            .partitions
            .get(&id)
            .map_or(0, |it| it.log_start.max(0))
    };
    apply(site, (image, link), GroupStep::Begin, groups, start).await;
}

/// A topic can be linked after its group has moved. Returns whether all moved groups have their offsets in the copies.
pub(super) async fn complete(
    site: &Site,
    image: &Image,
    link: &Link,
    groups: &BTreeMap<Str, SourceGroup>,
) -> bool {
    let is_copy = |at: &_| find(image, at).is_some_and(|(_, it)| !it.topic.phase.is_switched());
    let ended =
        (groups.iter()).filter(|(name, it)| !it.has_members && !image.links().holds_group(name));
    let ended = BTreeMap::from_iter(ended.map(|(name, group)| {
        let mut group = group.clone();
        group.offsets.retain(|at, _| is_copy(at));
        (name.clone(), group)
    }));
    let refused = apply(site, (image, link), GroupStep::Complete, &ended, |_, _| {
        i64::MAX
    })
    .await;
    refused.is_empty()
}

impl Snapshot {
    /// Whether the copies have reached it, or never can.
    pub fn is_over(
        &mut self,
        site: &Site,
        applied_at: &Mono,
        image: &Image,
        survey: &Survey,
        warnings: &mut Vec<String>,
    ) -> bool {
        let late = Vec::from_iter(self.ends.unreached(image, survey));
        if self.reached.is_none() && late.is_empty() {
            self.reached = Some(
                survey
                    .partitions
                    .iter()
                    .map(|(id, it)| (*id, it.end))
                    .collect(),
            );
        }
        if self.reached.is_some() {
            return self.is_settled(image, survey);
        }
        if site.ms_since(*applied_at) > LATE_MS && !self.groups.is_empty() {
            warnings.push(format!(
                "the offsets of groups wait until {} has caught up; if a transaction stays open there, the link's user needs Describe on its transactional id, to go on beside it",
                some(&late)
            ));
        }
        self.ends.is_futile(site, image, survey)
    }

    /// Whether no failover can discard the results.
    fn is_settled(&self, image: &Image, survey: &Survey) -> bool {
        self.reached.iter().flatten().all(|(id, end)| {
            let settled = image.settled_end(*id).map(|it| it.0);
            !(image.registration(*id).and_then(|it| it.copy())).is_some_and(Ends::awaits)
                || settled >= Some(*end)
                || (survey.partitions.get(id))
                    .is_some_and(|it| it.end >= 0 && it.last_commit < settled.unwrap_or(0))
        })
    }

    /// The groups, with -1 for each offset that the source has deleted.
    async fn with_deletions(
        &self,
        site: &Site,
        image: &Image,
        committed: &mut Committed,
    ) -> BTreeMap<Str, SourceGroup> {
        committed
            .retain(|name, _| self.groups.contains_key(name) && image.links().holds_group(name));
        let unknown = self
            .groups
            .keys()
            .filter(|it| image.links().holds_group(it) && !committed.contains_key(*it));
        let unknown = Vec::from_iter(unknown.cloned());
        let described = describe_groups(site, &unknown).await.into_iter();
        committed.extend(described.map(|(name, it)| (name, it.offsets.into_keys().collect())));
        let mut groups = self.groups.clone();
        for (name, group) in &mut groups {
            let Some(known) = committed.get_mut(name) else {
                continue;
            };
            let present = BTreeSet::from_iter(group.offsets.keys().cloned());
            // The deletion of a topic takes its offsets along, but the copy keeps them.
            let is_copied = |at: &&client::TopicPartition| {
                self.ends.offsets.get(*at).is_some_and(Option::is_some)
            };
            let deleted = known.difference(&present).filter(is_copied);
            group
                .offsets
                .extend(deleted.map(|at| (at.clone(), (Offset(-1), Str::new()))));
            *known = present;
        }
        groups
    }

    /// Returns whether all groups have their offsets.
    pub async fn apply(
        &self,
        site: &Site,
        (image, link): (&Image, &Link),
        survey: &Survey,
        committed: &mut Committed,
        warnings: &mut Vec<String>,
    ) -> bool {
        if link.has_failed_over || self.reached.is_none() {
            return false;
        }
        let groups = self.with_deletions(site, image, committed).await;
        tracing::debug!(offsets = ?Vec::from_iter(groups.iter().map(|(name, it)| (name, &it.offsets))), "groups follow their source");
        let limit = |id, linked: &Linked| match linked.progress.stopped.is_empty()
            || linked.topic.phase.is_switched()
        {
            true => i64::MAX,
            false => survey
                .partitions
                .get(&id)
                .map_or(0, |it| it.stable_end.max(0)),
        };
        let refused = apply(site, (image, link), GroupStep::Follow, &groups, limit).await;
        refused
            .iter()
            .for_each(|(name, _)| drop(committed.remove(name)));
        let lasting = refused
            .iter()
            .filter(|(_, it)| !it.is_retriable() && *it != ErrorCode::INVALID_UPDATE_VERSION);
        warnings.extend(lasting.map(|(group, error)| {
            format!("this cluster refuses the offsets of the group {group} ({error})")
        }));
        if !refused.is_empty() || !self.has_all_groups {
            return false;
        }
        let starts = self.starts.iter().filter_map(|(at, start)| {
            let (id, _) = find(image, at)?;
            let (report, start) = (survey.partitions.get(&id)?, (*start)?.0);
            (report.log_start < start && start <= report.end).then_some((id, start))
        });
        if !link.definition.has_own_retention() {
            apply_to_partitions(site, starts.collect()).await;
        }
        true
    }
}
