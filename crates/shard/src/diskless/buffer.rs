//! The batches of a node's diskless partitions that wait for their upload.
//!
//! A handler leaves its batches here and goes on to the next request, so the requests of a connection wait
//! together. It waits itself only for room, and for the earlier batches of a partition that now uses the disks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock};

use env::{Either, Entropy, Env, Mutex, race, watch};
use flow::permit::FairSemaphore;
use flow::wait::until;
use metadata::findings::bucket::DisklessStatus;
use metadata::{DisklessConfig, Image};
use rand_core::Rng;
use tier::format::trailer::{Receipt, Trailer};
use tokio::sync::{Notify, oneshot};
use types::{ErrorCode, Mono, TopicPartition, sometimes};

use crate::Produce;

/// How long a request waits for room. Five requests and an upload must not take longer than
/// [`KEEP_MS`](crate::first_batches::KEEP_MS).
const PATIENCE_MS: i64 = 2_000;
/// What a waiting batch costs beside its bytes.
const BATCH_BYTES: usize = 512;

pub struct Buffer {
    /// A batch has its part until its pointer is appended.
    room: Arc<FairSemaphore>,
    state: Mutex<State>,
    /// The next object has its first batch, or is full.
    pub(super) has_grown: Notify,
    /// The number of the last object whose batches have left.
    passed: (watch::Sender<u64>, watch::Receiver<u64>),
    /// The node appends no pointer with a lower stamp.
    promised: AtomicI64,
    /// A diskless partition that the node leads has committed records.
    pub(crate) has_committed: Notify,
    /// See [`Trailer::writer`].
    writer: OnceLock<u64>,
}

/// The content of a shared object.
pub(super) struct Load {
    pub number: u64,
    pub batches: Vec<Produce>,
    /// With the way to tell that the bucket has it.
    pub receipt: Option<(Receipt, oneshot::Sender<()>)>,
}

#[derive(Default)]
pub(super) struct State {
    /// The batches of the next object, in the order of their arrival.
    waiting: Vec<Produce>,
    waiting_bytes: usize,
    /// How many objects were begun before that one.
    begun: u64,
    /// For each partition with batches here, the number of the last object that has one.
    newest: BTreeMap<TopicPartition, u64>,
    /// The partitions whose batches have left since the last receipt.
    left: BTreeSet<TopicPartition>,
    /// It goes with the next object.
    receipt: Option<(Receipt, oneshot::Sender<()>)>,
    pub status: DisklessStatus,
}

impl Buffer {
    #[must_use]
    pub fn new(bytes: usize) -> Buffer {
        Buffer {
            room: FairSemaphore::first_come(bytes.max(1)),
            state: Mutex::default(),
            has_grown: Notify::new(),
            passed: watch::channel(0),
            promised: AtomicI64::new(0),
            has_committed: Notify::new(),
            writer: OnceLock::new(),
        }
    }

    #[must_use]
    pub fn status(&self) -> DisklessStatus {
        DisklessStatus {
            buffer_bytes: (self.room.permits() - self.room.available()) as u64,
            ..self.lock().status.clone()
        }
    }

    /// Takes or refuses a batch of a partition that has a floor. Returns it if it goes through the disks,
    /// when it can no longer overtake another. Its request has arrived at `began`.
    pub async fn offer<E: Env>(
        &self,
        env: &E,
        image: &Image,
        (client, began): (IpAddr, Mono),
        mut produce: Produce,
    ) -> Option<Produce> {
        let (id, config) = (produce.partition, image.broker_config().objects.diskless);
        let topic = image.topic_by_id(id.topic_id);
        let partition = topic
            .filter(|it| it.config.is_diskless())
            .and_then(|it| it.partition(id.partition.0));
        // Otherwise the shard refuses it at once.
        if partition.is_some_and(|it| it.leader == image.node_id()) {
            if self.lock().status.failure.is_none() {
                let bytes = (produce.batch.bytes.len() + BATCH_BYTES).min(self.room.permits());
                let room = self.room.acquire(client, bytes as u32);
                let too_late = until(env, Some(began.after_ms(PATIENCE_MS)));
                match race(room, too_late).await {
                    Either::First(room) => {
                        produce.credit = Some(room);
                        self.add(produce, &config);
                        return None;
                    }
                    Either::Second(()) => sometimes!(Rare: "a diskless batch finds no room"),
                }
            }
            produce = self.without_bucket(produce, &config)?;
        }
        let newest = self.lock().newest.get(&id).copied();
        if let Some(newest) = newest {
            sometimes!(Uncommon: "a batch for the disks waits for diskless ones");
            // The sender is a part of the buffer.
            let _ = self.passed.1.clone().wait_for(|it| *it >= newest).await;
        }
        Some(produce)
    }

    fn add(&self, produce: Produce, config: &DisklessConfig) {
        let mut state = self.lock();
        let number = state.begun + 1;
        state.newest.insert(produce.partition, number);
        state.waiting_bytes += produce.batch.bytes.len();
        state.waiting.push(produce);
        if state.waiting.len() == 1 || self.is_full(&state, config) {
            self.has_grown.notify_one();
        }
    }

    /// The other half of a small buffer fills during the upload.
    fn is_full(&self, state: &State, config: &DisklessConfig) -> bool {
        state.waiting_bytes as i64 >= config.object_bytes
            || state.waiting_bytes + state.waiting.len() * BATCH_BYTES >= self.room.permits() / 2
    }

    /// Refuses a batch that the bucket has not taken, or returns it for the disks.
    pub(super) fn without_bucket(
        &self,
        produce: Produce,
        config: &DisklessConfig,
    ) -> Option<Produce> {
        let status = &mut self.lock().status;
        if config.falls_back {
            sometimes!(Uncommon: "a diskless batch falls back to the disks");
            status.fallback_batches += 1;
            return Some(produce);
        }
        sometimes!(Uncommon: "a diskless batch is refused");
        status.refused_batches += 1;
        produce.refuse(ErrorCode::KAFKA_STORAGE_ERROR);
        None
    }

    /// Whether the next object is full. `None` if it has no batch.
    pub(super) fn next_is_full(&self, config: &DisklessConfig) -> Option<bool> {
        let state = self.lock();
        (!state.waiting.is_empty()).then(|| self.is_full(&state, config))
    }

    /// The content of the next object.
    pub(super) fn take(&self) -> Load {
        let mut state = self.lock();
        (state.begun, state.waiting_bytes) = (state.begun + 1, 0);
        Load {
            number: state.begun,
            batches: std::mem::take(&mut state.waiting),
            receipt: state.receipt.take(),
        }
    }

    /// Lets the next object carry a receipt, which saves a request. Returns it if no batch waits.
    pub(crate) fn attach(&self, receipt: Receipt) -> Result<oneshot::Receiver<()>, Receipt> {
        let mut state = self.lock();
        if state.waiting.is_empty() {
            return Err(receipt);
        }
        let (sender, is_stored) = oneshot::channel();
        state.receipt = Some((receipt, sender));
        Ok(is_stored)
    }

    /// The trailer of an object that has no batches yet.
    pub(crate) fn trailer<E: Env>(&self, env: &E, image: &Image, receipt: Receipt) -> Trailer {
        let random = || {
            env.entropy()
                .stream("writer of shared objects", 0)
                .next_u64()
        };
        Trailer {
            writer: *self.writer.get_or_init(random),
            heartbeat: image.custody().newest_heartbeat(),
            receipt,
            ..Trailer::default()
        }
    }

    /// The number of the last object whose batches have left, and the partitions of such batches since the last call.
    pub(crate) fn take_passed(&self) -> (u64, BTreeSet<TopicPartition>) {
        let mut state = self.lock();
        (*self.passed.1.borrow(), std::mem::take(&mut state.left))
    }

    /// The number of the last object that has a batch.
    pub(super) fn last_number(&self) -> u64 {
        let state = self.lock();
        state.begun + u64::from(!state.waiting.is_empty())
    }

    /// The batches of this object are in the queues of their shards, or refused.
    pub(super) fn has_passed(&self, number: u64, partitions: Vec<TopicPartition>) {
        let mut state = self.lock();
        state.newest.retain(|_, newest| *newest > number);
        state.left.extend(partitions);
        self.passed.0.send_replace(number);
    }

    pub(crate) fn promise(&self, stamp: i64) {
        self.promised.fetch_max(stamp, Ordering::SeqCst);
    }

    pub(crate) fn note_floor_holder(&self, holder: Option<(TopicPartition, u64)>) {
        let named =
            |(id, ms): (TopicPartition, u64)| (format!("{}:{}", id.topic_id, id.partition.0), ms);
        self.lock().status.floor_holder = holder.map(named);
    }

    pub(crate) fn promised(&self) -> i64 {
        self.promised.load(Ordering::SeqCst)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}
