//! Epochs, votes and roles.
//!
//! | From | To | When |
//! |---|---|---|
//! | any | unattached | another replica has a higher epoch; a leader has lost contact with its voters |
//! | any but leader | follower | another replica reports the leader of this epoch or of a higher one |
//! | unattached, follower | prospective | there was no leader for too long (a single voter does not wait) |
//! | prospective | candidate | a majority would vote for this replica (KIP-996) |
//! | candidate | prospective | the election has no winner |
//! | candidate | leader | a majority has voted for this replica |
//! | any | resigned | the node stops, or its disk fails |
//!
//! An observer (a replica that does not vote) is unattached or a follower.

use std::collections::{BTreeMap, BTreeSet};

use types::{BrokerId, LeaderEpoch, NextOffset};

use crate::voters::ReplicaKey;

/// The content of the file `quorum-state`: the fields of Kafka's `QuorumStateData`, version 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ElectionState {
    /// The highest epoch seen.
    pub leader_epoch: LeaderEpoch,
    /// The leader of this epoch, if it is known.
    pub leader_id: BrokerId,
    /// The vote of this replica in this epoch.
    pub voted: Option<ReplicaKey>,
}

impl ElectionState {
    /// The state of a new replica.
    pub const NONE: ElectionState = ElectionState {
        leader_epoch: LeaderEpoch(0),
        leader_id: BrokerId::NONE,
        voted: None,
    };

    /// Epoch and vote must survive a crash. The leader can be found again.
    pub(crate) fn vote(&self) -> (LeaderEpoch, Option<ReplicaKey>) {
        (self.leader_epoch, self.voted)
    }
}

/// The votes in one round.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    /// Contains this replica only when its own vote is durable.
    pub granted: BTreeSet<ReplicaKey>,
    pub refused: BTreeSet<ReplicaKey>,
}

/// The role of a replica in its epoch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Knows no leader.
    Unattached,
    /// Runs a pre-vote. This does not change the epoch.
    Prospective {
        ballot: Ballot,
        /// The last leader, or [`BrokerId::NONE`].
        lost: BrokerId,
    },
    Candidate(Ballot),
    Leader(Leadership),
    Follower {
        leader: BrokerId,
        /// Whether there was a sign of life from the leader since the last timeout. As long as this
        /// is true, the replica supports no other.
        has_heard: bool,
    },
    /// Does nothing until it is restarted.
    Resigned,
}

/// The state of a leader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Leadership {
    /// The offset of the first record of its epoch.
    pub epoch_start: NextOffset,
    /// The voters that elected it.
    pub granted: BTreeSet<ReplicaKey>,
    /// The durable end of each replica's log, as far as the leader knows it.
    pub held: BTreeMap<ReplicaKey, NextOffset>,
    /// Whether the first record of the epoch is committed. Then the state machine can decide.
    pub is_confirmed: bool,
    /// Voters that have fetched since the last time a majority had.
    pub heard: BTreeSet<ReplicaKey>,
    /// A change of the voters that is not committed yet: the token of the request, and its offset.
    pub changing: Option<(u64, NextOffset)>,
    /// Whether it has removed a voter in its epoch.
    pub(crate) has_removed: bool,
}
