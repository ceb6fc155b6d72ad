//! DescribeGroups (key 15): the members and assignments of classic groups.

use env::Env;
use futures_util::future::join_all;
use group::DescribeGroup;
use protocol::{DescribeGroupsRequest, DescribeGroupsResponse};

use super::Call;
use super::repeats::Repeats;
use crate::answer::Reply;
use crate::coordinators;
use crate::guard::{Describe, Group, needs};

needs!(DescribeGroupsRequest: Describe on Group);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: DescribeGroupsRequest) -> Reply {
    let version = call.to.version;
    let asked_operations = request.include_authorized_operations;
    let shows_cause = shows_cause(&call);
    let mut waiting = Vec::new();
    let mut named = Repeats::new();
    let groups = request.groups.into_iter();
    for group_id in groups.filter(|group_id| named.admit(group_id.clone())) {
        let operations = call.access.operations(asked_operations, Group, &group_id);
        let request = DescribeGroup { version, group_id };
        let asked = coordinators::ask(&call, Describe, request).await;
        waiting.push(async move {
            let mut group = asked.await;
            group
                .error_message
                .take_if(|_| group.error_code == 0 && !shows_cause);
            group.authorized_operations = if group.error_code == 0 {
                operations
            } else {
                i32::MIN
            };
            group
        });
    }
    call.to.later(async move {
        DescribeGroupsResponse {
            groups: join_all(waiting).await,
            ..Default::default()
        }
    })
}

/// Only Ottla's client expects the cause of the last rebalance in the place of an error message.
pub(super) fn shows_cause<E: Env>(call: &Call<'_, E>) -> bool {
    call.peer
        .software
        .as_ref()
        .is_some_and(|it| it.starts_with("ottla "))
}
