//! The records of streams groups, in Kafka's format.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use protocol::record::CoordinatorKey;
use protocol::streams_group_current_member_assignment_value::TaskIds as OwnedTasks;
use protocol::streams_group_target_assignment_member_value::TaskIds;
use protocol::{
    DecodeError, Str, StreamsGroupCurrentMemberAssignmentKey as CurrentKey,
    StreamsGroupCurrentMemberAssignmentValue as CurrentValue,
    StreamsGroupMemberMetadataKey as MemberKey, StreamsGroupMetadataKey as EpochKey,
    StreamsGroupMetadataValue as EpochValue, StreamsGroupTargetAssignmentMemberKey as TargetKey,
    StreamsGroupTargetAssignmentMemberValue as TargetValue,
    StreamsGroupTargetAssignmentMetadataKey as AssignmentKey,
    StreamsGroupTargetAssignmentMetadataValue as AssignmentValue,
    StreamsGroupTopologyKey as SharedKey,
};
use state_machine::KeyValue;
use types::TimestampMs;

use super::{Role, Streams, Task, by_role};
use crate::incremental::{Change, Current, MemberState, Units, codec};
use crate::record::Record;

codec::records!(Streams);

fn epoch_value((epoch, metadata_hash): (i32, i64)) -> EpochValue {
    EpochValue {
        epoch,
        metadata_hash,
        ..Default::default()
    }
}

fn shared_key(group_id: Str, _: Str) -> SharedKey {
    SharedKey { group_id }
}

fn shared_name(_: &SharedKey) -> Str {
    Str::new()
}

fn target_value(target: &Units<Streams>) -> TargetValue {
    let [active_tasks, standby_tasks, warmup_tasks] =
        by_role(target.iter(), |_, subtopology_id, partitions| TaskIds {
            subtopology_id,
            partitions,
        });
    TargetValue {
        active_tasks,
        standby_tasks,
        warmup_tasks,
    }
}

fn target(value: &TargetValue) -> Units<Streams> {
    Role::label([
        &value.active_tasks,
        &value.standby_tasks,
        &value.warmup_tasks,
    ])
    .flat_map(|(role, ids)| {
        ids.partitions
            .iter()
            .map(move |index| Task::new(role, &ids.subtopology_id, *index))
    })
    .collect()
}

fn current_value(current: &Current<Streams>) -> CurrentValue {
    let lists = |tasks: &BTreeMap<Task, i32>| {
        by_role(tasks.keys(), |role, subtopology_id, partitions| {
            let epochs = partitions
                .iter()
                .map(|index| tasks[&Task::new(role, &subtopology_id, *index)]);
            OwnedTasks {
                assignment_epochs: Some(epochs.collect()),
                subtopology_id,
                partitions,
            }
        })
    };
    let [active_tasks, standby_tasks, warmup_tasks] = lists(&current.assigned);
    let [active, standby, warmup] = lists(&current.revoking);
    CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.code() + 1,
        active_tasks,
        standby_tasks,
        warmup_tasks,
        active_tasks_pending_revocation: active,
        standby_tasks_pending_revocation: standby,
        warmup_tasks_pending_revocation: warmup,
    }
}

fn current(value: &CurrentValue) -> Current<Streams> {
    let tasks = |lists: [&Vec<OwnedTasks>; 3]| {
        let tasks = Role::label(lists).flat_map(|(role, ids)| {
            codec::with_epochs(
                &ids.partitions,
                ids.assignment_epochs.as_ref(),
                value.member_epoch,
            )
            .map(move |(index, epoch)| (Task::new(role, &ids.subtopology_id, index), epoch))
        });
        tasks.collect()
    };
    Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::from_code(value.state.saturating_sub(1)),
        assigned: tasks([
            &value.active_tasks,
            &value.standby_tasks,
            &value.warmup_tasks,
        ]),
        revoking: tasks([
            &value.active_tasks_pending_revocation,
            &value.standby_tasks_pending_revocation,
            &value.warmup_tasks_pending_revocation,
        ]),
    }
}
