//! Moves a log to another log directory of the node.
//!
//! 1. Copy the closed segments and their indexes while the log is in use. A start deletes such an unfinished copy.
//! 2. When the owner has closed the log, copy the rest and give the copy its real name. Now there are
//!    two equal logs. A start uses the one that the metadata names ([`crate::dirs::placement`]).
//! 3. When the metadata names the new directory, delete the old log. Only now can the log be opened
//!    again, so no record is ever written to a copy that a start would not choose.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use env::{Disk, File, IoClass, OpenMode, OpenOptions, SyncKind};
use futures_util::future::{join, join_all};
use types::knob;

use crate::dirs::dir::{mark_deleted, remove_all};
use crate::dirs::logs::Logs;
use crate::dirs::placement::DataDir;
use crate::error::StorageError;
use crate::format::forward_reader::ForwardReader;
use crate::format::identity::LogIdentity;
use crate::format::state::{SegmentRow, StateFile};
use crate::format::{files, names};
use crate::segment::closed_segments::load_index;
use crate::upkeep::compaction::{CompactionError, Cursor};
use crate::write::directory::Directory;
use crate::write::job::write_side_file;
use crate::write::leases::Lease;

/// So much is written before a sync. The syncs of producers wait behind it: 17 ms at 125 MB/s.
const PIECE_BYTES: usize = 2 << 20;
/// So many files are copied at a time while the log is closed.
const FILES_AT_ONCE: usize = 12;

pub struct Relocation<D> {
    logs: Logs<D>,
    identity: LogIdentity,
    to: usize,
    source: PathBuf,
    copy: PathBuf,
    /// The segments that are in the copy, by their base offsets.
    copied: BTreeMap<i64, Copied>,
    lease: Option<Lease>,
}

struct Copied {
    row: SegmentRow,
    /// The suffixes of the index files that came along.
    indexes: Vec<&'static str>,
}

impl<D: Disk> Logs<D> {
    /// Starts to move a log to the directory with the index `to`.
    ///
    /// # Errors
    /// One of the two disks fails.
    pub async fn relocate(
        &self,
        identity: LogIdentity,
        to: usize,
    ) -> Result<Relocation<D>, StorageError> {
        let (placement, name) = (self.placement(), identity.dir_name());
        let source = placement.path_for(identity.topic_partition())?.join(&name);
        check_target(&placement.dirs()[to])?;
        self.check_mounted(&placement.dirs()[to].path).await?;
        let unfinished = names::renamed(&name, identity.topic_id, names::MOVE_SUFFIX);
        let copy = placement.dirs()[to].path.join(unfinished);
        self.disk
            .create_dir_all(&copy)
            .await
            .map_err(StorageError::io(&copy))?;
        Ok(Relocation {
            logs: self.clone(),
            identity,
            to,
            source,
            copy,
            copied: BTreeMap::new(),
            lease: None,
        })
    }
}

impl<D: Disk> Relocation<D> {
    /// Step 1. A further call copies the segments that were closed meanwhile. After each piece it waits
    /// for `pace`, which gets the size of the piece.
    ///
    /// # Errors
    /// A disk fails or is full. Call [`Relocation::cancel`].
    pub async fn copy_closed_segments<F: Future<Output = ()>>(
        &mut self,
        pace: impl Fn(usize) -> F,
    ) -> Result<(), StorageError> {
        for row in self.forget_changed_segments().await? {
            match self.copy_segment(&row, &pace).await {
                Ok(indexes) => drop(self.copied.insert(row.base, Copied { row, indexes })),
                Err(CompactionError::Disk(error)) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(StorageError::io(&self.copy)(error));
                }
                // The segment has changed meanwhile, or is damaged. Step 2 copies it as it is.
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// The size of the segments that step 1 has copied.
    #[must_use]
    pub fn copied_bytes(&self) -> u64 {
        self.copied.values().map(|it| u64::from(it.row.size)).sum()
    }

    /// Waits until the owner has closed the log, and keeps it closed.
    ///
    /// # Errors
    /// A newer topic has the name, and would keep its log open for ever.
    pub async fn lock(&mut self) -> Result<(), StorageError> {
        self.logs.check_owner(&self.identity)?;
        self.lease = Some(self.logs.leases.take(self.identity.dir_name()).await);
        Ok(())
    }

    /// Step 2. Afterwards the placement names the new directory.
    ///
    /// # Errors
    /// A disk fails or is full, or the log was deleted. Call [`Relocation::cancel`].
    ///
    /// # Panics
    /// Without [`Relocation::lock`].
    pub async fn switch(&mut self) -> Result<(), StorageError> {
        assert!(self.lease.is_some(), "the log is closed");
        let journal = self
            .logs
            .journal_of(self.source.parent().expect("a log has a parent"));
        let settled = journal.settle(self.identity.topic_partition()).await;
        settled.map_err(|it| it.at(&self.source))?;
        if !(journal.old_entries(&self.logs.disk, &self.source).await?).is_empty() {
            let reason = "has records only in the journal, so it must open before it can move";
            return Err(StorageError::damaged(&self.source, reason));
        }
        journal.check_not_held(&self.source)?;
        self.forget_changed_segments().await?;
        let (disk, placement) = (&self.logs.disk, self.logs.placement());
        let parent = &placement.dirs()[self.to].path;
        let target = parent.join(self.identity.dir_name());
        self.copy_rest()
            .await
            .map_err(StorageError::io(&self.copy))?;
        check_target(&placement.dirs()[self.to])?;
        disk.rename(&self.copy, &target)
            .await
            .map_err(StorageError::io(&target))?;
        self.copy = target;
        disk.sync_dir(parent)
            .await
            .map_err(StorageError::io(parent))?;
        self.logs.check_mounted(parent).await?;
        placement.set(self.identity.topic_partition(), self.to, true);
        Ok(())
    }

    /// Step 3.
    ///
    /// # Errors
    /// The old log could not be deleted. The log has moved anyway.
    pub async fn finish(self) -> Result<(), StorageError> {
        let (identity, placement) = (&self.identity, self.logs.placement());
        placement.set(identity.topic_partition(), self.to, false);
        // If the new directory has just failed, the old log is the only one.
        placement.path_for(identity.topic_partition())?;
        let (disk, name) = (&self.logs.disk, identity.dir_name());
        let old = mark_deleted(disk, &self.source, &name, identity.topic_id).await?;
        drop(self.lease);
        remove_all(disk, &old).await
    }

    /// Deletes the copy, before a successful [`Relocation::switch`]. The log stays where it was.
    pub async fn cancel(self) {
        if let Err(error) = remove_all(&self.logs.disk, &self.copy).await {
            tracing::warn!(event = "leftover_log",
                %error, "cannot delete the unfinished copy of a log");
        }
    }

    /// Compares the copied segments with `log-state`. Returns the closed segments that are missing.
    async fn forget_changed_segments(&mut self) -> Result<Vec<SegmentRow>, StorageError> {
        let path = self.source.join(names::STATE);
        let bytes = files::read_whole(&self.logs.disk, &path).await;
        let state = bytes
            .map_err(StorageError::io(&path))?
            .and_then(|bytes| StateFile::decode(&bytes).ok());
        let Some(state) = state.filter(|state| state.identity.topic_id == self.identity.topic_id)
        else {
            return Err(StorageError::damaged(
                &path,
                "the log is deleted or damaged",
            ));
        };
        let (mut before, mut missing) = (std::mem::take(&mut self.copied), Vec::new());
        for row in state.segments {
            match before.remove(&row.base).filter(|it| it.row == row) {
                Some(copied) => drop(self.copied.insert(row.base, copied)),
                None => missing.push(row),
            }
        }
        Ok(missing)
    }

    /// Checks each batch, because compaction or a truncation can change the file meanwhile. Returns the
    /// suffixes of the copied index files.
    async fn copy_segment<F: Future<Output = ()>>(
        &self,
        row: &SegmentRow,
        pace: &impl Fn(usize) -> F,
    ) -> Result<Vec<&'static str>, CompactionError> {
        let name = names::segment_file(row.base, names::LOG);
        let from = self
            .logs
            .disk
            .open(&self.source.join(&name), OpenOptions::READ)
            .await?;
        let mut to = self.create(&name).await?;
        let mut source =
            ForwardReader::<D>::new(Some(from), u64::from(row.size), IoClass::Background)
                .reading_ahead();
        let mut cursor = Cursor::start(row, self.identity.seed());
        while let Some(piece) = cursor
            .read(
                &mut source,
                knob!("bytes of a moved piece": PIECE_BYTES, 4_096..=16_384),
            )
            .await?
        {
            let mut len = 0;
            cursor.each_batch(piece.clone(), |batch| len += batch.bytes().len())?;
            to.append(piece.slice(..len)).await?;
            pace(len).await;
        }
        let (synced, indexes) = join(to.finish(), self.copy_index(row)).await;
        Ok(synced.and(indexes)?)
    }

    /// Copies nothing unless the index is intact, and belongs to these batches.
    async fn copy_index(&self, row: &SegmentRow) -> io::Result<Vec<&'static str>> {
        let (disk, _turn) = (&self.logs.disk, self.logs.budget.turn().await);
        let dir = Directory::new(disk.clone(), self.source.clone(), self.identity.clone());
        let index = match load_index(&dir, row.base, row.size, row.chain).await {
            Ok(Some(index)) if index.has_all_tags() => index,
            _ => return Ok(Vec::new()),
        };
        let mut writes = Vec::new();
        for (suffix, bytes) in index.files(dir.index_seed(row.chain)) {
            let path = self.copy.join(names::segment_file(row.base, suffix));
            writes.push(async move { write_side_file(disk, &path, bytes).await.map(|()| suffix) });
        }
        join_all(writes).await.into_iter().collect()
    }

    async fn copy_rest(&self) -> io::Result<()> {
        for outdated in self.other_files(&self.copy).await? {
            files::remove(&self.logs.disk, &self.copy.join(outdated)).await?;
        }
        for names in self
            .other_files(&self.source)
            .await?
            .chunks(knob!("files moved at once": FILES_AT_ONCE))
        {
            // All must end before an error lets the copy be deleted.
            let copies = join_all(names.iter().map(|name| self.copy_file(name))).await;
            copies.into_iter().collect::<io::Result<()>>()?;
        }
        self.logs.disk.sync_dir(&self.copy).await
    }

    async fn copy_file(&self, name: &str) -> io::Result<()> {
        let _turn = self.logs.budget.turn().await;
        let (disk, path) = (&self.logs.disk, self.source.join(name));
        // Nothing checks these bytes, and the page cache can have an old copy of a direct write.
        let from = match name.ends_with(names::LOG) {
            true => files::open_direct(disk, &path).await?,
            false => disk.open(&path, OpenOptions::READ).await?,
        };
        let from = from.for_class(IoClass::Background);
        let mut to = self.create(name).await?;
        let len = from.len().await?;
        for position in (0..len).step_by(PIECE_BYTES) {
            let rest = ((len - position) as usize).next_multiple_of(OpenMode::ALIGNMENT);
            to.append(from.read_at(position, PIECE_BYTES.min(rest)).await?)
                .await?;
        }
        to.finish().await
    }

    /// The names in `dir`, except those of copied files.
    async fn other_files(&self, dir: &Path) -> io::Result<Vec<String>> {
        let is_copied = |name: &str| {
            names::parse_segment_file(name).is_some_and(|(base, suffix)| {
                let copied = self.copied.get(&base);
                copied.is_some_and(|it| suffix == names::LOG || it.indexes.contains(&suffix))
            })
        };
        let entries = self.logs.disk.list(dir).await?.into_iter();
        Ok(entries
            .map(|entry| entry.name)
            .filter(|name| !is_copied(name))
            .collect())
    }

    /// Creates an empty file in the copy.
    async fn create(&self, name: &str) -> io::Result<NewFile<D>> {
        let path = self.copy.join(name);
        let file = self.logs.disk.open(&path, OpenOptions::CREATE).await?;
        let file = file.for_class(IoClass::Replicate);
        file.set_len(0).await?;
        Ok(NewFile { file, len: 0 })
    }
}

/// A directory that has failed stays offline until a restart, even if its disk works again.
fn check_target(dir: &DataDir) -> Result<(), StorageError> {
    match dir.is_online() {
        true => Ok(()),
        false => Err(dir.offline_error()),
    }
}

/// A file of the copy. Only its last piece waits for the disk.
struct NewFile<D: Disk> {
    file: D::File,
    len: u64,
}

impl<D: Disk> NewFile<D> {
    async fn append(&mut self, piece: Bytes) -> io::Result<()> {
        let position = self.len;
        if position > 0 {
            self.file.sync(SyncKind::Data).await?;
        }
        self.len += piece.len() as u64;
        self.file.write_at(position, vec![piece]).await
    }

    async fn finish(self) -> io::Result<()> {
        self.file.sync(SyncKind::All).await
    }
}
