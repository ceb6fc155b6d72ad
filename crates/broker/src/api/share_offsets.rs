//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets (keys 90 to 92).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::Env;
use futures_util::future::join_all;
use group::{AlterShareOffsets, DeleteShareOffsets, GroupRequest, ListSharePartitions};
use metadata::features::SHARE_VERSION;
use protocol::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition,
    AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use protocol::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use protocol::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as NamedTopic;
use protocol::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic, OttlaGivenUp,
};
use protocol::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, Str,
};
use share::ShareKey;
use share::coordinator::{NO_START, Summarize, Summary};
use types::{ErrorCode, NextOffset, TopicPartition, Uuid};

use super::repeats::Repeats;
use super::{Call, group_coordinator};
use crate::context::Context;
use crate::guard::{Access, Delete, Describe, Group, Read, Topic, needs};
use crate::monitor::{Leaders, unread};
use crate::net::answer::Reply;
use crate::share::state;

needs!(DescribeShareGroupOffsetsRequest: Describe on Group, Describe on Topic);
needs!(AlterShareGroupOffsetsRequest: Read on Group, Read on Topic);
needs!(DeleteShareGroupOffsetsRequest: Delete on Group, Read on Topic);

const FORBIDDEN: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

pub(crate) async fn describe<E: Env>(
    call: Call<'_, E>,
    request: DescribeShareGroupOffsetsRequest,
) -> Reply {
    let wants_given_up = request.ottla_wants_given_up;
    let (mut named, mut asked) = (Repeats::new(), Vec::new());
    for group in request
        .groups
        .into_iter()
        .filter(|it| named.admit(it.group_id.clone()))
    {
        let allowed = check_feature(&call).and(call.access.check(Describe, Group, &group.group_id));
        let group_id = group.group_id.clone();
        let listed = match (allowed, &group.topics) {
            (Ok(()), None) => Some(
                group_coordinator::ask(&call, Describe, ListSharePartitions { group_id }).await,
            ),
            _ => None,
        };
        asked.push((group, allowed, listed));
    }
    let (context, access) = (call.context.clone(), call.access.clone());
    call.to.later(async move {
        let mut response = DescribeShareGroupOffsetsResponse::default();
        let leaders = Leaders::new(&context);
        for (group, allowed, listed) in asked {
            let topics = match listed {
                Some(listed) => listed.await.map(|it| visible(&context, &access, it)),
                None => allowed.map(|()| group.topics.unwrap_or_default()),
            };
            let mut described = DescribedGroup {
                group_id: group.group_id,
                ..Default::default()
            };
            match topics {
                Ok(topics) => {
                    described.topics =
                        offsets(&context, &leaders, &access, &described.group_id, topics).await
                }
                Err(error) => described.error_code = error.0,
            }
            if !wants_given_up {
                for it in described
                    .topics
                    .iter_mut()
                    .flat_map(|it| &mut it.partitions)
                {
                    (it.ottla_given_up, it.ottla_given_up_at) = (Vec::new(), 0);
                }
            }
            response.groups.push(described);
        }
        response
    })
}

/// The topics that still exist, and that the client may see.
fn visible<E: Env>(
    context: &Context<E>,
    access: &Access,
    all: Vec<(Uuid, Vec<i32>)>,
) -> Vec<NamedTopic> {
    let image = context.image();
    let topics = all.into_iter().filter_map(|(id, partitions)| {
        let topic_name = image.topic_by_id(id)?.name.clone();
        (access.allows(Describe, Topic, &topic_name)).then_some(NamedTopic {
            topic_name,
            partitions,
        })
    });
    topics.collect()
}

/// Asks the share coordinators for the start offsets, and the leaders for the ends of the logs.
async fn offsets<E: Env>(
    context: &Arc<Context<E>>,
    leaders: &Leaders<E>,
    access: &Access,
    group_id: &Str,
    topics: Vec<NamedTopic>,
) -> Vec<DescribedTopic> {
    let image = context.image();
    let found: Vec<_> = (topics.iter())
        .map(|it| access.topic(Describe, &image, &it.topic_name))
        .collect();
    let mut ids = BTreeSet::<TopicPartition>::new();
    for (named, topic) in topics.iter().zip(&found) {
        if let Ok(topic) = topic {
            let existing = named
                .partitions
                .iter()
                .filter(|it| topic.partition(**it).is_some());
            ids.extend(existing.map(|it| topic.id_of(*it)));
        }
    }
    let summaries = ids.iter().map(|&partition| {
        let group_id = group_id.clone();
        state::ask(
            &context.coordinators,
            Summarize {
                key: ShareKey {
                    group_id,
                    partition,
                },
            },
        )
    });
    let summaries = join_all(summaries).await;
    let summaries: BTreeMap<_, _> = ids.into_iter().zip(summaries).collect();
    let started =
        (summaries.iter()).filter(|(_, it)| it.is_ok_and(|it| it.start_offset != NO_START));
    let started = started.map(|(id, _)| *id).collect();
    let ends = leaders.ends(&image, started).await;
    let described = topics.iter().zip(found).map(|(named, topic)| {
        let partitions = named.partitions.iter().map(|&index| match topic {
            Ok(topic) => {
                let id = topic.id_of(index);
                let mut summary = summaries.get(&id).copied();
                if let Some(Ok(it)) = &mut summary {
                    it.start_offset = (image.end_of_gap(&topic.name, index, it.start_offset))
                        .unwrap_or(it.start_offset);
                }
                describe_partition(index, summary, ends.get(&id))
            }
            Err(error) => {
                describe_partition(index, (error == FORBIDDEN).then_some(Err(error)), None)
            }
        });
        DescribedTopic {
            topic_name: named.topic_name.clone(),
            topic_id: topic.map_or(Uuid::ZERO, |it| it.id),
            partitions: partitions.collect(),
        }
    });
    described.collect()
}

/// A partition that does not exist has no offset, and no error.
fn describe_partition(
    partition_index: i32,
    summary: Option<Result<Summary, ErrorCode>>,
    end: Option<&NextOffset>,
) -> DescribedPartition {
    let mut it = DescribedPartition {
        partition_index,
        start_offset: NO_START.0,
        ..Default::default()
    };
    match summary {
        Some(Ok(summary)) => {
            (it.start_offset, it.leader_epoch) = (summary.start_offset.0, summary.leader_epoch.0);
            let losses = summary.notes.losses;
            let given_up = losses.counts().filter(|(_, records)| *records > 0);
            let given_up = given_up.map(|(cause, records)| OttlaGivenUp {
                cause: Str::from_static(cause.name()),
                records,
            });
            (it.ottla_given_up, it.ottla_given_up_at) = (given_up.collect(), losses.last.0);
            // Without a leader the lag is unknown, but the start offset is still of use.
            if let Some(end) = end.filter(|_| summary.delivery_complete_count >= 0) {
                let finished = it
                    .start_offset
                    .saturating_add(summary.delivery_complete_count.into());
                it.lag = unread(finished, 0, end.0);
            }
        }
        Some(Err(error)) => (it.error_code, it.error_message) = (error.0, message_of(error)),
        None => {}
    }
    it
}

pub(crate) async fn alter<E: Env>(
    call: Call<'_, E>,
    request: AlterShareGroupOffsetsRequest,
) -> Reply {
    let mut request = AlterShareOffsets(request);
    if let Err(error) = check_feature(&call) {
        return call.to.now(&request.refusal()(error));
    }
    let forbidden = (request.0.topics).extract_if(.., |it| {
        call.access.check(Read, Topic, &it.topic_name).is_err()
    });
    let refused = forbidden.map(|topic| {
        let partitions = topic.partitions.iter().map(|it| AlteredPartition {
            partition_index: it.partition_index,
            error_code: FORBIDDEN.0,
            error_message: message_of(FORBIDDEN),
        });
        AlteredTopic {
            partitions: partitions.collect(),
            topic_name: topic.topic_name,
            topic_id: Uuid::ZERO,
        }
    });
    let refused: Vec<_> = refused.collect();
    let asked = group_coordinator::ask(&call, Read, request).await;
    call.to.later(async move {
        let mut response = asked.await;
        response.responses.extend(refused);
        response
    })
}

pub(crate) async fn delete<E: Env>(
    call: Call<'_, E>,
    request: DeleteShareGroupOffsetsRequest,
) -> Reply {
    let mut request = DeleteShareOffsets(request);
    if let Err(error) = check_feature(&call) {
        return call.to.now(&request.refusal()(error));
    }
    let forbidden = (request.0.topics).extract_if(.., |it| {
        call.access.check(Read, Topic, &it.topic_name).is_err()
    });
    let refused = forbidden.map(|topic| DeletedTopic {
        topic_name: topic.topic_name,
        topic_id: Uuid::ZERO,
        error_code: FORBIDDEN.0,
        error_message: message_of(FORBIDDEN),
    });
    let refused: Vec<_> = refused.collect();
    let asked = group_coordinator::ask(&call, Delete, request).await;
    call.to.later(async move {
        let mut response = asked.await;
        response.responses.extend(refused);
        response
    })
}

fn check_feature<E: Env>(call: &Call<'_, E>) -> Result<(), ErrorCode> {
    match call.context.image().feature_level(SHARE_VERSION) {
        0 => Err(ErrorCode::UNSUPPORTED_VERSION),
        _ => Ok(()),
    }
}

fn message_of(error: ErrorCode) -> Option<Str> {
    Some(Str::from_static(error.message()))
}
