//! The errors of a log, with one type for each operation.

use std::io;
use std::path::{Path, PathBuf};

use types::{NextOffset, Offset, Uuid};

/// Why a log could not be created, opened or closed.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The disk failed. The log is not open, and the caller can try again.
    #[error("{path}: {source}", path = path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The directory belongs to another log. It was not changed.
    #[error("{dir}: holds topic id {found}, expected {expected}", dir = dir.display())]
    Identity {
        dir: PathBuf,
        found: Uuid,
        expected: Uuid,
    },
    #[error("{dir}: the log is missing", dir = dir.display())]
    Missing { dir: PathBuf },
    /// Nothing was changed. The caller is about to learn of the deletion.
    #[error("{name}: the topic was deleted, and a new one has its name")]
    Superseded { name: String },
    /// A file is damaged that a crash cannot damage. It was not changed.
    #[error("{path}: {reason}", path = path.display())]
    Damaged { path: PathBuf, reason: String },
    /// The directory belongs to another node or cluster, or has no owner.
    #[error("{dir}: {reason}", dir = dir.display())]
    ForeignDisk { dir: PathBuf, reason: String },
}

impl StorageError {
    /// Whether the disk is full, so that a later try can succeed.
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self, StorageError::Io { source, .. } if is_full(source))
    }

    /// Whether nothing was tried, because the rest of a full disk is kept for deletions.
    #[must_use]
    pub fn is_withheld(&self) -> bool {
        matches!(self, StorageError::Io { source, .. } if source.get_ref().is_some_and(|it| it.is::<Withheld>()))
    }

    pub(crate) fn withheld(path: &Path) -> StorageError {
        StorageError::io(path)(io::Error::new(io::ErrorKind::StorageFull, Withheld))
    }

    /// Whether the process lacks file descriptors or memory, so that a later try can succeed.
    #[must_use]
    pub fn is_starved(&self) -> bool {
        matches!(self, StorageError::Io { source, .. } if is_starved(source))
    }

    /// For `map_err`: an I/O error at `path`.
    pub fn io(path: &Path) -> impl FnOnce(io::Error) -> StorageError + use<> {
        let path = path.to_path_buf();
        move |source| StorageError::Io { path, source }
    }

    pub fn damaged(path: &Path, reason: impl Into<String>) -> StorageError {
        StorageError::Damaged {
            path: path.to_path_buf(),
            reason: reason.into(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the disk is full, and the rest of its reserve is kept for deletions")]
struct Withheld;

/// Why an append was refused. The log did not change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The batch is too large for any segment.
    #[error("a batch of {size} bytes is larger than {max}")]
    TooLarge {
        size: usize,
        /// The limit.
        max: usize,
    },
    /// The disk has failed. The log must be opened again.
    #[error("the log is offline")]
    Offline,
    /// The disk was full, or there were too many open files. Appends work again when a job has
    /// succeeded.
    #[error("the log waits for room on the disk, or for open files")]
    Full,
    /// Too many bytes wait for the disk. Try again after the next job.
    #[error("too many bytes wait for the disk")]
    Busy,
    /// The batch does not start at the end of the log.
    #[error("a batch at offset {got} does not continue a log that ends at {expected}")]
    OutOfOrder {
        /// The end of the log.
        expected: NextOffset,
        /// The offset of the batch.
        got: Offset,
    },
}

/// Why a read failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The offset is before the start or after the end of the log.
    #[error("offset {offset} is not within {start} to {end}")]
    OutOfRange {
        offset: Offset,
        /// The first offset of the log.
        start: Offset,
        /// The end of the log.
        end: NextOffset,
    },
    /// Records from here on are damaged. The caller must report this with
    /// [`crate::Log::mark_faulty`].
    #[error("records {from} up to {to} (exclusive) are damaged: {reason}")]
    Faulty {
        /// The first damaged offset.
        from: Offset,
        /// The end of the damaged range.
        to: NextOffset,
        reason: &'static str,
    },
    /// The segment was deleted after the read was planned. Plan it again.
    #[error("the segment was removed meanwhile")]
    Gone,
    /// The segment was compacted or truncated after the read was planned. Plan it again.
    #[error("the segment was compacted or truncated meanwhile")]
    Replaced,
    /// Nothing is wrong with the log. Try again later.
    #[error("the process has too many open files or too little memory")]
    Starved,
    /// The whole disk failed, or a file is missing. The records may still exist. If the error remains, treat it like
    /// [`ReadError::Faulty`], which is the error for an unreadable sector.
    #[error("the disk refused: {kind}")]
    Io {
        kind: io::ErrorKind,
        /// The first offset of the read.
        from: Offset,
    },
    #[error("the log is offline")]
    Offline,
}

/// There are too many open files in the process or on the machine.
pub(crate) const EMFILE: i32 = 24;

const ENFILE: i32 = 23;

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Whether a file could not be opened because too many are open.
pub(crate) fn lacks_descriptors(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(EMFILE | ENFILE))
}

/// Whether the process or the machine lacks resources. The disk was not used, and trying again
/// later can help.
pub(crate) fn is_starved(error: &io::Error) -> bool {
    lacks_descriptors(error) || error.kind() == io::ErrorKind::OutOfMemory
}
