//! Builds the indexes of a segment from the headers of its batches.

use records::BatchHeader;

use super::{IndexEntry, SegmentIndex, TimeEntry, TxnEntry, WIDE_BYTES_MAX, chain, interval_at};

/// The state of an [`IndexBuilder`], without its entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BuilderMark {
    /// The number of entries in the offset index.
    pub offsets: u32,
    /// The number of entries in the time index.
    pub times: u32,
    /// The number of entries in the transaction index.
    pub txns: u32,
    /// The size of the batches since the last entry.
    pub since_entry: u64,
    /// The tag of the current interval.
    pub tag: u32,
    /// The chain of all batches.
    pub chain: u32,
    /// The largest timestamp so far, or -1.
    pub max_timestamp: i64,
    /// The last offset of the first batch with it, or -1.
    pub max_timestamp_offset: i64,
    /// The position of the last batch.
    pub last_batch: u32,
}

/// Builds the indexes of a segment, for appends and for recovery.
#[derive(Clone, Debug)]
pub struct IndexBuilder {
    base: i64,
    seed: u32,
    interval: u32,
    index: SegmentIndex,
    since_entry: u64,
    tag: u32,
    chain: u32,
    max_timestamp: i64,
    max_timestamp_offset: i64,
    last_batch: u32,
}

impl IndexBuilder {
    #[must_use]
    pub fn new(base: i64, seed: u32, interval: u32) -> IndexBuilder {
        IndexBuilder {
            base,
            seed,
            interval,
            index: SegmentIndex::default(),
            since_entry: 0,
            tag: seed,
            chain: seed,
            max_timestamp: -1,
            max_timestamp_offset: -1,
            last_batch: 0,
        }
    }

    /// Continues from `mark` with `index`, which can have later entries. Returns `None` if it has
    /// fewer entries than the mark.
    #[must_use]
    pub fn resume(
        base: i64,
        seed: u32,
        interval: u32,
        mut index: SegmentIndex,
        mark: BuilderMark,
    ) -> Option<IndexBuilder> {
        let (offsets, times) = (mark.offsets as usize, mark.times as usize);
        let txns = mark.txns as usize;
        if index.offsets.len() < offsets
            || index.times.len() < times
            || index.txns.len() < txns
            || index.tags.len() < offsets
        {
            return None;
        }
        index.offsets.truncate(offsets);
        index.times.truncate(times);
        index.txns.truncate(txns);
        index.tags.truncate(offsets);
        Some(IndexBuilder {
            base,
            seed,
            interval,
            index,
            since_entry: mark.since_entry,
            tag: mark.tag,
            chain: mark.chain,
            max_timestamp: mark.max_timestamp,
            max_timestamp_offset: mark.max_timestamp_offset,
            last_batch: mark.last_batch,
        })
    }

    #[must_use]
    pub fn mark(&self) -> BuilderMark {
        BuilderMark {
            offsets: self.index.offsets.len() as u32,
            times: self.index.times.len() as u32,
            txns: self.index.txns.len() as u32,
            since_entry: self.since_entry,
            tag: self.tag,
            chain: self.chain,
            max_timestamp: self.max_timestamp,
            max_timestamp_offset: self.max_timestamp_offset,
            last_batch: self.last_batch,
        }
    }

    /// Returns to an earlier state.
    pub fn restore(&mut self, mark: BuilderMark) {
        let index = std::mem::take(&mut self.index);
        *self = IndexBuilder::resume(self.base, self.seed, self.interval, index, mark)
            .expect("a builder only grows between a mark and its restoration");
    }

    /// Adds the batch at `position`.
    pub fn note(&mut self, header: &BatchHeader, position: u32) {
        let relative_offset = relative(self.base, header.last_offset().0);
        if header.max_timestamp.0 > self.max_timestamp {
            self.max_timestamp = header.max_timestamp.0;
            self.max_timestamp_offset = header.last_offset().0;
        }
        if self.since_entry > u64::from(interval_at(position, self.interval)) {
            self.close_interval();
            self.index.offsets.push(IndexEntry {
                relative_offset,
                position,
            });
            self.note_time();
        }
        self.last_batch = position;
        self.tag = chain(self.tag, header);
        self.chain = chain(self.chain, header);
        self.since_entry += header.total_size() as u64;
    }

    /// Adds a transaction that the last batch aborted.
    pub fn note_aborted(&mut self, entry: TxnEntry) {
        self.index.txns.push(entry);
    }

    /// The next batch will start a new interval.
    pub fn break_interval(&mut self) {
        self.since_entry = u64::from(self.interval.max(WIDE_BYTES_MAX)) + 1;
    }

    fn close_interval(&mut self) {
        self.index.tags.push(self.tag);
        self.tag = self.seed;
        self.since_entry = 0;
    }

    fn note_time(&mut self) {
        let newer = self
            .index
            .times
            .last()
            .is_none_or(|last| last.timestamp < self.max_timestamp);
        if newer && self.max_timestamp >= 0 {
            self.index.times.push(TimeEntry {
                timestamp: self.max_timestamp,
                relative_offset: relative(self.base, self.max_timestamp_offset),
            });
        }
    }

    /// The indexes so far. The last interval has no tag.
    #[must_use]
    pub fn index(&self) -> &SegmentIndex {
        &self.index
    }

    pub(crate) fn into_index(self) -> SegmentIndex {
        self.index
    }

    /// The chain of all batches so far.
    #[must_use]
    pub fn chain(&self) -> u32 {
        self.chain
    }

    /// The largest timestamp so far, or -1.
    #[must_use]
    pub fn max_timestamp(&self) -> i64 {
        self.max_timestamp
    }

    /// The last offset of the first batch with it, or -1.
    #[must_use]
    pub fn max_timestamp_offset(&self) -> i64 {
        self.max_timestamp_offset
    }

    /// The indexes as if the segment were closed now.
    #[must_use]
    pub fn snapshot(&self) -> SegmentIndex {
        let mut copy = self.clone();
        copy.note_time();
        copy.index
    }

    /// The size of `.index`.
    #[must_use]
    pub fn index_bytes(&self) -> usize {
        self.index.offsets.len() * 8
    }

    /// The indexes of the closed segment.
    #[must_use]
    pub fn finish(mut self) -> SegmentIndex {
        self.note_time();
        self.close_interval();
        self.index
    }
}

fn relative(base: i64, offset: i64) -> u32 {
    u32::try_from(offset - base).expect("a segment is rolled before an offset leaves 31 bits")
}
