//! The file of a new segment during compaction.
//!
//! While the content of the first old segment does not change, nothing is written, because most
//! segments are clean. With the first change, or when a second segment is merged, the skipped part
//! is copied.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, File, IoClass, OpenOptions, SyncKind};
use flate2::Crc;

use crate::format::forward_reader::ForwardReader;
use crate::format::state::SegmentRow;
use crate::format::{files, names};
use crate::upkeep::compaction::{CompactionError, Pace};
use crate::write::directory::Directory;

/// How much to write before a sync. The syncs of producers wait behind it: 8 ms at 125 MB/s.
const SYNC_BYTES: u64 = 1 << 20;
/// With less free space, a new segment may take only a quarter of it. Clients can use the rest, and a log
/// that is mostly obsolete can still free a full disk.
const SPARE_BYTES: u64 = 64 << 20;

pub(crate) struct Output<D: Disk> {
    dir: Arc<Directory<D>>,
    base: i64,
    /// Created with the first write.
    file: Option<D::File>,
    /// The size of the new content so far.
    size: u64,
    /// What the free space allows.
    size_max: u64,
    /// Of the skipped bytes. The pass has checked them, but their copy is read again.
    skipped: Crc,
    unsynced: u64,
    written: u64,
}

impl<D: Disk> Output<D> {
    pub(crate) fn new(dir: &Arc<Directory<D>>, base: i64) -> Output<D> {
        Output {
            dir: dir.clone(),
            base,
            file: None,
            size: 0,
            size_max: u64::MAX,
            skipped: Crc::new(),
            unsynced: 0,
            written: 0,
        }
    }

    /// Skips bytes that are also next in the first old segment. Returns false if they must be
    /// written now.
    pub(crate) fn skip(&mut self, bytes: &[Bytes]) -> bool {
        if self.file.is_none() {
            self.size += bytes.iter().map(Bytes::len).sum::<usize>() as u64;
            bytes.iter().for_each(|it| self.skipped.update(it));
        }
        self.file.is_none()
    }

    /// The number of written bytes.
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    fn path(&self) -> PathBuf {
        self.dir.file(&names::unfinished(self.base))
    }

    /// Creates the file, with the skipped bytes of the old segment.
    pub(crate) async fn begin(
        &mut self,
        piece_bytes: usize,
        pace: &impl Pace,
    ) -> Result<(), CompactionError> {
        if self.file.is_some() {
            return Ok(());
        }
        let disk = self.dir.disk().clone();
        // An earlier pass may have left a file, and may still write to it. So create a new one.
        files::remove(&disk, &self.path()).await?;
        self.check_space().await?;
        let file = disk.open(&self.path(), OpenOptions::CREATE_NEW).await?;
        self.file = Some(file.for_class(IoClass::Background));
        let end = std::mem::take(&mut self.size);
        let path = self.dir.segment_file(self.base, names::LOG);
        let mut source = match end {
            0 => ForwardReader::<D>::new(None, 0, IoClass::Background),
            _ => ForwardReader::new(
                Some(disk.open(&path, OpenOptions::READ).await?),
                end,
                IoClass::Background,
            ),
        };
        let mut copied = Crc::new();
        while self.size < end {
            let bytes = source.bytes(self.size, piece_bytes).await?;
            if bytes.is_empty() {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            copied.update(&bytes);
            self.write(vec![bytes], pace).await?;
        }
        if copied.sum() != self.skipped.sum() {
            return Err(io::Error::other("two reads of a segment gave different bytes").into());
        }
        Ok(())
    }

    async fn check_space(&mut self) -> io::Result<()> {
        self.size_max = match self.dir.disk().free_bytes(self.dir.path()).await? {
            free @ ..SPARE_BYTES => free / 4,
            _ => u64::MAX,
        };
        Ok(())
    }

    /// Gives the space of an unfinished file back.
    pub(crate) async fn discard(self) {
        if self.file.is_some() {
            // Otherwise the next start removes it.
            let _ = files::remove(self.dir.disk(), &self.path()).await;
        }
    }

    pub(crate) async fn write(
        &mut self,
        bytes: Vec<Bytes>,
        pace: &impl Pace,
    ) -> Result<(), CompactionError> {
        let len = bytes.iter().map(Bytes::len).sum::<usize>();
        if len == 0 {
            return Ok(());
        }
        if self.size + len as u64 > self.size_max {
            return Err(io::Error::from(io::ErrorKind::StorageFull).into());
        }
        if !pace.allow(len).await {
            return Err(CompactionError::Stopped);
        }
        let file = self
            .file
            .as_ref()
            .expect("`begin` is called before the first write");
        file.write_at(self.size, bytes).await?;
        self.size += len as u64;
        self.written += len as u64;
        self.unsynced += len as u64;
        if self.unsynced >= SYNC_BYTES {
            file.sync(SyncKind::Data).await?;
            self.unsynced = 0;
            self.check_space().await?;
        }
        Ok(())
    }

    /// Syncs the file and gives it the name for `row`.
    pub(crate) async fn finish(&self, row: &SegmentRow) -> Result<Finished<D>, CompactionError> {
        let Some(file) = &self.file else {
            return Ok(Finished::Unchanged);
        };
        if row.size == 0 {
            files::remove(self.dir.disk(), &self.path()).await?;
            return Ok(Finished::Empty);
        }
        assert_eq!(
            self.size,
            u64::from(row.size),
            "all that is kept is written"
        );
        file.sync(SyncKind::All).await?;
        let to = self.dir.file(&names::of_compacted(row));
        self.dir.disk().rename(&self.path(), &to).await?;
        Ok(Finished::Written(file.clone()))
    }
}

/// The result.
pub(crate) enum Finished<D: Disk> {
    /// The old segment can stay.
    Unchanged,
    /// No records are left.
    Empty,
    Written(D::File),
}
