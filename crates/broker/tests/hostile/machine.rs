//! A simulated machine with a limit for open files. Opening can be slow or fail.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use env::{
    Allocation, Clock, Disk, DiskEntry, Env, File, OpenMode, OpenOptions, SyncKind, WithDisk,
};
use futures_util::future::BoxFuture;
use world::SimEnv;

/// The error code `EMFILE`.
const TOO_MANY_OPEN_FILES: i32 = 24;

/// The number of open files, and its limit.
#[derive(Debug)]
pub struct Descriptors {
    open: AtomicUsize,
    limit: AtomicUsize,
    refused: AtomicUsize,
    /// Whether opening a file waits.
    is_stuck: AtomicBool,
    /// This directory reports no free space.
    pub full_dir: Mutex<Option<PathBuf>>,
    /// Syncs of the files in this directory wait.
    pub hung_dir: Mutex<Option<PathBuf>>,
    /// Syncs at or below this path fail.
    pub failing_dir: Mutex<Option<PathBuf>>,
    /// Each sync at or below this path takes 300 ms.
    pub slow_syncs_dir: Mutex<Option<PathBuf>>,
    /// No file at or below this path can be opened for writing.
    pub read_only_dir: Mutex<Option<PathBuf>>,
    /// How many more files can be created, if that is limited.
    pub free_inodes: Mutex<Option<usize>>,
    /// The page cache has zeros for the files at or below this path.
    pub stale_dir: Mutex<Option<PathBuf>>,
    /// Each read in this directory takes 300 ms.
    pub slow_dir: Mutex<Option<PathBuf>>,
    /// The next read of this file takes 40 s.
    pub late_file: Mutex<Option<PathBuf>>,
    /// The first segments of logs with this in their path fail the second time that they are opened
    /// for reading.
    trouble: Mutex<Option<(&'static str, BTreeMap<PathBuf, usize>)>>,
}

impl Descriptors {
    pub fn unlimited() -> Arc<Descriptors> {
        Arc::new(Descriptors {
            open: AtomicUsize::new(0),
            limit: AtomicUsize::new(usize::MAX),
            refused: AtomicUsize::new(0),
            is_stuck: AtomicBool::new(false),
            trouble: Mutex::default(),
            full_dir: Mutex::default(),
            slow_dir: Mutex::default(),
            late_file: Mutex::default(),
            hung_dir: Mutex::default(),
            failing_dir: Mutex::default(),
            slow_syncs_dir: Mutex::default(),
            read_only_dir: Mutex::default(),
            free_inodes: Mutex::default(),
            stale_dir: Mutex::default(),
        })
    }

    /// While `is_stuck`, opening a file waits.
    pub fn stick(&self, is_stuck: bool) {
        self.is_stuck.store(is_stuck, Ordering::Relaxed);
    }

    /// The first segment of each log with `part` in its path fails the second time that it is
    /// opened for reading. The first time is the recovery of the log.
    pub fn fail_second_reads_of(&self, part: &'static str) {
        *self.trouble.lock().unwrap() = Some((part, BTreeMap::new()));
    }

    /// How many files failed for this reason.
    pub fn failed_reads(&self) -> usize {
        let trouble = self.trouble.lock().unwrap();
        let reads = trouble.iter().flat_map(|(_, reads)| reads.values());
        reads.filter(|reads| **reads > 1).count()
    }

    fn is_in_trouble(&self, path: &Path, options: OpenOptions) -> bool {
        let mut trouble = self.trouble.lock().unwrap();
        let Some((part, reads)) = trouble.as_mut().filter(|_| !options.write) else {
            return false;
        };
        let name = path.to_string_lossy();
        if !name.contains(*part) || !name.ends_with("/00000000000000000000.log") {
            return false;
        }
        let reads = reads.entry(path.to_owned()).or_default();
        *reads += 1;
        *reads == 2
    }

    /// Sets the limit for open files.
    pub fn allow(&self, files: usize) {
        self.limit.store(files, Ordering::Relaxed);
    }

    pub fn open(&self) -> usize {
        self.open.load(Ordering::Relaxed)
    }

    /// How many files were refused.
    pub fn refused(&self) -> usize {
        self.refused.load(Ordering::Relaxed)
    }
}

/// An open file. It is closed when its last handle is dropped.
struct Open(Arc<Descriptors>);

impl Open {
    fn take(descriptors: &Arc<Descriptors>) -> io::Result<Arc<Open>> {
        let limit = descriptors.limit.load(Ordering::Relaxed);
        if descriptors.open() >= limit {
            descriptors.refused.fetch_add(1, Ordering::Relaxed);
            return Err(io::Error::from_raw_os_error(TOO_MANY_OPEN_FILES));
        }
        descriptors.open.fetch_add(1, Ordering::Relaxed);
        Ok(Arc::new(Open(descriptors.clone())))
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The simulated environment with a limit for open files.
pub type Machine = WithDisk<SimEnv, MachineDisk>;

pub fn machine(world: SimEnv, descriptors: Arc<Descriptors>) -> Machine {
    let disk = MachineDisk {
        inner: world.disk().clone(),
        clock: world.clock().clone(),
        descriptors,
    };
    WithDisk::new(world, disk)
}

/// The simulated disk with a limit for open files. Listing or syncing a directory needs a
/// descriptor, too.
#[derive(Clone)]
pub struct MachineDisk {
    inner: <SimEnv as Env>::Disk,
    clock: <SimEnv as Env>::Clock,
    descriptors: Arc<Descriptors>,
}

#[derive(Clone)]
pub struct MachineFile {
    inner: <<SimEnv as Env>::Disk as Disk>::File,
    open: Arc<Open>,
    path: Arc<Path>,
    mode: OpenMode,
    clock: <SimEnv as Env>::Clock,
}

impl MachineDisk {
    /// Starts a call at once, unless inodes are limited. Then it takes one if it creates `path`, and
    /// frees one if it deletes or replaces that file.
    fn counting<T: Send + 'static>(
        &self,
        path: &Path,
        creates: bool,
        call: impl FnOnce(&<SimEnv as Env>::Disk) -> BoxFuture<'static, io::Result<T>> + Send + 'static,
    ) -> BoxFuture<'static, io::Result<T>> {
        if self.descriptors.free_inodes.lock().unwrap().is_none() {
            return call(&self.inner);
        }
        let (disk, path) = (self.clone(), path.to_owned());
        Box::pin(async move {
            let exists = disk.inner.open(&path, OpenOptions::READ).await.is_ok();
            if let Some(free) = &mut *disk.descriptors.free_inodes.lock().unwrap() {
                let left = (*free + usize::from(exists)).checked_sub(creates.into());
                *free = left.ok_or(io::ErrorKind::StorageFull)?;
            }
            call(&disk.inner).await
        })
    }

    /// Runs a call that needs a descriptor while it runs.
    fn briefly<T: Send + 'static>(
        &self,
        call: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> impl Future<Output = io::Result<T>> + Send + 'static {
        let open = Open::take(&self.descriptors);
        async move {
            let _open = open?;
            call.await
        }
    }
}

impl Disk for MachineDisk {
    type File = MachineFile;

    fn open(
        &self,
        path: &Path,
        options: OpenOptions,
    ) -> impl Future<Output = io::Result<MachineFile>> + Send + 'static {
        // The node opens this file of each log every second. The tests count only what their requests open.
        let descriptors = match path.ends_with("partition.metadata")
            && self.descriptors.is_stuck.load(Ordering::Relaxed)
        {
            true => Descriptors::unlimited(),
            false => self.descriptors.clone(),
        };
        let open = match self.descriptors.is_in_trouble(path, options) {
            false => Open::take(&descriptors),
            true => Err(io::Error::from_raw_os_error(TOO_MANY_OPEN_FILES)),
        };
        let (files, clock) = (self.descriptors.clone(), self.clock.clone());
        let (name, path) = (path.to_owned(), Arc::<Path>::from(path));
        let is_refused = options.write && is_in(&path, &files.read_only_dir);
        let inner: BoxFuture<'static, _> = match options.create {
            _ if is_refused => Box::pin(async { Err(io::ErrorKind::ReadOnlyFilesystem.into()) }),
            true => self.counting(&path, true, move |it| Box::pin(it.open(&name, options))),
            false => Box::pin(self.inner.open(&path, options)),
        };
        async move {
            while files.is_stuck.load(Ordering::Relaxed) {
                clock.sleep_until(clock.mono().after_ms(10)).await;
            }
            let open = open?;
            let inner = inner.await?;
            Ok(MachineFile {
                inner,
                open,
                path,
                mode: options.mode,
                clock,
            })
        }
    }

    fn compute<T: Send + 'static>(
        &self,
        dir: &Path,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static {
        self.inner.compute(dir, work)
    }

    fn rename(
        &self,
        from: &Path,
        to: &Path,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let names = (from.to_owned(), to.to_owned());
        self.counting(to, false, move |it| Box::pin(it.rename(&names.0, &names.1)))
    }

    fn remove_file(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let name = path.to_owned();
        self.counting(path, false, move |it| Box::pin(it.remove_file(&name)))
    }

    fn remove_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.inner.remove_dir(path)
    }

    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.inner.create_dir_all(path)
    }

    fn list(
        &self,
        path: &Path,
    ) -> impl Future<Output = io::Result<Vec<DiskEntry>>> + Send + 'static {
        self.briefly(self.inner.list(path))
    }

    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.briefly(self.inner.sync_dir(path))
    }

    fn open_files(&self) -> usize {
        self.descriptors.open()
    }

    fn free_bytes(&self, path: &Path) -> impl Future<Output = io::Result<u64>> + Send + 'static {
        let free = self.inner.free_bytes(path);
        let is_full = self.descriptors.full_dir.lock().unwrap().as_deref() == Some(path);
        async move { if is_full { Ok(0) } else { free.await } }
    }

    fn lock_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.inner.lock_dir(path)
    }
}

fn is_in(path: &Path, dir: &Mutex<Option<PathBuf>>) -> bool {
    dir.lock().unwrap().iter().any(|it| path.starts_with(it))
}

impl File for MachineFile {
    fn read_at(
        &self,
        offset: u64,
        len: usize,
    ) -> impl Future<Output = io::Result<Bytes>> + Send + 'static {
        let late = (self.open.0.late_file.lock().unwrap()).take_if(|it| **it == *self.path);
        let ms = late
            .map(|_| 40_000)
            .or(is_in(&self.path, &self.open.0.slow_dir).then_some(300));
        let pause = ms.map(|ms| self.clock.sleep_until(self.clock.mono().after_ms(ms)));
        let is_stale = self.mode == OpenMode::Buffered && is_in(&self.path, &self.open.0.stale_dir);
        let read = self.inner.read_at(offset, len);
        async move {
            if let Some(pause) = pause {
                pause.await;
            }
            let bytes = read.await?;
            Ok(if is_stale {
                vec![0; bytes.len()].into()
            } else {
                bytes
            })
        }
    }

    fn write_at(
        &self,
        offset: u64,
        buffers: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.inner.write_at(offset, buffers)
    }

    fn sync(&self, kind: SyncKind) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let (files, path, clock) = (self.open.0.clone(), self.path.clone(), self.clock.clone());
        let sync = self.inner.sync(kind);
        async move {
            while is_in(&path, &files.hung_dir) {
                clock.sleep_until(clock.mono().after_ms(10)).await;
            }
            if is_in(&path, &files.slow_syncs_dir) {
                clock.sleep_until(clock.mono().after_ms(300)).await;
            }
            if is_in(&path, &files.failing_dir) {
                return Err(io::Error::other("the sync fails"));
            }
            sync.await
        }
    }

    fn allocate(
        &self,
        offset: u64,
        len: u64,
        allocation: Allocation,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.inner.allocate(offset, len, allocation)
    }

    fn set_len(&self, len: u64) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.inner.set_len(len)
    }

    fn len(&self) -> impl Future<Output = io::Result<u64>> + Send + 'static {
        self.inner.len()
    }
}
