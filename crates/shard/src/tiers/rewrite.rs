//! Compacts the chunks of the partitions that a node leads, and merges small chunks. A node runs one such
//! pass at a time, beside those of its local logs, which must not wait for the bucket.
//!
//! A pass reads the keys of the dirty chunks. Then it rewrites all chunks, the oldest first, and commits each
//! new one before it goes on. So a tombstone never goes before the values that it has deleted. Each commit is a
//! job of the schedule, so uploads go on between them.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{Clock, Either, Entropy, Env, Spawner, race};
use flow::rate::Throttle;
use flow::wait::{pause, until};
use futures_util::stream::{self, BoxStream, StreamExt};
use metadata::Image;
use metadata::bucket::Head;
use rand_core::Rng;
use records::Batches;
use storage::upkeep::compaction::{CompactionOrder, Dirt, Filter};
use tier::format::{Block, Extent, Footer};
use tier::rewrite::{Draft, Limits};
use tier::{Part, TierError};
use types::{Mono, Offset, TopicPartition, sometimes};

use super::replica::Backlog;
use super::schedule::{Scheduler, survey};
use super::upload::{Failure, Uploader};
use crate::maintain::compaction::{settings, without_jumps};

/// So many blocks are downloaded at the same time.
const BLOCKS_AHEAD: usize = 4;
const BACKOFF_MS_MIN: i64 = 100;
/// How long a partition waits after a pass has met a missing or damaged object.
const REST_MS: i64 = 30_000;

pub(super) struct Rewriter<'a, E: Env> {
    pub uploader: &'a Uploader<'a, E>,
    pub scheduler: &'a Scheduler,
    pub decompressed_bytes_max: usize,
    pub throttle: Throttle,
}

/// Why a partition needs no look.
enum Rest {
    /// Nothing is left to do with this version of its head.
    Done(i64),
    Until(Mono),
}

/// What a pass moves to another thread, and back.
type Work = Box<(Draft, Option<Filter>)>;

impl<E: Env> Rewriter<'_, E> {
    /// Runs until the task is aborted.
    pub async fn run(&self) {
        let (env, mut rests) = (self.uploader.env, BTreeMap::new());
        loop {
            let (mut has_worked, mut before) = (false, std::mem::take(&mut rests));
            let has_tiers = self.image().spaces().is_some();
            let backlogs = match has_tiers {
                true => survey(self.uploader).await,
                false => Vec::new(),
            };
            for backlog in backlogs.iter().filter(|it| it.uploads()) {
                // Earlier passes can have taken long.
                let Some(head) = backlog.head_in(&self.image()) else {
                    continue;
                };
                let rest = match before.remove(&backlog.partition) {
                    Some(Rest::Done(version))
                        if version == head.version && !is_dirty(backlog, &head) =>
                    {
                        Some(Rest::Done(version))
                    }
                    Some(Rest::Until(at)) if env.clock().mono() < at => Some(Rest::Until(at)),
                    _ => self.look_at(backlog, head, &mut has_worked).await,
                };
                rests.extend(rest.map(|it| (backlog.partition, it)));
            }
            let backoff_ms = self.image().broker_config().log_cleaner.backoff_ms;
            pause(
                env,
                if has_worked { 0 } else { backoff_ms }.max(BACKOFF_MS_MIN),
            )
            .await;
        }
    }

    async fn look_at(&self, backlog: &Backlog, head: Head, has_worked: &mut bool) -> Option<Rest> {
        let is_over = |image: &Image| backlog.head_in(image).is_none();
        let pass = Box::pin(self.pass(backlog, head));
        let Either::Second(result) = race(self.uploader.heads.until(is_over), pass).await else {
            return None;
        };
        *has_worked |= matches!(result, Ok(true));
        let image = self.image();
        match result {
            Ok(false) => Some(Rest::Done(head.version)),
            // Otherwise a sweep can have deleted the object.
            Err(Failure::Lasting(why)) if backlog.head_in(&image)?.start == head.start => {
                let (id, now) = (backlog.partition, self.uploader.env.clock().mono());
                let topic = image.topic_by_id(id.topic_id).map(|it| &*it.name);
                tracing::warn!(
                    event = "compaction_failed",
                    topic,
                    partition = id.partition.0,
                    "the records in the bucket cannot be compacted or merged: {why}"
                );
                Some(Rest::Until(now.after_ms(REST_MS)))
            }
            _ => None,
        }
    }

    /// Returns whether there was something to do.
    async fn pass(&self, backlog: &Backlog, head: Head) -> Result<bool, Failure> {
        if !head.has_records() {
            return Ok(false);
        }
        let (cache, id) = (self.uploader.cache, backlog.partition);
        let cleaner = self.image().broker_config().log_cleaner;
        let compaction =
            settings(&backlog.config).filter(|_| cleaner.enable && is_dirty(backlog, &head));
        if let Some(config) = compaction {
            let chunks = self.uploader.patiently(cache.chunks(id, &head)).await?;
            let (config, now) =
                without_jumps(self.uploader.env, &self.uploader.shards.logs, config);
            let dirt = Dirt::find(chunks.iter(), dirty_start(&head), head.end, now, &config);
            if dirt.is_due(&config) {
                let stream = id.partition.0 as u64;
                let mut random = self.uploader.env.entropy().stream("compaction", stream);
                let order = CompactionOrder {
                    config,
                    now,
                    stable: head.end,
                    // A replica that returns gets the history of the bucket.
                    is_fully_replicated: true,
                    producers: self.uploader.producers(backlog).await?,
                    key_bytes_max: match self
                        .uploader
                        .env
                        .buggify("compaction has no memory for keys")
                    {
                        true => 0,
                        false => cleaner.dedupe_buffer_size / cleaner.threads.max(1),
                    },
                    key_load: cleaner.io_buffer_load_factor.get(),
                    secret: [random.next_u64(), random.next_u64()],
                    piece_bytes: 0,
                    unpacked_max: self.decompressed_bytes_max,
                };
                self.compact(backlog, &chunks, &dirt, &order).await?;
                return Ok(true);
            }
        }
        let manifest = self.uploader.manifest(backlog, &head).await?;
        let newest = Extent::from_offset(&manifest.chunks, head.start);
        let Some(small) = self.limits(backlog).small_chunks(newest, head.compacted) else {
            return Ok(false);
        };
        let has_merged = self.rewrite(backlog, small, None).await?;
        sometimes!(Uncommon: "small chunks are merged" if has_merged);
        Ok(has_merged)
    }

    async fn compact(
        &self,
        backlog: &Backlog,
        chunks: &[Extent],
        dirt: &Dirt,
        order: &CompactionOrder,
    ) -> Result<(), Failure> {
        let (id, from) = (backlog.partition, dirt.from);
        let chunks = &chunks[..chunks.partition_point(|it| it.end <= dirt.end)];
        let dirty = Extent::from_offset(chunks, from);
        let mut filter = Box::new(Filter::new(order, from, dirt.end));
        for chunk in dirty {
            let footer = self.read(Part::footer(id, chunk), Footer::decode).await?;
            filter.set_aborted(&footer.aborted);
            let mut blocks = self.blocks(id, chunk, &footer, from);
            while let Some(block) = blocks.next().await.transpose()? {
                let add_keys = move || {
                    let batches = Batches::new(block.bytes().clone()).map_while(Result::ok);
                    batches.for_each(|it| filter.add_keys(&it, from));
                    filter
                };
                filter = self
                    .uploader
                    .env
                    .spawner()
                    .offload("compaction", add_keys)
                    .await;
            }
            if !filter.finish_keys(chunk.end) {
                break;
            }
        }
        let mapped = filter.mapped();
        let covered = &chunks[..chunks.partition_point(|it| it.from < mapped)];
        self.rewrite(backlog, covered, Some(*filter)).await?;
        sometimes!(Uncommon: "the chunks of a partition are compacted");
        let image = self.image();
        let topic = image.topic_by_id(id.topic_id).map(|it| &*it.name);
        tracing::info!(
            topic,
            partition = id.partition.0,
            upto = mapped.0,
            "compacted the records in the bucket"
        );
        Ok(())
    }

    /// Returns whether it has replaced a chunk.
    async fn rewrite(
        &self,
        backlog: &Backlog,
        mut chunks: &[Extent],
        mut filter: Option<Filter>,
    ) -> Result<bool, Failure> {
        let mut has_replaced = false;
        let (id, limits) = (backlog.partition, self.limits(backlog));
        let mapped = filter.as_ref().map_or(Offset(0), Filter::mapped);
        let head = backlog.head_in(&self.image()).ok_or(Failure::Passing)?;
        let epochs = self.uploader.manifest(backlog, &head).await?.epochs;
        let damaged = |why: &str| Failure::Lasting(why.into());
        while let Some(first) = chunks.first() {
            let bytes = limits.bytes.min(chunks.iter().map(|it| it.bytes).sum());
            let builder = (self
                .uploader
                .builder(first.from, bytes.max(first.bytes) as usize))
            .after(epochs.epoch_at(first.from.plus(-1)));
            let mut work: Work = Box::new((Draft::new(builder), filter));
            while let [chunk, rest @ ..] = chunks
                && work.0.has_room(chunk, &limits)
            {
                let footer = self.read(Part::footer(id, chunk), Footer::decode).await?;
                if !work.0.is_continued_by(chunk, &footer) {
                    break;
                }
                (work, chunks) = (self.add(id, chunk, &footer, work).await?, rest);
            }
            let finish = move || (work.0.finish(), work.1);
            let (new, rest) = self
                .uploader
                .env
                .spawner()
                .offload("compaction", finish)
                .await;
            let new = new.map_err(damaged)?;
            filter = rest;
            // The last change moves the compacted offset.
            if !new.is_unchanged || (chunks.is_empty() && filter.is_some()) {
                let compacted = mapped.min(new.chunk.extent.end.position());
                self.uploader.await_throttle(new.chunk.bytes.len()).await;
                self.scheduler.replace(id, new, compacted).await?;
                has_replaced = true;
            }
        }
        Ok(has_replaced)
    }

    async fn add(
        &self,
        id: TopicPartition,
        chunk: &Extent,
        footer: &Footer,
        mut work: Work,
    ) -> Result<Work, Failure> {
        work.0.begin(*chunk, footer);
        if let Some(filter) = &mut work.1 {
            filter.set_aborted(&footer.aborted);
        }
        let mut blocks = self.blocks(id, chunk, footer, chunk.from);
        while let Some(block) = blocks.next().await.transpose()? {
            let add = move || {
                let (draft, filter) = &mut *work;
                draft.add(&block, filter.as_mut()).map(|()| work)
            };
            let added = self.uploader.env.spawner().offload("compaction", add).await;
            work = added.map_err(|why| Failure::Lasting(why.into()))?;
        }
        Ok(work)
    }

    fn blocks(
        &self,
        id: TopicPartition,
        chunk: &Extent,
        footer: &Footer,
        from: Offset,
    ) -> BoxStream<'_, Result<Block, TierError>> {
        let reads = (footer.blocks_from(from).iter())
            .map(|it| self.read(Part::block(id, chunk, it), Block::decode));
        stream::iter(Vec::from_iter(reads))
            .buffered(BLOCKS_AHEAD)
            .boxed()
    }

    /// Passes the cache by, so that consumers keep their blocks. If the store fails, the next partition has its turn.
    async fn read<T>(&self, part: Part, decode: fn(Bytes) -> Option<T>) -> Result<T, TierError> {
        let env = self.uploader.env;
        while let Some(opens) = self.throttle.closed_until(env.clock().mono()) {
            until(env, Some(opens)).await;
        }
        let rate = self
            .image()
            .broker_config()
            .log_cleaner
            .io_max_bytes_per_second;
        // The conversion saturates, so a rate of 1e308 means no limit.
        (self.throttle).charge(env.clock().mono(), part.bytes(), rate.get() as u64);
        let cache = self.uploader.cache;
        let read = cache.bucket.read(part, decode).await;
        read.inspect_err(|error| _ = cache.report(part, error))
    }

    fn limits(&self, backlog: &Backlog) -> Limits {
        let (config, image) = (&backlog.config, self.image());
        let retention_ms = config.retention_ms.filter(|_| config.deletes());
        let retention_bytes = config.retention_bytes.filter(|_| config.deletes());
        // A merge delays the deletion of a record by at most a quarter of its retention.
        Limits {
            bytes: (image.broker_config().objects.chunk_bytes.cast_unsigned())
                .min(config.segment_bytes.cast_unsigned().into())
                .min(retention_bytes.map_or(u64::MAX, |it| it / 4)),
            span_ms: retention_ms.map_or(i64::MAX, |it| config.segment_ms.min(it / 4)),
        }
    }

    fn image(&self) -> std::sync::Arc<Image> {
        self.uploader.shards.replication.image()
    }
}

fn is_dirty(backlog: &Backlog, head: &Head) -> bool {
    backlog.config.compacts() && dirty_start(head).is_before(head.end)
}

fn dirty_start(head: &Head) -> Offset {
    head.start.max(head.compacted)
}
