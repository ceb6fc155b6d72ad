//! The fetches of one shard: for each leader and [`Lane`], one connection and one request at a time.
//!
//! A fetch is a job of the shard, so records go from the socket to the log within one task.
//!
//! A partition fetches again at once, while its disk still works. Producers wait for the news of that
//! sync, so the fetcher *reports* it beside the fetch (docs/internals/replication.md).

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Clock, Either, Env, race};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use metadata::Image;
use partition::{Ask, FetchPosition};
use peers::{Link, LinkError};
use protocol::fetch_request::ReplicaState;
use protocol::fetch_response::PartitionData;
use protocol::{FetchRequest, FetchResponse, Str};
use tokio::sync::{mpsc, oneshot};
use types::{BrokerId, Mono, PartitionIndex, TopicPartition, sometimes};

use super::disk_queue::{DiskQueue, Refusal, Waiting};
use super::exchange::{Exchange, FollowUp};
use super::session::{self, Session};
use super::unanswered::Wait;
use super::window::{Load, Window};
use super::{Replication, backoff_ms};
use crate::state::broker_epoch;

/// A leader that cannot be reached is logged after so many failures in a row.
const FAILURES_TO_REPORT: u32 = 10;

/// What a follower wants from its fetcher.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demand {
    /// `None` while it pauses.
    pub ask: Option<Ask>,
    pub waiting: Waiting,
    pub lane: Lane,
}

/// An answer waits for its slowest read. So old records come on a connection of their own
/// (docs/internals/replication.md).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Lane {
    #[default]
    Current,
    /// The replica is outside the ISR, and lacks committed records.
    Backlog,
}

pub(crate) struct Fetchers<E: Env> {
    by_leader: BTreeMap<BrokerId, Leader<E>>,
    flights: u64,
}

struct Leader<E: Env> {
    partitions: BTreeMap<TopicPartition, Demand>,
    disk_queue: DiskQueue,
    /// One for each lane.
    fetchers: [Fetcher<E>; 2],
}

struct Fetcher<E: Env> {
    refusal: Refusal,
    /// Whether the leader has said on this link that it takes reports. An older one would count
    /// records that are not synced.
    takes_reports: bool,
    reports: BTreeMap<TopicPartition, Ask>,
    session: Session,
    window: Window,
    link: Option<Link<E>>,
    flight: Option<Flight>,
    /// It lasts through failed requests.
    wait: Option<Arc<Wait>>,
    /// When the last request has ended.
    ended: Mono,
    failures: u32,
}

/// A request under way. Dropping this cancels it.
struct Flight {
    number: u64,
    began: Mono,
    follow_ups: mpsc::UnboundedSender<FollowUp>,
    is_interrupted: bool,
    _cancel: oneshot::Sender<()>,
}

impl Flight {
    fn interrupt(&mut self) {
        if !std::mem::replace(&mut self.is_interrupted, true) {
            self.follow_with(FollowUp::Interrupt);
        }
    }

    fn follow_with(&self, follow_up: FollowUp) {
        // The request may have ended just now.
        let _ = self.follow_ups.send(follow_up);
    }
}

/// The end of a request. Pass it to [`Fetchers::finish`].
pub(crate) struct Fetched<E: Env> {
    leader: BrokerId,
    flight: u64,
    result: Result<(Link<E>, FetchResponse), LinkError>,
}

impl<E: Env> Fetchers<E> {
    pub fn new() -> Fetchers<E> {
        Fetchers {
            by_leader: BTreeMap::new(),
            flights: 0,
        }
    }

    pub fn set(&mut self, leader: BrokerId, partition: TopicPartition, demand: Demand) {
        let from = self.by_leader.entry(leader).or_insert_with(Leader::new);
        if !from.partitions.contains_key(&partition) {
            for fetcher in &mut from.fetchers {
                // The broker was just elected, so it is probably back.
                fetcher.failures = 0;
                // A replica in the ISR has little to copy, and new topics can come all the time.
                if demand.waiting.catches_up {
                    fetcher.window.narrow();
                }
            }
        }
        from.set(partition, demand);
    }

    pub fn remove(&mut self, leader: BrokerId, partition: TopicPartition) {
        if let Some(from) = self.by_leader.get_mut(&leader) {
            from.set(partition, Demand::default());
            from.partitions.remove(&partition);
            if from.partitions.is_empty() {
                sometimes!(Common: "a fetcher ends while its fetch is under way"
                    if from.fetchers.iter().any(|it| it.flight.is_some()));
                self.by_leader.remove(&leader);
            }
        }
    }

    /// Starts the requests that are due. Returns when the next one is due.
    pub fn start<T: 'static>(
        &mut self,
        env: &E,
        shared: &Replication,
        jobs: &mut Vec<BoxFuture<'static, T>>,
        done: fn(Box<Fetched<E>>) -> T,
    ) -> Option<Mono> {
        let mut next = None::<Mono>;
        for (&leader, from) in &mut self.by_leader {
            for fetcher in &mut from.fetchers {
                if fetcher.link.is_some() && env.buggify("fetcher opens a new session") {
                    fetcher.drop_link();
                }
                // A report needs a fetch before it, even an empty one.
                let has_work = !fetcher.session.is_empty() || !fetcher.reports.is_empty();
                if !has_work {
                    fetcher.wait = None;
                } else if fetcher.flight.is_none() {
                    let image = shared.image();
                    let due = fetcher.due(&image);
                    if due > env.clock().mono() && !env.buggify("fetch early") {
                        next = Some(next.map_or(due, |next| next.min(due)));
                        continue;
                    }
                    self.flights += 1;
                    let request = fetcher.next_request(env, shared, &image, &mut from.disk_queue);
                    let fetch = fetcher.fetch(env, shared, &image, request, leader, self.flights);
                    jobs.push(Box::pin(fetch.map(move |it| done(Box::new(it)))));
                }
                fetcher.report(shared);
            }
        }
        next
    }

    /// Returns the answers of the leader, each with the position that was asked for.
    pub fn finish(
        &mut self,
        now: Mono,
        fetched: Fetched<E>,
    ) -> Vec<(TopicPartition, FetchPosition, PartitionData)> {
        let mut answers = Vec::new();
        let Some(from) = self.by_leader.get_mut(&fetched.leader) else {
            return answers;
        };
        let found = from.fetchers.iter_mut().find_map(|fetcher| {
            let flight = fetcher.flight.take_if(|it| it.number == fetched.flight)?;
            Some((fetcher, flight))
        });
        let Some((fetcher, flight)) = found else {
            sometimes!(Rare: "an answer arrives for an earlier fetcher");
            return answers;
        };
        fetcher.ended = now;
        let (link, response) = match fetched.result {
            Ok(answered) => answered,
            Err(error) => {
                fetcher.drop_link();
                fetcher.window.narrow();
                fetcher.failures = fetcher.failures.saturating_add(1);
                if fetcher.failures == FAILURES_TO_REPORT {
                    tracing::warn!(event = "replication_failed",
                        leader = fetched.leader.0, %error, "cannot fetch from a leader: trying again");
                }
                return answers;
            }
        };
        (fetcher.link, fetcher.failures) = (Some(link), 0);
        fetcher.session.answered(response.session_id);
        fetcher.set_takes_reports(response.ottla_takes_reports);
        from.disk_queue.fetch_took(now.since(flight.began));
        fetcher.window.answered(now, Load::of(&response));
        for topic in response.responses {
            for data in topic.partitions {
                let partition = TopicPartition {
                    topic_id: topic.topic_id,
                    partition: PartitionIndex(data.partition_index),
                };
                let asked = fetcher.session.sent(&partition);
                answers.extend(asked.map(|asked| (partition, asked.at, data)));
            }
        }
        answers
    }
}

impl<E: Env> Leader<E> {
    fn new() -> Leader<E> {
        Leader {
            partitions: BTreeMap::new(),
            disk_queue: DiskQueue::default(),
            fetchers: [Fetcher::new(), Fetcher::new()],
        }
    }

    fn set(&mut self, partition: TopicPartition, demand: Demand) {
        let before = self
            .partitions
            .insert(partition, demand)
            .unwrap_or_default();
        self.disk_queue.replace(before.waiting, demand.waiting);
        if before.lane != demand.lane {
            sometimes!(Common: "a follower changes its lane");
            self.fetchers[before.lane as usize].set(partition, None, None, false);
        }
        let has_room = self.disk_queue.has_room_for(demand.waiting);
        self.fetchers[demand.lane as usize].set(partition, before.ask, demand.ask, has_room);
        if before.waiting.catches_up && !self.disk_queue.any_catches_up() {
            // This closes its connection.
            self.fetchers[Lane::Backlog as usize] = Fetcher::new();
        }
        for fetcher in &mut self.fetchers {
            if self.disk_queue.has_reopened(&fetcher.refusal)
                && let Some(flight) = &mut fetcher.flight
            {
                flight.interrupt();
            }
        }
    }
}

impl<E: Env> Fetcher<E> {
    fn new() -> Fetcher<E> {
        Fetcher {
            refusal: Refusal::default(),
            takes_reports: false,
            reports: BTreeMap::new(),
            session: Session::default(),
            window: Window::new(),
            link: None,
            flight: None,
            wait: None,
            ended: Mono(0),
            failures: 0,
        }
    }

    fn set(
        &mut self,
        partition: TopicPartition,
        before: Option<Ask>,
        ask: Option<Ask>,
        has_room: bool,
    ) {
        self.note_sync(partition, before, ask);
        let ask = ask.filter(|ask| !ask.at.is_ahead() || (self.takes_reports && has_room));
        if self.session.set(partition, ask)
            && let Some(flight) = &mut self.flight
        {
            flight.interrupt();
        }
    }

    /// Queues a report if the disk has got further. One that is queued already gets the new position.
    fn note_sync(&mut self, partition: TopicPartition, before: Option<Ask>, now: Option<Ask>) {
        let was_queued = self.reports.remove(&partition).is_some();
        if self.takes_reports
            && let Some((before, now)) = before.zip(now)
            && (was_queued || before.at.held_end < now.at.held_end)
        {
            self.reports.insert(partition, now);
        }
    }

    fn set_takes_reports(&mut self, takes_reports: bool) {
        if std::mem::replace(&mut self.takes_reports, takes_reports) && !takes_reports {
            self.session.remove_ahead();
            self.reports.clear();
        }
    }

    /// The next connection can reach another program.
    fn drop_link(&mut self) {
        self.link = None;
        self.session.answered(0);
        self.set_takes_reports(false);
    }

    fn report(&mut self, shared: &Replication) {
        if let Some(flight) = self.flight.as_ref().filter(|_| !self.reports.is_empty()) {
            flight.follow_with(FollowUp::Report(Box::new(FetchRequest {
                replica_state: replica_state(&shared.image()),
                topics: session::topics(std::mem::take(&mut self.reports), 0),
                ottla_is_report: true,
                ..Default::default()
            })));
        }
    }

    fn fetch(
        &mut self,
        env: &E,
        shared: &Replication,
        image: &Image,
        request: FetchRequest,
        leader: BrokerId,
        flight: u64,
    ) -> impl Future<Output = Fetched<E>> + use<E> {
        let (follow_ups, received) = mpsc::unbounded_channel();
        let (_cancel, cancelled) = oneshot::channel();
        self.flight = Some(Flight {
            number: flight,
            began: env.clock().mono(),
            follow_ups,
            is_interrupted: false,
            _cancel,
        });
        let begin_wait = || shared.unanswered.wait_for(leader, env.clock().mono());
        let exchange = Exchange {
            env: env.clone(),
            wait: self.wait.get_or_insert_with(begin_wait).clone(),
            link: self.link.take(),
            dialer: shared.dialer.clone(),
            address: address(image, leader, &shared.listener),
            request,
            timeout_ms: image.broker_config().replica_socket_timeout_ms,
            follow_ups: received,
        };
        // The fetch itself has the positions of its partitions.
        self.reports.retain(|id, _| self.session.sent(id).is_none());
        async move {
            let result = match race(cancelled, exchange.run()).await {
                Either::First(_) => Err(LinkError::Closed),
                Either::Second(result) => result,
            };
            Fetched {
                leader,
                flight,
                result,
            }
        }
    }

    fn due(&self, image: &Image) -> Mono {
        self.ended.after_ms(match self.failures {
            0 => 0,
            failures => backoff_ms(failures, image),
        })
    }

    fn next_request(
        &mut self,
        env: &E,
        shared: &Replication,
        image: &Image,
        queue: &mut DiskQueue,
    ) -> FetchRequest {
        let settings = image.broker_config();
        queue.partition_bytes_max = settings.replica_fetch_max_bytes as usize;
        queue.answer_bytes_max = settings.replica_fetch_response_max_bytes as usize;
        let catch_up_bytes = queue.grant(env.clock().mono(), &shared.catch_up, &mut self.refusal);
        let limit = |is_tiny, bytes| if is_tiny { 1 } else { bytes };
        let partition_bytes = limit(
            env.buggify("fetch one batch of each partition"),
            settings.replica_fetch_max_bytes,
        );
        FetchRequest {
            replica_state: replica_state(image),
            max_wait_ms: i32::try_from(settings.replica_fetch_wait_max_ms).unwrap_or(i32::MAX),
            min_bytes: 1,
            ottla_catch_up_bytes: i32::try_from(catch_up_bytes).unwrap_or(i32::MAX),
            max_bytes: limit(
                env.buggify("fetch one batch"),
                (self.window).bytes_max(settings.replica_fetch_response_max_bytes),
            ),
            ..self.session.next_request(partition_bytes)
        }
    }
}

fn replica_state(image: &Image) -> ReplicaState {
    ReplicaState {
        replica_id: image.node_id().0,
        replica_epoch: broker_epoch(image),
    }
}

fn address(image: &Image, broker: BrokerId, listener: &str) -> Option<(Str, u16)> {
    let endpoint = image.broker(broker)?.endpoint(listener)?;
    Some((endpoint.host.clone(), endpoint.port))
}
