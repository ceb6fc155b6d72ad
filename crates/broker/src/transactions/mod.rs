//! The traffic between transaction coordinators and partition leaders.
//!
//! A shard never waits, so it hands an [`Errand`] to the task in this module. The task reaches the
//! other side, on this node or another, and reports to the shard exactly once. It never tries
//! again: `txn` repeats markers, and clients repeat writes.
//!
//! | Module | Contents |
//! |---|---|
//! | `verification` | a leader asks whether its partition is in a transaction |
//! | `markers` | a coordinator ends a transaction in its partitions |

pub(crate) mod verification;

pub(crate) mod markers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::{Either, Env, race};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use metadata::names::TRANSACTIONS_TOPIC;
use state_machine::Kind;
use tokio::sync::mpsc;
use txn::TransactionCoordinator;
use types::{ErrorCode, TopicPartition};

pub(crate) use verification::{Verification, Writer};

use crate::context::Context;
use crate::coordinators;
use crate::lanes::Lanes;
use crate::log_driver::next_job;
use crate::share::group_work;

const ERRANDS_PER_TURN: usize = 1024;

pub(crate) enum Errand {
    Verify(Verification),
    Markers(markers::Order),
    /// An order of the group coordinator on this partition. It needs no task of its own.
    ShareState(TopicPartition, group::StateWork),
}

/// The queue needs no limit: each errand belongs to a prepared transaction, to a share group, or to
/// a request that holds memory.
pub(crate) struct Errands {
    queue: mpsc::UnboundedSender<Errand>,
    loads: AtomicU64,
}

impl Errands {
    pub fn new() -> (Arc<Errands>, mpsc::UnboundedReceiver<Errand>) {
        let (queue, receiver) = mpsc::unbounded_channel();
        let loads = AtomicU64::new(0);
        (Arc::new(Errands { queue, loads }), receiver)
    }

    pub fn add(&self, errand: Errand) {
        // The task ends only when the node stops.
        let _ = self.queue.send(errand);
    }

    /// See [`TransactionCoordinator::new`].
    pub fn next_load(&self) -> u64 {
        self.loads.fetch_add(1, Ordering::Relaxed)
    }
}

pub(crate) async fn run_errands<E: Env>(
    context: Arc<Context<E>>,
    mut queue: mpsc::UnboundedReceiver<Errand>,
) {
    // A verification can wait for a marker, so they must not share a lane.
    let (env, dialer) = (&context.env, &context.config.security.to_brokers);
    let (to_coordinators, to_leaders) = (Lanes::new(env, dialer), Lanes::new(env, dialer));
    let mut running: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
    let mut errands = Vec::new();
    loop {
        let more = queue.recv_many(&mut errands, ERRANDS_PER_TURN);
        if let Either::First(0) = race(more, next_job(&mut running)).await {
            return;
        }
        let mut by_writer = BTreeMap::<_, Vec<_>>::new();
        for errand in errands.drain(..) {
            match errand {
                Errand::Verify(it) => by_writer.entry(it.writer.clone()).or_default().push(it),
                Errand::ShareState(coordinator, work) => {
                    running.push(Box::pin(group_work::carry_out(&context, coordinator, work)))
                }
                Errand::Markers(order) => {
                    running.push(Box::pin(markers::deliver(&context, &to_leaders, order)))
                }
            }
        }
        for (writer, all) in by_writer {
            running.push(Box::pin(verification::verify(
                &context,
                &to_coordinators,
                writer,
                all,
            )));
        }
    }
}

/// Puts a request into the queue of the coordinator of `transactional_id` on this node.
pub(crate) async fn ask<E: Env, R, T>(
    context: &Context<E>,
    transactional_id: &str,
    request: R,
) -> impl Future<Output = Result<T, ErrorCode>> + Send + use<E, R, T>
where
    R: Kind<txn::Response, Answer = Result<T, ErrorCode>> + Into<txn::Request>,
{
    let partition = match transactional_id {
        "" => Err(ErrorCode::INVALID_REQUEST),
        id => coordinators::partition_of(&context.image(), TRANSACTIONS_TOPIC, id),
    };
    ask_partition(context, partition, request).await
}

pub(crate) async fn ask_partition<E: Env, R, T>(
    context: &Context<E>,
    partition: Result<TopicPartition, ErrorCode>,
    request: R,
) -> impl Future<Output = Result<T, ErrorCode>> + Send + use<E, R, T>
where
    R: Kind<txn::Response, Answer = Result<T, ErrorCode>> + Into<txn::Request>,
{
    let asked =
        coordinators::submit::<E, TransactionCoordinator, R>(context, partition, None, request)
            .await;
    async move { asked.await.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?? }
}

/// The error for a client. Old versions of each API do not know `PRODUCER_FENCED` (KIP-588).
pub(crate) fn error_for(error: Option<ErrorCode>, knows_fenced: bool) -> i16 {
    match error.unwrap_or(ErrorCode::NONE) {
        ErrorCode::PRODUCER_FENCED if !knows_fenced => ErrorCode::INVALID_PRODUCER_EPOCH.0,
        error => error.0,
    }
}
