//! The records of `__consumer_offsets`, in Kafka's format.
//!
//! This file has the metadata of a classic group, and committed offsets. A tombstone deletes them.
//! We write the same versions as Kafka 4.3: group metadata in version 3, and offsets in version 4,
//! or in version 1 if the commit has its own retention time. A group with an absent member needs
//! version 4. We read all versions.

use bytes::Bytes;
use protocol::record::{decode_value, encode_key, encode_value};
use protocol::{
    DecodeError, GroupMetadataKey, GroupMetadataValue, Message, OffsetCommitKey, OffsetCommitValue,
    Reader, Str,
};
use state_machine::{KeyValue, LogRecord, RecordError};
use types::{LeaderEpoch, Now, Offset, TimestampMs, Uuid};

use crate::consumer::{self, Consumer};
use crate::incremental::Change;
use crate::share::{self, Share};
use crate::streams::{self, Streams};

const GROUP_METADATA_VERSION: i16 = 3;
/// The first version with tagged fields. Only a group with an absent member needs it.
const GROUP_METADATA_VERSION_TAGGED: i16 = 4;
const OFFSET_COMMIT_VERSION: i16 = 4;
/// The only version with an expiry time.
const OFFSET_COMMIT_VERSION_EXPIRING: i16 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The last completed generation of a group. `None` deletes the group.
    GroupMetadata {
        group_id: Str,
        value: Option<GroupMetadata>,
    },
    /// A committed offset. `None` deletes it.
    OffsetCommit {
        group_id: Str,
        topic: Str,
        partition: i32,
        value: Option<OffsetAndMetadata>,
    },
    Consumer {
        group_id: Str,
        change: Change<Consumer>,
    },
    Share {
        group_id: Str,
        change: Change<Share>,
    },
    Streams {
        group_id: Str,
        change: Change<Streams>,
    },
}

/// The last completed generation of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetadata {
    /// For example `consumer`. Empty if the group never had a member.
    pub protocol_type: Str,
    pub generation_id: i32,
    /// `None` if the group is empty.
    pub protocol: Option<Str>,
    pub leader: Option<Str>,
    /// When the state last changed, or -1 if this is unknown.
    pub current_state_timestamp: TimestampMs,
    pub members: Vec<MemberMetadata>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberMetadata {
    pub member_id: Str,
    /// `None` for dynamic members.
    pub group_instance_id: Option<Str>,
    /// The name that the client gives itself.
    pub client_id: Str,
    /// The address of the client.
    pub client_host: Str,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The metadata of the member for the protocol of the group.
    pub subscription: Bytes,
    pub assignment: Bytes,
    /// Whether this static member has not joined the generation. Kafka does not store this.
    pub is_absent: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetAndMetadata {
    /// The offset of the next record to read.
    pub offset: Offset,
    /// The leader epoch of the last record that was read, if it is known.
    pub leader_epoch: LeaderEpoch,
    /// A note of the client.
    pub metadata: Str,
    pub commit_timestamp: TimestampMs,
    /// When the offset expires. -1 means that the retention time of the broker applies.
    pub expire_timestamp: TimestampMs,
    /// The id of the topic, or zero if the client sent only the name.
    pub topic_id: Uuid,
}

impl OffsetAndMetadata {
    /// Whether the offset can belong to this topic, and not to another one with the same name.
    pub(crate) fn is_for(&self, topic_id: Uuid) -> bool {
        self.topic_id.is_zero() || topic_id.is_zero() || self.topic_id == topic_id
    }
}

impl Record {
    pub(crate) fn group_id(&self) -> &Str {
        let (Record::GroupMetadata { group_id, .. }
        | Record::OffsetCommit { group_id, .. }
        | Record::Consumer { group_id, .. }
        | Record::Share { group_id, .. }
        | Record::Streams { group_id, .. }) = self;
        group_id
    }

    /// An upper bound of the size of the record in a batch.
    pub(crate) fn size_max(&self) -> usize {
        // Per record: length, attributes, deltas, number of headers. Per value: version and
        // numbers.
        const RECORD: usize = 64;
        const MEMBER: usize = 32;
        match self {
            Record::GroupMetadata { group_id, value } => {
                RECORD
                    + group_id.len()
                    + value.as_ref().map_or(0, |value| {
                        let text = |text: &Option<Str>| text.as_ref().map_or(0, |text| text.len());
                        let members = value.members.iter().map(|member| {
                            MEMBER
                                + member.member_id.len()
                                + text(&member.group_instance_id)
                                + member.client_id.len()
                                + member.client_host.len()
                                + member.subscription.len()
                                + member.assignment.len()
                        });
                        value.protocol_type.len()
                            + text(&value.protocol)
                            + text(&value.leader)
                            + members.sum::<usize>()
                    })
            }
            Record::OffsetCommit {
                group_id,
                topic,
                partition: _,
                value,
            } => {
                let metadata = value.as_ref().map_or(0, |value| 48 + value.metadata.len());
                RECORD + group_id.len() + topic.len() + metadata
            }
            Record::Consumer { .. } | Record::Share { .. } | Record::Streams { .. } => {
                let KeyValue { key, value } = self.encode();
                RECORD + key.iter().chain(&value).map(Bytes::len).sum::<usize>()
            }
        }
    }
}

impl GroupMetadata {
    /// A group of consumers without members.
    pub(crate) fn empty(generation_id: i32, now: Now) -> GroupMetadata {
        GroupMetadata {
            protocol_type: Str::from_static(crate::subscription::CONSUMER),
            generation_id,
            protocol: None,
            leader: None,
            current_state_timestamp: now.wall.into(),
            members: Vec::new(),
        }
    }
}

/// The tombstone of a classic group.
pub(crate) fn group_tombstone(group_id: &Str) -> Record {
    Record::GroupMetadata {
        group_id: group_id.clone(),
        value: None,
    }
}

/// The tombstone of an offset.
pub(crate) fn offset_tombstone(group_id: &Str, topic: &Str, partition: i32) -> Record {
    Record::OffsetCommit {
        group_id: group_id.clone(),
        topic: topic.clone(),
        partition,
        value: None,
    }
}

impl LogRecord for Record {
    fn encode(&self) -> KeyValue {
        // All texts come from requests or from the log, where they have at most 32,767 bytes. Our
        // member ids are not longer either.
        const FITS: &str = "a text that was received can be written";
        match self {
            Record::Consumer { group_id, change } => consumer::records::encode(group_id, change),
            Record::Share { group_id, change } => share::records::encode(group_id, change),
            Record::Streams { group_id, change } => streams::records::encode(group_id, change),
            Record::GroupMetadata { group_id, value } => {
                let key = GroupMetadataKey {
                    group: group_id.clone(),
                };
                KeyValue {
                    key: Some(encode_key(&key).expect(FITS)),
                    value: value.as_ref().map(|value| {
                        let version = match value.members.iter().any(|it| it.is_absent) {
                            true => GROUP_METADATA_VERSION_TAGGED,
                            false => GROUP_METADATA_VERSION,
                        };
                        encode_value(&group_metadata_value(value), version).expect(FITS)
                    }),
                }
            }
            Record::OffsetCommit {
                group_id,
                topic,
                partition,
                value,
            } => {
                let key = OffsetCommitKey {
                    group: group_id.clone(),
                    topic: topic.clone(),
                    partition: *partition,
                };
                KeyValue {
                    key: Some(encode_key(&key).expect(FITS)),
                    value: value.as_ref().map(|value| {
                        let version = if value.expire_timestamp == TimestampMs::NONE {
                            OFFSET_COMMIT_VERSION
                        } else {
                            OFFSET_COMMIT_VERSION_EXPIRING
                        };
                        let value = OffsetCommitValue {
                            offset: value.offset.0,
                            leader_epoch: value.leader_epoch.0,
                            metadata: value.metadata.clone(),
                            commit_timestamp: value.commit_timestamp.0,
                            expire_timestamp: value.expire_timestamp.0,
                            topic_id: value.topic_id,
                        };
                        encode_value(&value, version).expect(FITS)
                    }),
                }
            }
        }
    }

    fn decode(key_value: &KeyValue) -> Result<Option<Record>, RecordError> {
        let error = |what: &str, error: DecodeError| RecordError {
            reason: format!("__consumer_offsets: {what}: {error}"),
        };
        let Some(key) = &key_value.key else {
            return Err(RecordError {
                reason: "__consumer_offsets: a record has no key".to_owned(),
            });
        };
        let mut reader = Reader::new(key.clone());
        match reader.i16().map_err(|e| error("record type", e))? {
            // Brokers before 0.8.2 wrote type 0. It has the same fields as type 1.
            0 | 1 => {
                let key = OffsetCommitKey::decode(&mut reader, 0)
                    .map_err(|e| error("key of an offset", e))?;
                let value = match &key_value.value {
                    None => None,
                    Some(value) => Some(
                        decode_value::<OffsetCommitValue>(value.clone())
                            .map_err(|e| error("value of an offset", e))?,
                    ),
                };
                Ok(Some(Record::OffsetCommit {
                    group_id: key.group,
                    topic: key.topic,
                    partition: key.partition,
                    value: value.map(|value| OffsetAndMetadata {
                        offset: Offset(value.offset),
                        leader_epoch: LeaderEpoch(value.leader_epoch),
                        metadata: value.metadata,
                        commit_timestamp: TimestampMs(value.commit_timestamp),
                        expire_timestamp: TimestampMs(value.expire_timestamp),
                        topic_id: value.topic_id,
                    }),
                }))
            }
            2 => {
                let key = GroupMetadataKey::decode(&mut reader, 0)
                    .map_err(|e| error("key of a group", e))?;
                let value = match &key_value.value {
                    None => None,
                    Some(value) => Some(
                        decode_value::<GroupMetadataValue>(value.clone())
                            .map_err(|e| error("value of a group", e))?,
                    ),
                };
                Ok(Some(Record::GroupMetadata {
                    group_id: key.group,
                    value: value.map(group_metadata),
                }))
            }
            other => {
                let value = key_value.value.as_ref();
                let (consumer, share) = (consumer::records::decode, share::records::decode);
                match consumer(other, key, value).map_err(|e| error("a consumer group", e))? {
                    None => {
                        match share(other, key, value).map_err(|e| error("a share group", e))? {
                            None => streams::records::decode(other, key, value)
                                .map_err(|e| error("a streams group", e)),
                            found => Ok(found),
                        }
                    }
                    found => Ok(found),
                }
            }
        }
    }
}

fn group_metadata_value(value: &GroupMetadata) -> GroupMetadataValue {
    GroupMetadataValue {
        protocol_type: value.protocol_type.clone(),
        generation: value.generation_id,
        protocol: value.protocol.clone(),
        leader: value.leader.clone(),
        current_state_timestamp: value.current_state_timestamp.0,
        members: value
            .members
            .iter()
            .map(|member| protocol::group_metadata_value::MemberMetadata {
                member_id: member.member_id.clone(),
                group_instance_id: member.group_instance_id.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout: member.rebalance_timeout_ms,
                session_timeout: member.session_timeout_ms,
                subscription: member.subscription.clone(),
                assignment: member.assignment.clone(),
                ottla_absent: member.is_absent,
            })
            .collect(),
    }
}

fn group_metadata(value: GroupMetadataValue) -> GroupMetadata {
    GroupMetadata {
        protocol_type: value.protocol_type,
        generation_id: value.generation,
        protocol: value.protocol,
        leader: value.leader,
        current_state_timestamp: TimestampMs(value.current_state_timestamp),
        members: value
            .members
            .into_iter()
            .map(|member| MemberMetadata {
                member_id: member.member_id,
                group_instance_id: member.group_instance_id,
                client_id: member.client_id,
                client_host: member.client_host,
                rebalance_timeout_ms: member.rebalance_timeout,
                session_timeout_ms: member.session_timeout,
                subscription: member.subscription,
                assignment: member.assignment,
                is_absent: member.ottla_absent,
            })
            .collect(),
    }
}
