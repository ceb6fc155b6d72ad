//! The indexes of a segment, and tags that prove that its batches belong there.
//!
//! The offset index and the time index have Kafka's format. Invariants: the entries of the
//! offset index increase in offset and position. The entries of the time index increase in
//! timestamp, and never decrease in offset. An offset entry has the *last* offset of the batch at
//! its position. All entries are before the end of the segment. If an index fails its checks, it is
//! rebuilt from the batches.
//!
//! The batches between two entries of the offset index are an *interval*. Its tag is a checksum of
//! the log's identity and of the offset, length, epoch and CRC of each batch. Kafka's CRC does not
//! include the offset or the partition. So it is also correct for a batch that was written to a
//! wrong place, or for an old batch that remained after a lost write. The tag detects both. The
//! same checksum over the whole segment is the *chain* in [`Mark`](crate::format::state::Mark).

mod builder;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use records::BatchHeader;

use crate::format::state::FaultyRange;
use crate::format::{entries, names};

pub use self::builder::{BuilderMark, IndexBuilder};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    /// The last offset of the batch, relative to the segment's base offset.
    pub relative_offset: u32,
    /// The position of the batch.
    pub position: u32,
}

/// An entry of the time index: the largest timestamp so far, and its first batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeEntry {
    /// In milliseconds.
    pub timestamp: i64,
    /// The last offset of that batch, relative to the segment's base offset.
    pub relative_offset: u32,
}

/// An entry of the transaction index: an aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnEntry {
    pub producer_id: i64,
    pub first_offset: i64,
    /// The offset of the abort marker.
    pub last_offset: i64,
    /// The last stable offset after the abort.
    pub last_stable_offset: i64,
}

/// The start of a segment has so many intervals of `index.interval.bytes`.
const NARROW_INTERVALS: u32 = 256;
/// Later ones are so many times as wide, up to a size that a disk reads about as fast as one block.
const WIDENING: u32 = 8;
const WIDE_BYTES_MAX: u32 = 32 << 10;

/// The bytes after which an entry is due at `position`. With Kafka's distance throughout, each active
/// segment needed up to 7 MB of memory, and as much I/O for each stop, start and checkpoint.
pub(crate) fn interval_at(position: u32, setting: u32) -> u32 {
    match position / NARROW_INTERVALS < setting {
        true => setting,
        false => setting
            .saturating_mul(WIDENING)
            .min(WIDE_BYTES_MAX)
            .max(setting),
    }
}

/// Adds a batch to a checksum chain.
#[must_use]
pub fn chain(chain: u32, header: &BatchHeader) -> u32 {
    let mut text = [0u8; 28];
    text[..4].copy_from_slice(&chain.to_be_bytes());
    text[4..12].copy_from_slice(&header.base_offset.0.to_be_bytes());
    text[12..16].copy_from_slice(&header.last_offset_delta.to_be_bytes());
    text[16..20].copy_from_slice(&header.leader_epoch.0.to_be_bytes());
    text[20..24].copy_from_slice(&header.batch_length.to_be_bytes());
    text[24..].copy_from_slice(&header.crc.to_be_bytes());
    records::crc32c(&text)
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentIndex {
    pub offsets: Vec<IndexEntry>,
    pub times: Vec<TimeEntry>,
    /// The aborted transactions whose markers are in the segment.
    pub txns: Vec<TxnEntry>,
    /// The records for which a rebuilt `txns` may be wrong, because a batch was unreadable. No file has
    /// a place for them, so such an index is never written.
    pub unknown_outcomes: Vec<FaultyRange>,
    /// The tags of the intervals, from the start of the segment to the first entry, and so on. Only
    /// a closed segment has a tag for the last interval. Empty if the batches are not known to be
    /// the written ones. Then none of them is served.
    pub tags: Vec<u32>,
}

/// The range of a read, with its tags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The start of the first interval.
    pub start: u32,
    /// The end of the last interval, or of the segment.
    pub end: u32,
    /// The ends and the tags of the intervals, in order.
    pub intervals: Vec<(u32, u32)>,
    /// The relative offset in the entry of the last interval. The first of a segment has no entry.
    pub last_entry: Option<u32>,
}

impl Span {
    /// The intervals from `start` on that fit into `len` bytes, and with `min_one` at least one. `None`
    /// if there are none, or if no interval begins at `start`.
    #[must_use]
    pub fn part(mut self, start: u32, len: usize, min_one: bool) -> Option<Span> {
        if start != self.start {
            let before = self.intervals.iter().position(|it| it.0 == start)?;
            self.intervals.drain(..=before);
        }
        let fitting = (self.intervals).partition_point(|it| (it.0 - start) as usize <= len);
        self.intervals.truncate(fitting.max(usize::from(min_one)));
        Some(Span {
            start,
            end: self.intervals.last()?.0,
            last_entry: None,
            ..self
        })
    }
}

impl SegmentIndex {
    /// The number of the interval that contains the offset.
    fn interval_of(&self, relative_offset: i64) -> usize {
        self.offsets
            .partition_point(|entry| i64::from(entry.relative_offset) <= relative_offset)
    }

    /// Whether each interval has a tag, as a closed segment needs it.
    pub(crate) fn has_all_tags(&self) -> bool {
        self.tags.len() > self.offsets.len()
    }

    /// The start of an interval.
    fn start_of(&self, number: usize) -> u32 {
        match number.checked_sub(1) {
            Some(entry) => self.offsets[entry].position,
            None => 0,
        }
    }

    /// The relative offset in the entry of an interval.
    fn entry_of(&self, number: usize) -> Option<u32> {
        Some(self.offsets[number.checked_sub(1)?].relative_offset)
    }

    /// Whole intervals of at least `len` bytes that contain the batch with `relative_offset`. They
    /// end at `size` at the latest. If the segment is not closed there, `last_tag` is the tag so far.
    #[must_use]
    pub fn span(&self, relative_offset: i64, len: usize, size: u32, last_tag: Option<u32>) -> Span {
        let first = self.interval_of(relative_offset);
        // An entry has the last offset of its batch, so the offset can be in the next interval.
        let is_entry = self.entry_of(first).map(i64::from) == Some(relative_offset);
        let needed = first + usize::from(!is_entry);
        let start = self.start_of(first).min(size);
        let mut span = Span {
            start,
            end: start,
            intervals: Vec::new(),
            last_entry: None,
        };
        for number in first..=self.offsets.len() {
            if span.end == size || number > needed && (span.end - start) as usize >= len {
                break;
            }
            let next = self.offsets.get(number);
            span.end = next.map_or(size, |next| next.position.min(size));
            span.last_entry = self.entry_of(number);
            let tag = last_tag.filter(|_| span.end == size);
            let tag = tag.or(self.tags.get(number).copied());
            span.intervals.extend(tag.map(|tag| (span.end, tag)));
        }
        span
    }

    /// The intervals that start from `from` on and before `to`, and an offset in their first batch.
    /// Returns `None` if there are none, or if they are not all within the first `size` bytes of
    /// the segment, which has `total` bytes.
    #[must_use]
    pub fn piece(&self, from: u32, to: u32, size: u32, total: u32) -> Option<(i64, Span)> {
        let first_at = |position: u32| match position {
            0 => 0,
            _ => 1 + self.offsets.partition_point(|e| e.position < position),
        };
        let (first, behind) = (first_at(from), first_at(to));
        let end_of = |number: usize| self.offsets.get(number).map_or(total, |e| e.position);
        if first >= behind || end_of(behind - 1) > size {
            return None;
        }
        let entry = first.checked_sub(1).map(|entry| self.offsets[entry]);
        let intervals =
            (first..behind).filter_map(|number| Some((end_of(number), *self.tags.get(number)?)));
        let span = Span {
            start: entry.map_or(0, |entry| entry.position),
            end: end_of(behind - 1),
            intervals: intervals.collect(),
            last_entry: self.entry_of(behind - 1),
        };
        Some((entry.map_or(0, |entry| entry.relative_offset.into()), span))
    }

    /// The start of the interval that contains the offset.
    #[must_use]
    pub fn position(&self, relative_offset: i64) -> u32 {
        self.start_of(self.interval_of(relative_offset))
    }

    /// The start of the interval after the one that contains the offset, if there is one.
    pub(crate) fn position_after(&self, relative_offset: i64) -> Option<u32> {
        Some(
            self.offsets
                .get(self.interval_of(relative_offset))?
                .position,
        )
    }

    /// A copy of the entries that are needed for reads from `from` to `to`.
    #[must_use]
    pub fn part(&self, from: u32, to: u32) -> SegmentIndex {
        // The entry before them has the start of their first interval.
        let first = self.offsets.partition_point(|e| e.position < from);
        let first = first.saturating_sub(1);
        let behind = self.offsets.partition_point(|e| e.position < to);
        // A read can need the interval after its first one, however long that is.
        let behind = (behind + 2).min(self.offsets.len());
        // There is an interval before each entry and one after the last. In an active segment, the
        // last one has no tag.
        let tags = first..(behind + 1).min(self.tags.len());
        SegmentIndex {
            offsets: self.offsets[first..behind].to_vec(),
            tags: self.tags.get(tags).unwrap_or_default().to_vec(),
            ..SegmentIndex::default()
        }
    }

    /// All records before this relative offset are older than `timestamp`.
    #[must_use]
    pub fn before_time(&self, timestamp: i64) -> i64 {
        let after = self
            .times
            .partition_point(|entry| entry.timestamp <= timestamp);
        let last = after.checked_sub(1).map(|at| &self.times[at]);
        if self.times.is_empty() || last.is_some_and(|it| it.timestamp == timestamp) {
            return last.map_or(0, |it| it.relative_offset.into());
        }
        // Each offset entry adds a time entry if the largest time has risen. So it has not, up to the last
        // one before the next time entry. That skips old records that came late, as from a mirror.
        let next = (self.times.get(after)).map_or(u32::MAX, |it| it.relative_offset);
        let before = &self.offsets[..self.offsets.partition_point(|it| it.relative_offset < next)];
        let offset =
            (before.last().map(|it| it.relative_offset)).max(last.map(|it| it.relative_offset));
        offset.map_or(0, i64::from)
    }

    /// The relative offset of the last time entry before `end`. No earlier batch has a later time.
    #[must_use]
    pub fn latest_before(&self, end: i64) -> i64 {
        let mut offsets = self.times.iter().map(|it| i64::from(it.relative_offset));
        offsets.rfind(|offset| *offset < end).unwrap_or(0)
    }

    /// The content of `.index`.
    #[must_use]
    pub fn encode_offsets(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.offsets.len() * 8);
        for entry in &self.offsets {
            out.put_u32(entry.relative_offset);
            out.put_u32(entry.position);
        }
        out.freeze()
    }

    /// The content of `.timeindex`.
    #[must_use]
    pub fn encode_times(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.times.len() * 12);
        for entry in &self.times {
            out.put_i64(entry.timestamp);
            out.put_u32(entry.relative_offset);
        }
        out.freeze()
    }

    /// The content of `.txnindex`. Like in Kafka, the file does not exist if it would be empty.
    #[must_use]
    pub fn encode_txns(&self) -> Bytes {
        encode_txns(&self.txns)
    }

    /// The content of `.tags`, which has checksums of the other files.
    #[must_use]
    pub fn encode_tags(&self, seed: u32) -> Bytes {
        let mut out = BytesMut::with_capacity(self.tags.len() * 4 + 24);
        let has_txns = !self.txns.is_empty();
        out.put_u32(if has_txns {
            TAGS_TXNS_MAGIC
        } else {
            TAGS_MAGIC
        });
        out.put_u32(seed);
        out.put_u32(records::crc32c(&self.encode_offsets()));
        out.put_u32(records::crc32c(&self.encode_times()));
        if has_txns {
            out.put_u32(records::crc32c(&self.encode_txns()));
        }
        for tag in &self.tags {
            out.put_u32(*tag);
        }
        let crc = records::crc32c(&out);
        out.put_u32(crc);
        out.freeze()
    }

    /// The index files by suffix. The tags come last.
    pub(crate) fn files(&self, seed: u32) -> impl Iterator<Item = (&'static str, Bytes)> {
        let txns = (!self.txns.is_empty()).then(|| (names::TXN_INDEX, self.encode_txns()));
        let all = [
            (names::INDEX, self.encode_offsets()),
            (names::TIME_INDEX, self.encode_times()),
        ];
        let tags = (names::TAGS, self.encode_tags(seed));
        all.into_iter().chain(txns).chain([tags])
    }

    /// Reads the index files of a closed segment of `size` bytes. Returns `None` if one of them is
    /// damaged. `txns` is used only if [`names_txns`] returns true.
    #[must_use]
    pub fn decode(
        offsets: &[u8],
        times: &[u8],
        txns: &[u8],
        tags: &[u8],
        seed: u32,
        size: u32,
    ) -> Option<SegmentIndex> {
        let mut body = body_of_tags(tags)?;
        let magic = body.get_u32();
        if !matches!(magic, TAGS_MAGIC | TAGS_TXNS_MAGIC)
            || body.get_u32() != seed
            || body.get_u32() != records::crc32c(offsets)
            || body.get_u32() != records::crc32c(times)
        {
            return None;
        }
        let mut txn_entries = Vec::new();
        if magic == TAGS_TXNS_MAGIC {
            if body.len() < 4 || body.get_u32() != records::crc32c(txns) {
                return None;
            }
            txn_entries = decode_txns(txns)?;
        }
        let tags: Vec<u32> = entries::<4>(body).map(|mut tag| tag.get_u32()).collect();
        let index = SegmentIndex {
            offsets: decode_offsets(offsets)?,
            times: decode_times(times)?,
            txns: txn_entries,
            unknown_outcomes: Vec::new(),
            tags,
        };
        let entries = index.offsets.len();
        let tags_fit = [0, entries, entries + 1].contains(&index.tags.len());
        (index.is_sound(size) && tags_fit).then_some(index)
    }

    /// Whether the entries are in order and before the end of the segment.
    #[must_use]
    pub fn is_sound(&self, size: u32) -> bool {
        self.offsets.windows(2).all(|pair| {
            pair[0].relative_offset < pair[1].relative_offset && pair[0].position < pair[1].position
        }) && self.offsets.last().is_none_or(|last| last.position < size)
            && self.times.windows(2).all(|pair| {
                pair[0].timestamp < pair[1].timestamp
                    && pair[0].relative_offset <= pair[1].relative_offset
            })
            && (self.txns.windows(2)).all(|pair| pair[0].last_offset < pair[1].last_offset)
            && (self.txns.iter()).all(|entry| entry.first_offset < entry.last_offset)
    }
}

const TAGS_MAGIC: u32 = 0x4f54_5431; // "OTT1"
/// For a segment with a transaction index.
const TAGS_TXNS_MAGIC: u32 = 0x4f54_5432; // "OTT2"

/// The content of `.tags` without its checksum, if that is correct.
fn body_of_tags(tags: &[u8]) -> Option<&[u8]> {
    let (body, crc) = tags.split_last_chunk()?;
    (records::crc32c(body).to_be_bytes() == *crc && body.len() >= 16).then_some(body)
}

/// The seed with which `.tags` was written.
pub(crate) fn seed_of_tags(tags: &[u8]) -> Option<u32> {
    body_of_tags(tags).map(|body| (&body[4..]).get_u32())
}

/// The checksum of `.txnindex`, or of no bytes if there is no such file. `None` if `.tags` is damaged.
pub(crate) fn txns_crc_of_tags(tags: &[u8]) -> Option<u32> {
    let mut rest = &body_of_tags(tags)?[16..];
    match names_txns(tags) {
        true => rest.try_get_u32().ok(),
        false => Some(records::crc32c(&[])),
    }
}

/// Whether the segment of these tags has a transaction index.
#[must_use]
pub fn names_txns(tags: &[u8]) -> bool {
    tags.first_chunk() == Some(&TAGS_TXNS_MAGIC.to_be_bytes())
}

/// Reads `.index`. Returns `None` if the last entry is incomplete.
#[must_use]
pub fn decode_offsets(bytes: &[u8]) -> Option<Vec<IndexEntry>> {
    bytes.len().is_multiple_of(8).then(|| {
        entries::<8>(bytes)
            .map(|mut entry| IndexEntry {
                relative_offset: entry.get_u32(),
                position: entry.get_u32(),
            })
            .collect()
    })
}

/// Reads `.timeindex`. Returns `None` if the last entry is incomplete.
#[must_use]
pub fn decode_times(bytes: &[u8]) -> Option<Vec<TimeEntry>> {
    bytes.len().is_multiple_of(12).then(|| {
        entries::<12>(bytes)
            .map(|mut entry| TimeEntry {
                timestamp: entry.get_i64(),
                relative_offset: entry.get_u32(),
            })
            .collect()
    })
}

/// Reads `.txnindex`. Returns `None` if the last entry is incomplete, or if an entry does not have
/// version 0.
#[must_use]
pub fn decode_txns(bytes: &[u8]) -> Option<Vec<TxnEntry>> {
    if !bytes.len().is_multiple_of(34) {
        return None;
    }
    entries::<34>(bytes)
        .map(|mut entry| {
            (entry.get_i16() == 0).then(|| TxnEntry {
                producer_id: entry.get_i64(),
                first_offset: entry.get_i64(),
                last_offset: entry.get_i64(),
                last_stable_offset: entry.get_i64(),
            })
        })
        .collect()
}

/// The content of `.txnindex`.
#[must_use]
pub fn encode_txns(entries: &[TxnEntry]) -> Bytes {
    let mut out = BytesMut::with_capacity(entries.len() * 34);
    for entry in entries {
        out.put_i16(0);
        out.put_i64(entry.producer_id);
        out.put_i64(entry.first_offset);
        out.put_i64(entry.last_offset);
        out.put_i64(entry.last_stable_offset);
    }
    out.freeze()
}

/// The seed for the index files of a segment. It contains the checksums of the batches, so that files which a
/// crash left of other batches with the same base offset are not used.
pub(crate) fn index_seed(seed: u32, chain: u32) -> u32 {
    seed ^ chain
}

#[cfg(test)]
mod tests {
    use super::*;
    use records::layout::Attributes;
    use types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

    fn header(base: i64, count: i32, size: usize, timestamp: i64) -> BatchHeader {
        BatchHeader {
            base_offset: Offset(base),
            batch_length: size as i32 - 12,
            leader_epoch: LeaderEpoch(0),
            magic: 2,
            crc: base as u32,
            attributes: Attributes(0),
            last_offset_delta: count - 1,
            base_timestamp: TimestampMs(timestamp),
            max_timestamp: TimestampMs(timestamp),
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: Sequence::NONE,
            records_count: count,
        }
    }

    fn built() -> IndexBuilder {
        let mut builder = IndexBuilder::new(100, 7, 250);
        // Batches of 100 bytes with two records each. The timestamps are not in order.
        for (i, timestamp) in [5, 9, 3, 8, 12, 11, 20].into_iter().enumerate() {
            builder.note(
                &header(100 + 2 * i as i64, 2, 100, timestamp),
                100 * i as u32,
            );
        }
        builder
    }

    #[test]
    fn entries_are_placed_as_kafka_places_them() {
        let index = built().finish();
        // There are 300 bytes before the fourth batch, whose last offset is 107.
        assert_eq!(
            index.offsets,
            [
                IndexEntry {
                    relative_offset: 7,
                    position: 300
                },
                IndexEntry {
                    relative_offset: 13,
                    position: 600
                }
            ]
        );
        assert_eq!(
            index.times,
            [
                TimeEntry {
                    timestamp: 9,
                    relative_offset: 3
                },
                TimeEntry {
                    timestamp: 20,
                    relative_offset: 13
                }
            ]
        );
        assert_eq!(index.tags.len(), 3);
    }

    #[test]
    fn a_search_by_time_starts_in_the_interval_before_its_record() {
        for times in
            (0..3_i64.pow(8)).map(|n| Vec::from_iter((0..8).map(|it| n / 3_i64.pow(it) % 3 * 2)))
        {
            let mut builder = IndexBuilder::new(0, 7, 150);
            for (offset, time) in (0..).zip(&times) {
                builder.note(&header(offset, 1, 100, *time), 100 * offset as u32);
            }
            for (index, wanted) in [builder.index(), &builder.snapshot()]
                .into_iter()
                .flat_map(|it| (0..6).map(move |time| (it, time)))
            {
                let first = times.iter().position(|it| *it >= wanted).unwrap_or(8) as i64;
                assert!(
                    (first - 2..=first).contains(&index.before_time(wanted)),
                    "{wanted} in {times:?}"
                );
            }
        }
    }

    #[test]
    fn spans_hold_whole_intervals() {
        let index = built().finish();
        let span = |offset, len| {
            let span = index.span(offset, len, 700, None);
            (span.start, span.end, span.intervals.len())
        };
        assert_eq!(span(0, 1), (0, 600, 2));
        assert_eq!(span(6, 1), (0, 600, 2));
        assert_eq!(span(7, 1), (300, 600, 1));
        assert_eq!(span(7, 301), (300, 700, 2));
        assert_eq!(span(13, 1), (600, 700, 1));
        assert_eq!(span(0, 10_000), (0, 700, 3));
        assert_eq!(index.span(7, 999, 400, Some(5)).intervals, [(400, 5)]);
        let part = |start, len, min_one| {
            let part = index.span(0, 999, 700, None).part(start, len, min_one);
            part.map(|part| (part.start, part.end, part.intervals.len()))
        };
        assert_eq!(part(0, 699, false), Some((0, 600, 2)));
        assert_eq!(part(300, 400, false), Some((300, 700, 2)));
        assert_eq!(part(300, 1, true), Some((300, 600, 1)));
        assert_eq!((part(300, 1, false), part(400, 999, true)), (None, None));
        assert_eq!(index.before_time(8), 0);
        assert_eq!(index.before_time(9), 3);
        assert_eq!(index.before_time(30), 13);
    }

    #[test]
    fn pieces_hold_the_intervals_that_start_in_them() {
        let index = built().finish();
        let piece = |index: &SegmentIndex, from, to, size| {
            let (offset, span) = index.piece(from, to, size, 700)?;
            Some((offset, span.start, span.end, span.intervals.len()))
        };
        assert_eq!(piece(&index, 0, 300, 700), Some((0, 0, 300, 1)));
        assert_eq!(piece(&index, 0, 301, 700), Some((0, 0, 600, 2)));
        assert_eq!(piece(&index, 300, 700, 700), Some((7, 300, 700, 2)));
        assert_eq!(piece(&index, 301, 600, 700), None, "within an interval");
        assert_eq!(piece(&index, 601, 900, 700), None, "within the last");
        assert_eq!(piece(&index, 300, 700, 650), None, "not all written");
        let part = index.part(600, 700);
        assert_eq!(part.offsets.len(), 2);
        assert_eq!(piece(&part, 600, 700, 700), piece(&index, 600, 700, 700));
        assert_eq!(part.span(13, 1, 700, None), index.span(13, 1, 700, None));
        assert_eq!(index.part(0, 1).offsets.len(), 2);
    }

    #[test]
    fn files_round_trip_and_vouch_for_each_other() {
        let index = built().finish();
        let (offsets, times, tags) = (
            index.encode_offsets(),
            index.encode_times(),
            index.encode_tags(7),
        );
        assert_eq!(
            SegmentIndex::decode(&offsets, &times, &[], &tags, 7, 700),
            Some(index.clone())
        );
        assert_eq!(
            SegmentIndex::decode(&offsets, &times, &[], &tags, 8, 700),
            None
        );
        assert_eq!(
            SegmentIndex::decode(&offsets, &times, &[], &tags, 7, 600),
            None
        );
        for bit in 0..offsets.len() * 8 {
            let mut wrong = offsets.to_vec();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                SegmentIndex::decode(&wrong, &times, &[], &tags, 7, 700),
                None
            );
        }
        assert_eq!(
            SegmentIndex::decode(&offsets[..8], &times, &[], &tags, 7, 700),
            None
        );
        assert_eq!(
            SegmentIndex::decode(&offsets, &times, &[], &[], 7, 700),
            None
        );
    }

    #[test]
    fn the_tags_vouch_for_the_transaction_index() {
        let mut builder = built();
        let mark = builder.mark();
        let entry = |last_offset| TxnEntry {
            producer_id: 4,
            first_offset: 90,
            last_offset,
            last_stable_offset: 110,
        };
        builder.note_aborted(entry(109));
        let marked = builder.mark();
        builder.note_aborted(entry(113));
        let index = builder.clone().finish();
        let (offsets, times) = (index.encode_offsets(), index.encode_times());
        let (txns, tags) = (index.encode_txns(), index.encode_tags(7));
        let decode =
            |txns: &[u8], tags: &[u8]| SegmentIndex::decode(&offsets, &times, txns, tags, 7, 700);
        assert!(names_txns(&tags));
        assert_eq!(decode(&txns, &tags), Some(index));
        assert_eq!(decode(&[], &tags), None, "a lost file is no empty one");
        assert_eq!(decode(&txns[..34], &tags), None);
        for bit in 0..txns.len() * 8 {
            let mut wrong = txns.to_vec();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&wrong, &tags), None, "bit {bit}");
        }
        builder.restore(marked);
        assert_eq!(builder.index().txns, [entry(109)]);
        builder.restore(mark);
        let none = builder.finish();
        assert!(!names_txns(&none.encode_tags(7)));
        assert_eq!(decode(b"stale", &none.encode_tags(7)), Some(none));
    }

    #[test]
    fn txn_entries_round_trip() {
        let entries = [TxnEntry {
            producer_id: 4,
            first_offset: 10,
            last_offset: 20,
            last_stable_offset: 10,
        }];
        let bytes = encode_txns(&entries);
        assert_eq!(bytes.len(), 34);
        assert_eq!(decode_txns(&bytes).as_deref(), Some(&entries[..]));
        assert_eq!(decode_txns(&bytes[..33]), None);
    }
}
