//! ListOffsets (key 2): the start and the end of logs, and the first record at or after a
//! timestamp.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use env::Env;
use flow::permit::FairSemaphore;
use flow::wait::within;
use futures_util::stream::{FuturesUnordered, StreamExt};
use protocol::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::{ListOffsetsRequest, ListOffsetsResponse};
use shard::{
    FoundOffset, Isolation, OffsetAnswer, OffsetFound, OffsetQuery, OffsetSpec, ShardMessage,
};
use types::{ErrorCode, LeaderEpoch, TimestampMs, TopicPartition};

use super::ask_owners::{Asked, ask_owners};
use super::{Call, epoch_if_known};
use crate::context::Context;
use crate::guard::{Describe, needs, with_partition};
use crate::net::answer::Reply;

/// How long searches wait for those of other requests. Then the client must try again.
const PATIENCE_MS: i64 = 10_000;

needs!(ListOffsetsRequest: Describe on Topic);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: ListOffsetsRequest) -> Reply {
    let version = call.to.version;
    let image = call.context.image();
    let isolation = if request.isolation_level == 1 {
        Isolation::Committed
    } else {
        Isolation::Uncommitted
    };
    let mut response = ListOffsetsResponse::default();
    let mut places = Vec::new();
    let mut queries = Vec::new();
    // A name can be long, so it is not compared again for each partition.
    let mut counts: BTreeMap<_, BTreeMap<i32, usize>> = BTreeMap::new();
    for topic in &request.topics {
        let counts = counts.entry(&topic.name).or_default();
        for partition in &topic.partitions {
            *counts.entry(partition.partition_index).or_default() += 1;
        }
    }
    for topic in &request.topics {
        let counts = &counts[&topic.name];
        let found = call.access.topic(Describe, &image, &topic.name);
        let mut out = ListOffsetsTopicResponse {
            name: topic.name.clone(),
            ..Default::default()
        };
        let mut answered = BTreeSet::new();
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let is_twice = counts[&index] > 1;
            if is_twice && !answered.insert(index) {
                // A partition that is requested twice gets one answer.
                continue;
            }
            let mut answer = ListOffsetsPartitionResponse {
                partition_index: index,
                timestamp: -1,
                offset: -1,
                leader_epoch: -1,
                ..Default::default()
            };
            let found = with_partition(found, index);
            let spec = spec(partition.timestamp, version);
            if is_twice {
                answer.error_code = ErrorCode::INVALID_REQUEST.0;
            } else if let (Ok(found), Some(spec)) = (found, spec) {
                queries.push(OffsetQuery {
                    index: places.len(),
                    partition: TopicPartition::new(found.id, index),
                    spec,
                    isolation,
                    current_leader_epoch: epoch_if_known(partition.current_leader_epoch),
                    has_waited: false,
                    accepts_stale: request.ottla_accepts_stale,
                });
                places.push((response.topics.len(), out.partitions.len()));
            } else if spec.is_none() {
                answer.error_code = ErrorCode::UNSUPPORTED_VERSION.0;
            } else if let Err(error) = found {
                answer.error_code = error.0;
            }
            out.partitions.push(answer);
        }
        if !out.partitions.is_empty() {
            response.topics.push(out);
        }
    }
    let is_search = |query: &mut OffsetQuery| {
        matches!(query.spec, OffsetSpec::At(_) | OffsetSpec::MaxTimestamp)
    };
    let (tiered, local): (Vec<_>, Vec<_>) =
        (queries.extract_if(.., is_search)).partition(|it| image.head(it.partition).is_some());
    let is_end = |it: &&OffsetQuery| matches!(it.spec, OffsetSpec::Latest) && !it.accepts_stale;
    let ends = queries.iter().filter(is_end);
    let ends = Vec::from_iter(ends.map(|it| (it.partition, places[it.index])));
    let (to, context, client) = (call.to, call.context.clone(), call.peer.addr.ip());
    // The answer must include what earlier answers acknowledge. Other clients ask at once, so that
    // their requests wait for syncs at the same time.
    let early = match call.peer.has_produced {
        true => None,
        false => Some(ask(&context, std::mem::take(&mut queries)).await),
    };
    // A client that does not take its earlier answers must not hold a permit to search.
    Reply::InTurn(Box::pin(async move {
        let asked = match early {
            Some(asked) => asked,
            None => ask(&context, queries).await,
        };
        fill(&context, client, &mut response, &places, asked).await;
        refuse_stale_ends(&context, &mut response, &ends).await;
        let admission = &context.admission;
        for (searches, permits) in [
            (local, &admission.searches),
            (tiered, &admission.tiered_searches),
        ] {
            if !searches.is_empty() {
                run_searches(&context, client, &mut response, &places, searches, permits).await;
            }
        }
        for partition in response.topics.iter_mut().flat_map(|it| &mut it.partitions) {
            if version < 4 {
                // These versions have no such field.
                partition.leader_epoch = -1;
            }
            // Clients of these versions do not know this error, and give up.
            if version < 5 && partition.error_code == ErrorCode::OFFSET_NOT_AVAILABLE.0 {
                partition.error_code = ErrorCode::LEADER_NOT_AVAILABLE.0;
            }
        }
        to.frame(&response)
    }))
}

/// A replaced leader would name an old end, and an application would restore too little of its state.
/// `ends` has the places of the ends in the response.
async fn refuse_stale_ends<E: Env>(
    context: &Context<E>,
    response: &mut ListOffsetsResponse,
    ends: &[(TopicPartition, (usize, usize))],
) {
    let led = ends.iter().filter_map(|(id, (topic, partition))| {
        let found = &response.topics[*topic].partitions[*partition];
        (found.error_code == 0).then_some((*id, LeaderEpoch(found.leader_epoch)))
    });
    let (cluster, led) = (&context.cluster, led.collect());
    let doubtful = cluster.confirmation.doubtful(cluster, &led).await;
    for (_, (topic, partition)) in ends.iter().filter(|(id, _)| doubtful.contains(id)) {
        let out = &mut response.topics[*topic].partitions[*partition];
        (out.offset, out.leader_epoch) = (-1, -1);
        out.error_code = ErrorCode::NOT_LEADER_OR_FOLLOWER.0;
    }
}

/// A search needs megabytes, which its shard copies. So each needs a permit.
async fn run_searches<E: Env>(
    context: &Context<E>,
    client: IpAddr,
    response: &mut ListOffsetsResponse,
    places: &[(usize, usize)],
    mut searches: Vec<OffsetQuery>,
    permits: &Arc<FairSemaphore>,
) {
    // A query for the end waits until acknowledged records can be read. Do that once for all.
    let ends = searches
        .iter()
        .map(|it| OffsetQuery {
            spec: OffsetSpec::Latest,
            ..*it
        })
        .collect();
    ask(context, ends).await.answers(|it| it.index).await;
    let permit = permits.acquire(client, 1);
    let permit = within(&context.env, PATIENCE_MS, permit).await;
    if permit.is_none() {
        for (topic, partition) in searches.iter().map(|it| places[it.index]) {
            response.topics[topic].partitions[partition].error_code =
                ErrorCode::KAFKA_STORAGE_ERROR.0;
        }
        return;
    }
    searches.iter_mut().for_each(|it| it.has_waited = true);
    let mut rest = &searches[..];
    while !rest.is_empty() {
        let more_permits: Vec<_> = (1..rest.len())
            .map_while(|_| permits.try_acquire_spare(client))
            .collect();
        let (some, others) = rest.split_at(1 + more_permits.len());
        rest = others;
        let asked = ask(context, some.to_vec()).await;
        fill(context, client, response, places, asked).await;
    }
}

async fn ask<E: Env>(
    context: &Context<E>,
    queries: Vec<OffsetQuery>,
) -> Asked<OffsetAnswer<E::Disk>, usize> {
    let key = |query: &OffsetQuery| (query.partition, query.index);
    ask_owners(context, queries, key, ShardMessage::ListOffsets).await
}

/// Puts the answers of the shards at their `places` in the response.
async fn fill<E: Env>(
    context: &Context<E>,
    client: IpAddr,
    response: &mut ListOffsetsResponse,
    places: &[(usize, usize)],
    asked: Asked<OffsetAnswer<E::Disk>, usize>,
) {
    let answers = asked.answers(|answer| answer.index).await;
    let mut round = context.admission.time_slice(client);
    let mut searches = FuturesUnordered::new();
    for (index, answer) in answers {
        let (topic, partition) = places[index];
        let stopped = OffsetFound::Error(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        let answer = answer.map_or(stopped, |answer| answer.found);
        let is_search = matches!(answer, OffsetFound::Search(_) | OffsetFound::Tiered(..));
        let result = context.reader.find_offset(answer, client);
        match is_search {
            true => searches.push(async move { (topic, partition, result.await) }),
            false => found(
                &mut response.topics[topic].partitions[partition],
                result.await,
            ),
        }
    }
    while let Some((topic, partition, result)) = searches.next().await {
        found(&mut response.topics[topic].partitions[partition], result);
    }
    round.yield_if_due().await;
}

fn found(out: &mut ListOffsetsPartitionResponse, result: Result<Option<FoundOffset>, ErrorCode>) {
    match result {
        Ok(Some(found)) => {
            out.offset = found.offset.0;
            out.timestamp = found.timestamp.0;
            out.leader_epoch = found.leader_epoch.0;
        }
        Ok(None) => {}
        Err(error) => out.error_code = error.0,
    }
}

/// The meaning of a timestamp. Negative ones have special meanings, each since some version.
fn spec(timestamp: i64, version: i16) -> Option<OffsetSpec> {
    match timestamp {
        -1 => Some(OffsetSpec::Latest),
        -2 => Some(OffsetSpec::Earliest),
        -3 if version >= 7 => Some(OffsetSpec::MaxTimestamp),
        -4 if version >= 8 => Some(OffsetSpec::EarliestLocal),
        -5 if version >= 9 => Some(OffsetSpec::LatestTiered),
        -6 if version >= 11 => Some(OffsetSpec::EarliestPendingUpload),
        negative if negative < 0 => None,
        timestamp => Some(OffsetSpec::At(TimestampMs(timestamp))),
    }
}
