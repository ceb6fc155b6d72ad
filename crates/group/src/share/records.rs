//! The records of share groups, in Kafka's format.

use std::sync::Arc;

use bytes::Bytes;
use protocol::record::CoordinatorKey;
use protocol::share_group_current_member_assignment_value::TopicPartitions;
use protocol::share_group_target_assignment_member_value::TopicPartition;
use protocol::{
    DecodeError, ShareGroupCurrentMemberAssignmentKey as CurrentKey,
    ShareGroupCurrentMemberAssignmentValue as CurrentValue,
    ShareGroupMemberMetadataKey as MemberKey, ShareGroupMetadataKey as EpochKey,
    ShareGroupMetadataValue as EpochValue, ShareGroupStatePartitionMetadataKey as SharedKey,
    ShareGroupTargetAssignmentMemberKey as TargetKey,
    ShareGroupTargetAssignmentMemberValue as TargetValue,
    ShareGroupTargetAssignmentMetadataKey as AssignmentKey,
    ShareGroupTargetAssignmentMetadataValue as AssignmentValue, Str,
};
use state_machine::KeyValue;
use types::TimestampMs;

use super::Share;
use crate::incremental::{Change, Current, Units, codec};
use crate::record::Record;

codec::records!(Share);
codec::partition_records!(Share);

fn shared_key(group_id: Str, _: Str) -> SharedKey {
    SharedKey { group_id }
}

fn shared_name(_: &SharedKey) -> Str {
    Str::new()
}

fn current_value(current: &Current<Share>) -> CurrentValue {
    let topics = codec::runs(current.assigned.keys().copied());
    CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.code(),
        assigned_partitions: topics
            .map(|(topic_id, partitions)| TopicPartitions {
                topic_id,
                partitions,
            })
            .collect(),
    }
}

fn current(value: &CurrentValue) -> Current<Share> {
    let units = value.assigned_partitions.iter().flat_map(|topic| {
        (topic.partitions.iter()).map(|index| ((topic.topic_id, *index), value.member_epoch))
    });
    Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        assigned: units.collect(),
        ..Current::default()
    }
}
