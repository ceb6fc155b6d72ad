//! Follows the offsets of the held groups, and the starts of the logs.
//!
//! An offset says that the records before it have been processed, and the results are in other partitions. So it
//! counts here only when all copies have what their sources had after it was read. Then a failover makes a
//! group repeat work, and never skip any. A log start can say the same, because Kafka Streams deletes what it has read.

use std::collections::BTreeMap;

use client::{Isolation, Metadata, OffsetSpec};
use metadata::Image;
use metadata::links::{GroupStep, ItemKind, Link, Linked};
use protocol::Str;
use protocol::ottla_apply_link_request::AppliedOffset;
use types::{ErrorCode, Mono, Offset, TopicPartition, mutant};

use super::groups::{Offsets, SourceGroup};
use super::survey::{Survey, apply_to_groups, apply_to_partitions};
use crate::site::{Site, some};
use crate::source::Client;

/// How long the leaders at the source may take.
const LIST_MS: i64 = 2_000;
/// Offsets that have waited so long for a copy get a warning.
const LATE_MS: i64 = 60_000;

/// `None` if the leader at the source has not responded.
type Found = BTreeMap<client::TopicPartition, Option<Offset>>;

/// What the source had, read in this order.
pub(super) struct Snapshot {
    pub at: Mono,
    starts: Found,
    groups: BTreeMap<Str, SourceGroup>,
    ends: Found,
    has_all_groups: bool,
}

pub(super) async fn read_starts(client: &mut Client, image: &Image, link: &Link) -> Found {
    list(client, image, link, OffsetSpec::Earliest).await
}

pub(super) async fn read_ends(client: &mut Client, image: &Image, link: &Link) -> Found {
    list(client, image, link, OffsetSpec::Latest).await
}

/// An offset of each partition that is still copied, or is going to be.
async fn list(client: &mut Client, image: &Image, link: &Link, spec: OffsetSpec) -> Found {
    let (cluster, mut places) = (client.cluster(), BTreeMap::new());
    for (copy, linked) in image
        .topics_of_link(link.id)
        .filter(|(_, it)| !it.phase.is_switched())
    {
        let original = cluster
            .metadata()
            .topic(&copy.name)
            .filter(|it| it.id == linked.source_id);
        let indexes = original.into_iter().flat_map(|it| it.partitions.keys());
        places
            .extend(indexes.map(|it| (client::TopicPartition::new(copy.name.clone(), *it), spec)));
    }
    let deadline = cluster.now().after_ms(LIST_MS);
    let found = cluster
        .list_offsets(places, Isolation::ReadUncommitted, deadline)
        .await;
    found
        .into_iter()
        .map(|(at, it)| (at, it.ok().and_then(|it| it.offset)))
        .collect()
}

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

pub(super) fn find<'a>(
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
    let groups = Vec::from_iter(
        groups.map(|(name, it)| (name.clone(), to_apply(image, &it.offsets, &limit))),
    );
    let names = Vec::from_iter(groups.iter().map(|(name, _)| name.clone()));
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
    pub fn new(
        at: Mono,
        starts: Found,
        groups: BTreeMap<Str, SourceGroup>,
        ends: Found,
        has_all_groups: bool,
    ) -> Snapshot {
        Snapshot {
            at,
            starts,
            groups,
            ends,
            has_all_groups,
        }
    }

    /// The partitions that are still expected to reach their ends. One that has stopped would freeze all groups.
    fn awaited<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (&'a client::TopicPartition, Option<Offset>)> {
        let is_awaited = |at: &client::TopicPartition| match find(image, at) {
            Some((_, it)) => it.progress.stopped.is_empty() && !it.topic.phase.is_switched(),
            None => image.topic(&at.topic).is_some(),
        };
        self.ends
            .iter()
            .filter(move |(at, _)| is_awaited(at))
            .map(|(at, end)| (at, *end))
    }

    /// Whether the copies have reached it, or never can.
    pub fn is_over(
        &self,
        site: &Site,
        image: &Image,
        survey: &Survey,
        warnings: &mut Vec<String>,
    ) -> bool {
        let late = Vec::from_iter(self.unreached(image, survey));
        if site.ms_since(self.at) > LATE_MS && !late.is_empty() && !self.groups.is_empty() {
            warnings.push(format!("the offsets of groups wait until {} has caught up, and has no older transaction open", some(&late)));
        }
        // A source that has lost records, or a topic, never sends what this snapshot waits for.
        let is_lost = |at: &&client::TopicPartition| {
            let report = find(image, at).and_then(|(id, _)| survey.partitions.get(&id));
            let has_less = |end: Offset| {
                report.is_some_and(|it| {
                    (0..end.0).contains(&it.source_end) && site.ms_since(self.at) > LIST_MS
                })
            };
            self.ends[*at].is_none_or(has_less) || report.is_some_and(|it| !it.problem.is_empty())
        };
        late.is_empty() || late.iter().any(is_lost)
    }

    fn unreached<'a>(
        &'a self,
        image: &'a Image,
        survey: &'a Survey,
    ) -> impl Iterator<Item = &'a client::TopicPartition> {
        let unreached = self.awaited(image).filter(|(at, end)| {
            let report = find(image, at).and_then(|(id, _)| survey.partitions.get(&id));
            report
                .zip(*end)
                .is_none_or(|(report, end)| report.stable_end < end.0)
        });
        unreached
            .map(|(at, _)| at)
            .filter(|_| !mutant!("link-applies-offsets-before-the-results"))
    }

    /// Returns whether all groups have their offsets.
    pub async fn apply(
        &self,
        site: &Site,
        image: &Image,
        link: &Link,
        survey: &Survey,
        warnings: &mut Vec<String>,
    ) -> bool {
        if link.has_failed_over || self.unreached(image, survey).next().is_some() {
            return false;
        }
        let limit = |id, linked: &Linked| match linked.progress.stopped.is_empty()
            || linked.topic.phase.is_switched()
        {
            true => i64::MAX,
            false => survey
                .partitions
                .get(&id)
                .map_or(0, |it| it.stable_end.max(0)),
        };
        let refused = apply(site, (image, link), GroupStep::Follow, &self.groups, limit).await;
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
