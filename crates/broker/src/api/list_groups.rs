//! ListGroups (key 16): the groups that this node coordinates.

use env::Env;
use futures_util::future::join_all;
use group::ListGroups;
use protocol::{ListGroupsRequest, ListGroupsResponse};
use types::ErrorCode;

use super::Call;
use crate::answer::Reply;
use crate::coordinators;
use crate::guard::{Describe, Group, needs};

needs!(ListGroupsRequest: Describe on Group, Describe on Cluster);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: ListGroupsRequest) -> Reply {
    let request = ListGroups {
        states: request.states_filter,
        types: request.types_filter,
    };
    let asked = coordinators::ask_all(call.context, request).await;
    let access = call.access;
    call.to.later(async move {
        let mut response = ListGroupsResponse::default();
        for answer in join_all(asked).await {
            match answer {
                Ok(groups) => response.groups.extend(groups),
                // If one coordinator fails, the whole request fails. A partial list would look as
                // if groups did not exist.
                Err(error) => {
                    response.error_code = match error {
                        // The partition is changing its leader. After this code, clients ask again.
                        ErrorCode::NOT_COORDINATOR => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS.0,
                        other => other.0,
                    };
                    response.groups.clear();
                    break;
                }
            }
        }
        if !access.allows_cluster(Describe) {
            response
                .groups
                .retain(|it| access.allows(Describe, Group, &it.group_id));
        }
        response.groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
        response
    })
}
