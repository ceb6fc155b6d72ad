//! Snappy: a raw block, or several blocks with the framing of the Java library (xerial).
//!
//! ```text
//! 82 53 4e 41 50 50 59 00 | version i32 | compatible version i32 | { length i32, raw block } ...
//! ```
//!
//! Java clients write the framing, librdkafka and others write a raw block. We read both and write
//! the framing. Snappy has no checksum; the checksum of the batch covers it.

use std::io::{self, Write};

use snap::raw::{Decoder, Encoder, decompress_len, max_compress_len};

use super::stream::room;
use super::{Codec, CompressionError};

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const XERIAL_HEADER_SIZE: usize = 16;
const VERSION: i32 = 1;
const BLOCK_SIZE: usize = 32 * 1024;
/// A copy element of 3 bytes yields at most 64 bytes.
const RATIO_MAX: usize = 22;

pub(super) fn compress(data: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(XERIAL_HEADER_SIZE + data.len() / 2 + 64);
    Writer::new(&mut out)
        .and_then(|mut writer| writer.write_all(data))
        .expect("writing to memory does not fail");
    out
}

/// Makes a block of each write.
pub(super) struct Writer<W> {
    out: W,
    encoder: Encoder,
    block: Vec<u8>,
}

impl<W: Write> Writer<W> {
    pub(super) fn new(mut out: W) -> io::Result<Writer<W>> {
        out.write_all(&MAGIC)?;
        out.write_all([VERSION.to_be_bytes(); 2].as_flattened())?;
        Ok(Writer {
            out,
            encoder: Encoder::new(),
            block: Vec::new(),
        })
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let data = &data[..data.len().min(BLOCK_SIZE)];
        let block = room(&mut self.block, max_compress_len(data.len()));
        let length = self.encoder.compress(data, block)?;
        self.out.write_all(&(length as u32).to_be_bytes())?;
        self.out.write_all(&block[..length])?;
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

pub(super) fn decompress(data: &[u8], limit: usize) -> Result<Vec<u8>, CompressionError> {
    let (mut blocks, mut out) = (Blocks::new(data), Vec::new());
    while let Some(block) = blocks.next_block(out.len(), limit)? {
        let start = out.len();
        out.resize(start + block.size, 0);
        block.decompress(&mut out[start..])?;
    }
    Ok(out)
}

pub(super) enum Blocks<'a> {
    /// `None` after the only block was taken.
    Raw(Option<&'a [u8]>),
    Framed(&'a [u8]),
}

pub(super) struct Block<'a> {
    compressed: &'a [u8],
    /// After decompression.
    pub(super) size: usize,
}

impl<'a> Blocks<'a> {
    pub(super) fn new(data: &'a [u8]) -> Blocks<'a> {
        match data.starts_with(&MAGIC) {
            true => Blocks::Framed(data),
            false => Blocks::Raw(Some(data)),
        }
    }

    /// The next block, if it fits into `limit` after the `produced` bytes of the earlier ones.
    pub(super) fn next_block(
        &mut self,
        produced: usize,
        limit: usize,
    ) -> Result<Option<Block<'a>>, CompressionError> {
        let compressed = match self {
            Blocks::Raw(block) => block.take(),
            Blocks::Framed(rest) => take_framed(rest)?,
        };
        let Some(compressed) = compressed else {
            return Ok(None);
        };
        let size = decompress_len(compressed).map_err(malformed)?;
        if size > compressed.len().saturating_mul(RATIO_MAX) {
            return Err(malformed("a block declares more than it can hold"));
        }
        if size > limit - produced {
            let codec = Codec::Snappy;
            return Err(CompressionError::LimitExceeded { codec, limit });
        }
        Ok(Some(Block { compressed, size }))
    }
}

impl Block<'_> {
    /// Fills `out`, which must have the size of the block.
    pub(super) fn decompress(&self, out: &mut [u8]) -> Result<(), CompressionError> {
        let written = Decoder::new().decompress(self.compressed, out);
        written.map(drop).map_err(malformed)
    }
}

fn take_framed<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, CompressionError> {
    while rest.starts_with(&MAGIC) {
        rest.split_off(..XERIAL_HEADER_SIZE)
            .ok_or_else(|| malformed("the framing's header is cut off"))?;
    }
    if rest.is_empty() {
        return Ok(None);
    }
    let Some((length, after)) = rest.split_first_chunk::<4>() else {
        return Err(malformed("a block's length is cut off"));
    };
    let length = usize::try_from(i32::from_be_bytes(*length))
        .map_err(|_| malformed("a block's length is negative"))?;
    let Some((compressed, after)) = after.split_at_checked(length) else {
        return Err(malformed("a block is cut off"));
    };
    *rest = after;
    Ok(Some(compressed))
}

fn malformed(reason: impl std::fmt::Display) -> CompressionError {
    CompressionError::malformed(Codec::Snappy, reason)
}
