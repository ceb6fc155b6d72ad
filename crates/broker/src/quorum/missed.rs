//! Stops a node that has founded a second cluster because it lost its disk.
//!
//! The first node of a grown cluster has no setting that names the others. With an empty disk it
//! cannot know of them, so they tell it: the leader keeps announcing itself to silent voters.

use std::path::Path;

use env::{Disk, Env, OpenOptions};
use raft::Request;
use types::Mono;

use super::{Quorum, QuorumError};

/// An empty file in the log directory. It stops every later start, too.
const MARK: &str = "founded-by-mistake";
/// Clients of the old cluster can create topics at once. For so long, these do not keep the node running.
const YOUNG_MS: i64 = 30_000;

impl<E: Env> Quorum<E> {
    /// This needs no timer, because a leader gets fetches all the time.
    pub(super) fn remind_silent_voters(&mut self, now: Mono) {
        let is_due = self.next_reminder <= now;
        let Some(log) = self
            .log
            .as_ref()
            .filter(|log| is_due && log.replica.is_leader())
        else {
            return;
        };
        let silence_ms = self.settings.controller_quorum_fetch_timeout_ms / 2;
        self.next_reminder = now.after_ms(silence_ms / 4);
        let is_silent = |voter: &_| {
            let last = log.served.last_fetch(*voter);
            *voter != self.me && last.is_none_or(|at| at.after_ms(silence_ms) <= now)
        };
        let silent: Vec<_> = log
            .replica
            .voters()
            .latest()
            .iter()
            .filter(is_silent)
            .collect();
        let (epoch, leader) = (log.replica.epoch(), self.me.id);
        for voter in silent {
            self.send(
                Some(voter.id),
                Request::BeginEpoch {
                    epoch,
                    leader,
                    voter,
                },
            );
        }
    }

    /// Whether another quorum misses this node, and its own cluster is new or has no topics.
    pub(super) fn is_missed(&self, request: &Request) -> bool {
        let (Request::Vote { voter, .. } | Request::BeginEpoch { voter, .. }) = request else {
            return false;
        };
        let Some(replica) = self.log.as_ref().map(|log| &log.replica) else {
            return false;
        };
        let is_young = self
            .started_empty
            .is_some_and(|at| self.now().mono < at.after_ms(YOUNG_MS));
        let is_unused = replica.log_end() == self.replay.published
            && self.replay.image.topics().next().is_none();
        voter.id == self.me.id
            && *voter != self.me
            && self.founders.keys().eq([&self.me.id])
            && replica.voters().latest().is_only(self.me)
            && (is_young || is_unused)
    }
}

/// Returns the error with which the node stops.
pub(super) async fn mark(disk: &impl Disk, log_dir: &Path) -> QuorumError {
    let marking = async {
        disk.open(&log_dir.join(MARK), OpenOptions::CREATE).await?;
        disk.sync_dir(log_dir).await
    };
    if let Err(error) = marking.await {
        tracing::warn!(%error, "cannot create the file {MARK}");
    }
    QuorumError::LostDisk
}

pub(crate) async fn check_mark(disk: &impl Disk, log_dir: &Path) -> Result<(), QuorumError> {
    match disk.open(&log_dir.join(MARK), OpenOptions::READ).await {
        Ok(_) => Err(QuorumError::LostDisk),
        Err(_) => Ok(()),
    }
}
