//! The segments of a log. This file has one segment in memory: closed, or active.
//!
//! | Module | Contents |
//! |---|---|
//! | [`segments`] | all segments of a log, in order |
//! | [`damage`] | the ranges of offsets that are known to be damaged |
//! | [`source`], [`local`] | the interface through which reads get a segment, and its implementation for files |
//! | [`closed_segments`] | loads, rebuilds and writes the indexes of closed segments |
//! | [`aborts`] | finds the aborted transactions of a segment whose index is lost |
//! | [`read_history`] | what was read from a segment |

pub(crate) mod damage;
pub(crate) mod segments;

pub(crate) mod local;
pub(crate) mod read_history;
pub(crate) mod source;

pub(crate) mod aborts;
pub(crate) mod closed_segments;

use std::sync::{Arc, OnceLock};

use env::{Disk, Mutex, OpenMode, Wall};
use partition::{EpochCache, LogState, ProducerState};
use records::BatchHeader;
use types::knob;

use crate::config::LogConfig;
use crate::format::index::{IndexBuilder, SegmentIndex, TxnEntry};
use crate::format::state::{Mark, Place, SegmentRow};
use crate::segment::read_history::ReadHistory;

/// Fetches, checkpoints and the close of a segment copy its aborted transactions. These have 1.7 MB.
const ABORTS_MAX: usize = 50_000;

pub(crate) type FileCell<D> = Arc<ReadFile<D>>;

/// The file of a segment, as its readers share it. The first reader opens it.
pub(crate) struct ReadFile<D: Disk> {
    direct: OnceLock<D::File>,
    buffered: OnceLock<D::File>,
    pub(crate) history: Mutex<ReadHistory>,
    /// A read could not use the index files, and has built this one from the batches.
    pub(crate) rebuilt_index: Mutex<Option<Box<SegmentIndex>>>,
}

impl<D: Disk> Default for ReadFile<D> {
    fn default() -> Self {
        ReadFile {
            direct: OnceLock::new(),
            buffered: OnceLock::new(),
            history: Mutex::default(),
            rebuilt_index: Mutex::default(),
        }
    }
}

impl<D: Disk> ReadFile<D> {
    pub(crate) fn handle(&self, mode: OpenMode) -> &OnceLock<D::File> {
        match mode {
            OpenMode::Direct => &self.direct,
            OpenMode::Buffered => &self.buffered,
        }
    }

    pub(crate) fn handles(&self) -> impl Iterator<Item = &D::File> {
        self.direct.get().into_iter().chain(self.buffered.get())
    }
}

/// Indexes that the first reader loads.
pub(crate) type IndexCell = Arc<OnceLock<Arc<SegmentIndex>>>;

/// The state of the log at the start of a segment. Unknown for segments that are closed on the disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct SegmentStart {
    pub(crate) epochs: EpochCache,
    /// The first offset of the open transactions, or the start of the segment.
    pub(crate) unstable: i64,
}

impl SegmentStart {
    pub(crate) fn new(base: i64, state: &LogState) -> SegmentStart {
        SegmentStart {
            epochs: state.epochs.clone(),
            unstable: unstable(&state.producers, base),
        }
    }
}

pub(crate) struct Segment<D: Disk> {
    row: SegmentRow,
    file: FileCell<D>,
    index: IndexCell,
    start: SegmentStart,
    /// Set while the segment is closed only in memory.
    was_active: Option<WasActive>,
    /// Compaction wrote this segment, and its files do not have their final names yet.
    is_out_of_place: bool,
    replaced: Replaced,
}

/// Set when the segment was deleted or replaced. Then its file names may belong to another.
pub(crate) type Replaced = Arc<OnceLock<()>>;

/// What is needed to make the segment active again.
#[derive(Clone, Copy)]
struct WasActive {
    first_timestamp: i64,
    created: Wall,
}

impl<D: Disk> Segment<D> {
    /// A segment that is closed on the disk.
    pub(crate) fn new(row: SegmentRow) -> Segment<D> {
        Segment {
            row,
            file: FileCell::<D>::default(),
            index: IndexCell::default(),
            start: SegmentStart::default(),
            was_active: None,
            is_out_of_place: false,
            replaced: Replaced::default(),
        }
    }

    /// A segment from compaction. Its file is open, but does not have its final name yet.
    pub(crate) fn compacted(row: SegmentRow, index: SegmentIndex, file: D::File) -> Segment<D> {
        let mut segment = Segment::new(row);
        segment.set_index(index);
        // The name of the segment still leads to the old file, so nobody may open it.
        segment.file = Arc::new(ReadFile {
            direct: OnceLock::from(file.clone()),
            buffered: OnceLock::from(file),
            ..ReadFile::default()
        });
        segment.is_out_of_place = true;
        segment
    }

    /// The files have their final names.
    pub(crate) fn placed(&mut self) {
        self.is_out_of_place = false;
    }

    pub(crate) fn replaced(&self) -> &Replaced {
        &self.replaced
    }

    pub(crate) fn row(&self) -> &SegmentRow {
        &self.row
    }

    pub(crate) fn file(&self) -> &FileCell<D> {
        &self.file
    }

    pub(crate) fn index(&self) -> &IndexCell {
        &self.index
    }

    pub(crate) fn start(&self) -> &SegmentStart {
        &self.start
    }

    /// Sets rebuilt indexes.
    pub(crate) fn set_index(&mut self, index: SegmentIndex) {
        self.index = Arc::new(OnceLock::from(Arc::new(index)));
    }

    /// Whether it is closed only in memory. The next job closes it on the disk.
    pub(crate) fn is_waiting(&self) -> bool {
        self.was_active.is_some()
    }

    pub(crate) fn closed_on_disk(&mut self) {
        self.was_active = None;
        // Otherwise an old log would keep all its epochs once for each segment.
        self.start.epochs = EpochCache::default();
    }

    /// Closes the file that readers opened. Returns the number of closed files.
    pub(crate) fn close_file(&mut self) -> usize {
        if self.is_out_of_place || self.file.handles().count() == 0 {
            return 0;
        }
        std::mem::take(&mut self.file).handles().count()
    }

    /// Closes the file, and drops the indexes if they can be loaded again. A segment that is being read keeps both.
    pub(crate) fn release(&mut self) {
        if self.is_out_of_place || self.file.history.lock().check_use(self.row.size) {
            return;
        }
        self.file = FileCell::<D>::default();
        if !self.is_waiting() {
            self.index = IndexCell::default();
        }
    }

    pub(crate) fn take_rebuilt_index(&self) -> Option<SegmentIndex> {
        self.file.rebuilt_index.lock().take().map(|it| *it)
    }

    /// Rolls back to `place` and makes the segment active again.
    ///
    /// # Panics
    /// If it is closed on the disk.
    pub(crate) fn reactivate(self, place: Place, seed: u32, interval: u32) -> Active<D> {
        let was = self
            .was_active
            .expect("a segment closed on the disk stays closed");
        let index = self.index.get();
        let index = index.expect("a segment that waits to be closed keeps its indexes");
        let index = index.as_ref().clone();
        let builder = IndexBuilder::resume(self.row.base, seed, interval, index, place.index);
        Active {
            base: self.row.base,
            builder: builder.expect("indexes only grow"),
            first_timestamp: was.first_timestamp,
            created: was.created,
            file: self.file,
            replaced: self.replaced,
            start: self.start,
        }
    }
}

/// The segment for appends.
pub(crate) struct Active<D: Disk> {
    base: i64,
    builder: IndexBuilder,
    /// The timestamp of the first batch, or -1. The age of the segment counts from it.
    first_timestamp: i64,
    /// The time when it was created, for batches without timestamps.
    created: Wall,
    file: FileCell<D>,
    /// For reads that are planned now and run later.
    replaced: Replaced,
    start: SegmentStart,
}

impl<D: Disk> Active<D> {
    /// `builder` has the indexes of the existing batches.
    pub(crate) fn new(
        base: i64,
        builder: IndexBuilder,
        first_timestamp: i64,
        created: Wall,
        start: SegmentStart,
    ) -> Active<D> {
        Active {
            base,
            builder,
            first_timestamp,
            created,
            file: FileCell::<D>::default(),
            replaced: Replaced::default(),
            start,
        }
    }

    pub(crate) fn base(&self) -> i64 {
        self.base
    }

    pub(crate) fn builder(&self) -> &IndexBuilder {
        &self.builder
    }

    pub(crate) fn first_timestamp(&self) -> i64 {
        self.first_timestamp
    }

    pub(crate) fn created(&self) -> Wall {
        self.created
    }

    pub(crate) fn file(&self) -> &FileCell<D> {
        &self.file
    }

    pub(crate) fn replaced(&self) -> &Replaced {
        &self.replaced
    }

    pub(crate) fn start(&self) -> &SegmentStart {
        &self.start
    }

    /// Closes the file that readers opened. Returns the number of closed files.
    pub(crate) fn close_file(&mut self) -> usize {
        std::mem::take(&mut self.file).handles().count()
    }

    /// Closes that file, unless it is being read.
    pub(crate) fn release(&mut self) {
        if !self.file.history.lock().check_use(u32::MAX) {
            self.close_file();
        }
    }

    /// Rolls back to `place`.
    pub(crate) fn restore(&mut self, place: Place) {
        self.builder.restore(place.index);
    }

    /// Adds a batch at `end`, and the transaction that it aborts. Returns the new end.
    pub(crate) fn append(
        &mut self,
        header: &BatchHeader,
        end: Mark,
        now: Wall,
        aborted: Option<TxnEntry>,
    ) -> Place {
        if end.position == 0 {
            self.first_timestamp = header.max_timestamp.0;
            self.created = now;
        }
        self.builder.note(header, end.position);
        if let Some(aborted) = aborted {
            self.builder.note_aborted(aborted);
        }
        let mark = Mark {
            offset: header.next_offset(),
            segment: end.segment,
            position: (end.position)
                .checked_add(header.total_size() as u32)
                .expect("a segment is closed before its positions leave 32 bits"),
            chain: self.builder.chain(),
        };
        Place {
            mark,
            index: self.builder.mark(),
        }
    }

    /// Whether the segment must be closed before this batch, because it would be too large, its
    /// index is full, it is too old, or the offset is too far from its base.
    pub(crate) fn must_close(
        &self,
        batch: &BatchHeader,
        end: Mark,
        now: Wall,
        config: &LogConfig,
    ) -> bool {
        if end.position == 0 {
            return false;
        }
        let size = u64::from(end.position) + batch.total_size() as u64;
        let waited = if self.first_timestamp >= 0 && batch.max_timestamp.0 >= 0 {
            batch.max_timestamp.0.saturating_sub(self.first_timestamp)
        } else {
            now.0.saturating_sub(self.created.0)
        };
        size > u64::from(config.segment_bytes)
            || waited > config.segment_ms
            || self.builder.index_bytes() + 8 > config.index_max_bytes as usize
            || self.builder.index().txns.len() >= knob!("aborts in a segment": ABORTS_MAX)
            || !self.can_index(batch)
    }

    /// Whether the offsets of the batch are close enough to the base for the 32 bits of an index.
    pub(crate) fn can_index(&self, batch: &BatchHeader) -> bool {
        batch.last_offset().0 - self.base <= i64::from(i32::MAX)
    }

    /// The row of the segment if it ended at `end`.
    pub(crate) fn row(&self, end: Mark) -> SegmentRow {
        SegmentRow {
            base: self.base,
            next: end.offset.0,
            size: end.position,
            chain: end.chain,
            max_timestamp: self.builder.max_timestamp(),
            max_timestamp_offset: self.builder.max_timestamp_offset(),
            unstable: self.start.unstable,
            closed: -1,
            first_timestamp: self.first_timestamp,
        }
    }

    /// Closes the segment in memory. `next` is the start of the next one.
    pub(crate) fn close(self, end: Mark, next: i64, now: Wall) -> Segment<D> {
        let has_timestamps = self.builder.max_timestamp() >= 0;
        let row = SegmentRow {
            next,
            closed: if has_timestamps { -1 } else { now.0 },
            ..self.row(end)
        };
        Segment {
            row,
            file: self.file,
            index: Arc::new(OnceLock::from(Arc::new(self.builder.finish()))),
            start: self.start,
            was_active: Some(WasActive {
                first_timestamp: self.first_timestamp,
                created: self.created,
            }),
            is_out_of_place: false,
            replaced: self.replaced,
        }
    }
}

/// The first offset of the open transactions, or `base`.
pub(crate) fn unstable(producers: &ProducerState, base: i64) -> i64 {
    let mut open = producers.open_transactions();
    open.next().map_or(base, |(first, _)| first.0)
}
