//! Checks the messages of the metadata quorum.

use std::collections::BTreeMap;

use protocol::{fetch_response, vote_request};
use records::Batches;
use types::{BrokerId, Uuid};

use super::Judge;
use super::catalog::voters_in;

/// What the nodes of the quorum have said so far.
#[derive(Debug, Default)]
pub struct Quorum {
    /// The candidate that each directory has voted for in an epoch.
    votes: BTreeMap<(Uuid, i32), i32>,
    /// The highest high watermark that the leader of an epoch has sent.
    high_watermarks: BTreeMap<i32, i64>,
    /// The offset of the last change of voters that the leader of an epoch has sent.
    changes: BTreeMap<i32, i64>,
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

    /// No answer to a fetch that is sent now may have a lower high watermark.
    #[must_use]
    pub fn high_watermark(&self, epoch: i32) -> i64 {
        self.high_watermarks.get(&epoch).copied().unwrap_or(0)
    }

    /// The leader of `epoch` answers a fetch. Returns whether it shows a new change of voters.
    pub fn serves(
        &mut self,
        epoch: i32,
        floor: i64,
        answer: fetch_response::PartitionData,
        judge: &mut Judge,
    ) -> bool {
        if answer.error_code != 0
            || answer.diverging_epoch.end_offset >= 0
            || answer.snapshot_id.end_offset >= 0
        {
            return false;
        }
        let high_watermark = answer.high_watermark;
        judge.check("K9", high_watermark >= floor, || {
            format!(
                "the high watermark of epoch {epoch} goes back from {floor} to {high_watermark}"
            )
        });
        self.high_watermarks
            .insert(epoch, high_watermark.max(self.high_watermark(epoch)));
        let mut is_news = false;
        for batch in
            Batches::new(answer.records.unwrap_or_default().into_bytes()).map_while(Result::ok)
        {
            let (offset, last) = (
                batch.header().base_offset.0,
                self.changes.get(&epoch).copied(),
            );
            if batch.header().leader_epoch.0 == epoch
                && last < Some(offset)
                && voters_in(&batch).is_some()
            {
                judge.check("K11", last < Some(high_watermark), || format!("the voters change at {offset} and at {last:?}, and only {high_watermark} is committed"));
                self.changes.insert(epoch, offset);
                is_news = true;
            }
        }
        is_news
    }
}
