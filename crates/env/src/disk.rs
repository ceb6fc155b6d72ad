//! Files, and what remains after a power loss.

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::{AlignedBuf, DiskBuffer};

/// How to read and write a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OpenMode {
    /// With the page cache of the operating system.
    Buffered,
    /// Without the page cache. Offsets, lengths and the addresses of written buffers must be
    /// multiples of [`OpenMode::ALIGNMENT`]. Otherwise the call fails with `InvalidInput`.
    Direct,
}

impl OpenMode {
    /// The alignment for `Direct`, in bytes.
    pub const ALIGNMENT: usize = 4096;
}

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct OpenOptions {
    /// Buffered or direct. If the file system does not support `Direct`, the call fails with
    /// `Unsupported`.
    pub mode: OpenMode,
    /// Whether to open it for writing.
    pub write: bool,
    /// Whether to create it if it does not exist. An existing file is not truncated.
    pub create: bool,
    /// With `create`: whether to fail with `AlreadyExists` if the file exists.
    pub exclusive: bool,
}

impl OpenOptions {
    /// Opens an existing file for reading.
    pub const READ: OpenOptions = OpenOptions {
        mode: OpenMode::Buffered,
        write: false,
        create: false,
        exclusive: false,
    };
    /// Opens a file for reading and writing, and creates it if needed.
    pub const CREATE: OpenOptions = OpenOptions {
        mode: OpenMode::Buffered,
        write: true,
        create: true,
        exclusive: false,
    };
    /// Creates a file for reading and writing.
    pub const CREATE_NEW: OpenOptions = OpenOptions {
        mode: OpenMode::Buffered,
        write: true,
        create: true,
        exclusive: true,
    };

    /// The same options with another mode.
    #[must_use]
    pub const fn mode(mut self, mode: OpenMode) -> OpenOptions {
        self.mode = mode;
        self
    }
}

/// What a sync makes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SyncKind {
    /// The data, and the length if it changed (`fdatasync`).
    Data,
    /// As `Data`, but it does not queue behind other files. It is for the few files that many logs wait for,
    /// and only helps if all running syncs of the file are urgent.
    Urgent,
    /// The data and all metadata of the file (`fsync`).
    All,
}

/// Whom an operation serves. A disk may delay or divide the operations of other classes, so that
/// commits do not wait behind them. The class never changes what an operation does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum IoClass {
    /// Somebody waits until these records are durable.
    #[default]
    Commit,
    /// A copy of a log catches up, and no producer waits for it.
    Replicate,
    /// Stored records are read.
    Read,
    /// Compaction, checkpoints, and the files beside the records.
    Background,
}

/// Whether [`File::allocate`] changes the length of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Allocation {
    /// The file becomes longer if it ends before the end of the range.
    Extend,
    /// The length does not change.
    KeepLength,
}

/// The kind of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntryKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// Anything else. It is never changed.
    Other,
}

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DiskEntry {
    /// The name in the directory. Names that are not valid UTF-8 are not listed.
    pub name: String,
    /// The kind of the entry.
    pub kind: EntryKind,
}

/// A file system.
///
/// # Contract
/// * A created, renamed or deleted name is visible at once, but durable only after
///   [`Disk::sync_dir`] of its directory.
/// * `rename` replaces the target atomically for other calls. After a power loss, an unsynced
///   directory has the old or the new state.
/// * Paths must be complete. There is no current directory.
/// * Calls can run in any order, unless the caller waits for one before it makes the next.
pub trait Disk: Clone + Send + Sync + 'static {
    /// An open file.
    type File: File;

    /// Opens a file.
    ///
    /// # Errors
    /// Those of the operating system: `NotFound`, `AlreadyExists`, `StorageFull`, or `Unsupported`
    /// if the file system does not support the mode.
    fn open(
        &self,
        path: &Path,
        options: OpenOptions,
    ) -> impl Future<Output = io::Result<Self::File>> + Send + 'static;

    /// Renames a file or directory. Replaces an existing file.
    ///
    /// # Errors
    /// `NotFound` and other errors of the operating system.
    fn rename(
        &self,
        from: &Path,
        to: &Path,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static;

    /// Deletes a file. Open handles can still read it.
    ///
    /// # Errors
    /// `NotFound` and other errors of the operating system.
    fn remove_file(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static;

    /// Deletes an empty directory.
    ///
    /// # Errors
    /// `NotFound`, `DirectoryNotEmpty` and other errors of the operating system.
    fn remove_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static;

    /// Creates a directory and all missing parents.
    ///
    /// # Errors
    /// Those of the operating system.
    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static;

    /// The entries of a directory, sorted by name.
    ///
    /// # Errors
    /// `NotFound` and other errors of the operating system.
    fn list(
        &self,
        path: &Path,
    ) -> impl Future<Output = io::Result<Vec<DiskEntry>>> + Send + 'static;

    /// Makes the names in a directory durable.
    ///
    /// # Errors
    /// As for [`File::sync`]. After an error, earlier syncs of this directory do not count any
    /// more.
    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static;

    /// Runs `work`, which encodes or decodes a large file in `dir`. If the disk has threads, one of them does it.
    fn compute<T: Send + 'static>(
        &self,
        _dir: &Path,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static {
        async { work() }
    }

    /// Memory to write from. `len` is a power of two, and at least [`OpenMode::ALIGNMENT`].
    fn write_buffer(&self, len: usize) -> DiskBuffer {
        DiskBuffer::new(AlignedBuf::zeroed(len))
    }

    /// The number of open files, or zero if the disk does not count them.
    fn open_files(&self) -> usize {
        0
    }

    /// The free space on the file system of `path`, in bytes.
    ///
    /// # Errors
    /// Those of the operating system.
    fn free_bytes(&self, path: &Path) -> impl Future<Output = io::Result<u64>> + Send + 'static;

    /// The size of the file system of `path`, in bytes.
    ///
    /// # Errors
    /// Those of the operating system, or `Unsupported` if the size is unknown.
    fn total_bytes(&self, _path: &Path) -> impl Future<Output = io::Result<u64>> + Send + 'static {
        async { Err(io::ErrorKind::Unsupported.into()) }
    }

    /// Locks a directory with the file `.lock`, so that two processes never use the same data. The
    /// lock is held until [`Disk::unlock_dir`], or until the process ends or all clones of this
    /// [`Disk`] are dropped.
    ///
    /// # Errors
    /// `WouldBlock` if another process has the lock.
    fn lock_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static;

    /// Releases the lock that this disk holds on a directory, if it holds one. Changes in that
    /// directory that were asked for earlier have ended by then, or fail. So do later changes of
    /// files that are still open.
    ///
    /// The default keeps the lock. That suits a disk that lives only as long as one run of a node.
    fn unlock_dir(&self, _path: &Path) -> impl Future<Output = ()> + Send + 'static {
        std::future::ready(())
    }

    /// Tells a directory from a copy of it. The default is for a disk whose directories nobody can copy.
    ///
    /// # Errors
    /// The directory cannot be read.
    fn place_of(_dir: &Path) -> io::Result<Option<String>> {
        Ok(None)
    }

    /// Joins a directory and a name.
    #[must_use]
    fn join(dir: &Path, name: &str) -> PathBuf {
        dir.join(name)
    }
}

/// An open file. Clones share it.
///
/// # Contract
/// * Data of a finished `write_at` is visible to later reads, but not durable.
/// * After a power loss, any part of the unsynced writes can remain, in any order, in sectors of
///   512 bytes. A sector has the old or the new data, or garbage if the disk is faulty.
/// * A successful `sync` makes the length and all writes durable that had finished before it was
///   called. Writes that finish while it runs may not be durable.
/// * If the future of a write is dropped, the write may happen or not.
/// * After a failed `sync`, do not use this file any more, and do not rely on its earlier writes.
///   The system may have dropped the data and marked the pages as clean. So do not try again, but
///   close the file, open it again and check it.
/// * If a file becomes longer, the new bytes are zeros.
#[allow(
    clippy::len_without_is_empty,
    reason = "asking costs a call; nobody asks whether a file is empty"
)]
pub trait File: Clone + Send + Sync + 'static {
    /// The same open file, for operations of `class`. A file is opened with [`IoClass::Commit`].
    #[must_use]
    fn for_class(&self, _class: IoClass) -> Self {
        self.clone()
    }

    /// Reads up to `len` bytes at `offset`. Returns fewer only at the end of the file.
    ///
    /// # Errors
    /// After an error, the data can still exist. Do not treat it as missing.
    fn read_at(
        &self,
        offset: u64,
        len: usize,
    ) -> impl Future<Output = io::Result<Bytes>> + Send + 'static;

    /// As [`File::read_at`], but returns what `check` makes of the bytes. If another thread reads, it
    /// may also check, so that both are done before the caller needs them.
    ///
    /// # Errors
    /// As for [`File::read_at`].
    fn read_then<T: Send + 'static>(
        &self,
        offset: u64,
        len: usize,
        check: impl FnOnce(Bytes) -> T + Send + 'static,
    ) -> impl Future<Output = io::Result<T>> + Send + 'static {
        let read = self.read_at(offset, len);
        async { read.await.map(check) }
    }

    /// Writes all `buffers` one after another, starting at `offset`.
    ///
    /// # Errors
    /// `StorageFull` and other errors of the operating system. Any part of the data may have been
    /// written.
    fn write_at(
        &self,
        offset: u64,
        buffers: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static;

    /// Makes finished writes durable.
    ///
    /// # Errors
    /// After an error, do not use this file any more (see above).
    fn sync(&self, kind: SyncKind) -> impl Future<Output = io::Result<()>> + Send + 'static;

    /// [`File::write_at`], and then a [`SyncKind::Urgent`] sync. A disk with threads does both on one of them.
    /// Calls can overlap, but an error of one can also concern the others.
    ///
    /// # Errors
    /// Those of both calls.
    fn write_durably(
        &self,
        offset: u64,
        buffers: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let file = self.clone();
        async move {
            file.write_at(offset, buffers).await?;
            file.sync(SyncKind::Urgent).await
        }
    }

    /// Allocates disk space, so that writes in the range do not fail on a full disk.
    ///
    /// # Errors
    /// `StorageFull`, or `Unsupported` if the file system cannot do this. Callers can ignore
    /// `Unsupported`. After `StorageFull`, the file can have a part of the range.
    fn allocate(
        &self,
        offset: u64,
        len: u64,
        allocation: Allocation,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static;

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    /// Those of the operating system.
    fn set_len(&self, len: u64) -> impl Future<Output = io::Result<()>> + Send + 'static;

    /// The length of the file in bytes.
    ///
    /// # Errors
    /// Those of the operating system.
    fn len(&self) -> impl Future<Output = io::Result<u64>> + Send + 'static;
}
