//! What a log holds: its batches in memory and in files, and how far they are written and durable.
//!
//! Every concern of a log needs this part. It knows none of them.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, File, IoClass, Wall};
use partition::{BatchMeta, LogState, ProducerState};
use records::BatchHeader;
use records::layout::verify_crc;
use types::{NextOffset, Offset};

use crate::config::LogConfig;
use crate::error::{StorageError, is_starved};
use crate::format::forward_reader::ForwardReader;
use crate::format::index::{IndexBuilder, SegmentIndex, Span};
use crate::format::log_start::LogStart;
use crate::format::proof::proven_len;
use crate::format::state::{CleanMarker, Place, SegmentRow};
use crate::format::{batch_meta, files, names, producer_snapshot};
use crate::segment::aborts::AbortSearch;
use crate::segment::closed_segments::{build_index, load_index, write_index_files};
use crate::segment::damage::Damage;
use crate::segment::read_history::PIECE_BYTES_MAX;
use crate::segment::segments::Segments;
use crate::segment::{Active, SegmentStart};
use crate::write::directory::Directory;
use crate::write::progress::Progress;
use crate::write::schedule::Health;
use crate::write::tail::Tail;

/// The batches of a log, with its directory and its settings.
pub struct Contents<D: Disk> {
    pub(crate) dir: Arc<Directory<D>>,
    pub(crate) dir_for_reads: Arc<Directory<D>>,
    pub(crate) config: LogConfig,
    pub(crate) health: Health,
    pub(crate) start: LogStart,
    pub(crate) segments: Segments<D>,
    pub(crate) tail: Tail,
    pub(crate) progress: Progress,
    pub(crate) damage: Damage,
}

impl<D: Disk> Contents<D> {
    pub(crate) fn empty(dir: Arc<Directory<D>>, config: LogConfig, now: Wall) -> Contents<D> {
        let segments = Segments::new(0, dir.seed(), config.index_interval_bytes, now);
        let place = Place::segment_start(0, dir.seed());
        Contents {
            dir_for_reads: Arc::new(dir.for_reads()),
            tail: Tail::new(place, Bytes::new()),
            dir,
            config,
            health: Health::Online,
            start: LogStart::new(Offset(0)),
            segments,
            progress: Progress::new(place, Bytes::new(), 1),
            damage: Damage::default(),
        }
    }

    /// The offset of the next batch.
    pub(crate) fn end(&self) -> NextOffset {
        self.tail.mark().offset
    }

    pub(crate) fn written_end(&self) -> NextOffset {
        self.progress.written().mark.offset
    }

    pub(crate) fn durable_end(&self) -> NextOffset {
        self.progress.durable().offset
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.segments.closed_bytes() + u64::from(self.tail.mark().position)
    }

    pub(crate) fn can_roll(&self) -> bool {
        self.health == Health::Online && self.tail.mark().position > 0
    }

    /// About the size of the batches from `from` on. It needs no I/O.
    #[must_use]
    pub fn bytes_from(&self, from: Offset) -> u64 {
        let (active, end) = (self.segments.active(), self.tail.mark());
        if !from.is_before(end.offset) {
            return 0;
        }
        if from.0 >= active.base() {
            let position = active.builder().index().position(from.0 - active.base());
            return u64::from(end.position.saturating_sub(position));
        }
        let closed = &self.segments.closed()[self.segments.number_of(from)..];
        let sizes = closed.iter().map(|segment| {
            let row = segment.row();
            // The index may not be in memory, so all records count as equally large.
            let records = (row.next - row.base.max(from.0)).max(0);
            i128::from(row.size) * i128::from(records) / i128::from((row.next - row.base).max(1))
        });
        sizes.sum::<i128>() as u64 + u64::from(end.position)
    }

    /// The batches with records from `from` on have at least this size. It needs no I/O.
    #[must_use]
    pub fn bytes_min_from(&self, from: Offset) -> u64 {
        let (active, end) = (self.segments.active(), self.tail.mark().position);
        if from.0 > active.base() {
            let next = (active.builder().index()).position_after(from.0 - active.base());
            return next.map_or(0, |it| end.saturating_sub(it).into());
        }
        let closed = &self.segments.closed()[self.segments.number_of(from)..];
        let whole = closed.iter().filter(|it| it.row().base >= from.0);
        whole.map(|it| u64::from(it.row().size)).sum::<u64>() + u64::from(end)
    }

    /// The size of the closed segments.
    #[must_use]
    pub fn closed_bytes(&self) -> u64 {
        self.segments.closed_bytes()
    }

    /// The memory for buffers and loaded indexes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.tail.memory() + self.progress.written_carry().len() + self.segments.memory()
    }

    /// The end of the newest damaged records before the start of the log, or 0.
    #[must_use]
    pub fn deleted_damage_end(&self) -> NextOffset {
        self.damage.deleted_end(self.start.offset())
    }

    /// Closes the active segment in memory. The next job closes it on the disk.
    pub(crate) fn close_active(&mut self, state: &LogState, now: Wall) {
        let end = self.tail.mark();
        assert!(
            end.position > 0,
            "an empty segment is not rolled: the next would have its name"
        );
        let next = self.new_active(end.offset.0, state, now);
        self.segments.roll(end, next, now);
        let place = self.segment_start(end.offset.0);
        self.tail.roll(place);
    }

    /// An empty segment. `state` is the state of the log before it.
    pub(crate) fn new_active(&self, base: i64, state: &LogState, now: Wall) -> Active<D> {
        let interval = self.config.index_interval_bytes;
        let builder = IndexBuilder::new(base, self.dir.seed(), interval);
        Active::new(base, builder, -1, now, SegmentStart::new(base, state))
    }

    /// The start of a segment.
    pub(crate) fn segment_start(&self, base: i64) -> Place {
        Place::segment_start(base, self.dir.seed())
    }

    /// Appends continue at `place`. Everything before is durable.
    pub(crate) fn start_at(&mut self, place: Place, carry: Bytes) {
        self.tail = Tail::new(place, carry.clone());
        self.progress = Progress::new(place, carry, self.progress.last_claim() + 1);
    }

    /// Opens the file of a segment for reading, with direct I/O if possible, because the page cache
    /// can be wrong after a failed sync.
    pub(crate) async fn source(&self, base: i64) -> Result<ForwardReader<D>, StorageError> {
        let path = self.dir.segment_file(base, names::LOG);
        match files::open_direct(self.dir.disk(), &path).await {
            Ok(file) => {
                let len = file.len().await.map_err(StorageError::io(&path))?;
                Ok(ForwardReader::new(Some(file), len, IoClass::Read))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(ForwardReader::new(None, 0, IoClass::Read))
            }
            Err(error) => Err(StorageError::io(&path)(error)),
        }
    }

    /// Describes the end of the log.
    pub(crate) fn marker(&self) -> CleanMarker {
        let active = self.segments.active();
        CleanMarker {
            end: self.tail.place(),
            first_timestamp: active.first_timestamp(),
            created: active.created().0,
            claims: self.progress.last_claim(),
            unstable: active.start().unstable,
        }
    }

    /// Calls `note` for each batch from the position `from` on that its tag proves: with the
    /// position, the header, and the batch's effect on the state unless its records are damaged.
    pub(crate) async fn each_proven_batch(
        &self,
        row: &SegmentRow,
        from: u32,
        mut note: impl FnMut(u32, &BatchHeader, Option<BatchMeta>),
    ) -> Result<(), StorageError> {
        let path = self.dir.segment_file(row.base, names::LOG);
        let mut source = self.source(row.base).await?;
        let span = self.intervals(row, &mut source).await;
        let mut start = 0;
        for (end, tag) in span.map_err(StorageError::io(&path))?.intervals {
            let mut at = std::mem::replace(&mut start, end);
            if end <= from {
                continue;
            }
            let mut bytes = match source.bytes(u64::from(at), (end - at) as usize).await {
                Err(error) if is_starved(&error) => return Err(StorageError::io(&path)(error)),
                read => read.unwrap_or_default(),
            };
            bytes.truncate(proven_len(&bytes, self.dir.seed(), tag));
            while let Ok(header) = BatchHeader::parse(&bytes) {
                let batch = bytes.split_to(header.total_size());
                if at >= from {
                    let is_valid = verify_crc(&batch).is_ok();
                    note(
                        at,
                        &header,
                        is_valid.then(|| batch_meta::of_batch(&header, &batch)),
                    );
                }
                at += batch.len() as u32;
            }
        }
        Ok(())
    }

    /// All intervals of a segment, which can be the active one.
    async fn intervals(&self, row: &SegmentRow, source: &mut ForwardReader<D>) -> io::Result<Span> {
        let all = |index: &SegmentIndex, tag| Ok(index.span(-1, usize::MAX, row.size, tag));
        let Some(segment) = self.segments.get(row.base) else {
            let builder = self.segments.active().builder();
            return all(builder.index(), Some(builder.mark().tag));
        };
        if let Some(index) = segment.index().get() {
            return all(index, None);
        }
        let index = match load_index(&self.dir, row.base, row.size, row.chain).await {
            Ok(Some(index)) if index.has_all_tags() => index,
            _ => {
                let (seed, interval) = (self.dir.seed(), self.config.index_interval_bytes);
                build_index(source, row, AbortSearch::default(), seed, interval).await?
            }
        };
        all(&index, None)
    }

    /// Writes the index files of a closed segment whose indexes are in memory.
    pub(crate) async fn write_index(&self, base: i64) -> Result<(), StorageError> {
        let Some(segment) = self.segments.get(base) else {
            return Ok(());
        };
        let Some(index) = segment.index().get() else {
            return Ok(());
        };
        write_index_files(&self.dir, base, segment.row().chain, index).await
    }

    /// It is unknown how segments were written before this start. Large ones were probably written
    /// with direct I/O.
    pub(crate) fn guess_io_mode(&self) {
        let active = self.segments.active().base();
        if self.tail.mark().position >= PIECE_BYTES_MAX {
            self.dir.assume_direct(self.end());
        } else {
            self.dir.assume_direct(NextOffset(active));
        }
    }

    /// Whether other logs on a full disk may wait until retention has deleted the segment that it has closed here.
    #[must_use]
    pub fn borrows_reserve(&self) -> bool {
        self.dir.grant().borrows()
    }

    /// Returns `None` if the snapshot is damaged or missing.
    pub(crate) async fn read_snapshot(
        &self,
        at: NextOffset,
    ) -> Result<Option<ProducerState>, StorageError> {
        let name = names::segment_file(at.0, names::SNAPSHOT);
        let bytes = match self.dir.read(&name).await {
            Err(error) if error.is_starved() => return Err(error),
            Err(_) => self.dir.read_around_bad_sectors(&name).await?,
            Ok(bytes) => bytes,
        };
        let bytes = bytes.unwrap_or_default();
        let restored = (self.dir).compute(bytes.len(), move || producer_snapshot::restore(&bytes));
        Ok(restored.await)
    }
}
