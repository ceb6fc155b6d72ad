//! Asks the brokers of this cluster about their part of a link, and has them apply changes.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{BoxFuture, join_all};
use metadata::Image;
use metadata::links::{GroupStep, Subject};
use protocol::ottla_apply_link_request::{AppliedGroup, AppliedOffset, AppliedPartition};
use protocol::ottla_describe_links_response::PartitionReport;
use protocol::ottla_inspect_link_request::InspectedRange;
use protocol::ottla_inspect_link_response::RangeResult;
use protocol::{OttlaApplyLinkRequest, OttlaInspectLinkRequest, Str};
use types::{BrokerId, ErrorCode, Offset, TopicPartition};

use super::groups::SourceGroup;
use crate::site::Site;

/// The most partitions or groups in one request.
const ITEMS_MAX: usize = 100;

/// What the brokers that have responded say.
#[derive(Default)]
pub(super) struct Survey {
    pub partitions: BTreeMap<TopicPartition, PartitionReport>,
    pub waiting_groups: BTreeSet<Str>,
}

impl Survey {
    /// Whether a copy has an open transaction.
    pub fn has_open(&self) -> bool {
        self.partitions.values().any(|it| !it.open.is_empty())
    }
}

pub(super) async fn survey(site: &Site) -> Survey {
    let (image, mut survey) = (site.host.image(), Survey::default());
    let asked = Vec::from_iter(
        image
            .brokers()
            .filter(|it| !it.fenced)
            .map(|it| site.host.report_of(it.id)),
    );
    let links = join_all(asked)
        .await
        .into_iter()
        .flatten()
        .flat_map(|it| it.links);
    for link in links.filter(|it| it.link_id == site.link) {
        survey.waiting_groups.extend(link.waiting_groups);
        for report in link.partitions {
            let id = TopicPartition::new(report.topic_id, report.partition);
            if survey
                .partitions
                .get(&id)
                .is_none_or(|it| it.leader_epoch < report.leader_epoch)
            {
                survey.partitions.insert(id, report);
            }
        }
    }
    survey
}

/// Moves the starts of partitions. With -1, it checks that they have never had a record.
pub(super) async fn apply_to_partitions(
    site: &Site,
    starts: Vec<(TopicPartition, i64)>,
) -> Vec<ErrorCode> {
    let image = site.host.image();
    let items = starts.into_iter().map(|(id, log_start)| {
        let item = AppliedPartition {
            topic_id: id.topic_id,
            partition: id.partition.0,
            log_start,
        };
        (leader(&image, id), item)
    });
    let ask = |broker, partitions| -> BoxFuture<'_, _> {
        let request = OttlaApplyLinkRequest {
            link_id: site.link,
            partitions,
            ..Default::default()
        };
        Box::pin(async move { Some(site.host.apply_on(broker, request).await?.partition_errors) })
    };
    codes(by_broker(items.collect(), ask).await)
}

/// A group, whether it is a share group, and the offsets for a step.
pub(super) type Step = (Str, bool, Vec<AppliedOffset>);

pub(super) async fn apply_to_groups(
    site: &Site,
    step: GroupStep,
    groups: Vec<Step>,
) -> Vec<ErrorCode> {
    let names = Vec::from_iter(groups.iter().map(|it| it.0.clone()));
    let coordinators = coordinators(site, &names).await;
    let items = groups
        .into_iter()
        .map(|(group_id, is_share, offsets)| AppliedGroup {
            group_id,
            step: step as i8,
            is_share,
            offsets,
        });
    let items = Vec::from_iter(coordinators.into_iter().zip(items));
    let ask = |broker, groups| -> BoxFuture<'_, _> {
        let request = OttlaApplyLinkRequest {
            link_id: site.link,
            groups,
            ..Default::default()
        };
        Box::pin(async move { Some(site.host.apply_on(broker, request).await?.group_errors) })
    };
    codes(by_broker(items, ask).await)
}

/// These groups as this cluster has them. One is missing if its coordinator cannot tell.
pub(crate) async fn describe_groups(site: &Site, names: &[Str]) -> BTreeMap<Str, SourceGroup> {
    let items = Vec::from_iter(
        coordinators(site, names)
            .await
            .into_iter()
            .zip(names.iter().cloned()),
    );
    let ask = |broker, groups| -> BoxFuture<'_, _> {
        let request = OttlaInspectLinkRequest {
            link_id: site.link,
            subject: Subject::Groups as i8,
            groups,
            ..Default::default()
        };
        Box::pin(async move { Some(site.host.clone().inspect_on(broker, request).await?.groups) })
    };
    let results = by_broker(items, ask).await;
    let groups = names.iter().zip(results).filter_map(|(name, result)| {
        let result = result.filter(|it| it.error_code == 0)?;
        let offsets = (result.offsets.into_iter()).map(|it| {
            (
                client::TopicPartition::new(it.topic, it.partition),
                (Offset(it.offset), it.metadata),
            )
        });
        let group = SourceGroup {
            has_members: result.has_members,
            is_share: result.is_share,
            offsets: offsets.collect(),
            ..Default::default()
        };
        Some((name.clone(), group))
    });
    groups.collect()
}

/// The commits in these ranges of copies.
pub(super) async fn find_commits(
    site: &Site,
    ranges: &[(TopicPartition, i64, i64)],
) -> Vec<Option<RangeResult>> {
    let image = site.host.image();
    let items = Vec::from_iter(ranges.iter().map(|&(id, from, to)| {
        (
            leader(&image, id),
            InspectedRange {
                topic_id: id.topic_id,
                partition: id.partition.0,
                from,
                to,
            },
        )
    }));
    let ask = |broker, ranges| -> BoxFuture<'_, _> {
        let request = OttlaInspectLinkRequest {
            link_id: site.link,
            subject: Subject::Commits as i8,
            ranges,
            ..Default::default()
        };
        Box::pin(async move { Some(site.host.clone().inspect_on(broker, request).await?.ranges) })
    };
    by_broker(items, ask).await
}

async fn coordinators(site: &Site, groups: &[Str]) -> Vec<BrokerId> {
    let mut found = Vec::new();
    for group in groups {
        match site.host.coordinator(group.clone()).await {
            Ok(id) => found.push(leader(&site.host.image(), id)),
            Err(_) => break,
        }
    }
    found.resize(groups.len(), BrokerId::NONE);
    found
}

fn codes(results: Vec<Option<i16>>) -> Vec<ErrorCode> {
    let code = |it: Option<i16>| it.map_or(ErrorCode::REQUEST_TIMED_OUT, ErrorCode);
    results.into_iter().map(code).collect()
}

fn leader(image: &Image, id: TopicPartition) -> BrokerId {
    image
        .registration(id)
        .map_or(BrokerId::NONE, |it| it.leader)
}

/// Asks each broker about its items. Returns the results in the order of the items.
async fn by_broker<'a, T: Clone, R>(
    items: Vec<(BrokerId, T)>,
    ask: impl Fn(BrokerId, Vec<T>) -> BoxFuture<'a, Option<Vec<R>>>,
) -> Vec<Option<R>> {
    let mut places: BTreeMap<BrokerId, Vec<usize>> = BTreeMap::new();
    for (place, (broker, _)) in items.iter().enumerate() {
        places.entry(*broker).or_default().push(place);
    }
    let mut results = Vec::from_iter(items.iter().map(|_| None));
    for (broker, places) in places {
        for places in places.chunks(ITEMS_MAX) {
            let chunk = Vec::from_iter(places.iter().map(|it| items[*it].1.clone()));
            let Some(answers) = ask(broker, chunk).await else {
                break;
            };
            for (place, answer) in places.iter().zip(answers) {
                results[*place] = Some(answer);
            }
        }
    }
    results
}
