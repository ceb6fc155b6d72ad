//! Group commit: one sync serves everyone who waits for it.
//!
//! A file is in the queue of its volume at most once, with all who wait for it. A thread that takes it
//! takes them all; those who come while it works wait for the next round, because the running sync
//! promises nothing about writes that complete meanwhile. When many files wait at once, one `syncfs`
//! costs less than a sync for each, and a thread takes the whole queue. An urgent sync bypasses the queue.
//!
//! # What is relied on
//! * A write that completed before [`sync`] was called happened before the system call that serves it:
//!   the caller is in the file's list before the thread takes the list.
//! * Linux keeps, per open file, whether a write-back failed since the last report (`errseq_t`), so
//!   `fdatasync` on the descriptor through which was written reports every loss, exactly once.
//! * `syncfs` reports a failed write-back anywhere on the file system (Linux 5.8 and later), once for the
//!   volume's own descriptor, and says not whose. So after the first failure of any kind on a volume
//!   `syncfs` is not used there any more: each file then hears of its own loss from its own descriptor.
//!   Counter-example otherwise: the write-back of X fails; `syncfs` for A and B reports it and they die;
//!   the next `syncfs`, for X, says all is well. For the same reason, only one `syncfs` runs at a time.
//! * On ext4, `syncfs` flushes the device's cache (`ext4_sync_fs`). Linux reports a failure of that since
//!   5.17. But a file system without a journal writes inodes after that flush, and one that an error has
//!   made read-only does nothing and reports success. So an `fsync` follows, which flushes the first and
//!   fails on the second. Other file systems are served file by file.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Instant;

use env::{IoClass, Mutex, SyncKind};
use flow::device::SyncQueue;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use tokio::sync::oneshot;

use super::DiskOptions;
use super::file::OpenFile;
use super::steps::Steps;
use crate::os::FileCalls;
use crate::pool::Pool;

/// A file system with its threads, and the files that wait to be synced.
#[derive(Debug)]
pub(super) struct Volume {
    pub(super) pool: Pool,
    /// For [`SyncKind::Urgent`].
    pub(super) urgent: Pool,
    /// Producers wait for writes and their space. These must not queue behind the files of a new topic,
    /// or behind another disk that hangs.
    pub(super) writers: Pool,
    /// For the writes of other classes than commits, which can wait for their [`Steps`].
    pub(super) copiers: Pool,
    /// For large reads that probably need the device, and so wait for their [`Steps`].
    pub(super) stepping: Pool,
    /// For the other reads.
    pub(super) readers: Pool,
    pub(super) steps: Steps,
    /// Each file once. Its length is bounded by the number of open files.
    waiting: Mutex<SyncQueue<Arc<OpenFile>>>,
    syncfs: Option<SyncFs>,
    calls: &'static dyn FileCalls,
}

#[derive(Debug)]
struct SyncFs {
    /// Open as long as the volume, so that it hears of every failure since.
    fd: OwnedFd,
    files_min: usize,
    /// False after the first failure on this volume.
    trusted: AtomicBool,
    /// Held from before a call until its failure is noted in `trusted`.
    turn: Mutex<()>,
}

impl SyncFs {
    /// `None` if another call runs, or if the result could not be trusted.
    fn begin(&self) -> Option<(&SyncFs, MutexGuard<'_, ()>)> {
        let turn = self.turn.try_lock()?;
        self.trusted.load(Ordering::Acquire).then_some((self, turn))
    }
}

/// Those who wait for a sync of one file.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    list: Vec<Waiter>,
    /// Whether the file is in its volume's queue or being synced.
    scheduled: bool,
}

#[derive(Debug)]
struct Waiter {
    class: IoClass,
    kind: SyncKind,
    answer: oneshot::Sender<Result<(), Errno>>,
}

/// The class and the kind of the most pressing waiter.
fn pressure<'a>(waiters: impl IntoIterator<Item = &'a Waiter>) -> (IoClass, SyncKind) {
    let mut most = (IoClass::Background, SyncKind::Data);
    for waiter in waiters {
        if waiter.kind == SyncKind::Urgent {
            return (IoClass::Commit, SyncKind::Urgent);
        } else if waiter.class == IoClass::Commit {
            most.0 = IoClass::Commit;
        }
    }
    most
}

impl Volume {
    /// The volume of the directory `dir`.
    pub(super) fn open(
        dir: PathBuf,
        options: &DiskOptions,
        calls: &'static dyn FileCalls,
    ) -> io::Result<Arc<Volume>> {
        let syncfs = match options.syncfs_files_min {
            Some(files_min) if calls.can_sync_file_system(&dir) => {
                let flags = OFlags::CLOEXEC | OFlags::RDONLY | OFlags::DIRECTORY;
                let fd = rustix::fs::open(dir, flags, Mode::empty())?;
                Some(SyncFs {
                    fd,
                    files_min: files_min.max(2),
                    trusted: AtomicBool::new(true),
                    turn: Mutex::default(),
                })
            }
            _ => None,
        };
        Ok(Arc::new(Volume {
            pool: Pool::new("ottla-sync", options.sync_threads_max, usize::MAX),
            urgent: Pool::new("ottla-urgent", options.sync_threads_max, usize::MAX),
            writers: Pool::new("ottla-write", options.threads_max, options.queue_max),
            copiers: Pool::new("ottla-copy", options.threads_max, options.queue_max),
            stepping: Pool::new("ottla-stream", options.read_threads_max, options.queue_max),
            readers: Pool::new("ottla-read", options.read_threads_max, options.queue_max),
            steps: Steps::new(options.slow_sync),
            waiting: Mutex::default(),
            syncfs,
            calls,
        }))
    }

    #[cfg(test)]
    pub(super) fn uses_syncfs(&self) -> bool {
        self.syncfs
            .as_ref()
            .is_some_and(|syncfs| syncfs.trusted.load(Ordering::Acquire))
    }

    pub(super) fn release_unused_threads(&self) {
        for pool in [
            &self.pool,
            &self.urgent,
            &self.writers,
            &self.copiers,
            &self.stepping,
            &self.readers,
        ] {
            pool.release_unused();
        }
    }

    fn enqueue(self: &Arc<Self>, file: Arc<OpenFile>) {
        let volume = Arc::clone(self);
        let (class, kind) = pressure(&file.waiters.lock().list);
        if kind == SyncKind::Urgent {
            self.urgent.push(Box::new(move || volume.serve_one(&file)));
        } else {
            self.waiting.lock().push(class, file);
            self.pool.push(Box::new(move || volume.serve()));
        }
    }

    /// Serves one file, or all of them at once. There is one call per queued file, so after a `syncfs`
    /// the other calls find nothing to do.
    fn serve(self: &Arc<Self>) {
        let mut waiting = self.waiting.lock();
        let syncfs = (self.syncfs.as_ref()).filter(|it| waiting.files() >= it.files_min);
        if let Some((syncfs, _turn)) = syncfs.and_then(SyncFs::begin) {
            let files = waiting.take_all();
            drop(waiting);
            self.serve_all(syncfs, files);
        } else if let Some(file) = waiting.pop() {
            drop(waiting);
            self.serve_one(&file);
        }
    }

    fn serve_one(self: &Arc<Self>, file: &Arc<OpenFile>) {
        let (began, waiters) = (Instant::now(), file.take_waiters());
        let all = waiters.iter().any(|it| it.kind == SyncKind::All);
        let result = self.sync_file(file, all);
        let (class, kind) = pressure(&waiters);
        self.conclude(file, waiters, result);
        self.steps.note_sync(class, kind, began.elapsed());
    }

    /// An urgent sync on the caller's thread, for a write that `began` there.
    pub(super) fn sync_here(&self, file: &OpenFile, began: Instant) -> io::Result<()> {
        let result = self.sync_file(file, false);
        self.note_result(file, result);
        (self.steps).note_sync(IoClass::Commit, SyncKind::Urgent, began.elapsed());
        result.map_err(not_synced)
    }

    fn sync_file(&self, file: &OpenFile, with_metadata: bool) -> Result<(), Errno> {
        if file.is_dead() {
            Err(Errno::IO)
        } else if with_metadata {
            retry(|| self.calls.sync_all(file.fd()))
        } else {
            retry(|| self.calls.sync_data(file.fd()))
        }
    }

    /// The file is marked before its waiters learn of a failure, so that none of them can use it again.
    fn note_result(&self, file: &OpenFile, result: Result<(), Errno>) {
        if result.is_err() {
            file.kill();
            if let Some(syncfs) = &self.syncfs {
                syncfs.trusted.store(false, Ordering::Release);
            }
        }
    }

    fn serve_all(self: &Arc<Self>, syncfs: &SyncFs, files: Vec<Arc<OpenFile>>) {
        let began = Instant::now();
        let batch: Vec<_> = files
            .into_iter()
            .map(|file| {
                let waiters = file.take_waiters();
                (file, waiters)
            })
            .collect();
        let (calls, fd) = (self.calls, syncfs.fd.as_fd());
        let result =
            retry(|| calls.sync_file_system(fd)).and_then(|()| retry(|| calls.sync_all(fd)));
        let (class, kind) = pressure(batch.iter().flat_map(|it| &it.1));
        for (file, waiters) in batch {
            let result = if file.is_dead() {
                Err(Errno::IO)
            } else {
                result
            };
            self.conclude(&file, waiters, result);
        }
        self.steps.note_sync(class, kind, began.elapsed());
    }

    fn conclude(
        self: &Arc<Self>,
        file: &Arc<OpenFile>,
        waiters: Vec<Waiter>,
        result: Result<(), Errno>,
    ) {
        self.note_result(file, result);
        for waiter in waiters {
            // An error means that this waiter was dropped.
            let _ = waiter.answer.send(result);
        }
        if file.next_round() {
            self.enqueue(Arc::clone(file));
        }
    }
}

impl OpenFile {
    fn take_waiters(&self) -> Vec<Waiter> {
        std::mem::take(&mut self.waiters.lock().list)
    }

    /// Whether somebody asked for another sync while this one ran. If not, the file leaves the queue.
    fn next_round(&self) -> bool {
        let mut waiters = self.waiters.lock();
        waiters.scheduled = !waiters.list.is_empty();
        waiters.scheduled
    }
}

/// Makes durable what was written to `file` before this future was first polled.
pub(super) async fn sync(file: Arc<OpenFile>, class: IoClass, kind: SyncKind) -> io::Result<()> {
    file.alive()?;
    let (answer, answered) = oneshot::channel();
    let first = {
        let mut waiters = file.waiters.lock();
        waiters.list.push(Waiter {
            class,
            kind,
            answer,
        });
        !std::mem::replace(&mut waiters.scheduled, true)
    };
    if first {
        file.volume().enqueue(Arc::clone(&file));
    }
    let result = answered.await.expect("every waiter is answered");
    result.map_err(not_synced)
}

fn not_synced(errno: Errno) -> io::Error {
    let error = io::Error::from(errno);
    io::Error::new(
        error.kind(),
        format!("the file could not be synced: {error}"),
    )
}

/// Repeats a sync that a signal has interrupted. After any other error the sync must not be repeated.
pub(super) fn retry(mut call: impl FnMut() -> Result<(), Errno>) -> Result<(), Errno> {
    loop {
        match call() {
            Err(Errno::INTR) => {}
            done => return done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_syncfs_begins_beside_another_or_after_a_failure() {
        let syncfs = SyncFs {
            fd: std::fs::File::open("/").unwrap().into(),
            files_min: 2,
            trusted: AtomicBool::new(true),
            turn: Mutex::default(),
        };
        let first = syncfs.begin();
        assert!(first.is_some() && syncfs.begin().is_none());
        drop(first);
        assert!(syncfs.begin().is_some());
        syncfs.trusted.store(false, Ordering::Release);
        assert!(syncfs.begin().is_none());
    }
}
