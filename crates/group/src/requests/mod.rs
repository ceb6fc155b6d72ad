//! The requests to a coordinator. Each has a file.
//!
//! Requests for one group contain Kafka's own message. The host splits requests for several groups
//! (OffsetFetch, DescribeGroups, DeleteGroups, ListGroups) and merges the answers.
//!
//! The host has authorised the request, found the partition of the group
//! ([`crate::partition_for`]), and removed unknown topics and partitions. `version` is the API
//! version of the client.

mod join_group;

mod heartbeat;
mod leave_group;
mod sync_group;

mod consumer_group_heartbeat;
mod share_group_heartbeat;
mod streams_group_heartbeat;

mod copy_offsets;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod share_offsets;
mod txn_offset_commit;

mod delete_group;
mod delete_topics;
mod describe_consumer_group;
mod describe_group;
mod describe_share_group;
mod describe_streams_group;
mod list_groups;
mod sample_groups;

use protocol::Str;
use state_machine::{Decision, Kind};
use types::ErrorCode;

use crate::coordinator::GroupCoordinator;
use crate::record::Record;
use crate::share::{StateWork, StateWorkDone};

pub use consumer_group_heartbeat::ConsumerGroupHeartbeat;
pub use copy_offsets::CopyOffsets;
pub use delete_group::DeleteGroup;
pub use delete_topics::DeleteTopics;
pub use describe_consumer_group::DescribeConsumerGroup;
pub use describe_group::DescribeGroup;
pub use describe_share_group::DescribeShareGroup;
pub use describe_streams_group::DescribeStreamsGroup;
pub use heartbeat::Heartbeat;
pub use join_group::JoinGroup;
pub use leave_group::LeaveGroup;
pub use list_groups::ListGroups;
pub(crate) use offset_commit::Commit;
pub use offset_commit::OffsetCommit;
pub use offset_delete::OffsetDelete;
pub use offset_fetch::{
    OffsetFetchGroup, OffsetFetchTopic, merge_offset_fetch, split_offset_fetch,
};
pub use sample_groups::{GroupSample, GroupSamples, SampleGroups};
pub use share_group_heartbeat::ShareGroupHeartbeat;
pub use share_offsets::{AlterShareOffsets, DeleteShareOffsets, ListSharePartitions};
pub use streams_group_heartbeat::{StreamsAnswer, StreamsGroupHeartbeat};
pub use sync_group::SyncGroup;
pub use txn_offset_commit::TxnOffsetCommit;

pub(crate) use join_group::{refused_join, shape_join};
pub(crate) use sync_group::refused_sync;

state_machine::requests! {
    GroupCoordinator:
    JoinGroup(JoinGroup),
    SyncGroup(SyncGroup),
    Heartbeat(Heartbeat),
    LeaveGroup(LeaveGroup),
    OffsetCommit(OffsetCommit),
    TxnOffsetCommit(TxnOffsetCommit),
    OffsetFetchGroup(OffsetFetchGroup),
    OffsetDelete(OffsetDelete),
    DeleteGroup(DeleteGroup),
    DescribeGroup(DescribeGroup),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeat),
    StreamsGroupHeartbeat(StreamsGroupHeartbeat),
    DescribeConsumerGroup(DescribeConsumerGroup),
    DescribeStreamsGroup(DescribeStreamsGroup),
    ListGroups(ListGroups),
    SampleGroups(SampleGroups),
    DeleteTopics(DeleteTopics),
    ShareGroupHeartbeat(ShareGroupHeartbeat),
    DescribeShareGroup(DescribeShareGroup),
    ListSharePartitions(ListSharePartitions),
    AlterShareOffsets(AlterShareOffsets),
    DeleteShareOffsets(DeleteShareOffsets),
    StateWorkDone(StateWorkDone),
    CopyOffsets(CopyOffsets),
    => StateWork(StateWork),
}

pub(crate) type Out = Decision<Record, Response>;
pub(crate) type With<'a> = state_machine::With<'a, GroupCoordinator>;

pub trait GroupRequest: Kind<Response> + Into<Request> {
    /// The error if a coordinator got the request but did not answer it. Its records may be in the
    /// log.
    const UNANSWERED: ErrorCode = ErrorCode::NOT_COORDINATOR;

    /// Whether a consumer joins its group with this request.
    const JOINS: bool = false;

    /// Whether a group takes this request although a link has sealed it. Members can leave, and offsets can come back.
    const PASSES_SEAL: bool = false;

    /// `None` for requests to all partitions.
    fn group_id(&self) -> Option<&Str> {
        None
    }

    /// Returns a function that makes the answer for an error of the whole request. It keeps only
    /// the parts of the request that the answer needs.
    fn refusal(&self) -> impl FnOnce(ErrorCode) -> Self::Answer + Send + use<Self>;
}
