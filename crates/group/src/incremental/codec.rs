//! Helpers for Kafka's records and messages about groups.

use std::sync::Arc;

use bytes::Bytes;
use protocol::DecodeError;
use protocol::record::{CoordinatorKey, decode_key, decode_value, encode_key, encode_value};
use state_machine::KeyValue;

use super::MemberState;

pub(crate) fn encode<K: CoordinatorKey>(key: &K, value: Option<&K::Value>) -> KeyValue {
    const FITS: &str = "a text that was received can be written";
    KeyValue {
        key: Some(encode_key(key).expect(FITS)),
        value: value.map(|value| encode_value(value, 0).expect(FITS)),
    }
}

/// The value is a copy, so that it does not keep a block of the log in memory.
pub(crate) fn decode<K: CoordinatorKey>(
    key: &Bytes,
    value: Option<&Bytes>,
) -> Result<(K, Option<Arc<K::Value>>), DecodeError> {
    let value = value.map(|value| decode_value(Bytes::copy_from_slice(value)));
    Ok((decode_key(key.clone())?, value.transpose()?.map(Arc::new)))
}

/// Collects the values of neighbours with the same key, such as the partitions of each topic.
pub(crate) fn runs<K: PartialEq, V>(
    sorted: impl Iterator<Item = (K, V)>,
) -> impl Iterator<Item = (K, Vec<V>)> {
    let mut runs: Vec<(K, Vec<V>)> = Vec::new();
    for (key, value) in sorted {
        match runs.last_mut() {
            Some((last, values)) if *last == key => values.push(value),
            _ => runs.push((key, vec![value])),
        }
    }
    runs.into_iter()
}

/// Pairs partitions with their assignment epochs. Records from before KIP-1251 have none.
pub(crate) fn with_epochs(
    partitions: &[i32],
    epochs: Option<&Vec<i32>>,
    member_epoch: i32,
) -> impl Iterator<Item = (i32, i32)> {
    let epochs = epochs.into_iter().flatten().copied();
    partitions
        .iter()
        .copied()
        .zip(epochs.chain(std::iter::repeat(member_epoch.max(0))))
}

impl MemberState {
    /// The number in the records of consumer groups. That of streams groups is one higher.
    pub(crate) fn code(self) -> i8 {
        match self {
            MemberState::Stable => 0,
            MemberState::Unrevoked => 1,
            MemberState::Unreleased => 2,
        }
    }

    /// A member in an unknown state is reconciled again.
    pub(crate) fn from_code(code: i8) -> MemberState {
        match code {
            0 => MemberState::Stable,
            1 => MemberState::Unrevoked,
            _ => MemberState::Unreleased,
        }
    }
}

/// Defines `encode` and `decode` for the six records of a protocol. Kafka's schemas for them have
/// the same field names, but are different types.
///
/// The caller imports these types as `EpochKey`, `AssignmentKey`, `AssignmentValue`,
/// `MemberKey`, `TargetKey`, `CurrentKey` and `SharedKey`. It has functions for what differs.
macro_rules! records {
    ($protocol:ident) => {
        pub(crate) fn encode(group_id: &Str, change: &Change<$protocol>) -> KeyValue {
            let group_id = group_id.clone();
            match change.clone() {
                Change::Epoch(value) => {
                    let value = value.map(epoch_value);
                    codec::encode(&EpochKey { group_id }, value.as_ref())
                }
                Change::AssignmentEpoch(value) => {
                    let value = value.map(|(assignment_epoch, at)| AssignmentValue {
                        assignment_epoch,
                        assignment_timestamp: at.0,
                    });
                    codec::encode(&AssignmentKey { group_id }, value.as_ref())
                }
                Change::Member(member_id, value) => codec::encode(
                    &MemberKey {
                        group_id,
                        member_id,
                    },
                    value.as_deref(),
                ),
                Change::Target(member_id, value) => codec::encode(
                    &TargetKey {
                        group_id,
                        member_id,
                    },
                    value.as_deref().map(target_value).as_ref(),
                ),
                Change::Current(member_id, value) => codec::encode(
                    &CurrentKey {
                        group_id,
                        member_id,
                    },
                    value.as_deref().map(current_value).as_ref(),
                ),
                Change::Shared(name, value) => {
                    codec::encode(&shared_key(group_id, name), value.as_deref())
                }
            }
        }

        /// `None` for a record of another type.
        pub(crate) fn decode(
            record_type: i16,
            key: &Bytes,
            value: Option<&Bytes>,
        ) -> Result<Option<Record>, DecodeError> {
            let (group_id, change) = match record_type {
                EpochKey::RECORD_TYPE => {
                    let (key, value) = codec::decode::<EpochKey>(key, value)?;
                    (
                        key.group_id,
                        Change::Epoch(value.map(|it| (it.epoch, it.metadata_hash))),
                    )
                }
                AssignmentKey::RECORD_TYPE => {
                    let (key, value) = codec::decode::<AssignmentKey>(key, value)?;
                    let value =
                        value.map(|it| (it.assignment_epoch, TimestampMs(it.assignment_timestamp)));
                    (key.group_id, Change::AssignmentEpoch(value))
                }
                MemberKey::RECORD_TYPE => {
                    let (key, value) = codec::decode::<MemberKey>(key, value)?;
                    (key.group_id, Change::Member(key.member_id, value))
                }
                TargetKey::RECORD_TYPE => {
                    let (key, value) = codec::decode::<TargetKey>(key, value)?;
                    let value = value.map(|it| Arc::new(target(&it)));
                    (key.group_id, Change::Target(key.member_id, value))
                }
                CurrentKey::RECORD_TYPE => {
                    let (key, value) = codec::decode::<CurrentKey>(key, value)?;
                    let value = value.map(|it| Arc::new(current(&it)));
                    (key.group_id, Change::Current(key.member_id, value))
                }
                SharedKey::RECORD_TYPE => {
                    let (key, value) = codec::decode::<SharedKey>(key, value)?;
                    (
                        key.group_id.clone(),
                        Change::Shared(shared_name(&key), value),
                    )
                }
                _ => return Ok(None),
            };
            Ok(Some(Record::$protocol { group_id, change }))
        }
    };
}
pub(crate) use records;

/// Defines the functions for [`records`] that are the same wherever the units are partitions.
macro_rules! partition_records {
    ($protocol:ident) => {
        fn epoch_value((epoch, metadata_hash): (i32, i64)) -> EpochValue {
            EpochValue {
                epoch,
                metadata_hash,
            }
        }

        fn target_value(target: &Units<$protocol>) -> TargetValue {
            let topics = codec::runs(target.iter().copied());
            TargetValue {
                topic_partitions: topics
                    .map(|(topic_id, partitions)| TopicPartition {
                        topic_id,
                        partitions,
                    })
                    .collect(),
            }
        }

        fn target(value: &TargetValue) -> Units<$protocol> {
            let topics = value.topic_partitions.iter();
            topics
                .flat_map(|topic| {
                    topic
                        .partitions
                        .iter()
                        .map(|index| (topic.topic_id, *index))
                })
                .collect()
        }
    };
}
pub(crate) use partition_records;
