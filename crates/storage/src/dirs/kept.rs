//! Keeps committed records that a follower must cut off, because its leader has committed others at their offsets.
//!
//! They are copied into a directory beside the log, as segments. Ottla never reads or deletes it. The node raises an
//! alarm while there is one.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, File, IoClass, Mutex, OpenMode, OpenOptions, SyncKind, Wall};
use tokio::sync::Notify;
use types::{NextOffset, sometimes};

use crate::dirs::dir::remove_all;
use crate::dirs::logs::Logs;
use crate::error::StorageError;
use crate::format::state::SegmentRow;
use crate::format::{files, names};
use crate::log::Log;

const PIECE_BYTES: usize = 1 << 20;

/// The directories with kept records.
#[derive(Default)]
pub struct Kept {
    dirs: Mutex<BTreeSet<PathBuf>>,
    has_grown: Notify,
}

impl Kept {
    /// Whether this log directory has one.
    #[must_use]
    pub fn are_in(&self, log_dir: &Path) -> bool {
        self.dirs
            .lock()
            .iter()
            .any(|it| it.parent() == Some(log_dir))
    }

    /// Waits until there is such a directory.
    pub async fn is_not_empty(&self) {
        while self.dirs.lock().is_empty() {
            self.has_grown.notified().await;
        }
    }
}

impl<D: Disk> Logs<D> {
    /// Finds the directories of earlier processes, and forgets those that an operator has removed.
    pub async fn look_for_kept(&self) {
        for dir in self.placement().online() {
            let known = self.kept.dirs.lock().clone();
            let Ok(entries) = self.disk.list(&dir.path).await else {
                continue;
            };
            let found = entries
                .iter()
                .filter(|it| it.name.ends_with(names::KEPT_SUFFIX));
            let mut dirs = self.kept.dirs.lock();
            dirs.retain(|it| it.parent() != Some(&dir.path) || !known.contains(it));
            dirs.extend(found.map(|it| dir.path.join(&it.name)));
        }
    }

    /// Durably copies the batches with records from `from` on. Returns the log, and the directory of the copy.
    ///
    /// # Errors
    /// The disk fails. Open the log again: it is unchanged.
    pub async fn keep_from(
        &self,
        log: Log<D>,
        from: NextOffset,
        now: Wall,
    ) -> Result<(Log<D>, PathBuf), StorageError> {
        sometimes!(Rare: "a follower keeps committed records that its leader lacks");
        let dir = log.contents().dir.clone();
        let _turn = dir.turn().await;
        let log = log.match_files(now).await?;
        let (identity, end) = (dir.identity(), log.contents().tail.mark());
        // The checksum tells apart different records at the same offsets.
        let range = format!(".{}-{}.{:08x}", from.0, end.offset.0, end.chain);
        let named = |suffix| {
            let suffix = format!("{range}{suffix}");
            (dir.path()).with_file_name(names::renamed(
                &identity.dir_name(),
                identity.topic_id,
                &suffix,
            ))
        };
        let (draft, kept) = (named(names::DELETE_SUFFIX), named(names::KEPT_SUFFIX));
        // A crash can have come between an earlier copy and its truncation.
        if self.disk.list(&kept).await.is_err() {
            if let Err(error) = self.copy_batches(&log, from, &draft).await {
                // On a full disk, the draft would take the space of all other logs.
                let _ = remove_all(&self.disk, &draft).await;
                return Err(error);
            }
            (self.disk.rename(&draft, &kept).await).map_err(StorageError::io(&kept))?;
        }
        dir.sync_parent().await?;
        self.kept.dirs.lock().insert(kept.clone());
        self.kept.has_grown.notify_one();
        Ok((log, kept))
    }

    async fn copy_batches(
        &self,
        log: &Log<D>,
        from: NextOffset,
        to: &Path,
    ) -> Result<(), StorageError> {
        (self.disk.create_dir_all(to).await).map_err(StorageError::io(to))?;
        let active = log
            .contents()
            .segments
            .active()
            .row(log.contents().tail.mark());
        let closed = log.contents().segments.closed().iter().map(|it| *it.row());
        let rows: Vec<SegmentRow> = closed.chain([active]).collect();
        for row in rows.iter().filter(|it| it.next > from.0 && it.size > 0) {
            let (mut position, mut base) = (0, row.base);
            if row.base < from.0 {
                let walked = log.contents().each_proven_batch(row, 0, |at, header, _| {
                    if header.next_offset() <= from {
                        (position, base) =
                            (at + header.total_size() as u32, header.next_offset().0);
                    }
                });
                walked.await?;
            }
            let source = log.contents().dir.segment_file(row.base, names::LOG);
            let target = to.join(names::segment_file(base, names::LOG));
            let copied = self.copy_range(&source, position.into()..row.size.into(), &target);
            copied.await.map_err(StorageError::io(&target))?;
        }
        self.disk.sync_dir(to).await.map_err(StorageError::io(to))
    }

    async fn copy_range(
        &self,
        from: &Path,
        range: std::ops::Range<u64>,
        to: &Path,
    ) -> io::Result<()> {
        let source = files::open_direct(&self.disk, from)
            .await?
            .for_class(IoClass::Background);
        let target = self
            .disk
            .open(to, OpenOptions::CREATE)
            .await?
            .for_class(IoClass::Background);
        let first = range.start - range.start % OpenMode::ALIGNMENT as u64;
        for at in (first..range.end).step_by(PIECE_BYTES) {
            let len = PIECE_BYTES.min((range.end - at) as usize);
            let piece = source
                .read_at(at, len.next_multiple_of(OpenMode::ALIGNMENT))
                .await?;
            if piece.len() < len {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let start = at.max(range.start);
            let piece = piece.slice((start - at) as usize..len);
            target.write_at(start - range.start, vec![piece]).await?;
        }
        target.sync(SyncKind::All).await
    }
}
