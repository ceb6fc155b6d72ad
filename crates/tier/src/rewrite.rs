//! Turns consecutive chunks into one: for compaction, and to merge small chunks. It does no I/O.
//!
//! The new chunk covers exactly the offsets of the old ones. Its last batch stays, if need be without
//! records, so a read at any of these offsets finds a batch.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use metadata::bucket::ObjectId;
use records::filter::emptied;
use records::{Batch, BatchHeader, Batches};
use storage::format::index::TxnEntry;
use storage::upkeep::compaction::{Decision, Filter, Piece};
use types::{Offset, knob};

use crate::format::{Block, Chunk, ChunkBuilder, Extent, Footer};

/// At most so many chunks become one, so that a change rewrites few pages.
const SOURCES_MAX: usize = 64;
/// Fewer chunks are not worth a merge.
const MERGED_MIN: usize = 16;

/// Which chunks may become one.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub bytes: u64,
    /// Retention deletes a chunk only when its newest record is too old.
    pub span_ms: i64,
}

impl Limits {
    /// Whether `next` can join `sources`, of which `bytes` are left.
    fn have_room(&self, sources: &[Extent], bytes: u64, next: &Extent) -> bool {
        sources.first().is_none_or(|first| {
            sources.len() < SOURCES_MAX
                && bytes + next.bytes <= self.bytes
                && next.newest.0.saturating_sub(first.newest.0) <= self.span_ms
        })
    }

    /// The first chunks that are worth a merge. None of them has more than half of their bytes, so a
    /// record is rewritten only a few times. Compacted chunks are not mixed with others.
    #[must_use]
    pub fn small_chunks<'a>(
        &self,
        chunks: &'a [Extent],
        compacted: Offset,
    ) -> Option<&'a [Extent]> {
        let count_min = knob!("chunks in a merge": MERGED_MIN, 2..=4);
        (0..chunks.len()).find_map(|first| {
            let (rest, mut count, mut bytes) = (&chunks[first..], 0, 0);
            while let Some(next) = rest.get(count)
                && self.have_room(&rest[..count], bytes, next)
                && compacted.is_before(next.end) == compacted.is_before(rest[0].end)
            {
                (count, bytes) = (count + 1, bytes + next.bytes);
            }
            let run = &rest[..count];
            (count >= count_min && run.iter().all(|it| 2 * it.bytes <= bytes)).then_some(run)
        })
    }
}

impl From<&Extent> for Piece {
    fn from(chunk: &Extent) -> Piece {
        Piece {
            end: chunk.end,
            bytes: chunk.bytes,
            first_ms: chunk.first_timestamp.0,
            latest_ms: chunk.newest.0,
        }
    }
}

/// A chunk, and those that it replaces. Its extent has no id yet.
pub struct Rewritten {
    pub sources: Vec<Extent>,
    pub chunk: Chunk,
    /// It is the same as its only source.
    pub is_unchanged: bool,
}

/// A new chunk that gets the blocks of old ones, in order.
pub struct Draft {
    builder: ChunkBuilder,
    sources: Vec<Extent>,
    first_footer: Footer,
    /// Those of the current source, by their producers and the offsets of their markers.
    aborted: BTreeMap<(i64, i64), TxnEntry>,
    /// The markers of the transactions in the new footer, each with its producer.
    markers: BTreeSet<(i64, i64)>,
    /// The last batch so far, if compaction has removed it.
    removed: Option<BatchHeader>,
}

impl Draft {
    /// `builder` begins where the first source does.
    #[must_use]
    pub fn new(builder: ChunkBuilder) -> Draft {
        Draft {
            builder,
            sources: Vec::new(),
            first_footer: Footer::default(),
            aborted: BTreeMap::new(),
            markers: BTreeSet::new(),
            removed: None,
        }
    }

    #[must_use]
    pub fn has_room(&self, next: &Extent, limits: &Limits) -> bool {
        limits.have_room(&self.sources, self.builder.record_bytes() as u64, next)
    }

    /// Whether the next chunk continues each aborted transaction that has not ended yet. A leader that
    /// starts anew after a chunk has lost the later markers. In one chunk with such a transaction, its
    /// producer's later records would count as aborted.
    #[must_use]
    pub fn is_continued_by(&self, next: &Extent, footer: &Footer) -> bool {
        let earlier = footer
            .aborted
            .iter()
            .filter(|it| it.first_offset < next.from.0);
        let earlier = BTreeSet::from_iter(earlier.map(|it| (it.last_offset, it.producer_id)));
        (self.markers.range((next.from.0, i64::MIN)..)).all(|it| earlier.contains(it))
    }

    /// The next blocks are those of this chunk.
    pub fn begin(&mut self, source: Extent, footer: &Footer) {
        if self.sources.is_empty() {
            self.first_footer = footer.clone();
        }
        self.sources.push(source);
        let aborted = footer.aborted.iter();
        self.aborted = aborted
            .map(|it| ((it.producer_id, it.last_offset), *it))
            .collect();
    }

    /// Adds what `filter` leaves of a block, or without one all of it.
    ///
    /// # Errors
    /// A batch is damaged. Drop the draft then.
    pub fn add(
        &mut self,
        block: &Block,
        mut filter: Option<&mut Filter>,
    ) -> Result<(), &'static str> {
        for batch in Batches::new(block.bytes().clone()) {
            let batch: Batch = batch.map_err(|_| "a batch is damaged")?;
            match (filter.as_mut()).map_or(Decision::Keep, |it| it.decide(&batch)) {
                Decision::Keep => self.keep(batch.bytes().clone())?,
                Decision::Replace(bytes) => self.keep(bytes)?,
                Decision::Delete => self.removed = Some(*batch.header()),
            }
        }
        Ok(())
    }

    /// Only transactions with records stay in the footer. The marker of another one can go, and a consumer
    /// that misses it would drop the producer's later records.
    fn keep(&mut self, batch: Bytes) -> Result<(), &'static str> {
        let header = BatchHeader::parse(&batch).map_err(|_| "a header is damaged")?;
        let (producer, offset) = (header.producer_id.0, header.base_offset.0);
        let has_records = header.attributes.is_transactional()
            && !header.attributes.is_control()
            && header.records_count > 0;
        let next = self.aborted.range((producer, offset)..).next();
        let aborted = next.map(|(_, it)| *it).filter(|it| {
            has_records && it.producer_id == producer && it.first_offset <= header.last_offset().0
        });
        self.removed = None;
        self.markers
            .extend(aborted.map(|it| (it.last_offset, it.producer_id)));
        self.builder.add(&[batch], aborted.as_slice())
    }

    /// # Errors
    /// The blocks were not those of the sources.
    pub fn finish(mut self) -> Result<Rewritten, &'static str> {
        if let Some(header) = self.removed {
            self.builder.add(&[emptied(&header)], &[])?;
        }
        let newest = self.sources.iter().map(|it| it.newest).max();
        let end = self.sources.last().map(|it| it.end);
        let chunk = (newest.and_then(|it| self.builder.finish_as_of(ObjectId::default(), it)))
            .filter(|it| Some(it.extent.end) == end)
            .ok_or("a chunk lacks its last batch")?;
        let footer = chunk.bytes.slice(chunk.extent.bytes as usize..);
        let footer = footer.slice(..chunk.extent.index.bytes as usize);
        Ok(Rewritten {
            is_unchanged: self.sources.len() == 1
                && Footer::decode(footer) == Some(self.first_footer),
            sources: self.sources,
            chunk,
        })
    }
}
