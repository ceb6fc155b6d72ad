//! Uploads the buffer as shared objects, and passes their batches to the shards.
//!
//! Uploads overlap, but their batches leave in the order of arrival. If an upload fails, all batches that
//! have arrived by then fail with it, so none overtakes an earlier one. The bucket then counts as down until
//! it has taken a small object, and given it back.

use std::sync::Arc;

use bytes::Bytes;
use env::entropy::ChaCha8Rng;
use env::{Clock, Either, Entropy, Env, Mutex, Spawner, race, watch};
use flow::wait::{pause, rare_pause, until, within};
use futures_util::future::{BoxFuture, join3};
use futures_util::{StreamExt, stream};
use metadata::bucket::ObjectId;
use metadata::{DisklessConfig, Image};
use rand_core::Rng;
use tier::format::trailer::{Run, Trailer};
use tier::shared::{SharedObject, range_in_block};
use tier::{Part, TierError};
use tokio::sync::Notify;
use types::{LeaderEpoch, Mono, sometimes};

use super::buffer::Load;
use super::proof::Proof;
use crate::{ByShard, Produce, Shards, Tiers};

const UPLOADS_MAX: usize = 64;
/// The time between two probes of a bucket that is down, and how many of them can wait for the store.
const PROBE_MS: i64 = 500;
const PROBES_MAX: usize = 32;
/// How often an upload looks whether the controller's first heartbeat has arrived.
const HEARTBEAT_CHECK_MS: i64 = 100;

struct Uploader<'a, E: Env> {
    env: &'a E,
    shards: &'a Shards<E::Disk>,
    tiers: &'a Tiers,
    random: Mutex<ChaCha8Rng>,
    /// The objects up to this number have failed.
    failed: (watch::Sender<u64>, watch::Receiver<u64>),
    is_down: Notify,
    proof: Proof,
}

/// The batches of one object, sorted by partition.
struct Upload {
    number: u64,
    batches: Vec<Produce>,
    /// The reason is `None` if an earlier upload has failed.
    result: Result<SharedObject, Option<String>>,
}

/// Runs until the task is aborted.
pub async fn upload_buffer<E: Env>(env: &E, shards: &Shards<E::Disk>, tiers: &Tiers) {
    let uploader = &Uploader {
        env,
        shards,
        tiers,
        random: Mutex::new(env.entropy().stream("shared objects", 0)),
        failed: watch::channel(0),
        is_down: Notify::new(),
        proof: Proof::default(),
    };
    let objects = stream::unfold(Mono(0), move |due| async move {
        uploader.await_next(due).await;
        let next = env.clock().mono().after_ms(uploader.config().interval_ms);
        let upload: BoxFuture<'_, Upload> = Box::pin(uploader.upload(tiers.buffer.take()));
        Some((upload, next))
    });
    let uploads = objects.buffered(UPLOADS_MAX).boxed();
    let passing: BoxFuture<'_, ()> = Box::pin(uploads.for_each(|it| uploader.pass(it)));
    let checking: BoxFuture<'_, ()> = Box::pin(uploader.renew_proof());
    join3(passing, checking, uploader.probe_while_down()).await;
}

impl<E: Env> Uploader<'_, E> {
    fn image(&self) -> Arc<Image> {
        self.shards.replication.image()
    }

    fn config(&self) -> DisklessConfig {
        self.image().broker_config().objects.diskless
    }

    /// Returns when the next object is full, or has a batch and is `due`.
    async fn await_next(&self, due: Mono) {
        let buffer = &self.tiers.buffer;
        loop {
            let is_full = buffer.next_is_full(&self.config());
            if is_full.is_some_and(|it| it || self.env.clock().mono() >= due) {
                return;
            }
            let due = until(self.env, is_full.map(|_| due));
            race(buffer.has_grown.notified(), due).await;
        }
    }

    async fn upload(&self, load: Load) -> Upload {
        let (id, image, number, mut batches) =
            (self.new_id(), self.image(), load.number, load.batches);
        let (receipt, is_stored) = load.receipt.unzip();
        let trailer = Trailer {
            number,
            ..(self.tiers.buffer).trailer(self.env, &image, receipt.unwrap_or_default())
        };
        let build = move || {
            let object = build(id, &mut batches, trailer, &image);
            (object, batches)
        };
        let (object, batches) = self.env.spawner().offload("shared object", build).await;
        let mut failed = self.failed.1.clone();
        let put = async {
            rare_pause(self.env, "shared object is late", 200).await;
            self.in_time(self.put(&object)).await
        };
        let result = match race(failed.wait_for(|it| *it >= number), put).await {
            Either::First(_) => Err(None),
            Either::Second(result) => result.map_err(Some),
        };
        if let Some(is_stored) = is_stored.filter(|_| result.is_ok()) {
            // The node may be stopping.
            let _ = is_stored.send(());
        }
        Upload {
            number,
            batches,
            result: result.map(|()| object),
        }
    }

    async fn put(&self, object: &SharedObject) -> Result<(), TierError> {
        let (bucket, clock) = (&self.tiers.cache.bucket, self.env.clock());
        let (part, began) = (Part::shared(&object.locations[0]), clock.mono());
        loop {
            match bucket.put(&part.key, object.bytes.clone()).await {
                Err(TierError::Unconfirmed { .. })
                    if self.image().custody().stored_end.is_none() =>
                {
                    pause(self.env, HEARTBEAT_CHECK_MS).await;
                }
                result => break result?,
            }
        }
        if !self
            .proof
            .covers((part, began), clock.mono(), self.config().timeout_ms)
        {
            bucket.read_back(part).await?;
            self.proof.renew(began);
        }
        Ok(())
    }

    async fn in_time(
        &self,
        upload: impl Future<Output = Result<(), TierError>>,
    ) -> Result<(), String> {
        let timeout_ms = self.config().timeout_ms;
        match within(self.env, timeout_ms, upload).await {
            Some(result) => result.map_err(|error| error.to_string()),
            None => Err(format!(
                "an upload has taken over {timeout_ms} ms (ottla.diskless.upload.timeout.ms)"
            )),
        }
    }

    async fn renew_proof(&self) {
        let bucket = &self.tiers.cache.bucket;
        loop {
            let due = self.proof.next_check(|| self.config().timeout_ms).await;
            until(self.env, Some(due)).await;
            let Some(unchecked @ (part, began)) = self.proof.take_unchecked() else {
                continue;
            };
            // Its batches can be merged by now, and a sweep has then deleted it.
            let is_needed = || {
                let image = self.image();
                let floor = image
                    .spaces()
                    .map(|it| it.lowest_floor(image.heads().map(|it| it.1)));
                Some(part.key.id.stamp) >= floor
            };
            let check = async {
                bucket.read_back(part).await?;
                bucket.confirm_early().await
            };
            match check.await {
                Ok(()) => self.proof.renew(began),
                Err(_) if !is_needed() => {}
                Err(TierError::Store(_)) => {
                    self.proof.put_back(unchecked);
                    pause(self.env, PROBE_MS).await;
                }
                Err(error) => {
                    sometimes!(Rare: "the bucket lacks a shared object that it has acknowledged");
                    tracing::error!(event = "object_broken", %error,
                        "the bucket may have lost records of diskless topics that were acknowledged in the last seconds");
                    self.tiers.cache.report(part, &error);
                    self.went_down(error.to_string());
                    // The cache may still have their blocks.
                    self.tiers.flush_soon();
                }
            }
        }
    }

    async fn pass(&self, upload: Upload) {
        let (buffer, mut batches) = (&self.tiers.buffer, upload.batches);
        let has_failed = *self.failed.1.borrow() >= upload.number;
        let mut partitions = Vec::from_iter(batches.iter().map(|it| it.partition));
        partitions.dedup();
        match upload.result {
            Ok(object) if !has_failed => self.stored(&object, &mut batches),
            result => {
                if let Err(Some(why)) = result
                    && !has_failed
                {
                    self.went_down(why);
                }
                let config = self.config();
                let rest = batches.into_iter();
                batches = Vec::from_iter(rest.filter_map(|it| buffer.without_bucket(it, &config)));
            }
        }
        let mut by_shard = ByShard::default();
        for batch in batches {
            by_shard.add(self.shards.shard_of(&batch.partition), batch);
        }
        for (shard, batches) in by_shard.0 {
            self.shards.send_batches(shard, batches).await;
        }
        buffer.has_passed(upload.number, partitions);
    }

    /// Tells the batches where they are. Readers at the end of a log find their blocks in the cache.
    fn stored(&self, object: &SharedObject, batches: &mut [Produce]) {
        sometimes!(Common: "a shared object is stored");
        let mut block = Bytes::new();
        for (produce, location) in batches.iter_mut().zip(&object.locations) {
            if location.position == 0 {
                // A slice would keep the whole object in memory.
                block = Bytes::copy_from_slice(&object.block(location));
                (self.tiers.cache).remember_block(Part::shared(location), block.clone());
            }
            let batch = &mut produce.batch.bytes;
            *batch = block.slice(range_in_block(location, batch.len()));
            produce.stored = Some(Box::new(*location));
        }
        let status = &mut self.tiers.buffer.lock().status;
        status.objects += 1;
        status.object_bytes += object.bytes.len() as u64;
    }

    fn went_down(&self, why: String) {
        sometimes!(Uncommon: "the upload of a shared object fails");
        let outcome = match self.config().falls_back {
            true => "their records go through the disks",
            false => "their producers get KAFKA_STORAGE_ERROR",
        };
        let buffer = &self.tiers.buffer;
        self.proof.revoke();
        if buffer.lock().status.failure.replace(why.clone()).is_none() {
            tracing::warn!(
                event = "bucket_failed",
                error = why,
                "the bucket takes no records of diskless topics, so {outcome}: trying again"
            );
            self.is_down.notify_one();
        }
        self.failed.0.send_replace(buffer.last_number());
    }

    async fn probe_while_down(&self) {
        loop {
            self.is_down.notified().await;
            let probes = stream::unfold((), move |()| async move {
                pause(self.env, PROBE_MS.min(self.config().interval_ms * 2)).await;
                // Each has its own key, because some stores allow only one write a second to a key.
                let probe = self.tiers.cache.bucket.probe_with(self.new_id());
                let probe: BoxFuture<'_, _> = Box::pin(self.in_time(probe));
                Some((probe, ()))
            });
            let mut results = probes.buffer_unordered(PROBES_MAX).boxed();
            while let Some(Err(why)) = results.next().await {
                self.tiers.buffer.lock().status.failure = Some(why);
            }
            self.tiers.buffer.lock().status.failure = None;
            tracing::info!("the bucket takes records of diskless topics again");
        }
    }

    fn new_id(&self) -> ObjectId {
        let image = self.image();
        let spaces = (image.spaces()).expect("a cluster with a diskless topic has a space");
        spaces.new_id(self.random.lock().next_u64())
    }
}

/// Moves the batches into an object. That frees their requests, whose memory all topics share.
fn build(
    id: ObjectId,
    batches: &mut [Produce],
    mut trailer: Trailer,
    image: &Image,
) -> SharedObject {
    // The sort is stable.
    batches.sort_by_key(|it| it.partition);
    let sorted = Vec::from_iter(batches.iter().map(|it| (it.partition, &it.batch)));
    for run in sorted.chunk_by(|a, b| a.0 == b.0) {
        let partition = run[0].0;
        let topic = image.topic_by_id(partition.topic_id);
        let registration = topic.and_then(|it| it.partition(partition.partition.0));
        trailer.runs.push(Run {
            partition,
            topic: topic.map(|it| it.name.clone()).unwrap_or_default(),
            leader_epoch: registration.map_or(LeaderEpoch::NONE, |it| it.leader_epoch),
            bytes: run.iter().map(|it| it.1.bytes.len() as u32).sum(),
        });
    }
    let object = SharedObject::new(id, &sorted, &trailer);
    for (produce, location) in batches.iter_mut().zip(&object.locations) {
        let batch = &mut produce.batch.bytes;
        *batch = (object.block(location)).slice(range_in_block(location, batch.len()));
        if let Some(writer) = &mut produce.writer {
            writer.transactional_id = writer.transactional_id.detached();
        }
        if let Some(held) = &mut produce.held {
            held.release_records();
        }
    }
    object
}
