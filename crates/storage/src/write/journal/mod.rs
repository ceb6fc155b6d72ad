//! The journal of a log directory: one sync makes the small writes of many logs durable.
//!
//! A log with few batches to sync gives a copy to the journal, instead of syncing its segment and a
//! claim. These two files are synced later: the log *settles*. After a crash, recovery writes the
//! copies to the segment again ([`replay`]). While the journal is busy, even the write to the segment
//! is [deferred](crate::write::deferred).
//!
//! # Why this is safe
//! * An entry has the number of a claim. `log-state` outdates all claims up to its floor, and so
//!   these entries. Therefore a log settles before it replaces `log-state`, and recovery never
//!   brings back what a truncation has removed.
//! * A new log can have the name and the topic id of an earlier one. It numbers its claims from
//!   another place ([`first_claim`]), so the old entries do not follow its floor.
//! * The place of an entry is used again only when its log has settled ([`space`]).
//! * Only one sync of a file learns that the disk has lost data. So a log and the journal never sync
//!   a file at the same time, and a failure is kept until the node stops. The entries stay, too.
//! * No claim proves an entry yet, so each sector proves itself, and parity repairs it ([`sectors`]).
//!   If that cannot tell a torn write from damage, the replicas compare their logs ([`reader`]).
//! * No log knows that it has entries. So a *marker* and the journal's [`position`] lie beside the logs,
//!   from before the first answer until all logs have settled. With them, a start notices a journal
//!   that is missing, cut or outdated. [`loss`] says what it costs.

mod batches;
mod files;
mod format;
mod gauge;
pub(crate) mod home;
mod lag;
mod left;
mod loss;
mod memory;
pub(crate) mod own_disk;
mod position;
pub(crate) mod reader;
pub(crate) mod replay;
mod rings;
mod sectors;
mod settling;
mod space;
mod successor;
mod tables;
mod trouble;
mod two_rings;
mod watch;
mod writer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, Mutex, OpenOptions, Wall};
use tokio::sync::{Notify, OnceCell, oneshot};
use types::{TopicPartition, Uuid, sometimes};

use crate::format::files::remove;
use crate::format::names::META_PROPERTIES;
use crate::write::failure::Failure;
use crate::write::journal::batches::OldEntries;
use crate::write::journal::files::LogFiles;
use crate::write::journal::gauge::Gauge;
use crate::write::journal::home::Home;
use crate::write::journal::left::OldFile;
use crate::write::journal::loss::Loss;
use crate::write::journal::successor::Successor;
use crate::write::journal::watch::Bypass;

pub(crate) use self::files::OpenFiles;
pub(crate) use self::format::Entry;
pub use self::gauge::Sample;
pub(crate) use self::home::User;
pub use self::loss::{accept_losses, find_losses};
pub(crate) use self::memory::Memory;
pub use self::own_disk::{OwnDisk, Owner};
pub use self::reader::has_needed_groups;
pub use self::space::Size;
pub(crate) use self::successor::{Announcer, Handover};
pub use self::trouble::Trouble;
pub use self::writer::Writer;

/// The claims of a new log are numbered from above the result. Logs that were created in different
/// milliseconds have billions of numbers between them, whichever way the clock has moved.
pub(crate) fn first_claim(now: Wall) -> u64 {
    (now.0.rem_euclid(1 << 31) as u64) << 32
}

/// Recovery skips so many numbers, more than a segment has batches. So it outdates all entries, even
/// if it could not read the newest claim.
pub(crate) const CLAIMS_SKIPPED: u64 = 1 << 26;

/// Whether a log with this floor can have made the claim since. Each segment moves the floor, and
/// has fewer batches than this limit.
fn follows(floor: u64, claim: u64) -> bool {
    (1..1 << 31).contains(&claim.saturating_sub(floor))
}

/// What the logs of a directory share with its [`Writer`].
pub(crate) struct Journal {
    home: Home,
    /// Set when the files of earlier processes are read.
    loaded: OnceCell<()>,
    pub(crate) gauge: Gauge,
    state: Mutex<State>,
    /// Notified when the writer has something to do.
    wake: Notify,
    /// Notified when a log has become [`State::is_large`].
    has_large_log: Notify,
    deferred_memory: Arc<Memory>,
}

#[derive(Default)]
struct State {
    /// `None` while the journal takes no entries.
    limits: Option<Limits>,
    /// The entries of the next groups.
    queue: VecDeque<Queued>,
    /// The bytes of the entries in this second, and in the one before.
    recent_bytes: [usize; 2],
    unsettled: BTreeMap<TopicPartition, Unsettled>,
    /// The files of earlier processes.
    old_files: BTreeMap<Uuid, OldFile>,
    /// The entries of the old files that no recovery has used yet, by the directory of their log.
    old_entries: BTreeMap<String, OldEntries>,
    /// See [`Journal::limit_old_batches`].
    old_bytes_max: Option<usize>,
    /// Another log directory is newer, and has this [generation](crate::dirs::generations).
    older_than: Option<(PathBuf, u64)>,
    /// At the start, any log could lack the newest records that an earlier process had synced.
    has_uncertain_ends: bool,
    /// Entries can be missing between those of a log.
    has_holes: bool,
    /// The losses that this start was the first to find.
    new_losses: Vec<Loss>,
    /// The directories of the logs that [stay closed](loss), and the reason.
    held: BTreeSet<String>,
    held_for: String,
    /// The log directory had `meta.properties` at the start.
    has_owner: bool,
    /// That of its [`own_disk::Link`].
    generation: u64,
    bypass: Option<Bypass>,
    /// Known logs whose directories were absent at the start.
    awaited_logs: BTreeSet<String>,
    is_disk_full: bool,
}

/// Sizes that follow from the size of the journal.
#[derive(Clone, Copy)]
struct Limits {
    /// The entries of a group have at most so many bytes.
    group_bytes: usize,
    /// A log with more bytes of entries settles before the others.
    log_bytes: usize,
    /// With more bytes of entries in a second, logs defer their writes.
    busy_bytes: usize,
}

/// An entry that waits for its group.
struct Queued {
    header: Vec<u8>,
    batches: Vec<Bytes>,
    len: usize,
    /// Without an answer, the log syncs its own files.
    durable: oneshot::Sender<()>,
    successor: Successor,
}

impl State {
    fn is_large(&self, bytes: usize) -> bool {
        self.limits.is_some_and(|limits| bytes > limits.log_bytes)
    }

    fn queued_bytes(&self) -> usize {
        self.queue.iter().map(|it| it.len).sum()
    }

    /// The log settles with these files from now on.
    fn note(&mut self, partition: TopicPartition, files: Arc<dyn LogFiles>) -> &mut Unsettled {
        let new = || Unsettled {
            files: files.clone(),
            turn: Arc::default(),
            failed: None,
            bytes: 0,
        };
        let unsettled = self.unsettled.entry(partition).or_insert_with(new);
        unsettled.files = files;
        unsettled
    }

    /// The oldest entries, as many as fit into a group.
    fn take_group(&mut self, mut room: usize) -> Vec<Queued> {
        let fitting = self.queue.iter().take_while(|entry| {
            let left = room.checked_sub(entry.len);
            left.inspect(|left| room = *left).is_some()
        });
        let count = fitting.count();
        sometimes!(Uncommon: "an entry waits for a later group" if count < self.queue.len());
        self.queue.drain(..count).collect()
    }
}

/// A log with records that are durable only in the journal.
struct Unsettled {
    files: Arc<dyn LogFiles>,
    /// Held while the files are synced. It stays `true` if that is cancelled, and nobody learns the result.
    turn: Arc<tokio::sync::Mutex<bool>>,
    /// Why it could not settle.
    failed: Option<String>,
    /// The size of its entries since it last began to settle.
    bytes: usize,
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the journal of {}", self.dir().display())
    }
}

impl Journal {
    /// The journal of a log directory. It takes no entries until a [`Writer`] runs.
    pub(crate) fn new(logs: &Path, user: User) -> Arc<Journal> {
        let logs = logs.into();
        Arc::new(Journal {
            home: Home { logs, user },
            gauge: Gauge::default(),
            loaded: OnceCell::new(),
            state: Mutex::default(),
            wake: Notify::new(),
            has_large_log: Notify::new(),
            deferred_memory: Arc::default(),
        })
    }

    /// The log directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.home.logs
    }

    /// Whether an entry would probably be taken.
    pub(crate) fn is_open(&self) -> bool {
        self.state.lock().limits.is_some()
    }

    /// Whether logs should [defer](crate::write::deferred) their writes.
    pub(crate) fn is_busy(&self) -> bool {
        let state = self.state.lock();
        let is_much = |limits: Limits| state.recent_bytes.iter().any(|it| *it > limits.busy_bytes);
        state.limits.is_some_and(is_much)
    }

    pub(crate) fn deferred_memory(&self) -> &Arc<Memory> {
        &self.deferred_memory
    }

    /// Makes the batches of `entry` durable. They are written or deferred already, and all
    /// earlier ones are durable. If the journal cannot do it, the log settles.
    pub(crate) async fn commit(
        &self,
        partition: TopicPartition,
        entry: Entry<&str>,
        batches: Vec<Bytes>,
        files: Arc<dyn LogFiles>,
        handover: Handover,
    ) -> Result<(), Failure> {
        let batch_bytes = batches.iter().map(Bytes::len).sum();
        let header = entry.header(batch_bytes);
        let len = header.len() + batch_bytes;
        let written = {
            let mut state = self.state.lock();
            state.recent_bytes[0] = state.recent_bytes[0].saturating_add(len);
            let unsettled = state.note(partition, files);
            unsettled.bytes += len;
            let (is_sound, bytes) = (unsettled.failed.is_none(), unsettled.bytes);
            let fits = state.limits.is_some_and(|it| len <= it.group_bytes);
            (is_sound && fits).then(|| {
                if state.is_large(bytes) {
                    self.has_large_log.notify_one();
                }
                let (durable, written) = oneshot::channel();
                state.queue.push_back(Queued {
                    header,
                    batches,
                    len,
                    durable,
                    successor: handover.successor,
                });
                written
            })
        };
        drop(handover.announcement);
        self.wake.notify_one();
        if let Some(written) = written
            && written.await.is_ok()
        {
            return Ok(());
        }
        sometimes!(Uncommon: "the journal refuses an entry");
        self.settle(partition).await
    }

    pub(crate) fn is_unsettled(&self, partition: TopicPartition) -> bool {
        self.state.lock().unsettled.contains_key(&partition)
    }

    /// Settles with the claim of `files`, so that the same sync serves batches without an entry.
    pub(crate) async fn settle_with(
        &self,
        partition: TopicPartition,
        files: Arc<dyn LogFiles>,
    ) -> Result<(), Failure> {
        sometimes!(Uncommon: "a log settles with a sync that is too large for the journal");
        self.state.lock().note(partition, files);
        self.settle(partition).await
    }

    /// Makes the files of a log durable, so that it does not need its entries any more.
    pub(crate) async fn settle(&self, partition: TopicPartition) -> Result<(), Failure> {
        let turn = self.state.lock().unsettled.get_mut(&partition).map(|it| {
            it.bytes = 0;
            it.turn.clone()
        });
        let Some(turn) = turn else { return Ok(()) };
        let mut is_syncing = turn.lock().await;
        if *is_syncing {
            return Err(Failure::after("a sync was cancelled"));
        }
        // The log can have settled meanwhile, and have new entries.
        let is_same = |it: &Unsettled| Arc::ptr_eq(&it.turn, &turn);
        let files = match self.state.lock().unsettled.get(&partition) {
            Some(it) if is_same(it) => match &it.failed {
                Some(cause) => return Err(Failure::after(cause)),
                None => it.files.clone(),
            },
            _ => return Ok(()),
        };
        *is_syncing = true;
        let synced = files.sync().await;
        *is_syncing = false;
        let mut state = self.state.lock();
        if let Some(unsettled) = state.unsettled.get_mut(&partition).filter(|it| is_same(it)) {
            match &synced {
                Ok(()) if Arc::ptr_eq(&unsettled.files, &files) => {
                    state.unsettled.remove(&partition);
                }
                Err(failure) if failure.fence => {
                    let cause = format!("{} has failed: {}", failure.what, failure.error);
                    tracing::error!(event = "journal_blocked",
                        dir = %self.dir().display(), ?partition, cause,
                        "a log cannot take its records from the journal: repair the disk, then restart the node");
                    unsettled.failed = Some(cause);
                }
                Ok(()) | Err(_) => {}
            }
        }
        synced
    }

    /// Begins the next second. Returns the logs that may have deferred writes, or `None` if the journal
    /// has been idle.
    fn next_second(&self) -> Option<Vec<(TopicPartition, Arc<dyn LogFiles>)>> {
        let mut state = self.state.lock();
        let [last, before] = state.recent_bytes;
        state.recent_bytes = [0, last];
        let logs = state.unsettled.iter().filter(|(_, it)| it.failed.is_none());
        let logs = logs.take_while(|_| !self.deferred_memory.is_empty());
        (last > 0 || before > 0).then(|| logs.map(|(log, it)| (*log, it.files.clone())).collect())
    }

    /// The log with the most bytes of entries, if it is large.
    fn largest_log(&self) -> Option<TopicPartition> {
        let state = self.state.lock();
        let (log, it) = state.unsettled.iter().max_by_key(|(_, it)| it.bytes)?;
        state.is_large(it.bytes).then_some(*log)
    }

    /// Closes the files of the log in the directory `name`, and drops its old entries.
    pub(crate) fn forget(&self, partition: TopicPartition, name: &str) {
        let _files = self.state.lock().unsettled.remove(&partition);
        self.drop_old_entries(name);
    }

    /// Deletes the files of a journal that no log needs any more.
    async fn delete<D: Disk>(&self, disk: &D, id: Uuid, paths: &[PathBuf]) -> io::Result<()> {
        self.check_mounted(disk).await?;
        self.home.unmark(disk, id).await?;
        for path in paths {
            remove(disk, path).await?;
        }
        Ok(())
    }

    /// Fails if the disk of the log directory was unmounted. Nothing may be written in its place.
    async fn check_mounted<D: Disk>(&self, disk: &D) -> io::Result<()> {
        if !self.state.lock().has_owner {
            return Ok(());
        }
        let owner = self.dir().join(META_PROPERTIES);
        disk.open(&owner, OpenOptions::READ).await.map(drop)
    }

    /// On a full disk, the journal gives its space back.
    pub(crate) fn set_disk_full(&self, is_full: bool) {
        self.state.lock().is_disk_full = is_full;
        self.wake.notify_one();
    }

    /// The logs that wait sync their own files, and so do later ones.
    fn refuse_entries(&self) {
        let mut state = self.state.lock();
        (state.limits, state.queue) = Default::default();
    }
}
