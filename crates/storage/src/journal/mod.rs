//! The journal of a log directory: one sync makes the small writes of many logs durable.
//!
//! A log writes its batches to its segment as always. If they are few, it then gives a copy to the
//! journal instead of syncing the segment and a claim. These two files are synced later: the log
//! *settles*. After a power loss, recovery writes the copies to the segment again ([`replay`]).
//!
//! # Why this is safe
//! * An entry has the number of a claim. `log-state` outdates all claims up to its floor, and so
//!   these entries. Therefore a log settles before it replaces `log-state`, and recovery never
//!   brings back what a truncation has removed.
//! * A new log can have the name and the topic id of an earlier one. It numbers its claims from
//!   another place ([`first_claim`]), so the old entries do not follow its floor.
//! * The place of an entry is used again only when its log has settled ([`writer`]).
//! * Only one sync of a file learns that the disk has lost data. So a log and the journal never sync
//!   a file at the same time, and a failure is kept until the node stops. The entries stay, too.
//! * No claim proves an entry yet, so each is written twice ([`format`]).

mod format;
mod replay;
mod writer;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use env::Wall;
use futures_util::future::BoxFuture;
use tokio::sync::{Notify, OnceCell, oneshot};
use types::{TopicPartition, mutant, sometimes};

pub(crate) use self::format::Entry;
pub use self::writer::Writer;
use crate::job::Failure;

/// Larger writes are not worth two more copies.
pub(crate) const ENTRY_BYTES_MAX: u32 = 32 << 10;
/// The limit for a log with small writes, if a client waits. A sync of the log's own files takes
/// longer, so more arrives meanwhile, and the log would not get back below the other limit.
pub(crate) const AWAITED_ENTRY_BYTES_MAX: u32 = 128 << 10;

/// The claims of a new log are numbered from above the result. Logs that were created in different
/// milliseconds have billions of numbers between them, whichever way the clock has moved.
pub(crate) fn first_claim(now: Wall) -> u64 {
    match mutant!("JRN-new-log") {
        true => 0,
        false => (now.0.rem_euclid(1 << 31) as u64) << 32,
    }
}

/// Recovery skips so many numbers, more than a segment has batches. So it outdates all entries, even
/// if it could not read the newest claim.
pub(crate) const CLAIMS_SKIPPED: u64 = 1 << 26;

/// Whether a log with this floor can have made the claim since. Each segment moves the floor, and
/// has fewer batches than this limit.
fn follows(floor: u64, claim: u64) -> bool {
    (1..1 << 31).contains(&claim.saturating_sub(floor))
}

/// Writes the newest claim of a log, and syncs it with the segment.
pub(crate) type SyncFiles = Arc<dyn Fn() -> BoxFuture<'static, Result<(), Failure>> + Send + Sync>;

/// What the logs of a directory share with its [`Writer`].
pub(crate) struct Journal {
    dir: PathBuf,
    /// The files that earlier processes have left, or the one that is damaged.
    old_files: OnceCell<Result<Vec<PathBuf>, PathBuf>>,
    state: Mutex<State>,
    /// Notified when the writer has something to do.
    wake: Notify,
    /// Notified when a log has become [`State::is_large`].
    has_large_log: Notify,
}

#[derive(Default)]
struct State {
    /// The size of the next group at most. Zero while the journal takes no entries.
    group_bytes_max: usize,
    /// The entries of the next group, and who waits for them.
    group: Vec<u8>,
    waiters: Vec<oneshot::Sender<()>>,
    unsettled: BTreeMap<TopicPartition, Unsettled>,
    /// The entries of the old files that no recovery has used yet, by the directory of their log.
    old_entries: BTreeMap<String, Vec<(Entry<String>, Bytes)>>,
    is_disk_full: bool,
}

impl State {
    /// Whether a log with so many bytes of entries settles before the others.
    fn is_large(&self, bytes: usize) -> bool {
        self.group_bytes_max > 0 && bytes > self.group_bytes_max / 2
    }
}

/// A log with records that are durable only in the journal.
struct Unsettled {
    sync_files: SyncFiles,
    /// Held while the files are synced. It stays `true` if that is cancelled, and nobody learns the result.
    turn: Arc<tokio::sync::Mutex<bool>>,
    failed: Option<io::ErrorKind>,
    /// The size of its entries since it last began to settle.
    bytes: usize,
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the journal of {}", self.dir.display())
    }
}

impl Journal {
    /// The journal of the log directory `dir`. It takes no entries until a [`Writer`] runs.
    pub(crate) fn new(dir: PathBuf) -> Arc<Journal> {
        Arc::new(Journal {
            dir,
            old_files: OnceCell::new(),
            state: Mutex::default(),
            wake: Notify::new(),
            has_large_log: Notify::new(),
        })
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether an entry would probably be taken.
    pub(crate) fn is_open(&self) -> bool {
        self.lock().group_bytes_max > 0
    }

    /// Makes the batches of `entry` durable. They are written to their segment already, and all
    /// earlier ones are durable. If the journal cannot do it, the log settles.
    pub(crate) async fn commit(
        &self,
        partition: TopicPartition,
        entry: Entry<&str>,
        batches: Vec<Bytes>,
        sync_files: SyncFiles,
    ) -> Result<(), Failure> {
        let written = {
            let mut state = self.lock();
            let unsettled = state
                .unsettled
                .entry(partition)
                .or_insert_with(|| Unsettled {
                    sync_files: sync_files.clone(),
                    turn: Arc::default(),
                    failed: None,
                    bytes: 0,
                });
            unsettled.sync_files = sync_files;
            unsettled.bytes += entry.len(&batches);
            let (is_sound, bytes) = (unsettled.failed.is_none(), unsettled.bytes);
            let fits = state.group.len() + entry.len(&batches) <= state.group_bytes_max;
            (is_sound && fits).then(|| {
                if state.is_large(bytes) {
                    self.has_large_log.notify_one();
                }
                entry.encode(&batches, &mut state.group);
                let (waiter, written) = oneshot::channel();
                state.waiters.push(waiter);
                written
            })
        };
        drop(batches);
        self.wake.notify_one();
        if let Some(written) = written
            && written.await.is_ok()
        {
            return Ok(());
        }
        sometimes!(Uncommon: "the journal refuses an entry");
        self.settle(partition).await
    }

    /// Makes the files of a log durable, so that it does not need its entries any more.
    pub(crate) async fn settle(&self, partition: TopicPartition) -> Result<(), Failure> {
        let turn = self.lock().unsettled.get_mut(&partition).map(|it| {
            it.bytes = 0;
            it.turn.clone()
        });
        let Some(turn) = turn else { return Ok(()) };
        let mut is_syncing = turn.lock().await;
        if *is_syncing {
            return Err(Failure::of_earlier_sync(io::ErrorKind::Interrupted));
        }
        // The log can have settled meanwhile, and have new entries.
        let is_same = |it: &Unsettled| Arc::ptr_eq(&it.turn, &turn);
        let sync_files = match self.lock().unsettled.get(&partition) {
            Some(it) if is_same(it) => match it.failed {
                Some(kind) if !mutant!("JRN-failed") => return Err(Failure::of_earlier_sync(kind)),
                _ => it.sync_files.clone(),
            },
            _ => return Ok(()),
        };
        *is_syncing = true;
        let synced = sync_files().await;
        *is_syncing = false;
        let mut state = self.lock();
        if let Some(unsettled) = state.unsettled.get_mut(&partition).filter(|it| is_same(it)) {
            match &synced {
                Ok(()) if Arc::ptr_eq(&unsettled.sync_files, &sync_files) => {
                    state.unsettled.remove(&partition);
                }
                Err(failure) if failure.fence => unsettled.failed = Some(failure.error.kind()),
                Ok(()) | Err(_) => {}
            }
        }
        synced
    }

    /// The log with the most bytes of entries, if it is large.
    fn largest_log(&self) -> Option<TopicPartition> {
        let state = self.lock();
        let (log, it) = state.unsettled.iter().max_by_key(|(_, it)| it.bytes)?;
        state.is_large(it.bytes).then_some(*log)
    }

    /// Closes the files of the log in the directory `name`, and drops its old entries.
    pub(crate) fn forget(&self, partition: TopicPartition, name: &str) {
        let _files = self.lock().unsettled.remove(&partition);
        self.drop_old_entries(name);
    }

    /// On a full disk, the journal gives its space back.
    pub(crate) fn set_disk_full(&self, is_full: bool) {
        self.lock().is_disk_full = is_full;
        self.wake.notify_one();
    }

    /// The logs that wait sync their own files, and so do later ones.
    fn refuse_entries(&self) {
        let mut state = self.lock();
        (state.group_bytes_max, state.group, state.waiters) = Default::default();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
