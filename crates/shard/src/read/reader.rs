//! The one way from a plan to its records.
//!
//! Handlers do not know where records are stored. The reader decides how many files it reads at once,
//! what it reads ahead, and which partitions of a fetch wait for the next one. `fetch` has its part for
//! the many plans of a fetch.

use std::net::IpAddr;
use std::sync::Arc;

use env::{Clock, Env};
use flow::permit::FairSemaphore;
use flow::slice::TimeSlice;
use flow::wait::{pause, rare_pause, within};
use futures_util::future::join_all;
use partition::Fence;
use records::Batch;
use storage::error::ReadError;
use storage::read::ReadResult;
use storage::{ReadAhead, Yield};
use tokio::sync::oneshot;
use types::{ErrorCode, LeaderEpoch, Mono, Offset, TimestampMs, TopicPartition, sometimes};

use super::plan::read_error;
use super::planned::Source;
use crate::{Batches, EpochAnswer, OffsetFound, PlannedRead, Read, ShardMessage, Shards};

/// How long unused read-ahead data stays in memory, at least.
const IDLE_MS: i64 = 5_000;
/// How long a question about an old leader epoch waits for the bucket.
const MANIFEST_PATIENCE_MS: i64 = 1_000;

pub struct ReaderConfig {
    /// The memory for records that consumers will ask for next.
    pub ahead_bytes: usize,
    /// How much is read ahead at once.
    pub piece_bytes: u32,
    /// One permit for each huge batch that may be decompressed.
    pub huge_batches: Arc<FairSemaphore>,
}

/// Runs the reads that the shards of a node have planned.
pub struct Reader<E: Env> {
    pub(crate) env: E,
    pub(crate) shards: Arc<Shards<E::Disk>>,
    pub(super) read_ahead: ReadAhead<E::Disk>,
    pub(super) config: ReaderConfig,
}

/// What the caller will read next.
#[derive(Clone, Copy)]
pub enum ReadPattern {
    /// Nothing that follows. The read leaves alone what was read ahead for others.
    Once,
    /// The records that follow, so the reader starts to read them.
    Sequential,
    /// Many other partitions. The read uses what was read ahead, but starts no more of that.
    AmongMany,
}

/// The result of a lookup. As in ListOffsets, -1 stands for a value that is not known.
pub struct FoundOffset {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub leader_epoch: LeaderEpoch,
}

impl<E: Env> Reader<E> {
    pub fn new(env: E, shards: Arc<Shards<E::Disk>>, config: ReaderConfig) -> Reader<E> {
        Reader {
            env,
            shards,
            read_ahead: ReadAhead::new(config.ahead_bytes, config.piece_bytes),
            config,
        }
    }

    /// Runs one plan.
    pub async fn read(&self, mut plan: PlannedRead<E::Disk>, pattern: ReadPattern) -> Read {
        let (local, is_checked) = loop {
            match plan.source {
                Source::Log(local) => break (local, true),
                Source::Unchecked(local) => break (local, false),
                Source::Pointers(..) | Source::Chunks(..) => {
                    match Box::pin(self.resolve_alone(plan)).await {
                        Ok(resolved) => plan = resolved,
                        Err(nothing) => return nothing,
                    }
                }
            }
        };
        let records = match pattern {
            ReadPattern::Once => local.run().await,
            ReadPattern::Sequential => local.run_ahead(&self.read_ahead).await,
            ReadPattern::AmongMany => local.run_among_many(&self.read_ahead).await,
        };
        let has_pointer = |it: &ReadResult| it.headers().any(|it| it.attributes.is_pointer());
        if !is_checked && records.as_ref().is_ok_and(has_pointer) {
            sometimes!(Uncommon: "a read finds the pointers of an earlier process");
            let found = ShardMessage::FoundPointers(plan.partition);
            // A shard stops only when the node stops.
            let _ = Box::pin(self.shards.queue_of(&plan.partition).send(found)).await;
            return Read::Deferred;
        }
        let read = match (records, plan.aborted) {
            // Without the list, the reader would take aborted records for committed ones.
            (Ok(records), Some(aborted)) => aborted.run(&records).await.map(|it| (records, it)),
            (records, _) => records.map(|it| (it, Vec::new())),
        };
        match read {
            Ok((records, aborted)) => Read::Batches(Batches {
                chunks: records.chunks,
                bytes: records.bytes,
                aborted,
            }),
            Err(error) => self.after_error(plan.partition, plan.fence, error).await,
        }
    }

    /// A read whose segment is gone has no error, unless the partition has stopped serving, too.
    pub(crate) async fn after_error(
        &self,
        id: TopicPartition,
        fence: Fence,
        error: ReadError,
    ) -> Read {
        if !matches!(error, ReadError::Replaced | ReadError::Gone) {
            return Read::Failed(self.report(id, fence, error).await);
        }
        let (reply, answer) = oneshot::channel();
        // A shard stops only when the node stops.
        let _ = Box::pin(
            self.shards
                .queue_of(&id)
                .send(ShardMessage::IsOnline(id, reply)),
        )
        .await;
        let online = answer
            .await
            .unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER));
        online.map_or_else(Read::Failed, |()| Read::Deferred)
    }

    /// Completes the answer of a shard to a query for an offset. A lookup by time reads segments, and
    /// returns `None` if no record is late enough.
    pub async fn find_offset(
        &self,
        found: OffsetFound<E::Disk>,
        client: IpAddr,
    ) -> Result<Option<FoundOffset>, ErrorCode> {
        let (search, tiered) = match found {
            OffsetFound::Error(error) => return Err(error),
            OffsetFound::Known {
                offset,
                timestamp,
                leader_epoch,
            } => {
                return Ok(Some(FoundOffset {
                    offset: Offset(offset),
                    timestamp: TimestampMs(timestamp),
                    leader_epoch,
                }));
            }
            OffsetFound::Search(search) => (search, None),
            OffsetFound::Tiered(search, tiered) => (search, Some(tiered)),
        };
        let timeout_ms =
            (self.shards.replication.image().broker_config().objects).search_timeout_ms;
        let mut slice = SearchSlice {
            time: self.time_slice(client),
            reader: self,
            merged_end: tiered.as_ref().map_or(Offset(0), |it| it.offsets.end),
            deadline: self.env.clock().mono().after_ms(timeout_ms),
            result: Ok(()),
        };
        let mut found = search
            .run(&mut slice)
            .await
            .map_err(|error| read_error(&error))?;
        slice.result?;
        if let Some(tiered) = tiered {
            let searched = within(
                &self.env,
                timeout_ms,
                Box::pin(tiered.run(found, &mut slice)),
            )
            .await;
            // The cache has reported the object.
            found = (searched.ok_or(ErrorCode::REQUEST_TIMED_OUT)?)
                .map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)?;
        }
        Ok(found.map(|it| FoundOffset {
            offset: it.offset,
            timestamp: it.timestamp,
            leader_epoch: it.leader_epoch,
        }))
    }

    /// Completes the answers of the shards about the ends of epochs, with what the bucket knows. If that
    /// does not answer soon, the start of the local log stands in for an earlier end. A consumer of new
    /// records must not wait for the bucket, and no offset that it can have is after that start.
    pub async fn find_epoch_ends(&self, answers: Vec<&mut EpochAnswer>) {
        let Some(tiers) = &self.shards.tiers else {
            return;
        };
        let lookups = answers
            .into_iter()
            .filter(|it| it.manifest.is_some())
            .map(|answer| async {
                let part = answer.manifest?;
                let epochs = &tiers
                    .cache
                    .wait(|it| tiers.cache.manifest(part, it))
                    .await
                    .ok()?
                    .epochs;
                let asked = answer.leader_epoch.min(epochs.latest()?.epoch);
                let end = epochs.end_offset_for(asked, answer.end_offset)?;
                (answer.leader_epoch, answer.end_offset) = (end.epoch, end.end);
                Some(())
            });
        let lookups = Vec::from_iter(lookups);
        if !lookups.is_empty() {
            within(&self.env, MANIFEST_PATIENCE_MS, join_all(lookups)).await;
        }
    }

    /// Frees unused read-ahead data from time to time. It never returns.
    pub async fn forget_idle(self: Arc<Self>) {
        loop {
            pause(&self.env, IDLE_MS).await;
            self.read_ahead.forget_idle();
        }
    }

    pub(super) fn time_slice(&self, client: IpAddr) -> TimeSlice<'_, E> {
        TimeSlice::new(&self.env, &self.config.huge_batches, client)
    }

    async fn report(&self, id: TopicPartition, fence: Fence, error: ReadError) -> ErrorCode {
        let topic = (self.shards.replication.image().topic_by_id(id.topic_id))
            .map(|it| it.name.to_string());
        tracing::error!(event = "read_failed", topic, partition = id.partition.0, %error, "a read failed");
        let code = read_error(&error);
        rare_pause(&self.env, "failed read is reported late", 50).await;
        let failed = ShardMessage::ReadFailed(id, fence, error);
        // A shard stops only when the node stops.
        let _ = self.shards.queue_of(&id).send(failed).await;
        code
    }
}

/// Lets a lookup by time share its thread, and follow pointers.
struct SearchSlice<'a, E: Env> {
    time: TimeSlice<'a, E>,
    reader: &'a Reader<E>,
    /// The search of the chunks covers the pointers before it.
    merged_end: Offset,
    deadline: Mono,
    /// After an error, the lookup has left out pointers.
    result: Result<(), ErrorCode>,
}

impl<E: Env> Yield for SearchSlice<'_, E> {
    fn yield_if_due(&mut self) -> impl Future<Output = ()> + Send {
        self.time.yield_if_due()
    }

    async fn resolve(&mut self, pointer: Batch) -> Option<Batch> {
        if self.result.is_err() || pointer.header().last_offset() < self.merged_end {
            return None;
        }
        let batch = Box::pin(self.reader.batch_of(&pointer, self.deadline)).await;
        batch.map_err(|error| self.result = Err(error)).ok()
    }

    fn run_codec<T: Send + 'static>(
        &mut self,
        bytes_max: usize,
        step: impl Fn(usize) -> T + Clone + Send + 'static,
        needs_more: fn(&T) -> bool,
    ) -> impl Future<Output = T> + Send {
        self.time.run_codec(bytes_max, step, needs_more)
    }
}
