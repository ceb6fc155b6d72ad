//! Writes a valid batch again, in another codec or with other offset deltas.
//!
//! The records flow from the decompressor to the compressor, so only the result needs memory.

use std::io::{self, BufWriter, Write};

use bytes::Bytes;

use super::rejection::{Rejection, reject_records};
use super::{ProducePolicy, TargetCodec, Walked, target_of, too_large};
use crate::compression::{Codec, Decompressor, Stream, compress_into};
use crate::layout::{BatchError, BatchHeader, HEADER_SIZE, TimestampType, seal};
use crate::scan::renumber;

/// Builds a batch with the same records and producer, the codec of the topic, and the offset
/// deltas 0, 1, 2, ... `records` are compressed with `codec`.
pub(super) fn rebuild(
    header: &BatchHeader,
    codec: Codec,
    records: &[u8],
    walked: &Walked,
    policy: &ProducePolicy,
    decompressor: &mut Decompressor,
) -> Result<Bytes, Rejection> {
    let mut write_records = |out: &mut dyn Write| {
        let limit = policy.max_decompressed_bytes;
        decompressor.read(codec, records, limit, |stream| {
            match walked.offsets_are_sequential {
                true => copy(stream, out),
                // A compressor is slow with small writes.
                false => renumber(stream, header.records_count, &mut BufWriter::new(out)),
            }
        })
    };
    let size = if walked.offsets_are_sequential {
        walked.size
    } else {
        let mut counter = Capped::new(0, 0);
        write_records(&mut counter).map_err(reject_records)?;
        counter.size
    };
    let (target, level) = match policy.target_codec {
        TargetCodec::Specific { level, .. } => (target_of(codec, policy), level),
        TargetCodec::Producer => (codec, None),
    };
    let mut out = Capped::new(HEADER_SIZE + size, policy.max_message_bytes);
    out.push(&[0; HEADER_SIZE]);
    compress_into(&mut out, target, level, size, write_records).map_err(reject_records)?;
    if out.size > policy.max_message_bytes {
        return Err(too_large(out.size, policy));
    }
    let mut bytes = out.bytes;
    // The records can be thousands of times as large as their batch.
    bytes.shrink_to_fit();
    let attributes = header.attributes.with_timestamp_type(policy.timestamp_type);
    BatchHeader {
        attributes: attributes.with_codec(target),
        max_timestamp: match policy.timestamp_type {
            TimestampType::CreateTime => walked.max_timestamp,
            TimestampType::LogAppendTime => policy.now.into(),
        },
        ..*header
    }
    .write(&mut bytes);
    seal(&mut bytes);
    Ok(bytes.into())
}

fn copy(stream: &mut Stream<'_>, out: &mut dyn Write) -> Result<(), BatchError> {
    loop {
        let piece = stream.peek()?;
        let size = piece.len();
        if size == 0 {
            return Ok(());
        }
        out.write_all(piece)
            .expect("writing to memory does not fail");
        stream.consume(size);
    }
}

/// Keeps what is written up to a limit, and counts all of it.
struct Capped {
    bytes: Vec<u8>,
    size: usize,
    limit: usize,
}

impl Capped {
    fn new(expected: usize, limit: usize) -> Capped {
        Capped {
            bytes: Vec::with_capacity(expected.min(limit)),
            size: 0,
            limit,
        }
    }

    fn push(&mut self, bytes: &[u8]) {
        self.size += bytes.len();
        if self.size <= self.limit {
            self.bytes.extend_from_slice(bytes);
        }
    }
}

impl Write for Capped {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.push(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
