//! Sends the items of many transactions to another broker in one request.
//!
//! One request is under way to each broker. Items that arrive meanwhile form the next one, and the
//! caller that has waited longest sends it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use env::{Either, Env, race};
use protocol::Request;
use tokio::sync::{mpsc, oneshot};
use types::BrokerId;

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
    fn results(response: Self::Response) -> Vec<Self::Result>;
}

type Waiting<R> = (
    <R as Batched>::Item,
    oneshot::Sender<<R as Batched>::Result>,
);

struct Lane<R: Batched> {
    queue: mpsc::UnboundedSender<Waiting<R>>,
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
            let results = self.send(broker, R::of(items)).await.unwrap_or_default();
            for (reply, result) in replies.into_iter().zip(results) {
                let _ = reply.send(result);
            }
        }
    }

    async fn send(&self, broker: BrokerId, request: R) -> Option<Vec<R::Result>> {
        let image = self.context.image();
        let endpoint = image
            .broker(broker)?
            .endpoint(self.context.config.inter_broker_listener())?;
        let address = (endpoint.host.to_string(), endpoint.port);
        // A fenced broker has lost its partitions. Do not wait for its timeout.
        let mut images = self.context.image.clone();
        let fenced = images.wait_for(|image| image.broker(broker).is_none_or(|it| it.fenced));
        match race(fenced, self.peers.call(&address, &request, COMMIT_MS)).await {
            Either::First(_) => None,
            Either::Second(response) => response
                .inspect_err(|error| tracing::debug!(%broker, %error, "a request about transactions has failed"))
                .ok()
                .map(R::results),
        }
    }

    fn lane(&self, broker: BrokerId) -> Arc<Lane<R>> {
        let mut lanes = self.lanes.lock().expect("no holder of this lock panics");
        let lane = lanes.entry(broker).or_insert_with(|| {
            let (queue, receiver) = mpsc::unbounded_channel();
            Arc::new(Lane {
                queue,
                turn: receiver.into(),
            })
        });
        lane.clone()
    }
}
