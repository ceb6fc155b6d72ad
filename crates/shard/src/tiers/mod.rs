//! Tiered partitions (docs/internals/object-storage.md). The crate `tier` has the formats and the cache.
//!
//! A replica's log is the *local* part of its partition. Its start never passes the end of the head, unless the
//! records are deleted. Clients see the start of the head.
//!
//! | Module | Runs in | Contents |
//! |---|---|---|
//! | `replica` | the shard | the start of the log, local retention, deletions, and logs that start anew |
//! | `reads` | the shard | fetches and lookups that reach into the bucket |
//! | `schedule` | its own task | which partition uploads, or applies retention |
//! | `rewrite` | that task | compacts chunks, and merges small ones |
//! | `upload` | that task | one change of one partition's objects |
//! | `heads` | that task | asks the controller to change a head |

mod reads;
pub(crate) mod replica;

pub(crate) mod heads;
mod rewrite;
pub(crate) mod schedule;
pub(crate) mod upload;

use std::sync::{Arc, Mutex, MutexGuard};

use env::Env;
use protocol::{AlterPartitionRequest, AlterPartitionResponse};
use tier::Cache;
use tokio::sync::mpsc;
use types::TopicPartition;

use self::heads::{Deletion, Heads};
use crate::diskless::floors;
use crate::{Buffer, Reader, Shards};

const LOGGER: &str = "ottla_broker::objects";

/// What the shards of a node with a bucket share.
pub struct Tiers {
    pub cache: Arc<Cache>,
    pub buffer: Buffer,
    /// Needs no bound: each belongs to a request, and ends soon.
    deletions: mpsc::UnboundedSender<Deletion>,
    status: Mutex<UploadStatus>,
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
    deletions: mpsc::UnboundedReceiver<Deletion>,
}

impl Tiers {
    #[must_use]
    pub fn new(cache: Arc<Cache>, buffer: Buffer) -> (Arc<Tiers>, Uploads) {
        let (sender, deletions) = mpsc::unbounded_channel();
        let tiers = Arc::new(Tiers {
            cache,
            buffer,
            deletions: sender,
            status: Mutex::default(),
        });
        (tiers.clone(), Uploads { tiers, deletions })
    }

    pub fn status(&self) -> MutexGuard<'_, UploadStatus> {
        self.status.lock().expect("no holder of this lock panics")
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
        let uploads = schedule::run(&uploader, &scheduler, &self.tiers);
        let rewrites: futures_util::future::BoxFuture<'_, ()> = Box::pin(rewriter.run());
        let floors = floors::run(&uploader, &heads, &self.tiers.buffer);
        let deletions = heads.delete_all(self.deletions);
        futures_util::future::join4(uploads, rewrites, floors, deletions).await;
    }
}
