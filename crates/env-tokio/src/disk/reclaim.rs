//! Frees the space of large deleted files in steps.
//!
//! A file system that is mounted with `discard` tells the device about each freed block, and syncs
//! wait meanwhile: 300 ms for a segment of 1 GiB on our test machine. So the name is removed at
//! once, and a thread shortens the file with pauses (docs/internals/storage.md).

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::pool::Pool;

const STEP_BYTES: u64 = 2 << 20;
/// A smaller file is freed at once, and leaves the places in the queue to segments.
const LARGE_FILE_BYTES: u64 = 8 << 20;
/// Each file that waits is open, and so is its directory. Further ones are freed at once.
const FILES_MAX: usize = 64;
/// With less free space than this, getting space is more urgent than latency.
const FREE_BYTES_MIN: u64 = 1 << 30;
/// How often, and how long, to wait for the readers of a file.
const TRIES: usize = 20;
const PAUSE: Duration = Duration::from_millis(10);
/// NFS and FUSE only rename a deleted file while it is open. Its directory could not be deleted meanwhile.
const KEEP_OPEN_NAMES: [rustix::fs::FsWord; 2] = [rustix::fs::NFS_SUPER_MAGIC, 0x6573_5546];
/// The `libc` crate lacks it.
const F_SETSIG: libc::c_int = 10;

#[derive(Debug)]
pub(super) struct Reclaimer {
    pool: Pool,
    room: Arc<Semaphore>,
}

impl Reclaimer {
    pub(super) fn new() -> Reclaimer {
        Reclaimer {
            pool: Pool::new("ottla-reclaim", 1, FILES_MAX),
            room: Arc::new(Semaphore::new(FILES_MAX)),
        }
    }

    /// Runs `unlink`, which deletes or replaces the file at `path`.
    pub(super) fn after(
        &self,
        path: &Path,
        unlink: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let held = self.hold(path);
        unlink()?;
        if let Some((file, dir, permit)) = held {
            self.pool.push(Box::new(move || {
                // A power loss must not bring the name back with a shorter file. After an error,
                // closing the file frees the rest.
                let _ = dir.sync_all().and_then(|()| shrink(&file));
                drop((file, dir, permit));
            }));
        }
        Ok(())
    }

    /// Opens the file and its directory.
    fn hold(&self, path: &Path) -> Option<(File, File, OwnedSemaphorePermit)> {
        let meta = std::fs::symlink_metadata(path).ok()?;
        if !meta.is_file() || meta.len() <= LARGE_FILE_BYTES {
            return None;
        }
        let space = rustix::fs::statvfs(path).ok()?;
        if space.f_bavail.saturating_mul(space.f_frsize) < FREE_BYTES_MIN {
            return None;
        }
        if KEEP_OPEN_NAMES.contains(&rustix::fs::statfs(path).ok()?.f_type) {
            return None;
        }
        let permit = Arc::clone(&self.room).try_acquire_owned().ok()?;
        let file = File::options().write(true).open(path).ok()?;
        Some((file, File::open(path.with_file_name(".")).ok()?, permit))
    }
}

/// Leaves the file alone if anybody can still read it, by another name or by an open descriptor.
fn shrink(file: &File) -> io::Result<()> {
    let meta = file.metadata()?;
    if meta.nlink() > 0 {
        return Ok(());
    }
    let mut tries = 1..;
    while let Err(error) = check_sole_owner(file) {
        if error.kind() != io::ErrorKind::WouldBlock || tries.next() >= Some(TRIES) {
            return Err(error);
        }
        std::thread::sleep(PAUSE);
    }
    for step in (0..meta.len().div_ceil(STEP_BYTES)).rev() {
        let began = Instant::now();
        file.set_len(step * STEP_BYTES)?;
        // Others get the device for half of the time.
        std::thread::sleep(began.elapsed());
    }
    Ok(())
}

/// Linux grants a write lease only if no other descriptor has the file open, in any process.
fn check_sole_owner(file: &File) -> io::Result<()> {
    // If somebody opens the file during the lease, the process gets a signal. The usual one would
    // end it, and `SIGURG` is ignored.
    let calls = [
        (F_SETSIG, libc::SIGURG),
        (libc::F_SETLEASE, libc::F_WRLCK),
        (libc::F_SETLEASE, libc::F_UNLCK),
    ];
    for (command, argument) in calls {
        #[allow(unsafe_code, reason = "rustix has no leases")]
        // SAFETY: the descriptor is open, and these commands take an integer and touch no memory.
        if unsafe { libc::fcntl(file.as_raw_fd(), command, argument) } < 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEN: u64 = 3 * STEP_BYTES + 1;

    /// The length of a deleted file after `shrink`. `keep` runs before the deletion.
    fn length_after<T>(name: &str, keep: impl FnOnce(&Path) -> T) -> (u64, T) {
        let path = std::env::temp_dir().join(format!("ottla-{name}-{}", std::process::id()));
        let file = File::create(&path).unwrap();
        file.set_len(LEN).unwrap();
        let kept = keep(&path);
        std::fs::remove_file(&path).unwrap();
        let _ = shrink(&file);
        (file.metadata().unwrap().len(), kept)
    }

    #[test]
    fn only_a_file_that_nobody_can_read_is_shortened() {
        let (len, has_leases) = length_after("alone", |path| {
            let other = path.with_extension("other");
            let has_leases = check_sole_owner(&File::create(&other).unwrap()).is_ok();
            std::fs::remove_file(other).unwrap();
            has_leases
        });
        assert_eq!(len, if has_leases { 0 } else { LEN });

        assert_eq!(
            length_after("read", |path| File::open(path).unwrap()).0,
            LEN
        );

        let (len, link) = length_after("linked", |path| {
            let link = path.with_extension("link");
            std::fs::hard_link(path, &link).unwrap();
            link
        });
        std::fs::remove_file(link).unwrap();
        assert_eq!(len, LEN);
    }
}
