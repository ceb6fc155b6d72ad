//! A chunk: consecutive batches of one partition, exactly as its log has them, a footer and a [`Label`].
//!
//! The batches form *blocks*, which are read and checked one by one. A block's checksum also covers the
//! offsets and leader epochs, which that of a batch leaves out. The footer has **every aborted transaction
//! with records in the chunk**, so `read_committed` needs no other object.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{BufMut, Bytes};
use metadata::bucket::{IndexRef, ObjectId};
use partition::{EpochEntry, ProducerRow, SEQUENCES_KEPT};
use records::filter::emptied;
use records::{Attributes, Batch, BatchHeader, Batches, crc32c};
use storage::format::index::TxnEntry;
use types::{
    LeaderEpoch, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs, Wall,
};

use super::{Cursor, Extent, Label, begin, put_list};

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
    /// The last batches of its producers, for [`Manifest::add_producers`](super::Manifest::add_producers).
    pub producers: Vec<ProducerRow>,
}

/// The batches of each producer that it may still retry. A marker is a row without a sequence.
#[derive(Default)]
pub(super) struct RecentBatches(BTreeMap<ProducerId, Vec<ProducerRow>>);

impl RecentBatches {
    /// Rows come in the order of their offsets.
    pub fn add(&mut self, row: ProducerRow) {
        let rows = self.0.entry(row.producer_id).or_default();
        rows.retain(|it| {
            it.producer_epoch == row.producer_epoch && it.last_sequence != Sequence::NONE
        });
        if rows.len() == SEQUENCES_KEPT && row.last_sequence != Sequence::NONE {
            rows.remove(0);
        }
        rows.push(row);
    }

    /// The oldest first.
    pub fn into_rows(self) -> Vec<ProducerRow> {
        let mut rows = Vec::from_iter(self.0.into_values().flatten());
        rows.sort_unstable_by_key(|it| it.last_offset);
        rows
    }
}

/// See [`Extent::newest`]. A timestamp in the future must not keep its chunk, and with it all later ones.
pub(super) fn newest(max_timestamp: TimestampMs, now: Wall) -> Wall {
    match max_timestamp.0 >= 0 {
        true => Wall(max_timestamp.0).min(now),
        false => now,
    }
}

/// A batch without records, which consumers pass.
///
/// # Panics
/// Unless it has between one and 2³¹ `offsets`.
#[must_use]
pub fn filler(offsets: Range<Offset>, leader_epoch: LeaderEpoch) -> Batch {
    let delta = i32::try_from(offsets.end.0 - offsets.start.0 - 1);
    let batch = emptied(&BatchHeader {
        base_offset: offsets.start,
        batch_length: 0,
        leader_epoch,
        magic: records::layout::MAGIC,
        crc: 0,
        attributes: Attributes::default(),
        last_offset_delta: delta.expect("the offsets fit into a batch"),
        base_timestamp: TimestampMs::NONE,
        max_timestamp: TimestampMs::NONE,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: Sequence::NONE,
        records_count: 0,
    });
    Batch::parse(&batch).expect("it was built just now")
}

pub struct ChunkBuilder {
    bytes: Vec<u8>,
    footer: Footer,
    epochs: Vec<EpochEntry>,
    from: Offset,
    first_timestamp: Option<TimestampMs>,
    block_bytes: usize,
    previous_epoch: Option<LeaderEpoch>,
    producers: RecentBatches,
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
            previous_epoch: None,
            producers: RecentBatches::default(),
        }
    }

    /// See [`Label::previous_epoch`].
    #[must_use]
    pub fn after(self, previous_epoch: Option<LeaderEpoch>) -> ChunkBuilder {
        ChunkBuilder {
            previous_epoch,
            ..self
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

    #[must_use]
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.last().map(|it| it.epoch)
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
        self.footer.aborted.extend(aborted);
        Ok(())
    }

    /// Adds those whole batches in `bytes` that follow the last one, and end at or before `end`.
    ///
    /// # Errors
    /// As for [`ChunkBuilder::add`].
    pub fn add_until(
        &mut self,
        bytes: Bytes,
        aborted: &[TxnEntry],
        end: NextOffset,
    ) -> Result<(), &'static str> {
        let from = self.end();
        for batch in Batches::new(bytes) {
            let batch = batch.map_err(|_| "a batch is damaged")?;
            if (self.end().0 + 1..=end.0).contains(&batch.header().next_offset().0) {
                self.add(std::slice::from_ref(batch.bytes()), &[])?;
            }
        }
        let overlaps = |it: &&TxnEntry| it.first_offset < self.end().0 && it.last_offset >= from.0;
        let aborted = Vec::from_iter(aborted.iter().filter(overlaps).copied());
        self.add(&[], &aborted)
    }

    /// Covers the offsets up to `end` with batches without records, which consumers pass.
    pub fn skip_to(&mut self, end: NextOffset, leader_epoch: LeaderEpoch) {
        while self.end() < end {
            let from = self.end().position();
            let to = from.plus((end.0 - from.0).min(i32::MAX.into()));
            self.add(&[filler(from..to, leader_epoch).into_bytes()], &[])
                .expect("the batch follows the last one");
        }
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
        if header.has_producer_id() {
            self.producers.add(ProducerRow {
                producer_id: header.producer_id,
                producer_epoch: header.producer_epoch,
                last_sequence: header.last_sequence(),
                last_offset: header.last_offset(),
                offset_delta: header.last_offset_delta,
                timestamp: header.max_timestamp,
                coordinator_epoch: -1,
                current_txn_first_offset: None,
            });
        }
        Ok(())
    }

    /// `None` if it has no batch.
    #[must_use]
    pub fn finish(self, id: ObjectId, now: Wall) -> Option<Chunk> {
        let max_timestamp = self.footer.blocks.iter().map(|it| it.max_timestamp).max()?;
        self.finish_as_of(id, newest(max_timestamp, now))
    }

    /// The same for records that were in the bucket before, and keep their [`Extent::newest`].
    #[must_use]
    pub fn finish_as_of(mut self, id: ObjectId, newest: Wall) -> Option<Chunk> {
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
            newest,
        };
        let label = Label {
            extent,
            epochs: self.epochs,
            previous_epoch: self.previous_epoch,
        };
        let tail = [footer, label.encode()].concat();
        self.bytes.reserve_exact(tail.len());
        self.bytes.put_slice(&tail);
        Some(Chunk {
            bytes: self.bytes.into(),
            extent,
            epochs: label.epochs,
            producers: self.producers.into_rows(),
        })
    }
}
