//! The calls that only Linux has, and what stands in for them on other systems, such as macOS.
//!
//! `linux` and `posix` offer the same items, and the target chooses one of them. The tests on Linux
//! run both. Other modules do not test for the operating system.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
pub(crate) mod posix;

use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::panic::RefUnwindSafe;
use std::path::Path;

use env::Allocation;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

#[cfg(target_os = "linux")]
use self::linux as native;
#[cfg(not(target_os = "linux"))]
use self::posix as native;

pub(crate) use native::{ADVICE_FOR_BUFFERS, ADVICE_TO_FREE, FILES, random_seed};
pub use native::{
    Timer, lower_thread_priority, open_files_max, own_counters, process_dirs, stop_with_parent,
    usage_of,
};

/// The calls for files. An error of `NOSYS` means that the system has no such call, and that the
/// caller must do without it.
pub(crate) trait FileCalls: Debug + RefUnwindSafe + Sync {
    /// Opens a file whose reads and writes bypass the page cache.
    fn open_direct(&self, path: &Path, flags: OFlags, mode: Mode) -> Result<OwnedFd, Errno>;

    /// Reads without waiting for the disk. Fails with `AGAIN` if the page cache lacks the bytes.
    fn read_cached(&self, fd: BorrowedFd<'_>, into: &mut [u8], at: u64) -> Result<usize, Errno>;

    /// Advises the kernel not to read ahead.
    fn advise_random_reads(&self, fd: BorrowedFd<'_>);

    fn allocate(&self, fd: BorrowedFd<'_>, at: u64, len: u64, how: Allocation)
    -> Result<(), Errno>;

    /// Makes the content and the length of a file durable.
    fn sync_data(&self, fd: BorrowedFd<'_>) -> Result<(), Errno>;

    /// Makes a file with all its metadata durable, or the names in a directory.
    fn sync_all(&self, fd: BorrowedFd<'_>) -> Result<(), Errno>;

    /// Whether [`FileCalls::sync_file_system`] flushes the device of `dir` and reports failures.
    fn can_sync_file_system(&self, dir: &Path) -> bool;

    fn sync_file_system(&self, fd: BorrowedFd<'_>) -> Result<(), Errno>;

    /// Whether a deleted file there can stay open until [`FileCalls::check_sole_owner`] succeeds.
    fn can_hold_deleted(&self, path: &Path) -> bool;

    /// Fails with `WouldBlock` if another descriptor has the file open, in any process.
    fn check_sole_owner(&self, file: &File) -> io::Result<()>;
}

/// What a process has used.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Usage {
    /// User and system time.
    pub cpu_seconds: f64,
    pub resident_bytes: u64,
}

/// What this process has used. What the system does not tell is `None`.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Counters {
    /// User and system time.
    pub cpu_seconds: Option<f64>,
    pub resident_bytes: Option<u64>,
    /// Files and sockets.
    pub open_files: Option<u64>,
    pub disk_read_bytes: Option<u64>,
    pub disk_written_bytes: Option<u64>,
}

/// The bytes of memory of the machine.
#[must_use]
pub fn physical_memory() -> Option<u64> {
    #[allow(unsafe_code, reason = "rustix does not offer this number")]
    // SAFETY: the call takes an integer and touches no memory.
    let read = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    read(libc::_SC_PHYS_PAGES)?.checked_mul(read(libc::_SC_PAGESIZE)?)
}

/// Makes glibc use `/etc/hosts` and DNS, whatever `/etc/nsswitch.conf` says. Call it before the first thread starts.
///
/// glibc has these two built in. Other sources are shared libraries, and a static program that loads `myhostname`
/// crashes (docs/internals/design-notes.md).
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
#[allow(unsafe_code, reason = "no crate wraps this function of glibc")]
pub fn use_built_in_resolver() {
    use std::ffi::{c_char, c_int};

    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }
    // SAFETY: The declaration is that of <nss.h>. Both strings end with a zero and live for ever.
    let status = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    assert_eq!(status, 0, "glibc knows the database `hosts`");
}

/// Whether this process was started with SIGHUP ignored, as `nohup` does.
#[allow(unsafe_code, reason = "rustix cannot read the action of a signal")]
pub(crate) fn is_hangup_ignored() -> bool {
    // SAFETY: the struct consists of integers and optional pointers, for which zeros are valid.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: without a new action, the call only writes the present one to `action`.
    let result = unsafe { libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) };
    result == 0 && action.sa_sigaction == libc::SIG_IGN
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::{Duration, Instant};

    use super::*;

    #[tokio::test]
    async fn timers_end_at_their_latest_time_and_never_early() {
        let (mut native, mut posix) = (Timer::new().unwrap(), posix::Timer::new().unwrap());
        let far = Instant::now() + Duration::from_secs(3_600);
        for ms in [0, 3, 1] {
            let due = Instant::now() + Duration::from_millis(ms);
            assert!(poll_fn(|cx| native.poll_until(far, cx).is_pending().into()).await);
            poll_fn(|cx| native.poll_until(due, cx)).await.unwrap();
            assert!(Instant::now() >= due);

            let due = Instant::now() + Duration::from_millis(ms);
            assert!(poll_fn(|cx| posix.poll_until(far, cx).is_pending().into()).await);
            poll_fn(|cx| posix.poll_until(due, cx)).await.unwrap();
            assert!(Instant::now() >= due);
        }
    }

    #[test]
    fn seeds_differ() {
        for seed in [random_seed, posix::random_seed] {
            assert_ne!(seed().unwrap(), seed().unwrap());
        }
    }

    #[test]
    fn a_process_knows_its_resources() {
        for counters in [own_counters(), posix::own_counters()] {
            assert!(counters.cpu_seconds.is_some(), "{counters:?}");
            assert!(counters.open_files >= Some(3), "{counters:?}");
        }
        assert!(physical_memory() > Some(1 << 20));
        assert!(posix::open_files_max().is_some_and(|it| it >= 256));
    }
}
