//! Finds records of a batch by their timestamps, for ListOffsets.

use types::{NextOffset, Offset, TimestampMs};

use crate::iter::Batch;
use crate::layout::BatchError;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimestampedOffset {
    pub offset: Offset,
    pub timestamp: TimestampMs,
}

/// The first record from offset `from` on with this timestamp or a later one.
///
/// Like Kafka, it finds the first by offset, which is not always the earliest by time. If the
/// maximum timestamp in the header is too small, the batch is not decompressed.
pub fn first_at_or_after(
    batch: &Batch,
    timestamp: TimestampMs,
    from: Offset,
    max_decompressed_bytes: usize,
) -> Result<Option<TimestampedOffset>, BatchError> {
    let header = batch.header();
    if header.max_timestamp < timestamp || header.records_count == 0 {
        return Ok(None);
    }
    find(batch, max_decompressed_bytes, |found| {
        found.timestamp >= timestamp && found.offset >= from
    })
}

/// The record with the largest timestamp between `from` and `end`; the first one if there are
/// several. `None` if no record has a timestamp.
pub fn max_timestamp(
    batch: &Batch,
    from: Offset,
    end: NextOffset,
    max_decompressed_bytes: usize,
) -> Result<Option<TimestampedOffset>, BatchError> {
    if batch.header().max_timestamp == TimestampMs::NONE || batch.header().records_count == 0 {
        return Ok(None);
    }
    let mut best: Option<TimestampedOffset> = None;
    find(batch, max_decompressed_bytes, |found| {
        let counts = found.offset >= from && found.offset.is_before(end);
        let least = best.map_or(TimestampMs::NONE, |best| best.timestamp);
        if counts && found.timestamp > least {
            best = Some(found);
        }
        false
    })?;
    Ok(best)
}

fn find(
    batch: &Batch,
    max_decompressed_bytes: usize,
    mut wanted: impl FnMut(TimestampedOffset) -> bool,
) -> Result<Option<TimestampedOffset>, BatchError> {
    let header = batch.header();
    for view in batch.records(max_decompressed_bytes)?.views() {
        let view = view?;
        let found = TimestampedOffset {
            offset: header.offset_of(view.offset_delta),
            timestamp: header.timestamp_of(view.timestamp_delta),
        };
        if wanted(found) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}
