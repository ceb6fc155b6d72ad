//! Why a write or a sync has failed, and whether its log can go on.

use std::io;

use crate::error::{EMFILE, StorageError, is_full, is_starved, lacks_descriptors};

#[derive(Debug)]
pub(crate) struct Failure {
    /// Whether the log must not be used any more.
    pub(crate) fence: bool,
    pub(crate) error: io::Error,
    pub(crate) what: &'static str,
}

/// Why a job did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JobError {
    /// The disk is full, or there are too few file descriptors or too little memory. Reads work,
    /// appends are refused, and the log continues when there is enough again.
    #[error("{0}")]
    Full(Shortage),
    /// The disk failed. The log must be opened again.
    #[error("the disk failed while {what}: {kind}")]
    Failed {
        /// What the job was doing.
        what: &'static str,
        /// The error of the disk.
        kind: io::ErrorKind,
    },
}

/// What was missing, and what could not be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortage {
    /// Disk space.
    #[error("no room on the disk while {0}")]
    Room(&'static str),
    /// File descriptors.
    #[error("too many open files while {0}")]
    OpenFiles(&'static str),
    #[error("out of memory while {0}")]
    Memory(&'static str),
}

impl Shortage {
    pub(crate) fn as_io_error(self) -> io::Error {
        match self {
            Shortage::Room(_) => io::ErrorKind::StorageFull.into(),
            Shortage::OpenFiles(_) => io::Error::from_raw_os_error(EMFILE),
            Shortage::Memory(_) => io::ErrorKind::OutOfMemory.into(),
        }
    }
}

impl Failure {
    /// An earlier failure ends this step, too. Its kind is not kept: a full disk would look as if it
    /// stayed full.
    pub(crate) fn after(cause: &str) -> Failure {
        let text = format!("{cause}; restart the node");
        Failure {
            fence: true,
            error: io::Error::other(text),
            what: "syncing batches",
        }
    }

    /// The error for the log in `dir`.
    pub(crate) fn at(self, dir: &std::path::Path) -> StorageError {
        StorageError::io(dir)(self.error)
    }

    /// The error of a step after which the log can continue.
    pub(crate) fn shortage(&self) -> JobError {
        let of = match &self.error {
            error if lacks_descriptors(error) => Shortage::OpenFiles,
            error if error.kind() == io::ErrorKind::OutOfMemory => Shortage::Memory,
            _ => Shortage::Room,
        };
        JobError::Full(of(self.what))
    }
}

/// The error of a step that does not affect durable records. The log survives a full disk and a
/// lack of resources.
pub(crate) fn step(what: &'static str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure {
        fence: !is_full(&error) && !is_starved(&error),
        error,
        what,
    }
}

/// The error of a sync. Written records may be lost, unless the file could not even be opened.
pub(super) fn sync(what: &'static str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure {
        fence: !lacks_descriptors(&error),
        error,
        what,
    }
}
