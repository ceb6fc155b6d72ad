//! The APIs of the share coordinator (keys 83 to 87). Only brokers use them.

use env::Env;
use protocol::ReadShareGroupStateSummaryRequest;

use super::Call;
use crate::guard::{ClusterAction, needs};
use crate::net::answer::Reply;
use crate::share::state_wire::StateMessage;
use crate::share::{listing, state};

needs!(
    InitializeShareGroupStateRequest, ReadShareGroupStateRequest, WriteShareGroupStateRequest,
    DeleteShareGroupStateRequest, ReadShareGroupStateSummaryRequest: ClusterAction on Cluster
);

pub(crate) async fn summarize<E: Env>(
    call: Call<'_, E>,
    request: ReadShareGroupStateSummaryRequest,
) -> Reply {
    if request.ottla_coordinators.is_empty() || call.access.check_cluster(ClusterAction).is_err() {
        return handle(call, request).await;
    }
    let coordinators = call.context.coordinators.clone();
    (call.to).later(async move { listing::answer(&coordinators, request).await })
}

pub(crate) async fn handle<E: Env, M: StateMessage>(call: Call<'_, E>, message: M) -> Reply {
    let allowed = call.access.check_cluster(ClusterAction);
    let mut asked = Vec::new();
    for request in message.requests() {
        asked.push(match allowed.and(request) {
            Ok(request) => Ok(state::submit(&call.context.coordinators, request).await),
            Err(error) => Err(error),
        });
    }
    call.to.later(async move {
        let mut answers = Vec::new();
        for answer in asked {
            answers.push(async { answer?.await }.await);
        }
        message.response(answers)
    })
}
