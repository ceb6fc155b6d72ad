//! A new segment during compaction: its size and its indexes.
//!
//! Its index of aborted transactions contains only those that still have batches, the same as after
//! a rebuild.

use partition::{BatchMeta, ProducerState};
use records::BatchHeader;

use crate::format::index::{IndexBuilder, SegmentIndex};
use crate::format::state::SegmentRow;
use crate::segment::unstable;

pub(crate) struct Draft {
    base: i64,
    next: i64,
    size: u32,
    builder: IndexBuilder,
    unstable: i64,
    /// The timestamp of the first batch with records.
    oldest: Option<i64>,
}

/// The limits of a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) segment_bytes: u32,
    pub(crate) index_bytes: u32,
    pub(crate) index_interval_bytes: u32,
    /// Retention goes by the newest record of a segment, so a merge must not keep old ones alive.
    pub(crate) span_ms: i64,
}

impl Draft {
    /// A segment that starts at `base`. `before` has the transactions that are open there.
    pub(crate) fn new(base: i64, seed: u32, limits: &Limits, before: &ProducerState) -> Draft {
        Draft {
            base,
            next: base,
            size: 0,
            builder: IndexBuilder::new(base, seed, limits.index_interval_bytes),
            unstable: unstable(before, base),
            oldest: None,
        }
    }

    /// Whether `next` fits into this segment completely.
    pub(crate) fn has_room(&self, next: &SegmentRow, limits: &Limits) -> bool {
        let size = u64::from(self.size) + u64::from(next.size);
        let entries = u64::from(next.size / limits.index_interval_bytes.max(1)) + 1;
        let index_bytes = self.builder.index_bytes() as u64 + entries * 8;
        size <= u64::from(limits.segment_bytes)
            && index_bytes <= u64::from(limits.index_bytes)
            && self
                .oldest
                .is_none_or(|oldest| next.latest().saturating_sub(oldest) <= limits.span_ms)
            && next.next - self.base <= i64::from(i32::MAX)
    }

    pub(crate) fn add(
        &mut self,
        header: &BatchHeader,
        meta: &BatchMeta,
        transactions: &mut ProducerState,
    ) {
        if header.records_count > 0 {
            self.oldest.get_or_insert(header.max_timestamp.0);
        }
        self.builder.note(header, self.size);
        if let Some(aborted) = transactions.apply_transaction(meta, header.base_offset) {
            self.builder.note_aborted(aborted.into());
        }
        self.size += header.total_size() as u32;
        self.next = header.next_offset().0;
    }

    /// The row and the indexes of the segment. `sources` are the segments that it replaces.
    pub(crate) fn finish(self, sources: &[SegmentRow]) -> (SegmentRow, SegmentIndex) {
        let max_timestamp = self.builder.max_timestamp();
        let latest = sources.iter().map(SegmentRow::latest).max();
        let row = SegmentRow {
            base: self.base,
            next: self.next,
            size: self.size,
            chain: self.builder.chain(),
            max_timestamp,
            max_timestamp_offset: self.builder.max_timestamp_offset(),
            unstable: self.unstable,
            closed: match max_timestamp {
                ..0 => latest.unwrap_or(-1),
                _ => -1,
            },
            // Only the newest source can have records that are still dirty.
            first_timestamp: sources.last().map_or(-1, |source| source.first_timestamp),
        };
        (row, self.builder.finish())
    }
}
