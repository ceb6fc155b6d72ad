//! Writes the groups of a journal. [`super::space`] has their places, and [`super::settling`] frees them.
//!
//! The file exists only while it is needed: from the first entry until the node stops, the disk is
//! full, or a write fails.

use std::future::Future;
use std::io;
use std::iter;
use std::ops::Range;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use env::{Clock, Disk, Either, File, OpenMode, OpenOptions, SyncKind, race};
use futures_util::future;
use tokio::sync::Notify;
use types::{Uuid, knob, mutant, sometimes};

use super::format::Group;
use super::space::{Size, Space};
use super::{Journal, Limits, Queued};
use crate::dirs::logs::Logs;
use crate::error::StorageError;
use crate::format::files;
use crate::write::tail::BLOCK;

/// How long to wait after a failure.
pub(super) const RETRY_MS: i64 = 5_000;
/// A smaller group goes to the page cache, because that needs no other thread.
const DIRECT_GROUP_BYTES_MIN: u64 = 64 << 10;
/// A small group that reaches new blocks is followed by so many zeros at most.
const ZEROS_MAX: u64 = 512 << 10;
/// A log with more bytes of entries settles before the others.
const LOG_BYTES_MAX: u64 = 512 << 10;
/// After a faster group, the next sync costs a log less than all others would lose by waiting for it.
const SLOW_GROUP: Duration = Duration::from_micros(500);
/// With more in the queue, the disk has enough to do.
const SHORT_QUEUE_BYTES_MAX: usize = 128 << 10;
/// The shard of a log can be busy with other work.
const SUCCESSOR_MS_MAX: i64 = 1;

pub struct Writer<D: Disk, C> {
    pub(super) journal: Arc<Journal>,
    disk: D,
    pub(super) clock: C,
    id: Uuid,
    mode: OpenMode,
    size: Size,
    /// Only the futures of one task share it.
    space: Mutex<Space>,
    /// Both are notified after each group, for different tasks.
    pub(super) is_used: Notify,
    pub(super) is_active: Notify,
    pub(super) is_half_full: Notify,
}

/// The open file.
struct Rings<D: Disk> {
    file: D::File,
    /// The same file for large groups, if it can have direct I/O.
    direct: Option<D::File>,
    /// The positions that still get zeros. Further parts get none: their disk has no bytes to spare.
    unwritten: Range<u64>,
    has_marker: bool,
    /// It takes no more groups, and is deleted when all logs have settled.
    is_retired: bool,
}

impl<D: Disk> Logs<D> {
    /// The writer for the journal of the log directory with the index `dir`. `id` must be random.
    /// With a `size` of zero, it only deletes the files of earlier processes. `mode` is for large writes.
    pub fn journal_writer<C>(
        &self,
        dir: usize,
        clock: C,
        id: Uuid,
        size: Size,
        mode: OpenMode,
    ) -> Writer<D, C> {
        Writer {
            journal: self.journals[dir].clone(),
            disk: self.disk.clone(),
            clock,
            id,
            mode,
            size,
            space: Mutex::new(Space::new(size)),
            is_used: Notify::new(),
            is_active: Notify::new(),
            is_half_full: Notify::new(),
        }
    }
}

impl<D: Disk, C: Clock> Writer<D, C> {
    /// Runs until `stop` completes. Then all logs settle, and the file is deleted.
    pub async fn run(self, stop: impl Future<Output = ()>) {
        (self.journal.deferred_memory).set_limit(self.size.ring_bytes() as usize / 2);
        race(self.write_until(stop), self.look_after_logs()).await;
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
        let entries = {
            let mut state = self.journal.lock();
            let is_retired = rings.as_ref().is_some_and(|it| it.is_retired);
            let is_loaded = self.journal.loaded.get().is_some_and(Result::is_ok);
            if is_retired || state.is_disk_full || !is_loaded {
                return false;
            }
            state.limits = self.limits();
            self.space().note_logs(state.unsettled.len());
            let entries = state.take_group(self.size.group_bytes_max() as usize);
            if !state.queue.is_empty() {
                self.journal.wake.notify_one();
            }
            entries
        };
        if entries.is_empty() {
            return true;
        }
        let began = self.clock.mono();
        match self.append(rings, &entries).await {
            Ok(false) => true,
            Ok(true) => {
                self.answer(entries, self.clock.mono().since(began)).await;
                true
            }
            Err(error) => {
                tracing::warn!(target: "ottla_storage::journal::writer", event = "journal_paused",
                    %error,
                    "cannot write the journal: logs sync their own files for now, which is slower");
                false
            }
        }
    }

    /// Tells the logs that their group is durable. On a slow disk, it then waits for their
    /// [next entries](super::successor).
    async fn answer(&self, entries: Vec<Queued>, took: Duration) {
        let is_worth_waiting =
            took >= SLOW_GROUP && self.journal.lock().queued_bytes() <= SHORT_QUEUE_BYTES_MAX;
        let mut successors = Vec::new();
        for entry in entries {
            let _ = entry.durable.send(());
            successors.extend(is_worth_waiting.then_some(entry.successor));
        }
        if is_worth_waiting {
            let arrivals = async {
                for successor in successors {
                    successor.arrival().await;
                }
            };
            if let Either::Second(()) = race(arrivals, self.pause(SUCCESSOR_MS_MAX)).await {
                sometimes!(Uncommon: "an announced entry misses its group");
            }
        }
    }

    /// Returns `false` if the ring has no room.
    async fn append(
        &self,
        rings: &mut Option<Rings<D>>,
        entries: &[Queued],
    ) -> Result<bool, StorageError> {
        let failed = |error| StorageError::io(&self.path())(error);
        if rings.is_none() {
            let created = rings.insert(self.create().await.map_err(failed)?);
            // Recovery takes a shorter file for one that was cut.
            created
                .file
                .set_len(self.size.stride())
                .await
                .map_err(failed)?;
            let synced = self.disk.sync_dir(&self.journal.dir).await;
            synced.map_err(failed)?;
        }
        let rings = rings.as_mut().expect("opened above");
        let len = group_len(entries);
        if !self.space().fits(len) && self.space().has_news() {
            sometimes!(Rare: "a full journal records that logs have settled");
            self.write(rings, &[]).await.map_err(failed)?;
        }
        if !self.space().fits(len) {
            return Ok(false);
        }
        self.write(rings, entries).await.map_err(failed)?;
        if !rings.has_marker && !mutant!("JRN-marker") {
            self.create_marker().await.map_err(failed)?;
            rings.has_marker = true;
        }
        Ok(true)
    }

    async fn create(&self) -> io::Result<Rings<D>> {
        let path = self.path();
        let file = self.disk.open(&path, OpenOptions::CREATE).await?;
        let direct = match self.mode {
            OpenMode::Direct => (self.disk.open(&path, files::WRITE.mode(self.mode)).await).ok(),
            OpenMode::Buffered => None,
        };
        self.space().begin_file();
        let head = self.space().head();
        Ok(Rings {
            file,
            direct,
            unwritten: head..head + self.size.ring_bytes(),
            has_marker: false,
            is_retired: false,
        })
    }

    async fn create_marker(&self) -> io::Result<()> {
        let path = self.journal.marker(self.id);
        self.disk.open(&path, OpenOptions::CREATE).await?;
        self.disk.sync_dir(&self.journal.dir).await
    }

    async fn write(&self, rings: &mut Rings<D>, entries: &[Queued]) -> io::Result<()> {
        let place = self.space().place(group_len(entries));
        let (group, at) = (place.group, place.at);
        if place.grows && !mutant!("JRN-parts/d") {
            sometimes!(Uncommon: "the journal gets another part");
            // The group tells recovery to expect this size.
            rings.file.set_len(group.file_bytes_min()).await?;
            rings.file.sync(SyncKind::Urgent).await?;
        }
        let pieces = entries.iter().flat_map(|entry| {
            iter::once(&entry.header[..]).chain(entry.batches.iter().map(|it| &it[..]))
        });
        let bytes = group.encode(self.id, pieces, |len| self.disk.write_buffer(len));
        let is_large =
            bytes.len() as u64 >= DIRECT_GROUP_BYTES_MIN.min(self.size.group_bytes_max());
        let mut buffers = vec![bytes];
        if !is_large {
            buffers.extend(self.zeros_after(rings, group.position..place.end));
        }
        let direct = rings.direct.as_ref().filter(|_| is_large);
        sometimes!(Uncommon: "the journal bypasses the page cache" if direct.is_some());
        let file = direct.unwrap_or(&rings.file);
        let copy = async {
            match mutant!("JRN-copy") {
                true => Ok(()),
                false => {
                    file.write_at(self.size.stride() + at, buffers.clone())
                        .await
                }
            }
        };
        let (copy, first) = future::join(copy, file.write_at(at, buffers.clone())).await;
        copy.and(first)?;
        file.sync(SyncKind::Urgent).await?;
        self.space().advance(&place);
        self.is_used.notify_one();
        self.is_active.notify_one();
        if self.space().is_half_used() {
            self.is_half_full.notify_one();
        }
        Ok(())
    }

    /// A sync of new blocks must also write metadata of the file system. With zeros after this group,
    /// the next ones find written blocks.
    fn zeros_after(&self, rings: &mut Rings<D>, group: Range<u64>) -> Option<Bytes> {
        if group.end <= rings.unwritten.start {
            return None;
        }
        let step = (self.size.ring_bytes() / 64)
            .min(ZEROS_MAX)
            .next_multiple_of(u64::from(BLOCK));
        let end_of_ring = (group.start + 1).next_multiple_of(self.size.ring_bytes());
        let mut end = (group.end + step).min(end_of_ring);
        if !mutant!("JRN-zeros") {
            end = end.min(rings.unwritten.end);
        }
        rings.unwritten.start = end;
        (end > group.end).then(|| vec![0; (end - group.end) as usize].into())
    }

    /// Takes no more entries, and deletes the file if no log needs it.
    async fn retire(&self, rings: &mut Option<Rings<D>>) {
        self.journal.refuse_entries();
        let Some(open) = rings else { return };
        open.is_retired = true;
        if self.settle_all().await && self.journal.delete(&self.disk, self.id).await.is_ok() {
            *rings = None;
        }
    }

    pub(super) fn space(&self) -> MutexGuard<'_, Space> {
        self.space.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `None` if the journal is off.
    fn limits(&self) -> Option<Limits> {
        (self.size.ring_bytes() > 0).then(|| Limits {
            group_bytes: self.size.group_bytes_max() as usize,
            log_bytes: (self.size.ring_bytes() / 16)
                .min(knob!("bytes of a log in the journal": LOG_BYTES_MAX, 200..=4_096))
                as usize,
            busy_bytes: (self.size.ring_bytes() / 64) as usize,
        })
    }

    pub(super) async fn pause(&self, ms: i64) {
        self.clock.sleep_until(self.clock.mono().after_ms(ms)).await;
    }

    fn path(&self) -> PathBuf {
        self.journal.path(self.id)
    }
}

fn group_len(entries: &[Queued]) -> u64 {
    Group::len(entries.iter().map(|it| it.len).sum())
}

impl<D: Disk, C> Drop for Writer<D, C> {
    /// No log may wait for a writer that was cancelled.
    fn drop(&mut self) {
        self.journal.refuse_entries();
    }
}
