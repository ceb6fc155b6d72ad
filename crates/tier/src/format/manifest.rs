//! A manifest lists the chunks of a partition. Each upload writes a new one, so the older chunks move to
//! *pages*, which later manifests share.
//!
//! Deleted records need no new manifest: an extent that ends at or before the start of the head counts as
//! absent, and its objects may be gone.

use bytes::{BufMut, Bytes};
use metadata::bucket::{IndexRef, ObjectId};
use partition::{DELETED_BATCHES_MAX, EpochCache, EpochEntry, ProducerRow, ProducerState};
use records::crc32c;
use storage::format::producer_snapshot;
use types::{NextOffset, Offset, Sequence, TimestampMs, Uuid, Wall};

use super::chunk::RecentBatches;
use super::{Cursor, begin, put_bytes, put_epochs, put_list};

const MAGIC: &[u8; 4] = b"OTMF";
const PAGE_MAGIC: &[u8; 4] = b"OTPG";

/// The records of a chunk, or those of all chunks of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The footer of the chunk, or the page.
    pub index: IndexRef,
    pub from: Offset,
    pub end: NextOffset,
    /// The size of the batches. In a chunk, the footer follows them.
    pub bytes: u64,
    /// That of the first batch, for `max.compaction.lag.ms`.
    pub first_timestamp: TimestampMs,
    pub max_timestamp: TimestampMs,
    /// What `retention.ms` goes by: the largest timestamp, but at most the time of the upload.
    pub newest: Wall,
}

impl Extent {
    /// The extents from the one that has `offset` on.
    #[must_use]
    pub fn from_offset(extents: &[Extent], offset: Offset) -> &[Extent] {
        &extents[extents.partition_point(|it| !offset.is_before(it.end))..]
    }

    /// The positions of the extents that share an offset with `other`.
    #[must_use]
    pub fn overlapping(extents: &[Extent], other: &Extent) -> std::ops::Range<usize> {
        let first = extents.partition_point(|it| !other.from.is_before(it.end));
        first..extents.partition_point(|it| it.from.is_before(other.end))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let IndexRef { id, bytes, crc } = self.index;
        out.put_slice(&id.space.0);
        out.put_i64(id.stamp);
        out.put_u64(id.nonce);
        out.put_u32(bytes);
        out.put_u32(crc);
        out.put_i64(self.from.0);
        out.put_i64(self.end.0);
        out.put_u64(self.bytes);
        out.put_i64(self.first_timestamp.0);
        out.put_i64(self.max_timestamp.0);
        out.put_i64(self.newest.0);
    }

    pub(super) fn get(cursor: &mut Cursor) -> Option<Extent> {
        let id = ObjectId {
            space: Uuid(cursor.array()?),
            stamp: cursor.i64()?,
            nonce: cursor.i64()?.cast_unsigned(),
        };
        let extent = Extent {
            index: IndexRef {
                id,
                bytes: cursor.u32()?,
                crc: cursor.u32()?,
            },
            from: Offset(cursor.i64()?),
            end: NextOffset(cursor.i64()?),
            bytes: u64::try_from(cursor.i64()?).ok()?,
            first_timestamp: TimestampMs(cursor.i64()?),
            max_timestamp: TimestampMs(cursor.i64()?),
            newest: Wall(cursor.i64()?),
        };
        extent.from.is_before(extent.end).then_some(extent)
    }
}

/// Whether there is neither a gap nor an overlap.
fn are_consecutive<'a>(extents: impl Iterator<Item = &'a Extent>) -> bool {
    extents.is_sorted_by(|a, b| a.end.position() == b.from)
}

/// Older chunks of a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    pub chunks: Vec<Extent>,
}

impl Page {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = begin(PAGE_MAGIC);
        put_list(&mut out, &self.chunks, Extent::put);
        out.into()
    }

    #[must_use]
    pub fn decode(bytes: Bytes) -> Option<Page> {
        let mut cursor = Cursor::begin(bytes, PAGE_MAGIC)?;
        let chunks = cursor.list(Extent::get)?;
        let page = are_consecutive(chunks.iter()).then_some(Page { chunks })?;
        cursor.finish(page)
    }

    /// Its bytes, and its entry in a manifest. `None` if it has no chunk.
    #[must_use]
    pub fn finish(&self, id: ObjectId) -> Option<(Bytes, Extent)> {
        let (bytes, chunks) = (self.encode(), self.chunks.iter());
        let extent = Extent {
            index: IndexRef {
                id,
                bytes: bytes.len() as u32,
                crc: crc32c(&bytes),
            },
            end: self.chunks.last()?.end,
            bytes: chunks.clone().map(|it| it.bytes).sum(),
            max_timestamp: chunks.clone().map(|it| it.max_timestamp).max()?,
            newest: chunks.map(|it| it.newest).max()?,
            ..*self.chunks.first()?
        };
        Some((bytes, extent))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    pub pages: Vec<Extent>,
    /// They follow the last page.
    pub chunks: Vec<Extent>,
    pub epochs: EpochCache,
    /// The batches that producers may still retry, for a leader that starts anew after the last chunk. The
    /// transactions of all chunks are decided, so none of them is open.
    pub producers: Vec<ProducerRow>,
}

impl Manifest {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = begin(MAGIC);
        put_list(&mut out, &self.pages, Extent::put);
        put_list(&mut out, &self.chunks, Extent::put);
        put_epochs(&mut out, self.epochs.entries());
        put_bytes(
            &mut out,
            &producer_snapshot::encode(self.producers.iter().copied()),
        );
        out.into()
    }

    #[must_use]
    pub fn decode(bytes: Bytes) -> Option<Manifest> {
        let mut cursor = Cursor::begin(bytes, MAGIC)?;
        let manifest = Manifest {
            pages: cursor.list(Extent::get)?,
            chunks: cursor.list(Extent::get)?,
            epochs: EpochCache::from_entries(cursor.epochs()?),
            producers: producer_snapshot::decode(&cursor.bytes()?)?,
        };
        let is_whole = are_consecutive(manifest.pages.iter().chain(&manifest.chunks));
        cursor.finish(manifest).filter(|_| is_whole)
    }

    /// Drops the extents and the epochs before `start`.
    pub fn trim(&mut self, start: Offset) {
        self.pages.retain(|it| start.is_before(it.end));
        self.chunks.retain(|it| start.is_before(it.end));
        self.epochs.truncate_from_start(start);
    }

    /// Takes the producers' batches of the new chunks, which end at `end`. `leader` is the state of the whole
    /// log. It has only the last few batches of a producer, which can all be later, but it knows who has expired.
    pub fn add_producers(
        &mut self,
        new: Vec<ProducerRow>,
        leader: &ProducerState,
        end: NextOffset,
    ) {
        let mut rows = leader.rows_before(end.position(), DELETED_BATCHES_MAX);
        rows.extend(self.producers.drain(..).chain(new));
        rows.retain(|it| leader.producer(it.producer_id).is_some());
        rows.sort_by_key(|it| it.last_offset);
        rows.dedup_by_key(|it| it.last_offset);
        let mut recent = RecentBatches::default();
        rows.into_iter().for_each(|it| recent.add(it));
        let mut rows = recent.into_rows();
        rows.retain(|it| it.last_sequence != Sequence::NONE);
        rows.drain(..rows.len().saturating_sub(DELETED_BATCHES_MAX));
        self.producers = rows;
    }

    /// Adds a chunk with the epochs of its batches.
    ///
    /// # Panics
    /// If it does not begin where the last one ends.
    pub fn push(&mut self, chunk: Extent, epochs: &[EpochEntry]) {
        let last = self.chunks.last().or(self.pages.last());
        assert!(
            are_consecutive(last.into_iter().chain([&chunk])),
            "{chunk:?} follows {last:?}"
        );
        self.chunks.push(chunk);
        for entry in epochs {
            self.epochs.assign(entry.epoch, entry.start);
        }
    }
}
