//! gzip, through flate2 on zlib-rs.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;

use super::{Codec, CompressionError, read_all};

const LEVEL_DEFAULT: i32 = 6;

pub(super) fn compress(level: Option<i32>, data: &[u8]) -> Vec<u8> {
    let mut encoder = writer(level, Vec::with_capacity(data.len() / 3 + 64));
    encoder
        .write_all(data)
        .and_then(|()| encoder.finish())
        .expect("writing to memory does not fail")
}

pub(super) fn writer<W: Write>(level: Option<i32>, out: W) -> GzEncoder<W> {
    // -1 is the default of Kafka and of zlib.
    let level = level
        .filter(|level| *level >= 0)
        .unwrap_or(LEVEL_DEFAULT)
        .min(9);
    GzEncoder::new(out, Compression::new(level as u32))
}

pub(super) fn decompress(data: &[u8], limit: usize) -> Result<Vec<u8>, CompressionError> {
    read_all(Codec::Gzip, reader(data), data.len(), limit)
}

/// Like Java's reader, it accepts several members in a row.
pub(super) fn reader(data: &[u8]) -> impl Read {
    MultiGzDecoder::new(data)
}
