//! The files of a journal, and their places.
//!
//! The journal can lie on [a disk of its own](super::own_disk). Its marker and its
//! [position](super::position) always lie beside the logs, and either proves that the journal must
//! exist. The marker names the journal's directory. A node does not follow that name, because the logs
//! may be a copy, and the journal that of their original.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, DiskEntry, File, OpenOptions, SyncKind};
use types::Uuid;

use crate::error::StorageError;
use crate::format::files;
use crate::format::names::{JOURNAL_MARKER_PREFIX, JOURNAL_POSITION_PREFIX, JOURNAL_PREFIX};
use crate::write::journal::format::{file_name, id_of};
use crate::write::journal::own_disk::{Fault, Link, OwnDisk};
use crate::write::journal::position::Position;

pub(crate) struct Home {
    /// The log directory.
    pub(crate) logs: PathBuf,
    pub(crate) user: User,
}

#[derive(PartialEq, Eq)]
pub(crate) enum User {
    /// It can have a folder for the journal on another disk.
    Node(Option<OwnDisk>),
    /// A command that opens logs, and has no settings.
    Repair,
    /// The same, but it changes nothing.
    Check,
}

/// A journal that an earlier process has left.
pub(super) struct Left {
    pub(super) path: PathBuf,
    /// Whether it has a marker or a position.
    pub(super) is_needed: bool,
    pub(super) is_missing: bool,
}

impl Home {
    fn own_disk(&self) -> Option<&OwnDisk> {
        match &self.user {
            User::Node(own_disk) => own_disk.as_ref(),
            User::Repair | User::Check => None,
        }
    }

    /// The journal's own directory, if it has one.
    pub(super) fn apart(&self) -> Option<&Path> {
        self.own_disk().map(|it| &*it.folder)
    }

    /// Why the node must not write to that directory.
    pub(super) fn fault(&self) -> Option<&Fault> {
        self.own_disk()?.fault.as_ref()
    }

    /// Where a new journal goes.
    pub(crate) fn dir(&self) -> &Path {
        self.apart().unwrap_or(&self.logs)
    }

    pub(super) fn path(&self, id: Uuid) -> PathBuf {
        self.dir().join(file_name(JOURNAL_PREFIX, id))
    }

    fn marker(&self, id: Uuid) -> PathBuf {
        self.logs.join(file_name(JOURNAL_MARKER_PREFIX, id))
    }

    pub(super) fn position(&self, id: Uuid) -> PathBuf {
        self.logs.join(file_name(JOURNAL_POSITION_PREFIX, id))
    }

    /// From now on, a start needs the journal.
    pub(super) async fn mark<D: Disk>(&self, disk: &D, id: Uuid, at: &Position) -> io::Result<()> {
        let marker = disk.open(&self.marker(id), OpenOptions::CREATE).await?;
        if let Some(apart) = self.apart() {
            let name = format!("{}\n", apart.display());
            marker.write_at(0, vec![name.into()]).await?;
            marker.sync(SyncKind::All).await?;
        }
        (at.write(disk, &self.position(id), OpenOptions::CREATE, id)).await?;
        disk.sync_dir(&self.logs).await
    }

    /// No log needs the journal any more, so it can be deleted after this.
    pub(super) async fn unmark<D: Disk>(&self, disk: &D, id: Uuid) -> io::Result<()> {
        files::remove(disk, &self.marker(id)).await?;
        files::remove(disk, &self.position(id)).await?;
        disk.sync_dir(&self.logs).await
    }

    /// The journals of the log directory with this `listing`.
    pub(super) async fn left<D: Disk>(
        &self,
        disk: &D,
        listing: &[DiskEntry],
    ) -> Result<BTreeMap<Uuid, Left>, StorageError> {
        let mut paths = BTreeMap::from_iter(journals(&self.logs, listing));
        if let Some(apart) = self.apart()
            && self.fault().is_none_or(|it| it.may_read)
        {
            paths.extend(journals_in(disk, apart).await?);
        }
        let unmarked = |path| Left {
            path,
            is_needed: false,
            is_missing: false,
        };
        let mut left = BTreeMap::from_iter(paths.into_iter().map(|(id, it)| (id, unmarked(it))));
        for id in needed_ids(listing) {
            let mut journal = match left.remove(&id) {
                Some(journal) => journal,
                None => self.named_by_marker(disk, id).await?,
            };
            journal.is_needed = true;
            left.insert(id, journal);
        }
        Ok(left)
    }

    async fn named_by_marker<D: Disk>(&self, disk: &D, id: Uuid) -> Result<Left, StorageError> {
        let marker = self.marker(id);
        let name = match (files::read_whole(disk, &marker).await).map_err(StorageError::io(&marker))
        {
            Err(error) if error.is_starved() => return Err(error),
            name => name.ok().flatten().unwrap_or_default(),
        };
        let dir = match String::from_utf8_lossy(&name).strip_suffix('\n') {
            Some(name) => PathBuf::from(name),
            None => (Link::read(disk, &self.logs).await).map_or(self.logs.clone(), |it| it.folder),
        };
        let is_found =
            !matches!(self.user, User::Node(_)) && journals_in(disk, &dir).await?.contains_key(&id);
        Ok(Left {
            path: dir.join(file_name(JOURNAL_PREFIX, id)),
            is_needed: true,
            is_missing: !is_found,
        })
    }
}

/// The journals that the log directory with this `listing` needs.
pub(crate) fn needed_ids(listing: &[DiskEntry]) -> BTreeSet<Uuid> {
    let id = |name| id_of(JOURNAL_MARKER_PREFIX, name).or(id_of(JOURNAL_POSITION_PREFIX, name));
    listing.iter().filter_map(|it| id(&it.name)).collect()
}

/// A missing directory counts as empty.
pub(crate) async fn list<D: Disk>(disk: &D, dir: &Path) -> Result<Vec<DiskEntry>, StorageError> {
    match disk.list(dir).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listing => listing.map_err(StorageError::io(dir)),
    }
}

/// A dead disk has none.
async fn journals_in<D: Disk>(
    disk: &D,
    dir: &Path,
) -> Result<BTreeMap<Uuid, PathBuf>, StorageError> {
    match list(disk, dir).await {
        Err(error) if error.is_starved() => Err(error),
        listing => Ok(journals(dir, &listing.unwrap_or_default()).collect()),
    }
}

fn journals(dir: &Path, listing: &[DiskEntry]) -> impl Iterator<Item = (Uuid, PathBuf)> {
    (listing.iter()).filter_map(|it| Some((id_of(JOURNAL_PREFIX, &it.name)?, dir.join(&it.name))))
}
