//! What the jobs of the uploader read from the log of a partition that this node leads.

use std::ops::Range;
use std::sync::Weak;

use env::Env;
use partition::ProducerState;
use protocol::Str;
use tokio::sync::oneshot;
use types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

use super::heads::Deletion;
use super::replica::{Backlog, UPLOAD_ISOLATION};
use super::upload::{Failure, Uploader};
use crate::DeleteRecords;
use crate::{
    Batches, Budget, Fetch, FetchPartition, Isolation, PlannedRead, Read, ReadPattern, Requester,
    ShardMessage, Unsynced,
};

pub(super) const READ_BYTES: usize = 1 << 20;

/// A partition, and the leader epoch in which this node reads it.
pub(super) type Led = (TopicPartition, LeaderEpoch);

impl Backlog {
    pub(super) fn led(&self) -> Led {
        (self.partition, self.leader_epoch)
    }
}

impl<E: Env> Uploader<'_, E> {
    /// Reads at least one batch, as a consumer of committed records does.
    pub(super) async fn read(
        &self,
        led: Led,
        offset: Offset,
        bytes: usize,
    ) -> Result<Batches, Failure> {
        let plan = self.plan(led, offset, bytes, UPLOAD_ISOLATION).await?;
        judge(
            self.reader.read(plan, ReadPattern::Sequential).await,
            offset,
        )
    }

    /// The same, but pointers stay as the log has them.
    pub(super) async fn read_pointers(
        &self,
        led: Led,
        offset: Offset,
        bytes: usize,
    ) -> Result<Batches, Failure> {
        let plan = self.plan(led, offset, bytes, UPLOAD_ISOLATION).await?;
        judge(
            self.reader
                .read(plan.with_pointers(), ReadPattern::Once)
                .await,
            offset,
        )
    }

    /// Reads the log as it is, up to the high watermark. `None` if it lacks the offset, or cannot be read now.
    pub(super) async fn read_log(&self, led: Led, offset: Offset, bytes: usize) -> Option<Batches> {
        let plan = self.plan(led, offset, bytes, Isolation::Uncommitted).await;
        let plan = plan.ok().filter(|it| it.local().is_some())?.with_pointers();
        judge(self.reader.read(plan, ReadPattern::Once).await, offset).ok()
    }

    async fn plan(
        &self,
        (partition, epoch): Led,
        offset: Offset,
        bytes: usize,
        isolation: Isolation,
    ) -> Result<PlannedRead<E::Disk>, Failure> {
        let fetch = |reply| {
            ShardMessage::Fetch(Fetch {
                requester: Requester::Consumer {
                    isolation,
                    rack: Str::new(),
                },
                counts_as_copied: false,
                unsynced: Unsynced::Ignore,
                budget: Budget::of(bytes),
                partitions: vec![FetchPartition::alone(partition, offset, bytes, Some(epoch))],
                waiter: Weak::new(),
                reply,
            })
        };
        let answer = self.ask(partition, fetch).await.and_then(|mut it| it.pop());
        let answer = answer.ok_or(Failure::Passing)?;
        (answer.plan.map(|it| *it)).ok_or_else(|| failure(answer.error, offset))
    }

    /// Moves the start of the head. A client gets its answer only when the logs have followed, because the
    /// head is gone as soon as tiering is turned off.
    pub(super) async fn delete(&self, deletion: Deletion) {
        let (partition, timeout_ms) = (deletion.partition, deletion.timeout_ms);
        let mut result = self.heads.delete(&deletion).await;
        if let Ok(before) = result
            && !deletion.reply.is_closed()
        {
            let order = |reply| {
                ShardMessage::DeleteFromLogs(DeleteRecords {
                    partition,
                    before,
                    timeout_ms,
                    reply,
                })
            };
            result = match self.ask(partition, order).await {
                Some(Ok(_)) => Ok(before),
                // The high watermark of a new leader can be before the start of the head.
                Some(Err(ErrorCode::OFFSET_OUT_OF_RANGE)) | None => {
                    Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
                }
                Some(Err(error)) => Err(error),
            };
        }
        // The client may have gone.
        let _ = deletion.reply.send(result);
    }

    pub(super) async fn producers(&self, backlog: &Backlog) -> Result<ProducerState, Failure> {
        let id = backlog.partition;
        let states = self
            .ask(id, |reply| ShardMessage::Producers(vec![id], reply))
            .await;
        (states.and_then(|mut it| it.pop()?.1.ok())).ok_or(Failure::Passing)
    }

    /// `None` unless this node leads the partition.
    pub(super) async fn stable_offsets(&self, id: TopicPartition) -> Option<(Led, Range<Offset>)> {
        let (epoch, offsets) = self
            .ask(id, |reply| ShardMessage::StableOffsets(id, reply))
            .await??;
        Some(((id, epoch), offsets))
    }

    /// `None` if the node stops.
    async fn ask<T>(
        &self,
        id: TopicPartition,
        message: impl FnOnce(oneshot::Sender<T>) -> ShardMessage<E::Disk>,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.shards.queue_of(&id).send(message(reply)).await.ok()?;
        answer.await.ok()
    }
}

fn judge(read: Read, offset: Offset) -> Result<Batches, Failure> {
    match read {
        Read::Batches(batches) if batches.bytes > 0 => Ok(batches),
        Read::Failed(error) => Err(failure(error, offset)),
        _ => Err(Failure::Passing),
    }
}

fn failure(error: ErrorCode, offset: Offset) -> Failure {
    match error {
        ErrorCode::CORRUPT_MESSAGE => {
            Failure::Lasting(format!("the leader's log is damaged at offset {offset}"))
        }
        ErrorCode::KAFKA_STORAGE_ERROR => Failure::Lasting(format!(
            "offset {offset} cannot be read, because the disk fails or a shared object is missing or \
             damaged: bring that object back, or run `ottla objects skip`"
        )),
        _ => Failure::Passing,
    }
}
