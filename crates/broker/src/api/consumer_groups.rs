//! ConsumerGroupHeartbeat and ConsumerGroupDescribe (keys 68, 69), for groups of KIP-848.

use env::Env;
use futures_util::future::join_all;
use group::{ConsumerGroupHeartbeat, DescribeConsumerGroup, TopicFilter};
use metadata::features::GROUP_VERSION;
use protocol::consumer_group_describe_response::DescribedGroup;
use protocol::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, Str,
};
use types::ErrorCode;

use super::Call;
use super::describe_groups::shows_cause;
use super::group_membership::{client_host, screen_heartbeat};
use super::repeats::Repeats;
use crate::answer::Reply;
use crate::coordinators;
use crate::guard::{Describe, Group, Read, Topic, needs};

needs!(ConsumerGroupHeartbeatRequest: Read on Group, Describe on Topic);
needs!(ConsumerGroupDescribeRequest: Describe on Group, Describe on Topic);

pub(crate) async fn heartbeat<E: Env>(
    call: Call<'_, E>,
    request: ConsumerGroupHeartbeatRequest,
) -> Reply {
    let topics = request.subscribed_topic_names.iter().flatten();
    if let Err((error, error_message)) =
        screen_heartbeat(&call, &request.group_id, topics, GROUP_VERSION)
    {
        return call.to.now(&ConsumerGroupHeartbeatResponse {
            error_code: error.0,
            error_message,
            ..Default::default()
        });
    }
    let access = call.access.clone();
    let request = ConsumerGroupHeartbeat {
        version: call.to.version,
        client_id: call.client_id.clone().unwrap_or_default(),
        client_host: client_host(&call),
        may_describe: TopicFilter::new(move |topic| access.allows(Describe, Topic, topic)),
        request,
    };
    let answer = coordinators::ask(&call, Read, request).await;
    call.to.later(answer)
}

pub(crate) async fn describe<E: Env>(
    call: Call<'_, E>,
    request: ConsumerGroupDescribeRequest,
) -> Reply {
    let (shows_cause, access) = (shows_cause(&call), call.access.clone());
    let mut waiting = Vec::new();
    let mut named = Repeats::new();
    for group_id in request
        .group_ids
        .into_iter()
        .filter(|id| named.admit(id.clone()))
    {
        waiting.push(coordinators::ask(&call, Describe, DescribeConsumerGroup { group_id }).await);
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
        ConsumerGroupDescribeResponse {
            groups,
            ..Default::default()
        }
    })
}

fn topics_of(group: &DescribedGroup) -> impl Iterator<Item = &Str> {
    let assignments = group
        .members
        .iter()
        .flat_map(|it| [&it.assignment, &it.target_assignment]);
    assignments
        .flat_map(|it| &it.topic_partitions)
        .map(|it| &it.topic_name)
}
