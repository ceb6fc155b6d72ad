//! The compression codecs.
//!
//! Decompression does not trust a declared size. The output grows as it is produced and stops at
//! the limit of the caller.

mod gzip;
pub(crate) mod lz4;
mod snappy;
mod stream;
mod zstd;

use std::fmt;
use std::io::{self, Read, Write};

use bytes::Bytes;

pub use stream::Decompressor;
pub(crate) use stream::Stream;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Codec {
    #[default]
    None,
    /// RFC 1952.
    Gzip,
    /// Snappy blocks, in xerial's framing or raw.
    Snappy,
    /// The LZ4 frame format.
    Lz4,
    /// Zstandard frames.
    Zstd,
}

impl Codec {
    /// All codecs, in the order of their ids.
    pub const ALL: [Codec; 5] = [
        Codec::None,
        Codec::Gzip,
        Codec::Snappy,
        Codec::Lz4,
        Codec::Zstd,
    ];

    /// The id in the attributes of a batch.
    #[must_use]
    pub const fn id(self) -> u8 {
        match self {
            Codec::None => 0,
            Codec::Gzip => 1,
            Codec::Snappy => 2,
            Codec::Lz4 => 3,
            Codec::Zstd => 4,
        }
    }

    #[must_use]
    pub const fn from_id(id: u8) -> Option<Codec> {
        match id {
            0 => Some(Codec::None),
            1 => Some(Codec::Gzip),
            2 => Some(Codec::Snappy),
            3 => Some(Codec::Lz4),
            4 => Some(Codec::Zstd),
            _ => None,
        }
    }

    /// The name in `compression.type`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Codec::None => "none",
            Codec::Gzip => "gzip",
            Codec::Snappy => "snappy",
            Codec::Lz4 => "lz4",
            Codec::Zstd => "zstd",
        }
    }

    /// The codec with this name. Topics call `none` also `uncompressed`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Codec> {
        if name == "uncompressed" {
            return Some(Codec::None);
        }
        Codec::ALL.into_iter().find(|codec| codec.name() == name)
    }
}

impl fmt::Display for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Why decompression failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompressionError {
    #[error("no codec has id {0}")]
    UnknownCodec(u8),
    /// The decompressed data exceed the limit, or the header says so.
    #[error("{codec} data decompress to more than {limit} bytes")]
    LimitExceeded { codec: Codec, limit: usize },
    #[error("{codec} data are malformed: {reason}")]
    Malformed { codec: Codec, reason: String },
}

impl CompressionError {
    fn malformed(codec: Codec, reason: impl fmt::Display) -> Self {
        CompressionError::Malformed {
            codec,
            reason: reason.to_string(),
        }
    }
}

/// Compresses `data`.
///
/// `level` uses the scale of the codec and is limited to its range. `None` means the default, which
/// is the same as Kafka's. Snappy and LZ4 ignore it.
#[must_use]
pub fn compress(codec: Codec, level: Option<i32>, data: &[u8]) -> Bytes {
    match codec {
        Codec::None => Bytes::copy_from_slice(data),
        Codec::Gzip => gzip::compress(level, data).into(),
        Codec::Snappy => snappy::compress(data).into(),
        Codec::Lz4 => lz4::compress(data).into(),
        Codec::Zstd => zstd::compress(level, data).into(),
    }
}

/// Like [`compress`], for the `size` bytes that `write` writes piece by piece.
///
/// **Panics** if `out` fails, or if `write` succeeds with another number of bytes.
pub(crate) fn compress_into<E>(
    out: &mut dyn Write,
    codec: Codec,
    level: Option<i32>,
    size: usize,
    write: impl FnOnce(&mut dyn Write) -> Result<(), E>,
) -> Result<(), E> {
    const INFALLIBLE: &str = "writing to memory does not fail";
    match codec {
        Codec::None => write(out)?,
        Codec::Gzip => {
            let mut writer = gzip::writer(level, out);
            write(&mut writer)?;
            writer.finish().expect(INFALLIBLE);
        }
        Codec::Snappy => write(&mut snappy::Writer::new(out).expect(INFALLIBLE))?,
        Codec::Lz4 => {
            let mut writer = lz4::writer(out);
            write(&mut writer)?;
            lz4::finish(writer).expect(INFALLIBLE);
        }
        Codec::Zstd => {
            let mut writer = zstd::writer(level, size, out).expect(INFALLIBLE);
            write(&mut writer)?;
            writer.finish().expect(INFALLIBLE);
        }
    }
    Ok(())
}

/// A codec cannot pause. With more decompressed bytes, it must not share a thread with other clients.
/// The compressed size says little: 4 KB can hold 128 MiB.
pub const QUICK_BYTES_MAX: usize = 512 << 10;

/// The same for a [`Decompressor`], which needs no new memory. The default batches of librdkafka
/// fit, except with gzip, which is the slowest.
pub(crate) fn quick_output_max(codec: Codec) -> usize {
    match codec {
        Codec::Snappy | Codec::Lz4 | Codec::Zstd => 2 * QUICK_BYTES_MAX,
        Codec::None | Codec::Gzip => QUICK_BYTES_MAX,
    }
}

/// The same for the input of [`compress`]. High levels manage only a few megabytes a second.
pub(crate) fn quick_input_max(codec: Codec, level: Option<i32>) -> usize {
    match (codec, level) {
        (Codec::Gzip, Some(7..)) | (Codec::Zstd, Some(10..)) => 4 << 10,
        (Codec::Gzip, _) | (Codec::Zstd, Some(5..)) => 64 << 10,
        _ => QUICK_BYTES_MAX,
    }
}

/// Decompresses `data` to at most `limit` bytes. In addition, LZ4 needs up to 4 MiB of memory and
/// Zstandard 8 MiB.
pub fn decompress(codec: Codec, data: &[u8], limit: usize) -> Result<Bytes, CompressionError> {
    match codec {
        Codec::None if data.len() > limit => Err(CompressionError::LimitExceeded { codec, limit }),
        Codec::None => Ok(Bytes::copy_from_slice(data)),
        Codec::Gzip => gzip::decompress(data, limit).map(Bytes::from),
        Codec::Snappy => snappy::decompress(data, limit).map(Bytes::from),
        Codec::Lz4 => lz4::decompress(data, limit).map(Bytes::from),
        Codec::Zstd => zstd::decompress(data, limit).map(Bytes::from),
    }
}

/// Reads up to `limit` bytes from `decoder`.
fn read_all(
    codec: Codec,
    decoder: impl Read,
    compressed: usize,
    limit: usize,
) -> Result<Vec<u8>, CompressionError> {
    let mut out = Vec::with_capacity(compressed.saturating_mul(4).min(limit).min(1 << 20));
    // Read one byte more than allowed, to notice when there are too many.
    let mut decoder = decoder.take((limit as u64).saturating_add(1));
    match decoder.read_to_end(&mut out) {
        Ok(_) if out.len() > limit => Err(CompressionError::LimitExceeded { codec, limit }),
        Ok(_) => Ok(out),
        Err(error) => Err(malformed(codec, &error)),
    }
}

fn malformed(codec: Codec, error: &io::Error) -> CompressionError {
    CompressionError::malformed(codec, error)
}
