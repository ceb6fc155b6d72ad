//! Checks the batches of the source, and makes those that fill a gap.

use bytes::Bytes;
use partition::ProducerState;
use records::control::end_transaction_batch;
use records::{
    Attributes, Batch, BatchError, BatchHeader, Batches, EndTransactionMarker, TransactionResult,
    layout,
};
use types::{LeaderEpoch, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

/// The widest empty batch. The index of a segment has 31 bits for its offsets.
const WIDTH_MAX: i64 = 1 << 30;

/// The whole batches of a response that follow `end`. An error concerns the first of them.
pub(super) fn after(mut end: NextOffset, records: Bytes) -> Result<Vec<Batch>, String> {
    let mut batches = Vec::new();
    for batch in Batches::new(records) {
        let checked = match batch {
            // A response can end inside a batch.
            Err(BatchError::Truncated { .. }) => break,
            Ok(batch) if batch.header().next_offset() <= end => continue,
            batch => batch
                .map_err(|it| unreadable(end, &it))
                .and_then(|it| check(it, end)),
        };
        match checked {
            Ok(batch) => {
                end = batch.header().next_offset();
                batches.push(batch);
            }
            Err(why) if batches.is_empty() => return Err(why),
            Err(_) => break,
        }
    }
    Ok(batches)
}

fn check(batch: Batch, end: NextOffset) -> Result<Batch, String> {
    let header = batch.header();
    let codec = header.attributes.codec().map_err(BatchError::from);
    (codec.and_then(|_| batch.verify_crc())).map_err(|it| unreadable(end, &it))?;
    match header.base_offset.is_before(end) {
        true => Err(diverged(end)),
        false => Ok(batch),
    }
}

fn unreadable(end: NextOffset, error: &BatchError) -> String {
    let next = match error {
        BatchError::UnsupportedMagic(_) => {
            "Ottla stores no batches from before Kafka 0.11, so use a backup or MirrorMaker, or delete them there"
        }
        _ => "repair the source, or delete the records up to the next sound batch there",
    };
    format!(
        "the source's batch at offset {end} cannot be copied ({error}); {next}, and then run `ottla link resume`"
    )
}

pub(super) fn diverged(end: NextOffset) -> String {
    format!(
        "the source has lost records before offset {end} that the copy has, as after an unclean election or a restore; \
         `ottla link failover` keeps this history, and `ottla topic delete --force` copies that of the source"
    )
}

/// Whether compaction has removed records from these batches, or between them.
pub(super) fn has_hole(mut end: NextOffset, batches: &[Batch]) -> bool {
    batches.iter().map(Batch::header).any(|it| {
        let expected = std::mem::replace(&mut end, it.next_offset());
        // The source has such batches if it is a copy itself, or has failed over.
        let is_filling =
            it.records_count == 0 && it.max_timestamp == TimestampMs::NONE && !it.has_producer_id();
        end.0 - expected.0 > i64::from(it.records_count)
            && !(is_filling && it.base_offset == expected.position())
    })
}

/// Batches without records for the offsets `from..to`.
///
/// The first is at `from`. A follower learns the start of a leader epoch from its first batch, and would
/// otherwise let an old leader keep what that has appended in the gap.
pub(super) fn filling(from: NextOffset, to: NextOffset) -> Vec<Batch> {
    match to.0 - from.0 {
        ..=0 => Vec::new(),
        width @ ..=WIDTH_MAX => vec![empty(from.position(), width)],
        _ => vec![empty(from.position(), 1), empty(Offset(to.0 - 1), 1)],
    }
}

fn empty(base_offset: Offset, width: i64) -> Batch {
    let header = BatchHeader {
        base_offset,
        batch_length: 0,
        leader_epoch: LeaderEpoch::NONE,
        magic: layout::MAGIC,
        crc: 0,
        attributes: Attributes::default(),
        last_offset_delta: (width - 1) as i32,
        base_timestamp: TimestampMs::NONE,
        max_timestamp: TimestampMs::NONE,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: Sequence::NONE,
        records_count: 0,
    };
    Batch::parse(&records::filter::emptied(&header)).expect("it was built just now")
}

/// Aborts the open transactions, and fills the rest of `from..to`. `None` if their markers do not fit.
pub(super) fn bridge(
    producers: &ProducerState,
    from: NextOffset,
    to: NextOffset,
    now: TimestampMs,
) -> Option<Vec<Batch>> {
    let open = producers
        .open_transactions()
        .filter_map(|(_, id)| Some((id, producers.producer(id)?)));
    let markers = open.zip(from.0..).map(|((id, entry), offset)| {
        let marker = EndTransactionMarker {
            result: TransactionResult::Abort,
            coordinator_epoch: entry.coordinator_epoch.max(0),
        };
        let mut batch = end_transaction_batch(id, entry.producer_epoch, marker, now).to_vec();
        layout::set_base_offset(&mut batch, Offset(offset));
        Batch::parse(&batch.into()).expect("it was built just now")
    });
    let mut batches = Vec::from_iter(markers);
    let end = NextOffset(from.0 + batches.len() as i64);
    batches.extend(filling(end, to));
    (end <= to).then_some(batches)
}

#[cfg(test)]
mod tests {
    use records::{BatchBuilder, Codec};

    use super::*;

    fn batch(base_offset: i64, records: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None).base_offset(Offset(base_offset));
        for _ in 0..records {
            builder.append(TimestampMs(1), None, Some(b"v"), &[]);
        }
        builder.build().to_vec()
    }

    fn offsets(end: i64, parts: &[&[u8]]) -> Result<Vec<i64>, String> {
        let batches = after(NextOffset(end), parts.concat().into())?;
        Ok(batches.iter().map(|it| it.header().base_offset.0).collect())
    }

    #[test]
    fn sound_batches_are_copied_up_to_a_bad_one() {
        let (first, second) = (batch(0, 2), batch(5, 2));
        let mut corrupt = second.clone();
        *corrupt.last_mut().unwrap() ^= 1;
        assert_eq!(offsets(2, &[&first, &second, &second[..70]]), Ok(vec![5]));
        assert_eq!(offsets(0, &[&first, &corrupt]), Ok(vec![0]));
        assert!(offsets(2, &[&corrupt]).unwrap_err().contains("checksum"));
        assert!(
            offsets(1, &[&first])
                .unwrap_err()
                .contains("has lost records")
        );
    }

    #[test]
    fn a_filling_begins_and_ends_with_its_gap() {
        for width in [1, 2, WIDTH_MAX, WIDTH_MAX + 1, 1 << 40] {
            let batches = filling(NextOffset(7), NextOffset(7 + width));
            assert_eq!(batches[0].header().base_offset, Offset(7));
            assert_eq!(batches.last().unwrap().header().next_offset().0, 7 + width);
            assert!(batches.iter().all(|it| it.verify_crc().is_ok()));
            assert_eq!(has_hole(NextOffset(7), &batches), width > WIDTH_MAX);
            assert!(has_hole(NextOffset(6), &batches));
        }
    }
}
