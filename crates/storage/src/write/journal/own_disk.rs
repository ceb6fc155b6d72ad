//! A disk that holds the journals of a node (`ottla.disk.journal.dir`), in a folder for each log directory.
//!
//! A node can do without this disk, so no fault of it prevents a start. Each log directory has a
//! [`Link`] to its folder. With it, the node tells an unmounted disk from a new one, and never formats
//! a mount point.

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, Either, race};
use types::{BrokerId, ClusterId, Uuid};

use super::home::{list, needed_ids};
use crate::dirs::dir::LogDir;
use crate::dirs::placement::DataDir;
use crate::error::StorageError;
use crate::format::files;
use crate::format::names::JOURNAL_DISK;

const FOLDER_SUFFIX: &str = ".journals";

/// The folder of a log directory on the disk of the journals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnDisk {
    pub(super) folder: PathBuf,
    /// Why the node runs without a journal.
    pub(super) fault: Option<Fault>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) cause: String,
    pub(super) next: String,
    /// A disk that cannot be written may still have the journals that logs need.
    pub(super) may_read: bool,
}

/// Whose journals the disk holds.
#[derive(Clone, Copy)]
pub struct Owner {
    pub node_id: BrokerId,
    pub cluster_id: ClusterId,
    /// The id that an empty directory gets.
    pub fresh_id: Uuid,
}

impl OwnDisk {
    /// Gives each of `dirs` its folder in `path`. If no log needs the disk, the node waits for it only
    /// until `late` completes. Returns whether the disk was empty, and is formatted.
    pub async fn attach<D: Disk>(
        disk: &D,
        path: &Path,
        owner: Owner,
        dirs: &mut [DataDir],
        late: impl Future<Output = ()>,
    ) -> bool {
        let folder = |id: Uuid| path.join(format!("{id}{FOLDER_SUFFIX}"));
        let (mut folders, mut known, mut is_needed) = (Vec::new(), None, false);
        for dir in &*dirs {
            let Some(id) = dir.id else { continue };
            let link = Link::read(disk, &dir.path).await;
            known = known.or(link.map(|it| it.folder).filter(|it| *it == folder(id)));
            let listing = list(disk, &dir.path).await;
            is_needed |= !listing.is_ok_and(|it| needed_ids(&it).is_empty());
            folders.push(folder(id));
        }
        let opening = open(disk, path, owner, known, &folders);
        let opened = match is_needed {
            true => opening.await,
            false => match race(opening, late).await {
                Either::First(opened) => opened,
                Either::Second(()) => Err(Fault {
                    cause: format!("{}: the disk does not respond", path.display()),
                    next: REPAIR.to_owned(),
                    may_read: false,
                }),
            },
        };
        if let Err(Fault { cause, next, .. }) = &opened {
            tracing::error!(
                event = "journal_dir_unusable",
                cause,
                "the node runs without a journal, so small batches are slow: {next}"
            );
        }
        for dir in dirs {
            dir.journal_dir = dir.id.map(|id| OwnDisk {
                folder: folder(id),
                fault: opened.clone().err(),
            });
        }
        opened == Ok(true)
    }
}

const REPAIR: &str = "repair or replace the disk of ottla.disk.journal.dir, then restart the node";

/// Returns whether the directory is formatted. `known` is a folder that the node has had there.
async fn open<D: Disk>(
    disk: &D,
    path: &Path,
    owner: Owner,
    known: Option<PathBuf>,
    folders: &[PathBuf],
) -> Result<bool, Fault> {
    let fault = |error: StorageError| {
        let is_foreign = matches!(error, StorageError::ForeignDisk { .. });
        let next = match is_foreign {
            true => "mount the right disk at ottla.disk.journal.dir, then restart the node",
            false => REPAIR,
        };
        Fault {
            cause: error.to_string(),
            next: next.to_owned(),
            may_read: !is_foreign,
        }
    };
    let listing = list(disk, path).await.map_err(fault)?;
    if let Some(folder) = known
        && !listing.iter().any(|it| it.name.ends_with(FOLDER_SUFFIX))
    {
        return Err(Fault {
            cause: format!("{}: the disk of the journals is not there", path.display()),
            next: format!(
                "mount it; or, if the disk is a new one, create the folder {} as the node's user; then \
                 restart the node",
                folder.display()
            ),
            may_read: false,
        });
    }
    let (node_id, cluster_id) = (owner.node_id, owner.cluster_id);
    let opened = LogDir::open_for_journals(disk, path.into(), node_id, cluster_id, owner.fresh_id);
    let home = match opened.await {
        Ok(home) => home,
        Err(error) => {
            // The owner of a foreign directory must be able to start.
            disk.unlock_dir(path).await;
            return Err(fault(error));
        }
    };
    let made = async {
        for folder in folders {
            disk.create_dir_all(folder).await?;
        }
        disk.sync_dir(path).await
    };
    made.await.map_err(StorageError::io(path)).map_err(fault)?;
    Ok(home.is_new())
}

/// The file `journal-disk`, which a log directory and its folder both have.
///
/// Each new journal gets the next generation: first in the log directory, and then in the folder. So a
/// log directory with a lower generation than its folder has gone back to a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) folder: PathBuf,
    pub(super) generation: u64,
}

impl Link {
    /// `None` if the file in `dir` is missing or damaged.
    pub(super) async fn read<D: Disk>(disk: &D, dir: &Path) -> Option<Link> {
        let bytes = files::read_whole(disk, &dir.join(JOURNAL_DISK))
            .await
            .ok()??;
        let (crc, line) = std::str::from_utf8(&bytes).ok()?.split_once('\n')?;
        let (generation, folder) = line.strip_suffix('\n')?.split_once(' ')?;
        let link = Link {
            folder: folder.into(),
            generation: generation.parse().ok()?,
        };
        (u32::from_str_radix(crc, 16) == Ok(records::crc32c(line.as_bytes()))).then_some(link)
    }

    pub(super) async fn write<D: Disk>(&self, disk: &D, dir: &Path) -> io::Result<()> {
        let line = format!("{} {}\n", self.generation, self.folder.display());
        let text = format!("{:08x}\n{line}", records::crc32c(line.as_bytes()));
        files::replace_durably(disk, &dir.join(JOURNAL_DISK), text.into()).await
    }
}
