//! Metadata (key 3): brokers, topics, leaders; and topics made on first use.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::{Clock, Env, Spawner, race};
use flow::permit::{FairSemaphore, NO_CLIENT, Permits};
use metadata::topic::numbers;
use metadata::{Image, PartitionRegistration, TopicImage};
use protocol::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::{MetadataRequest, MetadataResponse, Str};
use types::{BrokerId, ErrorCode, Uuid};

use super::Call;
use super::missing_topics::missing_topics;
use crate::cluster::membership::evidence;
use crate::context::Context;
use crate::guard::rejections::{Closing, Reason};
use crate::guard::{Describe, Topic, needs};
use crate::net::answer::{Outcome, Reply};

needs!(MetadataRequest: Describe on Topic, Create on Topic, Create on Cluster, Describe on Cluster);

/// About so many bytes of an answer describe one partition.
const PARTITION_BYTES: usize = 64;
/// To describe so many partitions takes about a millisecond.
const MANY_PARTITIONS: usize = 1_000;
/// Most clients give up after 30 s, and ask again. In a longer line, each answer would come too late.
const TURN_WAIT_MS_MAX: i64 = 20_000;

pub(crate) async fn handle<E: Env>(mut call: Call<'_, E>, request: MetadataRequest) -> Reply {
    if request.topics.as_ref().is_some_and(|it| !it.is_empty()) {
        evidence::await_new_leaders(&call.context.cluster, call.peer, |_| true).await;
    }
    let version = call.to.version;
    let image = call.context.image();
    let mut topics = Vec::new();
    if (10..12).contains(&version) && by_id_too_early(&request) {
        return call.to.now(&refuse_ids(&request));
    }
    // Version 0 has no null: an empty list asks for all topics, as null does later.
    let wanted = request.topics.filter(|it| version > 0 || !it.is_empty());
    let partitions: usize = match &wanted {
        Some(wanted) => {
            let named = wanted.iter().filter_map(|topic| match &topic.name {
                Some(name) => image.topic(name),
                None => image.topic_by_id(topic.topic_id),
            });
            // A topic that is named twice is described once.
            let sizes = BTreeSet::from_iter(named.map(|it| (it.id, it.partitions.len())));
            sizes.iter().map(|it| it.1).sum()
        }
        None => image.partition_count(),
    };
    let (context, bytes) = (call.context, partitions * PARTITION_BYTES);
    let is_long = partitions >= MANY_PARTITIONS || context.env.buggify("list of topics is long");
    let (mut turn, image) = if is_long {
        match take_turn_with_memory(&mut call, wanted.is_some(), bytes).await {
            Ok(turn) => (Some(turn), context.image()),
            Err(closing) => return Reply::Now(Outcome::Close(closing)),
        }
    } else {
        call.reserve_answer(bytes).await;
        (None, image)
    };
    let now = call.context.env.clock().mono();
    let suspects = call.context.cluster.suspects.at(now);
    let brokers: Vec<_> = call
        .brokers(&image, true)
        .filter(|(broker, _)| {
            !broker.fenced || call.context.cluster.departures.is_recent(now, broker.id)
        })
        .map(|(broker, (host, port))| MetadataResponseBroker {
            node_id: broker.id.0,
            host,
            port,
            rack: broker.rack.clone(),
        })
        .collect();
    let described = |topic: &TopicImage| MetadataResponseTopic {
        error_code: 0,
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: topic.is_internal(),
        partitions: (topic.partitions.iter())
            .map(|(index, it)| describe_partition(&image, &brokers, &suspects, version, *index, it))
            .collect(),
        topic_authorized_operations: call.access.operations(
            request.include_topic_authorized_operations,
            Topic,
            &topic.name,
        ),
    };
    let visible = || {
        image
            .topics()
            .filter(|it| call.access.allows(Describe, Topic, &it.name))
    };
    match wanted {
        None => topics.extend(visible().map(|topic| described(topic))),
        Some(wanted) => {
            let (mut missing, mut failed) = (Vec::new(), Vec::new());
            // What is asked twice is answered once: an answer may be much larger than its question.
            let (mut names, mut ids) = (BTreeSet::new(), BTreeSet::new());
            for topic in &wanted {
                let by_id = topic.name.is_none() || !topic.topic_id.is_zero();
                if by_id && version >= 10 {
                    if !ids.insert(topic.topic_id) {
                        continue;
                    }
                    let found = call.access.topic_by_id(Describe, &image, topic.topic_id);
                    names.extend(found.map(|found| found.name.clone()));
                    topics.push(match found {
                        Ok(found) => described(found),
                        Err(error) => MetadataResponseTopic {
                            error_code: error.0,
                            name: None,
                            topic_id: topic.topic_id,
                            topic_authorized_operations: i32::MIN,
                            ..Default::default()
                        },
                    });
                    continue;
                }
                let name = topic.name.clone().unwrap_or_default();
                if !names.insert(name.clone()) {
                    continue;
                }
                match call.access.topic(Describe, &image, &name) {
                    Ok(found) => topics.push(described(found)),
                    Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => missing.push(name),
                    Err(error) => failed.push((name, error)),
                }
            }
            // Versions before 4 have no say: topics are made if the broker makes any.
            let may_create = version < 4 || request.allow_auto_topic_creation;
            // The creation of topics can take long.
            turn.take_if(|_| !missing.is_empty());
            failed.extend(missing_topics(&call, &image, missing, may_create).await);
            topics.extend(
                failed
                    .into_iter()
                    .map(|(name, error)| MetadataResponseTopic {
                        error_code: error.0,
                        is_internal: metadata::names::is_internal(&name),
                        name: Some(name),
                        topic_id: Uuid::ZERO,
                        topic_authorized_operations: i32::MIN,
                        ..Default::default()
                    }),
            );
        }
    }
    let (replication, now) = (&context.shards.replication, context.env.clock().mono());
    let (farewell, neighbours) = (&mut call.peer.farewell, &context.cluster.neighbours);
    if let Err(closing) = farewell.advance(replication, neighbours, now, &image, &mut topics) {
        return Reply::Now(Outcome::Close(closing));
    }
    let response = MetadataResponse {
        brokers,
        cluster_id: Some(Str::from(image.cluster_id().as_str())),
        controller_id: call.controller_id(&image),
        topics,
        cluster_authorized_operations: call
            .access
            .cluster_operations(request.include_cluster_authorized_operations),
        ..Default::default()
    };
    call.to.now(&response)
}

/// The memory comes second if it can, because a long line would use up what producers need.
async fn take_turn_with_memory<E: Env>(
    call: &mut Call<'_, E>,
    is_named: bool,
    bytes: usize,
) -> Result<Permits, Closing> {
    let (context, bytes) = (call.context, call.held.bytes() + bytes);
    let deadline = context.env.clock().mono().after_ms(TURN_WAIT_MS_MAX);
    let line = match is_named {
        true => &context.admission.named_listings,
        false => &context.admission.listings,
    };
    let mut turn = take_turn(context, line).await;
    if !call.held.try_grow(bytes) {
        // Others in the line may have the memory.
        drop(turn);
        turn = take_turn(
            context,
            &context.admission.starved_listings[usize::from(is_named)],
        )
        .await;
        race(
            context.env.clock().sleep_until(deadline),
            call.held.grow(bytes),
        )
        .await;
    }
    if context.env.clock().mono() >= deadline {
        let why = "too many clients ask for the metadata of many partitions";
        return Err(Closing::new(Reason::Overload, why));
    }
    Ok(turn)
}

/// After a change of leaders, hundreds of clients can ask for thousands of partitions at once.
/// Producers would wait behind all of them.
async fn take_turn<E: Env>(context: &Context<E>, line: &Arc<FairSemaphore>) -> Permits {
    let turn = line.acquire(NO_CLIENT, 1).await;
    // Otherwise each task would hand the thread to the next one in line.
    context.env.spawner().give_way().await;
    turn
}

/// Whether a request names topics by id in a version that has the field and not the feature.
fn by_id_too_early(request: &MetadataRequest) -> bool {
    let topics = request.topics.iter().flatten();
    topics
        .clone()
        .any(|topic| topic.name.is_none() || !topic.topic_id.is_zero())
}

fn refuse_ids(request: &MetadataRequest) -> MetadataResponse {
    MetadataResponse {
        controller_id: -1,
        topics: request
            .topics
            .iter()
            .flatten()
            .map(|topic| MetadataResponseTopic {
                error_code: ErrorCode::INVALID_REQUEST.0,
                name: Some(topic.name.clone().unwrap_or_default()),
                topic_id: topic.topic_id,
                topic_authorized_operations: i32::MIN,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    }
}

fn describe_partition(
    image: &Image,
    brokers: &[MetadataResponseBroker],
    suspects: &[BrokerId],
    version: i16,
    index: i32,
    partition: &PartitionRegistration,
) -> MetadataResponsePartition {
    let leader = partition.leader;
    let (error, leader_id) = if suspects.contains(&leader) {
        (ErrorCode::LEADER_NOT_AVAILABLE, -1)
    } else if brokers.iter().any(|it| it.node_id == leader.0) {
        (ErrorCode::NONE, leader.0)
    } else if image.is_active(leader) && version >= 6 {
        (ErrorCode::LISTENER_NOT_FOUND, -1)
    } else {
        (ErrorCode::LEADER_NOT_AVAILABLE, -1)
    };
    MetadataResponsePartition {
        error_code: error.0,
        partition_index: index,
        leader_id,
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: numbers(&partition.replicas),
        isr_nodes: numbers(&partition.isr),
        offline_replicas: numbers(&image.offline_replicas(partition)),
    }
}
