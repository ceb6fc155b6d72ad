//! StreamsGroupHeartbeat and StreamsGroupDescribe (keys 88, 89), for groups of KIP-1071.

use env::Env;
use futures_util::future::join_all;
use group::{DescribeStreamsGroup, StreamsAnswer, StreamsGroupHeartbeat};
use metadata::features::STREAMS_VERSION;
use protocol::streams_group_describe_response::DescribedGroup;
use protocol::{
    CreateTopicsRequest, Str, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use types::ErrorCode;

use super::Call;
use super::describe_groups::shows_cause;
use super::group_membership::{client_host, screen_heartbeat};
use super::repeats::Repeats;
use crate::answer::Reply;
use crate::context::Context;
use crate::coordinators;
use crate::guard::{Access, Create, Describe, Group, Meter, Read, Topic, needs};

needs!(StreamsGroupHeartbeatRequest: Read on Group, Describe on Topic, Create on Topic, Create on Cluster);
needs!(StreamsGroupDescribeRequest: Describe on Group, Describe on Topic);

/// The next heartbeat after internal topics were created. It gets the tasks.
const CREATED_INTERVAL_MS: i32 = 250;

pub(crate) async fn heartbeat<E: Env>(
    call: Call<'_, E>,
    request: StreamsGroupHeartbeatRequest,
) -> Reply {
    let topics = request
        .topology
        .iter()
        .flat_map(|it| &it.subtopologies)
        .flat_map(|it| {
            let internal = it
                .repartition_source_topics
                .iter()
                .chain(&it.state_changelog_topics);
            internal
                .map(|topic| &topic.name)
                .chain(&it.source_topics)
                .chain(&it.repartition_sink_topics)
        });
    if let Err((error, error_message)) =
        screen_heartbeat(&call, &request.group_id, topics, STREAMS_VERSION)
    {
        return call.to.now(&StreamsGroupHeartbeatResponse {
            error_code: error.0,
            error_message,
            ..Default::default()
        });
    }
    let request = StreamsGroupHeartbeat {
        client_id: call.client_id.clone().unwrap_or_default(),
        client_host: client_host(&call),
        request,
    };
    let answer = coordinators::ask(&call, Read, request).await;
    let (context, access, meter) = (
        call.context.clone(),
        call.access.clone(),
        call.meter.clone(),
    );
    call.to
        .later(async move { create_topics(&context, &access, &meter, answer.await).await })
}

/// Creates the missing internal topics. If that fails, the status says why.
async fn create_topics<E: Env>(
    context: &Context<E>,
    access: &Access,
    meter: &Meter<E>,
    answer: StreamsAnswer,
) -> StreamsGroupHeartbeatResponse {
    let StreamsAnswer {
        mut response,
        missing_topics: topics,
    } = answer;
    if topics.is_empty() {
        return response;
    }
    let allowed = topics.iter().try_for_each(|topic| {
        access.check_cluster_or_topic(Create, &topic.name)?;
        meter.mutate(
            usize::try_from(topic.num_partitions).unwrap_or(0),
            true,
            &mut response.throttle_time_ms,
        )
    });
    let request = CreateTopicsRequest {
        topics,
        timeout_ms: 30_000,
        ..Default::default()
    };
    let created = match allowed {
        Ok(()) => context.controller.ask(request).await,
        Err(error) => Err(error),
    };
    let failure = match created {
        Ok(created) => {
            created
                .topics
                .into_iter()
                .find_map(|topic| match ErrorCode(topic.error_code) {
                    ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS => None,
                    error => Some(format!(
                        "{}: {}",
                        topic.name,
                        topic.error_message.as_deref().unwrap_or(error.name())
                    )),
                })
        }
        Err(error) => Some(error.name().to_owned()),
    };
    match failure.zip(response.status.iter_mut().flatten().next()) {
        Some((why, status)) => {
            status.status_detail = Str::from(format!(
                "{} They could not be created: {why:.1000}",
                status.status_detail
            ))
        }
        None => {
            response.heartbeat_interval_ms = response.heartbeat_interval_ms.min(CREATED_INTERVAL_MS)
        }
    }
    response
}

pub(crate) async fn describe<E: Env>(
    call: Call<'_, E>,
    request: StreamsGroupDescribeRequest,
) -> Reply {
    let (shows_cause, access) = (shows_cause(&call), call.access.clone());
    let mut waiting = Vec::new();
    let mut named = Repeats::new();
    for group_id in request
        .group_ids
        .into_iter()
        .filter(|id| named.admit(id.clone()))
    {
        waiting.push(coordinators::ask(&call, Describe, DescribeStreamsGroup { group_id }).await);
    }
    call.to.later(async move {
        let mut groups = join_all(waiting).await;
        for group in groups.iter_mut().filter(|group| group.error_code == 0) {
            group.error_message.take_if(|_| !shows_cause);
            group.authorized_operations = access.operations(
                request.include_authorized_operations,
                Group,
                &group.group_id,
            );
            if !topics_of(group).all(|topic| access.allows(Describe, Topic, topic)) {
                *group = DescribedGroup {
                    group_id: group.group_id.clone(),
                    error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED.0,
                    ..Default::default()
                };
            }
        }
        StreamsGroupDescribeResponse {
            groups,
            ..Default::default()
        }
    })
}

fn topics_of(group: &DescribedGroup) -> impl Iterator<Item = &Str> {
    let subtopologies = group
        .topology
        .iter()
        .flat_map(|it| &it.subtopologies)
        .flatten();
    subtopologies.flat_map(|it| {
        let internal = it
            .repartition_source_topics
            .iter()
            .chain(&it.state_changelog_topics);
        internal
            .map(|topic| &topic.name)
            .chain(&it.source_topics)
            .chain(&it.repartition_sink_topics)
    })
}
