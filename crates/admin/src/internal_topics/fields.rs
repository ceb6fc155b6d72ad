//! The fields of the coordinators' records as JSON, under the names of their schemas.
//!
//! The patterns below are exhaustive, so the build fails if a schema gains a field or a record type that is missing here.

use bytes::Bytes;
use protocol::*;
use serde_json::{Map, Value};
use types::Uuid;

use crate::formats::to_base64;

pub(super) trait ToJson {
    fn to_json(&self) -> Value;
}

/// A key with the name of its record type in the field `type`.
pub(super) trait Key {
    fn to_typed_json(&self) -> Value;
}

macro_rules! scalars {
    ($($type:ty: $convert:expr,)*) => { $(
        impl ToJson for $type {
            fn to_json(&self) -> Value {
                Value::from(($convert)(self))
            }
        }
    )* };
}

scalars! {
    bool: bool::clone,
    i8: i8::clone,
    i16: i16::clone,
    u16: u16::clone,
    i32: i32::clone,
    i64: i64::clone,
    Str: Str::to_string,
    Uuid: Uuid::to_string,
    Bytes: |bytes: &Bytes| to_base64(bytes),
}

impl<T: ToJson> ToJson for Option<T> {
    fn to_json(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_json)
    }
}

impl<T: ToJson> ToJson for Vec<T> {
    fn to_json(&self) -> Value {
        self.iter().map(T::to_json).collect()
    }
}

macro_rules! records {
    ($key:ident $value:ident: $($variant:ident)*) => {
        impl Key for $key {
            fn to_typed_json(&self) -> Value {
                match self {
                    $($key::$variant(key) => typed(stringify!($variant), key.to_json()),)*
                }
            }
        }

        impl ToJson for $value {
            fn to_json(&self) -> Value {
                match self {
                    $($value::$variant(value) => value.to_json(),)*
                }
            }
        }
    };
}

fn typed(name: &str, mut key: Value) -> Value {
    if let Some(fields) = key.as_object_mut() {
        fields.shift_insert(0, "type".to_owned(), name.into());
    }
    key
}

macro_rules! structs {
    ($($($path:ident)::+ { $($field:ident)* })*) => { $(
        impl ToJson for $($path)::+ {
            fn to_json(&self) -> Value {
                let Self { $($field),* } = self;
                object(&[$((stringify!($field), $field as &dyn ToJson)),*])
            }
        }
    )* };
}

fn object(fields: &[(&str, &dyn ToJson)]) -> Value {
    let fields = (fields.iter()).map(|(name, field)| ((*name).to_owned(), field.to_json()));
    Value::Object(Map::from_iter(fields))
}

records! {
    GroupRecordKey GroupRecordValue: ConsumerGroupCurrentMemberAssignment ConsumerGroupMemberMetadata
        ConsumerGroupMetadata ConsumerGroupPartitionMetadata ConsumerGroupRegularExpression
        ConsumerGroupTargetAssignmentMember ConsumerGroupTargetAssignmentMetadata GroupMetadata LegacyOffsetCommit
        OffsetCommit ShareGroupCurrentMemberAssignment ShareGroupMemberMetadata ShareGroupMetadata
        ShareGroupStatePartitionMetadata ShareGroupTargetAssignmentMember ShareGroupTargetAssignmentMetadata
        StreamsGroupCurrentMemberAssignment StreamsGroupMemberMetadata StreamsGroupMetadata
        StreamsGroupTargetAssignmentMember StreamsGroupTargetAssignmentMetadata StreamsGroupTopology
}

records! {
    TransactionRecordKey TransactionRecordValue: TransactionLog
}

records! {
    ShareRecordKey ShareRecordValue: ShareSnapshot ShareUpdate
}

structs! {
    ConsumerGroupCurrentMemberAssignmentKey { group_id member_id }
    ConsumerGroupCurrentMemberAssignmentValue { member_epoch previous_member_epoch state assigned_partitions
        partitions_pending_revocation }
    consumer_group_current_member_assignment_value::TopicPartitions { topic_id partitions assignment_epochs }
    ConsumerGroupMemberMetadataKey { group_id member_id }
    ConsumerGroupMemberMetadataValue { instance_id rack_id client_id client_host subscribed_topic_names
        subscribed_topic_regex rebalance_timeout_ms server_assignor classic_member_metadata ottla_hidden_topics }
    consumer_group_member_metadata_value::ClassicMemberMetadata { session_timeout_ms supported_protocols }
    consumer_group_member_metadata_value::ClassicProtocol { name metadata }
    ConsumerGroupMetadataKey { group_id }
    ConsumerGroupMetadataValue { epoch metadata_hash }
    ConsumerGroupPartitionMetadataKey { group_id }
    ConsumerGroupPartitionMetadataValue { topics }
    consumer_group_partition_metadata_value::TopicMetadata { topic_id topic_name num_partitions partition_metadata }
    consumer_group_partition_metadata_value::PartitionMetadata { partition racks }
    ConsumerGroupRegularExpressionKey { group_id regular_expression }
    ConsumerGroupRegularExpressionValue { topics version timestamp }
    ConsumerGroupTargetAssignmentMemberKey { group_id member_id }
    ConsumerGroupTargetAssignmentMemberValue { topic_partitions }
    consumer_group_target_assignment_member_value::TopicPartition { topic_id partitions }
    ConsumerGroupTargetAssignmentMetadataKey { group_id }
    ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch assignment_timestamp }
    GroupMetadataKey { group }
    GroupMetadataValue { protocol_type generation protocol leader current_state_timestamp members }
    group_metadata_value::MemberMetadata { member_id group_instance_id client_id client_host rebalance_timeout
        session_timeout subscription assignment ottla_absent }
    LegacyOffsetCommitKey { group topic partition }
    LegacyOffsetCommitValue { offset metadata commit_timestamp }
    OffsetCommitKey { group topic partition }
    OffsetCommitValue { offset leader_epoch metadata commit_timestamp expire_timestamp topic_id }
    ShareGroupCurrentMemberAssignmentKey { group_id member_id }
    ShareGroupCurrentMemberAssignmentValue { member_epoch previous_member_epoch state assigned_partitions }
    share_group_current_member_assignment_value::TopicPartitions { topic_id partitions }
    ShareGroupMemberMetadataKey { group_id member_id }
    ShareGroupMemberMetadataValue { rack_id client_id client_host subscribed_topic_names }
    ShareGroupMetadataKey { group_id }
    ShareGroupMetadataValue { epoch metadata_hash }
    ShareGroupStatePartitionMetadataKey { group_id }
    ShareGroupStatePartitionMetadataValue { initializing_topics initialized_topics deleting_topics ottla_state_epoch }
    share_group_state_partition_metadata_value::TopicPartitionsInfo { topic_id topic_name partitions
        ottla_start_offsets }
    share_group_state_partition_metadata_value::TopicInfo { topic_id topic_name }
    ShareGroupTargetAssignmentMemberKey { group_id member_id }
    ShareGroupTargetAssignmentMemberValue { topic_partitions }
    share_group_target_assignment_member_value::TopicPartition { topic_id partitions }
    ShareGroupTargetAssignmentMetadataKey { group_id }
    ShareGroupTargetAssignmentMetadataValue { assignment_epoch assignment_timestamp }
    StreamsGroupCurrentMemberAssignmentKey { group_id member_id }
    StreamsGroupCurrentMemberAssignmentValue { member_epoch previous_member_epoch state active_tasks standby_tasks
        warmup_tasks active_tasks_pending_revocation standby_tasks_pending_revocation warmup_tasks_pending_revocation
        }
    streams_group_current_member_assignment_value::TaskIds { subtopology_id partitions assignment_epochs }
    StreamsGroupMemberMetadataKey { group_id member_id }
    StreamsGroupMemberMetadataValue { instance_id rack_id client_id client_host rebalance_timeout_ms topology_epoch
        process_id user_endpoint client_tags }
    streams_group_member_metadata_value::Endpoint { host port }
    streams_group_member_metadata_value::KeyValue { key value }
    StreamsGroupMetadataKey { group_id }
    StreamsGroupMetadataValue { epoch metadata_hash validated_topology_epoch last_assignment_configs
        stored_description_topology_epoch failed_description_topology_epoch }
    streams_group_metadata_value::LastAssignmentConfig { key value }
    StreamsGroupTargetAssignmentMemberKey { group_id member_id }
    StreamsGroupTargetAssignmentMemberValue { active_tasks standby_tasks warmup_tasks }
    streams_group_target_assignment_member_value::TaskIds { subtopology_id partitions }
    StreamsGroupTargetAssignmentMetadataKey { group_id }
    StreamsGroupTargetAssignmentMetadataValue { assignment_epoch assignment_timestamp }
    StreamsGroupTopologyKey { group_id }
    StreamsGroupTopologyValue { epoch subtopologies }
    streams_group_topology_value::Subtopology { subtopology_id source_topics source_topic_regex state_changelog_topics
        repartition_sink_topics repartition_source_topics copartition_groups }
    streams_group_topology_value::TopicInfo { name partitions replication_factor topic_configs }
    streams_group_topology_value::TopicConfig { key value }
    streams_group_topology_value::CopartitionGroup { source_topics source_topic_regex repartition_source_topics }
    TransactionLogKey { transactional_id }
    TransactionLogValue { producer_id previous_producer_id next_producer_id producer_epoch next_producer_epoch
        transaction_timeout_ms transaction_status transaction_partitions transaction_last_update_timestamp_ms
        transaction_start_timestamp_ms client_transaction_version }
    transaction_log_value::PartitionsSchema { topic partition_ids }
    ShareSnapshotKey { group_id topic_id partition }
    ShareSnapshotValue { snapshot_epoch state_epoch leader_epoch start_offset delivery_complete_count create_timestamp
        write_timestamp state_batches ottla_notes }
    share_snapshot_value::StateBatch { first_offset last_offset delivery_state delivery_count }
    ShareUpdateKey { group_id topic_id partition }
    ShareUpdateValue { snapshot_epoch leader_epoch start_offset delivery_complete_count state_batches
        ottla_notes }
    share_update_value::StateBatch { first_offset last_offset delivery_state delivery_count }
}
