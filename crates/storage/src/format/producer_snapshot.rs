//! Producer snapshots: Kafka's file `<offset>.snapshot` has the state of all producers at that
//! offset.
//!
//! Recovery ignores a snapshot that is damaged or after the end of the log, and reads the batches
//! instead. Only a snapshot knows the batches before the log start.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use partition::{ProducerRow, ProducerState};
use types::{Mono, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

const VERSION: i16 = 1;
const HEAD: usize = 2 + 4;
const ENTRY: usize = 8 + 2 + 4 + 8 + 4 + 8 + 4 + 8;

/// About the size of a snapshot. A producer has one to five rows.
pub(crate) fn estimated_bytes(producers: &ProducerState) -> usize {
    3 * ENTRY * producers.len()
}

/// There can be megabytes of rows. New memory costs most of the time, so this allocates only the result.
#[must_use]
pub fn encode(producers: impl Iterator<Item = ProducerRow> + Clone) -> Bytes {
    let count = producers.clone().count();
    let mut out = BytesMut::with_capacity(HEAD + 4 + count * ENTRY);
    out.put_i16(VERSION);
    out.put_u32(0);
    out.put_i32(i32::try_from(count).expect("fewer producers than 2^31"));
    producers
        .map(encode_row)
        .for_each(|row| out.extend_from_slice(&row));
    let crc = records::crc32c(&out[HEAD..]);
    out[2..HEAD].copy_from_slice(&crc.to_be_bytes());
    out.freeze()
}

#[inline]
fn encode_row(entry: ProducerRow) -> [u8; ENTRY] {
    let mut row = [0; ENTRY];
    let mut out = &mut row[..];
    out.put_i64(entry.producer_id.0);
    out.put_i16(entry.producer_epoch.0);
    out.put_i32(entry.last_sequence.0);
    out.put_i64(entry.last_offset.0);
    out.put_i32(entry.offset_delta);
    out.put_i64(entry.timestamp.0);
    out.put_i32(entry.coordinator_epoch);
    out.put_i64(entry.current_txn_first_offset.map_or(-1, |first| first.0));
    row
}

/// Returns `None` if the content is damaged.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<Vec<ProducerRow>> {
    rows(bytes).map(Iterator::collect)
}

fn rows(bytes: &[u8]) -> Option<impl Iterator<Item = ProducerRow>> {
    if bytes.len() < HEAD + 4 {
        return None;
    }
    let (mut head, mut body) = bytes.split_at(HEAD);
    if head.get_i16() != VERSION || head.get_u32() != records::crc32c(body) {
        return None;
    }
    let count = usize::try_from(body.get_i32()).ok()?;
    if body.len() != count.checked_mul(ENTRY)? {
        return None;
    }
    let entries = super::entries::<ENTRY>(body).map(|mut entry| ProducerRow {
        producer_id: ProducerId(entry.get_i64()),
        producer_epoch: ProducerEpoch(entry.get_i16()),
        last_sequence: Sequence(entry.get_i32()),
        last_offset: Offset(entry.get_i64()),
        offset_delta: entry.get_i32(),
        timestamp: TimestampMs(entry.get_i64()),
        coordinator_epoch: entry.get_i32(),
        current_txn_first_offset: Some(Offset(entry.get_i64())).filter(|first| first.0 >= 0),
    });
    Some(entries)
}

/// Returns `None` if the content is damaged.
pub(crate) fn restore(bytes: &[u8]) -> Option<ProducerState> {
    // Without a list of the rows, a start needs no more memory than writing the snapshot did.
    rows(bytes).map(|rows| ProducerState::from_rows(Mono::default(), rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_and_every_flipped_bit_is_noticed() {
        let entries = [ProducerRow {
            producer_id: ProducerId(4),
            producer_epoch: ProducerEpoch(1),
            last_sequence: Sequence(9),
            last_offset: Offset(19),
            offset_delta: 4,
            timestamp: TimestampMs(1000),
            coordinator_epoch: -1,
            current_txn_first_offset: None,
        }];
        let bytes = encode(entries.into_iter());
        assert_eq!(decode(&bytes).as_deref(), Some(&entries[..]));
        for bit in 0..bytes.len() * 8 {
            let mut wrong = bytes.to_vec();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&wrong), None, "bit {bit}");
        }
        for cut in 0..bytes.len() {
            assert_eq!(decode(&bytes[..cut]), None);
        }
        assert_eq!(decode(&encode(std::iter::empty())), Some(Vec::new()));
    }
}
