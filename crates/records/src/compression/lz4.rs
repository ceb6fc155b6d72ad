//! The LZ4 frame format, through lz4_flex.
//!
//! Writes frames like Kafka's Java client: independent blocks of 64 KiB without checksums. Reads
//! all frames. The Java client cannot read dependent blocks; [`has_dependent_blocks`] finds them.
//! [`Blocks`] reads the frames of producers.

use std::hash::Hasher;
use std::io::{self, Read, Write};

use lz4_flex::block::{DecompressError, decompress_into};
use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use twox_hash::XxHash32;

use super::stream::{Piece, room};
use super::{Codec, CompressionError, read_all};

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];

// The flags of a frame.
const VERSION_1: u8 = 0x40;
const INDEPENDENT: u8 = 0x20;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;

/// The largest size of a block, by its code in the header.
const SIZES: [(u8, usize); 4] = [
    (0x40, 64 << 10),
    (0x50, 256 << 10),
    (0x60, 1 << 20),
    (0x70, 4 << 20),
];

pub(super) fn compress(data: &[u8]) -> Vec<u8> {
    let mut encoder = writer(Vec::with_capacity(data.len() / 2 + 64));
    encoder
        .write_all(data)
        .expect("writing to memory does not fail");
    finish(encoder).expect("writing to memory does not fail")
}

pub(super) fn writer<W: Write>(out: W) -> FrameEncoder<W> {
    let info = FrameInfo::new()
        .block_size(BlockSize::Max64KB)
        .block_mode(BlockMode::Independent);
    FrameEncoder::with_frame_info(info, out)
}

/// Without the flush, the encoder adds the size of the content to a frame of one block, which Java's client does not.
pub(super) fn finish<W: Write>(mut encoder: FrameEncoder<W>) -> io::Result<W> {
    encoder.flush()?;
    Ok(encoder.finish()?)
}

/// Whether the blocks of a frame depend on each other. The Java consumer cannot read such a batch
/// and never gets past it, so the broker must refuse it.
pub(crate) fn has_dependent_blocks(frame: &[u8]) -> bool {
    frame.starts_with(&MAGIC) && frame.get(4).is_some_and(|flags| flags & INDEPENDENT == 0)
}

pub(super) fn decompress(data: &[u8], limit: usize) -> Result<Vec<u8>, CompressionError> {
    let read = |header: &[u8]| {
        let frame = header.chain(&data[header.len()..]);
        read_all(Codec::Lz4, FrameDecoder::new(frame), data.len(), limit)
    };
    match header_with_smaller_blocks(data).map(|header| read(&header)) {
        Some(done @ (Ok(_) | Err(CompressionError::LimitExceeded { .. }))) => done,
        _ => read(&[]),
    }
}

/// The decoder fills a block of the declared size with zeros, and clients in Go declare 4 MiB for
/// the smallest batch. Returns a header with a size that is probably enough, if that is less.
fn header_with_smaller_blocks(frame: &[u8]) -> Option<[u8; 7]> {
    const HAS_MORE_FIELDS: u8 = 0x09;
    let header = |flags, size| {
        let [a, b, c, d] = MAGIC;
        [a, b, c, d, flags, size, header_checksum(&[flags, size])]
    };
    let sent @ [.., flags, declared, _] = *frame.first_chunk::<7>()?;
    SIZES.iter().find(|it| it.0 == declared)?;
    let (size, _) = *SIZES.iter().find(|it| it.1 / 8 >= frame.len())?;
    let is_plain =
        flags & HAS_MORE_FIELDS == 0 && size < declared && sent == header(flags, declared);
    is_plain.then(|| header(flags, size))
}

fn header_checksum(descriptor: &[u8]) -> u8 {
    (XxHash32::oneshot(0, descriptor) >> 8) as u8
}

/// The blocks of a frame that both Kafka's Java consumer and [`decompress`] can read.
///
/// `FrameDecoder` would copy each block, clear a new buffer for each frame, and accept a frame
/// without an end mark.
pub(super) struct Blocks<'a> {
    rest: &'a [u8],
    block_bytes_max: usize,
    has_block_checksums: bool,
    /// The declared size of the content.
    size: Option<u64>,
    produced: u64,
    /// Present if the frame ends with a checksum of its content.
    hasher: Option<XxHash32>,
}

impl<'a> Blocks<'a> {
    pub(super) fn new(frame: &'a [u8]) -> Result<Blocks<'a>, CompressionError> {
        let descriptor = frame.strip_prefix(&MAGIC);
        let descriptor = descriptor.ok_or_else(|| malformed("they are not a frame"))?;
        let mut rest = descriptor;
        let [flags, size_code] = take(&mut rest)?;
        if flags & !(BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM) != VERSION_1 | INDEPENDENT {
            return Err(malformed("the frame has flags that Kafka does not support"));
        }
        let Some(&(_, block_bytes_max)) = SIZES.iter().find(|it| it.0 == size_code) else {
            return Err(malformed("the frame declares an unknown size of blocks"));
        };
        let size = match flags & CONTENT_SIZE {
            0 => None,
            _ => Some(u64::from_le_bytes(take(&mut rest)?)),
        };
        let checksum = header_checksum(&descriptor[..descriptor.len() - rest.len()]);
        if take(&mut rest)? != [checksum] {
            return Err(malformed("the checksum of the frame's header is wrong"));
        }
        Ok(Blocks {
            rest,
            block_bytes_max,
            has_block_checksums: flags & BLOCK_CHECKSUMS != 0,
            size,
            produced: 0,
            hasher: (flags & CONTENT_CHECKSUM != 0).then(|| XxHash32::with_seed(0)),
        })
    }

    /// The content of the next block. `None` at the end of the frame.
    pub(super) fn next_piece(
        &mut self,
        buffer: &mut Vec<u8>,
    ) -> Result<Option<Piece<'a>>, CompressionError> {
        const STORED: u32 = 1 << 31;
        let word = u32::from_le_bytes(take(&mut self.rest)?);
        if word == 0 {
            return self.check_end().map(|()| None);
        }
        let length = (word & !STORED) as usize;
        if length > self.block_bytes_max {
            return Err(malformed("a block is larger than the frame allows"));
        }
        let block = self.rest.split_off(..length).ok_or_else(cut_off)?;
        if self.has_block_checksums
            && u32::from_le_bytes(take(&mut self.rest)?) != XxHash32::oneshot(0, block)
        {
            return Err(malformed("the checksum of a block is wrong"));
        }
        let (content, piece) = if word & STORED == 0 {
            let size = self.decompress(block, buffer)?;
            (&buffer[..size], Piece::Buffer(0..size))
        } else {
            (block, Piece::Input(block))
        };
        self.produced += content.len() as u64;
        if let Some(hasher) = &mut self.hasher {
            hasher.write(content);
        }
        // Consumers stop at an empty block, so records after it do not count.
        Ok((!content.is_empty()).then_some(piece))
    }

    /// The buffer grows only as needed, because clients in Go declare 4 MiB for the smallest batch.
    fn decompress(&self, block: &[u8], buffer: &mut Vec<u8>) -> Result<usize, CompressionError> {
        let mut size = buffer.len().clamp(SIZES[0].1, self.block_bytes_max);
        loop {
            match decompress_into(block, room(buffer, size)) {
                Err(DecompressError::OutputTooSmall { .. }) if size < self.block_bytes_max => {
                    size = self.block_bytes_max.min(size * 4);
                }
                done => return done.map_err(malformed),
            }
        }
    }

    fn check_end(&mut self) -> Result<(), CompressionError> {
        if self.size.is_some_and(|size| size != self.produced) {
            return Err(malformed("the frame declares another size than it has"));
        }
        if let Some(hasher) = &self.hasher
            && u32::from_le_bytes(take(&mut self.rest)?) != hasher.finish_32()
        {
            return Err(malformed("the checksum of the content is wrong"));
        }
        Ok(())
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], CompressionError> {
    let (taken, after) = rest.split_first_chunk().ok_or_else(cut_off)?;
    *rest = after;
    Ok(*taken)
}

fn cut_off() -> CompressionError {
    malformed("the frame is cut off")
}

fn malformed(reason: impl std::fmt::Display) -> CompressionError {
    CompressionError::malformed(Codec::Lz4, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_frame_needs_no_large_block() {
        // The second is too small for its content.
        for content in [vec![7; 1_000], vec![7; 300_000]] {
            let info = FrameInfo::new()
                .block_size(BlockSize::Max4MB)
                .content_checksum(true);
            let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
            encoder.write_all(&content).unwrap();
            let mut frame = finish(encoder).unwrap();
            let header = header_with_smaller_blocks(&frame).unwrap();
            let mut smaller = FrameDecoder::new(header.chain(&frame[7..]));
            assert_eq!(
                smaller.read_to_end(&mut Vec::new()).is_ok(),
                content.len() == 1_000
            );
            assert_eq!(decompress(&frame, 1 << 20), Ok(content));
            frame[6] ^= 1;
            assert!(decompress(&frame, 1 << 20).is_err());
        }
    }

    #[test]
    fn frames_have_the_header_of_the_java_client() {
        for size in [0, 10, 300_000] {
            let frame = compress(&vec![7; size]);
            assert_eq!(frame[..7], [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82]);
        }
    }

    #[test]
    fn frames_with_dependent_blocks_are_told_from_ours() {
        let ours = compress(&[7; 300_000]);
        assert!(!has_dependent_blocks(&ours));
        let info = FrameInfo::new().block_mode(BlockMode::Linked);
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&[7; 300_000]).unwrap();
        assert!(has_dependent_blocks(&encoder.finish().unwrap()));
        assert!(!has_dependent_blocks(b""));
    }
}
