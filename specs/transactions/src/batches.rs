//! The batches of a transaction.

use partition::{BatchMeta, Control, Marker};
use txn::Producer;
use types::{Sequence, TimestampMs};

/// A record in a transaction.
pub(crate) fn data(producer: Producer, base_sequence: Sequence) -> BatchMeta {
    BatchMeta {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        base_sequence,
        transactional: true,
        ..BatchMeta::plain(1, TimestampMs(0))
    }
}

pub(crate) fn marker(producer: Producer, committed: bool, coordinator_epoch: i32) -> BatchMeta {
    let marker = if committed {
        Marker::Commit
    } else {
        Marker::Abort
    };
    BatchMeta {
        control: Some(Control::EndTransaction {
            marker,
            coordinator_epoch,
        }),
        ..data(producer, Sequence::NONE)
    }
}
