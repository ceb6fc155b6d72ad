//! The read path. [`Reads`] makes a plan without I/O, and the plan runs without access to the log.
//!
//! | Module | Contents |
//! |---|---|
//! | `plan` | reads by offset: [`ReadPlan`] |
//! | `segment_plan` | a read from one segment, through its `SegmentSource` |
//! | `selection` | checks the bytes of a segment, and selects the batches that a read returns |
//! | [`read_ahead`] | reads the next part of a segment before a consumer asks for it |
//! | [`time_lookup`] | finds an offset by its timestamp |
//! | [`transactions`] | finds the aborted transactions in a range of offsets |
//! | `late_readers` | whether readers need the page cache |

use std::sync::{Arc, OnceLock};

use env::{Disk, OpenMode};
use types::{NextOffset, Offset};

use crate::contents::Contents;
use crate::format::state::SegmentRow;
use crate::read::late_readers::LateReaders;
use crate::segment::local::LocalSource;
use crate::segment::read_history::{AHEAD_BYTES_MAX, PIECE_BYTES_MAX};
use crate::segment::source::Layout;

pub(crate) mod plan;
pub(crate) mod segment_plan;
pub(crate) mod selection;

pub(crate) mod late_readers;
pub mod read_ahead;

pub mod time_lookup;
pub mod transactions;

pub use crate::write::tail::Rest;
pub use plan::{ReadPlan, ReadResult};

/// Plans the reads of a log. It changes nothing.
pub struct Reads<'a, D: Disk> {
    pub(crate) contents: &'a Contents<D>,
    pub(crate) late_readers: &'a LateReaders,
    pub(crate) gaps_to: NextOffset,
}

impl<D: Disk> Reads<'_, D> {
    /// The source for a read of up to `max_bytes`, in the segment that has `from`.
    pub(crate) fn local_source(&self, from: Offset, max_bytes: usize) -> LocalSource<D> {
        let written = self.contents.progress.written().mark;
        let number = self.contents.segments.number_of(from);
        let (row, total, file, replaced, index) = match self.contents.segments.closed().get(number)
        {
            Some(segment) => {
                let mut row = *segment.row();
                let total = row.size;
                if row.base == written.segment {
                    // The segment is closed in memory, but not on the disk.
                    (row.size, row.next) = (written.position, written.offset.0);
                }
                let index = Arc::clone(segment.index());
                (row, total, segment.file(), segment.replaced(), index)
            }
            None => {
                let active = self.contents.segments.active();
                let (base, builder, total) = (active.base(), active.builder(), u32::MAX);
                let start = builder.index().position(from.0 - base);
                let len = max_bytes
                    + self.contents.config.index_interval_bytes as usize
                    + AHEAD_BYTES_MAX;
                let part = builder.index().part(
                    start.saturating_sub(PIECE_BYTES_MAX),
                    start.saturating_add(u32::try_from(len).unwrap_or(u32::MAX)),
                );
                let row = active.row(written);
                let index = Arc::new(OnceLock::from(Arc::new(part)));
                (row, total, active.file(), active.replaced(), index)
            }
        };
        LocalSource {
            layout: Layout {
                row,
                interval: self.contents.config.index_interval_bytes,
                seed: self.contents.dir_for_reads.seed(),
                last_tag: (row.base == written.segment)
                    .then(|| self.contents.progress.written().index.tag),
            },
            before: self.before(number),
            dir: self.contents.dir_for_reads.clone(),
            mode: match self.is_cached(from) {
                true => OpenMode::Buffered,
                false => self.contents.config.mode,
            },
            direct_end: self.contents.dir.direct_end(),
            total,
            file: Arc::clone(file),
            replaced: Arc::clone(replaced),
            index,
        }
    }

    /// The earlier segments that are needed to rebuild the index of this closed segment, if it is
    /// not in memory. They contain the starts of transactions that are open at the start of the
    /// segment.
    fn before(&self, number: usize) -> Box<[SegmentRow]> {
        let closed = self.contents.segments.closed();
        let Some(segment) = closed.get(number) else {
            return Box::default();
        };
        if segment.index().get().is_some() {
            return Box::default();
        }
        let first = (self.contents.segments).number_of(Offset(segment.row().unstable));
        let earlier = closed[..number].iter().skip(first);
        earlier.map(|segment| *segment.row()).collect()
    }

    /// Whether the page cache probably has the record. Data from direct I/O is not in it.
    pub(crate) fn is_cached(&self, offset: Offset) -> bool {
        !offset.is_before(self.contents.dir.direct_end()) || self.late_readers.has_cached(offset)
    }
}
