//! The file `recovery-checkpoint` saves recovery from reading the whole active segment.
//!
//! It has what a scan knows at one place of the segment: the indexes, the leader epochs and the
//! producers. It is written after the batches before that place are durable.
//!
//! The file is only a shortcut. Recovery uses it if the checksum chain leads from it to the next
//! waypoint, and if nothing after it is damaged. Otherwise recovery reads the whole segment, and
//! deletes the file.
//!
//! Producers wait while a replica truncates, and a truncation ends with a recovery. So a log also
//! keeps two recent checkpoints in memory, and a truncation writes the last one that stays.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use env::Disk;
use partition::{EpochCache, EpochEntry, LogState, ProducerState};
use types::{LeaderEpoch, NextOffset, Offset, sometimes};

use crate::dirs::directory::Directory;
use crate::format::index::{IndexBuilder, SegmentIndex};
use crate::format::names;
use crate::format::producer_snapshot;
use crate::format::state::{CleanMarker, Mark};
use crate::log::{Health, Log};
use crate::recovery::expectation::Expectation;
use crate::recovery::scan::{Scanned, scan_from};
use crate::segment::forward_reader::ForwardReader;
use crate::write::failure::Failure;
use crate::write::job::replace;
use crate::write::tail::{BLOCK, Place};

const MAGIC: u32 = 0x4f54_4332; // "OTC2"
/// Large checkpoints are rarer. Indexes can grow so fast with their log that it would never get one.
const COUNTED_INDEX_BYTES_MAX: usize = 8 << 20;

/// What a scan knows at `mark`.
pub(crate) struct Checkpoint {
    pub(crate) mark: Mark,
    pub(crate) first_timestamp: i64,
    pub(crate) builder: IndexBuilder,
    pub(crate) state: LogState,
    /// The checksum of the block of `mark`, up to there. Later writes write this block again, so a
    /// power loss can damage it.
    block_crc: u32,
}

impl Checkpoint {
    /// The start of a segment. `state` is the state of the log before it.
    pub(crate) fn at_start(expected: &Expectation<'_>, state: LogState) -> Checkpoint {
        Checkpoint {
            mark: Place::segment_start(expected.base, expected.seed).mark,
            first_timestamp: -1,
            builder: IndexBuilder::new(expected.base, expected.seed, expected.interval),
            state,
            block_crc: 0,
        }
    }

    /// `None` if the content is damaged, or belongs to another log.
    fn decode<D: Disk>(bytes: &[u8], dir: &Directory<D>, interval: u32) -> Option<Checkpoint> {
        let (mut body, crc) = bytes.split_last_chunk()?;
        if records::crc32c(body).to_be_bytes() != *crc || body.try_get_u32().ok()? != MAGIC {
            return None;
        }
        let block_crc = body.try_get_u32().ok()?;
        let mut part = || {
            let len = usize::try_from(body.try_get_u64().ok()?).ok()?;
            body.split_off(..len)
        };
        let marker = CleanMarker::decode(part()?)?;
        let epochs = super::entries::<12>(part()?).map(|mut entry| EpochEntry {
            epoch: LeaderEpoch(entry.get_i32()),
            start: Offset(entry.get_i64()),
        });
        let producers = producer_snapshot::restore(part()?)?;
        let mark = marker.end.mark;
        let seed = dir.index_seed(mark.chain);
        let index = SegmentIndex::decode(part()?, part()?, part()?, part()?, seed, mark.position)?;
        let seed = dir.seed();
        Some(Checkpoint {
            mark,
            first_timestamp: marker.first_timestamp,
            builder: IndexBuilder::resume(mark.segment, seed, interval, index, marker.end.index)?,
            state: LogState {
                epochs: EpochCache::from_entries(epochs),
                producers,
            },
            block_crc,
        })
    }
}

/// A checkpoint without the indexes, which only grow. So it costs little.
#[derive(Clone)]
struct Note {
    block_crc: u32,
    marker: CleanMarker,
    epochs: Bytes,
    producers: ProducerState,
}

/// A checkpoint before it is encoded.
pub(crate) struct Unwritten {
    note: Note,
    index: SegmentIndex,
    index_seed: u32,
}

impl Unwritten {
    /// It is only a shortcut, so a lack of space is no error.
    pub(crate) async fn write<D: Disk>(self: Arc<Self>, dir: &Directory<D>) -> Result<(), Failure> {
        let size = estimated_bytes(&self.index, &self.note.producers);
        let bytes = dir.compute(size, move || self.encode()).await;
        let written = replace(dir, names::CHECKPOINT, &bytes).await;
        written.or_else(|failure| if failure.fence { Err(failure) } else { Ok(()) })
    }

    fn encode(&self) -> Bytes {
        let parts = [
            Bytes::from(self.note.marker.encode()),
            self.note.epochs.clone(),
            producer_snapshot::encode(self.note.producers.rows()),
            self.index.encode_offsets(),
            self.index.encode_times(),
            self.index.encode_txns(),
            self.index.encode_tags(self.index_seed),
        ];
        let bytes: usize = parts.iter().map(|part| 8 + part.len()).sum();
        let mut out = Vec::with_capacity(4 + 4 + bytes + 4);
        out.put_u32(MAGIC);
        out.put_u32(self.note.block_crc);
        for part in parts {
            out.put_u64(part.len() as u64);
            out.put_slice(&part);
        }
        out.put_u32(records::crc32c(&out));
        out.into()
    }
}

fn estimated_bytes(index: &SegmentIndex, producers: &ProducerState) -> usize {
    // An entry of the offset index has 8 bytes, one of the time index 12, and a tag 4.
    let indexes = 24 * index.offsets.len() + size_of_val(&index.txns[..]);
    indexes.min(COUNTED_INDEX_BYTES_MAX) + producer_snapshot::estimated_bytes(producers)
}

/// The newest checkpoint of a log.
#[derive(Default)]
pub(crate) struct Checkpoints {
    newest: Option<Mark>,
    /// Its content, until upkeep has taken it.
    waiting: Option<Arc<Unwritten>>,
    clean_start: Option<Mark>,
    /// For a truncation, the older first. It is not after the high watermark.
    recent: Vec<Note>,
}

impl Checkpoints {
    pub(crate) fn opened_clean(&mut self, end: Mark) {
        self.clean_start = Some(end);
    }

    /// Whether upkeep can write the newest one, now that the log is durable up to `durable`.
    pub(crate) fn is_due(&self, durable: Mark) -> bool {
        let is_durable = |mark: Mark| mark.offset <= durable.offset;
        self.waiting.is_some() && self.newest.is_some_and(is_durable)
    }

    pub(crate) fn take_due(&mut self, durable: Mark) -> Option<Arc<Unwritten>> {
        self.is_due(durable).then(|| self.waiting.take())?
    }
}

impl<D: Disk> Log<D> {
    /// Notes a checkpoint at the end of the log, if the last one is at least `distance` bytes back.
    /// Upkeep writes it when the log is durable up to there. `state` is the current state of the log.
    /// Returns whether it has noted one.
    pub fn checkpoint(&mut self, state: &LogState, distance: u32) -> bool {
        let end = self.tail.mark();
        let last = (self.checkpoints.newest).filter(|it| it.segment == end.segment);
        let since = end.position - last.map_or(0, |last| last.position);
        let is_closed = self.upkeep.has_clean_marker();
        if since < distance.max(1) || is_closed || self.health != Health::Online {
            return false;
        }
        self.checkpoints.waiting = Some(self.with_indexes(self.note(state)));
        (self.checkpoints.newest, self.checkpoints.clean_start) = (Some(end), None);
        true
    }

    /// Like [`Log::checkpoint`], but only a truncation writes this one.
    pub fn checkpoint_in_memory(
        &mut self,
        state: &LogState,
        distance: u32,
        high_watermark: NextOffset,
    ) {
        let last = self.recent_checkpoints().next();
        let (end, file) = (
            self.tail.mark(),
            self.checkpoints.newest.or(self.checkpoints.clean_start),
        );
        let nearest = last.or(file.filter(|it| it.segment == end.segment));
        let since = end.position - nearest.map_or(0, |it| it.position);
        // Appends copy the producers that they share with it.
        if since < distance.max(1)
            || (distance > 0
                && (since as usize) < producer_snapshot::estimated_bytes(&state.producers))
            || last.is_some_and(|last| last.offset > high_watermark)
            || self.upkeep.has_clean_marker()
            || self.health != Health::Online
        {
            return;
        }
        let (note, older) = (self.note(state), self.checkpoints.recent.pop());
        self.checkpoints.recent = older.into_iter().chain([note]).collect();
    }

    /// Otherwise a slow log would keep expired producers in memory.
    pub fn forget_checkpoints_in_memory(&mut self) {
        self.checkpoints.recent = Vec::new();
    }

    /// The places of those in the active segment, the newer first.
    pub(crate) fn recent_checkpoints(&self) -> impl Iterator<Item = Mark> {
        let marks = self.checkpoints.recent.iter().map(|it| it.marker.end.mark);
        marks
            .rev()
            .filter(|it| it.segment == self.tail.mark().segment)
    }

    /// Writes the last checkpoint that a truncation to `to` leaves. The whole log must be durable.
    pub(crate) async fn write_checkpoint_before(&self, to: NextOffset) -> Result<(), Failure> {
        let stays = |mark: &Mark| mark.offset <= to;
        let written = self.checkpoints.newest.filter(stays).map(|it| it.offset);
        let best = self.recent_checkpoints().find(stays);
        let best = best.filter(|it| Some(it.offset) > written);
        match (self.checkpoints.recent.iter()).find(|it| Some(it.marker.end.mark) == best) {
            Some(note) => {
                sometimes!(Rare: "a truncation writes a checkpoint");
                self.with_indexes(note.clone()).write(&self.dir).await
            }
            None => Ok(()),
        }
    }

    /// Whether the log has grown by less than `distance` since a start after a clean stop. Such a start
    /// does not read the last checkpoint, so the log does not know where that is.
    #[must_use]
    pub fn is_near_clean_start(&self, distance: u32) -> bool {
        let end = self.tail.mark();
        (self.checkpoints.clean_start)
            .is_some_and(|it| it.segment == end.segment && end.position - it.position < distance)
    }

    /// About the size that a checkpoint has now.
    #[must_use]
    pub fn checkpoint_bytes(&self, state: &LogState) -> usize {
        estimated_bytes(self.segments.active().builder().index(), &state.producers)
    }

    fn note(&self, state: &LogState) -> Note {
        let marker = self.marker();
        let end = marker.end.mark;
        let mut epochs = Vec::new();
        for entry in state.epochs.entries() {
            // A scan would not find an epoch without records.
            if entry.start.is_before(end.offset) {
                epochs.put_i32(entry.epoch.0);
                epochs.put_i64(entry.start.0);
            }
        }
        Note {
            block_crc: records::crc32c(self.tail.last_block()),
            marker,
            epochs: epochs.into(),
            producers: state.producers.clone(),
        }
    }

    fn with_indexes(&self, note: Note) -> Arc<Unwritten> {
        let mut builder = self.segments.active().builder().clone();
        builder.restore(note.marker.end.index);
        Arc::new(Unwritten {
            index: builder.into_index(),
            index_seed: self.dir.index_seed(note.marker.end.mark.chain),
            note,
        })
    }

    /// Scans the active segment from the checkpoint on. `None` if it must be read from its start.
    pub(crate) async fn scan_from_checkpoint(
        &mut self,
        source: &mut ForwardReader<D>,
        expected: &Expectation<'_>,
    ) -> Option<(Scanned, IndexBuilder)> {
        if !expected.has_checkpoint || !self.faulty().is_empty() {
            return None;
        }
        let bytes = self.dir.read(names::CHECKPOINT).await.ok()??;
        let (dir, interval) = (self.dir.clone(), self.config.index_interval_bytes);
        let decoded = (self.dir).compute(bytes.len(), move || {
            Checkpoint::decode(&bytes, &dir, interval)
        });
        let checkpoint = decoded.await?;
        let mark = checkpoint.mark;
        let (end, len) = (u64::from(mark.position), mark.position % BLOCK);
        if !expected.can_prove(mark) || source.len() < end {
            return None;
        }
        let block = source.bytes(end - u64::from(len), len as usize).await;
        if records::crc32c(&block.ok()?) != checkpoint.block_crc {
            return None;
        }
        let (scanned, builder) = scan_from(source, expected, checkpoint).await.ok()?;
        // If the first stretch is torn, nothing has proven the checkpoint.
        if !scanned.faulty.is_empty() || scanned.torn == Some(mark.position) {
            return None;
        }
        self.checkpoints.newest = Some(mark);
        Some((scanned, builder))
    }

    /// Whether recovery has used the checkpoint.
    pub(crate) fn has_checkpoint(&self) -> bool {
        self.checkpoints.newest.is_some()
    }
}
