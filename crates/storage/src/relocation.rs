//! Moves a log to another log directory of the node.
//!
//! 1. Copy the closed segments while the log is in use. A start deletes such an unfinished copy.
//! 2. When the owner has closed the log, copy the rest and give the copy its real name. Now there are
//!    two equal logs. A start uses the one that the metadata names ([`crate::placement`]).
//! 3. When the metadata names the new directory, delete the old log. Only now can the log be opened
//!    again, so no record is ever written to a copy that a start would not choose.

use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, File, OpenOptions, SyncKind};

use crate::compaction::{CompactionError, Cursor};
use crate::config::LogIdentity;
use crate::dir::{remove_all, remove_dir};
use crate::error::StorageError;
use crate::leases::Lease;
use crate::logs::Logs;
use crate::source::Source;
use crate::state::{SegmentRow, StateFile};
use crate::{files, names};

const PIECE_BYTES: usize = 1 << 20;

pub struct Relocation<D> {
    logs: Logs<D>,
    identity: LogIdentity,
    to: usize,
    source: PathBuf,
    copy: PathBuf,
    /// The segments that are in the copy.
    copied: Vec<SegmentRow>,
    lease: Option<Lease>,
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
            copied: Vec::new(),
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
                Ok(()) => self.copied.push(row),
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
        self.copied.iter().map(|row| u64::from(row.size)).sum()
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
        self.forget_changed_segments().await?;
        let (disk, placement) = (&self.logs.disk, self.logs.placement());
        let parent = &placement.dirs()[self.to].path;
        let target = parent.join(self.identity.dir_name());
        self.copy_rest()
            .await
            .map_err(StorageError::io(&self.copy))?;
        disk.rename(&self.copy, &target)
            .await
            .map_err(StorageError::io(&target))?;
        self.copy = target;
        disk.sync_dir(parent)
            .await
            .map_err(StorageError::io(parent))?;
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
        remove_dir(
            &self.logs.disk,
            &self.source,
            &identity.dir_name(),
            identity.topic_id,
        )
        .await
    }

    /// Deletes the copy, before a successful [`Relocation::switch`]. The log stays where it was.
    pub async fn cancel(self) {
        if let Err(error) = remove_all(&self.logs.disk, &self.copy).await {
            tracing::warn!(event = "leftover_log", %error, "cannot delete the unfinished copy of a log");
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
        let (copied, missing) = state
            .segments
            .iter()
            .partition(|row| self.copied.contains(row));
        self.copied = copied;
        Ok(missing)
    }

    /// Checks each batch, because compaction or a truncation can change the file meanwhile.
    async fn copy_segment<F: Future<Output = ()>>(
        &self,
        row: &SegmentRow,
        pace: &impl Fn(usize) -> F,
    ) -> Result<(), CompactionError> {
        let (from, to) = self
            .open_both(&names::segment_file(row.base, names::LOG))
            .await?;
        let mut source = Source::<D>::new(Some(from), u64::from(row.size));
        let (mut cursor, mut position) = (Cursor::start(row, self.identity.seed()), 0);
        while let Some(piece) = cursor.read(&mut source, PIECE_BYTES).await? {
            let mut len = 0;
            cursor.each_batch(piece.clone(), |batch| len += batch.bytes().len())?;
            to.write_at(position, vec![piece.slice(..len)]).await?;
            position += len as u64;
            pace(len).await;
        }
        Ok(to.sync(SyncKind::All).await?)
    }

    async fn copy_rest(&self) -> io::Result<()> {
        for outdated in self.other_files(&self.copy).await? {
            files::remove(&self.logs.disk, &self.copy.join(outdated)).await?;
        }
        for name in self.other_files(&self.source).await? {
            let (from, to) = self.open_both(&name).await?;
            for position in (0..from.len().await?).step_by(PIECE_BYTES) {
                let piece = from.read_at(position, PIECE_BYTES).await?;
                to.write_at(position, vec![piece]).await?;
            }
            to.sync(SyncKind::All).await?;
        }
        self.logs.disk.sync_dir(&self.copy).await
    }

    /// The names in `dir`, except those of copied segments.
    async fn other_files(&self, dir: &Path) -> io::Result<Vec<String>> {
        let is_copied = |name: &str| match names::parse_segment_file(name) {
            Some((base, names::LOG)) => self.copied.iter().any(|row| row.base == base),
            _ => false,
        };
        let entries = self.logs.disk.list(dir).await?.into_iter();
        Ok(entries
            .map(|entry| entry.name)
            .filter(|name| !is_copied(name))
            .collect())
    }

    /// Opens a file of the log, and creates an empty one in the copy.
    async fn open_both(&self, name: &str) -> io::Result<(D::File, D::File)> {
        let disk = &self.logs.disk;
        let from = disk
            .open(&self.source.join(name), OpenOptions::READ)
            .await?;
        let to = disk
            .open(&self.copy.join(name), OpenOptions::CREATE)
            .await?;
        to.set_len(0).await?;
        Ok((from, to))
    }
}
