//! What follows if a journal lacks groups that logs may need.
//!
//! | Recovery knows | Result |
//! |---|---|
//! | the entries that are gone, from a [table](super::tables) or a later entry of their log | The log opens. Records that its segment lacks too count as damaged, so no offset is used twice. |
//! | that the last write is damaged, which a power loss can do before any acknowledgement | All logs open. |
//! | that a log may have had entries after its last known one | The log is *held*: it stays closed, and its files unchanged. |
//!
//! In each case, the replicas compare their logs. A held log opens when another replica leads, when an
//! operator accepts the loss, or when a later start finds the whole journal. So a cluster whose nodes
//! all start without the disks of their journals loses nothing.
//!
//! A start first puts `may-lack-records` into the directory of each log that it holds. Then it *notes*
//! the loss, so that later starts hold only those logs. The journal stays until none is held.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, DiskEntry, EntryKind, OpenOptions};
use futures_util::future::try_join_all;
use types::{Uuid, sometimes};

use crate::error::StorageError;
use crate::format::files;
use crate::format::names::{
    self, ENDS_IN_DOUBT, JOURNAL_LOSS_PREFIX, MAY_LACK_RECORDS, parse_dir_name,
};
use crate::write::journal::Journal;
use crate::write::journal::format::{file_name, id_of};
use crate::write::journal::home::{User, list};
use crate::write::journal::reader::{End, Reading};

/// This log does not use the journal.
const METADATA_TOPIC: &str = "__cluster_metadata";
/// So many directories of logs are examined at a time.
const DIRS_MAX: usize = 16;
/// A message names so many logs.
const NAMES_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The newest group is damaged, and may never have been durable.
    UncertainEnd,
    Damaged,
    Unreadable,
    Missing,
    /// It ends before its stored position.
    Outdated,
    /// The log directory is older than the journal's disk, or than another log directory.
    OutdatedLogs,
}

#[derive(Clone)]
pub(super) struct Loss {
    path: PathBuf,
    pub(super) cause: Cause,
    /// The logs whose entries are known to be gone.
    hit: BTreeSet<String>,
    /// If unknown entries are gone: the logs that have a later one.
    ending_later: Option<BTreeSet<String>>,
}

/// What a start makes of its losses.
#[derive(Default)]
pub(super) struct Verdict {
    pub(super) held: BTreeSet<String>,
    /// Why they are held.
    pub(super) cause: String,
    /// The losses that no earlier start has noted.
    pub(super) new: Vec<Loss>,
}

/// Describes what the journals of a stopped node have lost, and nobody has accepted yet. Changes nothing.
///
/// # Errors
/// The disk of the log directory fails.
pub async fn find_losses<D: Disk>(disk: &D, log_dir: &Path) -> Result<Vec<String>, StorageError> {
    let journal = Journal::new(log_dir, User::Check);
    journal.load(disk).await?;
    let state = journal.state.lock();
    let mut lines = Vec::from_iter(state.new_losses.iter().map(Loss::describe));
    if !state.held.is_empty() {
        let because = match lines.iter().any(|it| it.starts_with(&state.held_for)) {
            true => String::new(),
            false => format!(", because {}", state.held_for),
        };
        let logs = some(&state.held);
        lines.push(format!(
            "these logs may lack their newest records{because}: {logs}"
        ));
    }
    Ok(lines)
}

/// Lets those of `logs` that lie in `log_dir` open without the records that its journals have lost.
///
/// # Errors
/// The disk fails.
pub async fn accept_losses<D: Disk>(
    disk: &D,
    log_dir: &Path,
    logs: &[PathBuf],
) -> Result<(), StorageError> {
    let journal = Journal::new(log_dir, User::Repair);
    journal.load(disk).await?;
    let is_held = |dir: &&PathBuf| dir.parent() == Some(log_dir) && journal.holds(dir);
    let held = Vec::from_iter(logs.iter().filter(is_held));
    if !held.is_empty() {
        note_uncertain_ends(disk, log_dir).await?;
    }
    for dir in held {
        release(disk, dir).await?;
    }
    Ok(())
}

impl Journal {
    /// Lets the log `name` in `parent` open. Returns whether it was held.
    pub(crate) async fn release<D: Disk>(
        &self,
        disk: &D,
        parent: &Path,
        name: &str,
    ) -> Result<bool, StorageError> {
        let dir = parent.join(name);
        if !self.holds(&dir) {
            return Ok(false);
        }
        sometimes!(Rare: "a held log follows its leader");
        release(disk, &dir).await?;
        self.state.lock().held.remove(name);
        self.wake.notify_one();
        Ok(true)
    }

    fn holds(&self, dir: &Path) -> bool {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        self.state.lock().held.contains(&*name)
    }

    /// Fails if the log in `dir` must stay closed. The journal is loaded.
    pub(crate) fn check_not_held(&self, dir: &Path) -> Result<(), StorageError> {
        if !self.holds(dir) {
            return Ok(());
        }
        let cause = self.state.lock().held_for.clone();
        let reason = format!(
            "may lack its newest records, because {cause}; {}",
            self.advice()
        );
        Err(StorageError::damaged(dir, reason))
    }

    /// What to do about held logs.
    pub(super) fn advice(&self) -> String {
        format!(
            "a log opens by itself when another replica leads; otherwise stop the node, and either bring \
             the right disk back, or accept the loss with `ottla log repair {} --yes`",
            self.dir().display()
        )
    }

    /// Decides which logs stay closed. Earlier starts have `noted` some losses, and the log directory has
    /// the markers of the `needed` journals.
    pub(super) async fn hold_logs<D: Disk>(
        &self,
        disk: &D,
        listing: &[DiskEntry],
        losses: &BTreeMap<Uuid, Loss>,
        noted: &BTreeSet<Uuid>,
        needed: &BTreeSet<Uuid>,
    ) -> Result<Verdict, StorageError> {
        if losses.is_empty() && noted.is_empty() {
            return Ok(Verdict::default());
        }
        let new = Vec::from_iter(losses.iter().filter(|(id, _)| !noted.contains(id)));
        let unknown = losses.values().find(|it| it.ending_later.is_some());
        // A note without a marker is that of outdated logs, which no journal can complete.
        let is_complete = unknown.is_none() && noted.is_subset(needed);
        let may_write = self.home.user != User::Check;
        if may_write && !new.is_empty() {
            note_uncertain_ends(disk, self.dir()).await?;
        }
        let examine = async |name: &String| {
            let dir = self.dir().join(name);
            let files = list(disk, &dir).await?;
            let was_held = files.iter().any(|it| it.name == MAY_LACK_RECORDS);
            let is_suspect = new.iter().any(|(_, it)| it.may_concern(name, &files));
            match (was_held, is_suspect) {
                (true, _) if may_write && is_complete => release(disk, &dir).await?,
                (false, true) if may_write => create(disk, &dir, MAY_LACK_RECORDS).await?,
                _ => {}
            }
            let is_held = was_held && !is_complete || is_suspect;
            Ok::<_, StorageError>(is_held.then(|| name.clone()))
        };
        let is_log = |it: &&DiskEntry| {
            it.kind == EntryKind::Directory
                && parse_dir_name(&it.name).is_some_and(|(topic, _)| topic != METADATA_TOPIC)
        };
        let logs = Vec::from_iter(listing.iter().filter(is_log).map(|it| &it.name));
        let mut held = BTreeSet::new();
        for part in logs.chunks(DIRS_MAX) {
            let mut examining = Vec::new();
            for name in part {
                examining.push(examine(name));
            }
            held.extend(try_join_all(examining).await?.into_iter().flatten());
        }
        let cause = match unknown {
            Some(loss) => loss.to_string(),
            None => "the log directory is older than another disk of the node".to_owned(),
        };
        let mut verdict = Verdict {
            held,
            cause,
            new: Vec::new(),
        };
        for (id, loss) in new {
            if may_write {
                create(disk, self.dir(), &file_name(JOURNAL_LOSS_PREFIX, *id)).await?;
            }
            verdict.new.push(loss.clone());
        }
        if matches!(self.home.user, User::Node(_)) {
            self.report(&verdict);
        }
        Ok(verdict)
    }

    fn report(&self, verdict: &Verdict) {
        for loss in &verdict.new {
            match loss.cause {
                Cause::UncertainEnd => {
                    tracing::error!(
                        event = "journal_in_doubt",
                        "{loss}; in a cluster, the replicas compare their logs"
                    )
                }
                _ => tracing::error!(
                    event = "journal_damaged",
                    "{}; the logs get all records that are intact",
                    loss.describe()
                ),
            }
        }
        if !verdict.held.is_empty() {
            tracing::error!(
                event = "journal_holds_logs",
                count = verdict.held.len(),
                logs = some(&verdict.held),
                "logs may lack their newest records and stay closed, because {}; {}",
                verdict.cause,
                self.advice()
            );
        }
    }
}

impl Loss {
    /// What the journal in `path` lacks.
    pub(super) fn of(path: &Path, reading: &Reading) -> Option<Loss> {
        let uncertain = (reading.end == End::Uncertain).then_some(Cause::UncertainEnd);
        let gone = reading.entries.iter().filter(|(_, it)| it.is_lost());
        let later = |from: usize| reading.entries[from..].iter().map(|it| it.0.name.clone());
        Some(Loss {
            path: path.into(),
            cause: reading.cause.or(uncertain)?,
            hit: gone.map(|it| it.0.name.clone()).collect(),
            ending_later: reading.last_hole.map(|from| later(from).collect()),
        })
    }

    /// With the names of logs, which not each user may see.
    fn describe(&self) -> String {
        match self.hit.is_empty() {
            true => self.to_string(),
            false => format!("{self}, and has lost writes of {}", some(&self.hit)),
        }
    }

    /// Whether the log with this name and these files may end later than recovery can know.
    fn may_concern(&self, name: &str, files: &[DiskEntry]) -> bool {
        let is_segment =
            |it: &DiskEntry| matches!(names::parse_segment_file(&it.name), Some((_, names::LOG)));
        // Before its first entry, a log has durably created a segment, and deleted the marker of a clean stop.
        let may_have_entries =
            files.iter().any(is_segment) && !files.iter().any(|it| it.name == names::CLEAN);
        match &self.ending_later {
            None => false,
            Some(_) if self.cause == Cause::OutdatedLogs => !files.is_empty(),
            Some(ending_later) => may_have_entries && !ending_later.contains(name),
        }
    }
}

impl std::fmt::Display for Loss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let path = self.path.display();
        match self.cause {
            Cause::UncertainEnd => write!(
                f,
                "the last write to the journal {path} is damaged: either a power loss has interrupted it, \
                 or the logs lack acknowledged records"
            ),
            Cause::Damaged => write!(f, "the journal {path} is damaged"),
            Cause::Unreadable => write!(f, "the journal {path} cannot be read"),
            Cause::Missing => write!(f, "the journal {path} is missing"),
            Cause::Outdated => write!(f, "the journal {path} is older than its log directory"),
            Cause::OutdatedLogs => {
                write!(f, "the log directory is older than the disk with {path}")
            }
        }
    }
}

pub(super) fn note_of(log_dir: &Path, id: Uuid) -> PathBuf {
    log_dir.join(file_name(JOURNAL_LOSS_PREFIX, id))
}

/// The losses that earlier starts have noted in the log directory with this `listing`.
pub(super) fn noted_ids(listing: &[DiskEntry]) -> BTreeSet<Uuid> {
    (listing
        .iter()
        .filter_map(|it| id_of(JOURNAL_LOSS_PREFIX, &it.name)))
    .collect()
}

/// The first of these names, for a message.
fn some(logs: &BTreeSet<String>) -> String {
    let first = Vec::from_iter(logs.iter().take(NAMES_MAX).map(String::as_str)).join(", ");
    match logs.len().saturating_sub(NAMES_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// The file outlasts the journal, so that another crash does not make the ends look certain.
async fn note_uncertain_ends<D: Disk>(disk: &D, log_dir: &Path) -> Result<(), StorageError> {
    create(disk, log_dir, ENDS_IN_DOUBT).await
}

async fn create<D: Disk>(disk: &D, dir: &Path, name: &str) -> Result<(), StorageError> {
    let path = dir.join(name);
    let created = async {
        disk.open(&path, OpenOptions::CREATE).await?;
        disk.sync_dir(dir).await
    };
    created.await.map_err(StorageError::io(&path))
}

async fn release<D: Disk>(disk: &D, dir: &Path) -> Result<(), StorageError> {
    let released: io::Result<()> = async {
        files::remove(disk, &dir.join(MAY_LACK_RECORDS)).await?;
        disk.sync_dir(dir).await
    }
    .await;
    released.map_err(StorageError::io(dir))
}
