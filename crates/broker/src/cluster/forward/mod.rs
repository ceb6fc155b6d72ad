//! Sends requests to the active controller, on whichever node it runs.
//!
//! A request is repeated only if it certainly had no effect. Requests of clients travel in an
//! Envelope (KIP-590). The broker has checked their rights before.

pub(crate) mod envelope;
mod requests;
mod voters;

use std::sync::Arc;

use env::{Clock, Either, Env, race, watch};
use flow::wait::{pause, within};
use metadata::Image;
use peers::{Address, CallError, Peers};
use protocol::Request;
use quorum::{Leader, QuorumHandle, Status};
use security::Principal;
use tokio::sync::Semaphore;
use types::{BrokerId, ErrorCode, backoff_ms};

use crate::guard::Identity;

pub(crate) use self::voters::{describe_request, partition_of};

/// How long a request waits for an active controller. An election takes less.
const SEARCH_MS: i64 = 5_000;
/// How long the controller may take for the request of a client, and this node to apply the result.
const DECISION_MS: i64 = 5_000;
/// The answer of a controller that resigns can arrive after the news of its successor.
const LAST_ANSWER_MS: i64 = 100;
const RETRY_MS_MIN: i64 = 5;
const RETRY_MS_MAX: i64 = 200;
/// Requests of clients that are forwarded at one time. Each takes a connection.
const ENVELOPES_MAX: usize = 8;

/// A request that the active controller answers.
pub(crate) trait ToController: Request + 'static {
    const ROUTE: Route<Self::Response>;

    /// Asks this node. The errors are those of [`QuorumHandle::decide`].
    fn ask_here(
        self,
        quorum: &QuorumHandle,
        sender: &Principal,
    ) -> impl Future<Output = Result<Self::Response, ErrorCode>> + Send;
}

pub(crate) enum Route<Response> {
    /// A node's own request is sent as it is. The function returns the error code of its response.
    Direct(fn(&Response) -> i16),
    /// A client's request that only reads.
    Read,
    /// A client's request whose result this node must have applied before it answers.
    Write,
}

type LeaderOf = fn(&Status) -> &Option<Leader>;

#[derive(Clone)]
pub(crate) struct ControllerHandle<E: Env> {
    pub quorum: QuorumHandle,
    me: BrokerId,
    peers: Peers<E>,
    applied: watch::Receiver<Arc<Image>>,
    envelopes: Arc<Semaphore>,
}

impl<E: Env> ControllerHandle<E> {
    pub fn new(
        quorum: QuorumHandle,
        peers: Peers<E>,
        applied: watch::Receiver<Arc<Image>>,
    ) -> Self {
        let me = applied.borrow().node_id();
        let envelopes = if peers.env.buggify("forward: one at a time") {
            1
        } else {
            ENVELOPES_MAX
        };
        ControllerHandle {
            quorum,
            me,
            peers,
            applied,
            envelopes: Arc::new(Semaphore::new(envelopes)),
        }
    }

    /// Returns when the decision is committed.
    ///
    /// # Errors
    /// `REQUEST_TIMED_OUT` if there is no controller, no answer, or this node cannot apply the change;
    /// the request may have had its effect.
    /// `KAFKA_STORAGE_ERROR` if the controller's disk is full.
    pub async fn ask<R: ToController>(&self, request: R) -> Result<R::Response, ErrorCode> {
        self.ask_for(&Identity::NOBODY, request).await
    }

    /// The same for the request of a client.
    pub async fn ask_for<R: ToController>(
        &self,
        sender: &Identity,
        request: R,
    ) -> Result<R::Response, ErrorCode> {
        self.search(sender, request, |it| &it.leader, || true).await
    }

    /// The same for a request that is true only while the disk `hangs`. Such a node cannot fetch metadata,
    /// and so forgets the leader.
    pub async fn ask_while_hung<R: ToController>(
        &self,
        request: R,
        hangs: impl Fn() -> bool,
    ) -> Result<R::Response, ErrorCode> {
        self.search(&Identity::NOBODY, request, |it| &it.last_leader, hangs)
            .await
    }

    async fn search<R: ToController>(
        &self,
        sender: &Identity,
        request: R,
        leader_of: LeaderOf,
        is_true: impl Fn() -> bool,
    ) -> Result<R::Response, ErrorCode> {
        let env = &self.peers.env;
        let deadline = env.clock().mono().after_ms(SEARCH_MS);
        let (mut status, mut retries) = (self.quorum.status.clone(), 0);
        while env.clock().mono() < deadline && is_true() {
            let leader = leader_of(&status.borrow_and_update()).clone();
            let result = match leader {
                Some(leader) if leader.id == self.me => {
                    request
                        .clone()
                        .ask_here(&self.quorum, &sender.principal)
                        .await
                }
                Some(Leader {
                    epoch,
                    address: Some(address),
                    ..
                }) => {
                    let is_replaced =
                        |it: &Status| it.leader.as_ref().is_some_and(|it| it.epoch > epoch);
                    let replaced = async {
                        let _ = status.wait_for(is_replaced).await;
                        pause(env, LAST_ANSWER_MS).await;
                    };
                    match race(Box::pin(self.send(&address, sender, &request)), replaced).await {
                        Either::First(Ok(response)) if matches!(R::ROUTE, Route::Write) => {
                            let applied = within(env, DECISION_MS, Box::pin(self.catch_up())).await;
                            applied
                                .map(|()| response)
                                .ok_or(ErrorCode::REQUEST_TIMED_OUT)
                        }
                        Either::First(result) => result,
                        Either::Second(()) => break,
                    }
                }
                _ => Err(ErrorCode::NOT_CONTROLLER),
            };
            if !matches!(result, Err(ErrorCode::NOT_CONTROLLER)) {
                return result;
            }
            let retry_ms = backoff_ms(RETRY_MS_MIN, retries, RETRY_MS_MAX);
            if let Some(Err(_)) = within(env, retry_ms, status.changed()).await {
                break;
            }
            retries += 1;
        }
        Err(ErrorCode::REQUEST_TIMED_OUT)
    }

    /// Asks until a controller answers. Only for requests that may be carried out twice.
    pub async fn insist<R: ToController>(&self, request: &R) -> R::Response {
        loop {
            match self.ask(request.clone()).await {
                Ok(response) => return response,
                Err(_) => pause(&self.peers.env, RETRY_MS_MAX / 2).await,
            }
        }
    }

    async fn send<R: ToController>(
        &self,
        to: &Address,
        sender: &Identity,
        request: &R,
    ) -> Result<R::Response, ErrorCode> {
        let failed = |error| match error {
            CallError::NotSent(_) => ErrorCode::NOT_CONTROLLER,
            CallError::Unanswered(_) => ErrorCode::REQUEST_TIMED_OUT,
        };
        if let Route::Direct(error_of) = R::ROUTE {
            // A lost heartbeat must time out before the broker's session does.
            let response = self.peers.call(to, request, 0).await.map_err(failed)?;
            return match ErrorCode(error_of(&response)) {
                error @ (ErrorCode::NOT_CONTROLLER
                | ErrorCode::REQUEST_TIMED_OUT
                | ErrorCode::KAFKA_STORAGE_ERROR) => Err(error),
                _ => Ok(response),
            };
        }
        let turn = within(&self.peers.env, SEARCH_MS, self.envelopes.acquire()).await;
        let _turn = turn.ok_or(ErrorCode::NOT_CONTROLLER)?;
        let (envelope, version) =
            envelope::wrap(sender, request).ok_or(ErrorCode::INVALID_REQUEST)?;
        let response = self
            .peers
            .call(to, &envelope, DECISION_MS)
            .await
            .map_err(failed)?;
        envelope::unwrap::<R>(response, version)
    }

    /// Waits until this node has applied everything that is committed now.
    async fn catch_up(&self) {
        loop {
            let leader = self.quorum.status.borrow().leader.clone();
            if let Some(address) = leader.and_then(|leader| leader.address)
                && let Ok(response) = self
                    .send(&address, &Identity::NOBODY, &describe_request())
                    .await
                && let Some(quorum) = partition_of(&response)
            {
                let has_all = |image: &Arc<Image>| image.position().0.0 >= quorum.high_watermark;
                // An error means that the node stops.
                let _ = self.applied.clone().wait_for(has_all).await;
                return;
            }
            pause(&self.peers.env, RETRY_MS_MAX).await;
        }
    }
}
