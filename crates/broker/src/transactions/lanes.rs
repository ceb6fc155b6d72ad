//! Sends the items of many transactions to another broker in one request.
//!
//! One request is under way to each broker. Items that arrive meanwhile form the next one, and the
//! caller that has waited longest sends it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use env::{Either, Env, race};
use protocol::Request;
use tokio::sync::{mpsc, oneshot};
use types::{BrokerId, ErrorCode};

use crate::context::Context;
use crate::peers::Peers;

const ITEMS_MAX: usize = 256;
/// The time for connecting, and for the way there and back.
const NETWORK_MS: i64 = 2_000;
/// How long the other broker may wait for a commit.
pub(crate) const COMMIT_MS: i64 = 5_000;

/// A request with a list of items. Its response has their results in the same order.
pub(super) trait Batched: Request {
    type Item;
    type Result;

    fn of(items: Vec<Self::Item>) -> Self;
    fn results(response: Self::Response) -> Result<Vec<Self::Result>, ErrorCode>;
}

type Waiting<R> = (
    <R as Batched>::Item,
    oneshot::Sender<<R as Batched>::Result>,
);

struct Lane<R: Batched> {
    queue: mpsc::UnboundedSender<Waiting<R>>,
    /// The log gets only the first of several failures in a row.
    is_failing: AtomicBool,
    /// Its holder sends a request.
    turn: tokio::sync::Mutex<mpsc::UnboundedReceiver<Waiting<R>>>,
}

pub(super) struct Lanes<E: Env, R: Batched> {
    context: Arc<Context<E>>,
    peers: Peers<E>,
    lanes: Mutex<BTreeMap<BrokerId, Arc<Lane<R>>>>,
}

impl<E: Env, R: Batched> Lanes<E, R> {
    pub fn new(context: &Arc<Context<E>>) -> Self {
        Lanes {
            context: context.clone(),
            peers: Peers::new(
                context.env.clone(),
                &context.config.security.to_brokers,
                NETWORK_MS,
            ),
            lanes: Mutex::default(),
        }
    }

    /// `None` if the outcome is unknown.
    pub async fn call(&self, broker: BrokerId, item: R::Item) -> Option<R::Result> {
        let lane = self.lane(broker);
        let (reply, mut answer) = oneshot::channel();
        lane.queue.send((item, reply)).ok()?;
        loop {
            let mut queue = match race(&mut answer, lane.turn.lock()).await {
                Either::First(result) => return result.ok(),
                Either::Second(queue) => queue,
            };
            let waiting = std::iter::from_fn(|| queue.try_recv().ok());
            let (items, replies): (Vec<_>, Vec<_>) = waiting.take(ITEMS_MAX).unzip();
            let results = self.send(broker, R::of(items)).await;
            if !lane.is_failing.swap(results.is_err(), Ordering::Relaxed)
                && let Err(error) = &results
            {
                tracing::warn!(%broker, %error, "transactions wait, because requests to a broker fail");
            }
            for (reply, result) in replies.into_iter().zip(results.unwrap_or_default()) {
                let _ = reply.send(result);
            }
        }
    }

    async fn send(&self, broker: BrokerId, request: R) -> Result<Vec<R::Result>, String> {
        let image = self.context.image();
        let Some(known) = image.broker(broker) else {
            // The partition has no leader.
            return Ok(Vec::new());
        };
        let endpoint = known
            .endpoint(self.context.config.inter_broker_listener())
            .ok_or("it has no listener of the name in inter.broker.listener.name")?;
        let address = (endpoint.host.to_string(), endpoint.port);
        // A fenced broker has lost its partitions. Do not wait for its timeout.
        let mut images = self.context.image.clone();
        let fenced = images.wait_for(|image| image.broker(broker).is_none_or(|it| it.fenced));
        match race(fenced, self.peers.call(&address, &request, COMMIT_MS)).await {
            Either::First(_) => Ok(Vec::new()),
            Either::Second(Ok(response)) => R::results(response).map_err(|it| it.to_string()),
            Either::Second(Err(error)) => Err(error.to_string()),
        }
    }

    fn lane(&self, broker: BrokerId) -> Arc<Lane<R>> {
        let mut lanes = self.lanes.lock().expect("no holder of this lock panics");
        let lane = lanes.entry(broker).or_insert_with(|| {
            let (queue, receiver) = mpsc::unbounded_channel();
            Arc::new(Lane {
                queue,
                is_failing: AtomicBool::new(false),
                turn: receiver.into(),
            })
        });
        lane.clone()
    }
}
