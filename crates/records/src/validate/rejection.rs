//! Why a batch is rejected.

use types::ErrorCode;

use crate::compression::CompressionError;
use crate::layout::BatchError;

/// A rejected record, as listed in a Produce response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    /// The index in the batch, from 0.
    pub batch_index: i32,
    pub message: String,
}

/// For metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RejectReason {
    /// Not exactly one batch of version 2.
    Shape,
    /// Wrong checksum or length.
    Corrupt,
    /// Wrong offsets, count or sequence in the header.
    OffsetOrSequence,
    /// A client sent a control batch.
    Control,
    /// Unknown codec, a codec that the version of the request does not allow, or invalid compressed
    /// data.
    Compression,
    /// The records do not match the header.
    Records,
    /// A compacted topic needs keys.
    NoKey,
    Timestamp,
    TooLarge,
}

/// The error for one partition in the response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{error}: {message}")]
pub struct Rejection {
    pub error: ErrorCode,
    pub message: String,
    /// The rejected records, at most [`RECORD_ERRORS_MAX`].
    pub record_errors: Vec<RecordError>,
    pub reason: RejectReason,
}

/// Kafka lists all rejected records, so a small request can cause a large response.
pub const RECORD_ERRORS_MAX: usize = 100;

impl Rejection {
    pub(crate) fn new(
        error: ErrorCode,
        reason: RejectReason,
        message: impl Into<String>,
    ) -> Rejection {
        Rejection {
            error,
            message: message.into(),
            record_errors: Vec::new(),
            reason,
        }
    }
}

/// Collects rejected records.
#[derive(Default)]
pub(super) struct Refused {
    count: usize,
    timestamp: bool,
    errors: Vec<RecordError>,
}

impl Refused {
    #[cold]
    pub(super) fn add(
        &mut self,
        batch_index: i32,
        reason: RejectReason,
        message: impl FnOnce() -> String,
    ) {
        self.count += 1;
        self.timestamp |= reason == RejectReason::Timestamp;
        if self.errors.len() < RECORD_ERRORS_MAX {
            self.errors.push(RecordError {
                batch_index,
                message: message(),
            });
        }
    }

    pub(super) fn verdict(self) -> Result<(), Rejection> {
        if self.count == 0 {
            return Ok(());
        }
        let (error, reason, message) = if self.timestamp {
            let message =
                "One or more records have been rejected due to invalid timestamp".to_owned();
            (
                ErrorCode::INVALID_TIMESTAMP,
                RejectReason::Timestamp,
                message,
            )
        } else {
            let message = format!(
                "One or more records have been rejected due to {} record errors in total",
                self.count
            );
            (ErrorCode::INVALID_RECORD, RejectReason::NoKey, message)
        };
        Err(Rejection {
            error,
            message,
            record_errors: self.errors,
            reason,
        })
    }
}

pub(super) fn reject_records(error: BatchError) -> Rejection {
    match error {
        BatchError::Compression(error) => reject_compression(error),
        _ => Rejection::new(
            ErrorCode::INVALID_RECORD,
            RejectReason::Records,
            error.to_string(),
        ),
    }
}

pub(super) fn reject_compression(error: CompressionError) -> Rejection {
    let code = match &error {
        CompressionError::UnknownCodec(_) => ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
        // With this error, producers split the batch and try again.
        CompressionError::LimitExceeded { .. } => ErrorCode::MESSAGE_TOO_LARGE,
        CompressionError::Malformed { .. } => ErrorCode::INVALID_RECORD,
    };
    Rejection::new(code, RejectReason::Compression, error.to_string())
}
