//! Finds the share partitions of the partitions that a broker leads. Any share coordinator can have some.
//!
//! The question is ReadShareGroupStateSummary with the tagged field `OttlaCoordinators`, one for each broker.

use std::collections::BTreeMap;

use env::Env;
use flow::wait::within;
use futures_util::future::join_all;
use metadata::Image;
use metadata::names::SHARE_STATE_TOPIC;
use peers::Peers;
use protocol::read_share_group_state_summary_response::OttlaSharePartition;
use protocol::{ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse};
use share::ShareKey;
use share::coordinator::{List, Listed, ShareCoordinator};
use types::{BrokerId, LeaderEpoch, NextOffset, Offset, TopicPartition};

use crate::coordinators::{Coordinators, Origin};

/// How long a coordinator has for its answer. A broker has twice as long.
pub(super) const ANSWER_MS: i64 = 1_000;

pub(super) struct Listing {
    pub all: Vec<Listed>,
    /// Whether each coordinator has answered.
    pub is_complete: bool,
}

pub(super) async fn ask_all<E: Env>(
    coordinators: &Coordinators<E>,
    peers: &Peers<E>,
    image: &Image,
) -> Listing {
    let mut by_broker = BTreeMap::<BrokerId, Vec<i32>>::new();
    if let Some(topic) = image.topic(SHARE_STATE_TOPIC) {
        for (index, it) in topic.partitions.iter() {
            by_broker.entry(it.leader).or_default().push(*index);
        }
    }
    let asked = by_broker
        .into_iter()
        .map(|(broker, ottla_coordinators)| async move {
            let request = ReadShareGroupStateSummaryRequest {
                ottla_coordinators,
                ottla_leader: image.node_id().0,
                ottla_metadata_offset: image.position().0.0,
                ..Default::default()
            };
            if broker == image.node_id() {
                return Some(answer(coordinators, request).await);
            }
            let listener = coordinators.cluster.config.inter_broker_listener();
            let endpoint = image.broker(broker)?.endpoint(listener)?;
            let address = (endpoint.host.to_string(), endpoint.port);
            let call = peers.call(&address, &request, ANSWER_MS);
            within(&coordinators.env, 2 * ANSWER_MS, call).await?.ok()
        });
    let asked = Vec::from_iter(asked);
    let responses = join_all(asked).await;
    let is_complete =
        (responses.iter()).all(|it| it.as_ref().is_some_and(|it| it.ottla_is_complete));
    let rows = responses
        .into_iter()
        .flatten()
        .flat_map(|it| it.ottla_share_partitions);
    let listed = |row: OttlaSharePartition| Listed {
        key: ShareKey {
            group_id: row.group_id.detached(),
            partition: TopicPartition::new(row.topic_id, row.partition),
        },
        state_epoch: row.state_epoch,
        start_offset: Offset(row.start_offset),
        written_epoch: LeaderEpoch(row.written_epoch),
    };
    let all = rows.map(listed).collect();
    Listing { all, is_complete }
}

/// Asks the coordinators of this node.
pub(crate) async fn answer<E: Env>(
    coordinators: &Coordinators<E>,
    request: ReadShareGroupStateSummaryRequest,
) -> ReadShareGroupStateSummaryResponse {
    let list = List {
        leader: BrokerId(request.ottla_leader),
        metadata_end: NextOffset(request.ottla_metadata_offset),
    };
    let mut led = coordinators.led_partitions(SHARE_STATE_TOPIC);
    led.retain(|it| request.ottla_coordinators.contains(&it.partition.0));
    let mut response = ReadShareGroupStateSummaryResponse {
        ottla_is_complete: led.len() == request.ottla_coordinators.len(),
        ..Default::default()
    };
    let mut asked = Vec::with_capacity(led.len());
    for partition in led {
        let submitted = coordinators.submit::<ShareCoordinator, _>(
            Ok(partition),
            Origin::default(),
            list.clone(),
        );
        asked.push(within(&coordinators.env, ANSWER_MS, submitted.await));
    }
    for answer in join_all(asked).await {
        let Some(Some(Ok(Ok(all)))) = answer else {
            response.ottla_is_complete = false;
            continue;
        };
        let rows = all.into_iter().map(|it| OttlaSharePartition {
            group_id: it.key.group_id,
            topic_id: it.key.partition.topic_id,
            partition: it.key.partition.partition.0,
            state_epoch: it.state_epoch,
            start_offset: it.start_offset.0,
            written_epoch: it.written_epoch.0,
        });
        response.ottla_share_partitions.extend(rows);
    }
    response
}
