//! The inputs of a replica.

use types::{BrokerId, LeaderEpoch, LogPosition, NextOffset, Offset, PartitionEpoch, ProducerId};

use crate::batch::{Acks, BatchMeta, Origin};
use crate::follower::{FetchPosition, LeaderAnswer};
use crate::isr::Follower;
use crate::pack::packed;
use crate::producer_entry::AgeMark;
use crate::replica::Durability;

/// Identifies the state of the log for which a disk operation was started. The replica ignores
/// completions with another value, because they concern records that were truncated, or a log that
/// was reopened since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fence(pub u64);

packed! {
    /// An input of a replica.
    ///
    /// A `token` identifies somebody who waits for an answer. It must be unique.
    ///
    /// A flight recording names an input by its place in this list, so add a new one at the end. After any other
    /// change, raise [`FORMAT`](crate::pack::FORMAT).
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    #[non_exhaustive]
    pub enum Input {
        /// The controller made this replica the leader, or changed the ISR. Older updates (by leader
        /// epoch, then partition epoch) are ignored.
        BecomeLeader {
            leader_epoch: LeaderEpoch,
            partition_epoch: PartitionEpoch,
            isr: Vec<BrokerId>,
            replicas: Vec<BrokerId>,
            /// The replicas that a reassignment is adding.
            adding: Vec<BrokerId>,
            /// The ELR and the last known ELR.
            eligible: Vec<BrokerId>,
        },
        BecomeFollower {
            leader: BrokerId,
            leader_epoch: LeaderEpoch,
            partition_epoch: PartitionEpoch,
        },
        /// The controller refused [`Effect::ChangeIsr`](crate::Effect::ChangeIsr), or did not answer.
        IsrChangeFailed { partition_epoch: PartitionEpoch },
        /// Propose an ISR without the followers that lag. Send this about once a second.
        CheckFollowers {
            /// The log end `replica.lag.time.max.ms` ago. `None` if the leader epoch is younger.
            required: Option<NextOffset>,
        },
        /// The replica is removed, or the broker stops. No more requests are accepted.
        Stop,
        /// Append a validated batch.
        Append {
            token: u64,
            batch: BatchMeta,
            acks: Acks,
            origin: Origin,
            /// If the log end and leader epoch differ from these, the batch is refused. For decisions
            /// that depend on the log.
            expected: Option<LogPosition>,
        },
        /// The last [`Effect::Append`](crate::Effect::Append) has failed. Send this directly after the
        /// step that returned the effect.
        AppendFailed {
            token: u64,
            /// The error for the answer.
            error: types::ErrorCode,
        },
        /// Everything below `upto` is written to the operating system.
        Written {
            /// From the effect.
            fence: Fence,
            upto: NextOffset,
        },
        /// Everything below `upto` is synced.
        Synced {
            /// From the effect.
            fence: Fence,
            upto: NextOffset,
        },
        /// A write or sync has failed. The log must be reopened.
        IoFailed {
            /// From the effect.
            fence: Fence,
            reason: String,
        },
        /// Delete the records before an offset.
        DeleteRecords {
            token: u64,
            /// The new log start offset. -1 means the high watermark.
            before: Offset,
        },
        /// The log start offset has changed and is synced, because of
        /// [`Effect::MoveLogStart`](crate::Effect::MoveLogStart) or retention.
        LogStartMoved {
            /// From the effect, or the current one.
            fence: Fence,
            to: Offset,
        },
        /// The settings of the topic have changed.
        ConfigChanged {
            durability: Durability,
            min_insync_replicas: i32,
        },
        /// A follower has fetched. This shows how much of the log it has.
        FollowerFetched {
            follower: Follower,
            at: FetchPosition,
        },
        /// The leader has answered a fetch of this replica.
        LeaderAnswered {
            asked: FetchPosition,
            answer: LeaderAnswer,
        },
        /// Append a batch from the leader's answer.
        Replicate {
            /// The leader epoch of the fetch, and the end of the batch before (or the fetch offset).
            at: LogPosition,
            /// The epoch in which the batch was written.
            leader_epoch: LeaderEpoch,
            base_offset: Offset,
            batch: BatchMeta,
        },
        /// The request with this token has timed out.
        TimedOut { token: u64 },
        /// One step of the search for producers that have been idle for `after_ms`.
        ExpireProducers {
            from: ProducerId,
            after_ms: i64,
            /// A mark that is at least so old. It can be from before the log was opened.
            old: Option<AgeMark>,
        },
        /// This is the last batch, and it is before the leader's [`expired_end`](crate::Replica::expired_end).
        CopiedExpired { batch: BatchMeta },
        /// This is the [`expired_end`](crate::Replica::expired_end) of the leader, or the one that the log has stored.
        ExpiredBefore { end: NextOffset },
        /// The log starts after damaged records that end here. Markers may have been among them.
        DamageDeleted { end: NextOffset },
    }
}
