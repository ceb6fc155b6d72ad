//! Decompresses piece by piece, into a small buffer that is used again.
//!
//! The buffer has 64 KiB, or one block of LZ4 (at most 4 MiB) or of Snappy (at most 22 times its
//! compressed size). Zstandard also fills the window that its frame declares.

use std::fmt;
use std::io::Read;
use std::ops::Range;

use super::{Codec, CompressionError, gzip, lz4, malformed, snappy, zstd};

/// Small enough for the cache of a core.
const PIECE_BYTES: usize = 64 << 10;
/// A larger buffer is freed after its batch. librdkafka's largest Snappy block fits.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// The memory for decompression. A caller that keeps it saves the allocations for each batch.
#[derive(Default)]
pub struct Decompressor {
    buffer: Vec<u8>,
    zstd: zstd::Context,
}

impl Decompressor {
    /// Calls `read` with the decompressed `data`. `limit` does not apply to uncompressed data.
    pub(crate) fn read<T, E: From<CompressionError>>(
        &mut self,
        codec: Codec,
        data: &[u8],
        limit: usize,
        read: impl FnOnce(&mut Stream<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let (source, piece) = match codec {
            Codec::None => (Source::End, Piece::Input(data)),
            Codec::Gzip => (Source::Reader(Box::new(gzip::reader(data))), Piece::EMPTY),
            Codec::Snappy => (Source::Snappy(snappy::Blocks::new(data)), Piece::EMPTY),
            Codec::Lz4 => (Source::Lz4(lz4::Blocks::new(data)?), Piece::EMPTY),
            Codec::Zstd => {
                let reader = self.zstd.reader(data, limit)?;
                (Source::Reader(Box::new(reader)), Piece::EMPTY)
            }
        };
        let mut stream = Stream {
            codec,
            source,
            buffer: &mut self.buffer,
            piece,
            produced: 0,
            limit,
        };
        let result = read(&mut stream);
        let produced = stream.produced;
        drop(stream);
        if codec == Codec::Zstd {
            self.zstd.free_if_large(produced);
        }
        if self.buffer.len() > KEPT_BYTES_MAX {
            self.buffer = Vec::new();
        }
        result
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor").finish_non_exhaustive()
    }
}

/// Decompressed bytes, read from the start to the end.
pub(crate) struct Stream<'a> {
    codec: Codec,
    source: Source<'a>,
    buffer: &'a mut Vec<u8>,
    /// The bytes that are decompressed and not yet consumed.
    piece: Piece<'a>,
    produced: usize,
    limit: usize,
}

enum Source<'a> {
    Reader(Box<dyn Read + 'a>),
    Snappy(snappy::Blocks<'a>),
    Lz4(lz4::Blocks<'a>),
    End,
}

pub(super) enum Piece<'a> {
    /// Bytes that were stored without compression.
    Input(&'a [u8]),
    Buffer(Range<usize>),
}

impl Piece<'_> {
    const EMPTY: Piece<'static> = Piece::Input(&[]);

    fn len(&self) -> usize {
        match self {
            Piece::Input(bytes) => bytes.len(),
            Piece::Buffer(range) => range.len(),
        }
    }
}

impl Stream<'_> {
    /// The next bytes, which stay until they are consumed. They are empty only at the end.
    #[inline]
    pub(crate) fn peek(&mut self) -> Result<&[u8], CompressionError> {
        while self.piece.len() == 0 && !matches!(self.source, Source::End) {
            self.decompress_piece()?;
        }
        Ok(match &self.piece {
            Piece::Input(bytes) => bytes,
            Piece::Buffer(range) => &self.buffer[range.clone()],
        })
    }

    /// **Panics** if [`Stream::peek`] has returned fewer bytes.
    #[inline]
    pub(crate) fn consume(&mut self, count: usize) {
        assert!(count <= self.piece.len());
        match &mut self.piece {
            Piece::Input(bytes) => *bytes = &bytes[count..],
            Piece::Buffer(range) => range.start += count,
        }
    }

    fn decompress_piece(&mut self) -> Result<(), CompressionError> {
        let (codec, limit) = (self.codec, self.limit);
        let piece = match &mut self.source {
            Source::Reader(reader) => {
                let count = reader.read(room(self.buffer, PIECE_BYTES));
                let count = count.map_err(|error| malformed(codec, &error))?;
                (count > 0).then_some(Piece::Buffer(0..count))
            }
            Source::Snappy(blocks) => match blocks.next_block(self.produced, limit)? {
                Some(block) => {
                    block.decompress(room(self.buffer, block.size))?;
                    Some(Piece::Buffer(0..block.size))
                }
                None => None,
            },
            Source::Lz4(blocks) => blocks.next_piece(self.buffer)?,
            Source::End => None,
        };
        match piece {
            Some(piece) if piece.len() > limit - self.produced => {
                return Err(CompressionError::LimitExceeded { codec, limit });
            }
            Some(piece) => (self.produced, self.piece) = (self.produced + piece.len(), piece),
            None => self.source = Source::End,
        }
        Ok(())
    }
}

/// The first `size` bytes of `buffer`, which grows if necessary. They can contain old data.
pub(super) fn room(buffer: &mut Vec<u8>, size: usize) -> &mut [u8] {
    if buffer.len() < size {
        *buffer = vec![0; size];
    }
    &mut buffer[..size]
}
