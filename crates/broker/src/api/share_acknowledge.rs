//! ShareAcknowledge (key 79): accepts, releases, rejects or renews records. ShareFetch can do that, too.
//!
//! With the tagged field `OttlaAction`, an operator sees or releases what is in flight, without a session.
//! Then the message of a partition without an error has warnings.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::Env;
use flow::wait::within;
use metadata::Image;
use protocol::share_acknowledge_request::AcknowledgePartition;
use protocol::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, OttlaInFlight, PartitionData, ShareAcknowledgeTopicResponse,
};
use protocol::{ShareAcknowledgeRequest, ShareAcknowledgeResponse, Str};
use share::ShareKey;
use share::coordinator::Summarize;
use share::partition::{Acknowledgements, InFlight, Refusal, Selection};
use share::session::{FINAL_EPOCH, Member};
use types::{ErrorCode, TopicPartition};

use super::Call;
use super::leader_hints::LeaderHints;
use super::share_session::{ask, invalid, join_connection, lock_ms, member};
use crate::context::Context;
use crate::guard::{Describe, Operation, Read, needs};
use crate::net::answer::Reply;
use crate::share::delivery::{self, Message, Report};
use crate::share::state;

needs!(ShareAcknowledgeRequest: Read on Group, Read on Topic, Describe on Group, Describe on Topic);

/// The values of `OttlaAction`.
const ACKNOWLEDGE: i8 = 0;
const DESCRIBE: i8 = 1;
const RELEASE: i8 = 2;

/// If the share coordinator needs longer, a description is not checked against it.
const SUMMARY_MS: i64 = 2_000;

pub(crate) async fn handle<E: Env>(
    mut call: Call<'_, E>,
    request: ShareAcknowledgeRequest,
) -> Reply {
    let (image, action) = (call.context.image(), request.ottla_action);
    let right = if action == DESCRIBE { Describe } else { Read };
    let member = match begin(&mut call, &image, &request, right) {
        Ok(member) => member,
        Err(refusal) => {
            return call.to.now(&ShareAcknowledgeResponse {
                error_code: refusal.error.0,
                error_message: Some(Str::from_static(refusal.message)),
                ..Default::default()
            });
        }
    };
    let (mut asked, mut named) = (Vec::new(), BTreeSet::new());
    for topic in &request.topics {
        let found = call.access.topic_by_id(right, &image, topic.topic_id);
        let partitions = topic.partitions.iter().map(|data| {
            let partition = TopicPartition::new(topic.topic_id, data.partition_index);
            let found = match named.insert(partition) {
                true => found,
                false => Err(ErrorCode::INVALID_REQUEST),
            };
            let message = |reply| message(&request, &member, data, reply);
            let answer = ask(&call, &image, &member, found, partition, message);
            (partition, answer)
        });
        asked.push((topic.topic_id, partitions.collect::<Vec<_>>()));
    }
    if action == ACKNOWLEDGE && request.share_session_epoch == FINAL_EPOCH {
        call.context.share.shares.lock().close(&member);
    }
    let (context, listener) = (call.context.clone(), call.peer.listener);
    let mut response = ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: lock_ms(&image, &member),
        ..Default::default()
    };
    call.to.later(async move {
        let mut hints = LeaderHints::new(&context, listener);
        for (topic_id, answers) in asked {
            let mut partitions = Vec::with_capacity(answers.len());
            for (partition, answer) in answers {
                let mut result = answer.get().await;
                if let Ok(report) = &mut result
                    && let Some(epoch) = report.state_epoch.filter(|_| !report.rows.is_empty())
                    && Box::pin(was_reset(&context, &member, partition, epoch)).await
                {
                    *report = Report::default();
                }
                partitions.push(partition_data(partition, result, &mut hints));
            }
            response.responses.push(ShareAcknowledgeTopicResponse {
                topic_id,
                partitions,
            });
        }
        let nodes = hints.nodes.into_iter().map(|(node_id, node)| NodeEndpoint {
            node_id,
            host: node.host,
            port: node.port,
            rack: node.rack,
        });
        response.node_endpoints = nodes.collect();
        response
    })
}

/// A share partition notices a reset of its offsets only with its next session or write.
async fn was_reset<E: Env>(
    context: &Arc<Context<E>>,
    member: &Member,
    partition: TopicPartition,
    state_epoch: i32,
) -> bool {
    let group_id = member.group_id.clone();
    let key = ShareKey {
        group_id,
        partition,
    };
    let summary = within(
        &context.env,
        SUMMARY_MS,
        state::ask(&context.coordinators, Summarize { key }),
    )
    .await;
    matches!(summary, Some(Ok(it)) if it.state_epoch != state_epoch)
}

/// Checks the request as a whole, and advances its session.
fn begin<E: Env>(
    call: &mut Call<'_, E>,
    image: &Image,
    request: &ShareAcknowledgeRequest,
    right: Operation,
) -> Result<Member, Refusal> {
    let ids = (request.group_id.as_ref(), request.member_id.as_ref());
    let member = member(call, image, right, ids)?;
    match request.ottla_action {
        ACKNOWLEDGE => {
            join_connection(call, &member)?;
            let sessions = &mut call.context.share.shares.lock().sessions;
            sessions.resume(&member, call.peer.id, request.share_session_epoch)?;
        }
        DESCRIBE => {}
        RELEASE => {
            let group = &member.group_id;
            (call.access).audit_some(format_args!("release records of group {group:.256}"));
        }
        _ => return Err(invalid("This node does not know the OttlaAction.")),
    }
    Ok(member)
}

fn message(
    request: &ShareAcknowledgeRequest,
    member: &Member,
    data: &AcknowledgePartition,
    reply: delivery::Reply,
) -> Result<Message, Refusal> {
    let mut named = Acknowledgements::default();
    for batch in &data.acknowledgement_batches {
        let types = match request.ottla_action {
            ACKNOWLEDGE => &batch.acknowledge_types[..],
            // Only the offsets count.
            _ => &[0],
        };
        let offsets = (batch.first_offset, batch.last_offset);
        named.add(offsets, types, request.is_renew_ack)?;
    }
    let member_id = member.member_id.clone();
    Ok(match request.ottla_action {
        DESCRIBE => Message::Describe(reply),
        RELEASE => {
            let member_id = Some(member_id).filter(|it| !it.is_empty());
            Message::Release(Selection::new(member_id, named), reply)
        }
        _ => Message::Acknowledge(member_id, named, reply),
    })
}

fn partition_data<E: Env>(
    partition: TopicPartition,
    result: Result<Report, Refusal>,
    hints: &mut LeaderHints<'_, E>,
) -> PartitionData {
    let mut data = PartitionData {
        partition_index: partition.partition.0,
        ..Default::default()
    };
    match result {
        Ok(Report { rows, warnings, .. }) => {
            data.ottla_in_flight = rows.into_iter().map(row).collect();
            data.error_message = (!warnings.is_empty()).then(|| warnings.join("\n").into());
        }
        Err(Refusal { error, message }) => {
            (data.error_code, data.error_message) = (error.0, Some(Str::from_static(message)));
            if let Some((id, epoch)) = hints.after(error, partition) {
                data.current_leader = LeaderIdAndEpoch {
                    leader_id: id.0,
                    leader_epoch: epoch.0,
                };
            }
        }
    }
    data
}

fn row(row: InFlight) -> OttlaInFlight {
    let ms = |duration: std::time::Duration| duration.as_millis() as i64;
    OttlaInFlight {
        first_offset: row.offsets.start,
        last_offset: row.offsets.end - 1,
        delivery_state: row.state as i8,
        delivery_count: row.delivery_count,
        member_id: row.member,
        held_ms: ms(row.held),
        remaining_ms: ms(row.remaining),
    }
}
