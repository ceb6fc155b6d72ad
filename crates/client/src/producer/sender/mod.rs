//! The background task of the producer. It handles one event at a time and then starts new
//! requests.
//!
//! All requests run concurrently. So a broker that does not answer delays only its own partitions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::Future;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use env::entropy::ChaCha8Rng;
use env::{Clock, Entropy, Env};
use protocol::{
    InitProducerIdRequest, InitProducerIdResponse, MetadataResponse, ProduceResponse, Request, Str,
};
use tokio::sync::oneshot;
use types::{ErrorCode, Mono, ProducerId, Uuid};

use super::partitioner::Sticky;
use super::queues::Queues;
use super::{Command, Failure, Open, ProducerOptions};
use crate::any_broker::AnyBroker;
use crate::any_env::AnyEnv;
use crate::cluster::{Topics, metadata_request, pause_ms};
use crate::connection::Connection;
use crate::metadata::{Metadata, TopicPartition};
use crate::options::ClientOptions;
use crate::{Error, Result};

mod handle;
mod placement;
mod produce;

pub(super) use handle::Handle;
use placement::Unplaced;

type Work = Pin<Box<dyn Future<Output = Event> + Send>>;

enum Event {
    Connected(i32, Result<Connection<AnyEnv>>),
    Metadata(Result<(Connection<AnyEnv>, MetadataResponse)>),
    Identity(Result<(Connection<AnyEnv>, InitProducerIdResponse)>),
    /// With acks=0 there is no response.
    Produced(Sent, Result<Option<ProduceResponse>>),
    PartitionsAdded(Failure),
}

struct Sent {
    node: i32,
    at: Mono,
    batches: BTreeMap<TopicPartition, u64>,
    names: BTreeMap<Uuid, Str>,
}

/// The state of a repeated request: only one at a time, with pauses after errors.
#[derive(Debug, Default)]
struct Asking {
    under_way: bool,
    tries: u32,
    not_before: Mono,
}

impl Asking {
    fn may_start(&self, now: Mono) -> bool {
        !self.under_way && now >= self.not_before
    }
}

#[derive(Default)]
struct Broker {
    connection: Option<Connection<AnyEnv>>,
    connecting: Asking,
    in_flight: usize,
    /// The [`Mono`] until which the timeouts of its requests stand still.
    paused_until: Arc<AtomicU64>,
}

struct Sender {
    env: AnyEnv,
    client: ClientOptions,
    options: ProducerOptions,
    is_closed: bool,
    /// Whether a caller has changed something that the task must look at.
    has_news: bool,
    /// The requests that were started in this turn.
    work: Vec<Work>,
    metadata: Metadata,
    metadata_asking: Asking,
    metadata_wanted: bool,
    identity_asking: Asking,
    /// A permanent error: this producer can never send.
    fatal: Option<Error>,
    queues: Queues,
    transaction: Option<Box<Open>>,
    sticky: Sticky,
    /// Records whose topic is not known yet.
    unplaced: BTreeMap<Str, VecDeque<Unplaced>>,
    brokers: BTreeMap<i32, Broker>,
    any: AnyBroker<AnyEnv>,
    flushes: Vec<oneshot::Sender<()>>,
    rng: ChaCha8Rng,
}

impl Sender {
    fn new(env: &AnyEnv, client: ClientOptions, options: ProducerOptions) -> Sender {
        let id = types::fnv1a(&client.client_id);
        Sender {
            env: env.clone(),
            is_closed: false,
            has_news: false,
            work: Vec::new(),
            metadata: Metadata::default(),
            metadata_asking: Asking::default(),
            metadata_wanted: true,
            identity_asking: Asking::default(),
            fatal: None,
            transaction: None,
            queues: Queues::new(options.clone()),
            sticky: Sticky::new(
                env.entropy().stream("producer partitions", id),
                options.batch_bytes,
            ),
            unplaced: BTreeMap::new(),
            brokers: BTreeMap::new(),
            any: AnyBroker::new(),
            flushes: Vec::new(),
            rng: env.entropy().stream("producer backoff", id),
            client,
            options,
        }
    }

    fn now(&self) -> Mono {
        self.env.clock().mono()
    }

    fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news) | self.queues.take_news()
    }

    /// Starts all requests that are possible. Returns when to do that again, unless the producer has ended.
    fn take_turn(&mut self) -> ControlFlow<(), Option<Mono>> {
        // One reading for both: a time between two readings would be too early to act, and too late for a timer.
        let now = self.now();
        self.start_work(now);
        self.take_news();
        if !self.is_busy() {
            for done in self.flushes.drain(..) {
                // The caller may have stopped waiting.
                let _ = done.send(());
            }
            if let Some(open) = self.transaction.take_if(|open| open.ending.is_some())
                && let Some(done) = open.ending
            {
                let _ = done.send(open.written);
            }
            if self.is_closed {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(self.wake(now))
    }

    /// Whether a record has no result yet.
    fn is_busy(&self) -> bool {
        !self.unplaced.is_empty() || self.queues.pending() > 0
    }

    /// The next time at which something must be done without an event.
    fn wake(&self, now: Mono) -> Option<Mono> {
        let mut wakes: Vec<Mono> = self.queues.wake(now).into_iter().collect();
        for records in self.unplaced.values() {
            wakes.extend(records.front().map(|r| self.place_deadline(r)));
        }
        let asking = [&self.metadata_asking, &self.identity_asking];
        let connecting = self.brokers.values().map(|b| &b.connecting);
        for asking in asking.into_iter().chain(connecting) {
            if !asking.under_way && asking.not_before > now {
                wakes.push(asking.not_before);
            }
        }
        wakes.into_iter().min()
    }

    fn on_command(&mut self, command: Command) {
        self.has_news = true;
        match command {
            Command::Flush(done) => self.flushes.push(done),
            Command::Begin(open) => {
                self.queues
                    .begin(open.identity.id, open.identity.epoch, open.failure.clone());
                self.transaction = Some(open);
            }
            Command::End(done) => {
                if let Some(open) = &mut self.transaction {
                    open.ending = Some(done);
                }
            }
            Command::Close => self.is_closed = true,
        }
    }

    fn on_event(&mut self, event: Event) {
        let now = self.now();
        match event {
            Event::Connected(node, result) => {
                let broker = self.brokers.entry(node).or_default();
                settle(
                    &mut broker.connecting,
                    &result,
                    now,
                    &self.client,
                    &mut self.rng,
                );
                match result {
                    Ok(connection) => broker.connection = Some(connection),
                    Err(error) => {
                        tracing::debug!(node, %error, "cannot connect");
                        self.metadata_wanted = true;
                    }
                }
            }
            Event::Metadata(result) => {
                let result = result.and_then(|(connection, response)| {
                    self.any.keep(connection);
                    self.metadata.apply(&response, false, now)
                });
                let asking = &mut self.metadata_asking;
                settle(asking, &result, now, &self.client, &mut self.rng);
                match result {
                    Ok(()) => {
                        self.metadata_wanted = false;
                        self.place_all();
                        if self.metadata_wanted {
                            // The topic does not exist yet. Wait before the next request.
                            self.metadata_asking
                                .postpone(now, &self.client, &mut self.rng);
                        } else {
                            self.metadata_asking.tries = 0;
                        }
                        self.fail_refused();
                    }
                    Err(error) => {
                        tracing::debug!(%error, "no metadata");
                        if !error.is_retriable() {
                            self.fail_unplaced(&error);
                        }
                    }
                }
            }
            Event::Identity(result) => {
                let result = result.and_then(|(connection, response)| {
                    self.any.keep(connection);
                    Error::check(response.error_code, None)?;
                    Ok(ProducerId(response.producer_id))
                });
                let asking = &mut self.identity_asking;
                settle(asking, &result, now, &self.client, &mut self.rng);
                match result {
                    Ok(id) => self.queues.set_identity(id),
                    Err(error) if error.is_retriable() => {
                        tracing::debug!(%error, "no producer id");
                        self.any.change(&self.client, &self.metadata);
                    }
                    Err(error) => {
                        self.queues.fail_waiting(None, &error);
                        self.fail_unplaced(&error);
                        self.fatal = Some(error);
                    }
                }
            }
            Event::PartitionsAdded(failure) => {
                if let Some(open) = &mut self.transaction {
                    open.on_added(&failure);
                }
            }
            Event::Produced(sent, result) => {
                self.queues.metrics.requests += 1;
                self.queues.metrics.request_time += now.since(sent.at);
                if let Some(open) = &mut self.transaction {
                    open.written.unanswered |= result.is_err();
                }
                if let Some(broker) = self.brokers.get_mut(&sent.node) {
                    broker.in_flight -= 1;
                    if result.is_ok() {
                        broker.connecting.tries = 0;
                    }
                }
                self.on_produced(sent, result);
            }
        }
    }

    /// Fails records of topics that this client may not write to.
    fn fail_refused(&mut self) {
        let topics: BTreeSet<Str> = self
            .queues
            .partitions()
            .map(|at| at.topic.clone())
            .collect();
        for topic in topics {
            if let Some(code) = self.metadata.topic_error(&topic)
                && !code.is_retriable()
            {
                self.queues.fail_waiting(Some(&topic), &Error::server(code));
            }
        }
    }

    fn start_work(&mut self, now: Mono) {
        self.queues.expire(now);
        self.expire_unplaced(now);
        self.fail_with_transaction();
        self.produce(now);
        // A request that could not be sent may have failed the transaction.
        self.fail_with_transaction();
        self.ask_identity(now);
        self.ask_metadata(now);
    }

    /// Fails the waiting records of a transaction that will not commit.
    fn fail_with_transaction(&mut self) {
        let Some(open) = &self.transaction else {
            return;
        };
        if open.failure.get().is_some() || open.ending.is_some() {
            let text = "The transaction of the record was aborted.";
            let error = Error::server_with(ErrorCode::TRANSACTION_ABORTABLE, Some(text));
            let error = open.failure.get().cloned().unwrap_or(error);
            self.queues.fail_waiting(None, &error);
            self.fail_unplaced(&error);
        }
    }

    fn ask_identity(&mut self, now: Mono) {
        if !self.queues.wants_identity() || self.fatal.is_some() {
            return;
        }
        if !self.identity_asking.may_start(now) {
            return;
        }
        self.identity_asking.under_way = true;
        let build = |_| InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            ..InitProducerIdRequest::default()
        };
        let asked = self.ask_any::<InitProducerIdRequest>(build);
        self.work
            .push(Box::pin(async move { Event::Identity(asked.await) }));
    }

    fn ask_metadata(&mut self, now: Mono) {
        let age = self.metadata.updated().map(|at| now.since(at));
        let old = age.is_none_or(|age| age > self.client.metadata_max_age);
        if !self.is_busy() || !(self.metadata_wanted || old) || !self.metadata_asking.may_start(now)
        {
            return;
        }
        self.metadata_asking.under_way = true;
        // The last answer was not enough, or is out of date.
        self.any.change(&self.client, &self.metadata);
        let in_use = self.queues.partitions().map(|at| at.topic.clone());
        let topics: BTreeSet<Str> = in_use.chain(self.unplaced.keys().cloned()).collect();
        let topics: Vec<Str> = topics.into_iter().collect();
        let allow = self.options.allow_auto_create;
        let build = move |version| metadata_request(Topics::Named(&topics), allow, version);
        let asked = self.ask_any::<protocol::MetadataRequest>(build);
        self.work
            .push(Box::pin(async move { Event::Metadata(asked.await) }));
    }

    fn ask_any<R: Request>(
        &mut self,
        build: impl Fn(i16) -> R + Send + Sync + 'static,
    ) -> impl Future<Output = Result<(Connection<AnyEnv>, R::Response)>> + Send + 'static {
        let (env, timeout) = (self.env.clone(), self.client.request_timeout);
        let deadline = self.now().after(timeout);
        let connect =
            (self.any).connect(&env, &self.client, &self.metadata, &mut self.rng, deadline);
        async move {
            let connection = connect.await?;
            let answer = connection
                .call(build, env.clock().mono().after(timeout))
                .await?;
            Ok((connection, answer))
        }
    }
}

impl Asking {
    fn postpone(&mut self, now: Mono, options: &ClientOptions, rng: &mut ChaCha8Rng) {
        self.not_before = now.after_ms(pause_ms(options, self.tries, rng));
        self.tries += 1;
    }
}

/// Updates the state after a request.
fn settle<T>(
    asking: &mut Asking,
    result: &Result<T>,
    now: Mono,
    options: &ClientOptions,
    rng: &mut ChaCha8Rng,
) {
    asking.under_way = false;
    match result {
        // Limits the rate even if the requests succeed.
        Ok(_) => asking.not_before = now.after(options.backoff),
        Err(_) => asking.postpone(now, options, rng),
    }
}
