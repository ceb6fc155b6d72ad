//! Notices directories that vanish under a running node. Its open files would go on taking records, which the next
//! start does not find.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use env::{Disk, Env};
use flow::wait::pause;
use quorum::QuorumError;
use storage::{Logs, StorageError};

use super::open::metadata_log_in;
use super::{DataDir, LogDirs, PROBE_INTERVAL_MS, reopen};

/// So many logs are checked after each pause. Each check opens a file.
const LOGS_AT_ONCE: usize = 200;

/// Marks a log directory as absent if its path leads elsewhere, even to a copy of it.
pub(super) struct MountCheck<'a, E: Env> {
    disk: &'a E::Disk,
    logs: &'a Logs<E::Disk>,
    dir: &'a DataDir,
    /// A copy has the same id, but not the lock. Only some file systems refuse a lock that the process has already.
    refuses_own_lock: bool,
}

impl<'a, E: Env> MountCheck<'a, E> {
    pub async fn new(log_dirs: &'a LogDirs<E>, dir: &'a DataDir) -> MountCheck<'a, E> {
        let (disk, logs) = (log_dirs.env.disk(), &log_dirs.shards.logs);
        let is_refusal = |error: io::Error| error.kind() == io::ErrorKind::WouldBlock;
        let refuses_own_lock =
            dir.is_online() && disk.lock_dir(&dir.path).await.is_err_and(is_refusal);
        MountCheck {
            disk,
            logs,
            dir,
            refuses_own_lock,
        }
    }

    pub async fn run(&self) -> Result<(), StorageError> {
        self.logs.check_mounted(&self.dir.path).await?;
        if self.refuses_own_lock && self.disk.lock_dir(&self.dir.path).await.is_ok() {
            self.dir.set_absent();
        }
        Ok(())
    }
}

/// Returns when the first directory is gone. The node cannot run without its metadata log.
pub(crate) async fn watch_first<E: Env>(
    log_dirs: Arc<LogDirs<E>>,
) -> Result<Infallible, QuorumError> {
    let (disk, logs) = (log_dirs.env.disk(), &log_dirs.shards.logs);
    let (first, metadata_log) = (&logs.placement().dirs()[0], metadata_log_in(logs.path()));
    let mount = MountCheck::new(&log_dirs, first).await;
    loop {
        pause(&log_dirs.env, PROBE_INTERVAL_MS).await;
        let is_gone = match disk.list(&metadata_log).await {
            Ok(entries) => entries.is_empty(),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if is_gone || mount.refuses_own_lock {
            // Any other error is one of the disk, and the logs report it.
            let _ = mount.run().await;
        }
        if is_gone || first.is_absent() {
            let reason = "was removed, unmounted or replaced while the node ran: bring it back, and start the node \
                          again; if it is lost, see \"When a disk fails\" in docs/operating/disks.md";
            let dir = if first.is_absent() {
                first.path.clone()
            } else {
                metadata_log
            };
            return Err(StorageError::ForeignDisk {
                dir,
                reason: reason.to_owned(),
            }
            .into());
        }
    }
}

/// Checks the open logs in turn. One whose directory is gone is closed, and then fails to open as at a start.
pub(crate) async fn watch_logs<E: Env>(log_dirs: Arc<LogDirs<E>>) {
    let (logs, mut last) = (&log_dirs.shards.logs, None);
    loop {
        pause(&log_dirs.env, PROBE_INTERVAL_MS).await;
        let _ = logs.store_known().await;
        let due = logs.known().found_after(last, LOGS_AT_ONCE);
        last = due.last().copied().filter(|_| due.len() == LOGS_AT_ONCE);
        for id in due {
            let topic =
                (log_dirs.cluster.image().topic_by_id(id.topic_id)).map(|it| it.name.clone());
            if let Some(topic) = topic
                && logs.has_vanished(&topic, id).await
                // If the whole disk is gone, the controller must hear that instead, and wait for its return.
                && logs.check_mounted(&logs.placement().home_of(id).path).await.is_ok()
            {
                reopen(&log_dirs, id).await;
            }
        }
    }
}
