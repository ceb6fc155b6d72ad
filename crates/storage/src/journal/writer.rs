//! Writes the groups of a journal, and lets its logs settle.
//!
//! Invariant: *recorded* <= *settled* <= *head* <= *recorded* + the size of a ring. Recovery needs
//! all groups from the `settled` of the newest group on. So space is free only when a later group
//! has recorded that.
//!
//! The file exists only while it is needed: from the first entry until the node stops, the disk is
//! full, or a write fails.

use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::{Clock, Disk, Either, File, OpenOptions, SyncKind, race};
use futures_util::future::{self, join_all};
use tokio::sync::Notify;
use types::{Uuid, mutant, sometimes};

use super::Journal;
use super::format::{Group, file_name};
use crate::error::StorageError;
use crate::files;
use crate::logs::Logs;
use crate::tail::BLOCK;

/// Logs settle after this time, or when half of the ring is in use.
const SETTLE_MS: i64 = 30_000;
/// So many logs settle at once if it is urgent. Otherwise they settle one by one, because the syncs
/// of the journal wait behind theirs.
const SETTLING_MAX: usize = 32;
/// After one slow sync, a longer pause would let a busy log gather megabytes.
const SETTLE_PAUSE_MS_MAX: i64 = 10;
/// How long to wait after a failure.
const RETRY_MS: i64 = 5_000;
const RING_BYTES_MIN: u64 = 8 * BLOCK as u64;
const GROUP_BYTES_MAX: u64 = 1 << 20;

pub struct Writer<D: Disk, C> {
    journal: Arc<Journal>,
    disk: D,
    clock: C,
    id: Uuid,
    /// Zero if the journal is off.
    ring_bytes: u64,
    /// The position of the next group.
    head: AtomicU64,
    /// The logs of all groups before this position have settled.
    settled: AtomicU64,
    /// Notified after each group, and when half of the ring is in use.
    is_used: Notify,
    is_half_full: Notify,
}

/// The open file.
struct Rings<D: Disk> {
    file: D::File,
    /// The `settled` of the newest durable group.
    recorded: u64,
    /// It takes no more groups, and is deleted when all logs have settled.
    is_retired: bool,
}

impl<D: Disk> Logs<D> {
    /// The writer for the journal of the log directory with the index `dir`. `id` must be random.
    /// The file grows to about `bytes`. With zero, the writer only deletes the files of earlier
    /// processes.
    pub fn journal_writer<C>(&self, dir: usize, clock: C, id: Uuid, bytes: u64) -> Writer<D, C> {
        let ring_bytes = (bytes / 2).next_multiple_of(u64::from(BLOCK));
        Writer {
            journal: self.journals[dir].clone(),
            disk: self.disk.clone(),
            clock,
            id,
            ring_bytes: if bytes == 0 {
                0
            } else {
                ring_bytes.max(RING_BYTES_MIN)
            },
            head: AtomicU64::new(0),
            settled: AtomicU64::new(0),
            is_used: Notify::new(),
            is_half_full: Notify::new(),
        }
    }
}

impl<D: Disk, C: Clock> Writer<D, C> {
    /// Runs until `stop` completes. Then all logs settle, and the file is deleted.
    pub async fn run(self, stop: impl Future<Output = ()>) {
        let settling = future::join(self.keep_settling(), self.keep_settling_large_logs());
        race(self.write_until(stop), settling).await;
    }

    async fn write_until(&self, stop: impl Future<Output = ()>) {
        let (mut stop, mut rings, mut has_old_files) = (pin!(stop), None, true);
        loop {
            has_old_files = has_old_files && !self.journal.delete_old_files(&self.disk).await;
            let next = if self.serve(&mut rings).await {
                future::Either::Left(self.journal.wake.notified())
            } else {
                self.retire(&mut rings).await;
                future::Either::Right(self.pause(RETRY_MS))
            };
            if let Either::First(()) = race(stop.as_mut(), next).await {
                self.retire(&mut rings).await;
                self.journal.delete_old_files(&self.disk).await;
                return;
            }
        }
    }

    /// Writes the entries that wait. Returns whether the journal takes more.
    async fn serve(&self, rings: &mut Option<Rings<D>>) -> bool {
        let (entries, waiters) = {
            let mut state = self.journal.lock();
            let is_retired = rings.as_ref().is_some_and(|it| it.is_retired);
            let is_loaded = self.journal.old_files.get().is_some_and(Result::is_ok);
            if is_retired || state.is_disk_full || !is_loaded {
                return false;
            }
            state.group_bytes_max = self.group_bytes_max() as usize;
            if state.waiters.is_empty() {
                return true;
            }
            let room = Vec::with_capacity(state.group.len());
            let entries = std::mem::replace(&mut state.group, room);
            (entries, std::mem::take(&mut state.waiters))
        };
        match self.append(rings, &entries).await {
            Ok(is_durable) => {
                // A waiter without an answer syncs its own files.
                for waiter in waiters.into_iter().filter(|_| is_durable) {
                    let _ = waiter.send(());
                }
                true
            }
            Err(error) => {
                tracing::warn!(event = "journal_paused", %error,
                    "cannot write the journal: logs sync their own files for now, which is slower");
                false
            }
        }
    }

    /// Returns `false` if the ring has no room.
    async fn append(
        &self,
        rings: &mut Option<Rings<D>>,
        entries: &[u8],
    ) -> Result<bool, StorageError> {
        let failed = |error| StorageError::io(&self.path())(error);
        if rings.is_none() {
            let file = self.disk.open(&self.path(), OpenOptions::CREATE).await;
            *rings = Some(Rings {
                file: file.map_err(failed)?,
                recorded: self.settled.load(Ordering::SeqCst),
                is_retired: false,
            });
            let synced = self.disk.sync_dir(&self.journal.dir).await;
            synced.map_err(failed)?;
        }
        let rings = rings.as_mut().expect("opened above");
        // One block stays free for an empty group, which records that more space is free.
        let needed = Group::len(entries.len()) + Group::len(0);
        let fits =
            |recorded| self.head.load(Ordering::SeqCst) + needed <= recorded + self.ring_bytes;
        if !fits(rings.recorded) && rings.recorded < self.settled.load(Ordering::SeqCst) {
            sometimes!(Rare: "a full journal records that logs have settled");
            self.write(rings, &[]).await.map_err(failed)?;
        }
        if !fits(rings.recorded) {
            return Ok(false);
        }
        self.write(rings, entries).await.map_err(failed)?;
        Ok(true)
    }

    async fn write(&self, rings: &mut Rings<D>, entries: &[u8]) -> io::Result<()> {
        // A group is not split, so it can reach beyond the end of its ring.
        let stride = self.ring_bytes + Group::len(self.group_bytes_max() as usize);
        let group = Group {
            position: self.head.load(Ordering::SeqCst),
            settled: self.settled.load(Ordering::SeqCst),
            stride: u32::try_from(stride).expect("the setting has a limit"),
        };
        let (bytes, at) = (
            group.encode(self.id, entries),
            group.position % self.ring_bytes,
        );
        let head = group.position + bytes.len() as u64;
        if !mutant!("JRN-copy") {
            rings
                .file
                .write_at(stride + at, vec![bytes.clone()])
                .await?;
        }
        rings.file.write_at(at, vec![bytes]).await?;
        rings.file.sync(SyncKind::Data).await?;
        rings.recorded = group.settled;
        self.head.store(head, Ordering::SeqCst);
        self.is_used.notify_one();
        if self.is_half_used() {
            self.is_half_full.notify_one();
        }
        Ok(())
    }

    /// Takes no more entries, and deletes the file if no log needs it.
    async fn retire(&self, rings: &mut Option<Rings<D>>) {
        self.journal.refuse_entries();
        let Some(open) = rings else { return };
        open.is_retired = true;
        if self.settle_all().await && files::remove(&self.disk, &self.path()).await.is_ok() {
            *rings = None;
        }
    }

    async fn keep_settling(&self) {
        loop {
            self.is_used.notified().await;
            let half_full = async {
                while !self.is_half_used() {
                    self.is_half_full.notified().await;
                }
            };
            race(half_full, self.pause(SETTLE_MS)).await;
            while !self.settle_all().await {
                sometimes!(Rare: "a log of the journal cannot settle");
                self.pause(RETRY_MS).await;
            }
        }
    }

    /// All other syncs wait while the disk writes what a log has gathered. So a busy log settles in
    /// small parts, and the others get the disk for as long in between. A log that fails here is
    /// tried again with all others.
    async fn keep_settling_large_logs(&self) {
        loop {
            let Some(log) = self.journal.largest_log().filter(|_| !mutant!("JRN-large")) else {
                self.journal.has_large_log.notified().await;
                continue;
            };
            sometimes!(Uncommon: "a busy log settles before the others");
            let began = self.clock.mono();
            let _ = self.journal.settle(log).await;
            let took = self.clock.mono().since(began);
            self.pause(SETTLE_PAUSE_MS_MAX.min(took.as_millis() as i64))
                .await;
        }
    }

    /// Returns whether all logs of the groups so far have settled. A log that has failed learns it
    /// with its next sync.
    async fn settle_all(&self) -> bool {
        let head = self.head.load(Ordering::SeqCst);
        let mut logs: Vec<_> = self.journal.lock().unsettled.keys().copied().collect();
        if !logs.is_empty() && mutant!("JRN-reuse") {
            logs.clear();
        }
        let mut is_settled = true;
        let mut rest = &logs[..];
        while !rest.is_empty() {
            let is_urgent = !self.journal.is_open() || self.used() >= self.ring_bytes / 4 * 3;
            let count = if is_urgent { SETTLING_MAX } else { 1 };
            let (some, others) = rest.split_at(count.min(rest.len()));
            rest = others;
            let results = join_all(some.iter().map(|log| self.journal.settle(*log))).await;
            is_settled &= results.iter().all(Result::is_ok);
        }
        if is_settled {
            self.settled.fetch_max(head, Ordering::SeqCst);
        }
        is_settled
    }

    fn is_half_used(&self) -> bool {
        self.used() >= self.ring_bytes / 2
    }

    fn used(&self) -> u64 {
        self.head.load(Ordering::SeqCst) - self.settled.load(Ordering::SeqCst)
    }

    fn group_bytes_max(&self) -> u64 {
        (self.ring_bytes / 4).min(GROUP_BYTES_MAX)
    }

    async fn pause(&self, ms: i64) {
        self.clock.sleep_until(self.clock.mono().after_ms(ms)).await;
    }

    fn path(&self) -> PathBuf {
        self.journal.dir.join(file_name(self.id))
    }
}

impl<D: Disk, C> Drop for Writer<D, C> {
    /// No log may wait for a writer that was cancelled.
    fn drop(&mut self) {
        self.journal.refuse_entries();
    }
}
