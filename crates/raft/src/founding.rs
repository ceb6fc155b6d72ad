//! The first election of a cluster.
//!
//! Settings name the first voters by node id, but a voter is a node *and* a directory. So all founders
//! start as observers, and their fetches tell their directories. When the founder with the lowest id
//! has seen that the logs of all are empty, it starts an election. The voters are the first record.
//!
//! A majority of the founders is not enough: two nodes with emptied disks would found a second
//! cluster while the third is down.

use types::{BrokerId, LeaderEpoch, Mono, NextOffset, sometimes};

use crate::message::Effect;
use crate::quorum::QuorumReplica;
use crate::voters::{ReplicaKey, VoterHistory, VoterSet};

impl QuorumReplica {
    /// `founder` has an empty log, or is this replica.
    pub(crate) fn meet_founder(
        &mut self,
        now: Mono,
        founder: ReplicaKey,
        epoch: LeaderEpoch,
        out: &mut Vec<Effect>,
    ) {
        let founders = &self.config.founders;
        let may_found = self.voters.latest().is_empty()
            && founders.keys().next() == Some(&self.config.me.id)
            && (self.log_end == NextOffset(0) || founders.len() == 1);
        let has_my_id = founder.id == self.config.me.id && founder != self.config.me;
        if !may_found || !founders.contains_key(&founder.id) || has_my_id {
            return;
        }
        self.founders_met.insert(founder.id, founder);
        self.observe_epoch(now, epoch, BrokerId::NONE, out);
        if self.founders_met.len() == self.config.founders.len() {
            let keys = self.founders_met.values().copied();
            let endpoints = self.config.founders.values().cloned();
            self.voters = VoterHistory::new(VoterSet::with_endpoints(keys.zip(endpoints)), []);
            sometimes!(Common: "several nodes found a cluster" if self.founders_met.len() > 1);
            self.is_founding = true;
            self.campaign(now, out);
        }
    }

    /// A new leader writes the voters, if they are only in its memory.
    pub(crate) fn record_founders(&mut self, out: &mut Vec<Effect>) {
        if self.is_founding && self.voters.latest_offset().is_none() {
            self.append_voters(self.voters.latest().clone(), out);
        }
    }
}
