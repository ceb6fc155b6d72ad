//! Record batches, version 2: layout, checksum, compression, control records, validation.
//!
//! Producers send batches, logs store them and consumers fetch them, always as the same bytes. So
//! this crate parses batches in place and changes as few bytes as possible. It knows nothing about
//! partitions, logs or requests.
//!
//! Invalid bytes never cause a panic. A declared length or count is checked before memory is
//! allocated for it.
//!
//! | Module | Content |
//! |---|---|
//! | [`layout`] | the header and its checksum |
//! | [`iter`] | iterates over batches and records |
//! | [`walk`] | iterates over records without copying |
//! | [`compression`] | the codecs |
//! | [`mod@validate`] | validates batches of Produce requests |
//! | [`builder`] | builds batches |
//! | [`control`] | transaction markers and the quorum's control records |
//! | [`pointer`](mod@pointer) | what the log of a diskless topic has in place of a batch |
//! | [`search`] | finds a record by its timestamp |
//! | [`filter`] | removes records, for compaction |

pub mod layout;

pub mod iter;
pub mod walk;

pub mod compression;

pub mod validate;

pub mod builder;
pub mod control;
pub mod pointer;

pub mod filter;
pub mod search;

mod scan;
mod varint;

pub use builder::BatchBuilder;
pub use compression::{Codec, CompressionError, Decompressor};
pub use control::{ControlRecord, EndTransactionMarker, TransactionResult};
pub use iter::{Batch, Batches, Header, Record, RecordIter};
pub use layout::{Attributes, BatchError, BatchHeader, HEADER_SIZE, TimestampType, crc32c};
pub use validate::{
    Origin, ProducePolicy, Rejection, TargetCodec, Validated, validate, validate_with,
};
pub use walk::{RecordView, RecordViews};
