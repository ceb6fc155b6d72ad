//! Tiered partitions (docs/internals/object-storage.md). The crate `tier` has the formats and the cache.
//!
//! A replica's log is the *local* part of its partition. Its start never passes the end of the head, unless the
//! records are deleted. Clients see the start of the head.
//!
//! | Module | Runs in | Contents |
//! |---|---|---|
//! | `replica` | the shard | the start of the log, local retention, deletions, and logs that start anew |
//! | `schedule`, `progress` | its own task | runs the jobs of the partitions; which job of one is due |
//! | `rewrite` | that task | compacts chunks, and merges small ones |
//! | `repair` | that task | replaces lost objects, and skips records that are gone for good |
//! | `upload` | that task | one change of one partition's objects |
//! | `local`, `objects` | that task | what such a change reads from the log, and writes to the bucket |
//! | `copies` | that task | uploads the defaults of topics and the registry's schemas, for a restore |
//! | `receipts` | that task | uploads the committed pointers and the new heads, for a restore |
//! | `floors` | that task | raises the floors of diskless partitions, so that sweeps can delete shared objects |
//! | `heads` | that task | asks the controller to change a head |

pub(crate) mod replica;

mod copies;
pub(crate) mod floors;
pub(crate) mod heads;
mod local;
mod objects;
mod progress;
pub(crate) mod receipts;
pub(crate) mod repair;
mod rewrite;
pub(crate) mod schedule;
pub(crate) mod upload;

use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, MutexGuard};

use env::{Env, Mutex};
use futures_util::future::{BoxFuture, join_all};
use futures_util::{StreamExt, stream};
use protocol::{AlterPartitionRequest, AlterPartitionResponse};
use tier::Cache;
use tokio::sync::{mpsc, oneshot};
use types::TopicPartition;

use self::copies::Copies;
use self::heads::{Deletion, Heads};
use self::receipts::Receipts;
use self::repair::{Repair, RepairError, Unreadable};
use crate::{Buffer, Reader, Shards};

/// What the shards of a node with a bucket share.
pub struct Tiers {
    pub cache: Arc<Cache>,
    pub buffer: Buffer,
    pub flushed: Flushed,
    /// Needs no bound: each belongs to a request, and ends soon.
    orders: mpsc::UnboundedSender<Order>,
    status: Mutex<UploadStatus>,
}

/// After how many of the operator's flushes the node has uploaded each thing that a restore needs beside the records.
#[derive(Debug, Default)]
pub struct Flushed {
    copies: AtomicI64,
    pub positions: AtomicI64,
}

impl Flushed {
    #[must_use]
    pub fn all(&self) -> i64 {
        self.copies.load(Relaxed).min(self.positions.load(Relaxed))
    }
}

enum Order {
    Delete(Deletion),
    Repair(
        Repair,
        oneshot::Sender<Result<Vec<Unreadable>, RepairError>>,
    ),
    Flush(oneshot::Sender<()>),
}

/// The uploads of the partitions that a node leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UploadStatus {
    /// The size of the records that the bucket lacks.
    pub lag_bytes: u64,
    /// For how long the oldest upload has been due.
    pub late_ms: u64,
    /// Partitions whose uploads cannot go on, each with the reason.
    pub stuck: Vec<(TopicPartition, String)>,
}

/// The other end of [`Tiers`].
pub struct Uploads {
    tiers: Arc<Tiers>,
    orders: mpsc::UnboundedReceiver<Order>,
}

impl Tiers {
    #[must_use]
    pub fn new(cache: Arc<Cache>, buffer: Buffer) -> (Arc<Tiers>, Uploads) {
        let (sender, orders) = mpsc::unbounded_channel();
        let tiers = Arc::new(Tiers {
            cache,
            buffer,
            flushed: Flushed::default(),
            orders: sender,
            status: Mutex::default(),
        });
        (tiers.clone(), Uploads { tiers, orders })
    }

    /// Uploads the stable records of the partitions that this node leads. While the store fails, or no
    /// controller answers, that takes for ever.
    pub async fn flush(&self) {
        let (reply, done) = oneshot::channel();
        self.order(Order::Flush(reply));
        // The uploads end only when the node stops.
        let _ = done.await;
    }

    /// Begins a flush, and does not wait for it.
    pub(crate) fn flush_soon(&self) {
        self.order(Order::Flush(oneshot::channel().0));
    }

    /// Returns the records that still cannot be read. The work ends if this is dropped.
    ///
    /// # Errors
    /// This node does not lead the partition, or the store fails.
    pub async fn repair(&self, repair: Repair) -> Result<Vec<Unreadable>, RepairError> {
        let (reply, result) = oneshot::channel();
        self.order(Order::Repair(repair, reply));
        result.await.unwrap_or(Err(RepairError::NotLeader))
    }

    fn order(&self, order: Order) {
        // The uploads end only when the node stops.
        let _ = self.orders.send(order);
    }

    pub fn status(&self) -> MutexGuard<'_, UploadStatus> {
        self.status.lock()
    }
}

impl Uploads {
    /// Runs until the task is aborted. `ask` sends a request to the active controller.
    pub async fn run<E: Env, F>(
        self,
        env: &E,
        shards: &Shards<E::Disk>,
        reader: &Reader<E>,
        decompressed_bytes_max: usize,
        ask: impl Fn(AlterPartitionRequest) -> F + Send + Sync,
    ) where
        F: Future<Output = Option<AlterPartitionResponse>> + Send,
    {
        let ask = |request| Box::pin(ask(request)) as _;
        let heads = Heads::new(env, &shards.replication, &ask);
        let uploader = upload::Uploader::new(env, shards, reader, &self.tiers.cache, &heads);
        let scheduler = schedule::Scheduler::default();
        let rewriter = rewrite::Rewriter {
            uploader: &uploader,
            scheduler: &scheduler,
            decompressed_bytes_max,
            throttle: Default::default(),
        };
        let (copies, mut orders) = (
            Copies::new(&uploader, &self.tiers.flushed.copies),
            self.orders,
        );
        let receipts = Receipts::new(&uploader, &copies, &self.tiers.buffer);
        let carry_out = |order| -> BoxFuture<'_, ()> {
            match order {
                Order::Delete(deletion) => Box::pin(uploader.delete(deletion)),
                Order::Repair(repair, mut reply) => {
                    let repaired = repair::carry_out(&uploader, &scheduler, repair);
                    Box::pin(async move {
                        if let env::Either::First(result) =
                            env::race(repaired, reply.closed()).await
                        {
                            let _ = reply.send(result);
                        }
                    })
                }
                Order::Flush(reply) => Box::pin(async {
                    scheduler.flush().await;
                    copies.upload_changes().await;
                    receipts.upload_news().await;
                    let _ = reply.send(());
                }),
            }
        };
        let orders = stream::poll_fn(|cx| orders.poll_recv(cx));
        let tasks: [BoxFuture<'_, ()>; _] = [
            Box::pin(schedule::run(&uploader, &scheduler, &self.tiers)),
            Box::pin(rewriter.run()),
            Box::pin(floors::run(&uploader, &heads, &self.tiers.buffer)),
            Box::pin(copies.run()),
            Box::pin(receipts.run()),
            Box::pin(orders.for_each_concurrent(None, carry_out)),
        ];
        join_all(tasks).await;
    }
}
