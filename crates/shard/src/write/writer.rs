//! The producer of a transactional write, the question whether its partition is in the transaction, and
//! the order for the marker that ends it.

use partition::Fence;
use protocol::{Str, TxnOffsetCommitRequest};
use txn::Producer;
use types::{ErrorCode, TopicPartition};

use crate::message::Reply;

/// A producer that writes in a transaction, and what its version of the API understands.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Writer {
    pub transactional_id: Str,
    pub producer: Producer,
    /// Transaction version 2: the write adds its partition to the transaction.
    pub adds: bool,
    knows_abortable: bool,
    is_offset_commit: bool,
}

impl Writer {
    pub fn of_produce(transactional_id: Str, batch: &records::BatchHeader, version: i16) -> Writer {
        Writer {
            transactional_id,
            producer: Producer {
                id: batch.producer_id,
                epoch: batch.producer_epoch,
            },
            adds: version >= 12,
            knows_abortable: version >= 11,
            is_offset_commit: false,
        }
    }

    pub fn of_offset_commit(request: &TxnOffsetCommitRequest, version: i16) -> Writer {
        Writer {
            transactional_id: request.transactional_id.clone(),
            producer: Producer::new(request.producer_id, request.producer_epoch),
            adds: version >= 5,
            knows_abortable: version >= 4,
            is_offset_commit: true,
        }
    }

    /// Translates an error of the coordinator or the replica into one that the client expects.
    pub fn error(&self, error: ErrorCode) -> ErrorCode {
        match error {
            ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
            ErrorCode::TRANSACTION_ABORTABLE if !self.knows_abortable => {
                ErrorCode::INVALID_TXN_STATE
            }
            ErrorCode::TRANSACTION_ABORTABLE
            | ErrorCode::INVALID_PRODUCER_EPOCH
            | ErrorCode::INVALID_PRODUCER_ID_MAPPING
            | ErrorCode::INVALID_REQUEST => error,
            ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => {
                match self.is_offset_commit {
                    true => ErrorCode::NOT_COORDINATOR,
                    false => error,
                }
            }
            // After these two codes, all clients send the same request to the same broker again.
            _ if self.is_offset_commit => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            _ => ErrorCode::NOT_ENOUGH_REPLICAS,
        }
    }
}

/// The question of a `partition::Gate`.
pub struct Verification {
    pub writer: Writer,
    pub partition: TopicPartition,
    pub topic: Str,
    /// A log that was opened again has another gate.
    pub fence: Fence,
}

pub struct WriteMarker {
    pub partition: TopicPartition,
    pub producer: Producer,
    pub committed: bool,
    /// See [`txn::Markers::is_bumped`].
    pub is_bumped: bool,
    pub coordinator_epoch: i32,
    /// See [`txn::Markers::decided_at`].
    pub decided_at: Option<types::TimestampMs>,
    pub timeout_ms: i64,
    pub reply: Reply<()>,
}
