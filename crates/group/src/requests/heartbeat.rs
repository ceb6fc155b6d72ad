//! Heartbeat: keeps a session alive.

use protocol::{HeartbeatRequest, HeartbeatResponse, Str};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, With};
use crate::consumer::Consumer;
use crate::coordinator::GroupCoordinator;
use crate::incremental::Draft;

#[derive(Clone, Debug, PartialEq)]
pub struct Heartbeat {
    pub request: HeartbeatRequest,
}

impl Ask<GroupCoordinator> for Heartbeat {
    type Answer = HeartbeatResponse;

    fn decide(self, mut with: With<'_>, to: ReplyTo<Self>) {
        let request = &self.request;
        let error = if request.group_id.is_empty() {
            ErrorCode::INVALID_GROUP_ID
        } else if with.core.is_consumer_group(&request.group_id)
            && !Consumer::try_downgrade(&mut with, &request.group_id)
        {
            Draft::<Consumer>::decide(&mut with, &request.group_id, |draft| {
                draft.classic_heartbeat(request)
            })
            .unwrap_or_else(|refusal| refusal.code)
        } else {
            let live = with.core.with_classic(
                with.soft,
                with.now,
                &request.group_id,
                with.out,
                |group, turn| group.heartbeat(turn, request),
            );
            live.unwrap_or(ErrorCode::UNKNOWN_MEMBER_ID)
        };
        with.out.answer(to, answer(error));
    }
}

impl GroupRequest for Heartbeat {
    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> HeartbeatResponse + Send + use<> {
        |error| {
            // Like Kafka, accept heartbeats while the group is loading. The session starts again
            // afterwards.
            answer(match error {
                ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => ErrorCode::NONE,
                other => other,
            })
        }
    }
}

fn answer(error: ErrorCode) -> HeartbeatResponse {
    HeartbeatResponse {
        error_code: error.0,
        ..Default::default()
    }
}
