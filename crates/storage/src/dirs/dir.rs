//! The log directory of a node, with its owner.
//!
//! The file `meta.properties`, in Kafka's format, has the cluster and the node of the directory. A
//! node refuses a directory of another node or cluster, and one with logs but without this file. So
//! a swapped or emptied disk does not look like a new one.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use env::{Disk, DiskEntry, EntryKind, File, SyncKind};
use types::{BrokerId, ClusterId, Uuid};

use crate::error::StorageError;
use crate::format::files;
use crate::format::names;

const META: &str = "meta.properties";

/// An open log directory. It is locked until the disk is dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDir {
    path: PathBuf,
    cluster_id: ClusterId,
    directory_id: Uuid,
    is_new: bool,
}

impl LogDir {
    /// Opens the directory. Formats it if it is empty, for `cluster_id` or for a new cluster.
    /// Continues deletions that a crash interrupted.
    ///
    /// # Errors
    /// [`StorageError::ForeignDisk`] if the directory belongs to another process, node or cluster,
    /// or has logs but no owner. Or the disk fails.
    pub async fn open<D: Disk>(
        disk: &D,
        path: PathBuf,
        node_id: BrokerId,
        cluster_id: Option<ClusterId>,
        fresh_ids: [Uuid; 2],
    ) -> Result<LogDir, StorageError> {
        disk.create_dir_all(&path)
            .await
            .map_err(StorageError::io(&path))?;
        disk.lock_dir(&path)
            .await
            .map_err(|error| match error.kind() {
                std::io::ErrorKind::WouldBlock => foreign(
                    &path,
                    "another process has it: is the node running already?",
                ),
                _ => StorageError::io(&path)(error),
            })?;
        let meta = path.join(META);
        let found = files::read_whole(disk, &meta)
            .await
            .map_err(StorageError::io(&meta))?;
        let dir = match found {
            Some(bytes) => Self::parse(&path, &bytes, node_id, cluster_id)?,
            None => Self::format(disk, &path, node_id, cluster_id, fresh_ids).await?,
        };
        let entries = disk.list(&path).await.map_err(StorageError::io(&path))?;
        if !dir.is_new && first_log(&entries).is_none() {
            // The process that formatted it may have ended before this sync. No log may outlive the file.
            let synced = disk.sync_dir(&path).await;
            synced.map_err(StorageError::io(&path))?;
        }
        finish_deletions(disk, &path, entries).await?;
        Ok(dir)
    }

    /// Opens the directory that holds the journals of this node, on a disk of their own.
    ///
    /// # Errors
    /// Those of [`LogDir::open`]. A directory with logs is a foreign one.
    pub async fn open_for_journals<D: Disk>(
        disk: &D,
        path: PathBuf,
        node_id: BrokerId,
        cluster_id: ClusterId,
        fresh_id: Uuid,
    ) -> Result<LogDir, StorageError> {
        if let Some(log) = first_log(&disk.list(&path).await.unwrap_or_default()) {
            let why = format!(
                "is ottla.disk.journal.dir, but holds logs ({}): check which disk is mounted there",
                log.name
            );
            return Err(foreign(&path, &why));
        }
        LogDir::open(disk, path, node_id, Some(cluster_id), [fresh_id; 2]).await
    }

    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    /// The id of the directory. Formatting makes a new one.
    #[must_use]
    pub fn directory_id(&self) -> Uuid {
        self.directory_id
    }

    /// Whether [`LogDir::open`] has formatted it.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Reads the cluster of a directory, if it has one, without a lock.
    ///
    /// # Errors
    /// [`StorageError::Damaged`] if the file cannot be understood, or the disk fails.
    pub async fn cluster_of<D: Disk>(
        disk: &D,
        path: &Path,
    ) -> Result<Option<ClusterId>, StorageError> {
        let meta = path.join(META);
        let found = files::read_whole(disk, &meta)
            .await
            .map_err(StorageError::io(&meta))?;
        let Some(bytes) = found else { return Ok(None) };
        let found = value(&bytes, "cluster.id").and_then(parse_cluster_id);
        found
            .map(Some)
            .ok_or_else(|| StorageError::damaged(&meta, "names no cluster.id"))
    }

    /// Whether `path` no longer leads to the directory with this id. A damaged file does not prove that.
    pub(crate) async fn is_absent<D: Disk>(
        disk: &D,
        path: &Path,
        id: Uuid,
    ) -> Result<bool, StorageError> {
        let meta = path.join(META);
        let found = files::read_whole(disk, &meta).await;
        let found = found.map_err(StorageError::io(&meta))?;
        Ok(found.is_none_or(|bytes| {
            let found = value(&bytes, "directory.id").and_then(|it| it.parse::<Uuid>().ok());
            found.is_some_and(|it| it != id)
        }))
    }

    /// Checks that a directory still exists and can be written. It writes nothing.
    ///
    /// # Errors
    /// The directory is gone, read-only, or its disk fails.
    pub async fn probe<D: Disk>(disk: &D, path: &Path) -> Result<(), StorageError> {
        let meta = path.join(META);
        let file = disk
            .open(&meta, files::WRITE)
            .await
            .map_err(StorageError::io(&meta))?;
        file.sync(SyncKind::All)
            .await
            .map_err(StorageError::io(&meta))
    }

    fn parse(
        path: &Path,
        bytes: &[u8],
        node_id: BrokerId,
        cluster_id: Option<ClusterId>,
    ) -> Result<LogDir, StorageError> {
        let damaged = |why: &str| StorageError::damaged(&path.join(META), why);
        std::str::from_utf8(bytes).map_err(|_| damaged("is not text"))?;
        let value = |key: &str| value(bytes, key);
        if value("version") != Some("1") {
            return Err(damaged("is not of version 1"));
        }
        let found_cluster = value("cluster.id")
            .and_then(parse_cluster_id)
            .ok_or_else(|| damaged("names no cluster.id"))?;
        let directory_id = value("directory.id")
            .and_then(|text| text.parse::<Uuid>().ok())
            .ok_or_else(|| damaged("names no directory.id"))?;
        let found_node: i32 = value("node.id")
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| damaged("names no node.id"))?;
        if found_node != node_id.0 {
            return Err(foreign(
                path,
                &format!("belongs to node {found_node}, this is node {node_id}"),
            ));
        }
        if let Some(expected) = cluster_id.filter(|expected| *expected != found_cluster) {
            let why =
                format!("belongs to cluster {found_cluster}, this node is of cluster {expected}");
            return Err(foreign(path, &why));
        }
        Ok(LogDir {
            path: path.to_path_buf(),
            cluster_id: found_cluster,
            directory_id,
            is_new: false,
        })
    }

    async fn format<D: Disk>(
        disk: &D,
        path: &Path,
        node_id: BrokerId,
        cluster_id: Option<ClusterId>,
        [fresh_cluster, fresh_directory]: [Uuid; 2],
    ) -> Result<LogDir, StorageError> {
        let entries = disk.list(path).await.map_err(StorageError::io(path))?;
        if let Some(log) = first_log(&entries) {
            let why = format!(
                "holds logs ({}) but no {META} that says whose they are",
                log.name
            );
            return Err(foreign(path, &why));
        }
        let cluster_id = cluster_id.unwrap_or_else(|| fresh_cluster.into());
        let text = format!(
            "version=1\ncluster.id={cluster_id}\nnode.id={node_id}\ndirectory.id={fresh_directory}\n"
        );
        let meta = path.join(META);
        // Sync the parent directory first. It is not checked any more once this file exists.
        // If it cannot be read or synced at all, somebody else has made the directory, as for a mount.
        if let Some(parent) = path.parent()
            && let Err(error) = disk.sync_dir(parent).await
            && !matches!(
                error.kind(),
                io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput
            )
        {
            return Err(StorageError::io(parent)(error));
        }
        files::replace_durably(disk, &meta, Bytes::from(text))
            .await
            .map_err(StorageError::io(&meta))?;
        Ok(LogDir {
            path: path.to_path_buf(),
            cluster_id,
            directory_id: fresh_directory,
            is_new: true,
        })
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// The last value of a key.
fn value<'a>(bytes: &'a [u8], key: &str) -> Option<&'a str> {
    let text = std::str::from_utf8(bytes).ok()?;
    let lines = text.lines().filter_map(|line| line.split_once('='));
    lines
        .filter(|(name, _)| name.trim() == key)
        .map(|(_, value)| value.trim())
        .next_back()
}

/// Kafka's tool writes a backslash before `:` and `=`.
fn parse_cluster_id(text: &str) -> Option<ClusterId> {
    text.replace('\\', "").parse().ok()
}

fn foreign(dir: &Path, reason: &str) -> StorageError {
    StorageError::ForeignDisk {
        dir: dir.to_path_buf(),
        reason: reason.to_owned(),
    }
}

fn first_log(entries: &[DiskEntry]) -> Option<&DiskEntry> {
    (entries.iter()).find(|entry| entry.kind == EntryKind::Directory && is_log(&entry.name))
}

/// Whether the name looks like a log directory, such as `topic-0`.
fn is_log(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(topic, number)| {
        !topic.is_empty() && number.bytes().all(|b| b.is_ascii_digit()) && !number.is_empty()
    })
}

/// Deletes the directory of a log. Renames it durably first, so that a new topic with the same name
/// does not find the files. After a crash, [`LogDir::open`] deletes the rest.
///
/// # Errors
/// The disk fails.
pub(crate) async fn remove_dir<D: Disk>(
    disk: &D,
    dir: &Path,
    name: &str,
    topic_id: Uuid,
) -> Result<(), StorageError> {
    remove_all(disk, &mark_deleted(disk, dir, name, topic_id).await?).await
}

/// The first step of [`remove_dir`]. It frees the name, and returns the new path.
pub(crate) async fn mark_deleted<D: Disk>(
    disk: &D,
    dir: &Path,
    name: &str,
    topic_id: Uuid,
) -> Result<PathBuf, StorageError> {
    let parent = dir.parent().expect("a log lies in a directory of logs");
    let mut id = topic_id;
    let renamed = loop {
        let renamed = parent.join(names::renamed(name, id, names::DELETE_SUFFIX));
        let Err(error) = disk.rename(dir, &renamed).await else {
            break renamed;
        };
        // An earlier deletion of this replica has left its directory, or is still under way.
        // Nobody reads the id in such a name.
        match error.kind() {
            io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::AlreadyExists => {
                id = Uuid(u128::from_be_bytes(id.0).wrapping_add(1).to_be_bytes());
            }
            _ => return Err(StorageError::io(dir)(error)),
        }
    };
    disk.sync_dir(parent)
        .await
        .map_err(StorageError::io(parent))?;
    Ok(renamed)
}

async fn finish_deletions<D: Disk>(
    disk: &D,
    path: &Path,
    entries: Vec<DiskEntry>,
) -> Result<(), StorageError> {
    for entry in entries {
        if entry.kind == EntryKind::Directory && entry.name.ends_with(names::DELETE_SUFFIX) {
            remove_all(disk, &path.join(entry.name)).await?;
        }
    }
    Ok(())
}

/// Deletes a directory and its files.
pub(crate) async fn remove_all<D: Disk>(disk: &D, dir: &Path) -> Result<(), StorageError> {
    for entry in disk.list(dir).await.map_err(StorageError::io(dir))? {
        if entry.kind == EntryKind::File {
            let path = dir.join(entry.name);
            files::remove(disk, &path)
                .await
                .map_err(StorageError::io(&path))?;
        }
    }
    match disk.remove_dir(dir).await {
        // NFS and FUSE keep a deleted file under another name while it is open.
        Err(error) if error.kind() == std::io::ErrorKind::DirectoryNotEmpty => {
            tracing::warn!(event = "leftover_log",
                dir = %dir.display(), %error,
                "the directory of a deleted log stays, because it has a folder or a file that is still open");
            Ok(())
        }
        removed => removed.map_err(StorageError::io(dir)),
    }
}
