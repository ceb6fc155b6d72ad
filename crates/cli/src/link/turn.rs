//! Plans how one cluster becomes the copy of another, from which a link has taken its topics.

use std::collections::{BTreeMap, BTreeSet};

use admin::exit::Failure;
use anyhow::Result;
use client::admin::{ConfigChange, Resource, TopicRef};
use client::{Isolation, OffsetSpec, Topic, TopicPartition};
use metadata::links::{Action, Definition, ItemKind, ListedLink, SEALED_BY};
use protocol::ottla_alter_link_request::ReversedTopic;
use protocol::{OttlaAlterLinkRequest, Str};

use super::tail::{self, Ranges};
use super::{Session, request};

/// So many offsets before the switch must have the same records in both clusters. A restore can have replaced them.
const COMPARED_OFFSETS: i64 = 100;

/// What the cluster that is to get copies gives up.
#[derive(Default)]
pub(super) struct Loss {
    /// The old records of the deleted topics that the other cluster lacks.
    pub heads: Ranges,
    /// From the first record that may be missing in the other cluster, to the end.
    pub tails: Ranges,
    /// The part of those that both clusters have, unless a failover has aborted it.
    pub common: Ranges,
    /// These have the same history in both clusters, but cannot be cut back.
    pub whole: Vec<Topic>,
    /// The other cluster has deleted these, or has other records under their names.
    pub replaced: Vec<Topic>,
}

impl Loss {
    /// The most records that each topic loses.
    pub fn offsets(&self) -> BTreeMap<&Str, i64> {
        let mut counts = BTreeMap::new();
        for (at, range) in self
            .heads
            .iter()
            .chain(&self.tails)
            .filter(|it| !it.1.is_empty())
        {
            *counts.entry(&at.topic).or_default() += range.end - range.start;
        }
        counts
    }
}

/// The logs of some topics.
async fn logs(session: &mut Session<'_>, topics: &[Topic]) -> Result<Ranges, Failure> {
    let mut logs = Ranges::new();
    for spec in [OffsetSpec::Earliest, OffsetSpec::Latest] {
        let places = topics.iter().flat_map(|topic| {
            topic
                .partitions
                .keys()
                .map(|it| (TopicPartition::new(topic.name.clone(), *it), spec))
        });
        let listing = session
            .admin
            .list_offsets(places.collect(), Isolation::ReadUncommitted);
        for (at, found) in session.deadline.suspended(listing).await {
            let found =
                found.map_err(|error| Failure::client(&format!("describing {at}"), &error))?;
            let offset = found.offset.map_or(0, |it| it.0);
            logs.entry(at).or_insert(offset..offset).end = offset;
        }
    }
    Ok(logs)
}

/// The order with which `to` begins to copy what `link` has brought from there to `from`.
pub(super) async fn plan(
    from: &mut Session<'_>,
    to: &mut Session<'_>,
    link: &ListedLink,
    name: &str,
    definition: &Definition,
) -> Result<(OttlaAlterLinkRequest, Loss)> {
    let (deadline, selection, mut loss) = (from.deadline, definition.topics(), Loss::default());
    let is_linked = |it: &Topic| {
        !it.internal && (link.topics.contains_key(&it.name) || selection.has(&it.name))
    };
    let mut sources = deadline.suspended(admin::topic::list(from.admin)).await?;
    let mut topics = deadline.suspended(admin::topic::list(to.admin)).await?;
    sources.retain(is_linked);
    topics.retain(is_linked);
    let (source_logs, own_logs) = (logs(from, &sources).await?, logs(to, &topics).await?);
    let resources = Vec::from_iter(topics.iter().map(|it| Resource::topic(it.name.clone())));
    let described = deadline
        .suspended(to.admin.describe_configs(&resources, None, false, false))
        .await;
    let failed = |error: client::Error| Failure::client("describing topics", &error);
    let mut settings = BTreeMap::new();
    for (resource, entries) in described.map_err(failed)? {
        settings.insert(resource.name, entries.map_err(failed)?);
    }
    let progress = |at: &TopicPartition| link.topics.get(&at.topic)?.partitions.get(&at.partition);
    let switch_of = |at: &TopicPartition| progress(at).and_then(|it| it.end).map_or(0, |it| it.0);
    let seams = own_logs.iter().filter_map(|(at, own)| {
        let (source, end) = (source_logs.get(at)?, switch_of(at).min(own.end));
        Some((
            at.clone(),
            (end - COMPARED_OFFSETS).max(own.start).max(source.start)..end,
        ))
    });
    let diverged = deadline
        .suspended(tail::diverged(from.admin, to.admin, seams.collect()))
        .await?;
    let mut order = OttlaAlterLinkRequest {
        settings: definition.to_settings(),
        items: link.groups.keys().cloned().collect(),
        users: link.items_of(ItemKind::User).cloned().collect(),
        ..request(Action::Reverse, name, &[])
    };
    let sources = BTreeMap::from_iter(sources.iter().map(|it| (&it.name, it)));
    let switched = BTreeSet::from_iter(link.items_of(ItemKind::Topic));
    for topic in topics {
        let partitions = Vec::from_iter(
            topic
                .partitions
                .keys()
                .map(|it| TopicPartition::new(topic.name.clone(), *it)),
        );
        let listed = (link.topics.get(&topic.name))
            .filter(|it| it.linked.source_id == topic.id && !diverged.contains(&topic.name));
        let (source, listed) = match (sources.get(&topic.name), listed) {
            (Some(source), Some(listed)) => (source, listed),
            // The link has never seen it. It stays, and gets a copy in the end.
            (None, _) if !switched.contains(&topic.name) => continue,
            _ => {
                loss.tails.extend(
                    partitions
                        .into_iter()
                        .map(|at| (at.clone(), own_logs[&at].clone())),
                );
                loss.replaced.push(topic);
                continue;
            }
        };
        let has = |key: &str, word: &str| {
            settings[&topic.name]
                .iter()
                .any(|it| it.name == key && it.value.as_ref().is_some_and(|it| it.contains(word)))
        };
        // Later records can have replaced earlier ones in a compacted topic, and a bucket gives none back.
        let must_keep_tail =
            has("cleanup.policy", "compact") || has("remote.storage.enable", "true");
        let (mut can_cut, mut heads) = (!has("diskless.enable", "true"), Ranges::new());
        for at in &partitions {
            let (own, end) = (&own_logs[at], switch_of(at));
            let first = progress(at)
                .and_then(|it| it.stable_end)
                .map_or(end, |it| it.0);
            let source_start = source_logs.get(at).map_or(i64::MAX, |it| it.start);
            can_cut &= source_start <= end
                && (own.start..=own.end).contains(&end)
                && !(must_keep_tail && own.end > end);
            heads.insert(at.clone(), own.start..source_start.min(first).min(own.end));
            loss.tails.insert(at.clone(), first.max(own.start)..own.end);
            loss.common.insert(at.clone(), first.max(source_start)..end);
        }
        if !can_cut {
            loss.heads.append(&mut heads);
            loss.whole.push(topic);
            continue;
        }
        let current_at = listed
            .partitions
            .values()
            .filter_map(|it| it.current_at)
            .min();
        order.reversed.push(ReversedTopic {
            topic_id: topic.id,
            source_topic_id: source.id,
            source_epoch: source
                .partitions
                .values()
                .map(|it| it.leader_epoch)
                .fold(0, i32::max),
            current_at_ms: current_at.map_or(0, |it| it.0),
            ends: partitions.iter().map(switch_of).collect(),
        });
    }
    Ok((order, loss))
}

/// Keeps producers away from topics that have no lockout, so that no record comes after the saved ones.
pub(super) async fn seal(
    session: &mut Session<'_>,
    topics: &[Topic],
    link: &ListedLink,
) -> Result<(), Failure> {
    let failed = |error: client::Error| Failure::client("sealing a topic that is replaced", &error);
    let change = vec![(SEALED_BY.to_owned(), ConfigChange::Append(link.link.seal()))];
    let changes = Vec::from_iter(
        topics
            .iter()
            .map(|it| (Resource::topic(it.name.clone()), change.clone())),
    );
    let results = session
        .deadline
        .suspended(session.admin.alter_configs(&changes, false))
        .await;
    results
        .map_err(failed)?
        .into_iter()
        .try_for_each(|it| it.1.map_err(failed))
}

pub(super) async fn delete(session: &mut Session<'_>, topics: &[Topic]) -> Result<(), Failure> {
    let failed =
        |error: client::Error| Failure::client("deleting a topic that is copied whole", &error);
    let ids = Vec::from_iter(topics.iter().map(|it| TopicRef::Id(it.id)));
    if ids.is_empty() {
        return Ok(());
    }
    let results = session
        .deadline
        .suspended(session.admin.delete_topics(&ids))
        .await;
    results
        .map_err(failed)?
        .into_iter()
        .try_for_each(|it| it.1.map_err(failed))
}
