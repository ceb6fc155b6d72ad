//! The consumer reads records from partitions.
//!
//! There is at most one fetch per broker at a time. Fetches continue between calls of
//! [`Consumer::poll`], and a poll can be cancelled. The position of a partition is the offset after
//! the last record that was *returned*; this is the offset to commit.
//!
//! Invariants:
//! * Records of a partition are returned in the order of their offsets, and only once, unless the
//!   caller seeks.
//! * Responses to requests from before a seek or a new assignment are ignored.
//!
//! For members of a group, see [`crate::group`].

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use env::{Clock, Either, Env, race};
use futures_util::stream::{FuturesUnordered, StreamExt};
use protocol::fetch_request::FetchPartition;
use protocol::fetch_response::PartitionData;
use protocol::{FetchRequest, FetchResponse, Records, Str};
use types::{ErrorCode, LeaderEpoch, Mono, Offset, Uuid, mutant};

use crate::cluster::{Cluster, QUIET_TRIES, Repeat, Topics, pause_ms};
use crate::connection::Connection;
use crate::metadata::{Metadata, TopicPartition};
use crate::offsets::{Isolation, OffsetSpec};
use crate::options::ClientOptions;
use crate::{Error, Result};

mod decode;
mod session;

pub use decode::ConsumerRecord;
use decode::{Reading, decode};
use session::{Session, Wanted};

/// Where to start reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Start {
    /// An offset. With the epoch of the record before it, the broker can detect that the log was
    /// truncated.
    Offset(Offset, Option<LeaderEpoch>),
    /// A position that must be looked up. If all records are older than a timestamp, it is the end.
    Place(OffsetSpec),
}

/// What to do if the log does not contain a position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reset {
    /// Start from the first record.
    Earliest,
    /// Start from the end.
    #[default]
    Latest,
    /// Return an error.
    Fail,
}

impl Reset {
    /// The new position, if there is one.
    #[must_use]
    pub fn place(self) -> Option<OffsetSpec> {
        match self {
            Reset::Earliest => Some(OffsetSpec::Earliest),
            Reset::Latest => Some(OffsetSpec::Latest),
            Reset::Fail => None,
        }
    }
}

/// Options of a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerOptions {
    /// Whether to read records of open and aborted transactions.
    pub isolation: Isolation,
    /// What to do if the log does not contain a position.
    pub reset: Reset,
    /// How long a broker waits until it has `fetch_bytes_min`.
    pub fetch_wait: Duration,
    /// A broker answers at once if it has this many bytes.
    pub fetch_bytes_min: i32,
    /// The largest size of a response. A single batch can exceed it.
    pub fetch_bytes_max: i32,
    /// The largest size per partition in a response. A single batch can exceed it.
    pub partition_bytes_max: i32,
    /// The largest number of records that a poll returns.
    pub poll_records_max: usize,
    /// The largest size of a batch after decompression.
    pub decompressed_bytes_max: usize,
    /// Whether to use fetch sessions (KIP-227).
    pub sessions: bool,
    /// Whether to verify checksums.
    pub check_crc: bool,
    /// The location of the consumer. A replica in the same location can serve it.
    pub rack: String,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        ConsumerOptions {
            isolation: Isolation::ReadUncommitted,
            reset: Reset::Latest,
            fetch_wait: Duration::from_millis(500),
            fetch_bytes_min: 1,
            fetch_bytes_max: 50 * 1024 * 1024,
            partition_bytes_max: 1024 * 1024,
            poll_records_max: 500,
            decompressed_bytes_max: 128 * 1024 * 1024,
            sessions: true,
            check_crc: true,
            rack: String::new(),
        }
    }
}

/// The offsets that a broker reported with the last fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogState {
    /// The log start offset.
    pub log_start: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable: Offset,
}

#[derive(Debug)]
struct Assigned {
    start: Start,
    /// Changes with each seek.
    token: u64,
    paused: bool,
    /// Whether fetched records are waiting to be returned.
    buffered: bool,
    not_before: Mono,
    tries: u32,
    /// The error of the last try.
    trouble: Option<Error>,
    log: Option<LogState>,
    /// The replica that the leader has named (KIP-392), and when to ask the leader again.
    preferred: Option<(i32, Mono)>,
}

#[derive(Debug, Default)]
struct Broker {
    session: Session,
    /// Whether a fetch or an attempt to connect is under way.
    in_flight: bool,
    not_before: Mono,
    tries: u32,
}

/// Fetched records of a partition that were not returned yet.
#[derive(Debug)]
struct Chunk {
    at: TopicPartition,
    token: u64,
    records: std::vec::IntoIter<ConsumerRecord>,
    next: (Offset, LeaderEpoch),
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    token: u64,
    position: Offset,
    is_leader: bool,
}

struct Fetched {
    broker: i32,
    asked: BTreeMap<TopicPartition, Asked>,
    result: Result<FetchResponse>,
}

enum Event<E: Env> {
    Connected(i32, Vec<TopicPartition>, Result<Connection<E>>),
    Fetched(Fetched),
}

/// Reads records from partitions.
pub struct Consumer<E: Env> {
    cluster: Cluster<E>,
    options: ConsumerOptions,
    partitions: BTreeMap<TopicPartition, Assigned>,
    brokers: BTreeMap<i32, Broker>,
    /// Fetches wait, so they have connections of their own.
    connections: BTreeMap<i32, Connection<E>>,
    fetches: FuturesUnordered<Pin<Box<dyn Future<Output = Event<E>> + Send>>>,
    chunks: VecDeque<Chunk>,
    next_token: u64,
    metadata_not_before: Mono,
    metadata_tries: u32,
    /// Failed metadata requests in a row.
    unanswered: u32,
}

impl<E: Env> Consumer<E> {
    /// Has no partitions yet. Connects with the first poll.
    #[must_use]
    pub fn new(env: &E, client: ClientOptions, options: ConsumerOptions) -> Consumer<E> {
        Consumer {
            cluster: Cluster::new(env, client),
            options,
            partitions: BTreeMap::new(),
            brokers: BTreeMap::new(),
            connections: BTreeMap::new(),
            fetches: FuturesUnordered::new(),
            chunks: VecDeque::new(),
            next_token: 0,
            metadata_not_before: Mono(0),
            metadata_tries: 0,
            unanswered: 0,
        }
    }

    /// For other requests to the cluster.
    pub fn cluster(&mut self) -> &mut Cluster<E> {
        &mut self.cluster
    }

    /// The options.
    #[must_use]
    pub fn options(&self) -> &ConsumerOptions {
        &self.options
    }

    /// Replaces the assigned partitions. All of them start from the given positions.
    pub fn assign(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, Start)>) {
        self.partitions.clear();
        self.chunks.clear();
        self.assign_more(partitions);
    }

    /// Adds partitions.
    pub fn assign_more(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, Start)>) {
        for (at, start) in partitions {
            self.chunks.retain(|chunk| chunk.at != at);
            let assigned = Assigned {
                start,
                token: self.token(),
                paused: false,
                buffered: false,
                not_before: Mono(0),
                tries: 0,
                trouble: None,
                log: None,
                preferred: None,
            };
            self.partitions.insert(at, assigned);
        }
    }

    /// Removes a partition.
    pub fn unassign(&mut self, at: &TopicPartition) {
        self.partitions.remove(at);
        self.chunks.retain(|chunk| chunk.at != *at);
    }

    fn token(&mut self) -> u64 {
        self.next_token += 1;
        self.next_token
    }

    /// Changes the position in a partition.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the partition is not assigned.
    pub fn seek(&mut self, at: &TopicPartition, start: Start) -> Result<()> {
        let token = self.token();
        let Some(assigned) = self.partitions.get_mut(at) else {
            return Err(Error::Invalid(format!("{at} is not assigned")));
        };
        assigned.seek(start, token);
        self.chunks.retain(|chunk| chunk.at != *at);
        Ok(())
    }

    /// Pauses or resumes a partition. Records that were already fetched are still returned.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the partition is not assigned.
    pub fn pause(&mut self, at: &TopicPartition, paused: bool) -> Result<()> {
        match self.partitions.get_mut(at) {
            Some(assigned) => assigned.paused = paused,
            None => return Err(Error::Invalid(format!("{at} is not assigned"))),
        }
        Ok(())
    }

    /// The assigned partitions.
    pub fn assignment(&self) -> impl Iterator<Item = &TopicPartition> {
        self.partitions.keys()
    }

    /// The temporary error because of which a partition currently returns no records.
    #[must_use]
    pub fn trouble(&self, at: &TopicPartition) -> Option<&Error> {
        self.partitions.get(at)?.trouble.as_ref()
    }

    /// The offset after the last returned record, and the epoch of that record. `None` if the start
    /// position is not known yet.
    #[must_use]
    pub fn position(&self, at: &TopicPartition) -> Option<(Offset, Option<LeaderEpoch>)> {
        if mutant!("GRP-22")
            && let Some(chunk) = self.chunks.iter().find(|chunk| chunk.at == *at)
        {
            return Some((chunk.next.0, None));
        }
        match self.partitions.get(at)?.start {
            Start::Offset(offset, epoch) => Some((offset, epoch)),
            Start::Place(_) => None,
        }
    }

    /// The offsets that the broker reported with the last fetch.
    #[must_use]
    pub fn log_state(&self, at: &TopicPartition) -> Option<LogState> {
        self.partitions.get(at)?.log
    }

    /// Waits up to `wait` for records. Returns none if there are none. If a start position must be
    /// looked up first, it can take longer than `wait`.
    ///
    /// # Errors
    /// Errors that are not temporary: no access to a topic, a position out of range with
    /// [`Reset::Fail`], damaged data. You can continue to poll afterwards.
    pub async fn poll(&mut self, wait: Duration) -> Result<Vec<ConsumerRecord>> {
        let until = self.cluster.now().after(wait);
        loop {
            let records = self.hand_out();
            if !records.is_empty() {
                return Ok(records);
            }
            self.look_up(until).await?;
            self.start_fetches(until).await?;
            let wake = self.wake(until);
            let sleep = self.cluster.env().clock().sleep_until(wake);
            let event = async {
                match self.fetches.next().await {
                    Some(event) => event,
                    None => std::future::pending().await,
                }
            };
            match race(event, sleep).await {
                Either::First(Event::Fetched(fetched)) => self.on_fetched(fetched)?,
                Either::First(Event::Connected(id, partitions, result)) => {
                    self.on_connected(id, &partitions, result)?
                }
                Either::Second(()) if self.cluster.now() >= until => return Ok(Vec::new()),
                Either::Second(()) => {}
            }
        }
    }

    /// The next time at which something can be tried again.
    fn wake(&self, until: Mono) -> Mono {
        let now = self.cluster.now();
        let partitions = self.partitions.values().map(|p| p.not_before);
        let brokers = self.brokers.values().map(|l| l.not_before);
        let others = partitions.chain(brokers).chain([self.metadata_not_before]);
        let next = others.filter(|at| *at > now).min();
        next.map_or(until, |at| at.min(until))
    }

    fn hand_out(&mut self) -> Vec<ConsumerRecord> {
        let mut records = Vec::new();
        while let Some(chunk) = self.chunks.front_mut() {
            let assigned = self.partitions.get_mut(&chunk.at);
            let Some(assigned) = assigned.filter(|a| a.token == chunk.token) else {
                self.chunks.pop_front();
                continue;
            };
            while records.len() < self.options.poll_records_max {
                let Some(record) = chunk.records.next() else {
                    break;
                };
                let epoch = (record.leader_epoch.0 >= 0).then_some(record.leader_epoch);
                assigned.start = Start::Offset(record.offset.plus(1), epoch);
                records.push(record);
            }
            if !chunk.records.as_slice().is_empty() {
                break;
            }
            let (offset, epoch) = chunk.next;
            assigned.start = Start::Offset(offset, (epoch.0 >= 0).then_some(epoch));
            assigned.buffered = false;
            self.chunks.pop_front();
        }
        records
    }

    /// Looks up start positions that are not offsets.
    async fn look_up(&mut self, until: Mono) -> Result<()> {
        // A second request is needed if all records are older than a timestamp.
        while self.look_up_once(until).await? {}
        Ok(())
    }

    /// Returns whether there was something to look up. Failed look-ups are tried again later.
    async fn look_up_once(&mut self, until: Mono) -> Result<bool> {
        let now = self.cluster.now();
        let mut places = BTreeMap::new();
        for (at, assigned) in &self.partitions {
            if let Start::Place(place) = assigned.start
                && assigned.not_before <= now
            {
                places.insert(at.clone(), place);
            }
        }
        if places.is_empty() {
            return Ok(false);
        }
        let least = now.after(self.cluster.options().request_timeout);
        let deadline = until.max(least).min(self.cluster.deadline());
        let isolation = self.options.isolation;
        // Do not wait for failed look-ups, because other partitions can have records.
        let (cluster, repeat) = (&mut self.cluster, Repeat::Never);
        let found = cluster
            .find_offsets(places, isolation, repeat, deadline)
            .await;
        let mut failed = None;
        for (at, result) in found {
            match result {
                Ok(found) => {
                    let start = match found.offset {
                        // The response contains the epoch of this record, not of the one before it.
                        Some(offset) => Start::Offset(offset, None),
                        // All records are older than the timestamp, so start at the end.
                        None => Start::Place(OffsetSpec::Latest),
                    };
                    let token = self.token();
                    let Some(assigned) = self.partitions.get_mut(&at) else {
                        continue;
                    };
                    if assigned.start == start {
                        // The end was not found either. Wait before the next try.
                        self.hold_back(&at, None);
                    } else {
                        assigned.seek(start, token);
                    }
                }
                Err(error) => {
                    self.hold_back(&at, Some(&error));
                    if !error.is_retriable() {
                        failed = Some(error);
                    }
                }
            }
        }
        failed.map_or(Ok(true), Err)
    }

    /// Waits before the next try with this partition. `error` is `None` if the caller gets the
    /// error.
    fn hold_back(&mut self, at: &TopicPartition, error: Option<&Error>) {
        let now = self.cluster.now();
        if let Some(assigned) = self.partitions.get_mut(at) {
            let pause = self.cluster.pause_ms(assigned.tries);
            assigned.tries += 1;
            assigned.not_before = now.after_ms(pause);
            assigned.trouble = error.cloned();
            if let Some(error) = error.filter(|e| e.is_retriable() && assigned.tries == QUIET_TRIES)
            {
                tracing::warn!(%at, %error, "the partition cannot be read; trying again");
            }
        }
    }

    /// Sends a fetch to each broker that has none in flight, if a partition needs one.
    async fn start_fetches(&mut self, until: Mono) -> Result<()> {
        self.find_leaders(until).await?;
        let now = self.cluster.now();
        let mut wanted: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for (at, assigned) in &self.partitions {
            let idle = assigned.paused || assigned.buffered || assigned.not_before > now;
            if idle || matches!(assigned.start, Start::Place(_)) {
                continue;
            }
            if let Some(id) = assigned.source(at, self.cluster.metadata(), now) {
                wanted.entry(id).or_default().push(at.clone());
            }
        }
        for (id, partitions) in wanted {
            let broker = self.brokers.entry(id).or_default();
            if broker.in_flight || broker.not_before > now {
                continue;
            }
            let open = self.connections.get(&id).filter(|open| !open.is_closed());
            let Some(connection) = open.cloned() else {
                self.connect(id, partitions);
                continue;
            };
            if let Err(error) = self.start_fetch(id, &connection, &partitions) {
                self.broker_failed(id, &partitions, error)?;
            }
        }
        Ok(())
    }

    /// Connects beside the fetches, so that a silent broker delays only its own partitions.
    fn connect(&mut self, id: i32, partitions: Vec<TopicPartition>) {
        let Some(node) = self.cluster.metadata().node(id).cloned() else {
            return;
        };
        self.brokers.entry(id).or_default().in_flight = true;
        let (env, options) = (self.cluster.env().clone(), self.cluster.options().clone());
        let deadline = self.cluster.deadline();
        self.fetches.push(Box::pin(async move {
            let connect = Connection::connect(&env, &options, &node.host, node.port, deadline);
            Event::Connected(id, partitions, connect.await)
        }));
    }

    fn on_connected(
        &mut self,
        id: i32,
        partitions: &[TopicPartition],
        result: Result<Connection<E>>,
    ) -> Result<()> {
        self.brokers.entry(id).or_default().in_flight = false;
        match result {
            Ok(connection) => {
                self.connections.insert(id, connection);
                Ok(())
            }
            Err(error) => self.broker_failed(id, partitions, error),
        }
    }

    /// Returns the error if it is not temporary.
    fn broker_failed(
        &mut self,
        id: i32,
        partitions: &[TopicPartition],
        error: Error,
    ) -> Result<()> {
        tracing::debug!(id, %error, "cannot fetch");
        let now = self.cluster.now();
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.session.lost();
            let pause = self.cluster.pause_ms(broker.tries);
            broker.tries += 1;
            broker.not_before = now.after_ms(pause);
        }
        for at in partitions {
            self.cluster.metadata_mut().forget_leader(at);
            if let Some(assigned) = self.partitions.get_mut(at) {
                assigned.preferred = None;
            }
        }
        if error.is_retriable() {
            Ok(())
        } else {
            Err(error)
        }
    }

    /// Updates the metadata if a leader is unknown or the metadata are too old.
    async fn find_leaders(&mut self, until: Mono) -> Result<()> {
        let now = self.cluster.now();
        if now < self.metadata_not_before {
            return Ok(());
        }
        let metadata = self.cluster.metadata();
        let age_max = self.cluster.options().metadata_max_age;
        let old = metadata.updated().is_none_or(|at| now.since(at) > age_max);
        let unknown = |at: &&TopicPartition| old || metadata.leader(at).is_err();
        let mut topics: Vec<Str> = self
            .partitions
            .keys()
            .filter(unknown)
            .map(|at| at.topic.clone())
            .collect();
        topics.dedup();
        if topics.is_empty() {
            return Ok(());
        }
        let least = now.after(self.cluster.options().connect_timeout);
        let deadline = until.max(least);
        let result = self.cluster.refresh(Topics::Named(&topics), deadline).await;
        // If metadata are needed again, this broker may have given old ones.
        self.cluster.change_broker();
        let pause = self.cluster.pause_ms(self.metadata_tries);
        self.metadata_not_before = self.cluster.now().after_ms(pause);
        self.metadata_tries += 1;
        match result {
            Ok(()) => self.unanswered = 0,
            Err(error) if error.is_retriable() => {
                self.unanswered += 1;
                if self.unanswered == QUIET_TRIES {
                    tracing::warn!(%error, "no broker answers; trying again");
                }
                return Ok(());
            }
            Err(error) => return Err(error),
        }
        let metadata = self.cluster.metadata();
        let missing = topics.iter().find_map(|topic| {
            let code = metadata.topic_error(topic)?;
            (!code.is_retriable()).then(|| {
                let text = format!("{}: {}", topic.as_str(), code.message());
                Error::server_with(code, Some(&text))
            })
        });
        let known = |at: &TopicPartition| metadata.leader(at).is_ok();
        if self.partitions.keys().all(known) {
            self.metadata_tries = 0;
        }
        missing.map_or(Ok(()), Err)
    }

    fn start_fetch(
        &mut self,
        id: i32,
        connection: &Connection<E>,
        partitions: &[TopicPartition],
    ) -> Result<()> {
        let metadata = self.cluster.metadata();
        let id_of = |at: &TopicPartition| metadata.topic(&at.topic).map_or(Uuid::ZERO, |t| t.id);
        let by_id = partitions.iter().all(|at| !id_of(at).is_zero());
        let version_max = if by_id { i16::MAX } else { 12 };
        let version = connection.version::<FetchRequest>(0, version_max)?;
        let mut wanted = BTreeMap::new();
        let mut asked = BTreeMap::new();
        for at in partitions {
            let Some(assigned) = self.partitions.get(at) else {
                continue;
            };
            let Start::Offset(position, last_epoch) = assigned.start else {
                continue;
            };
            let (leader_id, leader_epoch) = metadata.leader(at)?;
            let last_epoch = last_epoch.filter(|_| version >= 12);
            let partition = FetchPartition {
                partition: at.partition,
                current_leader_epoch: leader_epoch,
                fetch_offset: position.0,
                last_fetched_epoch: last_epoch.map_or(-1, |epoch| epoch.0),
                partition_max_bytes: self.options.partition_bytes_max,
                ..FetchPartition::default()
            };
            let topic_id = if version >= 13 { id_of(at) } else { Uuid::ZERO };
            wanted.insert(
                at.clone(),
                Wanted {
                    topic_id,
                    partition,
                },
            );
            let token = assigned.token;
            asked.insert(
                at.clone(),
                Asked {
                    token,
                    position,
                    is_leader: id == leader_id,
                },
            );
        }
        let sessions = self.options.sessions && version >= 7;
        let broker = self.brokers.entry(id).or_default();
        let session = broker.session.next_request(wanted, sessions);
        let request = FetchRequest {
            max_wait_ms: i32::try_from(self.options.fetch_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.options.fetch_bytes_min,
            max_bytes: self.options.fetch_bytes_max,
            isolation_level: self.options.isolation as i8,
            session_id: session.session_id,
            session_epoch: session.session_epoch,
            topics: session.topics,
            forgotten_topics_data: session.forgotten,
            rack_id: Str::from(&self.options.rack),
            ..FetchRequest::default()
        };
        let pending = connection.send(&request, version)?;
        broker.in_flight = true;
        let allowed = self.cluster.options().request_timeout + self.options.fetch_wait;
        let deadline = self.cluster.now().after(allowed);
        self.fetches.push(Box::pin(async move {
            Event::Fetched(Fetched {
                broker: id,
                asked,
                result: pending.answer(deadline).await,
            })
        }));
        Ok(())
    }

    fn on_fetched(&mut self, fetched: Fetched) -> Result<()> {
        let Fetched {
            broker: id,
            asked,
            result,
        } = fetched;
        let broker = self.brokers.entry(id).or_default();
        broker.in_flight = false;
        let response = match result {
            Ok(response) => response,
            Err(error) => {
                let partitions: Vec<TopicPartition> = asked.into_keys().collect();
                return self.broker_failed(id, &partitions, error);
            }
        };
        let code = ErrorCode(response.error_code);
        if !code.is_none() {
            let mended = broker.session.refused(code);
            let pause = self.cluster.pause_ms(broker.tries);
            broker.tries += 1;
            broker.not_before = self.cluster.now().after_ms(pause);
            let passes = mended || code.is_retriable();
            return if passes {
                Ok(())
            } else {
                Err(Error::server(code))
            };
        }
        broker.tries = 0;
        if self.options.sessions {
            broker.session.answered(response.session_id);
        }
        for node in &response.node_endpoints {
            if let Ok(port) = u16::try_from(node.port) {
                let rack = node.rack.as_deref();
                let metadata = self.cluster.metadata_mut();
                metadata.set_node(node.node_id, &node.host, port, rack);
            }
        }
        let mut failed = None;
        for topic in response.responses {
            let name = if topic.topic.is_empty() {
                let broker = self.brokers.entry(id).or_default();
                match broker.session.name_of(topic.topic_id) {
                    Some(name) => name.clone(),
                    None => continue,
                }
            } else {
                topic.topic.detached()
            };
            for data in topic.partitions {
                let at = TopicPartition::new(name.clone(), data.partition_index);
                let Some(asked) = asked.get(&at) else {
                    continue;
                };
                // Continue with the other partitions.
                if let Err(error) = self.on_partition(&at, *asked, data) {
                    failed = Some(error);
                }
            }
        }
        failed.map_or(Ok(()), Err)
    }

    fn on_partition(
        &mut self,
        at: &TopicPartition,
        asked: Asked,
        data: PartitionData,
    ) -> Result<()> {
        let current = self.partitions.get_mut(at);
        let Some(assigned) = current.filter(|a| a.waits_for(asked)) else {
            return Ok(());
        };
        let code = ErrorCode(data.error_code);
        if !asked.is_leader && (!code.is_none() || data.diverging_epoch.end_offset >= 0) {
            // A follower can lag. Only the leader can say that a position is wrong.
            assigned.preferred = None;
            self.hold_back(at, None);
            return Ok(());
        }
        if code == ErrorCode::OFFSET_OUT_OF_RANGE {
            return self.out_of_range(at, asked.position);
        }
        if !code.is_none() {
            let hint = data.current_leader;
            let metadata = self.cluster.metadata_mut();
            if metadata.set_leader(at, hint.leader_id, hint.leader_epoch) {
                return Ok(());
            }
            let error = Error::server_with(code, Some(&format!("{at}: {}", code.message())));
            if error.wants_metadata() {
                metadata.forget_leader(at);
            }
            self.hold_back(at, Some(&error));
            return if error.is_retriable() {
                Ok(())
            } else {
                Err(error)
            };
        }
        if data.diverging_epoch.end_offset >= 0 {
            // The leader's log does not contain the last record that was read: it was truncated.
            let end = Offset(data.diverging_epoch.end_offset).min(asked.position);
            tracing::warn!(%at, position = asked.position.0, end = end.0, "the log was truncated");
            if self.options.reset == Reset::Fail {
                self.hold_back(at, None);
                let text = format!(
                    "{at} was truncated to offset {end}, below the position {}.",
                    asked.position
                );
                return Err(Error::server_with(
                    ErrorCode::OFFSET_OUT_OF_RANGE,
                    Some(&text),
                ));
            }
            return self.seek(at, Start::Offset(end, None));
        }
        if data.preferred_read_replica >= 0 && !mutant!("OTT-n") {
            let until = self
                .cluster
                .now()
                .after(self.cluster.options().metadata_max_age);
            assigned.preferred = Some((data.preferred_read_replica, until));
            if self
                .cluster
                .metadata()
                .node(data.preferred_read_replica)
                .is_none()
            {
                // New metadata contain its address.
                self.cluster.metadata_mut().forget_leader(at);
            }
            return Ok(());
        }
        assigned.tries = 0;
        assigned.trouble = None;
        assigned.log = Some(LogState {
            log_start: Offset(data.log_start_offset),
            high_watermark: Offset(data.high_watermark),
            last_stable: Offset(data.last_stable_offset),
        });
        let bytes = data.records.map(Records::into_bytes).unwrap_or_default();
        if bytes.is_empty() {
            return Ok(());
        }
        let committed = self.options.isolation == Isolation::ReadCommitted;
        let aborted = data.aborted_transactions.unwrap_or_default();
        let reading = Reading {
            at,
            position: asked.position,
            aborted: committed.then_some(&aborted),
            check_crc: self.options.check_crc,
            decompressed_bytes_max: self.options.decompressed_bytes_max,
        };
        let decoded = decode(bytes, reading).map_err(|error| {
            Error::protocol(
                "the leader",
                format!("{at} at offset {}: {error}", asked.position),
            )
        });
        let decoded = match decoded {
            Ok(decoded) => decoded,
            Err(error) => {
                self.hold_back(at, None);
                return Err(error);
            }
        };
        let Some(next) = decoded.next else {
            self.hold_back(at, None);
            let text = format!(
                "{at}: the response has no complete batch for offset {}",
                asked.position
            );
            return Err(Error::protocol("the leader", text));
        };
        if decoded.records.is_empty() {
            let epoch = (next.1.0 >= 0).then_some(next.1);
            assigned.start = Start::Offset(next.0, epoch);
            return Ok(());
        }
        assigned.buffered = true;
        self.chunks.push_back(Chunk {
            at: at.clone(),
            token: asked.token,
            records: decoded.records.into_iter(),
            next,
        });
        Ok(())
    }

    fn out_of_range(&mut self, at: &TopicPartition, position: Offset) -> Result<()> {
        let Some(place) = self.options.reset.place() else {
            self.hold_back(at, None);
            let text = format!("{at} does not contain the offset {position}.");
            return Err(Error::server_with(
                ErrorCode::OFFSET_OUT_OF_RANGE,
                Some(&text),
            ));
        };
        tracing::debug!(%at, %position, ?place, "position out of range");
        self.seek(at, Start::Place(place))
    }
}

impl Assigned {
    /// The broker to fetch from.
    fn source(&self, at: &TopicPartition, metadata: &Metadata, now: Mono) -> Option<i32> {
        let (leader_id, _) = metadata.leader(at).ok()?;
        Some(match self.preferred {
            Some((id, until)) if now < until && metadata.node(id).is_some() => id,
            _ => leader_id,
        })
    }

    /// After a change of the leader, two brokers can answer for one position. Only the first counts.
    fn waits_for(&self, asked: Asked) -> bool {
        let is_there =
            matches!(self.start, Start::Offset(position, _) if position == asked.position);
        self.token == asked.token && is_there && !self.buffered
    }

    fn seek(&mut self, start: Start, token: u64) {
        self.start = start;
        self.token = token;
        self.buffered = false;
        self.not_before = Mono(0);
        self.tries = 0;
    }
}

impl<E: Env> Cluster<E> {
    pub(crate) fn pause_ms(&mut self, tries: u32) -> i64 {
        let (options, rng) = self.options_and_rng();
        pause_ms(options, tries, rng)
    }
}
