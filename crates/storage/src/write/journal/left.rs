//! Reads the journals that earlier processes have left.
//!
//! Their entries wait until their log is opened. A file is deleted when no log needs it.
//! [`super::loss`] deals with what is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use env::Disk;
use types::{Uuid, knob};

use crate::error::{StorageError, is_starved};
use crate::format::files;
use crate::format::names::{self, ENDS_IN_DOUBT, JOURNAL_DISK, META_PROPERTIES};
use crate::write::journal::format::Entries;
use crate::write::journal::home::{Left, User, list};
use crate::write::journal::loss::{Cause, Loss, note_of, noted_ids};
use crate::write::journal::own_disk::Link;
use crate::write::journal::position::Position;
use crate::write::journal::reader::{End, Reading, read_entries};
use crate::write::journal::{Journal, batches};

/// For tools, which do not know the memory of the machine.
const OLD_BYTES_MAX: usize = 32 << 20;

#[derive(Default)]
pub(super) struct OldFile {
    /// `None` if the file is missing, or this process must not delete it.
    path: Option<PathBuf>,
    /// The directories of the logs that have entries there.
    logs: BTreeSet<String>,
    /// It has the note of a loss, and stays while any log is held.
    has_note: bool,
}

impl Journal {
    /// The entries of earlier processes for the log in `dir`, including outdated ones.
    pub(crate) async fn old_entries<D: Disk>(
        &self,
        disk: &D,
        dir: &Path,
    ) -> Result<Entries, StorageError> {
        self.load(disk).await?;
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let entries = self.state.lock().old_entries.get(&*name).cloned();
        batches::load(disk, entries.unwrap_or_default()).await
    }

    /// The batches of a file of an earlier process may take so much memory. Call this before they are read.
    pub(crate) fn limit_old_batches(&self, bytes: usize) {
        self.state.lock().old_bytes_max = Some(bytes);
    }

    /// Holds all logs, because the log directory `newer` has a later generation. Call this before the files are read.
    pub(crate) fn set_older_than(&self, newer: &Path, generation: u64) {
        self.state.lock().older_than = Some((newer.into(), generation));
    }

    pub(crate) fn has_holes(&self) -> bool {
        self.state.lock().has_holes
    }

    pub(crate) fn holds_any(&self) -> bool {
        !self.state.lock().held.is_empty()
    }

    pub(crate) fn has_uncertain_ends(&self) -> bool {
        self.state.lock().has_uncertain_ends
    }

    /// Keeps the entries of these logs, although their directories are absent. The names are the short ones of
    /// [`crate::dirs::known`].
    pub(crate) fn await_logs(&self, names: BTreeSet<String>) {
        self.state.lock().awaited_logs = names;
    }

    /// The log with this directory is back, or given up.
    pub(crate) fn release_log(&self, name: &str) {
        if self.awaits(name) {
            self.drop_old_entries(name);
        }
    }

    fn awaits(&self, name: &str) -> bool {
        names::short_name_of(name).is_some_and(|it| self.state.lock().awaited_logs.contains(&it))
    }

    pub(crate) fn drop_old_entries(&self, name: &str) {
        let mut state = self.state.lock();
        if state.old_entries.remove(name).is_some() | state.held.remove(name) {
            self.wake.notify_one();
        }
    }

    /// Returns whether the files of earlier processes are gone.
    pub(super) async fn delete_old_files<D: Disk>(&self, disk: &D) -> bool {
        // If they cannot be read, no log opens, and each tells why.
        if self.load(disk).await.is_err() {
            return false;
        }
        let unneeded: Vec<_> = {
            let state = self.state.lock();
            let is_needed = |file: &OldFile| {
                file.has_note && !state.held.is_empty()
                    || state.old_entries.keys().any(|it| file.logs.contains(it))
            };
            let files = state.old_files.iter().filter(|(_, file)| !is_needed(file));
            let paths = |id, file: &OldFile| {
                let note = file.has_note.then(|| note_of(self.dir(), id));
                Vec::from_iter(note.into_iter().chain(file.path.clone()))
            };
            files.map(|(id, file)| (*id, paths(*id, file))).collect()
        };
        for (id, paths) in unneeded {
            if self.delete(disk, id, &paths).await.is_ok() {
                self.state.lock().old_files.remove(&id);
            }
        }
        self.state.lock().old_files.is_empty()
    }

    /// Reads the files of earlier processes, once.
    pub(crate) async fn load<D: Disk>(&self, disk: &D) -> Result<(), StorageError> {
        let load = || Box::pin(self.read_all(disk));
        self.loaded.get_or_try_init(load).await.copied()
    }

    async fn read_all<D: Disk>(&self, disk: &D) -> Result<(), StorageError> {
        let listing = list(disk, self.dir()).await?;
        let names: BTreeSet<_> = listing.iter().map(|it| &*it.name).collect();
        let (mut files, mut by_log) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        let (mut losses, mut needed) = (BTreeMap::new(), BTreeSet::new());
        for (id, left) in self.home.left(disk, &listing).await? {
            let reading = self.read_left(disk, id, &left).await?;
            if left.is_needed {
                needed.insert(id);
                losses.extend(Loss::of(&left.path, &reading).map(|it| (id, it)));
            }
            let mut logs = BTreeSet::new();
            for (entry, batches) in reading.entries {
                logs.insert(entry.name.clone());
                let of_log = by_log.entry(entry.name.clone()).or_default();
                of_log.push((entry, batches));
            }
            let may_delete = self.home.fault().is_none() || left.path.starts_with(self.dir());
            let file = OldFile {
                path: (may_delete && !left.is_missing).then_some(left.path),
                logs,
                has_note: false,
            };
            files.insert(id, file);
        }
        let link = self.compare_links(disk, &mut losses).await;
        if let Some((newer, generation)) = self.state.lock().older_than.clone() {
            // The id differs from that of each generation of a link.
            let id = Uuid((1 << 64 | u128::from(generation)).to_be_bytes());
            let loss = Loss::of(&newer, &Reading::nothing(Cause::OutdatedLogs));
            losses.extend(loss.map(|it| (id, it)));
        }
        let noted = noted_ids(&listing);
        let verdict = (self.hold_logs(disk, &listing, &losses, &noted, &needed)).await?;
        for id in noted.iter().chain(losses.keys()) {
            files.entry(*id).or_default().has_note = true;
        }
        if let Some((link, true)) = &link {
            let stored = link.write(disk, self.dir()).await;
            // Without a loss, the first journal can store it just as well.
            if !losses.is_empty() {
                stored.map_err(StorageError::io(self.dir()))?;
            }
        }
        if self.home.user == User::Node(None) && needed.is_empty() && names.contains(JOURNAL_DISK) {
            let _ = files::remove(disk, &self.dir().join(JOURNAL_DISK)).await;
        }
        by_log.retain(|name, entries| {
            entries.sort_by_key(|(entry, _)| entry.claim);
            names.contains(&**name) || self.awaits(name)
        });
        let mut state = self.state.lock();
        (state.old_files, state.old_entries) = (files, by_log);
        state.has_uncertain_ends = names.contains(ENDS_IN_DOUBT) || !verdict.new.is_empty();
        state.has_holes = !losses.is_empty();
        state.has_owner = names.contains(META_PROPERTIES);
        state.generation = link.map_or(0, |(link, _)| link.generation);
        (state.held, state.held_for, state.new_losses) = (verdict.held, verdict.cause, verdict.new);
        Ok(())
    }

    async fn read_left<D: Disk>(
        &self,
        disk: &D,
        id: Uuid,
        left: &Left,
    ) -> Result<Reading, StorageError> {
        let (path, is_apart) = (&left.path, !left.path.starts_with(self.dir()));
        if left.is_missing {
            return Ok(Reading::nothing(Cause::Missing));
        }
        if !left.is_needed && is_apart {
            // The logs may be a snapshot, and its entries far beyond their ends.
            return Ok(Reading::default());
        }
        let read = async {
            let stored = Position::read(disk, &self.home.position(id), id).await?;
            let memory = self.state.lock().old_bytes_max.unwrap_or(OLD_BYTES_MAX);
            let memory = knob!("bytes of an old journal in memory": memory, 0..=2_000);
            let mut reading =
                read_entries(disk, path, id, left.is_needed, stored.as_ref(), memory).await?;
            if is_apart && stored.is_some_and(|it| it.settled < reading.settled) {
                reading.lose_end(Cause::OutdatedLogs);
            }
            Ok(reading)
        };
        match read.await {
            Err(error) if is_starved(&error) => Err(StorageError::io(path)(error)),
            Err(_) => Ok(Reading::nothing(Cause::Unreadable)),
            Ok(reading) => {
                if reading.end == End::Torn && reading.cause.is_none() {
                    tracing::info!(file = %path.display(),
                    "the last write to the journal was interrupted before any acknowledgement, and is dropped")
                }
                Ok(reading)
            }
        }
    }

    /// The link that the log directory should have with the journal's own disk, and whether it has
    /// another one.
    async fn compare_links<D: Disk>(
        &self,
        disk: &D,
        losses: &mut BTreeMap<Uuid, Loss>,
    ) -> Option<(Link, bool)> {
        let folder = self.home.apart().filter(|_| self.home.fault().is_none())?;
        let ours = (Link::read(disk, self.dir()).await).filter(|it| it.folder == folder);
        let generation = Link::read(disk, folder).await.map_or(0, |it| it.generation);
        match ours {
            Some(ours) if ours.generation >= generation => return Some((ours, false)),
            Some(_) => {
                let loss = Loss::of(folder, &Reading::nothing(Cause::OutdatedLogs));
                losses.extend(loss.map(|it| (Uuid(u128::from(generation).to_be_bytes()), it)));
            }
            None => {}
        }
        let folder = folder.into();
        Some((Link { folder, generation }, true))
    }
}
