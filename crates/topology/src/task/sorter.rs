//! Sorts the records of an input that several tasks write, in limited memory.
//!
//! The topic itself is the buffer. If too many records wait, the sorter drops the latest ones, notes
//! their offsets as a *gap*, and has them fetched again when their turn comes. The records of each
//! writer are in order, so few gaps are needed at the same time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use client::{ConsumerRecord, Header, Offset};

use crate::formats::moment::Moment;

/// Records are taken in this order.
pub(super) type Key = (Moment, Offset);

pub(super) fn key_of(record: &ConsumerRecord) -> Key {
    (Moment::read(record).0, record.offset)
}

/// The records behind the committed offset that the task has processed.
///
/// Each step covers the records before its end, up to its key. The ends rise and the keys fall. There
/// are several steps only while a task takes records that came too late for their place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Taken(pub Vec<(Offset, Key)>);

impl Taken {
    /// A commit has room for so many steps.
    pub const STEPS_MAX: usize = 3;

    pub fn contains(&self, record: &ConsumerRecord) -> bool {
        (self.0.iter()).any(|(end, last)| record.offset < *end && key_of(record) <= *last)
    }

    /// Notes that all records before `end` are taken up to `key`, and that none is left before `next`.
    fn add(&mut self, end: Offset, mut key: Key, next: Option<Key>) {
        while let Some((_, last)) = self.0.pop_if(|(_, it)| next.is_none_or(|next| *it < next)) {
            key = key.max(last);
        }
        self.0.push((end, key));
    }
}

pub(super) struct Sorter {
    /// Each insertion and removal moves the other entries of its node, so the records are boxed.
    waiting: BTreeMap<Key, Box<ConsumerRecord>>,
    bytes: usize,
    bytes_max: usize,
    /// By their first offsets. They can overlap.
    gaps: BTreeMap<Offset, Gap>,
    /// The first key and the first offset of each gap.
    turns: BTreeSet<(Key, Offset)>,
    /// Where the records that are being pushed start.
    cursor: Offset,
    /// Each record before it is taken, waits, or is in a gap.
    scanned: Offset,
}

#[derive(Clone, Copy)]
struct Gap {
    end: Offset,
    /// No dropped record comes earlier.
    first: Key,
}

impl Sorter {
    pub fn new(start: Offset, taken: &Taken) -> Sorter {
        let scanned = taken.0.last().map_or(start, |(end, _)| start.max(*end));
        let mut sorter = Sorter {
            waiting: BTreeMap::new(),
            bytes: 0,
            bytes_max: usize::MAX,
            gaps: BTreeMap::new(),
            turns: BTreeSet::new(),
            cursor: start,
            scanned,
        };
        if start < scanned {
            sorter.add_gap(start, scanned, (Moment::FIRST, start));
        }
        sorter
    }

    /// Chooses the offset from which it wants records, if it wants any. No record before `bound` can
    /// come, and `wanted_end` is an offset that would raise that.
    pub fn seek(
        &mut self,
        taken: &Taken,
        bytes_max: usize,
        bound: i64,
        wanted_end: Option<Offset>,
    ) -> Option<Offset> {
        self.bytes_max = bytes_max;
        let has_room = self.bytes <= bytes_max / 2;
        let is_ready = |key: &Key| key.0.time <= bound;
        let needs_scan = wanted_end.is_some_and(|end| self.scanned < end);
        let gap = self.turns.first().filter(|(first, _)| {
            (is_ready(first) || !needs_scan) && (has_room || self.head().is_none())
        });
        let is_stuck = needs_scan && !self.first().as_ref().is_some_and(is_ready);
        self.cursor = match gap {
            Some((_, start)) => *start,
            None if (has_room || is_stuck) && taken.0.len() < Taken::STEPS_MAX => self.scanned,
            None => return None,
        };
        Some(self.cursor)
    }

    pub fn push(&mut self, record: ConsumerRecord, taken: &Taken) {
        let is_refused = record.offset >= self.scanned && taken.0.len() >= Taken::STEPS_MAX;
        if !is_refused && !taken.contains(&record) {
            self.waiting.entry(key_of(&record)).or_insert_with(|| {
                self.bytes += size(&record);
                Box::new(detached(record))
            });
        }
    }

    /// Notes that all records from the chosen offset up to `position` are pushed.
    pub fn pushed_to(&mut self, position: Offset, taken: &Taken) {
        let filled = self
            .gaps
            .extract_if(self.cursor..position.max(self.cursor), |_, _| true);
        for (start, gap) in Vec::from_iter(filled) {
            self.turns.remove(&(gap.first, start));
            if position < gap.end {
                self.add_gap(position, gap.end, gap.first);
            }
        }
        self.cursor = position;
        if taken.0.len() < Taken::STEPS_MAX {
            self.scanned = self.scanned.max(position);
        }
        if self.bytes > self.bytes_max {
            self.drop_latest();
        }
    }

    /// The key of the next record, which can be in a gap.
    pub fn first(&self) -> Option<Key> {
        let dropped = self.turns.first().map(|(key, _)| key);
        self.waiting
            .keys()
            .next()
            .into_iter()
            .chain(dropped)
            .min()
            .copied()
    }

    /// The next record, if it is in memory.
    pub fn head(&self) -> Option<&ConsumerRecord> {
        let (key, record) = self.waiting.first_key_value()?;
        (self.turns.first().is_none_or(|(first, _)| key <= first)).then_some(&**record)
    }

    /// Removes [`Sorter::head`]. Either [`Sorter::finish`] or [`Sorter::push`] follows.
    pub fn pop(&mut self) -> Option<ConsumerRecord> {
        let (_, record) = self.waiting.pop_first()?;
        self.bytes -= size(&record);
        Some(*record)
    }

    pub fn finish(&self, key: Key, taken: &mut Taken) {
        taken.add(self.scanned, key, self.first());
    }

    /// The offset of the first record that is not taken. It looks at all waiting records.
    pub fn next_offset(&self) -> Offset {
        let waiting = self.waiting.keys().map(|(_, offset)| offset);
        (waiting.chain(self.gaps.keys().next())).fold(self.scanned, |min, it| min.min(*it))
    }

    pub fn scanned(&self) -> Offset {
        self.scanned
    }

    /// It counts each gap as one record.
    pub fn len(&self) -> usize {
        self.waiting.len() + self.gaps.len()
    }

    fn drop_latest(&mut self) {
        let (mut dropped, before) = (Vec::new(), self.bytes);
        while self.bytes > self.bytes_max / 4 * 3
            && self.waiting.len() > 1
            && let Some((key, record)) = self.waiting.pop_last()
        {
            self.bytes -= size(&record);
            dropped.push(key);
        }
        // A gap is small enough to be read again without filling the memory.
        let record_bytes = (before - self.bytes).div_ceil(dropped.len().max(1)).max(1);
        let span = (self.bytes_max / 8 / record_bytes).max(1) as i64;
        dropped.sort_unstable_by_key(|(_, offset)| *offset);
        for run in dropped.chunk_by(|one, other| one.1.0 / span == other.1.0 / span) {
            let first = run.iter().fold(run[0], |first, it| first.min(*it));
            self.add_gap(run[0].1, run[run.len() - 1].1.plus(1), first);
        }
    }

    fn add_gap(&mut self, start: Offset, mut end: Offset, mut first: Key) {
        if let Some(other) = self.gaps.remove(&start) {
            self.turns.remove(&(other.first, start));
            (end, first) = (end.max(other.end), first.min(other.first));
        }
        self.gaps.insert(start, Gap { end, first });
        self.turns.insert((first, start));
    }
}

fn size(record: &ConsumerRecord) -> usize {
    size_of::<(Key, ConsumerRecord)>() + size_of_val(&record.headers[..]) + content_bytes(record)
}

fn content_bytes(record: &ConsumerRecord) -> usize {
    let length = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let header = |it: &Header| it.key.len() + length(&it.value);
    length(&record.key) + length(&record.value) + record.headers.iter().map(header).sum::<usize>()
}

/// A fetched record shares the memory of its whole response, which it must not keep while it waits.
fn detached(mut record: ConsumerRecord) -> ConsumerRecord {
    let mut memory = BytesMut::with_capacity(content_bytes(&record));
    let headers = record.headers.iter_mut();
    let of_headers = headers.flat_map(|it| std::iter::once(&mut it.key).chain(&mut it.value));
    for field in (record.key.iter_mut().chain(&mut record.value)).chain(of_headers) {
        memory.extend_from_slice(field);
        *field = memory.split().freeze();
    }
    record
}
