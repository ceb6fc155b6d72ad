//! Writes the groups of a journal. [`super::space`] has their places, and [`super::settling`] frees them.
//!
//! The file exists only while it is needed: from the first entry until the node stops, the disk is
//! full, or the logs [bypass](super::watch) it. A probe also creates it for a moment, to measure the device.

use std::future::Future;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::{io, iter};

use env::{Clock, Disk, Either, Mutex, OpenMode, race};
use futures_util::future;
use tokio::sync::Notify;
use types::{Mono, Uuid, knob, sometimes};

use crate::error::StorageError;
use crate::format::files;
use crate::write::journal::format::{group_len, table_room};
use crate::write::journal::lag::Lag;
use crate::write::journal::rings::Rings;
use crate::write::journal::space::{Place, Size, Space};
use crate::write::journal::tables::Recent;
use crate::write::journal::watch::{Bypass, Newest};
use crate::write::journal::{Journal, Limits, Queued};
use crate::write::schedule::route::Device;

/// How long to wait after a failure.
pub(super) const RETRY_MS: i64 = 5_000;
/// A journal on its own disk is given up after this time, because the logs can still sync their files.
const HUNG_MS: i64 = 3_000;
/// So many writes measure the idle device. The first also allocates their blocks.
const PROBES: usize = 4;
/// A log with more bytes of entries settles before the others.
const LOG_BYTES_MAX: u64 = 1 << 20;
/// After a faster group, the next sync costs a log less than all others would lose by waiting for it.
const SLOW_GROUP: Duration = Duration::from_micros(500);
/// With more in the queue, the disk has enough to do.
const SHORT_QUEUE_BYTES_MAX: usize = 128 << 10;
/// The shard of a log can be busy with other work.
const SUCCESSOR_MS_MAX: i64 = 1;

pub struct Writer<D: Disk, C> {
    pub(super) journal: Arc<Journal>,
    pub(super) disk: D,
    pub(super) clock: C,
    pub(super) id: Uuid,
    mode: OpenMode,
    size: Size,
    /// Only the futures of one task share them.
    pub(super) space: Mutex<Space>,
    device: Mutex<Device>,
    pub(super) watched: Mutex<Watched>,
    /// Held while the position is stored.
    pub(super) position_turn: tokio::sync::Mutex<()>,
    /// These four are notified after each group, for different tasks.
    pub(super) has_new_position: Notify,
    pub(super) has_new_group: Notify,
    pub(super) is_used: Notify,
    pub(super) is_active: Notify,
    pub(super) is_half_full: Notify,
}

/// What [`super::watch`] knows of the file.
#[derive(Default)]
pub(super) struct Watched {
    /// It has a marker, and takes groups.
    pub(super) is_marked: bool,
    pub(super) newest: Newest,
    pub(super) tables: Recent,
    pub(super) lag: Lag,
}

impl<D: Disk, C> Writer<D, C> {
    pub(crate) fn new(
        journal: Arc<Journal>,
        disk: D,
        clock: C,
        id: Uuid,
        size: Size,
        mode: OpenMode,
    ) -> Writer<D, C> {
        Writer {
            journal,
            disk,
            clock,
            id,
            mode,
            size,
            space: Mutex::new(Space::new(size)),
            device: Mutex::default(),
            watched: Mutex::default(),
            position_turn: tokio::sync::Mutex::default(),
            has_new_position: Notify::new(),
            has_new_group: Notify::new(),
            is_used: Notify::new(),
            is_active: Notify::new(),
            is_half_full: Notify::new(),
        }
    }
}

impl<D: Disk, C: Clock> Writer<D, C> {
    /// Runs until `stop` completes. Then all logs settle, and the file is deleted.
    pub async fn run(self, stop: impl Future<Output = ()>) {
        (self.journal.deferred_memory).set_limit(self.size.bytes() as usize / 4);
        self.journal.gauge.show(&Device::default());
        race(self.write_until(stop), self.look_after_logs()).await;
    }

    async fn write_until(&self, stop: impl Future<Output = ()>) {
        let (mut stop, mut rings, mut has_old_files) = (pin!(stop), None, true);
        // Once logs are open, the device may never be idle again. After an error on the disk of the logs,
        // the first group tries again.
        if self.limits().is_some()
            && self.journal.load(&self.disk).await.is_ok()
            && let Err(error) = self.probe().await
            && self.journal.home.apart().is_some()
        {
            self.note_failure(error);
        }
        loop {
            has_old_files = has_old_files && !self.journal.delete_old_files(&self.disk).await;
            let next = if self.serve(&mut rings).await {
                future::Either::Left(self.journal.wake.notified())
            } else {
                self.retire(&mut rings).await;
                future::Either::Right(self.wait_for_recovery(rings.is_some()))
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
            let mut state = self.journal.state.lock();
            let is_retired = rings.as_ref().is_some_and(|it| it.is_retired);
            let is_loaded = self.journal.loaded.initialized();
            if is_retired || state.is_disk_full || state.bypass.is_some() || !is_loaded {
                return false;
            }
            state.limits = self.limits();
            self.space.lock().note_logs(state.unsettled.len());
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
                self.bypass(Bypass::Failing(error.to_string()));
                false
            }
        }
    }

    /// Tells the logs that their group is durable. On a slow disk, it then waits for their
    /// [next entries](super::successor).
    async fn answer(&self, entries: Vec<Queued>, took: Duration) {
        let is_worth_waiting =
            took >= SLOW_GROUP && self.journal.state.lock().queued_bytes() <= SHORT_QUEUE_BYTES_MAX;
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
        let written = self.unless_hung(self.write_in_turn(rings, entries)).await;
        if !written.map_err(StorageError::io(&self.path()))? {
            return Ok(false);
        }
        let rings = rings.as_mut().expect("it has a group");
        if !rings.has_marker {
            self.mark().await?;
            rings.has_marker = true;
        }
        Ok(true)
    }

    /// Gives up `work` if a disk of the journal's own hangs. Its writes can still land, but only in a file
    /// that takes no more groups.
    pub(super) async fn unless_hung<T>(
        &self,
        work: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let work = pin!(work);
        if self.journal.home.apart().is_none() {
            return work.await;
        }
        match race(work, self.pause(HUNG_MS)).await {
            Either::First(done) => done,
            Either::Second(()) => Err(io::Error::other("its disk does not respond")),
        }
    }

    async fn write_in_turn(
        &self,
        rings: &mut Option<Rings<D>>,
        entries: &[Queued],
    ) -> io::Result<bool> {
        let rings = match rings {
            Some(rings) => rings,
            None => {
                let rings = rings.insert(self.create().await?);
                self.space.lock().begin_file();
                self.disk.sync_dir(self.journal.home.dir()).await?;
                rings
            }
        };
        let (bytes, bytes_max) = (entry_bytes(entries), self.size.group_bytes_max() as usize);
        let len = group_len(bytes + self.watched.lock().tables.extra_bytes(bytes, bytes_max));
        if !self.space.lock().fits(len) && self.space.lock().has_news() {
            sometimes!(Rare: "a full journal records that logs have settled");
            self.write(rings, &[], group_len(0)).await?;
        }
        let fits = self.space.lock().fits(len);
        if fits {
            self.write(rings, entries, len).await?;
        }
        Ok(fits)
    }

    async fn write(&self, rings: &mut Rings<D>, entries: &[Queued], len: u64) -> io::Result<()> {
        let entry_bytes = entry_bytes(entries);
        let place = self.space.lock().place(entry_bytes, len);
        let tables = (self.watched.lock().tables).fitting(table_room(len, entry_bytes));
        sometimes!(Uncommon: "the journal gets another part" if place.grows);
        let mut pieces = Vec::from_iter(entries.iter().flat_map(|entry| {
            iter::once(&entry.header[..]).chain(entry.batches.iter().map(|it| &it[..]))
        }));
        pieces.extend(tables.iter().map(|it| &it[..]));
        let began = self.clock.mono();
        let bytes = rings.write(&place, &pieces).await?;
        let took = self.measure(bytes, began);
        self.space.lock().advance(&place);
        self.note_group(&place, entries, took);
        self.is_used.notify_one();
        self.is_active.notify_one();
        if self.space.lock().is_half_used() {
            self.is_half_full.notify_one();
        }
        Ok(())
    }

    /// The group at `place` has become durable.
    fn note_group(&self, place: &Place, entries: &[Queued], took: Duration) {
        let (position, at) = (place.position, place.at);
        let is_slow = {
            let mut watched = self.watched.lock();
            let headers = entries.iter().map(|it| &it.header[..]);
            watched.tables.push(position, place.len, headers);
            watched.newest = Newest { position, at };
            self.journal.home.apart().is_some() && watched.lag.note_group(took, self.clock.mono())
        };
        self.has_new_position.notify_one();
        self.has_new_group.notify_one();
        if is_slow {
            sometimes!(Rare: "the logs bypass a slow journal");
            self.bypass(Bypass::Slow);
        }
    }

    /// Measures the device while the journal has no file. Returns the median time of a write.
    pub(super) async fn probe(&self) -> io::Result<Duration> {
        let rings = self.create().await?;
        let measured = async move {
            let mut times = [Duration::ZERO; PROBES];
            for time in &mut times {
                let began = self.clock.mono();
                *time = self.measure(rings.probe().await?, began);
            }
            times.sort_unstable();
            Ok(times[PROBES / 2])
        };
        let measured = measured.await;
        let _ = files::remove(&self.disk, &self.path()).await;
        measured
    }

    async fn create(&self) -> io::Result<Rings<D>> {
        self.journal.check_mounted(&self.disk).await?;
        Rings::create(&self.disk, &self.path(), self.id, self.size, self.mode).await
    }

    /// The device has just written so many bytes. Returns the time that it took.
    fn measure(&self, bytes: u64, began: Mono) -> Duration {
        let (gauge, now) = (&self.journal.gauge, self.clock.mono());
        let mut device = self.device.lock();
        let (journal_bytes, segment_bytes) = gauge.note_written(bytes, device.is_saturated());
        let all_bytes = match self.journal.home.apart() {
            Some(_) => journal_bytes,
            None => journal_bytes + segment_bytes,
        };
        device.note_group(bytes, now.since(began), all_bytes, now);
        gauge.show(&device);
        now.since(began)
    }

    /// Takes no more entries, and deletes the file if no log needs it.
    async fn retire(&self, rings: &mut Option<Rings<D>>) {
        self.journal.refuse_entries();
        let Some(open) = rings else { return };
        open.is_retired = true;
        self.watched.lock().is_marked = false;
        let (journal, paths) = (&self.journal, [self.path()]);
        if self.settle_all().await && journal.delete(&self.disk, self.id, &paths).await.is_ok() {
            *rings = None;
        }
    }

    /// `None` if the journal is off.
    fn limits(&self) -> Option<Limits> {
        (self.size.ring_bytes() > 0 && self.journal.home.fault().is_none()).then(|| Limits {
            group_bytes: self.size.group_bytes_max() as usize,
            log_bytes: (self.size.bytes() / 32)
                .min(knob!("bytes of a log in the journal": LOG_BYTES_MAX, 200..=4_096))
                as usize,
            busy_bytes: (self.size.bytes() / 128) as usize,
        })
    }

    pub(super) async fn pause(&self, ms: i64) {
        self.clock.sleep_until(self.clock.mono().after_ms(ms)).await;
    }

    pub(super) fn path(&self) -> PathBuf {
        self.journal.home.path(self.id)
    }
}

fn entry_bytes(entries: &[Queued]) -> usize {
    entries.iter().map(|it| it.len).sum()
}

impl<D: Disk, C> Drop for Writer<D, C> {
    /// No log may wait for a writer that was cancelled.
    fn drop(&mut self) {
        self.journal.refuse_entries();
    }
}
