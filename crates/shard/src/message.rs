//! Messages to a shard.
//!
//! A handler splits a request by shard and merges the answers. If a shard stops, it
//! drops the reply channels. For a read, this means "not the leader any more". For a write, the
//! result is unknown.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use flow::memory::SharedHeld;
use flow::permit::Permits;
use metadata::{PartitionRegistration, TopicConfig};
use partition::{Acks, Appended, Fence, Follower};
use protocol::Str;
use storage::error::ReadError;
use storage::read::Rest;
use storage::read::time_lookup::Search;
use tokio::sync::oneshot;
use types::{
    BrokerId, ErrorCode, LeaderEpoch, NextOffset, Offset, PartitionEpoch, TimestampMs,
    TopicPartition,
};

use super::coordinator::Question;
use crate::partition::recovery::Tally;
use crate::read::planned::PlannedRead;
use crate::task::sample::ReplicaSample;
use crate::write::writer::WriteMarker;
use crate::{Verification, Writer};

pub enum ShardMessage<D: env::Disk> {
    /// This node hosts a partition, or its description has changed.
    Install(Install),
    /// This node does not host the partition any more. Delete its data.
    Delete(TopicPartition),
    /// The settings of the topic have changed.
    Configure(TopicPartition, Arc<TopicConfig>),
    Produce(Vec<Produce>),
    /// A batch for this partition was refused, because its disk is full.
    RefusedForRoom(TopicPartition),
    /// A disk is full, or its logs have preallocated too much.
    MakeRoom,
    /// The retention of this partition waits in [`crate::Holds`], and should look again.
    Retain(TopicPartition),
    /// The answer of a transaction coordinator.
    Verified(Box<Verification>, Result<(), ErrorCode>),
    Markers(Vec<WriteMarker>),
    /// A link appends batches of its source, or looks at the log.
    Copy(Box<crate::CopyOrder>),
    Fetch(Fetch<D>),
    /// The positions of a follower that wants no records.
    FollowerSynced(partition::Follower, Vec<FetchPartition>),
    ListOffsets(Vec<OffsetQuery>, oneshot::Sender<Vec<OffsetAnswer<D>>>),
    /// The end offsets of leader epochs.
    EpochEnds(Vec<EpochQuery>, oneshot::Sender<Vec<EpochAnswer>>),
    /// Advances the starts of logs.
    DeleteRecords(Vec<DeleteRecords>),
    /// The same for the logs of a tiered partition, whose head already has that start.
    DeleteFromLogs(DeleteRecords),
    /// The controller has not confirmed the ISR change of this partition epoch.
    IsrChangeFailed(TopicPartition, PartitionEpoch),
    /// The sizes of the logs.
    Describe(oneshot::Sender<Vec<(TopicPartition, u64)>>),
    /// The state of all replicas, for the monitor.
    Sample(oneshot::Sender<Vec<(TopicPartition, ReplicaSample)>>),
    /// What the leaders of tiered partitions have that the bucket lacks.
    Backlogs(oneshot::Sender<Vec<crate::Backlog>>),
    /// How far the logs of tiered partitions are, for a receipt.
    Standings(oneshot::Sender<Vec<crate::Standing>>),
    /// The leader epoch and the offsets that consumers of committed records can read, if the node leads it.
    StableOffsets(
        TopicPartition,
        oneshot::Sender<Option<(LeaderEpoch, std::ops::Range<Offset>)>>,
    ),
    /// Closes the log and opens it again, because its directory has failed or changes.
    Reopen(TopicPartition),
    /// Starts a new segment if the log has more than so many bytes. Answers whether it has.
    RollAbove(TopicPartition, u64, oneshot::Sender<bool>),
    /// The idempotent producers of partitions.
    Producers(
        Vec<TopicPartition>,
        oneshot::Sender<Vec<(TopicPartition, Result<partition::ProducerState, ErrorCode>)>>,
    ),
    /// A request to the coordinator of this partition.
    Ask(TopicPartition, Box<dyn Question>),
    /// `ottla.client.state.trim.before` has changed.
    Trim,
    ReadFailed(TopicPartition, Fence, ReadError),
    /// Asks for the error of a partition that is closed or offline.
    IsOnline(TopicPartition, oneshot::Sender<Result<(), ErrorCode>>),
    /// A read has met a pointer that an earlier process has appended.
    FoundPointers(TopicPartition),
    /// Returns what recovery found, when all partitions that were installed before are open and
    /// replayed.
    Recovered(oneshot::Sender<Tally>),
    /// Closes all logs, and answers when that is done.
    /// The answer tells whether all records are durable.
    Stop(oneshot::Sender<bool>),
}

/// A partition that this node hosts.
#[derive(Clone, Debug)]
pub struct Install {
    pub partition: TopicPartition,
    pub topic: Str,
    /// Whether an earlier process of this node should have left a log with all committed records.
    pub expects_log: bool,
    /// How many log directories the node has in the image with this registration.
    pub working_dirs: usize,
    pub registration: Arc<PartitionRegistration>,
    pub config: Arc<TopicConfig>,
}

/// Where the result for one partition goes. The receiver may have gone.
pub type Reply<T> = oneshot::Sender<Result<T, ErrorCode>>;

/// The share of a batch in what may wait for the disk of its partition. It is given back when the batch is written.
pub type Credit = Permits;

/// A batch of a produce request.
pub struct Produce {
    pub partition: TopicPartition,
    pub batch: records::Validated,
    /// Set for a transactional batch.
    pub writer: Option<Box<Writer>>,
    /// Who holds the state of the batch's producer. `None` if it has no producer.
    pub client: Option<crate::ledger::Client>,
    pub acks: Acks,
    pub timeout_ms: i32,
    /// The memory of the client's request. It is set when all batches of that are validated.
    pub held: Option<SharedHeld>,
    pub credit: Option<Credit>,
    /// Where the bucket has the batch. The log then gets a pointer.
    pub stored: Option<Box<records::pointer::Location>>,
    pub reply: Reply<Produced>,
}

impl Produce {
    pub fn refuse(self, error: ErrorCode) {
        let _ = self.reply.send(Err(error));
    }
}

pub struct Produced {
    pub appended: Appended,
    pub log_start: Offset,
}

/// Which records a fetch may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    Uncommitted,
    /// Up to the last stable offset.
    Committed,
}

/// The sender of a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Requester {
    Consumer {
        isolation: Isolation,
        /// Empty if the consumer names none.
        rack: Str,
    },
    Follower(Follower),
}

/// How much a fetch may still read.
#[derive(Clone, Copy, Debug, Default)]
pub struct Budget {
    pub bytes: usize,
    /// Whether the next batch may exceed the limits, because it is the first.
    pub min_one: bool,
    /// How many of the bytes are for partitions in which a follower is catching up. With `None`, they do not
    /// even get a first batch.
    pub catch_up: Option<usize>,
    /// Large batches of its other partitions may exceed `bytes` by so much.
    pub overdraft: usize,
}

impl Budget {
    /// So many bytes, or one batch.
    pub fn of(bytes: usize) -> Budget {
        Budget {
            bytes,
            min_one: true,
            ..Budget::default()
        }
    }

    pub fn spend<D: env::Disk>(&mut self, answer: &FetchAnswer<D>) {
        if answer.is_unresolved() {
            // Only the reader learns its size, and whether its records are here yet.
            return;
        }
        let bytes = answer.size_hint();
        self.overdraft = self
            .overdraft
            .saturating_sub(bytes.saturating_sub(self.bytes));
        self.bytes = self.bytes.saturating_sub(bytes);
        if let Some(left) = self.catch_up.as_mut().filter(|_| answer.is_catch_up) {
            *left = left.saturating_sub(answer.record_bytes());
        }
        self.min_one &= !answer.has_records();
    }
}

/// The part of a fetch request for one shard.
pub struct Fetch<D: env::Disk> {
    pub requester: Requester,
    /// Whether the offsets say how far a follower is. False if the request has waited and looks again.
    pub counts_as_copied: bool,
    pub unsynced: Unsynced,
    pub budget: Budget,
    pub partitions: Vec<FetchPartition>,
    /// Notified when one of the partitions has new records. Weak, because the fetch may be answered
    /// before.
    pub waiter: Weak<super::News>,
    pub reply: oneshot::Sender<Vec<FetchAnswer<D>>>,
}

/// What a consumer's fetch does about acknowledged records that are not durable yet.
pub enum Unsynced {
    /// The answer waits for them.
    Wait,
    /// The answer comes at once. If there are such records, a message follows when their wait is over.
    /// Otherwise the sender is dropped.
    Report(oneshot::Sender<()>),
    /// The fetch has waited for them before, or is that of a follower.
    Ignore,
}

#[derive(Clone, Copy, Debug)]
pub struct FetchPartition {
    /// The index in the request.
    pub index: usize,
    /// Its number in the [`super::News`] of the fetch, if it can rest.
    pub number: Option<u64>,
    pub partition: TopicPartition,
    pub offset: Offset,
    pub bytes_max: usize,
    pub current_leader_epoch: Option<LeaderEpoch>,
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// The log start and the high watermark of a follower.
    pub log_start: Offset,
    pub high_watermark: NextOffset,
    /// See [`partition::FetchPosition::held_end`].
    pub held_end: NextOffset,
    /// The log start in the last answer of its session, or -1.
    pub told_log_start: Offset,
}

impl FetchPartition {
    /// The only partition of a read that the node makes itself.
    #[must_use]
    pub fn alone(
        partition: TopicPartition,
        offset: Offset,
        bytes_max: usize,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> FetchPartition {
        FetchPartition {
            index: 0,
            number: None,
            partition,
            offset,
            bytes_max,
            current_leader_epoch,
            last_fetched_epoch: None,
            log_start: Offset(-1),
            told_log_start: Offset(-1),
            held_end: offset.end_before(),
            high_watermark: NextOffset(i64::MAX),
        }
    }
}

pub struct FetchAnswer<D: env::Disk> {
    pub index: usize,
    pub error: ErrorCode,
    pub high_watermark: NextOffset,
    pub last_stable_offset: NextOffset,
    pub log_start: Offset,
    pub diverging: Option<(LeaderEpoch, NextOffset)>,
    pub preferred_replica: Option<BrokerId>,
    /// For a follower that may have to start anew.
    pub producers: Vec<partition::ProducerRow>,
    /// The leader's `expired_end` for a follower, and otherwise 0.
    pub expired_end: NextOffset,
    /// Whether the reader needs this answer at once, even without records.
    pub has_news: bool,
    /// The error does not end the wait of the fetch. Java's consumer would ask again without a pause.
    pub is_lasting_error: bool,
    /// Whether it is for a follower that no producer waits for.
    pub is_catch_up: bool,
    /// Whether the same question would get the same answer until the partition wakes the reader.
    pub may_rest: bool,
    /// There are records, but the first batch may be too large for the budget.
    pub may_not_fit: bool,
    /// Why records are left for the next fetch.
    pub rest: Option<Rest>,
    /// The reader gets to the end, but acknowledged records after it are not durable yet.
    pub lacks_acknowledged: bool,
    /// Its records are being downloaded, so `remote.fetch.max.wait.ms` limits the wait.
    pub awaits_bucket: bool,
    /// The limit of its partition. A first batch can exceed it, unless `is_limit_strict`.
    pub(crate) bytes_max: usize,
    /// An earlier partition from the bucket has turned out to need that right.
    pub(crate) is_limit_strict: bool,
    /// Most partitions of a fetch have none.
    pub plan: Option<Box<PlannedRead<D>>>,
    /// For a throttled follower.
    pub deposit: Option<flow::rate::Deposit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    Earliest,
    EarliestLocal,
    Latest,
    MaxTimestamp,
    LatestTiered,
    EarliestPendingUpload,
    At(TimestampMs),
}

#[derive(Clone, Copy, Debug)]
pub struct OffsetQuery {
    pub index: usize,
    pub partition: TopicPartition,
    pub spec: OffsetSpec,
    pub isolation: Isolation,
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// Whether its request has already waited for acknowledged records to be durable.
    pub has_waited: bool,
    /// Whether a leader that is cut off may answer.
    pub accepts_stale: bool,
}

pub struct OffsetAnswer<D: env::Disk> {
    pub index: usize,
    pub found: OffsetFound<D>,
}

/// An offset, an error, or a search that runs outside the shard.
pub enum OffsetFound<D: env::Disk> {
    Error(ErrorCode),
    Known {
        offset: i64,
        timestamp: i64,
        leader_epoch: LeaderEpoch,
    },
    Search(Search<D>),
    /// A search of the local log, and then of the records before it.
    Tiered(Search<D>, Box<tier::TieredSearch>),
}

#[derive(Clone, Copy, Debug)]
pub struct EpochQuery {
    pub index: usize,
    pub partition: TopicPartition,
    pub current_leader_epoch: Option<LeaderEpoch>,
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug)]
pub struct EpochAnswer {
    pub index: usize,
    pub error: ErrorCode,
    pub leader_epoch: LeaderEpoch,
    pub end_offset: NextOffset,
    /// The epoch is older than the local log, so this manifest may have an earlier end.
    pub(crate) manifest: Option<tier::Part>,
}

pub struct DeleteRecords {
    pub partition: TopicPartition,
    /// -1 for the high watermark.
    pub before: Offset,
    pub timeout_ms: i32,
    /// Gets the low watermark.
    pub reply: Reply<Offset>,
}

impl<D: env::Disk> FetchAnswer<D> {
    /// The bytes that are to be read. Only a large first batch can make it more.
    pub fn size_hint(&self) -> usize {
        self.plan.as_ref().map_or(0, |it| it.size_hint()) + size_of_val(&self.producers[..])
    }

    /// The same without the producers. They come with each empty answer, so they must neither end
    /// a wait nor keep a throttle closed.
    pub fn record_bytes(&self) -> usize {
        self.plan.as_ref().map_or(0, |it| it.size_hint())
    }

    /// The producers as the field `ottla_producers` of a response has them.
    pub fn encoded_producers(&self) -> Bytes {
        storage::format::producer_snapshot::encode(self.producers.iter().copied())
    }

    pub fn lasting_failure(index: usize, error: ErrorCode) -> Self {
        FetchAnswer {
            is_lasting_error: true,
            ..FetchAnswer::failed(index, error)
        }
    }

    /// Whether its plan needs [`Reader::resolve_fetch`](crate::Reader::resolve_fetch).
    pub fn is_unresolved(&self) -> bool {
        self.plan.as_ref().is_some_and(|it| it.needs_bucket())
    }

    pub fn is_urgent(&self) -> bool {
        (!self.error.is_none() && !self.is_lasting_error)
            || self.diverging.is_some()
            || self.has_news
    }

    /// Only records use up the right to a first batch. Producers alone would starve a larger batch.
    pub fn has_records(&self) -> bool {
        self.record_bytes() > 0
    }

    /// What counts for the `min_bytes` of the fetch. As in Kafka, a partition that has more than its
    /// limit counts as that limit, and a reader of an older segment does not wait.
    pub fn bytes_ready(&self) -> usize {
        match self.rest {
            None => self.record_bytes(),
            Some(Rest::BeyondLimit(bytes)) => self.record_bytes().max(bytes),
            Some(Rest::Elsewhere) => usize::MAX,
        }
    }

    pub fn failed(index: usize, error: ErrorCode) -> FetchAnswer<D> {
        FetchAnswer {
            index,
            error,
            high_watermark: NextOffset(-1),
            last_stable_offset: NextOffset(-1),
            log_start: Offset(-1),
            diverging: None,
            preferred_replica: None,
            producers: Vec::new(),
            expired_end: NextOffset(0),
            has_news: false,
            is_lasting_error: false,
            is_catch_up: false,
            may_rest: false,
            may_not_fit: false,
            rest: None,
            lacks_acknowledged: false,
            awaits_bucket: false,
            bytes_max: usize::MAX,
            is_limit_strict: false,
            plan: None,
            deposit: None,
        }
    }
}

impl EpochAnswer {
    pub fn failed(index: usize, error: ErrorCode) -> EpochAnswer {
        EpochAnswer {
            index,
            error,
            leader_epoch: LeaderEpoch::NONE,
            end_offset: NextOffset(-1),
            manifest: None,
        }
    }
}
