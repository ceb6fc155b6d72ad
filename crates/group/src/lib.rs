//! Groups and committed offsets.
//!
//! A [`GroupCoordinator`] manages the groups of a partition of `__consumer_offsets`. It is a
//! [`state_machine::StateMachine`]: it gets [`Request`]s, writes [`Record`]s in Kafka's format, and
//! answers with [`Response`]s. [`partition_for`] computes the partition of a group.
//!
//! * **Hard state** (`stored`): the last completed generation of each group, with its assignment,
//!   and the committed offsets. It is the content of the log.
//! * **Soft state** (`classic`, `timers`): members that join or leave, waiting requests, session
//!   timers. It is lost when the leader changes. The new leader continues with the generation in
//!   the log and starts new sessions for its members.
//!
//! That describes `classic` groups. Groups of the newer protocols (`consumer`, `share`, `streams`)
//! keep every step in the log: see `incremental`. A group has one type at a time.
//!
//! The host in `broker` authorises requests, checks topics, and finds the partition of a group.
//!
//! Invariants, see [`GroupCoordinator::check`]:
//! * A stable or empty group is the same as in the log. Its generation is never lower than in the
//!   log.
//! * Every state with waiting requests ends with a timer.
//! * Offsets are written only for members of the current generation, or if the group is empty.

mod config;
mod placement;

mod record;
mod requests;

mod coordinator;
mod offsets;
mod pending;
mod stored;

mod classic;
mod consumer;
mod incremental;
mod share;
mod streams;

mod cause;
mod subscription;
mod timers;

mod retention;
mod trim;
mod usage;

mod demand;
mod footprint;

pub use classic::{ClassicView, GroupState, MemberView};
pub use config::GroupConfig;
pub use consumer::{Consumer, TopicFilter};
pub use coordinator::{GroupCoordinator, Soft};
pub use footprint::HeapBytes;
pub use incremental::{Change, Current, Group, MemberState, Protocol};
pub use placement::partition_for;
pub use record::{GroupMetadata, MemberMetadata, OffsetAndMetadata, Record};
pub use requests::{
    AlterShareOffsets, ConsumerGroupHeartbeat, CopyOffsets, DeleteGroup, DeleteShareOffsets,
    DeleteTopics, DescribeConsumerGroup, DescribeGroup, DescribeShareGroup, DescribeStreamsGroup,
    GroupRequest, GroupSample, GroupSamples, Heartbeat, JoinGroup, LeaveGroup, ListGroups,
    ListSharePartitions, OffsetCommit, OffsetDelete, OffsetFetchGroup, OffsetFetchTopic, Request,
    Response, SampleGroups, ShareGroupHeartbeat, StreamsAnswer, StreamsGroupHeartbeat, SyncGroup,
    TxnOffsetCommit, merge_offset_fetch, split_offset_fetch,
};
pub use share::{Share, StateStep, StateWork, StateWorkDone};
pub use stored::StoredGroup;
pub use streams::{Role, Streams, Task};
