//! ConsumerGroupHeartbeat and ConsumerGroupDescribe (keys 68, 69), for groups of KIP-848.

use env::Env;
use group::{ConsumerGroupHeartbeat, DescribeConsumerGroup, TopicFilter};
use metadata::features::GROUP_VERSION;
use protocol::consumer_group_describe_response::DescribedGroup;
use protocol::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, Str,
};

use super::describe_groups::{Description, describe_all};
use super::group_membership::{client_host, screen_heartbeat};
use super::{Call, group_coordinator};
use crate::guard::{Describe, Read, Topic, needs};
use crate::net::answer::Reply;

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
    // ACLs name a principal and an address.
    let (identity, authorizer) = (&call.peer.identity, &call.context.guard.authorizer);
    let viewer = match authorizer {
        Some(_) => format!("{} {}", identity.address, identity.principal),
        None => String::new(),
    };
    let request = ConsumerGroupHeartbeat {
        version: call.to.version,
        client_id: call.client_id.clone().unwrap_or_default(),
        client_host: client_host(&call),
        may_describe: TopicFilter::new(viewer, move |image, topic| {
            access.under(image).allows(Describe, Topic, topic)
        }),
        request,
    };
    let answer = group_coordinator::ask(&call, Read, request).await;
    call.to.later(answer)
}

pub(crate) async fn describe<E: Env>(
    call: Call<'_, E>,
    request: ConsumerGroupDescribeRequest,
) -> Reply {
    let ask = |group_id| DescribeConsumerGroup { group_id };
    let groups = describe_all(
        &call,
        request.group_ids,
        request.include_authorized_operations,
        ask,
    )
    .await;
    call.to.later(async move {
        ConsumerGroupDescribeResponse {
            groups: groups.await,
            ..Default::default()
        }
    })
}

impl Description for DescribedGroup {
    fn found(&mut self) -> Option<(&mut Option<Str>, &mut i32)> {
        (self.error_code == 0).then_some((&mut self.error_message, &mut self.authorized_operations))
    }

    fn topics(&self) -> impl Iterator<Item = &Str> {
        let assignments = self
            .members
            .iter()
            .flat_map(|it| [&it.assignment, &it.target_assignment]);
        assignments
            .flat_map(|it| &it.topic_partitions)
            .map(|it| &it.topic_name)
    }
}
