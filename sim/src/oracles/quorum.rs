//! Checks the votes of the metadata quorum against the files of the voter.

use std::collections::BTreeMap;

use protocol::vote_request;
use types::{BrokerId, Uuid};

use super::{Judge, about};

/// What the nodes of the quorum have said so far.
#[derive(Debug, Default)]
pub struct Quorum {
    /// The candidate that each directory has voted for in an epoch.
    votes: BTreeMap<(Uuid, i32), i32>,
}

impl Quorum {
    /// A node grants a vote. `stored` is its durable `quorum-state`, and `identity` the text of the
    /// files with its directory id.
    pub fn grants(
        &mut self,
        node: BrokerId,
        asked: &vote_request::PartitionData,
        stored: &str,
        identity: &str,
        judge: &mut Judge,
    ) {
        let _about = about::quorum();
        let (epoch, candidate, voter) = (
            asked.replica_epoch,
            asked.replica_id,
            asked.voter_directory_id,
        );
        judge.check("K19", identity.contains(&voter.to_string()), || {
            format!(
                "node {} votes for directory {voter}, which it does not have",
                node.0
            )
        });
        if asked.pre_vote {
            return;
        }
        let first = *self.votes.entry((voter, epoch)).or_insert(candidate);
        judge.check("K3", first == candidate, || {
            format!(
                "node {} votes for {first} and for {candidate} in epoch {epoch}",
                node.0
            )
        });
        let state: serde_json::Value = serde_json::from_str(stored).unwrap_or_default();
        let is_durable = state["leaderEpoch"].as_i64() > Some(epoch.into())
            || (state["leaderEpoch"] == epoch && state["votedId"] == candidate);
        judge.check("K3", is_durable, || {
            format!(
                "node {} votes for {candidate} in epoch {epoch}, and its disk says {stored:?}",
                node.0
            )
        });
    }
}
