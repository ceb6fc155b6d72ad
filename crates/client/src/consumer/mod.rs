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
use protocol::FetchResponse;
use types::{LeaderEpoch, Mono, Offset, mutant};

use crate::cluster::{Cluster, QUIET_TRIES, Repeat};
use crate::{ClientOptions, Connection, Error, Metadata, OffsetSpec, Result, TopicPartition};

pub(crate) mod decode;
mod options;
mod peek;
mod requests;
mod responses;
#[doc(hidden)]
pub mod session;

pub use decode::ConsumerRecord;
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

#[derive(Debug)]
struct Assigned {
    start: Start,
    first_returned: Option<Offset>,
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
    fetched_at: Option<Mono>,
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
}

/// Reads records from partitions.
pub struct Consumer<E: Env> {
    cluster: Cluster<E>,
    options: ConsumerOptions,
    partitions: BTreeMap<TopicPartition, Assigned>,
    brokers: Brokers,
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
            brokers: Brokers::default(),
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
                first_returned: None,
                token: self.token(),
                paused: false,
                buffered: false,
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

    /// Goes back, so that the next polls return these records again, and all after them. Skips
    /// partitions that are no longer assigned.
    pub fn rewind(&mut self, records: &[ConsumerRecord]) {
        for (at, offset) in first_offsets(records) {
            let _not_assigned = self.seek(at, Start::Offset(offset, None));
        }
    }

    /// The offset of the first record that was returned since the partition was assigned.
    pub(crate) fn first_returned(&self, at: &TopicPartition) -> Option<Offset> {
        self.partitions.get(at)?.first_returned
    }

    /// How many offsets are readable behind the position, as of the last fetch.
    #[must_use]
    pub fn lag(&self, at: &TopicPartition) -> Option<i64> {
        let (log, (position, _)) = (self.log_state(at)?, self.position(at)?);
        let end = match self.options.isolation {
            crate::Isolation::ReadUncommitted => log.high_watermark,
            crate::Isolation::ReadCommitted => log.last_stable,
        };
        Some(end.0.saturating_sub(position.0).max(0))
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
    /// looked up first, it can take longer than `wait`. Cancel safe: no record is lost.
    ///
    /// # Errors
    /// Errors that are not temporary: no access to a topic, a position out of range with
    /// [`Reset::Fail`], damaged data. You can continue to poll afterwards.
    pub async fn poll(&mut self, wait: Duration) -> Result<Vec<ConsumerRecord>> {
        self.poll_until(self.cluster.now().after(wait), false).await
    }

    /// As [`Consumer::poll`], but also returns after a fetch without records. Such a fetch can
    /// change positions and [`Consumer::log_state`].
    ///
    /// # Errors
    /// As [`Consumer::poll`].
    pub async fn poll_once(&mut self, wait: Duration) -> Result<Vec<ConsumerRecord>> {
        self.poll_until(self.cluster.now().after(wait), true).await
    }

    async fn poll_until(&mut self, until: Mono, is_once: bool) -> Result<Vec<ConsumerRecord>> {
        loop {
            let records = self.hand_out();
            if !records.is_empty() {
                return Ok(records);
            }
            // A pause that ends during the next two steps must still get its timer.
            let began = self.cluster.now();
            self.look_up(until).await?;
            self.start_fetches(until).await?;
            let wake = self.wake(began, until);
            let sleep = self.cluster.env().clock().sleep_until(wake);
            let event = async {
                match self.fetches.next().await {
                    Some(event) => event,
                    None => std::future::pending().await,
                }
            };
            match race(event, sleep).await {
                Either::First(Event::Fetched(fetched)) => {
                    self.on_fetched(fetched)?;
                    if is_once {
                        return Ok(self.hand_out());
                    }
                }
                Either::First(Event::Connected(id, partitions, result)) => {
                    self.on_connected(id, &partitions, result)?
                }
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
                assigned.first_returned.get_or_insert(record.offset);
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
