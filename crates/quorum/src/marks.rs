//! Empty files with which a node that has stopped itself also stops its later starts.

use std::path::Path;

use env::{Disk, OpenOptions};
use storage::error::StorageError;

use super::{QuorumError, ahead, missed};

/// Returns why the node must not start, if it has left a mark.
pub async fn check_marks(disk: &impl Disk, log_dir: &Path) -> Result<(), QuorumError> {
    if exists(disk, &log_dir.join(missed::MARK)).await {
        return Err(QuorumError::LostDisk);
    }
    if exists(disk, &ahead::mark_path(log_dir)).await {
        return Err(ahead::error(log_dir));
    }
    Ok(())
}

pub(crate) async fn exists(disk: &impl Disk, path: &Path) -> bool {
    disk.open(path, OpenOptions::READ).await.is_ok()
}

/// The node stops in any case, so a failure is only logged.
pub(crate) async fn create(disk: &impl Disk, path: &Path) {
    let marking = async {
        disk.open(path, OpenOptions::CREATE).await?;
        disk.sync_dir(parent(path)).await
    };
    if let Err(error) = marking.await {
        tracing::warn!(event = "metadata_write_failed",
            %error, "cannot create the file {}", path.display());
    }
}

pub(crate) async fn remove(disk: &impl Disk, path: &Path) -> Result<(), StorageError> {
    let removing = async {
        if exists(disk, path).await {
            disk.remove_file(path).await?;
            disk.sync_dir(parent(path)).await?;
        }
        Ok(())
    };
    removing.await.map_err(StorageError::io(path))
}

fn parent(path: &Path) -> &Path {
    path.parent().expect("a mark is in a directory")
}
