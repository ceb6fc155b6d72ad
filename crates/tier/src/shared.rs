//! Shared objects: the new batches of many diskless partitions (docs/internals/diskless.md).
//!
//! Such an object has batches, sorted by partition, and a [`Trailer`] for a restore. Their base offsets count them
//! from 0, so that each block of the object has the form of a block of a chunk. Reads need no index, because each
//! pointer has the range and the checksum of its block.
//!
//! A block is what a reader downloads. Small partitions share one, which saves requests when they are merged.

use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use metadata::bucket::ObjectId;
use records::layout::set_base_offset;
use records::pointer::{Location, Pointer};
use records::{Batch, Batches, Validated, crc32c};
use types::{Offset, TopicPartition, knob, sometimes};

use crate::format::Block;
use crate::format::trailer::Trailer;
use crate::{Cache, Lookup, Miss, Part, TierError, Waiter};

/// From this size on, the next partition begins a new block.
const BLOCK_BYTES_MIN: usize = 64 << 10;
/// A block is not larger, unless it has only one batch.
const BLOCK_BYTES_MAX: usize = 1 << 20;
/// A read starts at most so many downloads, for at most so many times its size.
const AHEAD_BLOCKS_MAX: usize = 64;
const AHEAD_READS: usize = 8;
/// Smaller batches are copied, because each piece of a response has a cost.
const COPIED_BYTES_MAX: usize = 1 << 10;

/// An object that is ready for its upload.
pub struct SharedObject {
    pub bytes: Bytes,
    /// For each batch, in their order.
    pub locations: Vec<Location>,
}

impl SharedObject {
    /// `batches` are sorted by partition, and have less than 4 GiB.
    #[must_use]
    pub fn new(
        id: ObjectId,
        batches: &[(TopicPartition, &Validated)],
        trailer: &Trailer,
    ) -> SharedObject {
        let (trailer, sizes) = (trailer.encode(), batches.iter().map(|it| it.1.bytes.len()));
        let mut bytes = Vec::with_capacity(sizes.sum::<usize>() + trailer.len());
        let (mut locations, mut offset) = (Vec::with_capacity(batches.len()), Offset(0));
        let mut rest = batches;
        while !rest.is_empty() {
            let (block, later) = rest.split_at(block_len(rest));
            let (start, mut positions) = (bytes.len(), Vec::with_capacity(block.len()));
            for (_, batch) in block {
                let at = bytes.len();
                bytes.extend_from_slice(&batch.bytes);
                set_base_offset(&mut bytes[at..], offset);
                offset = offset.plus(i64::from(batch.header.last_offset_delta) + 1);
                positions.push((at - start) as u32);
            }
            let block_crc = crc32c(&bytes[start..]);
            locations.extend(positions.into_iter().map(|position| Location {
                space: id.space,
                stamp: id.stamp,
                nonce: id.nonce,
                block_position: start as u32,
                block_bytes: (bytes.len() - start) as u32,
                block_crc,
                position,
            }));
            rest = later;
        }
        bytes.extend_from_slice(&trailer);
        let bytes = bytes.into();
        SharedObject { bytes, locations }
    }

    /// The bytes of the block that `location` names.
    #[must_use]
    pub fn block(&self, location: &Location) -> Bytes {
        let start = location.block_position as usize;
        (self.bytes).slice(start..start + location.block_bytes as usize)
    }
}

/// Where a batch of this size is in its block.
#[must_use]
pub fn range_in_block(location: &Location, bytes: usize) -> Range<usize> {
    location.position as usize..location.position as usize + bytes
}

/// How many of `batches` form the next block.
fn block_len(batches: &[(TopicPartition, &Validated)]) -> usize {
    let bytes_min = knob!("bytes in a block of several partitions": BLOCK_BYTES_MIN, 1..=500);
    let bytes_max = knob!("bytes in a block of a shared object": BLOCK_BYTES_MAX, 100..=2_000);
    let mut bytes = 0;
    let ends_block = |pair: &[(TopicPartition, &Validated)]| {
        bytes += pair[0].1.bytes.len();
        bytes + pair[1].1.bytes.len() > bytes_max || (pair[0].0 != pair[1].0 && bytes >= bytes_min)
    };
    (batches.windows(2).position(ends_block)).map_or(batches.len(), |last| last + 1)
}

/// Whole batches, and no pointers.
#[derive(Default)]
pub struct Resolved {
    /// A batch can be split between two chunks.
    pub chunks: Vec<Bytes>,
    pub bytes: usize,
    pub end: End,
}

/// Where the resolved batches end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum End {
    /// With the last batch that was read from the log.
    #[default]
    Read,
    /// Before a batch that exceeds the limit.
    Limit,
    /// Before a batch that is not in memory.
    Missing,
}

impl Cache {
    /// Replaces the pointers among the whole batches in `logged`, as far as the result fits into `bytes_max`
    /// and is in memory. It starts the downloads for this read and the next ones, and never waits.
    ///
    /// # Errors
    /// See [`Lookup`]. Only the first batch can cause one.
    pub fn resolve(
        &self,
        logged: &Bytes,
        (bytes_max, min_one): (usize, bool),
        waiter: Option<&Weak<dyn Waiter>>,
    ) -> Lookup<Resolved> {
        let (mut out, mut copied) = (Resolved::default(), Vec::new());
        let (mut position, mut current, mut error) = (0, None, Miss::Pending);
        for batch in Batches::new(logged.clone()).map_while(Result::ok) {
            let pointer = Pointer::decode(batch.bytes());
            let size = pointer.map_or(*batch.header(), |it| it.header).total_size();
            if out.bytes + size > bytes_max && !(min_one && out.bytes == 0) {
                out.end = End::Limit;
                break;
            }
            let rest = if batch.header().attributes.is_pointer() {
                // The reader may not come back for a later block, which would keep others waiting for
                // memory. So such a block is only read ahead, if there is memory to spare.
                let block = |part| match out.bytes {
                    0 => Ok(self.block(part, waiter)?.0),
                    _ => self.block_at_hand(part).ok_or(Miss::Pending),
                };
                match self.stored(&batch, pointer, &mut current, block) {
                    Ok((head, records)) => {
                        copied.extend_from_slice(&head);
                        records
                    }
                    Err(why) => {
                        (out.end, error) = (End::Missing, why);
                        break;
                    }
                }
            } else {
                batch.bytes().clone()
            };
            if rest.len() <= COPIED_BYTES_MAX {
                copied.extend_from_slice(&rest);
            } else {
                out.chunks
                    .extend([std::mem::take(&mut copied).into(), rest]);
            }
            (out.bytes, position) = (out.bytes + size, position + batch.bytes().len());
        }
        out.chunks.push(copied.into());
        out.chunks.retain(|it| !it.is_empty());
        if let Some((part, _)) = current {
            self.done_with(part);
        }
        if out.end != End::Read {
            self.download_ahead(logged.slice(position..), bytes_max);
        }
        sometimes!(Uncommon: "a read of pointers waits for a download" if out.end == End::Missing);
        match out.end == End::Missing && out.bytes == 0 {
            true => Err(error),
            false => Ok(out),
        }
    }

    /// The header and the records of the batch of a pointer. `current` is the block of the previous one.
    fn stored(
        &self,
        batch: &Batch,
        pointer: Option<Pointer>,
        current: &mut Option<(Part, Arc<Block>)>,
        block: impl FnOnce(Part) -> Lookup<Arc<Block>>,
    ) -> Lookup<([u8; records::HEADER_SIZE], Bytes)> {
        let offset = batch.header().base_offset;
        let pointer = pointer.ok_or_else(|| {
            let key = format!("for offset {offset} of a diskless partition");
            let why = "has a pointer that this version cannot read";
            self.bucket.meter.note_broken(&key, why);
            TierError::Broken { key, why }
        })?;
        let part = Part::shared(&pointer.location);
        if let Some((previous, _)) = current.take_if(|(known, _)| *known != part) {
            self.done_with(previous);
        }
        let (_, block) = match current {
            Some(current) => current,
            None => current.insert((part, block(part)?)),
        };
        pointer.resolve(block.bytes()).ok_or_else(|| {
            let (key, why) = (part.key.to_string(), "lacks a batch that a pointer names");
            let error = TierError::Broken { key, why };
            self.report(part, &error);
            error.into()
        })
    }

    fn download_ahead(&self, logged: Bytes, read_bytes: usize) {
        let (mut parts, mut bytes) = (Vec::new(), 0);
        let batches = Batches::new(logged).map_while(Result::ok);
        for pointer in batches.filter_map(|it| Pointer::decode(it.bytes())) {
            bytes += pointer.header.total_size();
            if bytes / AHEAD_READS > read_bytes || parts.len() == AHEAD_BLOCKS_MAX {
                break;
            }
            let part = Part::shared(&pointer.location);
            if parts.last() != Some(&part) {
                parts.push(part);
            }
        }
        self.read_ahead(&parts, 0);
    }
}
