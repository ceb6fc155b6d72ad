//! The LZ4 frame format, through lz4_flex.
//!
//! Writes frames like Kafka's Java client: independent blocks of 64 KiB without checksums. Reads
//! all frames. The Java client cannot read dependent blocks; [`has_dependent_blocks`] finds them.

use std::io::{Read, Write};

use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use twox_hash::XxHash32;

use super::{Codec, CompressionError, read_all};

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];

pub(super) fn compress(data: &[u8]) -> Vec<u8> {
    let info = FrameInfo::new()
        .block_size(BlockSize::Max64KB)
        .block_mode(BlockMode::Independent);
    let out = Vec::with_capacity(data.len() / 2 + 64);
    let mut encoder = FrameEncoder::with_frame_info(info, out);
    encoder
        .write_all(data)
        .expect("writing to memory does not fail");
    encoder.finish().expect("writing to memory does not fail")
}

/// Whether the blocks of a frame depend on each other. The Java consumer cannot read such a batch
/// and never gets past it, so the broker must refuse it.
pub(crate) fn has_dependent_blocks(frame: &[u8]) -> bool {
    const INDEPENDENT: u8 = 0x20;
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
    const SIZES: [(u8, usize); 4] = [
        (0x40, 64 << 10),
        (0x50, 256 << 10),
        (0x60, 1 << 20),
        (0x70, 4 << 20),
    ];
    let header = |flags, size| {
        let [a, b, c, d] = MAGIC;
        let checksum = (XxHash32::oneshot(0, &[flags, size]) >> 8) as u8;
        [a, b, c, d, flags, size, checksum]
    };
    let sent @ [.., flags, declared, _] = *frame.first_chunk::<7>()?;
    SIZES.iter().find(|it| it.0 == declared)?;
    let (size, _) = *SIZES.iter().find(|it| it.1 / 8 >= frame.len())?;
    let is_plain =
        flags & HAS_MORE_FIELDS == 0 && size < declared && sent == header(flags, declared);
    is_plain.then(|| header(flags, size))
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
            let mut frame = encoder.finish().unwrap();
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
