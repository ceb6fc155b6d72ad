//! Validates a batch of a Produce request, as far as this is possible without knowing the
//! partition.
//!
//! The checks run in Kafka's order, so a batch with several errors gets the same error code as in
//! Kafka:
//!
//! 1. format: one whole batch of version 2, with a codec that the version of the request allows;
//! 2. base offset 0; size at most `max.message.bytes`; checksum;
//! 3. header: offsets, count, no control batch, a sequence if there is a producer id;
//! 4. records: valid, as many as declared, with acceptable keys and timestamps;
//! 5. size at most `segment.bytes`.
//!
//! The header is not trusted: its maximum timestamp is replaced by that of the records, because
//! retention and searches by time rely on it. Compressed records are read in small pieces.
//!
//! The result is one batch that is complete except for base offset and leader epoch, which the log
//! sets. Usually it is the same memory as the input. The partition then checks epoch, sequence and
//! transaction.

use bytes::{Bytes, BytesMut};
use types::{ErrorCode, TimestampMs};

use crate::compression::{self, Codec, Decompressor, QUICK_BYTES_MAX, Stream};
use crate::layout::{
    ATTRIBUTES_AT, Attributes, BATCH_LENGTH_AT, BatchError, BatchHeader, HEADER_SIZE, LOG_OVERHEAD,
    MAGIC, MAGIC_AT, RECORD_SIZE_MIN, TimestampType, set_log_append_time, set_max_timestamp,
    verify_crc,
};
use crate::scan::{Outline, scan};

mod policy;
mod rebuild;
mod rejection;

pub use policy::{Inspect, Origin, ProducePolicy, TargetCodec};
pub use rejection::{RECORD_ERRORS_MAX, RecordError, RejectReason, Rejection};

use rebuild::rebuild;
use rejection::{Refused, reject_compression, reject_records};

/// A valid batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validated {
    /// One batch, complete except for base offset and leader epoch.
    pub bytes: Bytes,
    pub header: BatchHeader,
    /// The offset delta of the first record with the largest timestamp. `None` if the batch was not
    /// decompressed; then use [`crate::search::max_timestamp`].
    pub max_timestamp_offset_delta: Option<i32>,
    /// The append time, if the topic uses [`TimestampType::LogAppendTime`].
    pub log_append_time: Option<TimestampMs>,
}

impl Validated {
    /// Sets the append time anew. A batch with the times of its producer stays as it is.
    pub fn renew_append_time(&mut self, now: TimestampMs) {
        if self.log_append_time.is_some_and(|it| it != now) {
            // Validation has made these bytes, so this is no copy.
            let mut bytes = BytesMut::from(std::mem::take(&mut self.bytes));
            set_log_append_time(&mut bytes, now);
            self.header = BatchHeader::parse(&bytes).expect("only its time has changed");
            (self.bytes, self.log_append_time) = (bytes.freeze(), Some(now));
        }
    }
}

/// Validates the records of one partition in a Produce request.
///
/// **Errors**: a [`Rejection`] with Kafka's error code.
pub fn validate(bytes: Bytes, policy: &ProducePolicy) -> Result<Validated, Rejection> {
    validate_with(bytes, policy, &mut Decompressor::default())
}

/// Like [`validate`], with memory that serves many batches.
pub fn validate_with(
    bytes: Bytes,
    policy: &ProducePolicy,
    decompressor: &mut Decompressor,
) -> Result<Validated, Rejection> {
    let bytes = check_shape(bytes, policy)?;
    let header = check_envelope(&bytes, policy)?;
    check_header(&header, policy)?;
    let codec = header.attributes.codec().map_err(reject_compression)?;
    let target = target_of(codec, policy);
    let records = &bytes[HEADER_SIZE..];
    if codec == Codec::Lz4 && compression::lz4::has_dependent_blocks(records) {
        let message = "The records are an lz4 frame whose blocks depend on each other";
        return Err(Rejection::new(
            ErrorCode::CORRUPT_MESSAGE,
            RejectReason::Compression,
            message,
        ));
    }
    let walked =
        if codec == Codec::None || must_inspect(&header, policy, codec != target, records.len()) {
            let limit = policy.max_decompressed_bytes;
            let check = |stream: &mut Stream<'_>| check_records(&header, stream, policy);
            let checked = decompressor.read(codec, records, limit, check);
            let (walked, refused) = checked.map_err(reject_records)?;
            refused.verdict()?;
            Some(walked)
        } else {
            None
        };
    let bytes = match &walked {
        Some(walked) if codec != target || !walked.offsets_are_sequential => {
            rebuild(&header, codec, records, walked, policy, decompressor)?
        }
        _ => finish_in_place(bytes, &header, walked.as_ref(), policy),
    };
    if bytes.len() > policy.segment_bytes {
        let message = format!(
            "The record batch size is {} bytes which exceeds the maximum configured segment size of {}.",
            bytes.len(),
            policy.segment_bytes
        );
        let error = ErrorCode::RECORD_LIST_TOO_LARGE;
        return Err(Rejection::new(error, RejectReason::TooLarge, message));
    }
    let header = BatchHeader::parse(&bytes).map_err(reject_records)?;
    assert_eq!(
        header.total_size(),
        bytes.len(),
        "validation lets exactly one batch through"
    );
    let (log_append_time, max_timestamp_offset_delta) = match policy.timestamp_type {
        TimestampType::CreateTime => (None, walked.and_then(|walked| walked.max_timestamp_index)),
        TimestampType::LogAppendTime => (Some(policy.now.into()), Some(0)),
    };
    Ok(Validated {
        bytes,
        header,
        max_timestamp_offset_delta,
        log_append_time,
    })
}

/// Up to how many decompressed bytes [`validate`] is quick for these records. `None` if they are probably
/// too large for that. A codec takes a hundred times as long as its other work, or more, and cannot pause.
#[must_use]
pub fn quick_bytes_max(bytes: &[u8], policy: &ProducePolicy) -> Option<usize> {
    const LARGE_BATCH_BYTES: usize = 128 << 10;
    let is_small = bytes.len() < LARGE_BATCH_BYTES;
    let parsed = || {
        let header = BatchHeader::parse(bytes).ok()?;
        Some((header.attributes.codec().ok()?, header))
    };
    if !is_compressed(bytes) && policy.target_codec == TargetCodec::Producer {
        return Some(QUICK_BYTES_MAX);
    }
    let Some((sent, header)) = parsed() else {
        return Some(QUICK_BYTES_MAX);
    };
    let records = bytes.len().saturating_sub(HEADER_SIZE);
    match policy.target_codec {
        TargetCodec::Specific { codec, level } if codec != sent => {
            let limit = compression::quick_input_max(codec, level);
            (is_small && records <= limit).then_some(limit)
        }
        _ => (is_small || sent == Codec::None || !must_inspect(&header, policy, false, records))
            .then_some(compression::quick_output_max(sent)),
    }
}

/// Whether the first batch of `bytes` names a codec. It need not be valid.
#[must_use]
pub fn is_compressed(bytes: &[u8]) -> bool {
    attributes_of(bytes).is_some_and(|attributes| attributes.codec() != Ok(Codec::None))
}

fn attributes_of(batch: &[u8]) -> Option<Attributes> {
    let attributes = batch.get(ATTRIBUTES_AT..)?.first_chunk()?;
    Some(Attributes(i16::from_be_bytes(*attributes)))
}

fn target_of(codec: Codec, policy: &ProducePolicy) -> Codec {
    match policy.target_codec {
        TargetCodec::Producer => codec,
        TargetCodec::Specific { codec, .. } => codec,
    }
}

/// Kafka calls anything smaller corrupt, in every format.
const BATCH_LENGTH_MIN_ANY_FORMAT: i32 = 14;

/// Magic and size of the first batch. `None` if it is not complete.
fn next_batch(bytes: &[u8]) -> Result<Option<(i8, usize)>, Rejection> {
    if bytes.len() < LOG_OVERHEAD {
        return Ok(None);
    }
    let length = bytes[BATCH_LENGTH_AT..]
        .first_chunk()
        .expect("the overhead ends with the length");
    let length = i32::from_be_bytes(*length);
    if length < BATCH_LENGTH_MIN_ANY_FORMAT {
        let message = format!(
            "Record size {length} is less than the minimum record overhead ({BATCH_LENGTH_MIN_ANY_FORMAT})"
        );
        return Err(Rejection::new(
            ErrorCode::CORRUPT_MESSAGE,
            RejectReason::Corrupt,
            message,
        ));
    }
    if bytes.len() <= MAGIC_AT {
        return Ok(None);
    }
    let magic = bytes[MAGIC_AT] as i8;
    if !(0..=MAGIC).contains(&magic) {
        let message = format!("Invalid magic found in record: {magic}");
        return Err(Rejection::new(
            ErrorCode::CORRUPT_MESSAGE,
            RejectReason::Shape,
            message,
        ));
    }
    let size = LOG_OVERHEAD + length as usize;
    Ok((bytes.len() >= size).then_some((magic, size)))
}

/// Requires exactly one batch of version 2. An incomplete second batch is removed.
fn check_shape(bytes: Bytes, policy: &ProducePolicy) -> Result<Bytes, Rejection> {
    let version = policy.produce_version;
    let refuse = |what: &str| {
        let message = format!("Produce requests with version {version} {what}");
        Rejection::new(ErrorCode::INVALID_RECORD, RejectReason::Shape, message)
    };
    let Some((magic, size)) = next_batch(&bytes)? else {
        return Err(refuse("must have at least one record batch per partition"));
    };
    if magic != MAGIC {
        return Err(refuse(
            "are only allowed to contain record batches with magic version 2",
        ));
    }
    if version < 7 && attributes_of(&bytes[..size]).is_some_and(|it| it.codec() == Ok(Codec::Zstd))
    {
        return Err(Rejection::new(
            ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
            RejectReason::Compression,
            format!(
                "Produce requests with version {version} are not allowed to use ZStandard compression"
            ),
        ));
    }
    if next_batch(&bytes[size..])?.is_some() {
        return Err(refuse(
            "are only allowed to contain exactly one record batch per partition",
        ));
    }
    Ok(bytes.slice(..size))
}

/// Checks base offset, size and checksum.
fn check_envelope(bytes: &[u8], policy: &ProducePolicy) -> Result<BatchHeader, Rejection> {
    let base_offset = bytes
        .first_chunk()
        .expect("a batch has at least its length");
    let base_offset = i64::from_be_bytes(*base_offset);
    if policy.origin == Origin::Client && base_offset != 0 {
        return Err(Rejection::new(
            ErrorCode::INVALID_RECORD,
            RejectReason::OffsetOrSequence,
            format!("The base offset of the record batch should be 0, but it is {base_offset}"),
        ));
    }
    if bytes.len() > policy.max_message_bytes {
        return Err(too_large(bytes.len(), policy));
    }
    let corrupt = |error: BatchError| {
        let message = format!("Record is corrupt: {error}");
        Rejection::new(ErrorCode::CORRUPT_MESSAGE, RejectReason::Corrupt, message)
    };
    let header = BatchHeader::parse_fields(bytes).map_err(corrupt)?;
    verify_crc(bytes).map_err(corrupt)?;
    Ok(header)
}

fn too_large(size: usize, policy: &ProducePolicy) -> Rejection {
    let message = format!(
        "The record batch size is {size} bytes which exceeds the maximum configured value of {}.",
        policy.max_message_bytes
    );
    Rejection::new(
        ErrorCode::MESSAGE_TOO_LARGE,
        RejectReason::TooLarge,
        message,
    )
}

fn check_header(header: &BatchHeader, policy: &ProducePolicy) -> Result<(), Rejection> {
    let refuse = |reason, message| Err(Rejection::new(ErrorCode::INVALID_RECORD, reason, message));
    let (base, last, count) = (
        header.base_offset,
        header.last_offset(),
        i64::from(header.records_count),
    );
    let span = i64::from(header.last_offset_delta) + 1;
    if span <= 0 {
        let message = format!("Batch has an invalid offset range: [{base}, {last}]");
        return refuse(RejectReason::OffsetOrSequence, message);
    }
    if count <= 0 {
        let message = format!("Invalid reported count for record batch: {count}");
        return refuse(RejectReason::OffsetOrSequence, message);
    }
    if span != count {
        let message = format!(
            "Inconsistent batch offset range [{base}, {last}] and count of records {count}"
        );
        return refuse(RejectReason::OffsetOrSequence, message);
    }
    if policy.origin == Origin::Coordinator {
        return Ok(());
    }
    if header.attributes.is_control() {
        let message = "Clients are not allowed to write control records".to_owned();
        return refuse(RejectReason::Control, message);
    }
    if header.has_producer_id() && header.base_sequence.0 < 0 {
        let message = format!(
            "Invalid sequence number {} in record batch with producerId {}",
            header.base_sequence, header.producer_id
        );
        return refuse(RejectReason::OffsetOrSequence, message);
    }
    Ok(())
}

/// Do not trust the declared number of records of a batch that would have a higher compression
/// ratio.
const BELIEVABLE_RATIO: usize = 64;

/// Whether a compressed batch must be decompressed.
fn must_inspect(
    header: &BatchHeader,
    policy: &ProducePolicy,
    recode: bool,
    compressed: usize,
) -> bool {
    let least_size = (header.records_count as usize).saturating_mul(RECORD_SIZE_MIN);
    let create_time = policy.timestamp_type == TimestampType::CreateTime;
    let late = || policy.is_out_of_bounds(header.max_timestamp);
    // Sarama left it at -1 until 2025.
    let lacks_max = header.max_timestamp < header.base_timestamp;
    recode
        || policy.compacted
        || header.is_log_append_time()
        || create_time && (policy.before_max_ms != i64::MAX || lacks_max || late())
        || least_size > compressed.saturating_mul(BELIEVABLE_RATIO)
        || policy.inspect == Inspect::Always
}

struct Walked {
    /// The bytes of the records after decompression.
    size: usize,
    offsets_are_sequential: bool,
    max_timestamp: TimestampMs,
    /// `None` if no record has a timestamp.
    max_timestamp_index: Option<i32>,
}

fn check_records(
    header: &BatchHeader,
    stream: &mut Stream<'_>,
    policy: &ProducePolicy,
) -> Result<(Walked, Refused), BatchError> {
    let mut walked = Walked {
        size: 0,
        offsets_are_sequential: true,
        max_timestamp: TimestampMs::NONE,
        max_timestamp_index: None,
    };
    let mut refused = Refused::default();
    walked.size = scan(stream, header.records_count, |index, record| {
        walked.offsets_are_sequential &= record.offset_delta == index;
        let timestamp = header.timestamp_of(record.timestamp_delta);
        if timestamp > walked.max_timestamp {
            walked.max_timestamp = timestamp;
            walked.max_timestamp_index = Some(index);
        }
        check_record(header, record, index, timestamp, policy, &mut refused);
    })?;
    Ok((walked, refused))
}

#[inline]
fn check_record(
    header: &BatchHeader,
    record: Outline,
    index: i32,
    timestamp: TimestampMs,
    policy: &ProducePolicy,
    refused: &mut Refused,
) {
    if policy.compacted && !record.has_key {
        refused.add(index, RejectReason::NoKey, || {
            "Compacted topic cannot accept message without key.".to_owned()
        });
    } else if header.is_log_append_time() {
        refused.add(index, RejectReason::Timestamp, || {
            "Invalid timestamp type in message. Producer should not set timestamp type to LogAppendTime."
                .to_owned()
        });
    } else if policy.timestamp_type == TimestampType::CreateTime
        && policy.is_out_of_bounds(timestamp)
    {
        refused.add(index, RejectReason::Timestamp, || {
            let now = policy.now.0;
            format!(
                "Timestamp {} of message with offset {index} is out of range. The timestamp should be within [{}, {}]",
                timestamp.0,
                now.saturating_sub(policy.before_max_ms),
                now.saturating_add(policy.after_max_ms)
            )
        });
    }
}

/// Sets the timestamps that the topic requires.
fn finish_in_place(
    bytes: Bytes,
    header: &BatchHeader,
    walked: Option<&Walked>,
    policy: &ProducePolicy,
) -> Bytes {
    match (policy.timestamp_type, walked) {
        (TimestampType::LogAppendTime, _) => {
            let mut copy = BytesMut::from(&bytes[..]);
            set_log_append_time(&mut copy, policy.now.into());
            copy.freeze()
        }
        (TimestampType::CreateTime, Some(walked))
            if walked.max_timestamp != header.max_timestamp =>
        {
            let mut copy = BytesMut::from(&bytes[..]);
            set_max_timestamp(&mut copy, walked.max_timestamp);
            copy.freeze()
        }
        (TimestampType::CreateTime, _) => bytes,
    }
}
