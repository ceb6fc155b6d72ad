//! The directory of a log, with the log's identity.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};

use bytes::Bytes;
use env::{Disk, IoClass};
use tokio::sync::SemaphorePermit;
use types::NextOffset;

use crate::error::StorageError;
use crate::format::identity::LogIdentity;
use crate::format::{bad_sectors, files, index, names};
use crate::write::deferred::Deferred;
use crate::write::failure::Failure;
use crate::write::file_budget::FileBudget;
use crate::write::journal::{Journal, User};
use crate::write::leases::Lease;
use crate::write::space::{Grant, Pressure};

/// Encoding or decoding a file of this size takes about a millisecond.
const LARGE_FILE_BYTES: usize = 256 << 10;

/// Used by the log and its running jobs. Reads have their own.
pub(crate) struct Directory<D: Disk> {
    disk: D,
    path: PathBuf,
    identity: LogIdentity,
    seed: u32,
    /// The right to use the directory. While anybody can write here, no other log gets it.
    _lease: Option<Lease>,
    budget: Arc<FileBudget>,
    grant: Grant,
    /// `None` for the metadata log, and for reads.
    journal: Option<Arc<Journal>>,
    deferred: Arc<Deferred<D>>,
    /// The offset after the last batch that was, or may have been, written with direct I/O.
    direct_upto: AtomicI64,
    /// What fetches have got from files since the last append, without reads that jump.
    bytes_read: AtomicUsize,
    is_outdated: AtomicBool,
    catches_up: AtomicBool,
}

impl<D: Disk> Directory<D> {
    pub(crate) fn new(disk: D, path: PathBuf, identity: LogIdentity) -> Directory<D> {
        let seed = identity.seed();
        let parent = path.parent().filter(|_| !identity.is_metadata());
        let journal = parent.map(|parent| Journal::new(parent, User::Repair));
        Directory {
            disk,
            path,
            identity,
            seed,
            _lease: None,
            budget: FileBudget::new(usize::MAX),
            grant: Grant::default(),
            journal,
            deferred: Deferred::new(),
            direct_upto: AtomicI64::new(0),
            bytes_read: AtomicUsize::new(0),
            is_outdated: AtomicBool::new(false),
            catches_up: AtomicBool::new(false),
        }
    }

    pub(crate) fn set_catches_up(&self, catches_up: bool) {
        self.catches_up.store(catches_up, Ordering::Relaxed);
    }

    /// The class in which the log writes and syncs its records.
    pub(crate) fn write_class(&self) -> IoClass {
        match self.catches_up.load(Ordering::Relaxed) {
            true => IoClass::Replicate,
            false => IoClass::Commit,
        }
    }

    /// Adds the right to use the directory, and what the logs of the node share.
    pub(crate) fn owned(
        self,
        lease: Lease,
        budget: Arc<FileBudget>,
        grant: Grant,
        journal: Option<Arc<Journal>>,
    ) -> Directory<D> {
        Directory {
            _lease: Some(lease),
            budget,
            grant,
            journal,
            ..self
        }
    }

    /// For reads. They do not change anything and can take long, so they do not keep the directory.
    pub(crate) fn for_reads(&self) -> Directory<D> {
        let (disk, path) = (self.disk.clone(), self.path.clone());
        Directory {
            budget: self.budget.clone(),
            journal: None,
            deferred: self.deferred.clone(),
            ..Directory::new(disk, path, self.identity.clone())
        }
    }

    /// A truncation begins. Even files that are already open can get other content.
    pub(crate) fn outdate(&self) {
        self.is_outdated.store(true, Ordering::SeqCst);
    }

    /// Whether a reader must discard its result. It asks after it has read.
    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::SeqCst)
    }

    /// Waits until this job may open files. The permit ends when it is dropped.
    pub(crate) async fn turn(&self) -> SemaphorePermit<'_> {
        self.budget.turn().await
    }

    pub(crate) fn budget(&self) -> &FileBudget {
        &self.budget
    }

    pub(crate) fn grant(&self) -> &Grant {
        &self.grant
    }

    /// Whether the log may create a file that stays, and that it can do without.
    pub(crate) fn has_room_for_files(&self) -> bool {
        self.grant.pressure().allows_new_files()
    }

    /// Whether to leave out `log-start`, because it would take an inode of the reserve for good. `log-state` has the
    /// start, too, and the next start of the log after the shortage gets its copy.
    pub(crate) async fn omits_start_copy(&self) -> bool {
        self.grant.pressure() == Pressure::NoInodes
            && matches!(self.read(names::START).await, Ok(None))
    }

    /// Refuses a new log, and one whose creation was interrupted, while the rest of the disk is kept for deletions.
    pub(crate) async fn check_room(&self) -> Result<(), StorageError> {
        if self.has_room_for_files() || self.identity.is_metadata() {
            return Ok(());
        }
        let entries = match self.disk.list(&self.path).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(StorageError::io(&self.path))?,
        };
        let is_of_a_log =
            |name: &str| name == names::STATE || names::parse_segment_file(name).is_some();
        entries
            .iter()
            .any(|it| is_of_a_log(&it.name))
            .ok_or_else(|| StorageError::withheld(&self.path))
    }

    pub(crate) fn journal(&self) -> Option<&Arc<Journal>> {
        self.journal.as_ref()
    }

    pub(crate) fn deferred(&self) -> &Arc<Deferred<D>> {
        &self.deferred
    }

    /// All batches before `end` count as written with direct I/O.
    pub(crate) fn assume_direct(&self, end: NextOffset) {
        self.direct_upto.fetch_max(end.0, Ordering::Relaxed);
    }

    pub(crate) fn direct_end(&self) -> NextOffset {
        NextOffset(self.direct_upto.load(Ordering::Relaxed))
    }

    pub(crate) fn note_read(&self, bytes: usize) {
        self.bytes_read.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn take_bytes_read(&self) -> usize {
        // Each append asks, and a load costs less than a swap.
        match self.bytes_read.load(Ordering::Relaxed) {
            0 => 0,
            _ => self.bytes_read.swap(0, Ordering::Relaxed),
        }
    }

    /// Writes what was deferred. This must precede each other write to the active segment.
    pub(crate) async fn write_deferred(&self) -> Result<(), Failure> {
        self.deferred.write(Some(self)).await
    }

    /// Writes what was deferred, and syncs what is durable only in the journal. This must precede a
    /// new `log-state`, and each change of the active segment other than a write of batches.
    pub(crate) async fn settle(&self) -> Result<(), Failure> {
        let Some(journal) = &self.journal else {
            return Ok(());
        };
        self.write_deferred().await?;
        Box::pin(journal.settle(self.identity.topic_partition())).await
    }

    /// For a log that no longer needs its entries in the journal.
    pub(crate) fn leave_journal(&self) {
        if let Some(journal) = &self.journal {
            journal.forget(self.identity.topic_partition(), &self.identity.dir_name());
        }
    }

    /// Whether the directory exists and is not empty.
    pub(crate) async fn exists(&self) -> Result<bool, StorageError> {
        match self.disk.list(&self.path).await {
            Ok(entries) => Ok(!entries.is_empty()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(StorageError::io(&self.path)(error)),
        }
    }

    pub(crate) fn disk(&self) -> &D {
        &self.disk
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn identity(&self) -> &LogIdentity {
        &self.identity
    }

    /// The start value of the checksums that contain the log's identity.
    pub(crate) fn seed(&self) -> u32 {
        self.seed
    }

    pub(crate) fn index_seed(&self, chain: u32) -> u32 {
        index::index_seed(self.seed, chain)
    }

    pub(crate) fn chain_of_index_seed(&self, index_seed: u32) -> u32 {
        self.seed ^ index_seed
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub(crate) fn segment_file(&self, base_offset: i64, suffix: &str) -> PathBuf {
        self.path.join(names::segment_file(base_offset, suffix))
    }

    /// Runs `work`, which encodes or decodes about so many `bytes`. The jobs of many logs share one task,
    /// so another thread does long work.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if bytes < LARGE_FILE_BYTES {
            return work();
        }
        self.disk.compute(&self.path, work).await
    }

    /// Reads a whole file. Returns `None` if it does not exist.
    pub(crate) async fn read(&self, name: &str) -> Result<Option<Bytes>, StorageError> {
        let path = self.file(name);
        let bytes = files::read_whole(&self.disk, &path).await;
        bytes.map_err(StorageError::io(&path))
    }

    /// The same for a file with a checksum. An unreadable sector fails that checksum.
    pub(crate) async fn read_around_bad_sectors(
        &self,
        name: &str,
    ) -> Result<Option<Bytes>, StorageError> {
        let path = self.file(name);
        let bytes = bad_sectors::read_whole(&self.disk, &path).await;
        bytes.map_err(StorageError::io(&path))
    }

    /// Replaces a file. This is durable after the next sync of the directory.
    pub(crate) async fn replace(&self, name: &str, contents: Bytes) -> Result<(), StorageError> {
        let path = self.file(name);
        let replaced = files::replace(&self.disk, &path, contents).await;
        replaced.map_err(StorageError::io(&path))
    }

    /// Replaces a file and syncs the directory.
    pub(crate) async fn replace_durably(
        &self,
        name: &str,
        contents: Bytes,
    ) -> Result<(), StorageError> {
        self.replace(name, contents).await?;
        self.sync().await
    }

    /// Deletes a file if it exists.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), StorageError> {
        let path = self.file(name);
        let removed = files::remove(&self.disk, &path).await;
        removed.map_err(StorageError::io(&path))
    }

    /// Syncs the directory, which makes new, renamed and deleted names durable.
    pub(crate) async fn sync(&self) -> Result<(), StorageError> {
        let synced = self.disk.sync_dir(&self.path).await;
        synced.map_err(StorageError::io(&self.path))
    }

    /// Syncs the parent directory, which makes the name of this directory durable.
    pub(crate) async fn sync_parent(&self) -> Result<(), StorageError> {
        let Some(parent) = self.path.parent() else {
            return Ok(());
        };
        let synced = self.disk.sync_dir(parent).await;
        synced.map_err(StorageError::io(parent))
    }
}
