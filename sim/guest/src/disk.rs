//! A disk in memory. It never fails and keeps all writes: faults of disks are left to our own simulator.

use std::collections::BTreeMap;
use std::future::{Ready, ready};
use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use env::{Allocation, Disk, DiskEntry, EntryKind, File, OpenOptions, SyncKind};

/// The disk of one machine. Clones share it, so it outlives a process that is killed.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk(Arc<Mutex<BTreeMap<PathBuf, Entry>>>);

#[derive(Debug)]
enum Entry {
    File(MemoryFile),
    Directory,
}

#[derive(Clone, Debug, Default)]
pub struct MemoryFile(Arc<Mutex<Vec<u8>>>);

fn with<S, T>(state: &Mutex<S>, call: impl FnOnce(&mut S) -> Result<T>) -> Ready<Result<T>> {
    ready(call(&mut state.lock().expect("no call panics")))
}

#[allow(refining_impl_trait, reason = "all calls complete at once")]
impl Disk for MemoryDisk {
    type File = MemoryFile;

    fn open(&self, path: &Path, options: OpenOptions) -> Ready<Result<MemoryFile>> {
        with(&self.0, |entries| match entries.get(path) {
            Some(_) if options.exclusive => Err(ErrorKind::AlreadyExists.into()),
            Some(Entry::File(file)) => Ok(file.clone()),
            Some(Entry::Directory) => Err(ErrorKind::IsADirectory.into()),
            None if options.create
                && path.parent().is_some_and(|dir| entries.contains_key(dir)) =>
            {
                let file = MemoryFile::default();
                entries.insert(path.to_owned(), Entry::File(file.clone()));
                Ok(file)
            }
            None => Err(ErrorKind::NotFound.into()),
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> Ready<Result<()>> {
        with(&self.0, |entries| {
            entries.get(from).ok_or(ErrorKind::NotFound)?;
            let moved: Vec<_> = entries
                .extract_if(.., |path, _| path.starts_with(from))
                .collect();
            for (path, entry) in moved {
                let below = path.iter().skip(from.iter().count());
                entries.insert(to.iter().chain(below).collect(), entry);
            }
            Ok(())
        })
    }

    fn remove_file(&self, path: &Path) -> Ready<Result<()>> {
        with(&self.0, |entries| {
            if entries.keys().any(|other| other.parent() == Some(path)) {
                return Err(ErrorKind::DirectoryNotEmpty.into());
            }
            entries.remove(path).ok_or(ErrorKind::NotFound)?;
            Ok(())
        })
    }

    fn remove_dir(&self, path: &Path) -> Ready<Result<()>> {
        self.remove_file(path)
    }

    fn create_dir_all(&self, path: &Path) -> Ready<Result<()>> {
        with(&self.0, |entries| {
            for dir in path.ancestors() {
                entries.entry(dir.to_owned()).or_insert(Entry::Directory);
            }
            Ok(())
        })
    }

    fn list(&self, dir: &Path) -> Ready<Result<Vec<DiskEntry>>> {
        with(&self.0, |entries| {
            entries.get(dir).ok_or(ErrorKind::NotFound)?;
            let inside = entries
                .iter()
                .filter(|(path, _)| path.parent() == Some(dir));
            let listed = inside.filter_map(|(path, entry)| {
                let name = path.file_name()?.to_str()?.to_owned();
                let kind = match entry {
                    Entry::File(_) => EntryKind::File,
                    Entry::Directory => EntryKind::Directory,
                };
                Some(DiskEntry { name, kind })
            });
            Ok(listed.collect())
        })
    }

    fn sync_dir(&self, _: &Path) -> Ready<Result<()>> {
        ready(Ok(()))
    }

    fn free_bytes(&self, _: &Path) -> Ready<Result<u64>> {
        ready(Ok(1 << 40))
    }

    /// A machine has one process at a time.
    fn lock_dir(&self, _: &Path) -> Ready<Result<()>> {
        ready(Ok(()))
    }
}

#[allow(refining_impl_trait, reason = "all calls complete at once")]
impl File for MemoryFile {
    fn read_at(&self, offset: u64, len: usize) -> Ready<Result<Bytes>> {
        with(&self.0, |bytes| {
            let rest = bytes.get(offset as usize..).unwrap_or_default();
            Ok(Bytes::copy_from_slice(&rest[..len.min(rest.len())]))
        })
    }

    fn write_at(&self, offset: u64, buffers: Vec<Bytes>) -> Ready<Result<()>> {
        with(&self.0, |bytes| {
            let (start, new) = (offset as usize, buffers.concat());
            bytes.resize(bytes.len().max(start + new.len()), 0);
            bytes[start..][..new.len()].copy_from_slice(&new);
            Ok(())
        })
    }

    fn sync(&self, _: SyncKind) -> Ready<Result<()>> {
        ready(Ok(()))
    }

    fn allocate(&self, _: u64, _: u64, _: Allocation) -> Ready<Result<()>> {
        ready(Err(ErrorKind::Unsupported.into()))
    }

    fn set_len(&self, len: u64) -> Ready<Result<()>> {
        with(&self.0, |bytes| {
            bytes.resize(len as usize, 0);
            Ok(())
        })
    }

    fn len(&self) -> Ready<Result<u64>> {
        with(&self.0, |bytes| Ok(bytes.len() as u64))
    }
}
