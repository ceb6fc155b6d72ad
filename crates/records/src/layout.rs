//! The header of a record batch, 61 bytes.
//!
//! ```text
//!  0 baseOffset i64 | 8 batchLength i32 | 12 partitionLeaderEpoch i32 | 16 magic i8 | 17 crc u32
//! 21 attributes i16 | 23 lastOffsetDelta i32 | 27 baseTimestamp i64 | 35 maxTimestamp i64
//! 43 producerId i64 | 51 producerEpoch i16 | 53 baseSequence i32 | 57 recordsCount i32 | 61 records
//! ```
//!
//! All numbers are big-endian. The checksum is CRC-32C from `attributes` to the end, so the base
//! offset and the leader epoch can change without a new checksum. The records are parsed in
//! [`crate::walk`].
//!
//! Invariants after [`BatchHeader::parse`]:
//! `total_size >= 61`, `0 <= base_offset <= last_offset < i64::MAX`, `records_count >= 0`.

use types::{LeaderEpoch, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use crate::compression::{Codec, CompressionError};

// Positions of the fields, in bytes.
pub const BASE_OFFSET_AT: usize = 0;
pub const BATCH_LENGTH_AT: usize = 8;
/// The bytes that `batchLength` does not count.
pub const LOG_OVERHEAD: usize = 12;
pub const LEADER_EPOCH_AT: usize = 12;
pub const MAGIC_AT: usize = 16;
pub const CRC_AT: usize = 17;
/// The checksum starts here.
pub const ATTRIBUTES_AT: usize = 21;
pub const LAST_OFFSET_DELTA_AT: usize = 23;
pub const BASE_TIMESTAMP_AT: usize = 27;
pub const MAX_TIMESTAMP_AT: usize = 35;
pub const PRODUCER_ID_AT: usize = 43;
pub const PRODUCER_EPOCH_AT: usize = 51;
pub const BASE_SEQUENCE_AT: usize = 53;
pub const RECORDS_COUNT_AT: usize = 57;
/// The first record or the compressed block starts here.
pub const HEADER_SIZE: usize = 61;
pub const BATCH_LENGTH_MIN: i32 = (HEADER_SIZE - LOG_OVERHEAD) as i32;
/// The only format since Kafka 4.0.
pub const MAGIC: i8 = 2;
/// The smallest size of a record: six varints of one byte, and the attributes.
pub const RECORD_SIZE_MIN: usize = 7;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TimestampType {
    /// Each record has the timestamp that the producer set.
    #[default]
    CreateTime,
    /// Every record has the time at which the broker appended the batch: its maximum timestamp.
    LogAppendTime,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Attributes(pub i16);

impl Attributes {
    const CODEC: i16 = 0b111;
    const LOG_APPEND_TIME: i16 = 1 << 3;
    const TRANSACTIONAL: i16 = 1 << 4;
    const CONTROL: i16 = 1 << 5;
    const DELETE_HORIZON: i16 = 1 << 6;

    /// **Errors**: unknown ids (5 to 7).
    pub fn codec(self) -> Result<Codec, CompressionError> {
        let id = (self.0 & Self::CODEC) as u8;
        Codec::from_id(id).ok_or(CompressionError::UnknownCodec(id))
    }

    #[must_use]
    pub const fn timestamp_type(self) -> TimestampType {
        if self.0 & Self::LOG_APPEND_TIME == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    #[must_use]
    pub const fn is_transactional(self) -> bool {
        self.0 & Self::TRANSACTIONAL != 0
    }

    /// Whether this is a control batch, which clients hide from applications.
    #[must_use]
    pub const fn is_control(self) -> bool {
        self.0 & Self::CONTROL != 0
    }

    /// Whether compaction has set the time after which tombstones and markers can be removed. The
    /// base timestamp of the batch holds this time.
    #[must_use]
    pub const fn has_delete_horizon(self) -> bool {
        self.0 & Self::DELETE_HORIZON != 0
    }

    /// Whether this is a [`Pointer`](crate::pointer::Pointer), which has the codec 7.
    #[must_use]
    pub const fn is_pointer(self) -> bool {
        self.0 & Self::CODEC == Self::CODEC
    }

    pub(crate) const fn of_pointer(self) -> Attributes {
        self.with(Self::CODEC, true)
    }

    #[must_use]
    pub const fn with_codec(self, codec: Codec) -> Attributes {
        Attributes((self.0 & !Self::CODEC) | codec.id() as i16)
    }

    #[must_use]
    pub const fn with_timestamp_type(self, timestamp_type: TimestampType) -> Attributes {
        self.with(
            Self::LOG_APPEND_TIME,
            matches!(timestamp_type, TimestampType::LogAppendTime),
        )
    }

    #[must_use]
    pub const fn with_transactional(self, transactional: bool) -> Attributes {
        self.with(Self::TRANSACTIONAL, transactional)
    }

    #[must_use]
    pub const fn with_control(self, control: bool) -> Attributes {
        self.with(Self::CONTROL, control)
    }

    #[must_use]
    pub const fn with_delete_horizon(self, delete_horizon: bool) -> Attributes {
        self.with(Self::DELETE_HORIZON, delete_horizon)
    }

    const fn with(self, bit: i16, on: bool) -> Attributes {
        Attributes(if on { self.0 | bit } else { self.0 & !bit })
    }
}

/// Why bytes are not a valid batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes end before the batch: it was cut at a size limit, or it is a torn tail. `need` is
    /// the size of the header until the header is complete, then the size of the whole batch.
    #[error("a batch of at least {need} bytes is cut off after {have}")]
    Truncated { have: usize, need: usize },
    #[error("a batch declares a length of {0}, the least is {BATCH_LENGTH_MIN}")]
    BadLength(i32),
    #[error("a batch has magic {0}, this version reads {MAGIC}")]
    UnsupportedMagic(i8),
    /// An offset is negative or too large.
    #[error("a batch has base offset {base_offset} and last offset delta {last_offset_delta}")]
    BadOffsets {
        base_offset: i64,
        last_offset_delta: i32,
    },
    #[error("a batch declares {0} records")]
    BadCount(i32),
    /// The bytes have changed since the checksum was computed.
    #[error("a batch's stored checksum is {stored:#010x}, its bytes give {computed:#010x}")]
    CrcMismatch { stored: u32, computed: u32 },
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// The records do not match the header.
    #[error("record {index} of a batch: {reason}")]
    BadRecord {
        /// The index in the batch, from 0.
        index: i32,
        reason: &'static str,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BatchHeader {
    /// The offset of the first record as produced. Compaction keeps it.
    pub base_offset: Offset,
    /// The number of bytes after this field.
    pub batch_length: i32,
    /// The epoch of the leader that appended the batch. -1 before that.
    pub leader_epoch: LeaderEpoch,
    pub magic: i8,
    pub crc: u32,
    pub attributes: Attributes,
    /// The offset of the last record minus the base offset. The same holds for the sequences.
    pub last_offset_delta: i32,
    /// The timestamps of the records are relative to it. If there is a delete horizon, this is it.
    pub base_timestamp: TimestampMs,
    pub max_timestamp: TimestampMs,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// The sequence of the first record, or -1.
    pub base_sequence: Sequence,
    /// 0 if compaction kept only the producer state.
    pub records_count: i32,
}

impl BatchHeader {
    /// Parses the header at the start of `bytes`. The records may be missing, and the checksum is
    /// not checked.
    ///
    /// **Errors**: [`BatchError::Truncated`] with fewer than 61 bytes, and any violation of the
    /// invariants above.
    #[inline]
    pub fn parse(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
        let header = Self::parse_fields(bytes)?;
        header.check()?;
        Ok(header)
    }

    /// Checks only length and magic.
    #[inline]
    pub(crate) fn parse_fields(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
        let Some(head) = bytes.first_chunk::<HEADER_SIZE>() else {
            return Err(BatchError::Truncated {
                have: bytes.len(),
                need: HEADER_SIZE,
            });
        };
        let header = BatchHeader {
            base_offset: Offset(i64::from_be_bytes(field(head, BASE_OFFSET_AT))),
            batch_length: i32::from_be_bytes(field(head, BATCH_LENGTH_AT)),
            leader_epoch: LeaderEpoch(i32::from_be_bytes(field(head, LEADER_EPOCH_AT))),
            magic: i8::from_be_bytes(field(head, MAGIC_AT)),
            crc: u32::from_be_bytes(field(head, CRC_AT)),
            attributes: Attributes(i16::from_be_bytes(field(head, ATTRIBUTES_AT))),
            last_offset_delta: i32::from_be_bytes(field(head, LAST_OFFSET_DELTA_AT)),
            base_timestamp: TimestampMs(i64::from_be_bytes(field(head, BASE_TIMESTAMP_AT))),
            max_timestamp: TimestampMs(i64::from_be_bytes(field(head, MAX_TIMESTAMP_AT))),
            producer_id: ProducerId(i64::from_be_bytes(field(head, PRODUCER_ID_AT))),
            producer_epoch: ProducerEpoch(i16::from_be_bytes(field(head, PRODUCER_EPOCH_AT))),
            base_sequence: Sequence(i32::from_be_bytes(field(head, BASE_SEQUENCE_AT))),
            records_count: i32::from_be_bytes(field(head, RECORDS_COUNT_AT)),
        };
        if header.batch_length < BATCH_LENGTH_MIN {
            return Err(BatchError::BadLength(header.batch_length));
        }
        if header.magic != MAGIC {
            return Err(BatchError::UnsupportedMagic(header.magic));
        }
        Ok(header)
    }

    #[inline]
    fn check(&self) -> Result<(), BatchError> {
        let base_offset = self.base_offset.0;
        let end = base_offset.checked_add(i64::from(self.last_offset_delta));
        if base_offset < 0 || self.last_offset_delta < 0 || end.is_none_or(|end| end == i64::MAX) {
            let last_offset_delta = self.last_offset_delta;
            return Err(BatchError::BadOffsets {
                base_offset,
                last_offset_delta,
            });
        }
        if self.records_count < 0 {
            return Err(BatchError::BadCount(self.records_count));
        }
        Ok(())
    }

    /// The size of the whole batch in bytes.
    #[must_use]
    pub const fn total_size(&self) -> usize {
        LOG_OVERHEAD + self.batch_length as usize
    }

    /// The offset of the last record as produced.
    #[must_use]
    pub const fn last_offset(&self) -> Offset {
        Offset(
            self.base_offset
                .0
                .saturating_add(self.last_offset_delta as i64),
        )
    }

    /// The offset after the last record.
    #[must_use]
    pub const fn next_offset(&self) -> NextOffset {
        NextOffset(self.last_offset().0.saturating_add(1))
    }

    /// Whether the batch comes from an idempotent producer.
    #[must_use]
    pub const fn has_producer_id(&self) -> bool {
        self.producer_id.0 >= 0
    }

    /// The sequence of the last record, or -1.
    #[must_use]
    pub fn last_sequence(&self) -> Sequence {
        if self.base_sequence.0 < 0 {
            return Sequence::NONE;
        }
        self.base_sequence.plus(self.last_offset_delta)
    }

    /// Whether the timestamp of all records is [`BatchHeader::max_timestamp`].
    #[must_use]
    pub const fn is_log_append_time(&self) -> bool {
        matches!(
            self.attributes.timestamp_type(),
            TimestampType::LogAppendTime
        )
    }

    /// The time after which compaction can remove the tombstones or the marker, if it is set.
    #[must_use]
    pub const fn delete_horizon(&self) -> Option<TimestampMs> {
        if self.attributes.has_delete_horizon() {
            Some(self.base_timestamp)
        } else {
            None
        }
    }

    #[must_use]
    pub const fn timestamp_of(&self, timestamp_delta: i64) -> TimestampMs {
        if self.is_log_append_time() {
            self.max_timestamp
        } else {
            TimestampMs(self.base_timestamp.0.wrapping_add(timestamp_delta))
        }
    }

    #[must_use]
    pub const fn offset_of(&self, offset_delta: i32) -> Offset {
        Offset(self.base_offset.0.saturating_add(offset_delta as i64))
    }

    /// Writes the header to the start of `bytes`, without computing the checksum.
    ///
    /// **Panics** if `bytes` is shorter than 61 bytes.
    pub fn write(&self, bytes: &mut [u8]) {
        put(bytes, BASE_OFFSET_AT, self.base_offset.0.to_be_bytes());
        put(bytes, BATCH_LENGTH_AT, self.batch_length.to_be_bytes());
        put(bytes, LEADER_EPOCH_AT, self.leader_epoch.0.to_be_bytes());
        put(bytes, MAGIC_AT, self.magic.to_be_bytes());
        put(bytes, CRC_AT, self.crc.to_be_bytes());
        put(bytes, ATTRIBUTES_AT, self.attributes.0.to_be_bytes());
        put(
            bytes,
            LAST_OFFSET_DELTA_AT,
            self.last_offset_delta.to_be_bytes(),
        );
        put(
            bytes,
            BASE_TIMESTAMP_AT,
            self.base_timestamp.0.to_be_bytes(),
        );
        put(bytes, MAX_TIMESTAMP_AT, self.max_timestamp.0.to_be_bytes());
        put(bytes, PRODUCER_ID_AT, self.producer_id.0.to_be_bytes());
        put(
            bytes,
            PRODUCER_EPOCH_AT,
            self.producer_epoch.0.to_be_bytes(),
        );
        put(bytes, BASE_SEQUENCE_AT, self.base_sequence.0.to_be_bytes());
        put(bytes, RECORDS_COUNT_AT, self.records_count.to_be_bytes());
    }
}

#[inline]
fn field<const N: usize>(head: &[u8; HEADER_SIZE], at: usize) -> [u8; N] {
    *head[at..]
        .first_chunk()
        .expect("every field ends within the header")
}

fn put<const N: usize>(bytes: &mut [u8], at: usize, value: [u8; N]) {
    bytes[at..at + N].copy_from_slice(&value);
}

/// The checksum of batches and of our files.
#[must_use]
// With a second call of the library, the program would get 650 KB of tables for other kinds of CRC.
#[inline(never)]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// **Panics** if `batch` is shorter than a header.
#[must_use]
pub fn compute_crc(batch: &[u8]) -> u32 {
    crc32c(&batch[ATTRIBUTES_AT..])
}

/// Checks the checksum of `batch`, which must be exactly one batch.
pub fn verify_crc(batch: &[u8]) -> Result<(), BatchError> {
    let Some(stored) = batch.get(CRC_AT..).and_then(|rest| rest.first_chunk()) else {
        return Err(BatchError::Truncated {
            have: batch.len(),
            need: HEADER_SIZE,
        });
    };
    if batch.len() < HEADER_SIZE {
        return Err(BatchError::Truncated {
            have: batch.len(),
            need: HEADER_SIZE,
        });
    }
    let stored = u32::from_be_bytes(*stored);
    let computed = compute_crc(batch);
    if stored == computed {
        Ok(())
    } else {
        Err(BatchError::CrcMismatch { stored, computed })
    }
}

/// The checksum does not cover this field.
///
/// **Panics** if `batch` is shorter than a header, as do the functions below.
pub fn set_base_offset(batch: &mut [u8], base_offset: Offset) {
    assert!(batch.len() >= HEADER_SIZE);
    put(batch, BASE_OFFSET_AT, base_offset.0.to_be_bytes());
}

/// The checksum does not cover this field.
pub fn set_leader_epoch(batch: &mut [u8], leader_epoch: LeaderEpoch) {
    assert!(batch.len() >= HEADER_SIZE);
    put(batch, LEADER_EPOCH_AT, leader_epoch.0.to_be_bytes());
}

/// Sets the timestamp of all records to `now` and updates the checksum. `batch` must be exactly one
/// batch.
pub fn set_log_append_time(batch: &mut [u8], now: TimestampMs) {
    assert!(batch.len() >= HEADER_SIZE);
    let attributes = Attributes(i16::from_be_bytes([
        batch[ATTRIBUTES_AT],
        batch[ATTRIBUTES_AT + 1],
    ]))
    .with_timestamp_type(TimestampType::LogAppendTime);
    put(batch, ATTRIBUTES_AT, attributes.0.to_be_bytes());
    set_max_timestamp(batch, now);
}

/// Sets the maximum timestamp and updates the checksum. `batch` must be exactly one batch.
pub fn set_max_timestamp(batch: &mut [u8], max_timestamp: TimestampMs) {
    assert!(batch.len() >= HEADER_SIZE);
    put(batch, MAX_TIMESTAMP_AT, max_timestamp.0.to_be_bytes());
    write_crc(batch);
}

/// Sets the length and the checksum.
pub(crate) fn seal(batch: &mut [u8]) {
    let length = i32::try_from(batch.len() - LOG_OVERHEAD)
        .expect("a batch is smaller than 2 GiB: whoever grows one asks for its size first");
    put(batch, BATCH_LENGTH_AT, length.to_be_bytes());
    write_crc(batch);
}

fn write_crc(batch: &mut [u8]) {
    let crc = compute_crc(batch);
    put(batch, CRC_AT, crc.to_be_bytes());
}
