//! Converts between the records of a core and batches.

use bytes::Bytes;
use records::{
    BatchBuilder, BatchError, BatchHeader, Batches, Codec, ControlRecord, TransactionResult,
};
use types::{Offset, ProducerId, Sequence, TimestampMs, Wall};

use crate::{KeyValue, LogRecord, Producer};

/// The largest size of a decompressed batch. The size of decisions is limited, so batches are much
/// smaller.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// A part of the log that the core cannot read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("offset {offset}: {reason}")]
pub struct Unreadable {
    /// The offset of the record or of its batch.
    pub offset: Offset,
    pub reason: String,
}

/// Builds a batch from records. The log sets its offset and epoch.
#[must_use]
pub fn batch_of<'a, R: LogRecord + 'a>(
    records: impl IntoIterator<Item = &'a R>,
    transaction: Option<Producer>,
    now: Wall,
) -> Bytes {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some(Producer { id, epoch }) = transaction {
        // Kafka's coordinators write sequence 0, too. Nobody checks it.
        builder = builder.producer(id, epoch, Sequence(0)).transactional(true);
    }
    for record in records {
        let KeyValue { key, value } = record.encode();
        builder.append(
            TimestampMs::from(now),
            key.as_deref(),
            value.as_deref(),
            &[],
        );
    }
    builder.build()
}

/// Calls `each` for all records from `from` on, and returns the header of the last batch. Skips control
/// batches, transactional batches and unknown types of records.
///
/// # Errors
/// The first record that cannot be read, or that `each` refuses.
pub fn for_each_record<R: LogRecord>(
    batches: Bytes,
    from: Offset,
    mut each: impl FnMut(R) -> Result<(), String>,
) -> Result<Option<BatchHeader>, Unreadable> {
    for_each_entry(batches, from, |entry| match entry {
        Entry::Record(record) => each(record),
        Entry::Pending(..) | Entry::Marker(..) => Ok(()),
    })
}

pub(crate) enum Entry<R> {
    Record(R),
    Pending(ProducerId, R),
    Marker(ProducerId, TransactionResult),
}

pub(crate) fn for_each_entry<R: LogRecord>(
    batches: Bytes,
    from: Offset,
    mut each: impl FnMut(Entry<R>) -> Result<(), String>,
) -> Result<Option<BatchHeader>, Unreadable> {
    let mut last: Option<BatchHeader> = None;
    for batch in Batches::new(batches) {
        let start = last.map_or(from, |last| last.next_offset().position());
        let unreadable = |offset, reason| Unreadable { offset, reason };
        let in_batch = |error: BatchError| unreadable(start, error.to_string());
        let batch = batch.map_err(in_batch)?;
        last = Some(*batch.header());
        let BatchHeader {
            attributes,
            producer_id,
            ..
        } = *batch.header();
        if attributes.is_control() && !attributes.is_transactional() {
            continue;
        }
        for record in batch.records(DECOMPRESSED_BYTES_MAX).map_err(in_batch)? {
            let record = record.map_err(in_batch)?;
            if record.offset < from {
                continue;
            }
            let entry = if attributes.is_control() {
                match ControlRecord::parse(&record).map_err(in_batch)? {
                    ControlRecord::EndTransaction(it) => Entry::Marker(producer_id, it.result),
                    _ => continue,
                }
            } else {
                let key_value = KeyValue {
                    key: record.key,
                    value: record.value,
                };
                match R::decode(&key_value).map_err(|it| unreadable(record.offset, it.reason))? {
                    Some(it) if attributes.is_transactional() => Entry::Pending(producer_id, it),
                    Some(it) => Entry::Record(it),
                    None => continue,
                }
            };
            each(entry).map_err(|reason| unreadable(record.offset, reason))?;
        }
    }
    Ok(last)
}
