//! The [`SegmentSource`] for a segment in the directory of its log.
//!
//! The first reader opens the file and loads the indexes, and later readers share both. A name can
//! pass to another segment at any time, so each open is followed by a check that it has not.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, File, IoClass, Mutex, OpenMode, OpenOptions};
use types::NextOffset;

use crate::error::{ReadError, is_starved};
use crate::format::forward_reader::ForwardReader;
use crate::format::index::SegmentIndex;
use crate::format::state::SegmentRow;
use crate::format::{bad_sectors, names};
use crate::segment::aborts::{AbortSearch, confirm_aborts};
use crate::segment::closed_segments::{build_index, load_index};
use crate::segment::read_history::ReadHistory;
use crate::segment::source::{Layout, SegmentSource, SourceError};
use crate::segment::{FileCell, IndexCell, Replaced};
use crate::write::directory::Directory;

/// The files of one segment. Read-ahead serves only this source, and uses the public fields.
#[derive(Clone)]
pub(crate) struct LocalSource<D: Disk> {
    pub(crate) layout: Layout,
    pub(crate) dir: Arc<Directory<D>>,
    pub(crate) file: FileCell<D>,
    pub(crate) mode: OpenMode,
    /// Later records went through the page cache.
    pub(crate) direct_end: NextOffset,
    /// The size of the whole segment.
    pub(crate) total: u32,
    pub(crate) replaced: Replaced,
    /// The indexes, which the first read loads. For the active segment, only the needed part.
    pub(crate) index: IndexCell,
    /// The earlier segments that are needed to rebuild the index.
    pub(crate) before: Box<[SegmentRow]>,
}

impl<D: Disk> SegmentSource for LocalSource<D> {
    /// The indexes of a closed segment are rebuilt if their files are missing or damaged.
    async fn index(&self) -> Result<Arc<SegmentIndex>, SourceError> {
        if let Some(index) = self.index.get() {
            return Ok(Arc::clone(index));
        }
        let SegmentRow {
            base, size, chain, ..
        } = self.layout.row;
        let loaded = load_index(&self.dir, base, size, chain).await;
        let index = match loaded {
            Ok(Some(index)) if index.has_all_tags() => index,
            Err(error) if is_starved(&error) => return Err(SourceError::Starved),
            // The index is missing, damaged or unreadable, so rebuild it.
            _ => Box::pin(self.rebuild_index()).await?,
        };
        self.check_not_replaced()?;
        Ok(Arc::clone(self.index.get_or_init(|| Arc::new(index))))
    }

    async fn read_range<T: Send + 'static>(
        &self,
        range: Range<u32>,
        check: impl FnOnce(Bytes) -> Result<T, ReadError> + Clone + Send + 'static,
    ) -> Result<Result<T, ReadError>, SourceError> {
        let file = self.open().await?;
        match self.read_then(&file, &range, check.clone()).await {
            Ok(Err(_)) | Err(SourceError::Io(_)) => {
                Box::pin(self.read_again(file, range, check)).await
            }
            read => read,
        }
    }

    fn layout(&self) -> &Layout {
        &self.layout
    }

    fn loaded_index(&self) -> Option<&Arc<SegmentIndex>> {
        self.index.get()
    }

    fn history(&self) -> &Mutex<ReadHistory> {
        &self.file.history
    }

    /// A truncation changes even files that are already open.
    fn is_outdated(&self) -> bool {
        self.dir.is_outdated()
    }
}

impl<D: Disk> LocalSource<D> {
    /// Uses `index` instead of the indexes that the readers of the segment share. An empty cell is
    /// filled from the files, and its content goes with this source.
    pub(crate) fn set_own_index(&mut self, index: IndexCell) {
        self.index = index;
    }

    /// The open file. Without a spare descriptor, one in the other mode will do.
    pub(crate) fn handle(&self) -> Option<&D::File> {
        let other = || {
            self.file
                .handles()
                .next()
                .filter(|_| !self.may_keep_a_file())
        };
        self.file.handle(self.mode).get().or_else(other)
    }

    fn may_keep_a_file(&self) -> bool {
        (self.dir.budget()).may_keep_reader(self.dir.disk().open_files() + 1)
    }

    pub(crate) fn lacks_descriptor(&self) -> bool {
        (self.handle().is_none() || self.index.get().is_none()) && !self.may_keep_a_file()
    }

    fn io(&self, error: &io::Error) -> SourceError {
        match error.kind() {
            _ if is_starved(error) => SourceError::Starved,
            io::ErrorKind::NotFound if self.replaced.get().is_some() => SourceError::Gone,
            kind => SourceError::Io(kind),
        }
    }

    /// Checks that the opened files still belong to this segment.
    fn check_not_replaced(&self) -> Result<(), SourceError> {
        match self.replaced.get() {
            Some(()) => Err(SourceError::Replaced),
            None => Ok(()),
        }
    }

    async fn open(&self) -> Result<D::File, SourceError> {
        if let Some(file) = self.handle() {
            return Ok(file.clone());
        }
        let path = self.dir.segment_file(self.layout.row.base, names::LOG);
        let disk = self.dir.disk();
        let file = match disk.open(&path, OpenOptions::READ.mode(self.mode)).await {
            // Some file systems do not support direct I/O.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                disk.open(&path, OpenOptions::READ).await
            }
            opened => opened,
        };
        let file = file.map_err(|error| self.io(&error))?;
        self.check_not_replaced()?;
        if !self.dir.budget().may_keep_reader(disk.open_files()) {
            return Ok(file);
        }
        // Another read may have opened it first. Both handles can be used.
        Ok(self.file.handle(self.mode).get_or_init(|| file).clone())
    }

    async fn rebuild_index(&self) -> Result<SegmentIndex, SourceError> {
        let open = AbortSearch::at_start(&self.dir, &self.before, &self.layout.row).await;
        let open = open.map_err(|error| self.io(&error))?;
        let file = self.open().await?;
        self.check_not_replaced()?;
        tracing::warn!(event = "index_damaged",
            dir = %self.dir.path().display(),
            segment = self.layout.row.base, "an index cannot be used, so its whole segment is read");
        let mut source =
            ForwardReader::<D>::new(Some(file), u64::from(self.layout.row.size), IoClass::Read);
        let built = build_index(
            &mut source,
            &self.layout.row,
            open,
            self.layout.seed,
            self.layout.interval,
        )
        .await;
        let mut index = built.map_err(|error| self.io(&error))?;
        let is_confirmed =
            (confirm_aborts(&self.dir, &self.layout.row, &mut index).await).unwrap_or(false);
        // Otherwise the old files may be worth more.
        if is_confirmed && index.has_all_tags() {
            *self.file.rebuilt_index.lock() = Some(Box::new(index.clone()));
        }
        Ok(index)
    }

    /// Reads whole blocks, and returns what `check` makes of the bytes in `range`.
    async fn read_then<T: Send + 'static>(
        &self,
        file: &D::File,
        range: &Range<u32>,
        check: impl FnOnce(Bytes) -> T + Send + 'static,
    ) -> Result<T, SourceError> {
        let (start, len, cut) = blocks_of(range);
        let (deferred, file) = (self.dir.deferred(), file.for_class(IoClass::Read));
        let check = move |bytes| check(cut(bytes));
        let read = deferred.read_then(&file, self.layout.row.base, start, len, check);
        read.await.map_err(|error| self.io(&error))
    }

    /// After a failed read or check. It uses direct I/O, because the page cache can have an older version of the
    /// file, and can fail for the neighbours of a bad sector, too.
    async fn read_again<T>(
        &self,
        file: D::File,
        range: Range<u32>,
        check: impl FnOnce(Bytes) -> Result<T, ReadError>,
    ) -> Result<Result<T, ReadError>, SourceError> {
        let (disk, base) = (self.dir.disk(), self.layout.row.base);
        let path = self.dir.segment_file(base, names::LOG);
        let opened = disk
            .open(&path, OpenOptions::READ.mode(OpenMode::Direct))
            .await;
        self.check_not_replaced()?;
        let file = match opened {
            Err(error) if is_starved(&error) => return Err(SourceError::Starved),
            opened => opened.unwrap_or(file).for_class(IoClass::Read),
        };
        let (start, len, cut) = blocks_of(&range);
        let read =
            |at: u64, len| (self.dir.deferred()).read_then(&file, base, at as u32, len, |it| it);
        let read = bad_sectors::read_around(disk, &path, (start.into(), len), read).await;
        let read = read.map_err(|error| self.io(&error))?;
        let mut checked = check(cut(read.bytes));
        if let (Err(ReadError::Faulty { reason, .. }), true) = (&mut checked, read.has_bad_blocks) {
            *reason = "the disk cannot read a sector there";
        }
        Ok(checked)
    }
}

/// The start and the length of the whole blocks around `range`, and a function that cuts `range` out of them.
fn blocks_of(range: &Range<u32>) -> (u32, usize, impl FnOnce(Bytes) -> Bytes + Send + use<>) {
    let block = OpenMode::ALIGNMENT as u32;
    let start = range.start - range.start % block;
    let (skip, end) = (
        (range.start - start) as usize,
        range.end.saturating_sub(start) as usize,
    );
    let cut = move |bytes: Bytes| {
        let end = end.min(bytes.len());
        bytes.slice(skip.min(end)..end)
    };
    (start, end.next_multiple_of(block as usize), cut)
}
