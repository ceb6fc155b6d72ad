//! Stops a node that has founded a second cluster because it lost its disk.
//!
//! The first node of a grown cluster has no setting that names the others. With an empty disk it
//! cannot know of them, so they tell it: the leader keeps announcing itself to silent voters, and nodes
//! without a leader keep asking. The node waits for these calls before it serves clients.

use std::path::Path;

use env::{Disk, Env};
use raft::Request;
use types::{LeaderEpoch, Mono, NextOffset};

use super::log::MetadataLog;
use super::wire::Asked;
use super::{Quorum, QuorumError, marks};

/// An empty file in the log directory. It stops every later start, too.
pub(crate) const MARK: &str = "founded-by-mistake";
/// Clients of the old cluster can create topics at once. For so long, these do not keep the node running.
const YOUNG_MS: i64 = 30_000;

/// A running cluster with the same settings calls a voter that it misses within this time.
pub fn wait_ms(settings: &metadata::BrokerConfig) -> i64 {
    settings.controller_quorum_fetch_timeout_ms / 2
}

impl<E: Env> Quorum<E> {
    /// Returns when to call this again.
    pub(crate) fn remind_silent_voters(&mut self, now: Mono) -> Option<Mono> {
        let log = self.log.as_ref().filter(|log| log.replica.is_leader())?;
        // A running voter fetches twice in this time.
        let wait_ms = wait_ms(&self.settings).max(4);
        let due_at = |voter| {
            let last = log.served.last_fetch(voter);
            last.map_or(now, |at| at.after_ms(wait_ms * 3 / 4))
                .max(self.next_reminder)
        };
        let others = || {
            log.replica
                .voters()
                .latest()
                .iter()
                .filter(|it| *it != self.me)
        };
        let silent: Vec<_> = others().filter(|it| due_at(*it) <= now).collect();
        if silent.is_empty() {
            return others().map(due_at).min();
        }
        let (epoch, leader) = (log.replica.epoch(), self.me.id);
        for voter in silent {
            let request = Request::BeginEpoch {
                epoch,
                leader,
                voter,
            };
            self.send(Some(voter.id), request);
        }
        self.next_reminder = now.after_ms(wait_ms / 4);
        Some(self.next_reminder)
    }

    /// Whether the request shows that this node has founded its cluster by mistake.
    ///
    /// The caller can also be a forgotten node of an earlier cluster at this address. So a caller with
    /// another cluster id stops only a cluster that is young or has no topics.
    pub(crate) fn is_missed(&self, asked: &Asked) -> bool {
        let Some(MetadataLog {
            replica, served, ..
        }) = &self.log
        else {
            return false;
        };
        if !self.founders.keys().eq([&self.me.id]) || !replica.voters().latest().is_only(self.me) {
            return false;
        }
        let image = &self.replay.image;
        let has_our_id = asked.cluster_id.as_deref() == Some(image.cluster_id().as_str());
        let is_young = self
            .started_empty
            .is_some_and(|at| self.now().mono < at.after_ms(YOUNG_MS));
        let is_unused =
            replica.log_end() == self.replay.published && image.topics().next().is_none();
        match asked.request {
            // The disk has gone back to a time before the others joined.
            Request::Vote { voter, .. } | Request::BeginEpoch { voter, .. } if voter == self.me => {
                has_our_id && !self.has_had_other_voters
            }
            Request::Vote { voter, .. } | Request::BeginEpoch { voter, .. } => {
                voter.id == self.me.id && (has_our_id || is_young || is_unused)
            }
            Request::Fetch { from, .. } if from <= NextOffset(0) => false,
            // The caller has records that are not from this node. An answer would make it cut its log,
            // or continue it with records of the new cluster.
            Request::Fetch {
                replica: caller,
                from,
                last_epoch,
                ..
            } if has_our_id => {
                let knows_all_readers =
                    self.started_empty.is_some() && replica.epoch() == LeaderEpoch(1);
                (last_epoch, from) > (replica.epoch(), replica.log_end())
                    || (knows_all_readers && !served.may_have_met(caller.id))
            }
            Request::Fetch { .. } => is_young && asked.cluster_id.is_some(),
            Request::EndEpoch { .. } => false,
        }
    }
}

/// Returns the error with which the node stops.
pub(crate) async fn mark(disk: &impl Disk, log_dir: &Path) -> QuorumError {
    marks::create(disk, &log_dir.join(MARK)).await;
    QuorumError::LostDisk
}
