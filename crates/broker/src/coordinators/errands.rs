//! Carries out the [`Errand`]s of the shards, on this node or another.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Either, Env, race};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use shard::Errand;
use storage::log::driver::next_job;
use tokio::sync::mpsc;
use types::knob;

use crate::coordinators::Coordinators;
use crate::coordinators::lanes::Lanes;
use crate::coordinators::transactions::{markers, verification};
use crate::share::group_work;

const ERRANDS_PER_TURN: usize = 1024;

pub(crate) async fn run_errands<E: Env>(
    coordinators: Arc<Coordinators<E>>,
    mut queue: mpsc::UnboundedReceiver<Errand>,
) {
    // A verification can wait for a marker, so they must not share a lane.
    let (env, dialer) = (
        &coordinators.env,
        &coordinators.cluster.config.security.to_brokers,
    );
    let (to_coordinators, to_leaders) = (Lanes::new(env, dialer), Lanes::new(env, dialer));
    let mut running: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
    let mut errands = Vec::new();
    loop {
        let more = queue.recv_many(&mut errands, knob!("errands in a turn": ERRANDS_PER_TURN));
        if let Either::First(0) = race(more, next_job(&mut running)).await {
            return;
        }
        let mut by_writer = BTreeMap::<_, Vec<_>>::new();
        for errand in errands.drain(..) {
            match errand {
                Errand::Verify(it) => by_writer.entry(it.writer.clone()).or_default().push(it),
                Errand::ShareState(coordinator, work) => running.push(Box::pin(
                    group_work::carry_out(&coordinators, coordinator, work),
                )),
                Errand::Markers(order) => running.push(Box::pin(markers::deliver(
                    &coordinators,
                    &to_leaders,
                    order,
                ))),
            }
        }
        for (writer, all) in by_writer {
            running.push(Box::pin(verification::verify(
                &coordinators,
                &to_coordinators,
                writer,
                all,
            )));
        }
    }
}
