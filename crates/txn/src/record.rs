//! The records of `__transaction_state`, in Kafka's format. Each has the whole state of one id.

use protocol::record::{decode_value, encode_key, encode_value};
use protocol::transaction_log_value::PartitionsSchema;
use protocol::{Message, Reader, Str, TransactionLogKey, TransactionLogValue};
use state_machine::{KeyValue, LogRecord, Producer, RecordError};
use types::{ProducerId, TimestampMs};

use crate::transaction::{Partitions, State, Transaction, by_topic};

const KEY_TYPE: i16 = 0;
const VALUE_VERSION: i16 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Record {
    pub transactional_id: Str,
    /// `None` is a tombstone.
    pub value: Option<Transaction>,
}

impl LogRecord for Record {
    fn encode(&self) -> KeyValue {
        const FITS: &str = "a text that was received can be written";
        let key = TransactionLogKey {
            transactional_id: self.transactional_id.clone(),
        };
        let value = self.value.as_ref().map(to_value);
        KeyValue {
            key: Some(encode_key(&key).expect(FITS)),
            value: value.map(|value| encode_value(&value, VALUE_VERSION).expect(FITS)),
        }
    }

    fn decode(key_value: &KeyValue) -> Result<Option<Record>, RecordError> {
        let mut key = Reader::new(key_value.key.clone().unwrap_or_default());
        if key.i16().map_err(invalid)? != KEY_TYPE {
            return Ok(None);
        }
        let key = TransactionLogKey::decode(&mut key, 0).map_err(invalid)?;
        let value = key_value.value.clone().map(decode_value).transpose();
        Ok(Some(Record {
            transactional_id: key.transactional_id.detached(),
            value: value.map_err(invalid)?.map(from_value).transpose()?,
        }))
    }
}

fn invalid(why: impl std::fmt::Display) -> RecordError {
    RecordError {
        reason: format!("__transaction_state: {why}"),
    }
}

fn to_value(txn: &Transaction) -> TransactionLogValue {
    let topics = by_topic(&txn.partitions, |topic, partition_ids| PartitionsSchema {
        topic,
        partition_ids,
    });
    TransactionLogValue {
        producer_id: txn.producer.id.0,
        previous_producer_id: txn.previous_id.unwrap_or(ProducerId::NONE).0,
        next_producer_id: txn.next_id.unwrap_or(ProducerId::NONE).0,
        producer_epoch: txn.producer.epoch.0,
        next_producer_epoch: -1,
        transaction_timeout_ms: txn.timeout_ms,
        transaction_status: txn.state as i8,
        transaction_partitions: (txn.state != State::Empty).then_some(topics),
        transaction_last_update_timestamp_ms: txn.updated.0,
        transaction_start_timestamp_ms: txn.started.0,
        client_transaction_version: if txn.is_bumped { 2 } else { 0 },
    }
}

fn from_value(value: TransactionLogValue) -> Result<Transaction, RecordError> {
    let status = value.transaction_status;
    let state = State::ALL.into_iter().find(|state| *state as i8 == status);
    let other_id = |id| (id >= 0 && id != value.producer_id).then_some(ProducerId(id));
    let mut partitions = Partitions::new();
    for topic in value.transaction_partitions.iter().flatten() {
        let name = topic.topic.detached();
        partitions.extend(topic.partition_ids.iter().map(|it| (name.clone(), *it)));
    }
    Ok(Transaction {
        producer: Producer::new(value.producer_id, value.producer_epoch),
        previous_id: other_id(value.previous_producer_id),
        next_id: other_id(value.next_producer_id),
        is_bumped: value.client_transaction_version >= 2,
        timeout_ms: value.transaction_timeout_ms,
        state: state.ok_or_else(|| invalid(format!("the state {status} is unknown")))?,
        partitions,
        started: TimestampMs(value.transaction_start_timestamp_ms),
        updated: TimestampMs(value.transaction_last_update_timestamp_ms),
    })
}
