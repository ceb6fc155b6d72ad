//! ShareFetch (key 78): acknowledges records, acquires further ones, and waits for them if needed.
//!
//! The acknowledgements are sent at once. Records are acquired only when the answer has its turn
//! (`long_poll`), because their locks run from then on.

mod long_poll;

use std::collections::BTreeMap;

use env::{Clock, Either, Env, race};
use flow::wait::{until, waited_enough};
use metadata::Image;
use protocol::share_fetch_request::FetchPartition;
use protocol::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use protocol::{ShareFetchRequest, ShareFetchResponse, Str};
use security::quota;
use share::partition::{Acknowledgements, Demand, Refusal};
use share::session::{FINAL_EPOCH, INITIAL_EPOCH, Member};
use types::{ErrorCode, Offset, TopicPartition};

use self::long_poll::Poll;
use super::Call;
use super::leader_hints::LeaderHints;
use super::share_session::{Answer, ask, invalid, join_connection, lock_ms, member};
use crate::guard::rejections::{Closing, Reason};
use crate::guard::{Read, needs};
use crate::net::answer::{Outcome, Reply};
use crate::share::basket::Part;
use crate::share::delivery::Message;

needs!(ShareFetchRequest: Read on Group, Read on Topic);

/// A session may have so many more partitions than the cluster: those of new and of deleted topics.
const UNKNOWN_PARTITIONS_MAX: usize = 1_000;
/// Memory for each partition of a session: the message to its task, and its part of the answer.
const PARTITION_BYTES: usize =
    size_of::<Message>() + size_of::<Part>() + size_of::<PartitionData>();

pub(crate) async fn handle<E: Env>(mut call: Call<'_, E>, request: ShareFetchRequest) -> Reply {
    let (to, context, image) = (call.to, call.context.clone(), call.context.image());
    // Otherwise a deleted user could leave a fetch behind for days.
    let session_end = call.peer.sasl.as_ref().and_then(|it| it.end());
    let wait_ms = context.config.limits.fetch_wait_ms(request.max_wait_ms);
    let deadline = context.env.clock().mono().after_ms(wait_ms);
    let deadline = session_end.map_or(deadline, |end| end.min(deadline));
    let begun = match begin(&mut call, &image, &request) {
        Ok(begun) => begun,
        Err(Refusal { error, message }) => {
            let held = call.held.take();
            return to.later(async move {
                // As in Kafka. Otherwise the client would ask again at once.
                if error == ErrorCode::SHARE_SESSION_LIMIT_REACHED {
                    waited_enough(&context.env, held.account(), deadline).await;
                }
                ShareFetchResponse {
                    error_code: error.0,
                    error_message: Some(Str::from_static(message)),
                    ..Default::default()
                }
            });
        }
    };
    let (member, mut partitions) = begun;
    let acknowledged = acknowledge(&call, &image, &member, &request);
    let is_final = request.share_session_epoch == FINAL_EPOCH;
    if is_final {
        context.share.shares.lock().close(&member);
    }
    if is_final || request.is_renew_ack {
        partitions.clear();
    }
    let bytes = (partitions.len() + acknowledged.len()) * PARTITION_BYTES;
    call.held.resize(call.frame_bytes + bytes).await;
    let limit = |bytes| usize::try_from(bytes).unwrap_or(0);
    let bytes_max = limit(request.max_bytes)
        .min(context.config.limits.fetch_bytes_max)
        .min(call.meter.fetch_bytes_max());
    let poll = Poll {
        context: context.clone(),
        client: call.client(),
        access: call.access,
        demand: Demand {
            member: member.member_id.clone(),
            from: Offset(0),
            records_max: match request.max_bytes {
                ..=0 => 0,
                _ => request.max_records.into(),
            },
            is_exact: request.share_acquire_mode == 1,
            batch_size: request.batch_size.into(),
            bytes_max,
            min_one: true,
        },
        bytes_min: limit(request.min_bytes).min(bytes_max),
        member: member.clone(),
        partitions,
        deadline,
        held: call.held.take(),
    };
    let (meter, listener) = (call.meter.clone(), call.peer.listener);
    Reply::InTurn(Box::pin(async move {
        meter.wait().await;
        if session_end.is_some_and(|end| context.env.clock().mono() >= end) {
            let why = "the session has expired before a fetch had its turn";
            return Outcome::Close(Closing::new(Reason::Authentication, why));
        }
        let (parts, held) = meter.timed(std::pin::pin!(poll.run())).await;
        let bytes: usize = parts.values().map(|part| part.records.len()).sum();
        let lock_ms = lock_ms(&context.image(), &member);
        // The locks of the new records run while a share coordinator is away.
        let patience_ms = (bytes > 0).then_some(i64::from(lock_ms) / 4);
        let acknowledged = outcomes(&context.env, acknowledged, patience_ms).await;
        let mut response = respond(parts, acknowledged, LeaderHints::new(&context, listener));
        (context.telemetry.counters).sent_to_share_consumer(&context.image(), &response);
        response.acquisition_lock_timeout_ms = lock_ms;
        response.throttle_time_ms = meter.spend(quota::Kind::Fetch, bytes as f64);
        match to.frame(&response) {
            Outcome::Frame(chunks) => Outcome::Held(chunks, held),
            other => other,
        }
    }))
}

/// Checks the request as a whole, and opens or updates its session. Returns the session's partitions.
fn begin<E: Env>(
    call: &mut Call<'_, E>,
    image: &Image,
    request: &ShareFetchRequest,
) -> Result<(Member, Vec<TopicPartition>), Refusal> {
    let ids = (request.group_id.as_ref(), request.member_id.as_ref());
    let member = member(call, image, Read, ids)?;
    join_connection(call, &member)?;
    let partitions_max = image.partition_count() + UNKNOWN_PARTITIONS_MAX;
    validate(request, partitions_max)?;
    let (mut registry, connection) = (call.context.share.shares.lock(), call.peer.id);
    let session = match request.share_session_epoch {
        INITIAL_EPOCH => {
            let sessions_max = image.layers().int("group.share.max.share.sessions");
            (registry.sessions).open(&member, connection, sessions_max as usize)?
        }
        epoch => registry.sessions.resume(&member, connection, epoch)?,
    };
    for topic in &request.topics {
        for data in &topic.partitions {
            session.add(TopicPartition::new(topic.topic_id, data.partition_index));
        }
    }
    for topic in &request.forgotten_topics_data {
        for index in &topic.partitions {
            session.forget(&TopicPartition::new(topic.topic_id, *index));
        }
    }
    let partitions = session.partitions();
    if partitions.len() > partitions_max {
        registry.close(&member);
        return Err(invalid(
            "The session has more than 1000 unknown partitions. Open a new session.",
        ));
    }
    Ok((member, partitions))
}

fn validate(request: &ShareFetchRequest, partitions_max: usize) -> Result<(), Refusal> {
    // The session is changed under the lock of the whole node, so that must be quick.
    let added = request.topics.iter().map(|it| it.partitions.len().max(1));
    let forgotten = (request.forgotten_topics_data.iter()).map(|it| it.partitions.len().max(1));
    if added.sum::<usize>().max(forgotten.sum()) > partitions_max {
        return Err(invalid(
            "The request names more than 1000 unknown partitions. Refresh the metadata.",
        ));
    }
    let mut partitions = request.topics.iter().flat_map(|it| &it.partitions);
    let limits = [
        request.max_wait_ms,
        request.min_bytes,
        request.max_bytes,
        request.max_records,
    ];
    if request.is_renew_ack && limits != [0; 4] {
        Err(invalid(
            "With IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0.",
        ))
    } else if !matches!(request.share_acquire_mode, 0 | 1) {
        Err(invalid("The acquire mode is unknown."))
    } else if request.share_session_epoch == INITIAL_EPOCH && partitions.any(has_acknowledgements) {
        Err(invalid(
            "A request that opens a session cannot acknowledge.",
        ))
    } else {
        Ok(())
    }
}

fn has_acknowledgements(data: &FetchPartition) -> bool {
    !data.acknowledgement_batches.is_empty()
}

fn acknowledge<E: Env>(
    call: &Call<'_, E>,
    image: &Image,
    member: &Member,
    request: &ShareFetchRequest,
) -> Vec<(TopicPartition, Answer)> {
    let mut asked = Vec::new();
    for topic in &request.topics {
        let mut found = None;
        for data in topic
            .partitions
            .iter()
            .filter(|it| has_acknowledgements(it))
        {
            let check = || call.access.topic_by_id(Read, image, topic.topic_id);
            let found = *found.get_or_insert_with(check);
            let message = |reply| {
                let mut all = Acknowledgements::default();
                for batch in &data.acknowledgement_batches {
                    let offsets = (batch.first_offset, batch.last_offset);
                    all.add(offsets, &batch.acknowledge_types, request.is_renew_ack)?;
                }
                Ok(Message::Acknowledge(member.member_id.clone(), all, reply))
            };
            let partition = TopicPartition::new(topic.topic_id, data.partition_index);
            asked.push((
                partition,
                ask(call, image, member, found, partition, message),
            ));
        }
    }
    asked
}

/// Waits for the answers to the acknowledgements, and returns the refusal of each, if any.
async fn outcomes<E: Env>(
    env: &E,
    acknowledged: Vec<(TopicPartition, Answer)>,
    patience_ms: Option<i64>,
) -> Vec<(TopicPartition, Option<Refusal>)> {
    let deadline = patience_ms.map(|ms| env.clock().mono().after_ms(ms));
    let mut outcomes = Vec::with_capacity(acknowledged.len());
    for (partition, answer) in acknowledged {
        let refusal = match race(answer.get(), until(env, deadline)).await {
            Either::First(result) => result.err(),
            Either::Second(()) => Some(Refusal {
                error: ErrorCode::REQUEST_TIMED_OUT,
                message: "The share coordinator has not confirmed the change yet. It may still be stored.",
            }),
        };
        outcomes.push((partition, refusal));
    }
    outcomes
}

fn respond<E: Env>(
    mut parts: BTreeMap<TopicPartition, Part>,
    acknowledged: Vec<(TopicPartition, Option<Refusal>)>,
    mut hints: LeaderHints<'_, E>,
) -> ShareFetchResponse {
    let mut refused = BTreeMap::new();
    for (partition, refusal) in acknowledged {
        parts.entry(partition).or_default();
        refused.extend(refusal.map(|it| (partition, it)));
    }
    let fields = |refusal: Option<Refusal>| match refusal {
        Some(it) => (it.error.0, Some(Str::from_static(it.message))),
        None => (0, None),
    };
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (partition, part) in parts {
        let refused = refused.remove(&partition);
        let (error_code, error_message) = fields(part.refusal);
        let (acknowledge_error_code, acknowledge_error_message) = fields(refused);
        let leader = (part.refusal.or(refused)).and_then(|it| hints.after(it.error, partition));
        let acquired = part.deliveries.into_iter().map(|it| AcquiredRecords {
            first_offset: it.offsets.start,
            last_offset: it.offsets.end - 1,
            delivery_count: it.count,
        });
        let data = PartitionData {
            partition_index: partition.partition.0,
            error_code,
            error_message,
            acknowledge_error_code,
            acknowledge_error_message,
            current_leader: leader.map_or_else(Default::default, |(id, epoch)| LeaderIdAndEpoch {
                leader_id: id.0,
                leader_epoch: epoch.0,
            }),
            records: Some(part.records),
            acquired_records: acquired.collect(),
        };
        topics.entry(partition.topic_id).or_default().push(data);
    }
    let topic = |(topic_id, partitions)| ShareFetchableTopicResponse {
        topic_id,
        partitions,
    };
    let nodes = hints.nodes.into_iter().map(|(node_id, node)| NodeEndpoint {
        node_id,
        host: node.host,
        port: node.port,
        rack: node.rack,
    });
    ShareFetchResponse {
        responses: topics.into_iter().map(topic).collect(),
        node_endpoints: nodes.collect(),
        ..Default::default()
    }
}
