//! The calls of Linux, and its files in `/proc`.

use std::fs::{File, read_dir, read_to_string};
use std::io::{self, IoSliceMut};
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use env::Allocation;
use rustix::fs::{Advice, FallocateFlags, FsWord, Mode, OFlags};
use rustix::io::{Errno, ReadWriteFlags};
use rustix::process::{Resource, Signal, getrlimit, set_parent_process_death_signal};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::{Counters, FileCalls, Usage};

pub(crate) const FILES: &dyn FileCalls = &Files;

/// For `madvise` on the mapping of large buffers.
pub(crate) const ADVICE_FOR_BUFFERS: libc::c_int = libc::MADV_HUGEPAGE;
/// For `madvise` on pages whose content is not needed any more.
pub(crate) const ADVICE_TO_FREE: libc::c_int = libc::MADV_DONTNEED;

/// `f_type` of ext2, ext3 and ext4.
const EXT_MAGIC: FsWord = 0xEF53;
/// NFS and FUSE only rename a deleted file while it is open. Its directory could not be deleted meanwhile.
const KEEP_OPEN_NAMES: [FsWord; 2] = [rustix::fs::NFS_SUPER_MAGIC, 0x6573_5546];
/// The `libc` crate lacks it.
const F_SETSIG: libc::c_int = 10;
/// `USER_HZ`, the unit of times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Debug)]
struct Files;

impl FileCalls for Files {
    fn open_direct(&self, path: &Path, flags: OFlags, mode: Mode) -> Result<OwnedFd, Errno> {
        rustix::fs::open(path, flags | OFlags::DIRECT, mode)
    }

    fn read_cached(&self, fd: BorrowedFd<'_>, into: &mut [u8], at: u64) -> Result<usize, Errno> {
        rustix::io::preadv2(fd, &mut [IoSliceMut::new(into)], at, ReadWriteFlags::NOWAIT)
    }

    fn advise_random_reads(&self, fd: BorrowedFd<'_>) {
        let _ = rustix::fs::fadvise(fd, 0, None, Advice::Random);
    }

    fn allocate(
        &self,
        fd: BorrowedFd<'_>,
        at: u64,
        len: u64,
        how: Allocation,
    ) -> Result<(), Errno> {
        let flags = match how {
            Allocation::Extend => FallocateFlags::empty(),
            Allocation::KeepLength => FallocateFlags::KEEP_SIZE,
        };
        rustix::fs::fallocate(fd, flags, at, len)
    }

    fn sync_data(&self, fd: BorrowedFd<'_>) -> Result<(), Errno> {
        rustix::fs::fdatasync(fd)
    }

    fn sync_all(&self, fd: BorrowedFd<'_>) -> Result<(), Errno> {
        rustix::fs::fsync(fd)
    }

    fn can_sync_file_system(&self, dir: &Path) -> bool {
        let name = rustix::system::uname();
        name.release().to_str().is_ok_and(is_5_17_or_later)
            && rustix::fs::statfs(dir).is_ok_and(|stat| stat.f_type == EXT_MAGIC)
    }

    fn sync_file_system(&self, fd: BorrowedFd<'_>) -> Result<(), Errno> {
        rustix::fs::syncfs(fd)
    }

    fn can_hold_deleted(&self, path: &Path) -> bool {
        rustix::fs::statfs(path).is_ok_and(|stat| !KEEP_OPEN_NAMES.contains(&stat.f_type))
    }

    /// Linux grants a write lease only to the sole owner.
    fn check_sole_owner(&self, file: &File) -> io::Result<()> {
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
}

fn is_5_17_or_later(release: &str) -> bool {
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map(|part| part.parse::<u32>().unwrap_or(0));
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    version >= (5, 17)
}

pub(crate) fn random_seed() -> io::Result<[u8; 32]> {
    let mut bytes = [0; 32];
    let got = rustix::rand::getrandom(&mut bytes[..], rustix::rand::GetRandomFlags::empty())?;
    // Up to 256 bytes are always returned at once (getrandom(2)).
    assert_eq!(got, bytes.len(), "the kernel cut a seed short");
    Ok(bytes)
}

/// A timer that does not round up to a millisecond, as those of tokio do.
#[derive(Debug)]
pub struct Timer {
    fd: AsyncFd<OwnedFd>,
    armed_for: Option<Instant>,
}

impl Timer {
    /// **Panics** outside of a tokio runtime.
    pub fn new() -> io::Result<Timer> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let fd = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        #[allow(unsafe_code, reason = "tokio has no safe way to wait for a timerfd")]
        // SAFETY: an `OwnedFd` stays open and the same for as long as the `AsyncFd` owns it.
        let fd = unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) }?;
        Ok(Timer {
            fd,
            armed_for: None,
        })
    }

    /// Waits until `due`, which replaces the time of earlier calls.
    pub fn poll_until(&mut self, due: Instant, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let left = due.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Poll::Ready(Ok(()));
            }
            if self.armed_for != Some(due) {
                let once = Itimerspec {
                    it_interval: Timespec::default(),
                    it_value: Timespec::try_from(left).map_err(io::Error::other)?,
                };
                // This also resets the timer, so it is never read.
                timerfd_settime(&self.fd, TimerfdTimerFlags::empty(), &once)?;
                self.armed_for = Some(due);
            }
            ready!(self.fd.poll_read_ready(cx))?.clear_ready();
        }
    }
}

/// Makes this process get SIGTERM when its parent ends.
pub fn stop_with_parent() -> io::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::TERM))?)
}

/// Makes the calling thread nicer by `steps`, if that is possible without the other threads.
pub fn lower_thread_priority(steps: i32) {
    let _ = rustix::process::nice(steps);
}

/// How far this process may raise its limit on open files. `None` means no limit.
#[must_use]
pub fn open_files_max() -> Option<u64> {
    getrlimit(Resource::Nofile).maximum
}

/// The entries of `/proc`, among which each process has a directory.
pub fn process_dirs() -> io::Result<Vec<PathBuf>> {
    Ok(read_dir("/proc")?.flatten().map(|it| it.path()).collect())
}

/// What the process `pid` has used.
pub fn usage_of(pid: u32) -> io::Result<Usage> {
    let read = |file| read_to_string(format!("/proc/{pid}/{file}"));
    let ended = || io::Error::new(io::ErrorKind::NotFound, "it has ended");
    Ok(Usage {
        cpu_seconds: cpu_seconds(&read("stat")?).ok_or_else(ended)?,
        resident_bytes: resident_bytes(&read("status")?).ok_or_else(ended)?,
    })
}

/// What this process has used.
#[must_use]
pub fn own_counters() -> Counters {
    let [io, status, stat] = ["io", "status", "stat"]
        .map(|it| read_to_string(format!("/proc/self/{it}")).unwrap_or_default());
    Counters {
        cpu_seconds: cpu_seconds(&stat),
        resident_bytes: resident_bytes(&status),
        open_files: open_files(),
        disk_read_bytes: field(&io, "read_bytes:"),
        disk_written_bytes: field(&io, "write_bytes:"),
    }
}

fn open_files() -> Option<u64> {
    const DIR: &str = "/proc/self/fd";
    // Since Linux 6.2 the size is the number. Listing thousands takes milliseconds.
    match std::fs::metadata(DIR).ok()?.len() {
        0 => Some(read_dir(DIR).ok()?.count() as u64),
        count => Some(count),
    }
}

fn resident_bytes(status: &str) -> Option<u64> {
    Some(field(status, "VmRSS:")? * 1024)
}

/// The number after `name` in a file such as `/proc/PID/status`.
fn field(file: &str, name: &str) -> Option<u64> {
    let rest = file.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// The user and system time in `/proc/PID/stat`.
fn cpu_seconds(stat: &str) -> Option<f64> {
    // Fields 14 and 15. Field 2 is in brackets, and can contain spaces.
    let fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks: Option<f64> = fields.map(|it| it.parse::<f64>().ok()).sum();
    Some(ticks? / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_kernels() {
        for (release, expected) in [
            ("6.1.0-18-amd64", true),
            ("5.17", true),
            ("5.15.0", false),
            ("5.7.19", false),
            ("4.19.0-26", false),
            ("?", false),
        ] {
            assert_eq!(is_5_17_or_later(release), expected, "{release}");
        }
    }
}
