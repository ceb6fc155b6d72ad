//! Sends the requests of the replica, and finds the addresses for them.

use std::collections::{BTreeMap, BTreeSet};

use env::Env;
use flow::reminder::Reminder;
use flow::wait::pause;
use futures_util::future::BoxFuture;
use peers::{Address, CallError, Peers};
use protocol::{BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, Str, VoteRequest};
use raft::{Endpoint, Input, Outcome, Refusal, Request};
use types::{BrokerId, ErrorCode};

use super::wire::{Answered, Asked, Rpc};
use super::{Job, Quorum, QuorumError, voters};

/// After so many fetches without a leader, the search for one slows down.
const QUICK_SEARCHES: usize = 40;
const WARNING_MS: i64 = 10_000;

pub(crate) struct Network<E: Env> {
    pub peers: Peers<E>,
    /// Where this node serves the quorum.
    endpoint: Option<Endpoint>,
    /// `controller.quorum.voters`.
    configured: BTreeMap<BrokerId, Address>,
    bootstrap: Vec<Address>,
    /// The last leader whose address another node has told.
    pub told: Option<(BrokerId, Address)>,
    /// The replica repeats all its requests when one fails. Those still in flight are not sent again.
    in_flight: BTreeSet<Call>,
    /// Fetches since the last answer of a leader.
    searches: usize,
    next_contact: usize,
    /// The addresses that belong to another cluster. `None` once a node of this one has answered.
    foreign: Option<BTreeSet<Address>>,
    pub warning: Reminder<WARNING_MS>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Call {
    to: Option<BrokerId>,
    address: Option<Address>,
    request: Request,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("no address is known")]
    NoAddress,
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("{0}")]
    Refused(ErrorCode),
}

impl<E: Env> Network<E> {
    pub fn new(
        peers: Peers<E>,
        endpoint: Option<Endpoint>,
        configured: BTreeMap<BrokerId, Address>,
        bootstrap: Vec<Address>,
    ) -> Network<E> {
        Network {
            peers,
            endpoint,
            configured,
            bootstrap,
            told: None,
            in_flight: BTreeSet::new(),
            searches: 0,
            next_contact: 0,
            foreign: Some(BTreeSet::new()),
            warning: Reminder::default(),
        }
    }

    /// Whether some voter has not heard yet that this leader has resigned.
    pub fn is_resigning(&self) -> bool {
        (self.in_flight.iter()).any(|call| matches!(call.request, Request::EndEpoch { .. }))
    }

    fn call<R: Rpc>(
        &self,
        to: &Address,
        asked: &Asked,
    ) -> Option<BoxFuture<'static, Result<Answered, Failure>>> {
        let request = R::write(asked)?;
        let (peers, to, wait_ms) = (self.peers.clone(), to.clone(), asked.wait_ms);
        Some(Box::pin(async move {
            let response = peers.call(&to, &request, wait_ms.into()).await?;
            R::read_answer(response).map_err(Failure::Refused)
        }))
    }
}

impl<E: Env> Quorum<E> {
    pub(crate) fn address_of(&self, id: BrokerId) -> Option<Address> {
        let (network, replica) = (&self.network, &self.log.as_ref()?.replica);
        if id == self.me.id {
            return network.endpoint.clone().map(|it| (it.host, it.port));
        }
        // The voters in a log that lags can be out of date.
        let told = network
            .told
            .as_ref()
            .filter(|(told, _)| *told == id && id == replica.leader_id());
        let known = network
            .configured
            .get(&id)
            .or(told.map(|(_, address)| address));
        known
            .cloned()
            .or_else(|| voters::address(replica.voters().latest(), id))
    }

    /// All nodes that may know the leader.
    fn contacts(&self) -> BTreeSet<Address> {
        let network = &self.network;
        let mut all: BTreeSet<_> = network
            .configured
            .values()
            .chain(&network.bootstrap)
            .cloned()
            .collect();
        all.extend(network.told.clone().map(|(_, address)| address));
        if let Some(log) = &self.log {
            all.extend(voters::others(log.replica.voters().latest(), self.me.id));
        }
        if let Some(own) = self.address_of(self.me.id) {
            all.remove(&own);
        }
        all
    }

    fn next_contact(&mut self) -> Option<Address> {
        let contacts = self.contacts();
        let index = self.network.next_contact.checked_rem(contacts.len())?;
        self.network.next_contact = index + 1;
        contacts.into_iter().nth(index)
    }

    pub(crate) fn send(&mut self, to: Option<BrokerId>, request: Request) {
        let address = match to {
            Some(id) => self.address_of(id),
            None => self.next_contact(),
        };
        let call = Call {
            to,
            address,
            request,
        };
        if !self.network.in_flight.insert(call.clone()) {
            return;
        }
        let (env, network, settings) = (self.env.clone(), &mut self.network, &self.settings);
        let wait_ms = settings.controller_quorum_fetch_timeout_ms / 4;
        let asked = Asked {
            request: call.request.clone(),
            cluster_id: Some(Str::from(self.replay.image.cluster_id().as_str())),
            sender: network.endpoint.clone(),
            wait_ms: wait_ms.try_into().unwrap_or(i32::MAX),
            bytes_max: if env.buggify("quorum: fetch one batch") {
                1
            } else {
                settings.controller_quorum_fetch_max_bytes
            },
        };
        let calling = call.address.as_ref().and_then(|to| {
            (network.call::<FetchRequest>(to, &asked))
                .or_else(|| network.call::<VoteRequest>(to, &asked))
                .or_else(|| network.call::<BeginQuorumEpochRequest>(to, &asked))
                .or_else(|| network.call::<EndQuorumEpochRequest>(to, &asked))
        });
        // A node that stays down is not asked fifty times a second.
        let is_fetch = matches!(call.request, Request::Fetch { .. });
        network.searches += usize::from(is_fetch);
        let backoff_ms = match call.request {
            Request::Fetch { .. } if network.searches <= QUICK_SEARCHES => 0,
            Request::EndEpoch { .. } => 0,
            _ => wait_ms / 2,
        };
        let job = Box::pin(async move {
            if env.buggify("quorum: late request") {
                pause(&env, wait_ms / 8).await;
            }
            let result = match calling {
                Some(calling) => calling.await,
                None => Err(Failure::NoAddress),
            };
            let is_news = |it: &Answered| !is_fetch || it.reply.leader != BrokerId::NONE;
            if !result.as_ref().is_ok_and(is_news) {
                pause(&env, backoff_ms).await;
            } else if env.buggify("quorum: late reply") {
                pause(&env, wait_ms / 8).await;
            }
            Job::Called(call, result)
        });
        self.calls.push(job);
    }

    pub(crate) fn called(
        &mut self,
        call: Call,
        result: Result<Answered, Failure>,
    ) -> Result<(), QuorumError> {
        self.network.in_flight.remove(&call);
        let is_gone = match &result {
            Ok(answered) => answered.reply.outcome == Outcome::Refused(Refusal::NotLeader),
            Err(Failure::Call(CallError::NotSent(error))) => error.is_refused(),
            Err(Failure::Refused(error)) => matches!(
                *error,
                ErrorCode::KAFKA_STORAGE_ERROR | ErrorCode::NOT_CONTROLLER
            ),
            Err(_) => false,
        };
        if let (true, Some(leader), Request::Fetch { .. }) = (is_gone, call.to, &call.request) {
            self.step(Input::LeaderGone { leader });
        }
        match result {
            Ok(answered) => self.replied(call.request, answered),
            Err(failure) => self.unanswered(call, &failure),
        }
    }

    fn replied(&mut self, request: Request, answered: Answered) -> Result<(), QuorumError> {
        let Answered {
            reply,
            leader_address,
            records,
        } = answered;
        self.network.foreign = None;
        let Some(election) = self.log.as_ref().map(|log| log.replica.election()) else {
            return Ok(());
        };
        if reply.epoch >= election.leader_epoch {
            if let Some(address) = leader_address {
                self.network.told = Some((reply.leader, address));
            }
            if matches!(
                reply.outcome,
                Outcome::Records { .. } | Outcome::Diverging { .. } | Outcome::Snapshot(_)
            ) {
                self.network.searches = 0;
                if reply.leader == self.me.id && election.voted != Some(self.me) {
                    return Err(QuorumError::IdTaken(self.me.id));
                }
            }
        }
        self.step_with(Input::Reply { request, reply }, &records);
        Ok(())
    }

    fn unanswered(&mut self, call: Call, failure: &Failure) -> Result<(), QuorumError> {
        if let Some((host, port)) = call.address {
            let (address, now) = (format!("{host}:{port}"), self.now().mono);
            let is_lost = self.network.searches > QUICK_SEARCHES
                && !matches!(call.request, Request::BeginEpoch { .. });
            if is_lost && self.network.warning.rings(now) {
                tracing::warn!(event = "controller_unreachable",
                    address, %failure, "this node finds no leader of the quorum, and a controller does not answer");
            }
            if matches!(
                failure,
                Failure::Refused(ErrorCode::INCONSISTENT_CLUSTER_ID)
            ) {
                let contacts = self.contacts();
                if let Some(foreign) = &mut self.network.foreign
                    && foreign.insert((host, port))
                    && foreign.is_superset(&contacts)
                {
                    let ours = self.replay.image.cluster_id().to_string();
                    return Err(QuorumError::OtherCluster { address, ours });
                }
            }
        }
        self.step(Input::Unanswered {
            request: call.request,
        });
        Ok(())
    }
}
