//! A disk in memory that records every operation, and fails on request. Model M12 uses it, too.

use std::collections::BTreeMap;
use std::future::{Future, Ready, pending, ready};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use env::{
    AlignedBuf, Allocation, Disk, DiskBuffer, DiskEntry, EntryKind, File, OpenMode, OpenOptions,
    SyncKind, watch,
};
use futures_util::FutureExt;

pub const SECTOR: usize = 512;

/// A change of the disk.
#[derive(Clone, Debug)]
pub enum Op {
    Write {
        ino: usize,
        offset: u64,
        data: Vec<u8>,
    },
    SetLen {
        ino: usize,
        len: u64,
    },
    Sync {
        ino: usize,
    },
    Create {
        path: PathBuf,
        ino: usize,
    },
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
    Remove {
        path: PathBuf,
    },
    SyncDir {
        dir: PathBuf,
    },
}

#[derive(Default)]
pub(super) struct State {
    pub(super) files: Vec<Vec<u8>>,
    pub(super) entries: BTreeMap<PathBuf, usize>,
    dirs: Vec<PathBuf>,
    ops: Vec<Op>,
    calls: u64,
    direct_reads: u64,
    read_bytes: u64,
    write_buffers: u64,
    /// Which calls must fail.
    fail: Option<Fail>,
    held_write: Option<watch::Receiver<()>>,
    held_rename: Option<watch::Receiver<()>>,
    /// See [`MemDisk::spare`].
    spared: Option<&'static str>,
    lost_writes: u32,
    capacity: Option<usize>,
    /// The content of each file at its last sync.
    synced: BTreeMap<usize, Vec<u8>>,
    drop_on_failed_sync: bool,
    /// The unreadable bytes of each file.
    unreadable: BTreeMap<usize, Range<usize>>,
}

/// Stands for `EMFILE`, which has no kind.
pub const TOO_MANY_FILES: io::ErrorKind = io::ErrorKind::TooManyLinks;
/// A sync that fails with this never answers.
pub const NO_ANSWER: io::ErrorKind = io::ErrorKind::WouldBlock;

/// An injected fault.
#[derive(Clone, Copy, Debug)]
pub struct Fail {
    /// The number of the first call that fails.
    pub from: u64,
    /// How many calls fail.
    pub count: u64,
    pub kind: io::ErrorKind,
    /// Whether a failing write writes a part.
    pub partial: bool,
    pub only: Option<&'static str>,
}

#[derive(Clone, Default)]
pub struct MemDisk {
    state: Arc<Mutex<State>>,
    /// Each open file has one reference.
    open_files: Arc<Open>,
}

#[derive(Clone)]
pub struct MemFile {
    disk: MemDisk,
    ino: usize,
    mode: OpenMode,
    write: bool,
    /// Clones of a file count once.
    _open: Arc<Open>,
}

#[derive(Clone, Default)]
struct Open(Arc<()>);

impl MemDisk {
    pub(super) fn with<T>(&self, f: impl FnOnce(&mut State) -> T) -> T {
        f(&mut self.state.lock().unwrap())
    }

    fn call<T>(
        &self,
        what: &'static str,
        f: impl FnOnce(&mut State) -> io::Result<T>,
    ) -> Ready<io::Result<T>> {
        ready(self.with(|state| {
            state.check(what)?;
            f(state)
        }))
    }

    fn rename_now(&self, from: &Path, to: &Path) -> Ready<io::Result<()>> {
        self.call("rename", |state| {
            if to.file_name().is_some_and(|it| it.len() > 255) {
                return Err(io::ErrorKind::InvalidFilename.into());
            }
            if (state.entries.keys().chain(&state.dirs)).any(|it| it.parent() == Some(to)) {
                return Err(io::ErrorKind::DirectoryNotEmpty.into());
            }
            if let Some(ino) = state.entries.remove(from) {
                state.entries.insert(to.to_path_buf(), ino);
            } else if state.dirs.iter().any(|dir| dir == from) {
                let moved = |path: &PathBuf| to.join(path.strip_prefix(from).unwrap());
                for dir in &mut state.dirs {
                    if dir.starts_with(from) {
                        *dir = if dir == from {
                            to.to_path_buf()
                        } else {
                            moved(dir)
                        };
                    }
                }
                let old = std::mem::take(&mut state.entries);
                let rename = |(path, ino): (PathBuf, usize)| {
                    (
                        if path.starts_with(from) {
                            moved(&path)
                        } else {
                            path
                        },
                        ino,
                    )
                };
                state.entries = old.into_iter().map(rename).collect();
            } else {
                return Err(io::ErrorKind::NotFound.into());
            }
            state.record(Op::Rename {
                from: from.to_path_buf(),
                to: to.to_path_buf(),
            });
            Ok(())
        })
    }

    /// All operations so far.
    pub fn ops(&self) -> Vec<Op> {
        self.with(|state| state.ops.clone())
    }

    pub fn op_count(&self) -> usize {
        self.with(|state| state.ops.len())
    }

    pub fn calls(&self) -> u64 {
        self.with(|state| state.calls)
    }

    pub fn direct_reads(&self) -> u64 {
        self.with(|state| state.direct_reads)
    }

    pub fn read_bytes(&self) -> u64 {
        self.with(|state| state.read_bytes)
    }

    pub fn write_buffers(&self) -> u64 {
        self.with(|state| state.write_buffers)
    }

    pub fn fail(&self, fail: Option<Fail>) {
        self.with(|state| state.fail = fail);
    }

    /// So many of the next writes succeed without an effect.
    pub fn lose_writes(&self, count: u32) {
        self.with(|state| state.lost_writes = count);
    }

    /// The next write waits until the result is dropped.
    pub fn hold_next_write(&self) -> watch::Sender<()> {
        let (release, held) = watch::channel(());
        self.with(|state| state.held_write = Some(held));
        release
    }

    /// Writes to the files whose names begin with `prefix` neither wait nor fail.
    pub fn spare(&self, prefix: &'static str) {
        self.with(|state| state.spared = Some(prefix));
    }

    /// The next rename waits until the result is dropped.
    pub fn hold_next_rename(&self) -> watch::Sender<()> {
        let (release, held) = watch::channel(());
        self.with(|state| state.held_rename = Some(held));
        release
    }

    /// Limits the total size of all files.
    pub fn set_capacity(&self, bytes: Option<usize>) {
        self.with(|state| state.capacity = bytes);
    }

    /// Sets the free space.
    pub fn set_free(&self, bytes: usize) {
        self.with(|state| state.capacity = Some(state.used() + bytes));
    }

    pub fn read(&self, path: &Path) -> Option<Vec<u8>> {
        self.with(|state| state.entries.get(path).map(|ino| state.files[*ino].clone()))
    }

    /// Whether a failed sync loses all changes since the last one.
    pub fn drop_on_failed_sync(&self, drop: bool) {
        self.with(|state| state.drop_on_failed_sync = drop);
    }

    /// Makes reads of these bytes fail. `None` ends this.
    pub fn unreadable(&self, path: &Path, bytes: Option<Range<usize>>) {
        self.with(|state| {
            let ino = state.entries[path];
            state.unreadable.insert(ino, bytes.unwrap_or_default());
        });
    }

    /// Changes a file directly.
    pub fn damage(&self, path: &Path, f: impl FnOnce(&mut Vec<u8>)) {
        self.with(|state| {
            let ino = state.entries[path];
            f(&mut state.files[ino]);
        });
    }

    pub fn remove(&self, path: &Path) {
        self.with(|state| state.entries.remove(path));
    }

    pub fn names(&self, dir: &Path) -> Vec<String> {
        self.with(|state| {
            let files = state
                .entries
                .keys()
                .filter(|path| path.parent() == Some(dir));
            files
                .map(|path| path.file_name().unwrap().to_str().unwrap().to_owned())
                .collect()
        })
    }

    /// A copy of the disk, as after a kill.
    pub fn copy(&self) -> MemDisk {
        let copy = self.with(|state| State {
            files: state.files.clone(),
            entries: state.entries.clone(),
            dirs: state.dirs.clone(),
            ..State::default()
        });
        MemDisk {
            state: Arc::new(Mutex::new(copy)),
            open_files: Arc::default(),
        }
    }
}

impl State {
    fn check(&mut self, what: &'static str) -> io::Result<()> {
        self.calls += 1;
        match self.fail {
            Some(fail)
                if (fail.from..fail.from + fail.count).contains(&self.calls)
                    && fail.only.is_none_or(|only| only == what) =>
            {
                Err(match fail.kind {
                    TOO_MANY_FILES => io::Error::from_raw_os_error(24),
                    kind => kind.into(),
                })
            }
            _ => Ok(()),
        }
    }

    fn spares(&self, ino: usize) -> bool {
        let has_name = |prefix, path: &Path| {
            (path.file_name().and_then(|it| it.to_str())).is_some_and(|it| it.starts_with(prefix))
        };
        (self.spared).is_some_and(|prefix| {
            (self.entries.iter()).any(|(path, it)| *it == ino && has_name(prefix, path))
        })
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.dirs.iter().any(|dir| dir == path)
    }

    /// The total size of the files that have a name.
    fn used(&self) -> usize {
        self.entries
            .values()
            .map(|ino| self.files[*ino].len())
            .sum()
    }

    fn room(&self, ino: usize, len: usize) -> io::Result<()> {
        let used = self.used();
        let more = len.saturating_sub(self.files[ino].len());
        match self.capacity {
            Some(capacity) if more > 0 && used + more > capacity => {
                Err(io::ErrorKind::StorageFull.into())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn apply(files: &mut [Vec<u8>], op: &Op) {
        match op {
            Op::Write { data, .. } if data.is_empty() => {}
            Op::Write { ino, offset, data } => {
                let (file, at) = (&mut files[*ino], *offset as usize);
                if file.len() < at + data.len() {
                    set_len(file, at + data.len());
                }
                file[at..at + data.len()].copy_from_slice(data);
            }
            Op::SetLen { ino, len } => set_len(&mut files[*ino], *len as usize),
            _ => {}
        }
    }

    fn record(&mut self, op: Op) {
        Self::apply(&mut self.files, &op);
        self.ops.push(op);
    }
}

/// Like `Vec::resize` with zeros, but fast in debug builds.
fn set_len(file: &mut Vec<u8>, len: usize) {
    if let Some(more) = len.checked_sub(file.len()) {
        file.extend_from_slice(&vec![0; more]);
    }
    file.truncate(len);
}

impl Disk for MemDisk {
    type File = MemFile;

    fn open(
        &self,
        path: &Path,
        options: OpenOptions,
    ) -> impl Future<Output = io::Result<MemFile>> + Send + 'static {
        let disk = self.clone();
        let known = self.with(|state| state.entries.contains_key(path));
        let what = if options.create && !known {
            "create"
        } else {
            "open"
        };
        self.call(what, |state| {
            let ino = match state.entries.get(path) {
                Some(_) if options.exclusive => return Err(io::ErrorKind::AlreadyExists.into()),
                Some(ino) => *ino,
                None if options.create => {
                    let parent = path.parent().unwrap();
                    if !state.is_dir(parent) || state.is_dir(path) {
                        return Err(io::ErrorKind::NotFound.into());
                    }
                    let ino = state.files.len();
                    state.files.push(Vec::new());
                    state.entries.insert(path.to_path_buf(), ino);
                    state.record(Op::Create {
                        path: path.to_path_buf(),
                        ino,
                    });
                    ino
                }
                None => return Err(io::ErrorKind::NotFound.into()),
            };
            Ok(MemFile {
                disk,
                ino,
                mode: options.mode,
                write: options.write,
                _open: Arc::new(Open::clone(&self.open_files)),
            })
        })
    }

    fn rename(
        &self,
        from: &Path,
        to: &Path,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let Some(mut held) = self.with(|state| state.held_rename.take()) else {
            return self.rename_now(from, to).left_future();
        };
        let (disk, from, to) = (self.clone(), from.to_owned(), to.to_owned());
        let released = async move { held.changed().map(drop).await };
        (released.then(move |()| disk.rename_now(&from, &to))).right_future()
    }

    fn remove_file(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.call("remove", |state| {
            state.entries.remove(path).ok_or(io::ErrorKind::NotFound)?;
            state.record(Op::Remove {
                path: path.to_path_buf(),
            });
            Ok(())
        })
    }

    fn remove_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.call("remove", |state| {
            if state.entries.contains_key(path) {
                return Err(io::ErrorKind::NotADirectory.into());
            }
            if !state.is_dir(path) {
                return Err(io::ErrorKind::NotFound.into());
            }
            let mut all = state.entries.keys().chain(&state.dirs);
            if all.any(|entry| entry.parent() == Some(path)) {
                return Err(io::ErrorKind::DirectoryNotEmpty.into());
            }
            state.dirs.retain(|dir| dir != path);
            Ok(())
        })
    }

    fn create_dir_all(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.call("mkdir", |state| {
            for dir in path.ancestors() {
                if state.entries.contains_key(dir) {
                    return Err(io::ErrorKind::NotADirectory.into());
                }
            }
            for dir in path.ancestors() {
                if !state.dirs.iter().any(|known| known == dir) {
                    state.dirs.push(dir.to_path_buf());
                }
            }
            Ok(())
        })
    }

    fn list(
        &self,
        path: &Path,
    ) -> impl Future<Output = io::Result<Vec<DiskEntry>>> + Send + 'static {
        self.call("list", |state| {
            if !state.dirs.iter().any(|dir| dir == path) {
                return Err(io::ErrorKind::NotFound.into());
            }
            let name = |path: &Path| path.file_name().unwrap().to_str().unwrap().to_owned();
            let files = state
                .entries
                .keys()
                .filter(|entry| entry.parent() == Some(path));
            let dirs = state.dirs.iter().filter(|dir| dir.parent() == Some(path));
            let mut all: Vec<DiskEntry> = files
                .map(|entry| DiskEntry {
                    name: name(entry),
                    kind: EntryKind::File,
                })
                .chain(dirs.map(|dir| DiskEntry {
                    name: name(dir),
                    kind: EntryKind::Directory,
                }))
                .collect();
            all.sort();
            Ok(all)
        })
    }

    fn sync_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.call("sync_dir", |state| {
            if !state.is_dir(path) {
                return Err(io::ErrorKind::NotFound.into());
            }
            state.record(Op::SyncDir {
                dir: path.to_path_buf(),
            });
            Ok(())
        })
    }

    /// The memory has old data.
    fn write_buffer(&self, len: usize) -> DiskBuffer {
        self.with(|state| state.write_buffers += 1);
        let mut buffer = AlignedBuf::zeroed(len);
        buffer.as_mut().copy_from_slice(&vec![0xEE; len]);
        DiskBuffer::new(buffer)
    }

    fn open_files(&self) -> usize {
        Arc::strong_count(&self.open_files.0) - 1
    }

    fn free_bytes(&self, _path: &Path) -> impl Future<Output = io::Result<u64>> + Send + 'static {
        self.call("free", |state| {
            let used = state.used();
            Ok(state
                .capacity
                .map_or(u64::MAX, |capacity| capacity.saturating_sub(used) as u64))
        })
    }

    fn lock_dir(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.call("lock", |state| {
            if !state.is_dir(path) {
                return Err(io::ErrorKind::NotFound.into());
            }
            let path = path.join(".lock");
            if !state.entries.contains_key(&path) {
                let ino = state.files.len();
                state.files.push(Vec::new());
                state.entries.insert(path.clone(), ino);
                state.record(Op::Create { path, ino });
            }
            Ok(())
        })
    }
}

impl MemFile {
    fn check_writable(&self) -> io::Result<()> {
        match self.write {
            true => Ok(()),
            false => Err(io::ErrorKind::PermissionDenied.into()),
        }
    }

    fn check_aligned(&self, offset: u64, len: usize) -> io::Result<()> {
        let unaligned = !(offset as usize | len).is_multiple_of(OpenMode::ALIGNMENT);
        if self.mode == OpenMode::Direct && unaligned {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        Ok(())
    }

    fn write_now(&self, offset: u64, buffers: &[Bytes]) -> io::Result<()> {
        let mut at = offset;
        let aligned = buffers.iter().try_for_each(|buffer| {
            let address = buffer.as_ptr() as usize;
            let checked = self.check_aligned(at, buffer.len());
            at += buffer.len() as u64;
            checked?;
            self.check_aligned(address as u64, 0)
        });
        let data = buffers.concat();
        let writable = self.check_writable();
        self.disk.with(|state| {
            writable?;
            aligned?;
            if state.lost_writes > 0 {
                state.lost_writes -= 1;
                return Ok(());
            }
            let partial = |state: &mut State, error| {
                if state.fail.is_some_and(|fail| fail.partial) {
                    // A disk writes whole sectors.
                    let data = data[..data.len() / 2 / SECTOR * SECTOR].to_vec();
                    state.record(Op::Write {
                        ino: self.ino,
                        offset,
                        data,
                    });
                }
                Err(error)
            };
            if let Err(error) = state.check("write")
                && !state.spares(self.ino)
            {
                return partial(state, error);
            }
            if let Err(error) = state.room(self.ino, offset as usize + data.len()) {
                return partial(state, error);
            }
            state.record(Op::Write {
                ino: self.ino,
                offset,
                data: data.clone(),
            });
            Ok(())
        })
    }
}

impl File for MemFile {
    fn read_at(
        &self,
        offset: u64,
        len: usize,
    ) -> impl Future<Output = io::Result<Bytes>> + Send + 'static {
        self.disk.call("read", |state| {
            self.check_aligned(offset, len)?;
            state.read_bytes += len as u64;
            state.direct_reads += u64::from(self.mode == OpenMode::Direct);
            let file = &state.files[self.ino];
            let from = (offset as usize).min(file.len());
            let to = (from + len).min(file.len());
            let hit = |bytes: &Range<usize>| from < bytes.end && bytes.start < to;
            if state.unreadable.get(&self.ino).is_some_and(hit) {
                return Err(io::Error::other("a bad block"));
            }
            Ok(Bytes::copy_from_slice(&file[from..to]))
        })
    }

    fn write_at(
        &self,
        offset: u64,
        buffers: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let take = |state: &mut State| match state.spares(self.ino) {
            true => None,
            false => state.held_write.take(),
        };
        let Some(mut held) = self.disk.with(take) else {
            return ready(self.write_now(offset, &buffers)).left_future();
        };
        let file = self.clone();
        let released = async move { held.changed().map(drop).await };
        (released.map(move |()| file.write_now(offset, &buffers))).right_future()
    }

    fn sync(&self, _kind: SyncKind) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let result = self.disk.with(|state| {
            if let Err(error) = state.check("sync") {
                if state.drop_on_failed_sync {
                    let old = state.synced.get(&self.ino).cloned();
                    state.files[self.ino] = old.unwrap_or_default();
                }
                return Err(error);
            }
            let now = state.files[self.ino].clone();
            state.synced.insert(self.ino, now);
            state.record(Op::Sync { ino: self.ino });
            Ok(())
        });
        match result {
            Err(error) if error.kind() == NO_ANSWER => pending().left_future(),
            result => ready(result).right_future(),
        }
    }

    fn allocate(
        &self,
        offset: u64,
        len: u64,
        allocation: Allocation,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let writable = self.check_writable();
        self.disk.call("allocate", |state| {
            writable?;
            state.room(self.ino, (offset + len) as usize)?;
            if allocation == Allocation::Extend
                && state.files[self.ino].len() < (offset + len) as usize
            {
                state.record(Op::SetLen {
                    ino: self.ino,
                    len: offset + len,
                });
            }
            Ok(())
        })
    }

    fn set_len(&self, len: u64) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let writable = self.check_writable();
        self.disk.call("set_len", |state| {
            writable?;
            state.room(self.ino, len as usize)?;
            state.record(Op::SetLen { ino: self.ino, len });
            Ok(())
        })
    }

    fn len(&self) -> impl Future<Output = io::Result<u64>> + Send + 'static {
        self.disk
            .call("len", |state| Ok(state.files[self.ino].len() as u64))
    }
}

/// Runs a future that never waits.
pub fn now<T>(future: impl Future<Output = T>) -> T {
    future
        .now_or_never()
        .expect("the disk in memory answers at once")
}
