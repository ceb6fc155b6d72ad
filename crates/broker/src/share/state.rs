//! Sends requests to the coordinator of a share partition, on this node or another.

use channel::Dialer;
use env::{Clock, Env};
use flow::wait::{pause, rare_pause};
use metadata::names::SHARE_STATE_TOPIC;
use protocol::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};
use share::ShareKey;
use share::coordinator::{Request, Response, ShareCoordinator};
use state_machine::Kind;
use types::{ErrorCode, backoff_ms};

use crate::cluster::auto_create;
use crate::coordinators;
use crate::coordinators::lanes::{Batched, Lanes};
use crate::coordinators::{Coordinators, Origin};

/// No further attempt begins after this time. Clients wait 30 seconds for their answer.
const RETRY_MS: i64 = 15_000;
const BACKOFF_MS_MIN: i64 = 10;
const BACKOFF_MS_MAX: i64 = 500;

/// A request to a share coordinator. Repeating it does no harm.
pub(crate) trait StateRequest:
    Kind<Response, Answer = Result<Self::Value, ErrorCode>> + Into<Request> + Clone + Send + Sync
{
    type Value: Send;
    type Message: Batched<Item = Self, Result = Result<Self::Value, ErrorCode>>;

    fn key(&self) -> &ShareKey;
    fn lanes<E: Env>(all: &StateLanes<E>) -> &Lanes<E, Self::Message>;
}

/// The ways to the share coordinators of other nodes. They connect when they are first used.
pub(crate) struct StateLanes<E: Env> {
    pub(super) initialize: Lanes<E, InitializeShareGroupStateRequest>,
    pub(super) read: Lanes<E, ReadShareGroupStateRequest>,
    pub(super) write: Lanes<E, WriteShareGroupStateRequest>,
    pub(super) delete: Lanes<E, DeleteShareGroupStateRequest>,
    pub(super) summarize: Lanes<E, ReadShareGroupStateSummaryRequest>,
}

impl<E: Env> StateLanes<E> {
    pub fn new(env: &E, dialer: &Dialer) -> StateLanes<E> {
        StateLanes {
            initialize: Lanes::new(env, dialer),
            read: Lanes::new(env, dialer),
            write: Lanes::new(env, dialer),
            delete: Lanes::new(env, dialer),
            summarize: Lanes::new(env, dialer),
        }
    }
}

/// Asks the coordinator, and tries again while it moves or loads.
///
/// # Errors
/// `COORDINATOR_NOT_AVAILABLE` if the time is up. The request may have had its effect.
pub(crate) async fn ask<E: Env, R: StateRequest>(
    coordinators: &Coordinators<E>,
    request: R,
) -> Result<R::Value, ErrorCode> {
    let clock = coordinators.env.clock();
    let deadline = clock.mono().after_ms(RETRY_MS);
    let mut retries = 0;
    loop {
        rare_pause(&coordinators.env, "share state is late", 50).await;
        match ask_once(coordinators, request.clone()).await {
            Err(
                ErrorCode::NOT_COORDINATOR
                | ErrorCode::COORDINATOR_NOT_AVAILABLE
                | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            ) => {}
            // The coordinator has not heard of a new topic yet.
            Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
                if coordinators
                    .cluster
                    .image()
                    .has_partition(request.key().partition) => {}
            answer => return answer,
        }
        if clock.mono() >= deadline {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let pause_ms = backoff_ms(BACKOFF_MS_MIN, retries, BACKOFF_MS_MAX);
        pause(&coordinators.env, pause_ms).await;
        retries += 1;
    }
}

async fn ask_once<E: Env, R: StateRequest>(
    coordinators: &Coordinators<E>,
    request: R,
) -> Result<R::Value, ErrorCode> {
    const UNAVAILABLE: ErrorCode = ErrorCode::COORDINATOR_NOT_AVAILABLE;
    let created = Box::pin(auto_create::internal_topic(
        &coordinators.cluster,
        SHARE_STATE_TOPIC,
    ))
    .await;
    created.or(Err(UNAVAILABLE))?;
    let key = request.key().to_string();
    match coordinators::leader_of(&coordinators.cluster.image(), SHARE_STATE_TOPIC, &key) {
        Some(broker) if broker == coordinators.cluster.config.node_id => {
            submit(coordinators, request).await.await
        }
        Some(broker) => {
            let lanes = R::lanes(&coordinators.share_state);
            (lanes.call(&coordinators.cluster, broker, request).await).ok_or(UNAVAILABLE)?
        }
        None => Err(UNAVAILABLE),
    }
}

/// Puts a request into the queue of its coordinator on this node.
pub(crate) async fn submit<E: Env, R: StateRequest>(
    coordinators: &Coordinators<E>,
    request: R,
) -> impl Future<Output = Result<R::Value, ErrorCode>> + Send + use<E, R> {
    let key = request.key().to_string();
    let partition =
        coordinators::partition_of(&coordinators.cluster.image(), SHARE_STATE_TOPIC, &key);
    let asked = coordinators
        .submit::<ShareCoordinator, R>(partition, Origin::default(), request)
        .await;
    async move { asked.await.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?? }
}
