//! What a batch contributes to the state of a log (producers and transactions).

use std::io;

use bytes::Bytes;
use env::Disk;
use partition::{BatchMeta, Control, Marker};
use records::{Batch, BatchHeader, ControlRecord, TransactionResult};

use crate::format::forward_reader::ForwardReader;

/// The part that is in the header. A control batch counts as one without effect.
#[must_use]
pub fn of_header(header: &BatchHeader) -> BatchMeta {
    BatchMeta {
        last_offset_delta: header.last_offset_delta,
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        transactional: header.attributes.is_transactional(),
        control: header.attributes.is_control().then_some(Control::Other),
        max_timestamp: header.max_timestamp,
        log_append_time: header.is_log_append_time(),
    }
}

/// Reads a whole batch. A control batch that cannot be read has no effect.
#[must_use]
pub fn of_batch(header: &BatchHeader, batch: &Bytes) -> BatchMeta {
    let mut meta = of_header(header);
    if meta.control.is_some()
        && let Ok(ControlRecord::EndTransaction(end)) =
            Batch::parse(batch).and_then(|batch| ControlRecord::of_batch(&batch))
    {
        meta.control = Some(Control::EndTransaction {
            marker: match end.result {
                TransactionResult::Commit => Marker::Commit,
                TransactionResult::Abort => Marker::Abort,
            },
            coordinator_epoch: end.coordinator_epoch,
        });
    }
    meta
}

/// Reads the batch at position `at` of a file. Returns `None` for a damaged control batch.
///
/// # Errors
/// The disk fails.
pub(crate) async fn at<D: Disk>(
    source: &mut ForwardReader<D>,
    at: u64,
    header: &BatchHeader,
) -> io::Result<Option<BatchMeta>> {
    if !header.attributes.is_control() {
        return Ok(Some(of_header(header)));
    }
    let batch = source.valid_batch(at, header).await?;
    Ok(batch.map(|batch| of_batch(header, &batch)))
}
