//! Asks the brokers of this cluster about their part of a link, and has them apply changes.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use metadata::Image;
use metadata::links::GroupStep;
use protocol::ottla_apply_link_request::{AppliedGroup, AppliedOffset, AppliedPartition};
use protocol::ottla_describe_links_response::PartitionReport;
use protocol::{OttlaApplyLinkRequest, OttlaApplyLinkResponse, Str};
use types::{BrokerId, ErrorCode, PartitionIndex, TopicPartition};

use crate::site::Site;

/// The most partitions or groups in one request.
const ITEMS_MAX: usize = 100;

/// What the brokers that have responded say.
#[derive(Default)]
pub(super) struct Survey {
    pub partitions: BTreeMap<TopicPartition, PartitionReport>,
    pub waiting_groups: BTreeSet<Str>,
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
            let id = TopicPartition {
                topic_id: report.topic_id,
                partition: PartitionIndex(report.partition),
            };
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
    apply(
        site,
        items.collect(),
        |request, it| request.partitions = it,
        |it| it.partition_errors,
    )
    .await
}

pub(super) async fn apply_to_groups(
    site: &Site,
    step: GroupStep,
    groups: Vec<(Str, Vec<AppliedOffset>)>,
) -> Vec<ErrorCode> {
    let (mut items, mut has_topic) = (Vec::new(), true);
    for (group_id, offsets) in groups {
        let mut coordinator = BrokerId::NONE;
        if has_topic {
            let found = site.host.coordinator(group_id.clone()).await;
            has_topic = found.is_ok();
            coordinator = found.map_or(coordinator, |id| leader(&site.host.image(), id));
        }
        let step = step as i8;
        items.push((
            coordinator,
            AppliedGroup {
                group_id,
                step,
                offsets,
            },
        ));
    }
    apply(
        site,
        items,
        |request, it| request.groups = it,
        |it| it.group_errors,
    )
    .await
}

fn leader(image: &Image, id: TopicPartition) -> BrokerId {
    image
        .registration(id)
        .map_or(BrokerId::NONE, |it| it.leader)
}

/// Returns an error code for each item, in their order.
async fn apply<T: Clone + Sync>(
    site: &Site,
    items: Vec<(BrokerId, T)>,
    fill: fn(&mut OttlaApplyLinkRequest, Vec<T>),
    errors: fn(OttlaApplyLinkResponse) -> Vec<i16>,
) -> Vec<ErrorCode> {
    let mut places: BTreeMap<BrokerId, Vec<usize>> = BTreeMap::new();
    for (place, (broker, _)) in items.iter().enumerate() {
        places.entry(*broker).or_default().push(place);
    }
    let mut results = vec![ErrorCode::REQUEST_TIMED_OUT; items.len()];
    for (broker, places) in places {
        for places in places.chunks(ITEMS_MAX) {
            let mut request = OttlaApplyLinkRequest {
                link_id: site.link,
                ..Default::default()
            };
            fill(
                &mut request,
                places.iter().map(|it| items[*it].1.clone()).collect(),
            );
            let Some(response) = site.host.apply_on(broker, request).await else {
                break;
            };
            for (place, code) in places.iter().zip(errors(response)) {
                results[*place] = ErrorCode(code);
            }
        }
    }
    results
}
