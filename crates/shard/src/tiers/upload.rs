//! One change of a partition's objects: chunks, then pages and the manifest, and then the head.
//!
//! A job ends as soon as the metadata show another leader epoch or another version of the head, which is also how
//! it learns of its own success. Until then it repeats a failed upload with the same key. So an outage of the
//! store costs no reads of the disks, and no more memory than the chunks that were ready.

use std::sync::{Arc, Mutex, OnceLock, Weak};

use bytes::Bytes;
use env::entropy::ChaCha8Rng;
use env::{Clock, Either, Entropy, Env, race};
use flow::rate::Throttle;
use flow::reminder::Reminder;
use flow::wait::{pause, rare_pause, until};
use futures_util::future::BoxFuture;
use futures_util::{TryStreamExt, stream};
use metadata::Image;
use metadata::bucket::{Head, HeadChange, IndexRef, ObjectId};
use partition::{DELETED_BATCHES_MAX, EpochEntry, ProducerState};
use protocol::Str;
use rand_core::Rng;
use tier::format::{Chunk, ChunkBuilder, Extent, Manifest, Page};
use tier::key::{Kind, ObjectKey};
use tier::rewrite::Rewritten;
use tier::{Cache, Part, Retention, TierError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use types::{ErrorCode, Offset, knob, mutant, sometimes};

use super::LOGGER;
use super::heads::Heads;
use super::replica::{Backlog, upload_isolation};
use crate::{
    Batches, Budget, Fetch, FetchPartition, Read, ReadPattern, Reader, Requester, ShardMessage,
    Shards, Unsynced,
};

/// The memory for all chunks of a node that are being built or uploaded.
const MEMORY_BYTES: usize = 96 << 20;
/// A job uploads so many chunks at the same time, and then commits them together.
const CHUNKS_MAX: usize = 4;
/// As much as consumers fetch of a partition by default, so that a fetch needs one download.
const BLOCK_BYTES: usize = 1 << 20;
const READ_BYTES: usize = 1 << 20;
const PAGE_CHUNKS: usize = 128;
const RETRY_MS: i64 = 1_000;
/// How long a change that the controller has accepted may take to reach this node.
const PUBLICATION_MS: i64 = 10_000;

/// How much of a backlog one change uploads.
#[derive(Clone, Copy)]
enum Amount {
    FullChunks,
    SomeChunks,
    All,
}

pub(crate) enum Failure {
    /// The leader or the head has changed, or the log cannot be read now. Others report the cause.
    Passing,
    /// Somebody must act.
    Lasting(String),
}

impl From<TierError> for Failure {
    fn from(error: TierError) -> Failure {
        Failure::Lasting(format!(
            "{error}: bring it back, or delete the records in the bucket"
        ))
    }
}

pub(crate) struct Uploader<'a, E: Env> {
    pub env: &'a E,
    pub shards: &'a Shards<E::Disk>,
    reader: &'a Reader<E>,
    pub cache: &'a Cache,
    pub heads: &'a Heads<'a, E>,
    memory: Arc<Semaphore>,
    throttle: Throttle,
    random: Mutex<ChaCha8Rng>,
    warning: Mutex<Reminder>,
}

impl<'a, E: Env> Uploader<'a, E> {
    pub fn new(
        env: &'a E,
        shards: &'a Shards<E::Disk>,
        reader: &'a Reader<E>,
        cache: &'a Cache,
        heads: &'a Heads<'a, E>,
    ) -> Self {
        Uploader {
            env,
            shards,
            reader,
            cache,
            heads,
            memory: Arc::new(Semaphore::new(MEMORY_BYTES)),
            throttle: Throttle::default(),
            random: Mutex::new(env.entropy().stream("uploads", 0)),
            warning: Mutex::default(),
        }
    }

    /// Uploads full chunks of `chunk_bytes`, and if the backlog `is_overdue` also the rest.
    pub async fn upload(
        &self,
        backlog: &Backlog,
        chunk_bytes: u64,
        is_overdue: bool,
    ) -> Result<(), Failure> {
        let job = async {
            let change = self.write(backlog, chunk_bytes, is_overdue).await?;
            self.commit(backlog, change).await?;
            // The new version ends the job.
            pause(self.env, PUBLICATION_MS).await;
            Err(Failure::Passing)
        };
        self.while_current(backlog, Box::pin(job)).await
    }

    /// Puts a rewritten chunk in the place of its sources. It succeeds only if that is committed.
    pub async fn replace(
        &self,
        backlog: &Backlog,
        new: Rewritten,
        compacted: Offset,
    ) -> Result<(), Failure> {
        let written = OnceLock::new();
        let job = async {
            let mut head = self.write_replacement(backlog, new).await?;
            head.compacted = head.compacted.max(compacted);
            written.get_or_init(|| head.manifest);
            self.commit(backlog, HeadChange::Extend(head)).await?;
            pause(self.env, PUBLICATION_MS).await;
            Err(Failure::Passing)
        };
        self.while_current(backlog, Box::pin(job)).await?;
        // Other changes raise the version, too.
        let head = backlog.head_in(&self.shards.replication.image());
        let is_committed = head.is_some_and(|it| Some(&it.manifest) == written.get());
        is_committed.then_some(()).ok_or(Failure::Passing)
    }

    /// Deletes the oldest chunks, if retention says so.
    pub async fn retain(&self, backlog: &Backlog) -> Result<(), Failure> {
        let (config, partition) = (&backlog.config, backlog.partition);
        let retention = Retention {
            ms: config.retention_ms.filter(|_| config.deletes()),
            bytes: config.retention_bytes.filter(|_| config.deletes()),
            untiered_bytes: backlog.bytes,
            now: self.env.clock().wall(),
        };
        let job = async {
            match self
                .cache
                .retain(partition, &backlog.head, &retention)
                .await?
            {
                Some(change) => self.commit(backlog, change).await,
                None => Ok(()),
            }
        };
        self.while_current(backlog, Box::pin(job)).await
    }

    async fn while_current(
        &self,
        backlog: &Backlog,
        job: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let version = |image: &Image| backlog.head_in(image).map(|it| it.version);
        // The shard can be ahead of the image.
        let is_outdated = |image: &Image| version(image).is_none_or(|it| it > backlog.head.version);
        match race(self.heads.until(is_outdated), job).await {
            Either::First(()) => version(&self.shards.replication.image())
                .map(drop)
                .ok_or(Failure::Passing),
            Either::Second(result) => result,
        }
    }

    async fn commit(&self, backlog: &Backlog, change: HeadChange) -> Result<(), Failure> {
        let changed = self
            .heads
            .change(backlog.partition, backlog.leader_epoch, change);
        changed.await.map_err(|_| Failure::Passing)
    }

    /// Uploads all objects of a change.
    async fn write(
        &self,
        backlog: &Backlog,
        chunk_bytes: u64,
        is_overdue: bool,
    ) -> Result<HeadChange, Failure> {
        let (head, partition) = (backlog.head, backlog.partition);
        let from = head.next_upload(backlog.local_start).ok_or_else(|| {
            let (end, start) = (head.end, backlog.local_start);
            Failure::Lasting(format!(
                "the bucket ends at offset {end}, but the leader's log starts at {start}: elect a \
                 replica that has the records between them, or delete the records before {start}"
            ))
        })?;
        let (mut manifest, before) =
            match head.manifest.filter(|_| head.precedes(backlog.local_start)) {
                Some(index) => {
                    let part = Part::manifest(partition, index);
                    let manifest = self.cache.wait(|it| self.cache.manifest(part, it)).await?;
                    (Manifest::clone(&manifest), head)
                }
                None => {
                    let first = Head {
                        start: from,
                        unprotected_end: backlog.log_end,
                        ..Head::empty(head.version)
                    };
                    (Manifest::default(), first)
                }
            };
        manifest.trim(before.start);
        let mut after = before;
        // Replicas that were compacted before the topic was tiered can differ. If one uploaded a value, the
        // next could lack its tombstone. So one leader uploads all these records, in one change.
        let amount = match (
            before.manifest.is_none() && backlog.config.compacts(),
            is_overdue,
        ) {
            (true, _) => Amount::All,
            (false, true) => Amount::SomeChunks,
            (false, false) => Amount::FullChunks,
        };
        for (chunk, epochs) in self
            .write_chunks(backlog, from, chunk_bytes, amount)
            .await?
        {
            manifest.push(chunk, &epochs);
            (after.end, after.bytes) = (chunk.end, after.bytes + chunk.bytes);
            after.max_timestamp = after.max_timestamp.max(chunk.max_timestamp);
            after.last_epoch = epochs.last().map_or(after.last_epoch, |it| it.epoch);
        }
        if after.end == before.end {
            return Err(Failure::Passing);
        }
        let producers = self.producers(backlog).await?;
        manifest.producers = producers.rows_before(after.end.position(), DELETED_BATCHES_MAX);
        after.manifest = Some(self.write_manifest(backlog, manifest).await?);
        Ok(HeadChange::Extend(after))
    }

    /// Uploads all objects of a replacement. The pages with its sources are written anew.
    async fn write_replacement(&self, backlog: &Backlog, new: Rewritten) -> Result<Head, Failure> {
        let (head, partition) = (backlog.head, backlog.partition);
        let manifest = self
            .cache
            .wait(|it| self.cache.manifest_of(partition, &head, it));
        let (mut manifest, mut extent) = (Manifest::clone(&*manifest.await?), new.chunk.extent);
        manifest.trim(head.start);
        let pages = Extent::overlapping(&manifest.pages, &extent);
        let is_newest = !Extent::overlapping(&manifest.chunks, &extent).is_empty();
        let mut chunks = (self
            .cache
            .chunks_of(partition, &manifest.pages[pages.clone()]))
        .await?;
        if is_newest {
            chunks.append(&mut manifest.chunks);
        }
        chunks.retain(|it| head.start.is_before(it.end));
        let key = self.new_key(backlog, Kind::Chunk)?;
        extent.index.id = key.id;
        let old = Vec::from_iter(chunks.splice(Extent::overlapping(&chunks, &extent), [extent]));
        if old.is_empty() || old != Extent::from_offset(&new.sources, head.start) {
            return Err(Failure::Passing);
        }
        self.put(key, new.chunk.bytes).await;
        if is_newest {
            manifest.pages.truncate(pages.start);
            manifest.chunks = chunks;
        } else {
            sometimes!(Uncommon: "a rewritten chunk replaces chunks of a page");
            let new_pages = self.write_pages(backlog, chunks).await?;
            manifest.pages.splice(pages, new_pages);
        }
        let old_bytes: u64 = old.iter().map(|it| it.bytes).sum();
        Ok(Head {
            manifest: Some(self.write_manifest(backlog, manifest).await?),
            bytes: head.bytes.saturating_sub(old_bytes) + extent.bytes,
            ..head
        })
    }

    /// Moves the older chunks to pages first.
    async fn write_manifest(
        &self,
        backlog: &Backlog,
        mut manifest: Manifest,
    ) -> Result<IndexRef, Failure> {
        let older = manifest.chunks.len().saturating_sub(1) / page_chunks() * page_chunks();
        let chunks = manifest.chunks.drain(..older).collect();
        sometimes!(Uncommon: "chunks move from a manifest to a page" if older > 0);
        let pages = self.write_pages(backlog, chunks).await?;
        manifest.pages.extend(pages);
        let (key, bytes) = (self.new_key(backlog, Kind::Manifest)?, manifest.encode());
        let index = IndexRef {
            id: key.id,
            bytes: bytes.len() as u32,
            crc: records::crc32c(&bytes),
        };
        self.put(key, bytes).await;
        sometimes!(Uncommon: "a manifest is uploaded, and its head is not changed yet");
        (self.cache).remember(Part::manifest(backlog.partition, index), manifest);
        Ok(index)
    }

    async fn write_pages(
        &self,
        backlog: &Backlog,
        chunks: Vec<Extent>,
    ) -> Result<Vec<Extent>, Failure> {
        let mut pages = Vec::new();
        for chunks in chunks.chunks(page_chunks()) {
            let (key, chunks) = (self.new_key(backlog, Kind::Page)?, chunks.to_vec());
            let (bytes, page) = Page { chunks }.finish(key.id).ok_or(Failure::Passing)?;
            self.put(key, bytes).await;
            pages.push(page);
        }
        Ok(pages)
    }

    /// Builds one chunk after the other, while the earlier ones are being uploaded.
    async fn write_chunks(
        &self,
        backlog: &Backlog,
        from: Offset,
        chunk_bytes: u64,
        amount: Amount,
    ) -> Result<Vec<(Extent, Vec<EpochEntry>)>, Failure> {
        let next = move |(count, from, bytes_left): (usize, Offset, u64)| async move {
            let is_due = match amount {
                Amount::FullChunks => count < CHUNKS_MAX && bytes_left >= chunk_bytes,
                Amount::SomeChunks => count < CHUNKS_MAX,
                Amount::All => true,
            };
            if !is_due || !from.is_before(backlog.stable_end) {
                return Ok(None);
            }
            // The size of the backlog is an estimate.
            let bytes = match backlog.has_uncounted_pointers {
                true => chunk_bytes,
                false => chunk_bytes.min(2 * bytes_left + READ_BYTES as u64),
            } as usize;
            let (chunk, memory) = match (self.build(backlog, from, bytes).await, amount) {
                (Err(Failure::Passing), Amount::All) => return Err(Failure::Passing),
                // The earlier chunks are committed. Otherwise each try would leave them behind once more.
                (Err(_), _) if count > 0 => return Ok(None),
                (built, _) => built?,
            };
            let Extent { end, bytes, .. } = chunk.extent;
            let rest = (count + 1, end.position(), bytes_left.saturating_sub(bytes));
            Ok(Some(((chunk, memory), rest)))
        };
        let put = move |(chunk, memory): (Chunk, OwnedSemaphorePermit)| async move {
            let key = Part::footer(backlog.partition, &chunk.extent).key;
            self.put(key, chunk.bytes).await;
            drop(memory);
            Ok((chunk.extent, chunk.epochs))
        };
        let chunks = stream::try_unfold((0, from, backlog.stable_bytes), next);
        let uploads: BoxFuture<'_, _> =
            Box::pin(chunks.map_ok(put).try_buffered(CHUNKS_MAX).try_collect());
        uploads.await
    }

    async fn build(
        &self,
        backlog: &Backlog,
        from: Offset,
        bytes_max: usize,
    ) -> Result<(Chunk, OwnedSemaphorePermit), Failure> {
        let memory = self
            .memory
            .clone()
            .acquire_many_owned(bytes_max.min(MEMORY_BYTES) as u32)
            .await;
        let memory = memory.expect("nobody closes the semaphore");
        let mut builder = self.builder(from, bytes_max);
        while builder.record_bytes() < bytes_max && builder.end() < backlog.stable_end {
            let room = (bytes_max - builder.record_bytes()).min(READ_BYTES);
            let read = self.read(backlog, builder.end().position(), room).await?;
            (builder.add(&read.chunks, &read.aborted))
                .map_err(|why| Failure::Lasting(why.into()))?;
            self.await_throttle(read.bytes).await;
        }
        let chunk = builder.finish(
            self.new_key(backlog, Kind::Chunk)?.id,
            self.env.clock().wall(),
        );
        Ok((chunk.ok_or(Failure::Passing)?, memory))
    }

    pub fn builder(&self, from: Offset, bytes: usize) -> ChunkBuilder {
        let block_bytes = match self.env.buggify("block of a chunk is small") {
            true => 300,
            false => knob!("bytes in a block of a chunk": BLOCK_BYTES, 100..=2_000),
        };
        // With room for the last batch and the footer, the buffer is never copied.
        ChunkBuilder::new(from, bytes + bytes / 16, block_bytes)
    }

    pub async fn await_throttle(&self, bytes: usize) {
        let rate =
            (self.shards.replication.image().broker_config().objects).upload_bytes_per_second;
        let clock = self.env.clock();
        self.throttle
            .charge(clock.mono(), bytes, rate.cast_unsigned());
        if let Some(opens) = self.throttle.closed_until(clock.mono()) {
            until(self.env, Some(opens)).await;
        }
    }

    /// Reads at least one batch of the local log, as a consumer of this leader epoch does.
    async fn read(
        &self,
        backlog: &Backlog,
        offset: Offset,
        bytes: usize,
    ) -> Result<Batches, Failure> {
        let (reply, answers) = oneshot::channel();
        let fetch = Fetch {
            requester: Requester::Consumer {
                isolation: upload_isolation(),
                rack: Str::new(),
            },
            counts_as_copied: false,
            unsynced: Unsynced::Ignore,
            budget: Budget::of(bytes),
            partitions: vec![FetchPartition::alone(
                backlog.partition,
                offset,
                bytes,
                Some(backlog.leader_epoch),
            )],
            waiter: Weak::new(),
            reply,
        };
        // A shard stops only when the node stops.
        let _ = self
            .shards
            .queue_of(&backlog.partition)
            .send(ShardMessage::Fetch(fetch))
            .await;
        let answer = answers
            .await
            .unwrap_or_default()
            .pop()
            .ok_or(Failure::Passing)?;
        let read = match answer.plan {
            Some(plan) => self.reader.read(*plan, ReadPattern::Sequential).await,
            None => Read::Failed(answer.error),
        };
        match read {
            Read::Batches(batches) if batches.bytes > 0 => Ok(batches),
            Read::Failed(ErrorCode::CORRUPT_MESSAGE) => Err(Failure::Lasting(format!(
                "the leader's log is damaged at offset {offset}"
            ))),
            Read::Failed(ErrorCode::KAFKA_STORAGE_ERROR) => Err(Failure::Lasting(format!(
                "offset {offset} cannot be read, because the disk fails or a shared object is missing or damaged"
            ))),
            _ => Err(Failure::Passing),
        }
    }

    pub async fn producers(&self, backlog: &Backlog) -> Result<ProducerState, Failure> {
        let (reply, states) = oneshot::channel();
        let message = ShardMessage::Producers(vec![backlog.partition], reply);
        let _ = self.shards.queue_of(&backlog.partition).send(message).await;
        let state = states
            .await
            .unwrap_or_default()
            .pop()
            .and_then(|(_, it)| it.ok());
        state.ok_or(Failure::Passing)
    }

    fn new_key(&self, backlog: &Backlog, kind: Kind) -> Result<ObjectKey, Failure> {
        let space = self
            .shards
            .replication
            .image()
            .spaces()
            .ok_or(Failure::Passing)?
            .own;
        let nonce = self
            .random
            .lock()
            .expect("no holder of this lock panics")
            .next_u64();
        let id = ObjectId {
            space,
            stamp: backlog.head.version,
            nonce: if mutant!("OBJ-reuses-keys") { 0 } else { nonce },
        };
        let partition = backlog.partition;
        Ok(ObjectKey {
            partition,
            id,
            kind,
        })
    }

    /// Returns when the object is stored.
    async fn put(&self, key: ObjectKey, bytes: Bytes) {
        rare_pause(self.env, "upload is late", 500).await;
        while let Err(error) = self.cache.bucket.put(&key, bytes.clone()).await {
            if mutant!("OBJ-assumes-upload") {
                return;
            }
            let now = self.env.clock().mono();
            if (self.warning.lock().expect("no holder of this lock panics")).rings(now) {
                tracing::warn!(target: LOGGER, event = "bucket_failed", %error,
                    "an upload has failed, so new records stay on the disks: trying again");
            }
            pause(self.env, RETRY_MS).await;
        }
    }
}

fn page_chunks() -> usize {
    knob!("chunks in a page": PAGE_CHUNKS, 2..=6)
}
