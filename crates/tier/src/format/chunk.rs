//! A chunk: consecutive batches of one partition, exactly as its log has them, and then a footer.
//!
//! The batches form *blocks*, which are read and checked one by one. A block's checksum also covers the
//! offsets and leader epochs, which that of a batch leaves out. The footer has **every aborted transaction
//! with records in the chunk**, so `read_committed` needs no other object. The last four bytes are the size of
//! the footer, for tools that have no manifest.

use std::ops::Range;

use bytes::{BufMut, Bytes};
use metadata::bucket::{IndexRef, ObjectId};
use partition::EpochEntry;
use records::{BatchHeader, crc32c};
use storage::index::TxnEntry;
use types::{NextOffset, Offset, TimestampMs, Wall, mutant};

use super::{Cursor, Extent, begin, put_list};

const MAGIC: &[u8; 4] = b"OTCF";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Footer {
    pub blocks: Vec<BlockEntry>,
    /// Sorted by the offsets of their markers, which can be in later chunks.
    pub aborted: Vec<TxnEntry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockEntry {
    /// Where the block begins in its chunk.
    pub position: u32,
    pub bytes: u32,
    pub crc: u32,
    pub end: NextOffset,
    pub max_timestamp: TimestampMs,
}

impl Footer {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = begin(MAGIC);
        put_list(&mut out, &self.blocks, |block, out| {
            out.put_u32(block.position);
            out.put_u32(block.bytes);
            out.put_u32(block.crc);
            out.put_i64(block.end.0);
            out.put_i64(block.max_timestamp.0);
        });
        put_list(&mut out, &self.aborted, |txn, out| {
            out.put_i64(txn.producer_id);
            out.put_i64(txn.first_offset);
            out.put_i64(txn.last_offset);
            out.put_i64(txn.last_stable_offset);
        });
        out
    }

    #[must_use]
    pub fn decode(bytes: Bytes) -> Option<Footer> {
        let mut cursor = Cursor::begin(bytes, MAGIC)?;
        let blocks = cursor.list(|it| {
            Some(BlockEntry {
                position: it.u32()?,
                bytes: it.u32()?,
                crc: it.u32()?,
                end: NextOffset(it.i64()?),
                max_timestamp: TimestampMs(it.i64()?),
            })
        })?;
        let aborted = cursor.list(|it| {
            Some(TxnEntry {
                producer_id: it.i64()?,
                first_offset: it.i64()?,
                last_offset: it.i64()?,
                last_stable_offset: it.i64()?,
            })
        })?;
        let is_sorted = blocks.is_sorted_by(|a, b| a.end < b.end)
            && aborted.is_sorted_by_key(|it| it.last_offset);
        cursor
            .finish(Footer { blocks, aborted })
            .filter(|_| is_sorted)
    }

    /// The blocks from the one that has `offset` on.
    #[must_use]
    pub fn blocks_from(&self, offset: Offset) -> &[BlockEntry] {
        &self.blocks[self.blocks.partition_point(|it| !offset.is_before(it.end))..]
    }
}

/// The batches of a block, with an index of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    bytes: Bytes,
    /// The end of each batch: its offset, and its position in the block.
    ends: Vec<(NextOffset, u32)>,
}

impl Block {
    #[must_use]
    pub fn decode(bytes: Bytes) -> Option<Block> {
        let (mut ends, mut position) = (Vec::new(), 0);
        while position < bytes.len() {
            let header = BatchHeader::parse(&bytes[position..]).ok()?;
            let next = header
                .base_offset
                .0
                .checked_add(i64::from(header.last_offset_delta) + 1)?;
            position += header.total_size();
            ends.push((NextOffset(next), u32::try_from(position).ok()?));
        }
        let is_whole = position == bytes.len() && ends.is_sorted_by(|a, b| a.0 < b.0);
        is_whole.then_some(Block { bytes, ends })
    }

    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub(crate) fn memory(&self) -> usize {
        self.bytes.len() + size_of_val(&self.ends[..])
    }

    /// The whole batches that have `offsets`, as many as fit into `bytes_max`, and with `min_one` at least
    /// one. Also returns their end, and whether the limit has left a batch of this block out.
    #[must_use]
    pub fn select(
        &self,
        offsets: Range<Offset>,
        bytes_max: usize,
        min_one: bool,
    ) -> (Bytes, NextOffset, bool) {
        let first = (self.ends).partition_point(|(end, _)| end.position() <= offsets.start);
        let start = first.checked_sub(1).map_or(0, |before| self.ends[before].1) as usize;
        let wanted = &self.ends[first..];
        let wanted = &wanted[..wanted.partition_point(|(end, _)| end.position() <= offsets.end)];
        let fitting = wanted.partition_point(|(_, end)| *end as usize - start <= bytes_max);
        let count = fitting.max(usize::from(min_one)).min(wanted.len());
        let (end, position) = match wanted[..count].last() {
            Some((end, position)) => (*end, *position as usize),
            None => (offsets.start.end_before(), start),
        };
        (self.bytes.slice(start..position), end, count < wanted.len())
    }
}

/// A chunk that is ready for its upload.
pub struct Chunk {
    pub bytes: Bytes,
    pub extent: Extent,
    /// Where each leader epoch first occurs in it.
    pub epochs: Vec<EpochEntry>,
}

pub struct ChunkBuilder {
    bytes: Vec<u8>,
    footer: Footer,
    epochs: Vec<EpochEntry>,
    from: Offset,
    first_timestamp: Option<TimestampMs>,
    block_bytes: usize,
}

impl ChunkBuilder {
    /// A chunk of the records from `from` on, which can be inside the first batch. A block has at most
    /// `block_bytes`, or one batch.
    #[must_use]
    pub fn new(from: Offset, capacity: usize, block_bytes: usize) -> ChunkBuilder {
        ChunkBuilder {
            bytes: Vec::with_capacity(capacity),
            footer: Footer::default(),
            epochs: Vec::new(),
            from,
            first_timestamp: None,
            block_bytes,
        }
    }

    /// The size of the batches so far.
    #[must_use]
    pub fn record_bytes(&self) -> usize {
        self.bytes.len()
    }

    #[must_use]
    pub fn end(&self) -> NextOffset {
        (self.footer.blocks.last()).map_or(self.from.end_before(), |block| block.end)
    }

    /// Adds the result of a read at [`ChunkBuilder::end`]. A batch can be split between two `pieces`.
    ///
    /// # Errors
    /// A batch is damaged, or does not follow the one before. Drop the builder then.
    pub fn add(&mut self, pieces: &[Bytes], aborted: &[TxnEntry]) -> Result<(), &'static str> {
        let mut position = self.bytes.len();
        pieces
            .iter()
            .for_each(|it| self.bytes.extend_from_slice(it));
        while position < self.bytes.len() {
            let rest = &self.bytes[position..];
            let header = BatchHeader::parse(rest).map_err(|_| "a header is damaged")?;
            let batch = rest
                .get(..header.total_size())
                .ok_or("a batch is cut off")?;
            records::layout::verify_crc(batch).map_err(|_| "a batch has a wrong checksum")?;
            // Its object goes once the chunk is committed.
            if header.attributes.is_pointer() {
                return Err("a pointer stands in place of its batch");
            }
            // Only the first batch can begin earlier. Compaction can have left gaps.
            let overlaps = position > 0 && header.base_offset.is_before(self.end());
            if overlaps || header.next_offset() <= self.end() {
                return Err("a batch does not follow the one before");
            }
            self.note(&header, position)?;
            position += header.total_size();
        }
        let is_cut = |it: &&TxnEntry| it.last_offset >= self.end().0 && mutant!("OBJ-late-marker");
        let aborted = Vec::from_iter(aborted.iter().filter(|it| !is_cut(it)));
        self.footer.aborted.extend(aborted);
        Ok(())
    }

    fn note(&mut self, header: &BatchHeader, position: usize) -> Result<(), &'static str> {
        let end =
            u32::try_from(position + header.total_size()).map_err(|_| "a chunk is too large")?;
        self.first_timestamp.get_or_insert(header.max_timestamp);
        let has_room = |it: &&mut BlockEntry| (end - it.position) as usize <= self.block_bytes;
        match self.footer.blocks.last_mut().filter(has_room) {
            Some(block) => {
                (block.bytes, block.end) = (end - block.position, header.next_offset());
                block.max_timestamp = block.max_timestamp.max(header.max_timestamp);
            }
            None => self.footer.blocks.push(BlockEntry {
                position: position as u32,
                bytes: header.total_size() as u32,
                crc: 0,
                end: header.next_offset(),
                max_timestamp: header.max_timestamp,
            }),
        }
        if self
            .epochs
            .last()
            .is_none_or(|it| it.epoch != header.leader_epoch)
        {
            self.epochs.push(EpochEntry {
                epoch: header.leader_epoch,
                start: header.base_offset,
            });
        }
        Ok(())
    }

    /// `None` if it has no batch.
    #[must_use]
    pub fn finish(mut self, id: ObjectId, now: Wall) -> Option<Chunk> {
        let max_timestamp = self.footer.blocks.iter().map(|it| it.max_timestamp).max()?;
        for block in &mut self.footer.blocks {
            block.crc = crc32c(&self.bytes[block.position as usize..][..block.bytes as usize]);
        }
        // Each read has listed the transactions that span it.
        self.footer
            .aborted
            .sort_by_key(|it| (it.last_offset, it.first_offset));
        self.footer.aborted.dedup_by_key(|it| it.last_offset);
        let footer = self.footer.encode();
        let extent = Extent {
            index: IndexRef {
                id,
                bytes: footer.len() as u32,
                crc: crc32c(&footer),
            },
            from: self.from,
            end: self.end(),
            bytes: self.bytes.len() as u64,
            first_timestamp: self.first_timestamp?,
            max_timestamp,
            newest: if max_timestamp.0 >= 0 {
                Wall(max_timestamp.0)
            } else {
                now
            },
        };
        self.bytes.reserve_exact(footer.len() + 4);
        self.bytes.put_slice(&footer);
        self.bytes.put_u32(extent.index.bytes);
        Some(Chunk {
            bytes: self.bytes.into(),
            extent,
            epochs: self.epochs,
        })
    }
}
