//! The consumer reads records from partitions.
//!
//! There is at most one fetch per broker at a time. A poll starts the next fetches before it returns records, within
//! [`ConsumerOptions::fetch_ahead_bytes`]. All requests continue between calls of [`Consumer::poll`], so a cancelled
//! poll loses no progress. The position of a partition is the offset after the last record that was *returned*; this
//! is the offset to commit.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use ottla_client::{Client, Env, OffsetSpec, Result, Start, TopicPartition};
//!
//! async fn print_a_partition(client: Client<impl Env>) -> Result<()> {
//!     let (mut consumer, at) = (client.consumer(), TopicPartition::new("orders", 0));
//!     consumer.assign([(at.clone(), Start::Place(OffsetSpec::Earliest))]);
//!     while consumer.lag(&at) != Some(0) {
//!         for record in consumer.poll(Duration::from_secs(1)).await? {
//!             println!("{}: {:?}", record.offset, record.value);
//!         }
//!     }
//!     Ok(())
//! }
//! ```
//!
//! Invariants:
//! * Records of a partition are returned in the order of their offsets, and only once, unless the
//!   caller seeks.
//! * A position belongs to the topic that has served it. If that topic is deleted and created again, the consumer reads
//!   the new one from its start. With [`Reset::Fail`], polls fail until the caller seeks.
//! * Responses to requests from before a seek or a new assignment are ignored.
//!
//! For members of a group, see [`crate::group`].

use std::collections::BTreeMap;
use std::time::Duration;

use env::{Clock, Either, Env, Spawner, race};
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{FuturesUnordered, StreamExt};
use protocol::FetchResponse;
use types::{LeaderEpoch, Mono, Offset, Uuid};

use crate::cluster::{Cluster, QUIET_TRIES};
use crate::errands::Errands;
use crate::metrics::ConsumerMetrics;
use crate::{ClientOptions, Connection, Error, Isolation, Metadata, Result, TopicPartition};

mod buffer;
pub(crate) mod decode;
mod delivery;
mod lookups;
mod options;
mod peek;
mod requests;
mod responses;
#[doc(hidden)]
pub mod session;

use buffer::Buffer;
pub(crate) use buffer::Position;
pub use decode::ConsumerRecord;
use delivery::Turns;
use lookups::Found;
pub use options::{ConsumerOptions, Reset, Start};
pub use peek::Peeked;
use session::Session;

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

impl LogState {
    /// The end of the readable records.
    fn end(self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable,
        }
    }
}

#[derive(Debug)]
struct Assigned {
    start: Start,
    /// The topic that has served the position. `None` before the first response after a seek.
    topic: Option<Incarnation>,
    first_returned: Option<Offset>,
    /// Changes with each seek.
    token: u64,
    paused: bool,
    buffer: Buffer,
    /// A fetch behind the buffer was refused. It is repeated when the buffer is empty.
    is_stalled: bool,
    not_before: Mono,
    tries: u32,
    /// The error of the last try.
    trouble: Option<Error>,
    log: Option<LogState>,
    fetched_at: Option<Mono>,
    /// The replica that the leader has named (KIP-392), and when to ask the leader again.
    preferred: Option<(i32, Mono)>,
}

/// Tells a topic from an earlier one with the same name.
#[derive(Clone, Copy, Debug)]
struct Incarnation {
    /// A hash of the cluster's id.
    cluster: u64,
    id: Uuid,
}

impl Incarnation {
    fn cluster_of(metadata: &crate::Metadata) -> u64 {
        types::fnv1a(metadata.cluster_id.as_deref().unwrap_or_default())
    }

    /// A copy on another cluster has another id, but the same offsets.
    fn replaces(self, earlier: Incarnation) -> bool {
        self.cluster == earlier.cluster && self.id != earlier.id
    }
}

#[derive(Debug, Default)]
struct Broker {
    session: Session,
    /// Whether a fetch or an attempt to connect is under way.
    in_flight: bool,
    /// When the last fetch was answered.
    answered_at: Option<Mono>,
    not_before: Mono,
    tries: u32,
}

#[derive(Debug, Default)]
struct Brokers(BTreeMap<i32, Broker>);

impl Brokers {
    fn of(&mut self, id: i32) -> &mut Broker {
        self.0.entry(id).or_default()
    }
}

/// The lowest offset of each partition among these records.
fn first_offsets(records: &[ConsumerRecord]) -> Vec<(&TopicPartition, Offset)> {
    let mut first = BTreeMap::new();
    for record in records {
        let offset = first.entry(&record.at).or_insert(record.offset);
        *offset = record.offset.min(*offset);
    }
    first.into_iter().collect()
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    token: u64,
    position: Offset,
    /// `None` if the request has named the topic without its id.
    topic: Option<Incarnation>,
    is_leader: bool,
    /// Another consumer has read up to the position, from a newer leader than ours (KIP-320).
    is_leader_outdated: bool,
}

struct Fetched {
    broker: i32,
    asked: BTreeMap<TopicPartition, Asked>,
    result: Result<FetchResponse>,
}

enum Event<E: Env> {
    Connected(i32, Vec<TopicPartition>, Result<Connection<E>>),
    Fetched(Fetched),
    Found(Found),
}

/// Reads records from partitions.
pub struct Consumer<E: Env> {
    cluster: Cluster<E>,
    options: ConsumerOptions,
    partitions: BTreeMap<TopicPartition, Assigned>,
    brokers: Brokers,
    /// Fetches wait, so they have connections of their own.
    connections: BTreeMap<i32, Connection<E>>,
    errands: Errands,
    /// The requests that are under way.
    events: FuturesUnordered<BoxFuture<'static, Event<E>>>,
    is_looking_up: bool,
    turns: Turns,
    metrics: ConsumerMetrics,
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
        let cluster = Cluster::new(env, client);
        Consumer {
            errands: Errands::new(cluster.fork()),
            cluster,
            options,
            partitions: BTreeMap::new(),
            brokers: Brokers::default(),
            connections: BTreeMap::new(),
            events: FuturesUnordered::new(),
            is_looking_up: false,
            turns: Turns::default(),
            metrics: ConsumerMetrics::default(),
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

    /// The deadline of an operation that starts now.
    pub(crate) fn deadline(&self) -> Mono {
        self.cluster.deadline()
    }

    /// The options.
    #[must_use]
    pub fn options(&self) -> &ConsumerOptions {
        &self.options
    }

    /// Replaces the assigned partitions. All of them start from the given positions.
    pub fn assign(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, Start)>) {
        self.partitions.clear();
        self.turns = Turns::default();
        self.assign_more(partitions);
    }

    /// Adds partitions.
    pub fn assign_more(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, Start)>) {
        for (at, start) in partitions {
            self.turns.remove(&at);
            let assigned = Assigned {
                start,
                topic: None,
                first_returned: None,
                token: self.token(),
                paused: false,
                buffer: Buffer::default(),
                is_stalled: false,
                not_before: Mono(0),
                tries: 0,
                trouble: None,
                log: None,
                fetched_at: None,
                preferred: None,
            };
            self.partitions.insert(at, assigned);
        }
    }

    /// Removes a partition.
    pub fn unassign(&mut self, at: &TopicPartition) {
        self.partitions.remove(at);
        self.turns.remove(at);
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
        self.turns.remove(at);
        Ok(())
    }

    /// Goes back, so that the next polls return these records again, and all after them. Skips
    /// partitions that are no longer assigned.
    pub fn rewind(&mut self, records: &[ConsumerRecord]) {
        for (at, offset) in first_offsets(records) {
            self.go_back(at, offset);
        }
    }

    /// Seeks to a record that was returned. The position still belongs to the topic of that record.
    pub(crate) fn go_back(&mut self, at: &TopicPartition, offset: Offset) {
        let topic = self.partitions.get(at).and_then(|it| it.topic);
        let _not_assigned = self.seek(at, Start::Offset(offset, None));
        if let Some(assigned) = self.partitions.get_mut(at) {
            assigned.topic = topic;
        }
    }

    /// The ids of the topics to which the positions belong, as far as they are known.
    pub(crate) fn topic_ids(&self) -> impl Iterator<Item = (TopicPartition, Uuid)> {
        let metadata = self.cluster.metadata();
        let cluster = Incarnation::cluster_of(metadata);
        self.partitions.iter().filter_map(move |(at, assigned)| {
            let id = match assigned.topic {
                Some(topic) if topic.cluster == cluster => topic.id,
                _ => metadata.topic(&at.topic)?.id,
            };
            (!id.is_zero()).then(|| (at.clone(), id))
        })
    }

    /// The offset of the first record that was returned since the partition was assigned.
    pub(crate) fn first_returned(&self, at: &TopicPartition) -> Option<Offset> {
        self.partitions.get(at)?.first_returned
    }

    /// Whether the last metadata lack the topic to which the position belongs.
    pub(crate) fn has_lost_topic(&self, at: &TopicPartition) -> bool {
        let topic = self.partitions.get(at).and_then(|it| it.topic);
        topic.is_some_and(|it| self.cluster.metadata().name_of(it.id).is_none())
    }

    /// How many offsets are readable behind the position, as of the last fetch.
    #[must_use]
    pub fn lag(&self, at: &TopicPartition) -> Option<i64> {
        let (log, (position, _)) = (self.log_state(at)?, self.position(at)?);
        let end = log.end(self.options.isolation);
        Some(end.0.saturating_sub(position.0).max(0))
    }

    /// Pauses or resumes a partition. A paused partition returns no records, and is not fetched. The records that were
    /// already fetched wait until it is resumed.
    ///
    /// ```no_run
    /// use ottla_client::{Env, Result, Subscription, TopicPartition};
    ///
    /// /// A member that cannot take more records goes on polling, so that it stays in its group.
    /// fn pause_all(orders: &mut Subscription<impl Env>, paused: bool) -> Result<()> {
    ///     let consumer = orders.member().consumer();
    ///     let owned: Vec<TopicPartition> = consumer.assignment().cloned().collect();
    ///     owned.iter().try_for_each(|at| consumer.pause(at, paused))
    /// }
    /// ```
    ///
    /// # Errors
    /// [`Error::Invalid`] if the partition is not assigned.
    pub fn pause(&mut self, at: &TopicPartition, paused: bool) -> Result<()> {
        let Some(assigned) = self.partitions.get_mut(at) else {
            return Err(Error::Invalid(format!("{at} is not assigned")));
        };
        let was_paused = std::mem::replace(&mut assigned.paused, paused);
        if was_paused != paused && !assigned.buffer.is_empty() {
            match paused {
                true => self.turns.remove(at),
                false => self.turns.add(at),
            }
        }
        Ok(())
    }

    /// What the consumer has done so far, and how far it is behind.
    #[must_use]
    pub fn metrics(&self) -> ConsumerMetrics {
        ConsumerMetrics {
            buffered_bytes: self.partitions.values().map(|it| it.buffer.bytes()).sum(),
            lag: self.assignment().map(|at| self.lag(at)).sum(),
            ..self.metrics
        }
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

    /// When a broker last responded to a fetch that named this partition.
    #[must_use]
    pub fn fetched_at(&self, at: &TopicPartition) -> Option<Mono> {
        self.partitions.get(at)?.fetched_at
    }

    /// Changes [`ConsumerOptions::fetch_wait`] for the next fetches.
    pub fn set_fetch_wait(&mut self, wait: Duration) {
        self.options.fetch_wait = wait;
    }

    /// Waits up to `wait` for records. Returns none if there are none. If a start position must be
    /// looked up first, it can take longer than `wait`. Cancel safe: no record and no request is lost.
    ///
    /// # Errors
    /// Errors that are not temporary: no access to a topic, a position out of range with
    /// [`Reset::Fail`], damaged data. You can continue to poll afterwards.
    pub async fn poll(&mut self, wait: Duration) -> Result<Vec<ConsumerRecord>> {
        self.poll_up_to(self.options.poll_records_max, wait).await
    }

    pub(crate) async fn poll_up_to(
        &mut self,
        records_max: usize,
        wait: Duration,
    ) -> Result<Vec<ConsumerRecord>> {
        let until = self.cluster.now().after(wait);
        self.poll_until(until, records_max, false).await
    }

    /// As [`Consumer::poll`], but also returns after a fetch without records. Such a fetch can
    /// change positions and [`Consumer::log_state`]. It does not fetch ahead.
    ///
    /// # Errors
    /// As [`Consumer::poll`].
    pub async fn poll_once(&mut self, wait: Duration) -> Result<Vec<ConsumerRecord>> {
        let until = self.cluster.now().after(wait);
        self.poll_until(until, self.options.poll_records_max, true)
            .await
    }

    async fn poll_until(
        &mut self,
        until: Mono,
        records_max: usize,
        is_once: bool,
    ) -> Result<Vec<ConsumerRecord>> {
        let mut awaited = None;
        loop {
            let mut is_over = false;
            while let Some(event) = awaited
                .take()
                .or_else(|| self.events.next().now_or_never()?)
            {
                match event {
                    Event::Connected(id, partitions, result) => {
                        self.on_connected(id, &partitions, result)?
                    }
                    Event::Fetched(fetched) => {
                        self.on_fetched(fetched)?;
                        is_over |= is_once;
                    }
                    Event::Found(found) => {
                        is_over |= !self.on_found(found)? && self.cluster.now() >= until
                    }
                }
            }
            // A pause that ends during the next steps must still get its timer.
            let (began, has_records) = (self.cluster.now(), !self.turns.is_empty());
            if !(is_over || (is_once && has_records)) {
                let under_way = self.events.len();
                self.look_up();
                self.start_fetches()?;
                if has_records && self.events.len() > under_way {
                    // The task that sends the request may need this thread.
                    self.cluster.env().spawner().yield_now().await;
                }
            }
            let records = self.hand_out(records_max)?;
            if is_over || !records.is_empty() {
                return Ok(records);
            }
            if has_records {
                continue;
            }
            let until = match self.is_looking_up {
                true => until.max(self.cluster.deadline()),
                false => until,
            };
            let sleep = self
                .cluster
                .env()
                .clock()
                .sleep_until(self.wake(began, until));
            let event = async {
                match self.events.next().await {
                    Some(event) => event,
                    None => std::future::pending().await,
                }
            };
            match race(event, sleep).await {
                Either::First(event) => awaited = Some(event),
                Either::Second(()) if self.cluster.now() >= until => return Ok(Vec::new()),
                Either::Second(()) => {}
            }
        }
    }

    /// The next time at which something can be tried again.
    fn wake(&self, now: Mono, until: Mono) -> Mono {
        let partitions = self.partitions.values().map(|p| p.not_before);
        let brokers = self.brokers.0.values().map(|l| l.not_before);
        let others = partitions.chain(brokers).chain([self.metadata_not_before]);
        let next = others.filter(|at| *at > now).min();
        next.map_or(until, |at| at.min(until))
    }

    /// Waits before the next try with this partition. `error` is `None` if the caller gets the
    /// error.
    fn hold_back(&mut self, at: &TopicPartition, error: Option<&Error>) {
        let now = self.cluster.now();
        if let Some(assigned) = self.partitions.get_mut(at) {
            let pause = self.cluster.pause_ms(assigned.tries);
            self.metrics.errors += 1;
            assigned.tries += 1;
            assigned.not_before = now.after_ms(pause);
            assigned.trouble = error.cloned();
            if let Some(error) = error.filter(|e| e.is_retriable() && assigned.tries == QUIET_TRIES)
            {
                tracing::warn!(%at, %error, "the partition cannot be read; trying again");
            }
        }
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

    /// Where the next fetch starts.
    fn fetch_position(&self) -> Option<Position> {
        match self.start {
            Start::Offset(offset, epoch) => Some(self.buffer.end().unwrap_or((offset, epoch))),
            Start::Place(_) => None,
        }
    }

    /// Whether the last response has shown records behind the fetch position, or there was none yet.
    fn has_more(&self, isolation: Isolation) -> bool {
        match self.log.zip(self.fetch_position()) {
            Some((log, (position, _))) => position < log.end(isolation),
            None => self.fetched_at.is_none(),
        }
    }

    /// After a change of the leader, two brokers can answer for one position. Only the first counts.
    fn waits_for(&self, asked: Asked) -> bool {
        self.token == asked.token
            && self
                .fetch_position()
                .is_some_and(|it| it.0 == asked.position)
    }

    fn seek(&mut self, start: Start, token: u64) {
        self.start = start;
        self.topic = None;
        self.token = token;
        self.buffer = Buffer::default();
        self.is_stalled = false;
        self.not_before = Mono(0);
        self.tries = 0;
    }
}
