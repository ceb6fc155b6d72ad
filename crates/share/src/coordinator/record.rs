//! The records of `__share_group_state`, in Kafka's format.

use protocol::record::{decode_value, encode_key, encode_value};
use protocol::{
    DecodeError, ShareRecordKey, ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey,
    ShareUpdateValue,
};
use state_machine::{KeyValue, LogRecord, RecordError};
use types::{LeaderEpoch, Offset, TimestampMs, TopicPartition};

use super::{Progress, Snapshot};
use crate::state::ShareKey;
use crate::{Notes, state_batches};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Record {
    /// `None` is a tombstone.
    Snapshot(ShareKey, Option<Snapshot>),
    Update {
        key: ShareKey,
        snapshot_epoch: i32,
        update: Progress,
    },
}

/// Snapshots and updates have the same fields, in different types.
macro_rules! convert {
    (key $key:expr => $type:ident) => {
        encode_key(&$type {
            group_id: $key.group_id.clone(),
            topic_id: $key.partition.topic_id,
            partition: $key.partition.partition.0,
        })
    };
    (key $key:expr) => {
        ShareKey {
            group_id: $key.group_id.detached(),
            partition: TopicPartition::new($key.topic_id, $key.partition),
        }
    };
    (progress $value:expr) => {
        Progress {
            leader_epoch: LeaderEpoch($value.leader_epoch),
            start_offset: Offset($value.start_offset),
            delivery_complete_count: $value.delivery_complete_count,
            batches: state_batches!(from $value.state_batches)
                .ok_or_else(|| invalid("a state batch is invalid"))?,
            notes: Notes::decode(&$value.ottla_notes),
        }
    };
}

impl LogRecord for Record {
    fn encode(&self) -> KeyValue {
        const FITS: &str = "the length of the group id was checked";
        let (key, value) = match self {
            Record::Snapshot(key, snapshot) => {
                let value = snapshot.as_ref().map(|it| ShareSnapshotValue {
                    snapshot_epoch: it.snapshot_epoch,
                    state_epoch: it.state_epoch,
                    leader_epoch: it.progress.leader_epoch.0,
                    start_offset: it.progress.start_offset.0,
                    delivery_complete_count: it.progress.delivery_complete_count,
                    create_timestamp: it.created.0,
                    write_timestamp: it.written.0,
                    state_batches: state_batches!(it.progress.batches => share_snapshot_value),
                    ottla_notes: it.progress.notes.encode(),
                });
                let value = value.map(|it| encode_value(&it, 0));
                (convert!(key key => ShareSnapshotKey), value)
            }
            Record::Update {
                key,
                snapshot_epoch,
                update,
            } => {
                let value = ShareUpdateValue {
                    snapshot_epoch: *snapshot_epoch,
                    leader_epoch: update.leader_epoch.0,
                    start_offset: update.start_offset.0,
                    delivery_complete_count: update.delivery_complete_count,
                    state_batches: state_batches!(update.batches => share_update_value),
                    ottla_notes: update.notes.encode(),
                };
                let value = encode_value(&value, 0);
                (convert!(key key => ShareUpdateKey), Some(value))
            }
        };
        KeyValue {
            key: Some(key.expect(FITS)),
            value: value.map(|it| it.expect(FITS)),
        }
    }

    fn decode(key_value: &KeyValue) -> Result<Option<Record>, RecordError> {
        let key = match ShareRecordKey::decode(key_value.key.clone().unwrap_or_default()) {
            Err(DecodeError::UnknownRecordType(_)) => return Ok(None),
            key => key.map_err(invalid)?,
        };
        Ok(match (key, key_value.value.clone()) {
            (ShareRecordKey::ShareSnapshot(key), None) => {
                Some(Record::Snapshot(convert!(key key), None))
            }
            (ShareRecordKey::ShareSnapshot(key), Some(value)) => {
                let value: ShareSnapshotValue = decode_value(value).map_err(invalid)?;
                let snapshot = Snapshot {
                    snapshot_epoch: value.snapshot_epoch,
                    state_epoch: value.state_epoch,
                    created: TimestampMs(value.create_timestamp),
                    written: TimestampMs(value.write_timestamp),
                    progress: convert!(progress value),
                };
                Some(Record::Snapshot(convert!(key key), Some(snapshot)))
            }
            (ShareRecordKey::ShareUpdate(_), None) => None,
            (ShareRecordKey::ShareUpdate(key), Some(value)) => {
                let value: ShareUpdateValue = decode_value(value).map_err(invalid)?;
                Some(Record::Update {
                    key: convert!(key key),
                    snapshot_epoch: value.snapshot_epoch,
                    update: convert!(progress value),
                })
            }
        })
    }
}

fn invalid(why: impl std::fmt::Display) -> RecordError {
    RecordError {
        reason: format!("__share_group_state: {why}"),
    }
}
