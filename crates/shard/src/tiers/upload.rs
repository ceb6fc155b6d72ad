//! One change of a partition's objects: chunks, then pages and the manifest, and then the head.
//!
//! A job ends as soon as the metadata show another leader epoch or another version of the head, which is also how
//! it learns of its own success. Until then it repeats a failed upload with the same key. So an outage of the
//! store costs no reads of the disks, and no more memory than the chunks that were ready.

use std::sync::{Arc, OnceLock};

use env::entropy::ChaCha8Rng;
use env::{Clock, Either, Entropy, Env, Mutex, race};
use flow::rate::Throttle;
use flow::reminder::Reminder;
use flow::wait::{pause, until};
use futures_util::future::BoxFuture;
use futures_util::{TryStreamExt, stream};
use metadata::Image;
use metadata::bucket::{Head, HeadChange};
use records::Batch;
use records::filter::emptied;
use records::pointer::Pointer;
use tier::format::{Chunk, ChunkBuilder, Extent, Manifest};
use tier::key::Kind;
use tier::rewrite::Rewritten;
use tier::{Cache, Retention, TierError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::{LeaderEpoch, Offset, Wall, knob, sometimes};

use super::heads::Heads;
use super::local::READ_BYTES;
use super::replica::Backlog;
use crate::{Reader, Shards};

/// The memory for all chunks of a node that are being built or uploaded.
const MEMORY_BYTES: usize = 96 << 20;
/// A job uploads so many chunks at the same time, and then commits them together.
const CHUNKS_MAX: usize = 4;
/// As much as consumers fetch of a partition by default, so that a fetch needs one download.
const BLOCK_BYTES: usize = 1 << 20;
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
        match error {
            TierError::Broken { .. } => Failure::Lasting(format!(
                "{error}: bring it back, or run `ottla objects skip`"
            )),
            TierError::Store(_) | TierError::Unconfirmed { .. } => Failure::Passing,
        }
    }
}

/// What precedes the next chunk of a job.
#[derive(Clone, Copy)]
struct Before {
    end: Offset,
    epoch: Option<LeaderEpoch>,
    /// A clock that has jumped back must not make the next chunk older than this.
    newest: Wall,
}

pub(crate) struct Uploader<'a, E: Env> {
    pub env: &'a E,
    pub shards: &'a Shards<E::Disk>,
    pub(super) reader: &'a Reader<E>,
    pub cache: &'a Cache,
    pub heads: &'a Heads<'a, E>,
    memory: Arc<Semaphore>,
    throttle: Throttle,
    pub(super) random: Mutex<ChaCha8Rng>,
    pub(super) warning: Mutex<Reminder>,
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
        let write = async {
            let mut head = self.write_replacement(backlog, new).await?;
            head.compacted = head.compacted.max(compacted);
            Ok(head)
        };
        self.commit_written(backlog, Box::pin(write)).await
    }

    /// Commits the head that `write` returns. It succeeds only if that very head is committed.
    pub(super) async fn commit_written(
        &self,
        backlog: &Backlog,
        write: BoxFuture<'_, Result<Head, Failure>>,
    ) -> Result<(), Failure> {
        let written = OnceLock::new();
        let job = async {
            let head = write.await?;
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

    /// Deletes the oldest chunks, if retention says so, and counts the records that only the bucket has.
    pub async fn retain(&self, backlog: &Backlog) -> Result<(), Failure> {
        let (config, partition) = (&backlog.config, backlog.partition);
        let (clock, mut local) = (self.env.clock(), backlog.local_retention());
        let now = clock.wall();
        let lengthen = |ms| self.shards.logs.clock_jumps().lengthen(clock, ms);
        local.ms = local.ms.map(lengthen);
        let retention = Retention {
            ms: (config.retention_ms.filter(|_| config.deletes())).map(lengthen),
            bytes: config.retention_bytes.filter(|_| config.deletes()),
            untiered_bytes: backlog.bytes,
            untiered_bytes_min: backlog.bytes_min,
            now,
            local,
        };
        let job = async {
            let change = self.cache.retain(partition, &backlog.head, &retention);
            match self.patiently(change).await? {
                Some(change) => self.commit_unless_held(backlog, change).await,
                None => Ok(()),
            }
        };
        self.while_current(backlog, Box::pin(job)).await
    }

    /// Deletes only the records that need no more dead letters. If others are left, retention tries again soon.
    async fn commit_unless_held(
        &self,
        backlog: &Backlog,
        change: HeadChange,
    ) -> Result<(), Failure> {
        let holds = &self.shards.holds;
        if let HeadChange::Trim { start, .. } = change
            && start > backlog.head.start
            && holds.are_needed(&self.shards.replication.image())
        {
            let cleared = holds.limit(backlog.led(), start, self.env.clock().mono());
            if cleared < start {
                if cleared > backlog.head.start {
                    self.commit(backlog, HeadChange::delete_before(cleared))
                        .await?;
                }
                return Err(Failure::Passing);
            }
        }
        self.commit(backlog, change).await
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
        let head = backlog.head;
        let from = head.next_upload(backlog.local_start).ok_or_else(|| {
            let (end, start) = (head.end, backlog.local_start);
            Failure::Lasting(format!(
                "the bucket ends at offset {end}, but the leader's log starts at {start}: elect a \
                 replica that has the records between them, or run `ottla objects skip`"
            ))
        })?;
        let (mut manifest, before) =
            match head.manifest.filter(|_| head.precedes(backlog.local_start)) {
                Some(_) => (self.manifest(backlog, &head).await?, head),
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
        let last = manifest.chunks.last().or(manifest.pages.last());
        let previous = Before {
            end: from,
            epoch: last.map(|_| before.last_epoch),
            newest: last.map_or(Wall(0), |it| it.newest),
        };
        let mut producers = Vec::new();
        for chunk in self
            .write_chunks(backlog, previous, chunk_bytes, amount)
            .await?
        {
            let Chunk { extent, epochs, .. } = &chunk;
            manifest.push(*extent, epochs);
            (after.end, after.bytes) = (extent.end, after.bytes + extent.bytes);
            after.max_timestamp = after.max_timestamp.max(extent.max_timestamp);
            after.last_epoch = epochs.last().map_or(after.last_epoch, |it| it.epoch);
            producers.extend(chunk.producers);
        }
        if after.end == before.end {
            return Err(Failure::Passing);
        }
        manifest.add_producers(producers, &self.producers(backlog).await?, after.end);
        after.manifest = Some(self.write_manifest(backlog, manifest).await?);
        Ok(HeadChange::Extend(after))
    }

    /// Uploads all objects of a replacement. The pages with its sources are written anew.
    async fn write_replacement(
        &self,
        backlog: &Backlog,
        mut new: Rewritten,
    ) -> Result<Head, Failure> {
        let (head, partition) = (backlog.head, backlog.partition);
        new.chunk.extent.index.id = self.new_key(backlog, Kind::Chunk)?.id;
        let (mut manifest, extent) = (self.manifest(backlog, &head).await?, new.chunk.extent);
        manifest.trim(head.start);
        let pages = Extent::overlapping(&manifest.pages, &extent);
        let is_newest = !Extent::overlapping(&manifest.chunks, &extent).is_empty();
        let chunks = self
            .cache
            .chunks_of(partition, &manifest.pages[pages.clone()]);
        let mut chunks = self.patiently(chunks).await?;
        if is_newest {
            chunks.append(&mut manifest.chunks);
        }
        chunks.retain(|it| head.start.is_before(it.end));
        let old = Vec::from_iter(chunks.splice(Extent::overlapping(&chunks, &extent), [extent]));
        if old.is_empty() || old != Extent::from_offset(&new.sources, head.start) {
            return Err(Failure::Passing);
        }
        self.write_chunk(backlog, &new.chunk).await?;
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

    /// Builds one chunk after the other, while the earlier ones are being uploaded. Returns them without
    /// their bytes.
    async fn write_chunks(
        &self,
        backlog: &Backlog,
        before: Before,
        chunk_bytes: u64,
        amount: Amount,
    ) -> Result<Vec<Chunk>, Failure> {
        let next = move |(count, before, bytes_left): (usize, Before, u64)| async move {
            let is_due = match amount {
                Amount::FullChunks => count < CHUNKS_MAX && bytes_left >= chunk_bytes,
                Amount::SomeChunks => count < CHUNKS_MAX,
                Amount::All => true,
            };
            if !is_due || !before.end.is_before(backlog.stable_end) {
                return Ok(None);
            }
            // The size of the backlog is an estimate.
            let bytes = match backlog.has_uncounted_pointers {
                true => chunk_bytes,
                false => chunk_bytes.min(2 * bytes_left + READ_BYTES as u64),
            } as usize;
            let (chunk, memory) = match (self.build(backlog, before, bytes).await, amount) {
                (Err(Failure::Passing), Amount::All) => return Err(Failure::Passing),
                // The earlier chunks are committed. Otherwise each try would leave them behind once more.
                (Err(_), _) if count > 0 => return Ok(None),
                (built, _) => built?,
            };
            let before = Before {
                end: chunk.extent.end.position(),
                epoch: chunk.epochs.last().map(|it| it.epoch),
                newest: before.newest,
            };
            let rest = (
                count + 1,
                before,
                bytes_left.saturating_sub(chunk.extent.bytes),
            );
            Ok(Some(((chunk, memory), rest)))
        };
        let put = move |(mut chunk, memory): (Chunk, OwnedSemaphorePermit)| async move {
            self.write_chunk(backlog, &chunk).await?;
            drop((std::mem::take(&mut chunk.bytes), memory));
            Ok(chunk)
        };
        let chunks = stream::try_unfold((0, before, backlog.stable_bytes), next);
        let uploads: BoxFuture<'_, _> =
            Box::pin(chunks.map_ok(put).try_buffered(CHUNKS_MAX).try_collect());
        uploads.await
    }

    async fn build(
        &self,
        backlog: &Backlog,
        before: Before,
        bytes_max: usize,
    ) -> Result<(Chunk, OwnedSemaphorePermit), Failure> {
        let memory = self.memory.clone();
        let memory = memory
            .acquire_many_owned(bytes_max.min(MEMORY_BYTES) as u32)
            .await;
        let memory = memory.expect("nobody closes the semaphore");
        let mut builder = self.builder(before.end, bytes_max).after(before.epoch);
        while builder.record_bytes() < bytes_max && builder.end() < backlog.stable_end {
            let room = (bytes_max - builder.record_bytes()).min(READ_BYTES);
            let offset = builder.end().position();
            let read = match self.read(backlog.led(), offset, room).await {
                Err(Failure::Lasting(_))
                    if backlog.skipped.iter().any(|it| it.contains(&offset)) =>
                {
                    self.without_records(backlog, offset).await?
                }
                // The operator learns of further lost pointers only when those before them are merged.
                Err(Failure::Lasting(_)) if offset > before.end && !backlog.skipped.is_empty() => {
                    break;
                }
                read => read?,
            };
            (builder.add(&read.chunks, &read.aborted))
                .map_err(|why| Failure::Lasting(why.into()))?;
            self.await_throttle(read.bytes).await;
        }
        let id = self.new_key(backlog, Kind::Chunk)?.id;
        let chunk = builder.finish(id, self.env.clock().wall().max(before.newest));
        Ok((chunk.ok_or(Failure::Passing)?, memory))
    }

    /// The batch of a pointer whose object is lost. It keeps its offsets and its producer.
    async fn without_records(
        &self,
        backlog: &Backlog,
        offset: Offset,
    ) -> Result<crate::Batches, Failure> {
        let read = self.read_pointers(backlog.led(), offset, 1).await?;
        let batch = Batch::parse(&read.chunks.concat().into()).ok();
        let pointer = batch.and_then(|it| Pointer::decode(it.bytes()));
        let batch = emptied(&pointer.ok_or(Failure::Passing)?.header);
        sometimes!(Rare: "a merge skips a pointer whose object is lost");
        Ok(crate::Batches {
            bytes: batch.len(),
            chunks: vec![batch],
            aborted: Vec::new(),
        })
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
}
