//! Stops a node that has committed metadata which its leader lacks.
//!
//! That happens if voters with old disks have gone on without this node, or if the quorum was
//! recovered without it. If the node followed, it would delete the last copy of these changes, and the
//! logs of topics that only it knows. So it keeps everything, and an operator chooses which metadata hold.

use std::path::{Path, PathBuf};

use env::{Disk, Env};
use raft::{EPOCHS_SKIPPED_MIN, SnapshotId};
use types::NextOffset;

use super::open::directory;
use super::{Quorum, QuorumError, marks};

/// An empty file in the directory of the metadata log. It stops every later start, too, because a
/// later snapshot of the leader would hide the difference.
pub(crate) const MARK: &str = "quorum-ahead";

pub(crate) fn mark_path(log_dir: &Path) -> PathBuf {
    directory(log_dir).join(MARK)
}

impl<E: Env> Quorum<E> {
    pub(crate) fn is_ahead(&self) -> bool {
        let log = self.log.as_ref();
        self.is_ahead_of_recovery || log.is_some_and(|log| log.replica.is_ahead_of_leader())
    }

    /// The end of the records that this node knows to be committed.
    pub(crate) fn committed_end(&self) -> NextOffset {
        (self.log.as_ref()).map_or(self.committed.end, |log| log.replica.committed_end())
    }

    /// Whether a leader between this log and the snapshot may have been elected without comparing logs.
    /// Topics can then be missing in the snapshot although nobody has deleted them.
    pub(crate) fn may_be_forgotten_by(&self, snapshot: SnapshotId) -> bool {
        let last_epoch = self.log.as_ref().map(|log| log.replica.last_epoch());
        last_epoch.is_some_and(|it| snapshot.epoch.0 - it.0 >= EPOCHS_SKIPPED_MIN)
    }
}

/// Returns the error with which the node stops.
pub(crate) async fn mark(disk: &impl Disk, log_dir: &Path) -> QuorumError {
    marks::create(disk, &mark_path(log_dir)).await;
    tracing::error!(
        event = "metadata_ahead",
        "the active controller lacks committed metadata that this node has: deleted users and ACLs can be \
         back, and topics can be missing"
    );
    error(log_dir)
}

pub(crate) fn error(log_dir: &Path) -> QuorumError {
    let dir = log_dir.display().to_string();
    QuorumError::Ahead { dir }
}
