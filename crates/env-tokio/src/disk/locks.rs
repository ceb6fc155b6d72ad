//! The locks of directories.
//!
//! Work on a disk thread outlives the task that asked for it. So a lock is released only after the
//! changes that have begun under it, and changes that still wait for a thread fail. Otherwise they
//! could damage the files of the directory's next owner.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use env::Mutex;
use rustix::fs::{FlockOperation, Mode, OFlags};

const LOCK_FILE: &str = ".lock";

/// The locks that one disk holds.
#[derive(Debug, Default)]
pub(super) struct Locks(Mutex<Vec<Arc<DirLock>>>);

#[derive(Debug)]
pub(super) struct DirLock {
    pub(super) dir: PathBuf,
    /// `None` once the lock is released. Each running change is a reader.
    file: RwLock<Option<OwnedFd>>,
}

/// The lock that a path was under when it was opened or named, if there was one.
#[derive(Clone, Debug, Default)]
pub(super) struct Tenure(Option<Arc<DirLock>>);

impl Locks {
    pub(super) fn acquire(&self, dir: &Path) -> io::Result<()> {
        let file = rustix::fs::open(
            dir.join(LOCK_FILE),
            OFlags::CLOEXEC | OFlags::CREATE | OFlags::RDWR,
            Mode::from_raw_mode(0o640),
        )?;
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        self.0.lock().push(Arc::new(DirLock {
            dir: dir.to_owned(),
            file: RwLock::new(Some(file)),
        }));
        Ok(())
    }

    pub(super) fn tenure_of(&self, path: &Path) -> Tenure {
        let held = self.0.lock();
        let above = held.iter().filter(|lock| path.starts_with(&lock.dir));
        Tenure(above.max_by_key(|lock| lock.dir.as_os_str().len()).cloned())
    }

    /// Removes the locks of the chosen directories. The caller must release them.
    pub(super) fn take(&self, is_chosen: impl Fn(&Path) -> bool) -> Vec<Arc<DirLock>> {
        let mut held = self.0.lock();
        held.extract_if(.., |lock| is_chosen(&lock.dir)).collect()
    }
}

impl DirLock {
    /// Blocks until the running changes have ended.
    pub(super) fn release(&self) {
        let mut file = self.file.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(file) = file.take() {
            // Closing is not enough: a child process that is being started has a copy of the descriptor.
            let _ = rustix::fs::flock(&file, FlockOperation::Unlock);
        }
    }
}

impl Tenure {
    /// Keeps the lock until the result is dropped. Fails if the lock was released.
    pub(super) fn hold(&self) -> io::Result<Option<RwLockReadGuard<'_, Option<OwnedFd>>>> {
        let Some(lock) = &self.0 else {
            return Ok(None);
        };
        // Only a release makes this fail. Waiting for it could block a thread that runs tasks.
        match lock.file.try_read() {
            Ok(file) if file.is_some() => Ok(Some(file)),
            _ => Err(io::Error::other(format!(
                "{} was unlocked, and may have another owner",
                lock.dir.display()
            ))),
        }
    }
}
