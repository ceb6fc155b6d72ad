//! The connections to a cluster and its metadata.
//!
//! Connections are opened when they are needed, and again if they break. Every operation has a
//! deadline for all its tries. The pause between tries doubles. A request that changes something is
//! sent again only if the failed try certainly had no effect ([`Repeat::WhenNotDone`]).

use std::collections::BTreeMap;

use env::entropy::ChaCha8Rng;
use env::{Clock, Entropy, Env};
use protocol::metadata_request::MetadataRequestTopic;
use protocol::{FindCoordinatorRequest, MetadataRequest, MetadataResponse, Request, Str};
use rand_core::Rng;
use types::{ErrorCode, Mono};

use crate::any_broker::AnyBroker;
use crate::any_env::AnyEnv;
use crate::connection::Connection;
use crate::metadata::ByBroker;
use crate::metadata::{Metadata, TopicPartition};
use crate::options::ClientOptions;
use crate::{Error, Outcome, Result};

/// Each lane has its own connection to a broker. A broker answers the requests of a connection in
/// order, so a waiting join would delay a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Short requests.
    Main,
    /// Requests of group members. A join waits for other members.
    Group,
}

/// Whether to send a request again after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeat {
    /// If the error can be temporary. For requests that are safe to repeat.
    Always,
    /// Only if the failed try certainly had no effect.
    WhenNotDone,
    /// No. The caller repeats it, and can do other things before.
    Never,
}

/// Which topics a metadata request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topics<'a> {
    /// Only brokers.
    None,
    /// All topics.
    All,
    /// The topics with these names.
    Named(&'a [Str]),
}

/// What a coordinator manages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CoordinatorKind {
    /// A consumer group.
    Group = 0,
    /// A transactional id.
    Transaction = 1,
}

/// The connections to a cluster and its metadata.
#[derive(Debug)]
pub struct Cluster<E: Env> {
    env: E,
    options: ClientOptions,
    metadata: Metadata,
    connections: BTreeMap<(Lane, i32), Connection<E>>,
    any: AnyBroker<E>,
    coordinators: Coordinators,
    rng: ChaCha8Rng,
    allow_auto_create: bool,
}

/// The brokers that coordinate groups and transactions.
#[derive(Clone, Debug, Default)]
struct Coordinators(BTreeMap<(CoordinatorKind, Str), i32>);

impl Coordinators {
    fn get(&self, kind: CoordinatorKind, key: &Str) -> Option<i32> {
        self.0.get(&(kind, key.clone())).copied()
    }

    fn set(&mut self, kind: CoordinatorKind, key: &Str, id: i32) {
        self.0.insert((kind, key.clone()), id);
    }

    fn forget(&mut self, kind: CoordinatorKind, key: &Str) {
        self.0.remove(&(kind, key.clone()));
    }
}

impl Cluster<AnyEnv> {
    fn learn(&mut self, metadata: &Metadata, coordinators: &Coordinators) {
        (self.metadata, self.coordinators) = (metadata.clone(), coordinators.clone());
    }
}

/// After this many failed tries in a row, a warning is logged. Most temporary errors, such as a
/// change of the leader, end earlier.
pub(crate) const QUIET_TRIES: u32 = 4;

/// Pauses between tries, until a deadline.
#[derive(Debug)]
pub struct Backoff {
    deadline: Mono,
    tries: u32,
    /// The error of the last try.
    last: Option<Error>,
}

impl Backoff {
    /// Pauses between tries until `deadline`.
    #[must_use]
    pub fn new(deadline: Mono) -> Backoff {
        Backoff {
            deadline,
            tries: 0,
            last: None,
        }
    }
}

impl<E: Env> Cluster<E> {
    /// Does not connect yet.
    #[must_use]
    pub fn new(env: &E, options: ClientOptions) -> Cluster<E> {
        Cluster {
            env: env.clone(),
            rng: env
                .entropy()
                .stream("client", types::fnv1a(&options.client_id)),
            options,
            metadata: Metadata::default(),
            connections: BTreeMap::new(),
            any: AnyBroker::new(),
            coordinators: Coordinators::default(),
            allow_auto_create: false,
        }
    }

    /// A copy without connections, for another task.
    pub(crate) fn fork(&self) -> Cluster<AnyEnv> {
        let mut fork = Cluster::new(&AnyEnv::of(&self.env), self.options.clone());
        fork.learn(&self.metadata, &self.coordinators);
        fork
    }

    /// Lets metadata requests create missing topics, if the brokers allow it.
    pub fn set_allow_auto_create(&mut self, allow: bool) {
        self.allow_auto_create = allow;
    }

    /// Switches [`ClientOptions::accepts_stale_offsets`] off, before offsets decide a change.
    pub fn require_current_offsets(&mut self) {
        self.options.accepts_stale_offsets = false;
    }

    /// The environment.
    #[must_use]
    pub fn env(&self) -> &E {
        &self.env
    }

    /// The options.
    #[must_use]
    pub fn options(&self) -> &ClientOptions {
        &self.options
    }

    /// The metadata.
    #[must_use]
    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// The metadata, for updates from other responses.
    pub fn metadata_mut(&mut self) -> &mut Metadata {
        &mut self.metadata
    }

    /// The current time.
    #[must_use]
    pub fn now(&self) -> Mono {
        self.env.clock().mono()
    }

    /// The deadline of an operation that starts now.
    #[must_use]
    pub fn deadline(&self) -> Mono {
        self.now().after(self.options.timeout)
    }

    pub(crate) fn pause_ms(&mut self, tries: u32) -> i64 {
        pause_ms(&self.options, tries, &mut self.rng)
    }

    /// The deadline of a request that is sent now.
    pub(crate) fn request_deadline(&self, deadline: Mono) -> Mono {
        deadline.min(self.now().after(self.options.request_timeout))
    }

    /// Waits before the next try.
    ///
    /// # Errors
    /// The next try would start after the deadline. Returns `error`, or the error before it, if
    /// that [says more](Error::after).
    pub async fn pause(&mut self, backoff: &mut Backoff, error: Error) -> Result<()> {
        let pause = pause_ms(&self.options, backoff.tries, &mut self.rng);
        backoff.tries += 1;
        self.change_broker();
        let at = self.now().after_ms(pause);
        if at >= backoff.deadline {
            return Err(error.after(backoff.last.take()));
        }
        tracing::debug!(%error, pause, "trying again");
        backoff.last = Some(error);
        self.env.clock().sleep_until(at).await;
        Ok(())
    }

    /// Returns an open connection to any broker. If there is none, connects to a known broker or to
    /// the bootstrap list.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn any(&mut self, deadline: Mono) -> Result<Connection<E>> {
        let connect = (self.any).connect(
            &self.env,
            &self.options,
            &self.metadata,
            &mut self.rng,
            deadline,
        );
        let connection = connect.await?;
        self.any.keep(connection.clone());
        Ok(connection)
    }

    /// Asks another broker for metadata and coordinators from now on.
    pub fn change_broker(&mut self) {
        self.any.change(&self.options, &self.metadata);
    }

    /// Returns a connection to the broker with this id.
    ///
    /// # Errors
    /// The broker is unknown or does not answer.
    pub async fn node(&mut self, lane: Lane, id: i32, deadline: Mono) -> Result<Connection<E>> {
        if let Some(connection) = self.connections.get(&(lane, id)) {
            if !connection.is_closed() {
                return Ok(connection.clone());
            }
            self.connections.remove(&(lane, id));
        }
        let Some(node) = self.metadata.node(id) else {
            return Err(Error::server_with(
                ErrorCode::BROKER_NOT_AVAILABLE,
                Some(&format!("The cluster has no broker {id}.")),
            ));
        };
        let (host, port) = (node.host.clone(), node.port);
        let connect = Connection::connect(&self.env, &self.options, &host, port, deadline);
        let connection = connect.await?;
        self.connections.insert((lane, id), connection.clone());
        Ok(connection)
    }

    /// Sends one metadata request.
    ///
    /// # Errors
    /// No broker answers. If only a topic has an error, see [`Metadata::topic_error`].
    pub async fn refresh(&mut self, topics: Topics<'_>, deadline: Mono) -> Result<()> {
        self.describe(topics, Repeat::Never, deadline).await?;
        Ok(())
    }

    /// Sends metadata requests until a broker answers.
    ///
    /// # Errors
    /// No broker answered before `deadline`.
    pub async fn refresh_until(&mut self, topics: Topics<'_>, deadline: Mono) -> Result<()> {
        self.describe(topics, Repeat::Always, deadline).await?;
        Ok(())
    }

    /// Refreshes the metadata, and returns the response, so that another `Cluster` can apply it.
    pub(crate) async fn describe(
        &mut self,
        topics: Topics<'_>,
        repeat: Repeat,
        deadline: Mono,
    ) -> Result<MetadataResponse> {
        let mut backoff = Backoff::new(deadline);
        loop {
            match self.describe_once(topics, deadline).await {
                Err(error) if error.is_retriable() && repeat != Repeat::Never => {
                    self.pause(&mut backoff, error).await?
                }
                result => return result,
            }
        }
    }

    async fn describe_once(
        &mut self,
        topics: Topics<'_>,
        deadline: Mono,
    ) -> Result<MetadataResponse> {
        let connection = self.any(deadline).await?;
        let deadline = self.request_deadline(deadline);
        let allow = self.allow_auto_create;
        let call = connection.call(|version| metadata_request(topics, allow, version), deadline);
        let response = call.await.map_err(Error::only_asked)?;
        self.apply(&response, topics == Topics::All)?;
        Ok(response)
    }

    /// With `all`, the response describes all topics.
    pub(crate) fn apply(&mut self, response: &MetadataResponse, all: bool) -> Result<()> {
        let now = self.now();
        self.metadata.apply(response, all, now)
    }

    /// Returns the leader of a partition and its epoch. Updates the metadata until there is a
    /// leader.
    ///
    /// # Errors
    /// There was no leader before `deadline`, or the client may not read the topic.
    pub async fn leader(&mut self, at: &TopicPartition, deadline: Mono) -> Result<(i32, i32)> {
        let mut backoff = Backoff::new(deadline);
        loop {
            let error = match self.metadata.leader(at) {
                Ok(leader) => return Ok(leader),
                Err(error) => error,
            };
            let topics = [at.topic.clone()];
            match self.refresh(Topics::Named(&topics), deadline).await {
                Ok(()) if self.metadata.leader(at).is_ok() => {}
                Ok(()) => {
                    let error = self.metadata.leader(at).err().unwrap_or(error);
                    if !error.is_retriable() {
                        return Err(error);
                    }
                    self.pause(&mut backoff, error).await?;
                }
                Err(error) if error.is_retriable() => self.pause(&mut backoff, error).await?,
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends a request to any broker, and repeats it as `repeat` says.
    ///
    /// `check` returns the error of the whole response, if it has one.
    ///
    /// # Errors
    /// The error of the last try.
    pub async fn call_any<R: Request>(
        &mut self,
        repeat: Repeat,
        deadline: Mono,
        build: impl Fn(i16) -> R + Send + Sync,
        check: impl Fn(&R::Response) -> Result<()> + Send + Sync,
    ) -> Result<R::Response> {
        let mut backoff = Backoff::new(deadline);
        loop {
            let connection = self.any(deadline).await;
            match self.call_once(connection, deadline, &build, &check).await {
                Ok(response) => return Ok(response),
                Err(error) if may_repeat(&error, repeat) => self.pause(&mut backoff, error).await?,
                Err(error) => return Err(error),
            }
        }
    }

    async fn call_once<R: Request>(
        &self,
        connection: Result<Connection<E>>,
        deadline: Mono,
        build: &(impl Fn(i16) -> R + Sync),
        check: &(impl Fn(&R::Response) -> Result<()> + Sync),
    ) -> Result<R::Response> {
        let until = self.request_deadline(deadline);
        let response = connection?.call(build, until).await?;
        check(&response)?;
        Ok(response)
    }

    /// Sends a request to one broker, and repeats it as `repeat` says.
    ///
    /// # Errors
    /// The error of the last try.
    pub async fn call_node<R: Request>(
        &mut self,
        node: i32,
        repeat: Repeat,
        deadline: Mono,
        build: impl Fn(i16) -> R + Send + Sync,
        check: impl Fn(&R::Response) -> Result<()> + Send + Sync,
    ) -> Result<R::Response> {
        let mut backoff = Backoff::new(deadline);
        loop {
            let connection = self.node(Lane::Main, node, deadline).await;
            match self.call_once(connection, deadline, &build, &check).await {
                Ok(response) => return Ok(response),
                Err(error) if may_repeat(&error, repeat) => self.pause(&mut backoff, error).await?,
                Err(error) => return Err(error),
            }
            // The broker may have another address now. If this fails, the next try says why.
            let _ = self.refresh(Topics::None, deadline).await;
        }
    }

    /// Sends a request to the coordinator of `key`, and repeats it as `repeat` says. Finds the
    /// coordinator first, if necessary.
    ///
    /// # Errors
    /// The error of the last try.
    pub async fn call_coordinator<R: Request>(
        &mut self,
        kind: CoordinatorKind,
        key: &Str,
        repeat: Repeat,
        deadline: Mono,
        build: impl Fn(i16) -> R + Send + Sync,
        check: impl Fn(&R::Response) -> Result<()> + Send + Sync,
    ) -> Result<R::Response> {
        let mut backoff = Backoff::new(deadline);
        loop {
            let connection = self.coordinator(kind, key, Lane::Main, deadline).await;
            match self.call_once(connection, deadline, &build, &check).await {
                Ok(response) => return Ok(response),
                Err(error) => {
                    self.note_coordinator_error(kind, key, &error);
                    if !may_repeat(&error, repeat) {
                        return Err(error);
                    }
                    self.pause(&mut backoff, error).await?;
                }
            }
        }
    }

    /// Forgets the coordinator of `key` if the error can mean that it has changed.
    pub fn note_coordinator_error(&mut self, kind: CoordinatorKind, key: &Str, error: &Error) {
        let moved = matches!(
            error.code(),
            Some(
                ErrorCode::NOT_COORDINATOR
                    | ErrorCode::COORDINATOR_NOT_AVAILABLE
                    | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
                    | ErrorCode::REQUEST_TIMED_OUT
            )
        );
        if moved || error.is_connection() {
            self.coordinators.forget(kind, key);
            self.change_broker();
        }
    }

    /// Returns a connection to the coordinator of `key`. Finds the coordinator first, if necessary.
    ///
    /// # Errors
    /// There is no coordinator yet, or it does not answer.
    pub async fn coordinator(
        &mut self,
        kind: CoordinatorKind,
        key: &Str,
        lane: Lane,
        deadline: Mono,
    ) -> Result<Connection<E>> {
        let id = match self.known_coordinator(kind, key) {
            Some(id) => id,
            None => {
                let id = self.find_coordinator(kind, key, deadline).await?;
                self.coordinators.set(kind, key, id);
                id
            }
        };
        let connection = self.node(lane, id, deadline).await;
        if connection.is_err() {
            self.coordinators.forget(kind, key);
        }
        connection
    }

    /// The coordinator of `key`, if it is known.
    #[must_use]
    pub fn known_coordinator(&self, kind: CoordinatorKind, key: &Str) -> Option<i32> {
        let id = self.coordinators.get(kind, key);
        // A broker that has stopped leaves the metadata, and another one takes its keys.
        id.filter(|id| self.metadata.node(*id).is_some())
    }

    async fn find_coordinator(
        &mut self,
        kind: CoordinatorKind,
        key: &Str,
        deadline: Mono,
    ) -> Result<i32> {
        let connection = self.any(deadline).await?;
        let until = self.request_deadline(deadline);
        let build = |version| {
            let mut request = FindCoordinatorRequest {
                key_type: kind as i8,
                ..FindCoordinatorRequest::default()
            };
            if version >= 4 {
                request.coordinator_keys = vec![key.clone()];
            } else {
                request.key = key.clone();
            }
            request
        };
        let call = connection.call(build, until);
        let response = call.await.map_err(Error::only_asked)?;
        let found = match response.coordinators.first() {
            Some(c) => (c.error_code, &c.error_message, c.node_id, &c.host, c.port),
            None => {
                let r = &response;
                (r.error_code, &r.error_message, r.node_id, &r.host, r.port)
            }
        };
        let (code, message, id, host, port) = found;
        Error::check(code, message.as_deref())?;
        let port = u16::try_from(port).map_err(|_| {
            Error::protocol(connection.peer(), "the coordinator has an invalid port")
        })?;
        let rack = self.metadata.node(id).and_then(|node| node.rack.clone());
        self.metadata.set_node(id, host, port, rack.as_deref());
        Ok(id)
    }
}

/// A request that is sent to the leaders of many partitions.
pub(crate) struct PerPartition<B, S> {
    /// The first version that supports the request.
    pub version_min: i16,
    pub repeat: Repeat,
    /// A request may take all the time of the operation, because a second one would begin the work anew.
    pub takes_long: bool,
    /// Builds the request for one leader.
    pub build: B,
    /// Splits the response into results of partitions.
    pub split: S,
}

impl<E: Env> Cluster<E> {
    /// Sends each leader one request for all of its partitions. Repeats it for partitions with
    /// temporary errors.
    pub(crate) async fn per_partition<R, I, O>(
        &mut self,
        items: BTreeMap<TopicPartition, I>,
        deadline: Mono,
        how: PerPartition<
            impl Fn(i16, Vec<(TopicPartition, I)>) -> R + Send + Sync,
            impl Fn(R::Response) -> Vec<(TopicPartition, Result<O>)> + Send + Sync,
        >,
    ) -> BTreeMap<TopicPartition, Result<O>>
    where
        R: Request,
        I: Clone + Send,
        O: Send,
    {
        let mut done = BTreeMap::new();
        let mut left = items;
        let mut backoff = Backoff::new(deadline);
        loop {
            let refreshed = self.refresh_leaders(left.keys(), deadline).await;
            let mut leaders = ByBroker::default();
            let mut failed: Vec<(TopicPartition, Error)> = Vec::new();
            for at in left.keys() {
                match self.metadata.leader(at) {
                    Ok((leader, _)) => leaders.add(leader, at),
                    // If the metadata request failed, its error says more.
                    Err(error) => {
                        let why = refreshed.clone().err().unwrap_or(error);
                        failed.push((at.clone(), why));
                    }
                }
            }
            for (leader, asked) in leaders.into_vec() {
                let item = |at: &TopicPartition| Some((at.clone(), left.get(at)?.clone()));
                let items = asked.iter().filter_map(item).collect();
                match self.ask_leader(leader, items, deadline, &how).await {
                    Ok(answers) => {
                        for (at, answer) in answers {
                            match answer {
                                Err(error) => failed.push((at, error)),
                                Ok(value) => {
                                    left.remove(&at);
                                    done.insert(at, Ok(value));
                                }
                            }
                        }
                    }
                    Err(error) => failed.extend(asked.into_iter().map(|at| (at, error.clone()))),
                }
            }
            // The partitions to ask again, with the error before the current one.
            let mut again: Vec<(TopicPartition, Option<Error>)> = Vec::new();
            let mut last_error = None;
            for (at, error) in failed {
                if error.is_retriable() {
                    self.metadata.forget_leader(&at);
                    self.change_broker();
                }
                if may_repeat(&error, how.repeat) && left.contains_key(&at) {
                    last_error = Some(error.clone());
                    let before = done.insert(at.clone(), Err(error));
                    again.push((at, before.and_then(Result::err)));
                } else if left.remove(&at).is_some() {
                    done.insert(at, Err(error));
                }
            }
            let Some(error) = last_error else { break };
            if self.pause(&mut backoff, error).await.is_err() {
                for (at, before) in again {
                    if let Some(result) = done.remove(&at) {
                        done.insert(at, result.map_err(|e| e.after(before)));
                    }
                }
                break;
            }
        }
        for at in left.into_keys() {
            let missing = || {
                Err(Error::protocol(
                    "the leader",
                    "the response does not contain the partition",
                ))
            };
            done.entry(at).or_insert_with(missing);
        }
        done
    }

    async fn ask_leader<R, I, O>(
        &mut self,
        leader: i32,
        items: Vec<(TopicPartition, I)>,
        deadline: Mono,
        how: &PerPartition<
            impl Fn(i16, Vec<(TopicPartition, I)>) -> R + Send + Sync,
            impl Fn(R::Response) -> Vec<(TopicPartition, Result<O>)> + Send + Sync,
        >,
    ) -> Result<Vec<(TopicPartition, Result<O>)>>
    where
        R: Request,
    {
        let connection = self.node(Lane::Main, leader, deadline).await?;
        let version = connection.version::<R>(how.version_min, i16::MAX)?;
        let pending = connection.send(&(how.build)(version, items), version)?;
        let limit = match how.takes_long {
            true => deadline,
            false => self.request_deadline(deadline),
        };
        Ok((how.split)(pending.answer(limit).await?))
    }

    /// Updates the metadata if the leader of a partition is unknown.
    ///
    /// # Errors
    /// A leader is unknown, and no broker answers.
    async fn refresh_leaders(
        &mut self,
        partitions: impl Iterator<Item = &TopicPartition>,
        deadline: Mono,
    ) -> Result<()> {
        let mut topics: Vec<Str> = partitions
            .filter(|at| self.metadata.leader(at).is_err())
            .map(|at| at.topic.clone())
            .collect();
        topics.dedup();
        if topics.is_empty() {
            return Ok(());
        }
        self.refresh(Topics::Named(&topics), deadline).await
    }
}

fn may_repeat(error: &Error, repeat: Repeat) -> bool {
    let allowed = match repeat {
        Repeat::Always => true,
        Repeat::WhenNotDone => error.outcome() == Outcome::NotDone,
        Repeat::Never => false,
    };
    allowed && error.is_retriable()
}

/// Doubles with each try and varies by a fifth.
pub(crate) fn pause_ms(options: &ClientOptions, tries: u32, rng: &mut ChaCha8Rng) -> i64 {
    let base = i64::try_from(options.backoff.as_millis()).unwrap_or(i64::MAX);
    let max = i64::try_from(options.backoff_max.as_millis()).unwrap_or(i64::MAX);
    let pause = types::backoff_ms(base, tries, max).max(1);
    let fifth = pause / 5;
    let jitter = i64::from(rng.next_u32()) % (2 * fifth + 1);
    pause - fifth + jitter
}

pub(crate) fn metadata_request(topics: Topics<'_>, allow: bool, version: i16) -> MetadataRequest {
    let named = |names: &[Str]| {
        let topic = |name: &Str| MetadataRequestTopic {
            name: Some(name.clone()),
            ..MetadataRequestTopic::default()
        };
        Some(names.iter().map(topic).collect())
    };
    MetadataRequest {
        topics: match topics {
            // In version 0 an empty list means all topics.
            Topics::All if version == 0 => Some(Vec::new()),
            Topics::All => None,
            Topics::None => Some(Vec::new()),
            Topics::Named(names) => named(names),
        },
        // Before version 4, brokers always create missing topics.
        allow_auto_topic_creation: allow || version < 4,
        ..MetadataRequest::default()
    }
}
