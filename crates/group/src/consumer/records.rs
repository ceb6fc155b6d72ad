//! The records of consumer groups, in Kafka's format.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use protocol::consumer_group_current_member_assignment_value::TopicPartitions;
use protocol::consumer_group_target_assignment_member_value::TopicPartition;
use protocol::record::CoordinatorKey;
use protocol::{
    ConsumerGroupCurrentMemberAssignmentKey as CurrentKey,
    ConsumerGroupCurrentMemberAssignmentValue as CurrentValue,
    ConsumerGroupMemberMetadataKey as MemberKey, ConsumerGroupMetadataKey as EpochKey,
    ConsumerGroupMetadataValue as EpochValue, ConsumerGroupRegularExpressionKey as SharedKey,
    ConsumerGroupTargetAssignmentMemberKey as TargetKey,
    ConsumerGroupTargetAssignmentMemberValue as TargetValue,
    ConsumerGroupTargetAssignmentMetadataKey as AssignmentKey,
    ConsumerGroupTargetAssignmentMetadataValue as AssignmentValue, DecodeError, Str,
};
use state_machine::KeyValue;
use types::TimestampMs;

use super::Consumer;
use crate::incremental::{Change, Current, MemberState, Units, codec};
use crate::record::Record;

codec::records!(Consumer);
codec::partition_records!(Consumer);

fn shared_key(group_id: Str, regular_expression: Str) -> SharedKey {
    SharedKey {
        group_id,
        regular_expression,
    }
}

fn shared_name(key: &SharedKey) -> Str {
    key.regular_expression.clone()
}

fn current_value(current: &Current<Consumer>) -> CurrentValue {
    let topics = |units: &BTreeMap<_, _>| {
        codec::runs(
            units
                .iter()
                .map(|(&(id, index), &epoch)| (id, (index, epoch))),
        )
        .map(|(topic_id, pairs): (_, Vec<(i32, i32)>)| {
            let (partitions, epochs) = pairs.into_iter().unzip();
            TopicPartitions {
                topic_id,
                partitions,
                assignment_epochs: Some(epochs),
            }
        })
        .collect()
    };
    CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.code(),
        assigned_partitions: topics(&current.assigned),
        partitions_pending_revocation: topics(&current.revoking),
    }
}

fn current(value: &CurrentValue) -> Current<Consumer> {
    let units = |topics: &[TopicPartitions]| {
        let units = topics.iter().flat_map(|topic| {
            codec::with_epochs(
                &topic.partitions,
                topic.assignment_epochs.as_ref(),
                value.member_epoch,
            )
            .map(|(index, epoch)| ((topic.topic_id, index), epoch))
        });
        units.collect()
    };
    Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::from_code(value.state),
        assigned: units(&value.assigned_partitions),
        revoking: units(&value.partitions_pending_revocation),
    }
}
