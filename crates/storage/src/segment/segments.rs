//! The segments of a log: the closed ones, oldest first, and the active one.
//!
//! Invariants: closed segments do not overlap. The newest ones can be closed only in memory. The
//! next job closes them on the disk, in order.

use env::{Disk, Wall};
use partition::LogState;
use types::{NextOffset, Offset};

use crate::format::index::{IndexBuilder, SegmentIndex, TxnEntry};
use crate::format::state::{Mark, Place, SegmentRow};
use crate::segment::{Active, Segment, SegmentStart};

pub(crate) struct Segments<D: Disk> {
    closed: Vec<Segment<D>>,
    active: Active<D>,
}

impl<D: Disk> Segments<D> {
    pub(crate) fn new(base: i64, seed: u32, interval: u32, now: Wall) -> Segments<D> {
        let builder = IndexBuilder::new(base, seed, interval);
        Segments {
            closed: Vec::new(),
            active: Active::new(
                base,
                builder,
                -1,
                now,
                SegmentStart::new(base, &LogState::default()),
            ),
        }
    }

    pub(crate) fn closed(&self) -> &[Segment<D>] {
        &self.closed
    }

    pub(crate) fn active(&self) -> &Active<D> {
        &self.active
    }

    pub(crate) fn active_mut(&mut self) -> &mut Active<D> {
        &mut self.active
    }

    /// The number of segments, including the active one.
    pub(crate) fn len(&self) -> usize {
        self.closed.len() + 1
    }

    pub(crate) fn get(&self, base: i64) -> Option<&Segment<D>> {
        let at = self.position(base)?;
        Some(&self.closed[at])
    }

    fn position(&self, base: i64) -> Option<usize> {
        let base_of = |segment: &Segment<D>| segment.row().base;
        self.closed.binary_search_by_key(&base, base_of).ok()
    }

    /// The index of the first closed segment with records from `offset` on. If there is none, the
    /// number of closed segments, which stands for the active one.
    pub(crate) fn number_of(&self, offset: Offset) -> usize {
        let before = |segment: &Segment<D>| segment.row().next <= offset.0;
        self.closed.partition_point(before)
    }

    pub(crate) fn first_offset(&self, number: usize) -> Offset {
        let closed = self.closed.get(number);
        Offset(closed.map_or(self.active.base(), |segment| segment.row().base))
    }

    /// The rows of the closed segments.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &SegmentRow> {
        self.closed.iter().map(Segment::row)
    }

    pub(crate) fn closed_bytes(&self) -> u64 {
        self.rows().map(|row| u64::from(row.size)).sum()
    }

    /// The memory for indexes and rows.
    pub(crate) fn memory(&self) -> usize {
        let index = |index: &SegmentIndex| {
            index.offsets.len() * 12 + index.txns.len() * size_of::<TxnEntry>()
        };
        let loaded = self
            .closed
            .iter()
            .filter_map(|segment| segment.index().get());
        loaded.map(|loaded| index(loaded)).sum::<usize>()
            + index(self.active.builder().index())
            + self.closed.len() * size_of::<Segment<D>>()
    }

    /// The segments that are closed only in memory.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Segment<D>> {
        let closed = self.closed.partition_point(|segment| !segment.is_waiting());
        self.closed[closed..].iter()
    }

    /// The first `count` of these segments are now closed on the disk.
    pub(crate) fn closed_on_disk(&mut self, count: usize) {
        let waiting = self
            .closed
            .iter_mut()
            .filter(|segment| segment.is_waiting());
        waiting.take(count).for_each(Segment::closed_on_disk);
    }

    /// The state at the start of a segment that is active or closed only in memory.
    ///
    /// # Panics
    /// If there is no such segment.
    pub(crate) fn start_of(&self, base: i64) -> &SegmentStart {
        if base == self.active.base() {
            return self.active.start();
        }
        let segment = self.get(base);
        segment.expect("what is durable ends in a segment").start()
    }

    /// Uses the closed segments in `log-state`.
    pub(crate) fn adopt(&mut self, rows: &[SegmentRow]) {
        self.closed = rows.iter().map(|row| Segment::new(*row)).collect();
    }

    pub(crate) fn set_active(&mut self, active: Active<D>) {
        self.active = active;
    }

    pub(crate) fn set_index(&mut self, base: i64, index: SegmentIndex) {
        let at = self.position(base).expect("a closed segment starts there");
        self.closed[at].set_index(index);
    }

    /// Closes the active segment in memory at `end`. `next` is the new one.
    pub(crate) fn roll(&mut self, end: Mark, next: Active<D>, now: Wall) {
        let base = next.base();
        let old = std::mem::replace(&mut self.active, next);
        self.closed.push(old.close(end, base, now));
    }

    /// Closes the empty active segment in memory. The next one starts at `base`, after a gap.
    pub(crate) fn skip_to(&mut self, end: Mark, base: i64, builder: IndexBuilder, now: Wall) {
        assert_eq!(end.position, 0, "the log was rolled before this batch");
        let next = Active::new(base, builder, -1, now, self.active.start().clone());
        let old = std::mem::replace(&mut self.active, next);
        self.closed.push(old.close(end, end.offset.0, now));
    }

    /// The base offset of the segment after the closed one at `base`.
    pub(crate) fn base_after(&self, base: i64) -> i64 {
        let at = self.position(base).expect("a closed segment starts there");
        self.first_offset(at + 1).0
    }

    /// Rolls back to `place`, and removes later segments.
    ///
    /// # Panics
    /// If the segment of `place` is closed on the disk.
    pub(crate) fn roll_back(&mut self, place: Place, seed: u32, interval: u32) {
        if self.active.base() == place.mark.segment {
            self.active.restore(place);
            return;
        }
        let at = self.position(place.mark.segment);
        let at = at.expect("the segment being written is in memory");
        let segment = self.closed.drain(at..).next().expect("it was just found");
        self.active = segment.reactivate(place, seed, interval);
    }

    /// Removes the closed segments before `needed_from`, and returns their rows.
    pub(crate) fn remove_before(&mut self, needed_from: Offset) -> Vec<SegmentRow> {
        let gone = |segment: &&Segment<D>| is_before_start(segment, needed_from);
        let gone = self.closed.iter().take_while(gone).count();
        for segment in &self.closed[..gone] {
            // Readers must not take the missing file for damage.
            let _ = segment.replaced().set(());
        }
        let removed = self.closed.drain(..gone);
        removed.map(|segment| *segment.row()).collect()
    }

    /// The closed segments for `log-state`, if the durable end is in the segment at `active`, and
    /// no batch before `needed_from` is needed.
    pub(crate) fn rows_for_state(&self, active: i64, needed_from: Offset) -> Vec<SegmentRow> {
        let closed = self
            .closed
            .iter()
            .filter(|segment| segment.row().base < active);
        let kept = closed.filter(|segment| !is_before_start(segment, needed_from));
        kept.map(|segment| *segment.row()).collect()
    }

    /// Replaces closed segments by a new one, or by none. Returns false if some of them do not
    /// exist any more or have changed.
    pub(crate) fn replace(&mut self, old: &[SegmentRow], new: Option<Segment<D>>) -> bool {
        let Some(at) = old.first().and_then(|row| self.position(row.base)) else {
            return false;
        };
        let range = at..at + old.len();
        let are_there = self
            .closed
            .get(range.clone())
            .is_some_and(|closed| closed.iter().map(Segment::row).eq(old));
        if are_there {
            for segment in self.closed.splice(range, new) {
                // Readers that have not opened the old files yet must not open the new ones.
                let _ = segment.replaced().set(());
            }
        }
        are_there
    }

    /// The files of a segment from compaction have their final names.
    pub(crate) fn placed(&mut self, base: i64) {
        if let Some(at) = self.position(base) {
            self.closed[at].placed();
        }
    }

    /// The log was deleted. Planned reads must not use new files with the same names.
    pub(crate) fn mark_replaced(&self) {
        let closed = self.closed.iter().map(Segment::replaced);
        for segment in closed.chain([self.active.replaced()]) {
            // It may have been replaced before.
            let _ = segment.set(());
        }
    }

    /// Closes the files that readers opened. Returns the number of closed files.
    pub(crate) fn close_files(&mut self) -> usize {
        let closed = self.closed.iter_mut().map(Segment::close_file);
        closed.sum::<usize>() + self.active.close_file()
    }

    /// Closes files, and drops indexes that can be loaded again.
    pub(crate) fn release(&mut self) {
        self.closed.iter_mut().for_each(Segment::release);
        self.active.release();
    }
}

/// Whether the segment is deleted if the log starts at `log_start`.
pub(crate) fn is_before_start<D: Disk>(segment: &Segment<D>, log_start: Offset) -> bool {
    NextOffset(segment.row().next) <= log_start.end_before() && !segment.is_waiting()
}
