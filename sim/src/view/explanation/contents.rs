//! Finds the appended batches among the bytes that nodes have written, and decodes their records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::Bytes;
use env::Seen;
use metadata::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use protocol::{
    DecodeError, GroupRecordKey, GroupRecordValue, MetadataRecord, ShareRecordKey,
    ShareRecordValue, TransactionRecordKey, TransactionRecordValue,
};
use records::{Batch, Batches, Record};
use types::{TopicPartition, Uuid};

use crate::recording::{Recording, Value, What};

/// Where a batch has its checksum.
const CRC_AT: usize = 17;
const RECORDS_BYTES_MAX: usize = 16 << 20;

/// The batches by their checksums. One that never reached a disk is missing.
pub(super) struct Contents(BTreeMap<u32, Batch>);

/// A record of an internal topic or of the metadata log.
pub(super) struct Internal {
    /// The name of its type, such as `OffsetCommit`.
    pub name: String,
    /// The fields of its key and its value.
    pub fields: Value,
    pub is_tombstone: bool,
}

impl Contents {
    pub(super) fn of(recording: &Recording, writes: &[Bytes]) -> Contents {
        let crcs = recording.entries.iter().filter_map(|it| match it.what {
            What::Replica(_, Seen::Appended { crc, .. }) => Some(crc),
            _ => None,
        });
        let (mut wanted, mut found) = (crcs.collect::<BTreeSet<_>>(), BTreeMap::new());
        // The journal puts bytes of its own between batches, so each position is tried.
        for bytes in writes {
            for (start, head) in bytes.windows(CRC_AT + 4).enumerate() {
                if let [.., 2, a, b, c, d] = *head
                    && let crc = u32::from_be_bytes([a, b, c, d])
                    && wanted.contains(&crc)
                    && let Some(Ok(batch)) = Batches::new(bytes.slice(start..)).next()
                    && batch.verify_crc().is_ok()
                {
                    wanted.remove(&crc);
                    found.insert(crc, batch);
                }
            }
        }
        Contents(found)
    }

    pub(super) fn batch(&self, crc: u32) -> Option<&Batch> {
        self.0.get(&crc)
    }
}

/// Nothing for a control batch, or for a topic of users.
pub(super) fn internal_records(
    recording: &Recording,
    at: TopicPartition,
    batch: &Batch,
) -> Vec<Internal> {
    let decode: fn(Record) -> Option<Internal> =
        match recording.topics.get(&at.topic_id).map(String::as_str) {
            _ if batch.header().attributes.is_control() => return Vec::new(),
            _ if at.topic_id == Uuid::METADATA_TOPIC => |record| {
                let value = MetadataRecord::decode(record.value?).ok()?;
                Some(internal(&value, Some(&())))
            },
            Some(OFFSETS_TOPIC) => |record| {
                let key = GroupRecordKey::decode(record.key?).ok()?;
                pair(
                    &key,
                    key.record_type(),
                    record.value,
                    GroupRecordValue::decode,
                )
            },
            Some(TRANSACTIONS_TOPIC) => |record| {
                let key = TransactionRecordKey::decode(record.key?).ok()?;
                pair(
                    &key,
                    key.record_type(),
                    record.value,
                    TransactionRecordValue::decode,
                )
            },
            Some(SHARE_STATE_TOPIC) => |record| {
                let key = ShareRecordKey::decode(record.key?).ok()?;
                pair(
                    &key,
                    key.record_type(),
                    record.value,
                    ShareRecordValue::decode,
                )
            },
            _ => return Vec::new(),
        };
    let records = batch.records(RECORDS_BYTES_MAX).into_iter().flatten();
    records.flatten().filter_map(decode).collect()
}

fn pair<V: Debug>(
    key: &dyn Debug,
    record_type: i16,
    value: Option<Bytes>,
    decode: fn(i16, Bytes) -> Result<V, DecodeError>,
) -> Option<Internal> {
    let value = value.map(|it| decode(record_type, it)).transpose().ok()?;
    Some(internal(key, value.as_ref().map(|it| it as &dyn Debug)))
}

fn internal(key: &dyn Debug, value: Option<&dyn Debug>) -> Internal {
    let key = format!("{key:?}");
    let name = key.split('(').next().unwrap_or_default();
    let mut fields = Value::parse(&key).fields().to_vec();
    fields.extend_from_slice(Value::parse(&format!("{value:?}")).fields());
    Internal {
        name: name.trim_end_matches("Record").to_owned(),
        fields: Value::Struct(String::new(), fields),
        is_tombstone: value.is_none(),
    }
}
