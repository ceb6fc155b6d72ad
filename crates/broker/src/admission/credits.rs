//! Slows down producers that are faster than their partition.
//!
//! A log refuses appends when too much waits for its disk. So a batch takes *credit* before it goes
//! to its shard, and gives it back when it is written. While it waits for credit, its connection
//! reads no further request. No batch is refused here: after some seconds, it goes on without
//! credit. See docs/internals/resource-limits.md.

use std::sync::{Arc, Weak};
use std::time::Duration;

use env::{Clock, Either, Env, Mutex, race};
use flow::permit::{FairSemaphore, NO_CLIENT};
use shard::{Produce, Shards, first_batches, place_among};
use storage::LogConfig;
use types::{Mono, TopicPartition, sometimes};

/// The pools are in so many lists, each with its own lock.
const LISTS: usize = 64;
/// Smaller batches need no credit: only hundreds of connections could fill a log with them.
const FREE_BYTES: usize = 2 << 10;
/// How long a request waits for memory and credit.
pub(crate) const PATIENCE_MS: i64 = 5_000;
/// With a shorter wait, a producer could fill the log, so that it refuses the batches of others.
const PATIENCE_MS_MIN: i64 = 1_000;
const _: () = assert!(
    5 * (PATIENCE_MS + PATIENCE_MS_MIN) <= first_batches::KEEP_MS,
    "the five requests that a producer has in flight pass while its first batch is remembered"
);

/// The pool of a partition exists only while batches hold its credit or wait for it.
type Pools = Vec<(TopicPartition, Weak<FairSemaphore>)>;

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
        produce.credit = pool.try_acquire(NO_CLIENT, bytes);
        produce.credit.is_some()
    }

    fn price(&self, env: &impl Env, produce: &Produce) -> u32 {
        let bytes = match produce.batch.bytes.len() {
            _ if env.buggify("batch needs all credit") => self.bytes,
            ..FREE_BYTES => 0,
            bytes => bytes.min(self.bytes),
        };
        bytes as u32
    }

    fn pool(&self, partition: TopicPartition) -> Arc<FairSemaphore> {
        let list = &self.lists[place_among(&partition, LISTS)];
        let mut pools = list.lock();
        let known = pools.iter().find(|(id, _)| *id == partition);
        known
            .and_then(|(_, pool)| pool.upgrade())
            .unwrap_or_else(|| {
                let pool = FairSemaphore::first_come(self.bytes);
                pools.retain(|(_, pool)| pool.strong_count() > 0);
                pools.push((partition, Arc::downgrade(&pool)));
                pool
            })
    }
}

/// Sends each batch to its shard as soon as it has credit. The other batches of their request must
/// have been sent: two requests that held credit here could wait for each other. Their time counts
/// from `began`. Returns how long they have waited.
pub(crate) async fn send_with_credit<E: Env>(
    env: &E,
    credits: &Credits,
    shards: &Shards<E::Disk>,
    batches: Vec<Produce>,
    began: Mono,
) -> Duration {
    let waiting_since = env.clock().mono();
    let waited_ms = || env.clock().mono().since(began).as_millis() as i64;
    for mut produce in batches {
        sometimes!(Uncommon: "a batch waits for credit");
        let timeout_ms = i64::from(produce.timeout_ms);
        // Few batches should be appended after their client has given up.
        let half_timeout = began.after_ms((timeout_ms / 2).clamp(0, PATIENCE_MS));
        let deadline = half_timeout.max(waiting_since.after_ms(PATIENCE_MS_MIN));
        let bytes = credits.price(env, &produce).max(1);
        let pool = credits.pool(produce.partition);
        let credit = async move { pool.acquire(NO_CLIENT, bytes).await };
        if let Either::First(credit) = race(credit, env.clock().sleep_until(deadline)).await {
            produce.credit = Some(credit);
        }
        produce.timeout_ms = (timeout_ms - waited_ms()).max(0) as i32;
        let shard = shards.shard_of(&produce.partition);
        shards.send_batches(shard, vec![produce]).await;
    }
    env.clock().mono().since(waiting_since)
}
