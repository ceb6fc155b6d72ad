//! Slows down producers that are faster than their partition.
//!
//! A log refuses appends when too much waits for its disk. So a batch takes *credit* before it goes
//! to its shard, and gives it back when it is written. While it waits for credit, its connection
//! reads no further request. No batch is refused here: after some seconds, it goes on without
//! credit. See docs/decisions/0065-overload.md.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use env::{Clock, Env};
use storage::LogConfig;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::{TopicPartition, mutant, sometimes};

use crate::context::{Context, shard_of};
use crate::first_batches;
use crate::shard::Produce;
use crate::wait::within;

/// The pools are in so many lists, each with its own lock.
const LISTS: usize = 64;
/// Smaller batches need no credit: only hundreds of connections could fill a log with them.
const FREE_BYTES: usize = 2 << 10;
/// How long a request waits at most.
const PATIENCE_MS: i64 = 5_000;
const _: () = assert!(
    5 * PATIENCE_MS < first_batches::KEEP_MS,
    "the five requests that a producer has in flight pass while its first batch is remembered"
);

pub(crate) type Credit = OwnedSemaphorePermit;

/// The pool of a partition exists only while batches hold its credit or wait for it.
type Pools = Vec<(TopicPartition, Weak<Semaphore>)>;

pub(crate) struct Credits {
    lists: Vec<Mutex<Pools>>,
    /// The size of a pool.
    bytes: usize,
}

impl Credits {
    pub fn new() -> Credits {
        // The other half is for markers, and for batches without credit.
        let bytes = LogConfig::default().pending_bytes_max / 2;
        let lists = (0..LISTS).map(|_| Mutex::default()).collect();
        Credits { lists, bytes }
    }

    /// Returns whether the batch can go to its shard now. Otherwise, call [`send_with_credit`].
    pub fn try_grant(&self, env: &impl Env, produce: &mut Produce) -> bool {
        let bytes = self.price(env, produce);
        if bytes == 0 {
            return true;
        }
        let pool = self.pool(produce.partition);
        produce.credit = pool.try_acquire_many_owned(bytes).ok();
        produce.credit.is_some() || mutant!("OWN-overload")
    }

    fn price(&self, env: &impl Env, produce: &Produce) -> u32 {
        let bytes = match produce.batch.bytes.len() {
            _ if env.buggify("batch needs all credit") => self.bytes,
            ..FREE_BYTES => 0,
            bytes => bytes.min(self.bytes),
        };
        bytes as u32
    }

    fn pool(&self, partition: TopicPartition) -> Arc<Semaphore> {
        let list = &self.lists[shard_of(&partition, LISTS)];
        let mut pools = list.lock().unwrap_or_else(PoisonError::into_inner);
        let known = pools.iter().find(|(id, _)| *id == partition);
        known
            .and_then(|(_, pool)| pool.upgrade())
            .unwrap_or_else(|| {
                let pool = Arc::new(Semaphore::new(self.bytes));
                pools.retain(|(_, pool)| pool.strong_count() > 0);
                pools.push((partition, Arc::downgrade(&pool)));
                pool
            })
    }
}

/// Sends each batch to its shard as soon as it has credit. The other batches of their request must
/// have been sent: two requests that held credit here could wait for each other.
pub(crate) async fn send_with_credit<E: Env>(context: &Context<E>, batches: Vec<Produce>) {
    let (env, credits) = (&context.env, &context.credits);
    let began = env.clock().mono();
    let waited_ms = || env.clock().mono().since(began).as_millis() as i64;
    for mut produce in batches {
        sometimes!(Uncommon: "a batch waits for credit");
        let timeout_ms = i64::from(produce.timeout_ms);
        // The batch should not be appended after its client has given up.
        let patience_ms = PATIENCE_MS.min(timeout_ms / 2);
        let bytes = credits.price(env, &produce).max(1);
        let credit = credits.pool(produce.partition).acquire_many_owned(bytes);
        let left_ms = (patience_ms - waited_ms()).max(0);
        produce.credit = within(env, left_ms, credit).await.and_then(Result::ok);
        produce.timeout_ms = (timeout_ms - waited_ms()).max(0) as i32;
        let shard = context.shard_of(&produce.partition);
        context.send_batches(shard, vec![produce]).await;
    }
}
