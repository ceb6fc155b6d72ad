//! Removes records from a batch, for compaction.
//!
//! The other records keep their offsets and timestamps. The batch keeps its first and last offset,
//! producer, sequences and transactional attributes, because fetch positions and producer state
//! depend on them.

use bytes::Bytes;
use types::{Offset, TimestampMs};

use crate::builder::{finish, write_view};
use crate::compression::Codec;
use crate::iter::{Batch, RecordIter};
use crate::layout::{BatchError, BatchHeader, HEADER_SIZE};
use crate::walk::RecordView;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Filtered {
    /// All records stay.
    Unchanged,
    /// Records were removed, or the batch got a delete horizon.
    Rebuilt(Bytes),
    /// No records stay. Keep an empty batch if it is the last of its producer: see [`emptied`].
    Empty,
}

/// Keeps the records for which `keep` returns true.
///
/// If the batch has no delete horizon yet and a tombstone or transaction marker stays in it, it
/// gets `delete_horizon`. An existing horizon never changes (KIP-534).
///
/// **Errors**: if the batch cannot be read. Then keep it unchanged.
pub fn retain(
    batch: &Batch,
    delete_horizon: Option<TimestampMs>,
    max_decompressed_bytes: usize,
    keep: impl FnMut(Offset, &RecordView<'_>) -> bool,
) -> Result<Filtered, BatchError> {
    retain_records(
        &batch.records(max_decompressed_bytes)?,
        delete_horizon,
        keep,
    )
}

/// [`retain`] for a batch that is decompressed already. `keep` gets each record once, in order.
pub fn retain_records(
    records: &RecordIter,
    delete_horizon: Option<TimestampMs>,
    keep: impl FnMut(Offset, &RecordView<'_>) -> bool,
) -> Result<Filtered, BatchError> {
    let has_horizon = records.header().attributes.has_delete_horizon();
    retain_with_horizon(records, delete_horizon.filter(|_| !has_horizon), keep)
}

/// [`retain_records`], but `delete_horizon` also replaces an existing horizon.
pub fn retain_with_horizon(
    records: &RecordIter,
    delete_horizon: Option<TimestampMs>,
    mut keep: impl FnMut(Offset, &RecordView<'_>) -> bool,
) -> Result<Filtered, BatchError> {
    let header = records.header();
    // First decide, then copy: most batches either stay unchanged or become empty.
    let mut stays = Vec::with_capacity(records.views().remaining() as usize);
    let mut size = HEADER_SIZE;
    let mut needs_horizon = false;
    let mut max_timestamp = TimestampMs::NONE;
    for view in records.views() {
        let view = view?;
        stays.push(keep(header.offset_of(view.offset_delta), &view));
        if stays.last() == Some(&true) {
            size += room_for(&view);
            needs_horizon |= view.value.is_none() || header.attributes.is_control();
            max_timestamp = max_timestamp.max(header.timestamp_of(view.timestamp_delta));
        }
    }
    let kept = stays.iter().filter(|stays| **stays).count();
    if kept == 0 {
        return Ok(Filtered::Empty);
    }
    let new_horizon = delete_horizon.filter(|_| needs_horizon);
    if kept == stays.len() && new_horizon.is_none() {
        return Ok(Filtered::Unchanged);
    }
    let base_timestamp = new_horizon.unwrap_or(header.base_timestamp);
    let shift = header.base_timestamp.0.wrapping_sub(base_timestamp.0);
    let mut bytes = Vec::with_capacity(size);
    bytes.resize(HEADER_SIZE, 0);
    for (view, _) in records.views().zip(&stays).filter(|(_, stays)| **stays) {
        let view = view?;
        let timestamp_delta = view.timestamp_delta.wrapping_add(shift);
        write_view(&mut bytes, &view, view.offset_delta, timestamp_delta);
    }
    let has_horizon = header.attributes.has_delete_horizon() || new_horizon.is_some();
    let attributes = header.attributes.with_delete_horizon(has_horizon);
    let codec = attributes.codec()?;
    let header = BatchHeader {
        attributes,
        base_timestamp,
        max_timestamp,
        records_count: i32::try_from(kept).expect("no more than there were"),
        ..*header
    };
    Ok(Filtered::Rebuilt(finish(header, codec, None, bytes)))
}

/// Enough bytes for the record in another batch, unless its numbers are unusually large.
fn room_for(view: &RecordView<'_>) -> usize {
    let len = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
    16 + len(view.key) + len(view.value) + view.raw_headers().len()
}

/// A batch without records that keeps the producer state of `header`.
#[must_use]
pub fn emptied(header: &BatchHeader) -> Bytes {
    let attributes = header.attributes.with_delete_horizon(false);
    let base_timestamp = TimestampMs::NONE;
    let header = BatchHeader {
        attributes,
        base_timestamp,
        records_count: 0,
        ..*header
    };
    finish(header, Codec::None, None, vec![0; HEADER_SIZE])
}
