//! The fallback for systems other than Linux. It keeps every promise of durability, and does without
//! direct I/O, preallocation, `syncfs` and huge pages. `linux` documents the items.

#![cfg_attr(
    target_os = "linux",
    allow(dead_code, reason = "on Linux, only tests use this module")
)]

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use env::Allocation;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Resource, Signal, getpid, getppid, getrlimit, kill_process};
use rustix::time::{ClockId, clock_gettime};

use super::{Counters, FileCalls, Usage};

pub(crate) const FILES: &dyn FileCalls = &Files;

pub(crate) const ADVICE_FOR_BUFFERS: libc::c_int = libc::MADV_NORMAL;
/// `MADV_DONTNEED` frees nothing on these systems.
pub(crate) const ADVICE_TO_FREE: libc::c_int = libc::MADV_FREE;

/// macOS reports no hard limit on open files, but can refuse a soft limit above this (setrlimit(2)).
const OPEN_MAX: u64 = 10_240;
const PARENT_CHECK: Duration = Duration::from_millis(200);

#[derive(Debug)]
struct Files;

impl FileCalls for Files {
    fn open_direct(&self, _: &Path, _: OFlags, _: Mode) -> Result<OwnedFd, Errno> {
        Err(Errno::NOSYS)
    }

    fn read_cached(&self, _: BorrowedFd<'_>, _: &mut [u8], _: u64) -> Result<usize, Errno> {
        Err(Errno::NOSYS)
    }

    fn advise_random_reads(&self, _: BorrowedFd<'_>) {}

    fn allocate(&self, _: BorrowedFd<'_>, _: u64, _: u64, _: Allocation) -> Result<(), Errno> {
        Err(Errno::NOSYS)
    }

    fn sync_data(&self, fd: BorrowedFd<'_>) -> Result<(), Errno> {
        self.sync_all(fd)
    }

    fn sync_all(&self, fd: BorrowedFd<'_>) -> Result<(), Errno> {
        // On macOS, `fsync` leaves the data in the cache of the drive. Some file systems, such as SMB,
        // have nothing better. Any other error can mean lost data, which a second sync would hide.
        #[cfg(target_vendor = "apple")]
        match rustix::fs::fcntl_fullfsync(fd) {
            Err(Errno::NOTSUP | Errno::NOTTY | Errno::INVAL) => {}
            done => return done,
        }
        rustix::fs::fsync(fd)
    }

    fn can_sync_file_system(&self, _: &Path) -> bool {
        false
    }

    fn sync_file_system(&self, _: BorrowedFd<'_>) -> Result<(), Errno> {
        Err(Errno::NOSYS)
    }

    fn can_hold_deleted(&self, _: &Path) -> bool {
        false
    }

    fn check_sole_owner(&self, _: &File) -> io::Result<()> {
        Err(Errno::NOSYS.into())
    }
}

pub(crate) fn random_seed() -> io::Result<[u8; 32]> {
    let mut bytes = [0; 32];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// A timer that does not round up to a millisecond. It has a thread of its own.
#[derive(Debug)]
pub struct Timer {
    alarms: Sender<(Instant, Waker)>,
    armed_for: Option<(Instant, Waker)>,
}

impl Timer {
    pub fn new() -> io::Result<Timer> {
        let (alarms, received) = mpsc::channel();
        let thread = std::thread::Builder::new().name("ottla-timer".to_owned());
        thread.spawn(move || wake_when_due(&received))?;
        Ok(Timer {
            alarms,
            armed_for: None,
        })
    }

    pub fn poll_until(&mut self, due: Instant, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if Instant::now() >= due {
            return Poll::Ready(Ok(()));
        }
        let is_same = |it: &(Instant, Waker)| it.0 == due && it.1.will_wake(cx.waker());
        if !self.armed_for.as_ref().is_some_and(is_same) {
            let alarm = self.armed_for.insert((due, cx.waker().clone())).clone();
            self.alarms.send(alarm).map_err(io::Error::other)?;
        }
        Poll::Pending
    }
}

/// Each alarm replaces the one before. Returns when the timer is dropped.
fn wake_when_due(alarms: &Receiver<(Instant, Waker)>) {
    let mut next = alarms.recv().ok();
    while let Some((due, waker)) = next {
        next = match alarms.recv_timeout(due.saturating_duration_since(Instant::now())) {
            Err(RecvTimeoutError::Timeout) => {
                waker.wake();
                alarms.recv().ok()
            }
            received => received.ok(),
        };
    }
}

/// An orphan gets another parent, which a thread notices.
pub fn stop_with_parent() -> io::Result<()> {
    let parent = getppid();
    let watch = move || {
        while getppid() == parent {
            std::thread::sleep(PARENT_CHECK);
        }
        let _ = kill_process(getpid(), Signal::TERM);
    };
    let thread = std::thread::Builder::new().name("ottla-parent".to_owned());
    thread.spawn(watch).map(drop)
}

/// Does nothing, because `nice` would slow down the whole process.
pub fn lower_thread_priority(_steps: i32) {}

#[must_use]
pub fn open_files_max() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    (limit.maximum).or(limit.current.map(|current| current.max(OPEN_MAX)))
}

pub fn process_dirs() -> io::Result<Vec<PathBuf>> {
    let why = "only Linux shows them in /proc";
    Err(io::Error::new(io::ErrorKind::Unsupported, why))
}

pub fn usage_of(pid: u32) -> io::Result<Usage> {
    let columns = ["-o", "time=", "-o", "rss=", "-p", &pid.to_string()];
    let output = Command::new("ps").args(columns).output()?;
    parse_usage(&String::from_utf8_lossy(&output.stdout))
        .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "`ps` does not list it"))
}

/// Reads a time such as `1-02:03:04` or `3:04.56`, and a size in KiB.
fn parse_usage(line: &str) -> Option<Usage> {
    let (time, kib) = line.trim().split_once(' ')?;
    let parts = time.rsplit([':', '-']).zip([1.0, 60.0, 3_600.0, 86_400.0]);
    let seconds = parts.map(|(part, unit)| Some(part.parse::<f64>().ok()? * unit));
    Some(Usage {
        cpu_seconds: seconds.sum::<Option<f64>>()?,
        resident_bytes: kib.trim().parse::<u64>().ok()? * 1024,
    })
}

#[must_use]
pub fn own_counters() -> Counters {
    let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
    let open = std::fs::read_dir("/dev/fd");
    Counters {
        cpu_seconds: cpu.ok().map(|it| it.as_secs_f64()),
        open_files: open.ok().map(|it| it.count() as u64),
        ..Counters::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_ps_are_understood() {
        let parse = |line| parse_usage(line).map(|it| (it.cpu_seconds, it.resident_bytes));
        assert_eq!(parse("  3:04.50   2048\n"), Some((184.5, 2 << 20)));
        assert_eq!(parse("1-02:03:04 1\n"), Some((93_784.0, 1024)));
        assert_eq!(parse(""), None);
    }
}
