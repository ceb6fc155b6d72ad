//! The fetches of one shard: one connection and one request at a time for each leader.
//!
//! A fetch is a job of the shard, so records go from the socket to the log within one task.
//!
//! A partition fetches again at once, while its disk still works. Producers wait for the news of that
//! sync, so the fetcher *reports* it beside the fetch (docs/decisions/0084-followers-fetch-ahead.md).

use std::collections::BTreeMap;

use env::{Clock, Either, Env, race};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use metadata::Image;
use partition::FetchPosition;
use protocol::fetch_request::ReplicaState;
use protocol::fetch_response::PartitionData;
use protocol::{FetchRequest, FetchResponse, Str};
use tokio::sync::{mpsc, oneshot};
use types::{BrokerId, Mono, PartitionIndex, TopicPartition, mutant, sometimes};

use super::disk_queue::{DiskQueue, Waiting};
use super::exchange::{Exchange, FollowUp};
use super::session::{self, Ask, Session};
use super::window::{Load, Window};
use super::{Replication, backoff_ms, broker_epoch};
use crate::link::{Link, LinkError};

/// A leader that cannot be reached is logged after so many failures in a row.
const FAILURES_TO_REPORT: u32 = 10;

/// What a follower wants from its fetcher.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demand {
    /// `None` while it pauses.
    pub ask: Option<Ask>,
    pub waiting: Waiting,
}

pub(crate) struct Fetchers<E: Env> {
    by_leader: BTreeMap<BrokerId, Fetcher<E>>,
    flights: u64,
}

struct Fetcher<E: Env> {
    partitions: BTreeMap<TopicPartition, Demand>,
    disk_queue: DiskQueue,
    /// Whether the leader has said on this link that it takes reports. An older one would count
    /// records that are not synced.
    takes_reports: bool,
    reports: BTreeMap<TopicPartition, Ask>,
    session: Session,
    window: Window,
    link: Option<Link<E>>,
    flight: Option<Flight>,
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
        let fetcher = self.by_leader.entry(leader).or_insert_with(Fetcher::new);
        if !fetcher.partitions.contains_key(&partition) {
            // The broker was just elected, so it is probably back.
            fetcher.failures = 0;
            fetcher.window.narrow();
        }
        fetcher.set(partition, demand);
    }

    pub fn remove(&mut self, leader: BrokerId, partition: TopicPartition) {
        if let Some(fetcher) = self.by_leader.get_mut(&leader) {
            fetcher.set(partition, Demand::default());
            fetcher.partitions.remove(&partition);
            if fetcher.partitions.is_empty() {
                sometimes!(Common: "a fetcher ends while its fetch is under way"
                    if fetcher.flight.is_some());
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
        for (&leader, fetcher) in &mut self.by_leader {
            if fetcher.link.is_some() && env.buggify("fetcher opens a new session") {
                fetcher.drop_link();
            }
            // A report needs a fetch before it, even an empty one.
            let has_work = !fetcher.session.is_empty() || !fetcher.reports.is_empty();
            if fetcher.flight.is_none() && has_work {
                let image = shared.image();
                let due = fetcher.due(&image);
                if due > env.clock().mono() && !env.buggify("fetch early") {
                    next = Some(next.map_or(due, |next| next.min(due)));
                    continue;
                }
                self.flights += 1;
                let fetch = fetcher.fetch(env, shared, &image, leader, self.flights);
                jobs.push(Box::pin(fetch.map(move |it| done(Box::new(it)))));
            }
            fetcher.report(shared);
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
        let Some(fetcher) = self.by_leader.get_mut(&fetched.leader) else {
            return answers;
        };
        let Some(flight) = fetcher.flight.take_if(|it| it.number == fetched.flight) else {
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
        fetcher.disk_queue.fetch_took(now.since(flight.began));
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

impl<E: Env> Fetcher<E> {
    fn new() -> Fetcher<E> {
        Fetcher {
            partitions: BTreeMap::new(),
            disk_queue: DiskQueue::default(),
            takes_reports: false,
            reports: BTreeMap::new(),
            session: Session::default(),
            window: Window::new(),
            link: None,
            flight: None,
            ended: Mono(0),
            failures: 0,
        }
    }

    fn set(&mut self, partition: TopicPartition, demand: Demand) {
        let Demand { ask, waiting } = demand;
        let before = self
            .partitions
            .insert(partition, demand)
            .unwrap_or_default();
        self.disk_queue.replace(before.waiting, waiting);
        self.note_sync(partition, before.ask, ask);
        let may_be_ahead = self.takes_reports && self.disk_queue.has_room_for(waiting);
        let ask = ask.filter(|ask| !ask.at.is_ahead() || may_be_ahead);
        if (self.session.set(partition, ask) || self.disk_queue.has_reopened())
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
        if std::mem::replace(&mut self.takes_reports, takes_reports)
            && !takes_reports
            && !mutant!("REP-ahead/g")
        {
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
        let exchange = Exchange {
            env: env.clone(),
            link: self.link.take(),
            dialer: shared.dialer.clone(),
            address: address(image, leader, &shared.listener),
            request: self.next_request(env, image),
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

    fn next_request(&mut self, env: &E, image: &Image) -> FetchRequest {
        let settings = image.broker_config();
        self.disk_queue.partition_bytes_max = settings.replica_fetch_max_bytes as usize;
        self.disk_queue.answer_bytes_max = settings.replica_fetch_response_max_bytes as usize;
        let catch_up_bytes = self.disk_queue.grant(env.clock().mono());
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
