//! Files of the operating system.
//!
//! Operations that wait for the disk run on separate threads. Reads and writes of the page cache
//! run on the calling thread, because they only copy memory and a thread switch would cost more.
//! [`DiskOptions`] has the limits, and docs/internals/storage.md has the reasons.
//!
//! [`file`] reads and writes, [`sync`] syncs (with group commit), and [`steps`] makes large
//! operations follow the schedule of their device. [`buffers`] and [`huge_pages`] provide the
//! buffers, and [`reclaim`] frees deleted files. [`locks`] gives each directory one owner.

mod buffers;
mod file;
mod huge_pages;
mod locks;
mod reclaim;
mod steps;
mod sync;

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use env::{Disk, DiskBuffer, DiskEntry, EntryKind, Mutex, OpenMode, OpenOptions};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

pub use self::file::TokioFile;

use self::buffers::Buffers;
use self::file::OpenFile;
use self::locks::{Locks, Tenure};
use self::reclaim::Reclaimer;
use self::sync::Volume;
use crate::os::{self, FileCalls};
use crate::pool::Pool;

/// How often to free unused memory.
pub(crate) const RELEASE: Duration = Duration::from_secs(5);

/// The number of threads, and the limits for work on the calling thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskOptions {
    /// Threads for directories, and for opening and closing files. Each file system has as many for writes
    /// that are large or `Direct`.
    pub threads_max: usize,
    /// Each of these directories has its own threads for what is in it, because its disk can hang alone.
    pub separate_dirs: Vec<PathBuf>,
    /// Each file system has so many threads for large `Direct` reads, and as many for other reads.
    pub read_threads_max: usize,
    /// How many operations can wait for these threads. Others wait until there is room.
    pub queue_max: usize,
    /// Threads for syncs, for each file system.
    pub sync_threads_max: usize,
    /// Buffered writes up to this size run on the calling thread.
    pub inline_write_bytes_max: usize,
    /// Buffered reads up to this size run on the calling thread if the data is in the page cache.
    pub inline_read_bytes_max: usize,
    /// If at least this many files of a file system wait for a sync, one `syncfs` is used for all.
    /// It also writes the files that nobody waits for, so a short queue is not worth it. `None`: never.
    pub syncfs_files_min: Option<usize>,
    /// After a commit whose sync took so long, large reads and background work run one at a time for a while.
    pub slow_sync: Duration,
    /// How much memory to keep for the buffers of later reads and writes.
    pub buffers_kept_bytes_max: usize,
    /// How much memory on huge pages large buffers may have. A third is for writes, which logs keep for their readers.
    /// The rest is for reads: with the defaults of Kafka's consumer, a fetch has up to 50 MiB.
    pub huge_pages_bytes_max: usize,
}

impl Default for DiskOptions {
    fn default() -> Self {
        DiskOptions {
            threads_max: 16,
            separate_dirs: Vec::new(),
            read_threads_max: 4,
            queue_max: 1024,
            sync_threads_max: 32,
            inline_write_bytes_max: 256 << 10,
            inline_read_bytes_max: 256 << 10,
            syncfs_files_min: Some(32),
            slow_sync: Duration::from_millis(10),
            buffers_kept_bytes_max: 32 << 20,
            huge_pages_bytes_max: 384 << 20,
        }
    }
}

#[derive(Clone, Debug)]
pub struct TokioDisk {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    options: DiskOptions,
    calls: &'static dyn FileCalls,
    pools: Pools,
    /// One for each of [`DiskOptions::separate_dirs`].
    separate_pools: Vec<Pools>,
    buffers: Arc<Buffers>,
    reclaimer: Reclaimer,
    /// By device number.
    volumes: Mutex<BTreeMap<u64, Arc<Volume>>>,
    locks: Locks,
    /// Open files, including those that are being closed.
    open_files: Arc<AtomicUsize>,
}

/// The threads for the paths on one disk.
#[derive(Debug)]
struct Pools {
    general: Pool,
    /// A growing log asks for the free space. It must not queue behind the files of a new topic.
    space: Pool,
}

impl TokioDisk {
    /// Threads are started when they are needed.
    #[must_use]
    pub fn new(options: DiskOptions) -> TokioDisk {
        TokioDisk::with_calls(options, os::FILES)
    }

    fn with_calls(options: DiskOptions, calls: &'static dyn FileCalls) -> TokioDisk {
        let pools = || Pools {
            general: Pool::new("ottla-disk", options.threads_max, options.queue_max),
            space: Pool::new("ottla-space", 1, options.queue_max),
        };
        TokioDisk {
            shared: Arc::new(Shared {
                pools: pools(),
                separate_pools: options.separate_dirs.iter().map(|_| pools()).collect(),
                buffers: Arc::new(Buffers::new(
                    options.buffers_kept_bytes_max,
                    options.huge_pages_bytes_max,
                )),
                reclaimer: Reclaimer::new(calls),
                volumes: Mutex::default(),
                locks: Locks::default(),
                open_files: Arc::default(),
                options,
                calls,
            }),
        }
    }

    /// Frees unused buffers and threads from time to time, until the disk is dropped.
    pub(crate) fn release_memory(&self) -> impl Future<Output = ()> + Send + 'static {
        let shared = Arc::downgrade(&self.shared);
        async move {
            while let Some(shared) = shared.upgrade() {
                shared.release_unused();
                drop(shared);
                tokio::time::sleep(RELEASE).await;
            }
        }
    }

    /// Runs a blocking operation on a disk thread.
    fn run<T: Send + 'static>(
        &self,
        path: &Path,
        work: impl FnOnce(&Arc<Shared>, &Path) -> io::Result<T> + Send + 'static,
    ) -> impl Future<Output = io::Result<T>> + Send + 'static {
        let shared = Arc::clone(&self.shared);
        let (pool, path) = (self.shared.pool_of(path), path.to_owned());
        let tenure = shared.locks.tenure_of(&path);
        pool.run(move || {
            let _held = tenure.hold()?;
            work(&shared, &path)
        })
    }

    /// Releases all locks, and waits up to `grace` for the changes that run under them.
    pub(crate) fn unlock_all(&self, grace: Duration) {
        let (pending, all_released) = std::sync::mpsc::channel::<()>();
        for lock in self.shared.locks.take(|_| true) {
            let (pool, pending) = (self.shared.pool_of(&lock.dir), pending.clone());
            pool.push(Box::new(move || {
                lock.release();
                drop(pending);
            }));
        }
        drop(pending);
        let _ = all_released.recv_timeout(grace);
    }
}

impl Shared {
    fn pool_of(&self, path: &Path) -> &Pool {
        &self.pools_of(path).general
    }

    fn pools_of(&self, path: &Path) -> &Pools {
        let index = self
            .options
            .separate_dirs
            .iter()
            .position(|dir| path.starts_with(dir));
        index.map_or(&self.pools, |index| &self.separate_pools[index])
    }

    fn release_unused(&self) {
        self.buffers.release_unused();
        for pools in self.separate_pools.iter().chain([&self.pools]) {
            pools.general.release_unused();
            pools.space.release_unused();
        }
        // Its holder can wait for a disk.
        if let Some(volumes) = self.volumes.try_lock() {
            volumes.values().for_each(|it| it.release_unused_threads());
        }
    }

    fn open(
        shared: &Arc<Shared>,
        path: &Path,
        options: OpenOptions,
        tenure: Tenure,
    ) -> io::Result<TokioFile> {
        let mut flags = OFlags::CLOEXEC | OFlags::NOCTTY;
        flags |= if options.write {
            OFlags::RDWR
        } else {
            OFlags::RDONLY
        };
        if options.create {
            flags |= OFlags::CREATE;
            if options.exclusive {
                flags |= OFlags::EXCL;
            }
        }
        let direct = options.mode == OpenMode::Direct;
        let mode = Mode::from_raw_mode(0o640);
        let fd = loop {
            let opened = match direct {
                true => shared.calls.open_direct(path, flags, mode),
                false => rustix::fs::open(path, flags, mode),
            };
            match opened {
                Err(Errno::INTR) => {}
                Err(Errno::INVAL | Errno::NOSYS) if direct => {
                    return Err(io::Error::new(
                        io::ErrorKind::Unsupported,
                        "this file system has no direct input and output",
                    ));
                }
                opened => break opened?,
            }
        };
        let file = std::fs::File::from(fd);
        let meta = file.metadata()?;
        if meta.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let volume = shared.volume(meta.dev(), path)?;
        Ok(TokioFile::new(OpenFile::new(
            file.into(),
            volume,
            direct,
            options.write,
            tenure,
            shared.pool_of(path).clone(),
            Arc::clone(shared),
        )))
    }

    fn volume(&self, device: u64, path: &Path) -> io::Result<Arc<Volume>> {
        let mut volumes = self.volumes.lock();
        if let Some(volume) = volumes.get(&device) {
            return Ok(Arc::clone(volume));
        }
        let volume = Volume::open(directory_of(path), &self.options, self.calls)?;
        volumes.insert(device, Arc::clone(&volume));
        Ok(volume)
    }
}

/// The directory that contains `path`.
fn directory_of(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => PathBuf::from("."),
    }
}

impl Disk for TokioDisk {
    type File = TokioFile;

    fn open(
        &self,
        path: &Path,
        options: OpenOptions,
    ) -> impl Future<Output = io::Result<TokioFile>> + Send + 'static {
        let tenure = self.shared.locks.tenure_of(path);
        self.run(path, move |shared, path| {
            Shared::open(shared, path, options, tenure)
        })
    }

    fn compute<T: Send + 'static>(
        &self,
        dir: &Path,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static {
        self.shared.pool_of(dir).run(work)
    }

    fn rename(
        &self,
        from: &Path,
        to: &Path,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let to = to.to_owned();
        self.run(from, move |shared, from| {
            shared
                .reclaimer
                .after(shared, &to, || std::fs::rename(from, &to))
        })
    }

    fn remove_file(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.run(path, |shared, path| {
            shared
                .reclaimer
                .after(shared, path, || std::fs::remove_file(path))
        })
    }

    fn remove_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.run(path, |_, path| std::fs::remove_dir(path))
    }

    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.run(path, |_, path| std::fs::create_dir_all(path))
    }

    fn list(
        &self,
        path: &Path,
    ) -> impl Future<Output = io::Result<Vec<DiskEntry>>> + Send + 'static {
        self.run(path, |_, path| {
            let mut entries = Vec::new();
            for entry in std::fs::read_dir(path)? {
                let entry = entry?;
                let Ok(name) = entry.file_name().into_string() else {
                    continue;
                };
                let kind = entry.file_type()?;
                let kind = if kind.is_file() {
                    EntryKind::File
                } else if kind.is_dir() {
                    EntryKind::Directory
                } else {
                    EntryKind::Other
                };
                entries.push(DiskEntry { name, kind });
            }
            entries.sort();
            Ok(entries)
        })
    }

    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.run(path, |shared, path| {
            let flags = OFlags::CLOEXEC | OFlags::RDONLY | OFlags::DIRECTORY;
            let dir = rustix::fs::open(path, flags, Mode::empty())?;
            Ok(sync::retry(|| shared.calls.sync_all(dir.as_fd()))?)
        })
    }

    fn write_buffer(&self, len: usize) -> DiskBuffer {
        self.shared.buffers.take_for_write(len)
    }

    fn open_files(&self) -> usize {
        self.shared.open_files.load(Ordering::Relaxed)
    }

    fn free_bytes(&self, path: &Path) -> impl Future<Output = io::Result<u64>> + Send + 'static {
        let (pools, path) = (self.shared.pools_of(path), path.to_owned());
        pools.space.run(move || {
            let stat = rustix::fs::statvfs(path)?;
            // The free space for this user, without the reserve for root.
            Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
        })
    }

    fn total_bytes(&self, path: &Path) -> impl Future<Output = io::Result<u64>> + Send + 'static {
        self.run(path, |_, path| {
            let stat = rustix::fs::statvfs(path)?;
            Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
        })
    }

    fn lock_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.run(path, |shared, path| shared.locks.acquire(path))
    }

    fn place_of(dir: &Path) -> io::Result<Option<String>> {
        let (host, directory) = (rustix::system::uname(), std::fs::metadata(dir)?);
        let created = directory.created().ok();
        let created = created.and_then(|it| it.duration_since(std::time::UNIX_EPOCH).ok());
        let inode = std::os::unix::fs::MetadataExt::ino(&directory);
        Ok(Some(format!("{:?} {inode} {created:?}", host.nodename())))
    }

    fn unlock_dir(&self, path: &Path) -> impl Future<Output = ()> + Send + 'static {
        let (released, done) = tokio::sync::oneshot::channel::<()>();
        let locks = self.shared.locks.take(|dir| dir == path);
        // The release does not depend on the future, which a caller with a deadline drops.
        self.shared.pool_of(path).push(Box::new(move || {
            locks.iter().for_each(|lock| lock.release());
            drop(released);
        }));
        async { drop(done.await) }
    }
}

#[cfg(test)]
mod tests;
