//! The file `recovery-checkpoint` saves recovery from reading the whole active segment.
//!
//! It has what a scan knows at one place of the segment: the indexes, the leader epochs and the
//! producers. It is written after the batches before that place are durable.
//!
//! The file is only a shortcut. Recovery uses it if the checksum chain leads from it to the next
//! waypoint, and if nothing after it is damaged. Otherwise recovery reads the whole segment, and
//! deletes the file.

use bytes::{Buf, BufMut, Bytes};
use partition::{EpochCache, EpochEntry, LogState, ProducerState};
use types::{LeaderEpoch, Offset};

use crate::format::index::{IndexBuilder, SegmentIndex};
use crate::format::producer_snapshot;
use crate::format::state::{CleanMarker, Mark, Place};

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
    pub(crate) block_crc: u32,
}

impl Checkpoint {
    /// The start of a segment. `state` is the state of the log before it.
    pub(crate) fn at_start(base: i64, seed: u32, interval: u32, state: LogState) -> Checkpoint {
        Checkpoint {
            mark: Place::segment_start(base, seed).mark,
            first_timestamp: -1,
            builder: IndexBuilder::new(base, seed, interval),
            state,
            block_crc: 0,
        }
    }

    /// `None` if the content is damaged, or belongs to another log.
    pub(crate) fn decode(bytes: &[u8], seed: u32, interval: u32) -> Option<Checkpoint> {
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
        let index_seed = super::index::index_seed(seed, mark.chain);
        let index = SegmentIndex::decode(
            part()?,
            part()?,
            part()?,
            part()?,
            index_seed,
            mark.position,
        )?;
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
pub(crate) struct Note {
    pub(crate) block_crc: u32,
    pub(crate) marker: CleanMarker,
    pub(crate) epochs: Bytes,
    pub(crate) producers: ProducerState,
}

/// A checkpoint before it is encoded.
pub(crate) struct Unwritten {
    pub(crate) note: Note,
    pub(crate) index: SegmentIndex,
    pub(crate) index_seed: u32,
}

impl Unwritten {
    pub(crate) fn encode(&self) -> Bytes {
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

pub(crate) fn estimated_bytes(index: &SegmentIndex, producers: &ProducerState) -> usize {
    // An entry of the offset index has 8 bytes, one of the time index 12, and a tag 4.
    let indexes = 24 * index.offsets.len() + size_of_val(&index.txns[..]);
    indexes.min(COUNTED_INDEX_BYTES_MAX) + producer_snapshot::estimated_bytes(producers)
}
