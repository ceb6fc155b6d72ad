//! ShareGroupHeartbeat: the only request of a member of a share group to its coordinator.

use protocol::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, Str};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;
use crate::incremental::Draft;
use crate::share::{Job, Purpose, Share};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShareGroupHeartbeat {
    pub client_id: Str,
    pub client_host: Str,
    pub request: ShareGroupHeartbeatRequest,
}

impl Ask<GroupCoordinator> for ShareGroupHeartbeat {
    type Answer = ShareGroupHeartbeatResponse;

    fn decide(self, mut with: With<'_>, to: ReplyTo<Self>) {
        let group_id = &self.request.group_id;
        let job = with
            .soft
            .share_jobs
            .get(group_id)
            .map(Job::keeps_members_out);
        let answer = if job == Some(true) {
            self.refusal()(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
        } else {
            let epoch_min = job.is_none().then(|| Job::epoch_min(&with));
            match Draft::<Share>::decide(&mut with, group_id, |draft| {
                draft.heartbeat(&self, epoch_min)
            }) {
                Ok((response, work)) => {
                    if let Some(work) = work {
                        Job::start(&mut with, work, Purpose::Assignment);
                    }
                    response
                }
                Err(refusal) => ShareGroupHeartbeatResponse {
                    error_message: Some(refusal.message),
                    ..self.refusal()(refusal.code)
                },
            }
        };
        with.out.answer(to, answer);
    }
}

impl GroupRequest for ShareGroupHeartbeat {
    const JOINS: bool = true;

    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> ShareGroupHeartbeatResponse + Send + use<> {
        |error| ShareGroupHeartbeatResponse {
            error_code: error.0,
            error_message: crate::demand::explain(error),
            ..Default::default()
        }
    }
}
