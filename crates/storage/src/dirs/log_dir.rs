//! The logs in a log directory.
//!
//! A partition has the directory `topic-partition`. The file `partition.metadata` in it has the
//! topic id, because an earlier topic can have had the same name. A directory without a known topic
//! is not deleted, but renamed to `...-stray`.

use std::path::{Path, PathBuf};

use env::{Disk, DiskEntry, EntryKind};
use futures_util::future::join_all;
use types::{PartitionIndex, Uuid, knob};

use crate::error::StorageError;
use crate::format::bad_sectors;
use crate::format::listing::read_metadata;
use crate::format::names::{self, parse_dir_name};
use crate::format::state::StateFile;

/// So many topic ids are read at a time. A starting node opens no log before it has them all.
const READS_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDir {
    pub path: PathBuf,
    /// The name of the topic, from the name of the directory.
    pub topic: String,
    /// The partition, from the name of the directory.
    pub partition: PartitionIndex,
    /// The topic id, if the directory has one.
    pub topic_id: Option<Uuid>,
}

/// Lists the directories of partitions in `path`, except renamed ones.
///
/// # Errors
/// The disk fails, or [`StorageError::Damaged`] if neither `partition.metadata` nor `log-state`
/// of a log can be understood.
pub async fn partitions<D: Disk>(disk: &D, path: &Path) -> Result<Vec<PartitionDir>, StorageError> {
    let entries = disk.list(path).await.map_err(StorageError::io(path))?;
    let mut dirs = Vec::new();
    for entry in entries.iter().filter(|it| it.kind == EntryKind::Directory) {
        dirs.extend(
            parse_dir_name(&entry.name).map(|(topic, partition)| PartitionDir {
                path: path.join(&entry.name),
                topic,
                partition,
                topic_id: None,
            }),
        );
    }
    for part in dirs.chunks_mut(knob!("topic ids read at once": READS_MAX)) {
        let ids = join_all(part.iter().map(|dir| read_metadata(disk, &dir.path))).await;
        for (dir, id) in part.iter_mut().zip(ids) {
            dir.topic_id = match id {
                Err(error @ StorageError::Damaged { .. }) => {
                    Some(id_by_state(disk, &dir.path).await?.ok_or(error)?)
                }
                id => id?,
            };
        }
    }
    Ok(dirs)
}

/// The topic id in `log-state`, if this file is valid. It has a checksum, unlike
/// `partition.metadata`.
///
/// # Errors
/// The disk fails.
pub async fn id_by_state<D: Disk>(disk: &D, dir: &Path) -> Result<Option<Uuid>, StorageError> {
    Ok(read_state(disk, dir).await?.map(|it| it.identity.topic_id))
}

/// `None` if `log-state` is missing or damaged.
pub(crate) async fn read_state<D: Disk>(
    disk: &D,
    dir: &Path,
) -> Result<Option<StateFile>, StorageError> {
    let path = dir.join(names::STATE);
    let bytes = bad_sectors::read_whole(disk, &path).await;
    let bytes = bytes.map_err(StorageError::io(&path))?;
    Ok(bytes.and_then(|bytes| StateFile::decode(&bytes).ok()))
}

/// Whether the directory has a log of this topic. One that has lost `partition.metadata` counts if it has segments.
/// Without them it may have been emptied, because an open log writes its other files again. That file alone is no log.
pub(crate) async fn has_log_of<D: Disk>(
    disk: &D,
    dir: &Path,
    id: Uuid,
) -> Result<bool, StorageError> {
    match read_metadata(disk, dir).await? {
        Some(found) if found == id => {
            let entries = disk.list(dir).await.map_err(StorageError::io(dir))?;
            let is_evidence = |it: &DiskEntry| it.name == names::STATE || it.name == names::CLAIMS;
            Ok(entries.iter().any(|it| is_segment(it) || is_evidence(it)))
        }
        Some(_) => Ok(id_by_state(disk, dir).await? == Some(id)),
        None => match disk.list(dir).await {
            Ok(entries) if entries.iter().any(is_segment) => {
                Ok(id_by_state(disk, dir).await? == Some(id))
            }
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(StorageError::io(dir)(error))
            }
            _ => Ok(false),
        },
    }
}

fn is_segment(entry: &DiskEntry) -> bool {
    let name = names::parse_segment_file(&entry.name);
    name.is_some_and(|(_, suffix)| suffix == names::LOG)
}

/// Whether the directory belongs to another topic. `found` is the topic id in `partition.metadata`.
/// `log-state` must have the same id, unless a crash has left neither it nor a segment. Otherwise one of
/// the two files may be damaged, and renaming the directory would replace the log by an empty one.
/// A log without segments can have its records in the journal or in the bucket.
///
/// # Errors
/// The disk fails.
pub async fn is_anothers<D: Disk>(disk: &D, dir: &Path, found: Uuid) -> Result<bool, StorageError> {
    let entries = disk.list(dir).await.map_err(StorageError::io(dir))?;
    let has_segments = entries.iter().any(is_segment);
    Ok((id_by_state(disk, dir).await?).map_or(!has_segments, |id| id == found))
}

/// Durably renames the directory of a log without a known partition. The node deletes it later only
/// if it learns that the topic was deleted.
///
/// # Errors
/// The disk fails.
pub async fn set_aside<D: Disk>(
    disk: &D,
    dir: &Path,
    topic_id: Option<Uuid>,
) -> Result<PathBuf, StorageError> {
    let (Some(parent), Some(name)) = (dir.parent(), dir.file_name()) else {
        return Err(StorageError::damaged(dir, "is no directory of a log"));
    };
    let (_, to) = strays(disk, parent, &name.to_string_lossy(), topic_id).await;
    disk.rename(dir, &to).await.map_err(StorageError::io(dir))?;
    disk.sync_dir(parent)
        .await
        .map_err(StorageError::io(parent))?;
    Ok(to)
}

/// The directories in `parent` that the log with this name has left, and the path for the next one. Each can have
/// records that no other has, so none replaces another.
pub(crate) async fn strays<D: Disk>(
    disk: &D,
    parent: &Path,
    name: &str,
    topic_id: Option<Uuid>,
) -> (Vec<PathBuf>, PathBuf) {
    let mut found = Vec::new();
    loop {
        let suffix = match found.len() {
            0 => names::STRAY_SUFFIX.to_owned(),
            earlier => format!(".{}{}", earlier + 1, names::STRAY_SUFFIX),
        };
        let id = topic_id.unwrap_or(Uuid::ZERO);
        let path = parent.join(names::renamed(name, id, &suffix));
        // After another error than `NotFound`, a rename to this path fails rather than replace files.
        if disk.list(&path).await.is_err() {
            return (found, path);
        }
        found.push(path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_names() {
        let parsed = parse_dir_name("my-topic.x-12");
        assert_eq!(parsed, Some(("my-topic.x".to_owned(), PartitionIndex(12))));
        for bad in [
            "-1",
            "topic",
            "topic-",
            "t-1.00-delete",
            "t-1.00-stray",
            "t-99999999999",
        ] {
            assert_eq!(parse_dir_name(bad), None, "{bad}");
        }
    }
}
