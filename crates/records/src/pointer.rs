//! What the log of a diskless topic has in place of a batch (docs/internals/diskless.md).
//!
//! A pointer is itself a batch. It has the header of the original, so replicas, indexes and recovery treat it
//! like that one. Only the length, the checksum and the codec differ. The codec is 7, which validation
//! refuses, so no client can produce a pointer. This takes the place of the records:
//!
//! ```text
//!  0 version u8 | 1 codec u8 | 2 size u32 | 6 crc u32 | 10 space uuid | 26 stamp i64 | 34 nonce u64
//! 42 blockPosition u32 | 46 blockSize u32 | 50 blockCrc u32 | 54 positionInBlock u32
//! ```

use bytes::{Buf, BufMut, Bytes};
use types::Uuid;

use crate::compression::Codec;
use crate::layout::{BatchHeader, HEADER_SIZE, LOG_OVERHEAD, seal, verify_crc};

/// The size of a pointer in the log.
pub const POINTER_SIZE: usize = HEADER_SIZE + 58;
const VERSION: u8 = 1;

/// Where a batch is in the bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Location {
    /// These three name the object.
    pub space: Uuid,
    pub stamp: i64,
    pub nonce: u64,
    /// The range of the object that is downloaded and checked as a whole.
    pub block_position: u32,
    pub block_bytes: u32,
    pub block_crc: u32,
    /// Where the batch begins in that block.
    pub position: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pointer {
    /// The header that readers get. The stored batch has another offset and leader epoch, and it can have
    /// an earlier append time.
    pub header: BatchHeader,
    pub location: Location,
}

impl Pointer {
    /// **Panics** if the header has an unknown codec.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let (header, location) = (&self.header, &self.location);
        let codec = (header.attributes.codec()).expect("the batch is validated");
        let mut out = Vec::with_capacity(POINTER_SIZE);
        out.resize(HEADER_SIZE, 0);
        let own = BatchHeader {
            attributes: header.attributes.of_pointer(),
            ..*header
        };
        own.write(&mut out);
        out.put_u8(VERSION);
        out.put_u8(codec.id());
        out.put_u32(header.total_size() as u32);
        out.put_u32(header.crc);
        out.put_slice(&location.space.0);
        out.put_i64(location.stamp);
        out.put_u64(location.nonce);
        out.put_u32(location.block_position);
        out.put_u32(location.block_bytes);
        out.put_u32(location.block_crc);
        out.put_u32(location.position);
        seal(&mut out);
        out.into()
    }

    /// `None` unless `batch` is exactly one sound pointer, whose batch lies within its block.
    #[must_use]
    pub fn decode(batch: &[u8]) -> Option<Pointer> {
        let own = BatchHeader::parse(batch).ok()?;
        let has_form = own.attributes.is_pointer()
            && !own.attributes.is_control()
            && own.total_size() == POINTER_SIZE
            && batch.len() == POINTER_SIZE;
        if !has_form || verify_crc(batch).is_err() {
            return None;
        }
        let mut body = &batch[HEADER_SIZE..];
        let (version, codec) = (body.get_u8(), Codec::from_id(body.get_u8())?);
        let (size, crc) = (body.get_u32(), body.get_u32());
        let location = Location {
            space: Uuid(body.get_u128().to_be_bytes()),
            stamp: body.get_i64(),
            nonce: body.get_u64(),
            block_position: body.get_u32(),
            block_bytes: body.get_u32(),
            block_crc: body.get_u32(),
            position: body.get_u32(),
        };
        let fits = location.position.checked_add(size)? <= location.block_bytes;
        if version != VERSION || !fits || (size as usize) < HEADER_SIZE {
            return None;
        }
        let header = BatchHeader {
            attributes: own.attributes.with_codec(codec),
            batch_length: i32::try_from(size as usize - LOG_OVERHEAD).ok()?,
            crc,
            ..own
        };
        Some(Pointer { header, location })
    }

    /// The header and the records of the batch. `block` must have its checksum. `None` if it has another
    /// batch at this position.
    #[must_use]
    pub fn resolve(&self, block: &Bytes) -> Option<([u8; HEADER_SIZE], Bytes)> {
        let start = self.location.position as usize;
        let end = start.checked_add(self.header.total_size())?;
        let stored = BatchHeader::parse(block.get(start..end)?).ok()?;
        let mut placed = BatchHeader {
            base_offset: self.header.base_offset,
            leader_epoch: self.header.leader_epoch,
            ..stored
        };
        if stored.is_log_append_time() {
            (placed.max_timestamp, placed.crc) = (self.header.max_timestamp, self.header.crc);
        }
        let mut head = [0; HEADER_SIZE];
        placed.write(&mut head);
        (placed == self.header).then(|| (head, block.slice(start + HEADER_SIZE..end)))
    }
}
