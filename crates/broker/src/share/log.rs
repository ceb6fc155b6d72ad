//! Reads a log through its shard, as a consumer's fetch does. Share partitions and links do that.

use std::sync::Weak;

use bytes::Bytes;
use env::Env;
use flow::permit::NO_CLIENT;
use flow::wait::pause;
use protocol::Str;
use shard::{
    Budget, EpochQuery, Fetch, FetchAnswer, FetchPartition, Isolation, News, OffsetQuery,
    OffsetSpec, Read, ReadPattern, Requester, ShardMessage, Unsynced,
};
use share::partition::AbortedTransaction;
use tokio::sync::oneshot;
use types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

use crate::share::services::ShareServices;

/// An error ends a whole share fetch. If it comes each time, the other partitions get so long first.
const LASTING_ERROR_MS: i64 = 100;
/// The size of a read, unless its first batch is larger.
pub(super) const READ_BYTES: usize = 1 << 20;

pub(crate) struct Log<'a, E: Env> {
    pub services: &'a ShareServices<E>,
    pub partition: TopicPartition,
    pub isolation: Isolation,
    /// If it is set, only the leader of this epoch gives records.
    pub leader_epoch: Option<LeaderEpoch>,
}

pub(crate) enum Found {
    Batches(Vec<Bytes>, Vec<AbortedTransaction>),
    /// The offset is deleted. The log starts here.
    LogStart(Offset),
    /// No record has the offset yet, or no bytes were asked for.
    Nothing,
    /// Retention or compaction has replaced the segment during the read, or the shard has other metadata.
    TryAgain,
}

impl<E: Env> Log<'_, E> {
    /// Reads from `offset` on. `news` is notified when the partition has new records.
    pub async fn read(
        &self,
        offset: Offset,
        bytes: usize,
        news: Weak<News>,
        unsynced: Unsynced,
    ) -> Result<Found, ErrorCode> {
        let answer = self.plan(offset, bytes, news, unsynced).await?;
        self.run(offset, answer).await
    }

    /// Reads what the shard has [planned](Log::plan).
    pub async fn run(
        &self,
        offset: Offset,
        answer: FetchAnswer<E::Disk>,
    ) -> Result<Found, ErrorCode> {
        if answer.is_lasting_error {
            pause(&self.services.env, LASTING_ERROR_MS).await;
        }
        match answer.error {
            ErrorCode::NONE => {}
            ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::UNKNOWN_LEADER_EPOCH => {
                return Ok(Found::TryAgain);
            }
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                let start = self.offset_of(OffsetSpec::Earliest).await?;
                let start = start.filter(|start| *start > offset);
                return Ok(start.map_or(Found::Nothing, Found::LogStart));
            }
            error => return Err(self.for_client(error)),
        }
        let Some(plan) = answer.plan else {
            return Ok(Found::Nothing);
        };
        let read = match self
            .services
            .reader
            .read(*plan, ReadPattern::Sequential)
            .await
        {
            Read::Batches(batches) => batches,
            Read::Deferred => return Ok(Found::TryAgain),
            Read::Failed(error) => {
                if error == ErrorCode::KAFKA_STORAGE_ERROR {
                    pause(&self.services.env, LASTING_ERROR_MS).await;
                }
                return Err(self.for_client(error));
            }
        };
        let aborted = read.aborted.iter().map(|it| AbortedTransaction {
            producer_id: it.producer_id,
            offsets: it.first_offset..it.last_offset,
        });
        Ok(match read.bytes {
            0 => Found::Nothing,
            _ => Found::Batches(read.chunks, aborted.collect()),
        })
    }

    /// `None` if no record has such a timestamp.
    pub async fn offset_of(&self, spec: OffsetSpec) -> Result<Option<Offset>, ErrorCode> {
        let searches = match self.services.cluster.image().head(self.partition) {
            Some(_) => &self.services.tiered_searches,
            None => &self.services.searches,
        };
        let _permit = match spec {
            OffsetSpec::At(_) => Some(searches.acquire(NO_CLIENT, 1).await),
            _ => None,
        };
        let query = OffsetQuery {
            index: 0,
            partition: self.partition,
            spec,
            isolation: self.isolation,
            current_leader_epoch: None,
            has_waited: false,
            accepts_stale: false,
        };
        let (reply, answers) = oneshot::channel();
        self.send(ShardMessage::ListOffsets(vec![query], reply))
            .await;
        let found = only(answers).await?.found;
        let found = self.services.reader.find_offset(found, NO_CLIENT).await?;
        Ok(found.map(|it| it.offset))
    }

    /// The last epoch of the log up to `epoch`, and where it ends. `None` if the log has only earlier ones.
    pub async fn epoch_end(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
        let query = EpochQuery {
            index: 0,
            partition: self.partition,
            current_leader_epoch: self.leader_epoch,
            leader_epoch: epoch,
        };
        let (reply, answers) = oneshot::channel();
        self.send(ShardMessage::EpochEnds(vec![query], reply)).await;
        let answer = only(answers).await?;
        let end = answer.end_offset.position();
        match answer.error {
            ErrorCode::NONE => Ok((end.0 >= 0).then_some((answer.leader_epoch, end))),
            // The shard has other metadata.
            ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::UNKNOWN_LEADER_EPOCH => {
                Err(ErrorCode::OFFSET_NOT_AVAILABLE)
            }
            error => Err(error),
        }
    }

    pub async fn plan(
        &self,
        offset: Offset,
        bytes: usize,
        waiter: Weak<News>,
        unsynced: Unsynced,
    ) -> Result<FetchAnswer<E::Disk>, ErrorCode> {
        let (reply, answers) = oneshot::channel();
        let fetch = Fetch {
            requester: Requester::Consumer {
                isolation: self.isolation,
                rack: Str::new(),
            },
            counts_as_copied: false,
            unsynced,
            budget: Budget {
                min_one: bytes > 0,
                ..Budget::of(bytes)
            },
            partitions: vec![FetchPartition::alone(
                self.partition,
                offset,
                bytes,
                self.leader_epoch,
            )],
            waiter,
            reply,
        };
        self.send(ShardMessage::Fetch(fetch)).await;
        only(answers).await
    }

    async fn send(&self, message: ShardMessage<E::Disk>) {
        let shard = self.services.shards.shard_of(&self.partition);
        // If the shard has stopped, the reply channel is dropped with the message.
        let _ = self.services.shards.queues[shard].send(message).await;
    }

    /// Consumers give up after a corrupt message. They should not if another replica will take over.
    fn for_client(&self, error: ErrorCode) -> ErrorCode {
        match error {
            ErrorCode::CORRUPT_MESSAGE if self.services.cluster.has_other_copy(&self.partition) => {
                ErrorCode::KAFKA_STORAGE_ERROR
            }
            error => error,
        }
    }
}

async fn only<T>(answers: oneshot::Receiver<Vec<T>>) -> Result<T, ErrorCode> {
    let answer = answers.await.unwrap_or_default().pop();
    answer.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
}
