//! The parts of objects that are in memory, and the downloads of the others.
//!
//! A lookup never waits, so a shard can make it. It starts a download, which all readers of that part share
//! and which outlives them, and leaves a [`Waiter`]. A fetch then waits as it does for new records, and a
//! slow store delays none of its other partitions.
//!
//! Blocks and indexes have separate pools, so a scan of old records evicts no manifest.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use env::{Clock, Either, Env, Mutex, race};
use flow::rate::Throttle;
use flow::reminder::Reminder;
use flow::wait::{pause, until};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::{Notify, Semaphore, mpsc};
use types::{Mono, sometimes};

use super::pool::Pool;
use crate::format::{Block, Footer, Manifest, Page};
use crate::key::{Kind, ObjectKey};
use crate::{Bucket, Part, TierError};

const DOWNLOADS_MAX: usize = 64;
/// Indexes get an eighth of the memory for blocks on top, and at least this much.
const INDEX_BYTES_MIN: usize = 4 << 20;
/// What an entry costs beside its content.
const ENTRY_BYTES: usize = 512;
/// How long a block waits for its first reader.
const FRESH_MS: i64 = 3_000;
/// How long a block waits for a reader that has read a part of it.
const BEGUN_MS: i64 = 1_000;
/// The pause after the store has failed.
const RETRY_MS: i64 = 1_000;
/// How long readers get the error for a missing or damaged object before the store is asked again.
const BROKEN_MS: i64 = 2_000;
/// How often readers that have found no memory try again.
const CROWDED_MS: i64 = 50;
/// Blocks that nobody has read for so long give their memory back.
const IDLE_MS: i64 = 60_000;

/// Somebody who wants to know when a lookup is worth repeating.
pub trait Waiter: Send + Sync {
    fn wake(&self);
}

impl Waiter for Notify {
    fn wake(&self) {
        self.notify_one();
    }
}

/// What is in memory, or why it is not.
pub type Lookup<T> = Result<T, Miss>;

#[derive(Clone, Debug)]
pub enum Miss {
    /// The waiter will be woken.
    Pending,
    /// An object is missing or damaged.
    Broken(TierError),
}

impl From<TierError> for Miss {
    fn from(error: TierError) -> Miss {
        Miss::Broken(error)
    }
}

type Index = Arc<dyn Any + Send + Sync>;
type Waiters = Vec<Weak<dyn Waiter>>;

/// A manifest, a page or a footer.
pub(crate) trait IndexFormat: Any + Send + Sync + Sized {
    const DECODE: fn(Bytes) -> Option<Self>;
}

impl IndexFormat for Manifest {
    const DECODE: fn(Bytes) -> Option<Self> = Manifest::decode;
}

impl IndexFormat for Page {
    const DECODE: fn(Bytes) -> Option<Self> = Page::decode;
}

impl IndexFormat for Footer {
    const DECODE: fn(Bytes) -> Option<Self> = Footer::decode;
}

enum Job {
    Index(Part, fn(Bytes) -> Option<Index>),
    /// With the number of blocks that its first reader reads ahead.
    Block(Part, usize),
    WakeCrowded,
}

pub struct Cache {
    pub bucket: Arc<Bucket>,
    state: Mutex<State>,
    /// Needs no bound: a part is in it at most once, and a block has reserved its memory.
    jobs: mpsc::UnboundedSender<Job>,
    /// A download that waits for the throttle has none, so it delays no index.
    turns: Semaphore,
    now: Box<dyn Fn() -> Mono + Send + Sync>,
}

struct State {
    indexes: Pool<Index>,
    /// Each with the number of blocks to read ahead, until its first reader has taken that.
    blocks: Pool<(Arc<Block>, usize)>,
    loading: BTreeMap<Part, Waiters>,
    broken: BTreeMap<Part, (TierError, Mono)>,
    /// The parts for which the meter has an alarm.
    alarms: BTreeMap<ObjectKey, Part>,
    /// They wait for memory.
    crowded: Waiters,
    warning: Reminder,
}

/// The other end of a [`Cache`].
pub struct Downloads {
    cache: Arc<Cache>,
    jobs: mpsc::UnboundedReceiver<Job>,
}

impl Cache {
    /// `bytes_max` limits the blocks.
    pub fn new(
        bucket: Arc<Bucket>,
        clock: impl Clock,
        bytes_max: usize,
    ) -> (Arc<Cache>, Downloads) {
        let (sender, jobs) = mpsc::unbounded_channel();
        let cache = Arc::new(Cache {
            bucket,
            state: Mutex::new(State {
                indexes: Pool::new((bytes_max / 8).max(INDEX_BYTES_MIN)),
                blocks: Pool::new(bytes_max),
                loading: BTreeMap::new(),
                broken: BTreeMap::new(),
                alarms: BTreeMap::new(),
                crowded: Vec::new(),
                warning: Reminder::default(),
            }),
            jobs: sender,
            turns: Semaphore::new(DOWNLOADS_MAX),
            now: Box::new(move || clock.mono()),
        });
        (cache.clone(), Downloads { cache, jobs })
    }

    /// The memory in use, with that of running downloads.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let state = self.state.lock();
        state.blocks.bytes() + state.indexes.bytes()
    }

    /// # Errors
    /// See [`Lookup`].
    pub fn manifest(&self, part: Part, waiter: Option<&Weak<dyn Waiter>>) -> Lookup<Arc<Manifest>> {
        self.index(part, waiter)
    }

    /// Saves the download of a manifest that this node has written.
    pub fn remember(&self, part: Part, manifest: Manifest) {
        let (now, bytes) = ((self.now)(), weight(part));
        (self.state.lock().indexes).insert(now, part, Arc::new(manifest), bytes, now);
    }

    /// The same for a block of a shared object, if there is room. Readers at the end of a log come for it soon.
    pub fn remember_block(&self, part: Part, bytes: Bytes) {
        let Some(block) = Block::decode(bytes) else {
            return;
        };
        let (now, bytes) = ((self.now)(), block.memory() + ENTRY_BYTES);
        let blocks = &mut self.state.lock().blocks;
        if blocks.reserve(now, bytes) {
            blocks.release(bytes);
            let until = now.after_ms(BEGUN_MS);
            blocks.insert(now, part, (Arc::new(block), 0), bytes, until);
        }
    }

    /// Repeats `lookup` until it has a result. While the store fails, that takes for ever.
    ///
    /// # Errors
    /// An object is missing or damaged.
    pub async fn wait<T>(
        &self,
        lookup: impl Fn(Option<&Weak<dyn Waiter>>) -> Lookup<T>,
    ) -> Result<T, TierError> {
        let notify = Arc::new(Notify::new());
        let waiter: Weak<dyn Waiter> = Arc::<Notify>::downgrade(&notify);
        loop {
            match lookup(Some(&waiter)) {
                Ok(value) => return Ok(value),
                Err(Miss::Broken(error)) => return Err(error),
                Err(Miss::Pending) => {}
            }
            notify.notified().await;
        }
    }

    pub(crate) fn index<T: IndexFormat>(
        &self,
        part: Part,
        waiter: Option<&Weak<dyn Waiter>>,
    ) -> Lookup<Arc<T>> {
        let (now, mut state) = ((self.now)(), self.state.lock());
        if let Some(index) = state.indexes.get_mut(&part).cloned() {
            state.indexes.hold(part, now);
            return index.downcast().map_err(|_| part.inconsistent().into());
        }
        state.check_broken(now, part)?;
        if !state.loading.contains_key(&part) {
            self.send(Job::Index(part, |bytes| Some(Arc::new(T::DECODE(bytes)?))));
        }
        add(state.loading.entry(part).or_default(), waiter);
        Err(Miss::Pending)
    }

    /// Also returns how many blocks to read ahead. That is 0 for all but the block's first reader.
    pub(crate) fn block(
        &self,
        part: Part,
        waiter: Option<&Weak<dyn Waiter>>,
    ) -> Lookup<(Arc<Block>, usize)> {
        let (now, mut state) = ((self.now)(), self.state.lock());
        if let Some(found) = state.begin_block(now, part) {
            return Ok(found);
        }
        state.check_broken(now, part)?;
        if !state.loading.contains_key(&part) {
            if !state.blocks.reserve(now, weight(part)) {
                sometimes!(Uncommon: "a read from the bucket waits for memory");
                if state.crowded.is_empty() && waiter.is_some() {
                    self.send(Job::WakeCrowded);
                }
                add(&mut state.crowded, waiter);
                return Err(Miss::Pending);
            }
            self.send(Job::Block(part, 1));
        }
        add(state.loading.entry(part).or_default(), waiter);
        Err(Miss::Pending)
    }

    /// The block if it is in memory. It starts no download.
    pub(crate) fn block_at_hand(&self, part: Part) -> Option<Arc<Block>> {
        Some(self.state.lock().begin_block((self.now)(), part)?.0)
    }

    /// A reader needs this block no longer.
    pub(crate) fn done_with(&self, part: Part) {
        self.state.lock().blocks.hold(part, (self.now)());
    }

    /// Starts the downloads for which there is spare memory. Their first readers read `ahead` blocks ahead.
    pub(crate) fn read_ahead(&self, parts: &[Part], ahead: usize) {
        let (now, mut state) = ((self.now)(), self.state.lock());
        let mut spare = state.blocks.spare_bytes(now);
        for part in parts {
            if let Some((_, known)) = state.blocks.get_mut(part) {
                *known = ahead.max(*known);
            } else if !state.loading.contains_key(part) && !state.broken.contains_key(part) {
                let bytes = weight(*part);
                if bytes > spare || !state.blocks.reserve(now, bytes) {
                    return;
                }
                sometimes!(Uncommon: "a block of the bucket is read ahead");
                spare -= bytes;
                state.loading.insert(*part, Vec::new());
                self.send(Job::Block(*part, ahead));
            }
        }
    }

    fn send(&self, job: Job) {
        // The downloads end only when the node stops.
        let _ = self.jobs.send(job);
    }

    async fn work<E: Env>(&self, env: &E, job: Job, throttle: &Throttle, rate: u64) {
        let waiters = match job {
            Job::WakeCrowded => {
                pause(env, CROWDED_MS).await;
                std::mem::take(&mut self.state.lock().crowded)
            }
            Job::Index(part, decode) => {
                let index = self.download(env, part, decode).await;
                let (now, mut state) = ((self.now)(), self.state.lock());
                if let Some(index) = index {
                    state.indexes.insert(now, part, index, weight(part), now);
                }
                state.loading.remove(&part).unwrap_or_default()
            }
            Job::Block(part, ahead) => {
                // The limit is for old records. Those of shared objects are new, and merges need them.
                if part.key.kind != Kind::Shared {
                    while let Some(opens) = throttle.closed_until((self.now)()) {
                        until(env, Some(opens)).await;
                    }
                    throttle.charge((self.now)(), part.bytes as usize, rate);
                }
                let block = self.download(env, part, Block::decode).await;
                let (now, mut state) = ((self.now)(), self.state.lock());
                state.blocks.release(weight(part));
                if let Some(block) = block {
                    let (bytes, until) = (block.memory() + ENTRY_BYTES, now.after_ms(FRESH_MS));
                    (state.blocks).insert(now, part, (Arc::new(block), ahead), bytes, until);
                }
                state.loading.remove(&part).unwrap_or_default()
            }
        };
        waiters
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|it| it.wake());
    }

    async fn download<E: Env, T>(
        &self,
        env: &E,
        part: Part,
        decode: fn(Bytes) -> Option<T>,
    ) -> Option<T> {
        let _turn = self.turns.acquire().await;
        let mut read = self.bucket.read(part, decode).await;
        // A leader that starts anew gives up the producers of a lost manifest. In another store, each one seems lost.
        if part.key.kind == Kind::Manifest && matches!(read, Err(TierError::Broken { .. })) {
            read = match self.bucket.confirm_now().await {
                Ok(()) => self.bucket.read(part, decode).await,
                Err(error) => Err(error),
            };
        }
        let error = match read {
            Ok(value) => {
                // Another block of the object can still be damaged.
                if self.state.lock().alarms.get(&part.key) == Some(&part) {
                    self.end_alarm(part.key);
                }
                return Some(value);
            }
            Err(error) => error,
        };
        if !self.report(part, &error) {
            if self.state.lock().warning.rings((self.now)()) {
                tracing::warn!(event = "bucket_failed", %error,
                    "a read from the bucket has failed, so consumers of old records wait: trying again");
            }
            pause(env, RETRY_MS).await;
            return None;
        }
        let (now, mut state) = ((self.now)(), self.state.lock());
        state.broken.retain(|_, (_, until)| *until > now);
        state.broken.insert(part, (error, now.after_ms(BROKEN_MS)));
        None
    }

    /// Raises an alarm if the error says that the object is missing, damaged or archived. Returns whether it does.
    pub fn report(&self, part: Part, error: &TierError) -> bool {
        let TierError::Broken { key, why } = error else {
            return false;
        };
        let (meter, mut state) = (&self.bucket.meter, self.state.lock());
        if !meter.readings().broken.contains_key(key) || state.warning.rings((self.now)()) {
            tracing::error!(event = "object_broken", %error,
                "records in the bucket cannot be read: bring the object back, or run `ottla objects skip`");
        }
        meter.note_broken(key, why);
        let broken = meter.readings().broken;
        state.alarms.insert(part.key, part);
        (state.alarms).retain(|key, _| broken.contains_key(&key.to_string()));
        true
    }

    /// The parts that reads have found missing, damaged or archived, and that may still be needed.
    #[must_use]
    pub fn alarms(&self) -> Vec<Part> {
        self.state.lock().alarms.values().copied().collect()
    }

    /// The object is back, or nothing needs it any more.
    pub fn end_alarm(&self, key: ObjectKey) {
        let mut state = self.state.lock();
        if state.alarms.remove(&key).is_some() {
            state.broken.retain(|part, _| part.key != key);
            self.bucket.meter.note_sound(&key.to_string());
        }
    }
}

impl State {
    fn begin_block(&mut self, now: Mono, part: Part) -> Option<(Arc<Block>, usize)> {
        let (block, ahead) = self.blocks.get_mut(&part)?;
        let found = (block.clone(), std::mem::take(ahead));
        self.blocks.hold(part, now.after_ms(BEGUN_MS));
        Some(found)
    }

    fn check_broken(&mut self, now: Mono, part: Part) -> Lookup<()> {
        match self.broken.get(&part) {
            Some((error, until)) if now < *until => Err(Miss::Broken(error.clone())),
            _ => {
                self.broken.remove(&part);
                Ok(())
            }
        }
    }
}

impl Downloads {
    /// Runs until the task is aborted. `bytes_per_second` returns the current limit for blocks.
    pub async fn run<E: Env>(mut self, env: &E, bytes_per_second: impl Fn() -> u64) {
        let (cache, throttle) = (&*self.cache, Throttle::default());
        let downloads = async {
            let mut running = FuturesUnordered::new();
            loop {
                let next = match running.len() {
                    0 => Either::First(self.jobs.recv().await),
                    _ => race(self.jobs.recv(), running.next()).await,
                };
                if let Either::First(Some(job)) = next {
                    running.push(cache.work(env, job, &throttle, bytes_per_second()));
                }
            }
        };
        let idle = async {
            loop {
                let since = (cache.now)();
                pause(env, IDLE_MS).await;
                cache.state.lock().blocks.forget_idle(since);
            }
        };
        race(downloads, idle).await;
    }
}

fn weight(part: Part) -> usize {
    part.bytes as usize + ENTRY_BYTES
}

fn add(waiters: &mut Waiters, waiter: Option<&Weak<dyn Waiter>>) {
    let Some(waiter) = waiter else { return };
    // During an outage, each fetch of each consumer comes here.
    waiters.retain(|it| it.strong_count() > 0 && !it.ptr_eq(waiter));
    waiters.push(waiter.clone());
}
