//! Sends the items of many callers to another broker in one request.
//!
//! A few requests can be under way to each broker, so an item that waits there does not hold up all
//! others. Further items form the next request, and the caller that has waited longest sends it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use channel::Dialer;
use env::{Clock, Either, Env, Mutex, race};
use flow::reminder::Reminder;
use metadata::Image;
use peers::Peers;
use protocol::{Request, Str};
use tokio::sync::{Semaphore, oneshot};
use types::{BrokerId, ErrorCode, knob};

use crate::cluster::ClusterView;

const ITEMS_MAX: usize = 256;
const REQUESTS_MAX: usize = 4;
/// Groups come and go, so unused lanes are dropped when there are so many.
const LANES_KEPT: usize = 1024;
/// The time for connecting, and for the way there and back.
pub(crate) const NETWORK_MS: i64 = 2_000;
/// How long the other broker may wait for a commit.
pub(crate) const COMMIT_MS: i64 = 5_000;

/// A request with a list of items. Its response has their results in the same order.
pub(crate) trait Batched: Request {
    type Item;
    type Result;

    fn of(items: Vec<Self::Item>) -> Self;
    /// Such items have a lane of their own, with one request at a time.
    fn must_keep_order(_: &Self::Item) -> bool {
        false
    }
    /// Items with the same number take turns in one lane, whatever their groups. That saves connections.
    fn shared_lane(_: &Self::Item, _: &Image) -> Option<i32> {
        None
    }
    /// For requests that can name only one group. Unless they share a lane, each group has its own.
    fn group_id(_: &Self::Item) -> Option<&Str> {
        None
    }
    fn results(response: Self::Response) -> Result<Vec<Self::Result>, ErrorCode>;
}

type Waiting<R> = (
    <R as Batched>::Item,
    oneshot::Sender<<R as Batched>::Result>,
);

/// Tells the lanes to one broker apart.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Ordered,
    Shared(i32),
    Group(Option<Str>),
}

struct Lane<R: Batched> {
    queue: Mutex<Queue<R>>,
    warning: Mutex<Reminder>,
    /// Each holder sends a request.
    turns: Semaphore,
}

struct Queue<R: Batched> {
    waiting: VecDeque<Waiting<R>>,
    /// How many items have left the queue.
    taken: usize,
}

impl<R: Batched> Queue<R> {
    /// Returns the number of the item.
    fn add(&mut self, waiting: Waiting<R>) -> usize {
        self.waiting.push_back(waiting);
        self.taken + self.waiting.len()
    }

    /// Callers that give up could fill a shared lane faster than it drains.
    fn skip_abandoned(&mut self) {
        while self.waiting.front().is_some_and(|it| it.1.is_closed()) {
            self.waiting.pop_front();
            self.taken += 1;
        }
    }

    /// The items of the next request, unless the item with this number was sent already.
    fn take_for(&mut self, number: usize) -> Option<Vec<Waiting<R>>> {
        (self.taken < number).then(|| {
            let (group, next) = (
                R::group_id(&self.waiting[0].0),
                self.waiting
                    .iter()
                    .take(knob!("items in a request to a coordinator": ITEMS_MAX)),
            );
            let count = next.take_while(|it| R::group_id(&it.0) == group).count();
            self.taken += count;
            self.waiting.drain(..count).collect()
        })
    }
}

pub(crate) struct Lanes<E: Env, R: Batched> {
    peers: Peers<E>,
    lanes: Mutex<BTreeMap<(BrokerId, Key), Arc<Lane<R>>>>,
}

impl<E: Env, R: Batched> Lanes<E, R> {
    pub fn new(env: &E, dialer: &Dialer) -> Self {
        Lanes {
            peers: Peers::new(env.clone(), dialer, NETWORK_MS),
            lanes: Mutex::default(),
        }
    }

    /// `None` if the outcome is unknown.
    pub async fn call(
        &self,
        cluster: &ClusterView<E>,
        broker: BrokerId,
        item: R::Item,
    ) -> Option<R::Result> {
        let shared = R::shared_lane(&item, &cluster.image());
        let lane = self.lane(
            broker,
            match shared {
                Some(number) => Key::Shared(number),
                None if R::must_keep_order(&item) => Key::Ordered,
                None => Key::Group(R::group_id(&item).map(Str::detached)),
            },
        );
        let (reply, mut answer) = oneshot::channel();
        let number = lane.queue.lock().add((item, reply));
        loop {
            let turn = match race(&mut answer, lane.turns.acquire()).await {
                Either::First(result) => return result.ok(),
                Either::Second(turn) => turn,
            };
            if shared.is_some() {
                lane.queue.lock().skip_abandoned();
            }
            let Some(waiting) = lane.queue.lock().take_for(number) else {
                drop(turn);
                return answer.await.ok();
            };
            let (items, replies): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
            let results = self.send(cluster, broker, R::of(items)).await;
            if let Err(error) = &results
                && lane.warning.lock().rings(cluster.env.clock().mono())
            {
                tracing::warn!(event = "transaction_waiting",
                    %broker, api = R::KEY.name(), %error, "clients wait, because requests to a broker fail");
            }
            for (reply, result) in replies.into_iter().zip(results.unwrap_or_default()) {
                let _ = reply.send(result);
            }
        }
    }

    async fn send(
        &self,
        cluster: &ClusterView<E>,
        broker: BrokerId,
        request: R,
    ) -> Result<Vec<R::Result>, String> {
        let image = cluster.image();
        let Some(known) = image.broker(broker) else {
            // The partition has no leader.
            return Ok(Vec::new());
        };
        let endpoint = known
            .endpoint(cluster.config.inter_broker_listener())
            .ok_or("it has no listener of the name in inter.broker.listener.name")?;
        let address = (endpoint.host.to_string(), endpoint.port);
        // A fenced broker has lost its partitions. Do not wait for its timeout.
        let mut images = cluster.image.clone();
        let fenced = images.wait_for(|image| image.broker(broker).is_none_or(|it| it.fenced));
        match race(fenced, self.peers.call(&address, &request, COMMIT_MS)).await {
            Either::First(_) => Ok(Vec::new()),
            Either::Second(Ok(response)) => R::results(response).map_err(|it| it.to_string()),
            Either::Second(Err(error)) => Err(error.to_string()),
        }
    }

    fn lane(&self, broker: BrokerId, key: Key) -> Arc<Lane<R>> {
        let turns = if matches!(key, Key::Group(_)) {
            REQUESTS_MAX
        } else {
            1
        };
        let key = (broker, key);
        let mut lanes = self.lanes.lock();
        if lanes.len() >= LANES_KEPT && !lanes.contains_key(&key) {
            lanes.retain(|_, lane| Arc::strong_count(lane) > 1);
        }
        let lane = lanes.entry(key).or_insert_with(|| {
            Arc::new(Lane {
                queue: Mutex::new(Queue {
                    waiting: VecDeque::new(),
                    taken: 0,
                }),
                warning: Mutex::default(),
                turns: Semaphore::new(turns),
            })
        });
        lane.clone()
    }
}
