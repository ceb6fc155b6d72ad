//! Reads the records of a fetch response.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::fetch_response::AbortedTransaction;
use records::{
    Batch, BatchError, BatchHeader, Batches, ControlRecord, Header, Record, TimestampType,
    TransactionResult,
};
use types::{LeaderEpoch, Offset, TimestampMs};

use super::Position;
use crate::metadata::TopicPartition;

/// A record with its position and metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerRecord {
    /// The partition.
    pub at: TopicPartition,
    /// The offset.
    pub offset: Offset,
    /// The timestamp.
    pub timestamp: TimestampMs,
    /// Who set the timestamp.
    pub timestamp_type: TimestampType,
    /// The epoch of the leader that wrote the record, or -1.
    pub leader_epoch: LeaderEpoch,
    /// The key.
    pub key: Option<Bytes>,
    /// The value; `None` is a tombstone on a compacted topic.
    pub value: Option<Bytes>,
    /// The headers.
    pub headers: Vec<Header>,
}

impl ConsumerRecord {
    #[inline]
    pub(super) fn new(at: &TopicPartition, batch: &BatchHeader, record: Record) -> ConsumerRecord {
        ConsumerRecord {
            at: at.clone(),
            offset: record.offset,
            timestamp: record.timestamp,
            timestamp_type: batch.attributes.timestamp_type(),
            leader_epoch: batch.leader_epoch,
            key: record.key,
            value: record.value,
            headers: record.headers,
        }
    }

    /// The position after this record.
    #[inline]
    pub(crate) fn next_position(&self) -> Position {
        position(self.offset.plus(1), self.leader_epoch)
    }
}

#[inline]
pub(super) fn position(offset: Offset, epoch_before: LeaderEpoch) -> Position {
    (offset, (epoch_before.0 >= 0).then_some(epoch_before))
}

/// The records of one partition in a fetch response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decoded {
    /// In order, starting at the requested position.
    pub records: Vec<ConsumerRecord>,
    /// The next position and the epoch of the last batch. `None` if there was no whole batch.
    pub next: Option<(Offset, LeaderEpoch)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading<'a> {
    pub at: &'a TopicPartition,
    pub position: Offset,
    /// The aborted transactions in this range. `None` for `read_uncommitted`.
    pub aborted: Option<&'a [AbortedTransaction]>,
    pub check_crc: bool,
    pub decompressed_bytes_max: usize,
}

/// Reads the records from the position on. Ignores an incomplete batch at the end, which the next
/// fetch will contain.
pub(crate) fn decode(bytes: Bytes, reading: Reading<'_>) -> Result<Decoded, BatchError> {
    let mut records = Vec::new();
    let next = visit(bytes, reading, |batch| {
        read_batch(&batch, &reading, &mut records)
    })?;
    Ok(Decoded { records, next })
}

/// Passes on the batches that have records for the reader. Returns the position after all complete batches.
///
/// It verifies the checksums of the other batches. Those that it passes on are verified by whoever reads them, because
/// that also loads them into the cache.
pub(super) fn visit(
    bytes: Bytes,
    reading: Reading<'_>,
    mut take: impl FnMut(Batch) -> Result<(), BatchError>,
) -> Result<Option<(Offset, LeaderEpoch)>, BatchError> {
    let mut next = None;
    let mut aborted: Vec<&AbortedTransaction> = reading.aborted.unwrap_or(&[]).iter().collect();
    aborted.sort_by_key(|t| std::cmp::Reverse(t.first_offset));
    // Producers whose current transaction was aborted.
    let mut aborting = BTreeSet::new();
    for batch in Batches::new(bytes) {
        let batch = match batch {
            Ok(batch) => batch,
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => return Err(error),
        };
        let header = *batch.header();
        let last = header.last_offset();
        while let Some(transaction) = aborted.pop_if(|t| t.first_offset <= last.0) {
            aborting.insert(transaction.producer_id);
        }
        let hidden = if header.attributes.is_control() {
            if is_abort(&batch)? {
                aborting.remove(&header.producer_id.0);
            }
            true
        } else {
            reading.aborted.is_some()
                && header.attributes.is_transactional()
                && aborting.contains(&header.producer_id.0)
        };
        if last >= reading.position && !hidden {
            take(batch)?;
        } else if reading.check_crc {
            batch.verify_crc()?;
        }
        if last >= reading.position {
            next = Some((last.plus(1), header.leader_epoch));
        }
    }
    Ok(next)
}

fn is_abort(batch: &Batch) -> Result<bool, BatchError> {
    // Compaction can leave a marker without its record, when its transaction has no batches left.
    if !batch.header().attributes.is_transactional() || batch.header().records_count == 0 {
        return Ok(false);
    }
    Ok(matches!(
        ControlRecord::of_batch(batch)?,
        ControlRecord::EndTransaction(marker) if marker.result == TransactionResult::Abort
    ))
}

fn read_batch(
    batch: &Batch,
    reading: &Reading<'_>,
    records: &mut Vec<ConsumerRecord>,
) -> Result<(), BatchError> {
    if reading.check_crc {
        batch.verify_crc()?;
    }
    for record in batch.records(reading.decompressed_bytes_max)? {
        let record = record?;
        if record.offset >= reading.position {
            records.push(ConsumerRecord::new(reading.at, batch.header(), record));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use records::{BatchBuilder, Codec, EndTransactionMarker};
    use types::{ProducerEpoch, ProducerId, Sequence};

    use super::*;

    fn batch(base: i64, values: &[&str], producer: Option<i64>) -> Bytes {
        let mut builder = BatchBuilder::new(Codec::Snappy)
            .base_offset(Offset(base))
            .leader_epoch(LeaderEpoch(4))
            .transactional(producer.is_some());
        if let Some(id) = producer {
            builder.set_producer(ProducerId(id), ProducerEpoch(0), Sequence(0));
        }
        for value in values {
            builder.append(TimestampMs(1), None, Some(value.as_bytes()), &[]);
        }
        builder.build()
    }

    fn marker(base: i64, producer: i64, result: TransactionResult) -> Bytes {
        let marker = EndTransactionMarker {
            result,
            coordinator_epoch: 0,
        };
        let (id, epoch) = (ProducerId(producer), ProducerEpoch(0));
        let batch = records::control::end_transaction_batch(id, epoch, marker, TimestampMs(1));
        let mut bytes = batch.to_vec();
        records::layout::set_base_offset(&mut bytes, Offset(base));
        Bytes::from(bytes)
    }

    fn read(
        parts: &[Bytes],
        position: i64,
        aborted: Option<&[AbortedTransaction]>,
    ) -> (Vec<String>, Option<i64>) {
        let at = TopicPartition::new("t", 0);
        let reading = Reading {
            at: &at,
            position: Offset(position),
            aborted,
            check_crc: true,
            decompressed_bytes_max: 1 << 20,
        };
        let decoded = decode(Bytes::from(parts.concat()), reading).unwrap();
        let text = |r: &ConsumerRecord| {
            let value = r.value.as_deref().unwrap();
            format!("{}{}", std::str::from_utf8(value).unwrap(), r.offset)
        };
        let texts = decoded.records.iter().map(text).collect();
        (texts, decoded.next.map(|(offset, _)| offset.0))
    }

    #[test]
    fn starts_within_a_batch_and_stops_before_a_cut() {
        let parts = [batch(10, &["a", "b", "c"], None), batch(13, &["d"], None)];
        assert_eq!(
            read(&parts, 11, None),
            (vec!["b11".into(), "c12".into(), "d13".into()], Some(14))
        );
        let cut = [parts[0].clone(), parts[1].slice(..parts[1].len() - 1)];
        assert_eq!(read(&cut, 12, None), (vec!["c12".into()], Some(13)));
        assert_eq!(read(&cut[1..], 13, None), (vec![], None));
        // A batch before the position changes nothing.
        assert_eq!(read(&cut[..1], 13, None), (vec![], None));
    }

    #[test]
    fn aborted_records_are_hidden_up_to_their_marker() {
        let parts = [
            batch(0, &["x"], Some(7)),
            batch(1, &["y"], Some(8)),
            batch(2, &["plain"], None),
            marker(3, 7, TransactionResult::Abort),
            batch(4, &["z"], Some(7)),
            marker(5, 8, TransactionResult::Commit),
            marker(6, 7, TransactionResult::Commit),
        ];
        let aborted = [AbortedTransaction {
            producer_id: 7,
            first_offset: 0,
        }];
        let (committed, next) = read(&parts, 0, Some(&aborted));
        assert_eq!(
            (committed, next),
            (vec!["y1".into(), "plain2".into(), "z4".into()], Some(7))
        );
        let (all, _) = read(&parts, 0, None);
        assert_eq!(all, ["x0", "y1", "plain2", "z4"]);
        // The transaction began before this range.
        let (rest, _) = read(&parts[3..], 3, Some(&[]));
        assert_eq!(rest, ["z4"]);
    }

    #[test]
    fn damage_is_found() {
        let mut bytes = batch(0, &["aaaa"], None).to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        let at = TopicPartition::new("t", 0);
        let reading = Reading {
            at: &at,
            position: Offset(0),
            aborted: None,
            check_crc: true,
            decompressed_bytes_max: 100,
        };
        let error = decode(Bytes::from(bytes), reading).unwrap_err();
        assert!(matches!(error, BatchError::CrcMismatch { .. }));
    }
}
