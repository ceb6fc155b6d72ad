//! The leaders at the source, and a lane to each for every kind of request.
//!
//! A lane is a task with one connection. It joins the requests of many copies into one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use client::{ClientOptions, Error, Metadata, Topics};
use env::{Mutex, race};
use flow::rate::Throttle;
use futures_util::future::BoxFuture;
use protocol::Str;
use tokio::sync::{Notify, mpsc};
use types::{ErrorCode, LeaderEpoch, Mono, Uuid};

use crate::site::{Owned, Site};
use crate::source::{Connection, Source};

/// The pauses between two requests for metadata.
const REFRESH_MS_MIN: i64 = 100;
const REFRESH_MS_MAX: i64 = 5_000;
/// The same after a failure.
const RETRY_MS: i64 = 1_000;
/// How long a request may take. A fetch can have megabytes, and come from far away.
const REQUEST_MS: i64 = 15_000;

pub(super) struct Wire {
    pub site: Site,
    known: Mutex<Known>,
    wants_metadata: Notify,
    connections: AtomicU64,
    pub throttle: Throttle,
    pub copied_bytes: Bytes,
    pub forwarded_bytes: Bytes,
    /// Fetched batches that are not committed, and batches of producers that have no response.
    pub uncommitted: Bytes,
    pub forwarding: Bytes,
}

#[derive(Default)]
struct Known {
    cluster: Option<(ClientOptions, Metadata)>,
    /// Why the last request for metadata has failed.
    problem: Option<String>,
    throttled_at: Option<Mono>,
}

/// The leader of a partition at the source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Route {
    pub broker: i32,
    pub leader_epoch: LeaderEpoch,
}

/// A count of bytes.
#[derive(Clone, Default)]
pub(super) struct Bytes(Arc<AtomicUsize>);

/// Bytes that count until this is dropped.
pub(super) struct Held(Bytes, usize);

impl Bytes {
    pub fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn hold(&self, bytes: usize) -> Held {
        self.add(bytes);
        Held(self.clone(), bytes)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

impl Wire {
    /// Also returns the task that reads the metadata of the source.
    pub fn start(site: &Site) -> (Arc<Wire>, Owned) {
        let wire = Arc::new(Wire {
            site: site.clone(),
            known: Mutex::default(),
            wants_metadata: Notify::new(),
            connections: AtomicU64::new(0),
            throttle: Throttle::default(),
            copied_bytes: Bytes::default(),
            forwarded_bytes: Bytes::default(),
            uncommitted: Bytes::default(),
            forwarding: Bytes::default(),
        });
        (
            wire.clone(),
            site.spawn("link-routes", wire.follow_leaders()),
        )
    }

    pub fn problem(&self) -> Option<String> {
        self.known.lock().problem.clone()
    }

    /// The source has asked the link to pause for so long, because of a quota.
    pub fn heard_throttle(&self, ms: i32) {
        if ms > 0 {
            self.known.lock().throttled_at = Some(self.site.now());
        }
    }

    pub fn is_throttled(&self) -> bool {
        (self.known.lock().throttled_at).is_some_and(|it| self.site.ms_since(it) < 60_000)
    }

    /// A leader may have changed.
    pub fn doubt_routes(&self) {
        self.wants_metadata.notify_one();
    }

    pub fn route(&self, at: &client::TopicPartition, topic_id: Uuid) -> Result<Route, String> {
        let known = self.known.lock();
        let found = match &known.cluster {
            Some((_, metadata)) => leader(metadata, at, topic_id),
            None => Err("the link has not reached its source yet".to_owned()),
        };
        found.map_err(|why| {
            self.doubt_routes();
            known.problem.clone().unwrap_or(why)
        })
    }

    async fn follow_leaders(self: Arc<Self>) {
        let (site, mut source) = (&self.site, Source::default());
        loop {
            let (image, link) = site.look().await;
            let copies = image.topics_of_link(link.id).filter(|(topic, it)| {
                !it.phase.is_switched()
                    && topic
                        .partitions
                        .values()
                        .any(|it| it.leader == image.node_id())
            });
            let names: Vec<Str> = copies.map(|(topic, _)| topic.name.clone()).collect();
            drop(image);
            let mut pause_ms = REFRESH_MS_MIN;
            if !names.is_empty() {
                let opened = source.open(site, &link, Topics::Named(&names)).await;
                let mut known = self.known.lock();
                match opened.map(client::Admin::cluster) {
                    Ok(it) => {
                        (known.cluster, known.problem) =
                            (Some((it.options().clone(), it.metadata().clone())), None)
                    }
                    Err(why) => (known.problem, pause_ms) = (Some(why), RETRY_MS),
                }
            }
            site.pause(pause_ms).await;
            if let env::Either::First(()) =
                race(self.wants_metadata.notified(), site.pause(REFRESH_MS_MAX)).await
            {
                source.change_broker();
            }
        }
    }
}

fn leader(
    metadata: &Metadata,
    at: &client::TopicPartition,
    topic_id: Uuid,
) -> Result<Route, String> {
    if metadata
        .topic(&at.topic)
        .is_some_and(|it| it.id != topic_id)
    {
        return Err("the source has deleted the topic, and has a new one with its name".to_owned());
    }
    match (metadata.leader(at), metadata.topic_error(&at.topic)) {
        (Ok((broker, epoch)), _) => Ok(Route {
            broker,
            leader_epoch: LeaderEpoch(epoch),
        }),
        (Err(_), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) => {
            Err("the source has deleted the topic".to_owned())
        }
        (Err(error), _) => Err(crate::source::failed("find the leader of the partition")(
            error,
        )),
    }
}

type Run<Q> = fn(Line, mpsc::UnboundedReceiver<Q>) -> BoxFuture<'static, ()>;

/// The lanes for one kind of request. Each copy has at most a few requests in them.
pub(super) struct Lanes<Q> {
    wire: Arc<Wire>,
    run: Run<Q>,
    open: Mutex<BTreeMap<i32, (mpsc::UnboundedSender<Q>, Owned)>>,
}

impl<Q> Lanes<Q> {
    pub fn new(wire: &Arc<Wire>, run: Run<Q>) -> Lanes<Q> {
        Lanes {
            wire: wire.clone(),
            run,
            open: Mutex::default(),
        }
    }

    pub fn send(&self, broker: i32, request: Q) {
        let mut open = self.open.lock();
        let (queue, _) = open.entry(broker).or_insert_with(|| {
            let (queue, inbox) = mpsc::unbounded_channel();
            let line = Line {
                wire: self.wire.clone(),
                broker,
                connection: None,
                number: 0,
            };
            (
                queue,
                self.wire.site.spawn("link-lane", (self.run)(line, inbox)),
            )
        });
        // If the lane has ended, the request is dropped with its reply.
        let _ = queue.send(request);
    }
}

/// The connection of a lane.
pub(super) struct Line {
    pub wire: Arc<Wire>,
    broker: i32,
    connection: Option<Connection>,
    /// No other connection of the link has it.
    pub number: u64,
}

impl Line {
    pub async fn connection(&mut self) -> client::Result<Connection> {
        if let Some(open) = self.connection.as_ref().filter(|it| !it.is_closed()) {
            return Ok(open.clone());
        }
        let found = self
            .wire
            .known
            .lock()
            .cluster
            .as_ref()
            .and_then(|(options, metadata)| {
                Some((options.clone(), metadata.node(self.broker)?.clone()))
            });
        let (options, node) =
            found.ok_or_else(|| Error::server(ErrorCode::BROKER_NOT_AVAILABLE))?;
        let connect = Connection::connect(
            &self.wire.site.env,
            &options,
            &node.host,
            node.port,
            self.deadline(),
        );
        let connection = connect.await?;
        self.number = self.wire.connections.fetch_add(1, Ordering::Relaxed);
        Ok(self.connection.insert(connection).clone())
    }

    /// The deadline of a request that is sent now.
    pub fn deadline(&self) -> Mono {
        self.wire.site.now().after_ms(REQUEST_MS)
    }
}
