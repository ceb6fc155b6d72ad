//! The fields of the types in a flight recording. After a change, raise [`FORMAT`](super::FORMAT).

use types::{
    BrokerId, ErrorCode, LeaderEpoch, LogPosition, Mono, NextOffset, Offset, PartitionEpoch,
    PartitionIndex, ProducerEpoch, ProducerId, Sequence, TimestampMs, TopicPartition, Uuid,
};

use super::packed;
use crate::isr::InSync;
use crate::replica::LastAppend;
use crate::waiting::Until;
use crate::{
    AbortedTransaction, Acks, Appended, BatchMeta, BatchSpan, CompletedTransaction, Control, Cut,
    Durability, Effect, EpochEnd, EpochEntry, Fence, FetchPosition, Follower, IsrChange,
    LeaderAnswer, LeaderOffsets, LogState, Marker, OfflineReason, Origin, Replica, ReplicaConfig,
    Role,
};

packed! { struct BrokerId(number) }
packed! { struct ErrorCode(number) }
packed! { struct Fence(number) }
packed! { struct LeaderEpoch(number) }
packed! { struct Mono(number) }
packed! { struct NextOffset(number) }
packed! { struct Offset(number) }
packed! { struct PartitionEpoch(number) }
packed! { struct PartitionIndex(number) }
packed! { struct ProducerEpoch(number) }
packed! { struct ProducerId(number) }
packed! { struct Sequence(number) }
packed! { struct TimestampMs(number) }
packed! { struct Uuid(bytes) }
packed! { struct LogPosition { leader_epoch, log_end } }
packed! { struct TopicPartition { topic_id, partition } }

packed! { struct BatchMeta {
    last_offset_delta, producer_id, producer_epoch, base_sequence, transactional, control,
    max_timestamp, log_append_time
} }
packed! { enum Acks { 0 None, 1 Leader, 2 All, } }
packed! { enum Origin { 0 Client, 1 ClientFromZero, 2 Coordinator, 3 Link(base_offset), } }
packed! { enum Control { 0 EndTransaction { marker, coordinator_epoch }, 1 Other, } }
packed! { enum Marker { 0 Commit, 1 Abort, } }
packed! { enum Durability { 0 Synced, 1 Replicated, } }
packed! { struct Follower { id, broker_epoch, is_active } }
packed! { struct FetchPosition { leader_epoch, log_start, log_end, held_end, last_epoch } }
packed! { enum LeaderAnswer { 0 Agreed(offsets), 1 Diverging(end), 2 OutOfRange { log_start }, } }
packed! { struct LeaderOffsets { log_start, high_watermark } }
packed! { struct EpochEnd { epoch, end } }

packed! { enum Effect {
    0 Append { token, base_offset, leader_epoch, fence, aborted },
    1 Sync { upto, fence },
    2 MoveLogStart { to, fence },
    3 HighWatermarkMoved { high_watermark, last_stable_offset },
    4 LogStartMoved { to, by_request },
    5 Appended { token, result },
    6 Deleted { token, result },
    7 ChangeIsr(change),
    8 Cut(cut),
    9 WentOffline { reason },
} }
packed! { struct AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset } }
packed! { struct Appended { base_offset, next_offset, log_append_time, duplicate } }
packed! { struct IsrChange { leader_epoch, partition_epoch, staying, joining } }
packed! { enum Cut { 0 Truncate { to }, 1 Restart { at }, } }
packed! { enum OfflineReason {
    0 Io(reason),
    1 AppendOutOfTurn,
    2 ClaimPastEnd { claimed, log_end },
    3 LogStartPastHighWatermark { log_start, high_watermark },
} }

packed! { struct Replica {
    config, fence, role, leader_epoch, partition_epoch, epoch_start, in_sync, agreed, log_start,
    log_start_asked, log_end, written_end, durable_end, high_watermark, acknowledged, log, waiting,
    last_append, expired_end
} }
packed! { struct ReplicaConfig {
    me, partition, durability, min_insync_replicas
} }
packed! { enum Role { 0 Idle, 1 Leader, 2 Follower { leader }, 3 Cutting, 4 Offline { reason }, } }
packed! { struct InSync {
    isr, replicas, replication_factor, eligible, is_changing, joining, followers, required
} }
packed! { struct LogState { epochs, producers } }
packed! { struct EpochEntry { epoch, start } }
packed! { struct BatchSpan { last_sequence, last_offset, offset_delta, timestamp } }
packed! { struct CompletedTransaction { producer_id, first_offset, last_offset, marker } }
packed! { enum Until { 0 Written, 1 Committed, } }
packed! { struct LastAppend { token, log_end_before, applied } }
