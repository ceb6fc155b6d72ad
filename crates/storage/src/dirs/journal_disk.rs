//! Opens the disk that holds the journals of a node, or formats it.

use std::future::Future;
use std::path::{Path, PathBuf};

use env::{Disk, Either, race};
use types::Uuid;

use crate::dirs::dir::LogDir;
use crate::dirs::placement::DataDir;
use crate::error::StorageError;
use crate::write::journal::home::{list, needed_ids};
use crate::write::journal::own_disk::{Fault, Link, OwnDisk, Owner};

const FOLDER_SUFFIX: &str = ".journals";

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
