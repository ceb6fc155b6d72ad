//! The fetches of one shard: one connection and one request at a time for each leader.
//!
//! A fetch is a job of the shard, so records go from the socket to the log within one task.
//!
//! A fetch also tells the leader what is synced here, and producers wait for that news. So it must
//! not wait behind a fetch that is parked at the leader. The fetcher then sends an empty fetch after
//! the parked one, which makes the leader answer both at once.

use std::collections::{BTreeMap, BTreeSet};

use env::{Clock, Either, Env, race};
use futures_util::future::BoxFuture;
use metadata::Image;
use partition::FetchPosition;
use protocol::fetch_request::ReplicaState;
use protocol::fetch_response::PartitionData;
use protocol::{FetchRequest, FetchResponse, Str};
use tokio::sync::oneshot;
use types::{BrokerId, Mono, PartitionIndex, TopicPartition, mutant, sometimes};

use super::session::{Ask, Session};
use super::window::{Load, Window};
use super::{Replication, backoff_ms, broker_epoch};
use crate::link::{Link, LinkError};
use crate::wait::rare_pause;

const VERSION: i16 = 18;
/// How long the next fetch waits until all records of the last answer are synced.
const GATHER_MS: i64 = 5;
/// A leader that cannot be reached is logged after so many failures in a row.
const FAILURES_TO_REPORT: u32 = 10;

/// What a follower wants from its fetcher.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Demand {
    Fetch(Ask),
    /// It will fetch as soon as its disk is done.
    Syncing,
    Paused,
}

pub(crate) struct Fetchers<E: Env> {
    by_leader: BTreeMap<BrokerId, Fetcher<E>>,
    flights: u64,
}

struct Fetcher<E: Env> {
    partitions: BTreeSet<TopicPartition>,
    /// Those that were in the last request, and now wait for their disk.
    syncing: BTreeSet<TopicPartition>,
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
    interrupt: Option<oneshot::Sender<()>>,
    _cancel: oneshot::Sender<()>,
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
        if fetcher.partitions.insert(partition) {
            // The broker was just elected, so it is probably back.
            fetcher.failures = 0;
            fetcher.window.narrow();
        }
        fetcher.set(partition, demand);
    }

    pub fn remove(&mut self, leader: BrokerId, partition: TopicPartition) {
        if let Some(fetcher) = self.by_leader.get_mut(&leader) {
            fetcher.set(partition, Demand::Paused);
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
            if fetcher.flight.is_some() || fetcher.session.is_empty() {
                continue;
            }
            let image = shared.image();
            let due = fetcher.due(&image);
            if due > env.clock().mono() && !env.buggify("fetch early") {
                next = Some(next.map_or(due, |next| next.min(due)));
                continue;
            }
            if env.buggify("fetcher opens a new session") {
                fetcher.link = None;
                fetcher.session.answered(0);
            }
            if !mutant!("OWN-gather") {
                fetcher.syncing.clear();
            }
            self.flights += 1;
            let flight = self.flights;
            let ((interrupt, interrupted), (_cancel, cancelled)) =
                (oneshot::channel(), oneshot::channel());
            fetcher.flight = Some(Flight {
                number: flight,
                interrupt: Some(interrupt),
                _cancel,
            });
            let exchange = Exchange {
                env: env.clone(),
                link: fetcher.link.take(),
                dialer: shared.dialer.clone(),
                address: address(&image, leader, &shared.listener),
                request: fetcher.next_request(env, &image),
                timeout_ms: image.broker_config().replica_socket_timeout_ms,
            };
            jobs.push(Box::pin(async move {
                let result = match race(cancelled, exchange.run(interrupted)).await {
                    Either::First(_) => Err(LinkError::Closed),
                    Either::Second(result) => result,
                };
                done(Box::new(Fetched {
                    leader,
                    flight,
                    result,
                }))
            }));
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
        if fetcher
            .flight
            .take_if(|it| it.number == fetched.flight)
            .is_none()
        {
            sometimes!(Rare: "an answer arrives for an earlier fetcher");
            return answers;
        }
        fetcher.ended = now;
        let (link, response) = match fetched.result {
            Ok(answered) => answered,
            Err(error) => {
                fetcher.session.answered(0);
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
            partitions: BTreeSet::new(),
            syncing: BTreeSet::new(),
            session: Session::default(),
            window: Window::new(),
            link: None,
            flight: None,
            ended: Mono(0),
            failures: 0,
        }
    }

    fn set(&mut self, partition: TopicPartition, demand: Demand) {
        let was_sent = self.session.sent(&partition).is_some() || mutant!("OWN-gather");
        match demand {
            Demand::Syncing if was_sent => self.syncing.insert(partition),
            _ => self.syncing.remove(&partition),
        };
        let ask = match demand {
            Demand::Fetch(ask) => Some(ask),
            Demand::Syncing | Demand::Paused => None,
        };
        if self.session.set(partition, ask)
            && ask.is_some()
            && let Some(interrupt) = self.flight.as_mut().and_then(|it| it.interrupt.take())
        {
            // The request may have ended just now.
            let _ = interrupt.send(());
        }
    }

    fn due(&self, image: &Image) -> Mono {
        self.ended.after_ms(match self.failures {
            0 if self.syncing.is_empty() => 0,
            0 => GATHER_MS,
            failures => backoff_ms(failures, image),
        })
    }

    fn next_request(&mut self, env: &E, image: &Image) -> FetchRequest {
        let settings = image.broker_config();
        let limit = |is_tiny, bytes| if is_tiny { 1 } else { bytes };
        let partition_bytes = limit(
            env.buggify("fetch one batch of each partition"),
            settings.replica_fetch_max_bytes,
        );
        FetchRequest {
            replica_state: ReplicaState {
                replica_id: image.node_id().0,
                replica_epoch: broker_epoch(image),
            },
            max_wait_ms: i32::try_from(settings.replica_fetch_wait_max_ms).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: limit(
                env.buggify("fetch one batch"),
                (self.window).bytes_max(settings.replica_fetch_response_max_bytes),
            ),
            ..self.session.next_request(partition_bytes)
        }
    }
}

fn address(image: &Image, broker: BrokerId, listener: &str) -> Option<(Str, u16)> {
    let endpoint = image.broker(broker)?.endpoint(listener)?;
    Some((endpoint.host.clone(), endpoint.port))
}

/// One request and its answer.
struct Exchange<E: Env> {
    env: E,
    link: Option<Link<E>>,
    dialer: channel::Dialer,
    address: Option<(Str, u16)>,
    request: FetchRequest,
    timeout_ms: i64,
}

impl<E: Env> Exchange<E> {
    async fn run(
        self,
        interrupted: oneshot::Receiver<()>,
    ) -> Result<(Link<E>, FetchResponse), LinkError> {
        let (env, clock) = (&self.env, self.env.clock());
        let mut link = match (self.link, self.address) {
            (Some(link), _) => link,
            (None, Some((host, port))) => Link::connect(env, &self.dialer, &host, port).await?,
            (None, None) => {
                return Err(failure(
                    "it has no listener of the name in inter.broker.listener.name",
                ));
            }
        };
        rare_pause(env, "fetch is late", 20).await;
        let deadline = clock
            .mono()
            .after_ms(self.timeout_ms + i64::from(self.request.max_wait_ms));
        link.send(&self.request, VERSION, deadline).await?;
        let answer = link.receive::<FetchRequest>(VERSION, deadline);
        let response = match race(answer, interrupted).await {
            Either::First(response) => response?,
            Either::Second(_) => {
                sometimes!(Common: "a follower interrupts its waiting fetch");
                link.send(&FetchRequest::default(), VERSION, deadline)
                    .await?;
                let response = link.receive::<FetchRequest>(VERSION, deadline).await?;
                link.receive::<FetchRequest>(VERSION, deadline).await?;
                response
            }
        };
        rare_pause(env, "answer to fetch is late", 20).await;
        match types::ErrorCode(response.error_code) {
            types::ErrorCode::NONE => Ok((link, response)),
            error => Err(failure(&error.to_string())),
        }
    }
}

fn failure(reason: &str) -> LinkError {
    std::io::Error::other(reason).into()
}
