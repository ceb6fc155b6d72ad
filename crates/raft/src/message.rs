//! Inputs and effects of a replica, and the messages between replicas.

use partition::EpochCache;
use types::{BrokerId, LeaderEpoch, Mono, NextOffset, Offset};

use crate::election::ElectionState;
use crate::voters::{ReplicaKey, VoterChange, VoterSet};

/// The replica increases it when it truncates the log.
pub use partition::Fence;

/// Setting a timer again replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// There was no leader for too long, or an election had no winner.
    Election,
    /// A leader had no contact with a majority for too long.
    CheckQuorum,
    /// Repeats requests without an answer.
    Retry,
    /// A replica that has just started has waited long enough for the logs of the other voters.
    Comparison,
}

/// A snapshot of all records below `end`. The last of them has the epoch `epoch`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapshotId {
    pub end: NextOffset,
    pub epoch: LeaderEpoch,
}

/// A request between replicas. The fields are those of Kafka's requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Request {
    Vote {
        epoch: LeaderEpoch,
        candidate: ReplicaKey,
        /// The intended voter. A node that has lost its disk is another voter.
        voter: ReplicaKey,
        /// The epoch of the last record in the candidate's log.
        last_epoch: LeaderEpoch,
        log_end: NextOffset,
        /// Whether this is a pre-vote (KIP-996).
        is_pre_vote: bool,
    },
    /// The sender is the leader.
    BeginEpoch {
        epoch: LeaderEpoch,
        leader: BrokerId,
        voter: ReplicaKey,
    },
    /// The sender is no longer the leader.
    EndEpoch {
        epoch: LeaderEpoch,
        leader: BrokerId,
        /// The voters with the longest logs come first.
        successors: Vec<ReplicaKey>,
    },
    Fetch {
        epoch: LeaderEpoch,
        replica: ReplicaKey,
        /// The end of the sender's log. The whole log is durable.
        from: NextOffset,
        /// The epoch of the last record in the sender's log.
        last_epoch: LeaderEpoch,
        /// The sender's high watermark. If the leader has a higher one, it answers at once.
        high_watermark: NextOffset,
    },
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Reply {
    /// The epoch of the replica that answers.
    pub epoch: LeaderEpoch,
    /// The leader of this epoch, if it is known.
    pub leader: BrokerId,
    pub outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Outcome {
    Vote {
        granted: bool,
    },
    Noted,
    /// The records after the end of the sender's log. Can be empty.
    Records {
        high_watermark: NextOffset,
        batches: Vec<Batch>,
    },
    /// The logs differ. The leader's records of `epoch` end at `end`.
    Diverging {
        epoch: LeaderEpoch,
        end: NextOffset,
    },
    /// The leader no longer has the records. Fetch the snapshot instead.
    Snapshot(SnapshotId),
    Refused(Refusal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Refusal {
    /// The epoch of the request is too old.
    FencedEpoch,
    /// The epoch of the request is newer than that of this replica.
    UnknownEpoch,
    NotLeader,
    /// The request is for a replica with another directory.
    WrongVoter,
}

/// The properties of a fetched batch that the quorum needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Batch {
    pub base: Offset,
    pub next: NextOffset,
    pub epoch: LeaderEpoch,
    /// The new set of voters, if the batch contains one.
    pub voters: Option<VoterSet>,
}

/// The state on disk when the replica starts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Recovered {
    /// See [`Fence`].
    pub fence: Fence,
    /// The content of `quorum-state`. [`ElectionState::NONE`] if the directory is new.
    pub election: ElectionState,
    /// The newest snapshot, or the default if there is none. The log must contain its end. If the
    /// log is shorter, start a new log at the end of the snapshot.
    pub snapshot: SnapshotId,
    /// The start of each epoch in the log.
    pub epochs: EpochCache,
    pub log_end: NextOffset,
    pub durable_end: NextOffset,
    /// The sets of voters in the log, with their offsets.
    pub voters: Vec<(Offset, VoterSet)>,
    /// The records below this offset were committed before the start. It can be too low.
    pub committed: NextOffset,
    /// Whether the disk can have gone back to an earlier state. That is so whenever a process starts.
    pub may_be_old: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Input {
    /// The first input. The host can now carry out effects.
    Start,
    TimerFired(Timer),
    /// `quorum-state` contains this state and is synced.
    ElectionPersisted(ElectionState),
    /// Append these records as one batch.
    Propose {
        /// Identifies the proposal.
        token: u64,
        records: u32,
        /// The epoch in which the records were decided. If it has ended, they are not appended.
        epoch: LeaderEpoch,
    },
    ChangeVoters {
        token: u64,
        change: VoterChange,
    },
    /// A request from another replica.
    Request {
        token: u64,
        request: Request,
    },
    /// A waiting fetch has timed out.
    FetchExpired {
        token: u64,
    },
    /// The answer to `request`.
    Reply {
        request: Request,
        reply: Reply,
    },
    /// There is no answer to `request`.
    Unanswered {
        request: Request,
    },
    /// The leader's process has probably ended: it closed the connection, and its port is closed.
    LeaderGone {
        leader: BrokerId,
    },
    /// All records below `upto` are synced.
    Synced {
        /// From the effect.
        fence: Fence,
        upto: NextOffset,
    },
    /// Another part of a snapshot has arrived from the leader.
    SnapshotProgress,
    /// A fetched snapshot is synced, and the log is empty and starts at its end.
    SnapshotInstalled {
        snapshot: SnapshotId,
        voters: VoterSet,
    },
    /// The snapshot cannot be fetched.
    SnapshotFailed,
    /// This replica has made a snapshot. Records below its end can be deleted.
    SnapshotMade(SnapshotId),
    /// Writing the log or `quorum-state` has failed.
    IoFailed {
        /// From the effect, or the current one.
        fence: Fence,
        /// The error of the disk.
        reason: String,
    },
    /// The node stops.
    Resign,
}

/// Something to do. Carry out effects in their order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Effect {
    /// Write `quorum-state` and sync it. Then send [`Input::ElectionPersisted`]. A later state
    /// replaces an earlier one.
    PersistElection(ElectionState),
    /// Append the first record of the leader's epoch: a control batch with Kafka's
    /// `LeaderChangeMessage`.
    AppendLeaderChange {
        base_offset: Offset,
        epoch: LeaderEpoch,
        leader: BrokerId,
        voters: Vec<ReplicaKey>,
        /// The voters that voted for the leader.
        granting: Vec<ReplicaKey>,
        /// Return it with the result.
        fence: Fence,
    },
    Append {
        token: u64,
        base_offset: Offset,
        epoch: LeaderEpoch,
        /// Return it with the result.
        fence: Fence,
    },
    /// Append a control batch with Kafka's `VotersRecord`.
    AppendVoters {
        base_offset: Offset,
        epoch: LeaderEpoch,
        voters: VoterSet,
        fence: Fence,
    },
    /// Append the first `batches` batches of the fetch response that caused this effect.
    AppendFetched {
        batches: usize,
        fence: Fence,
    },
    /// Truncate the log. It then ends at `to`.
    Truncate {
        to: NextOffset,
        fence: Fence,
    },
    /// Sync all records below `upto`. Then send [`Input::Synced`].
    Sync {
        upto: NextOffset,
        /// Return it with the result.
        fence: Fence,
    },
    /// Send [`Input::TimerFired`] at this time.
    SetTimer {
        timer: Timer,
        at: Mono,
    },
    /// Send a request to a node, or to any voter if `to` is `None`. Then send [`Input::Reply`] or
    /// [`Input::Unanswered`].
    Send {
        to: Option<BrokerId>,
        request: Request,
    },
    Answer {
        token: u64,
        reply: Reply,
    },
    /// Answer a fetch with records from `from` on, at most up to `upto`.
    AnswerRecords {
        token: u64,
        epoch: LeaderEpoch,
        from: NextOffset,
        upto: NextOffset,
        high_watermark: NextOffset,
    },
    /// Fetch a snapshot from the leader. Then send [`Input::SnapshotInstalled`]. A later effect
    /// replaces an earlier one.
    FetchSnapshot {
        from: BrokerId,
        snapshot: SnapshotId,
    },
    /// All records below this offset are committed. Apply them to the state machine.
    CommittedUpto(NextOffset),
    /// This replica is the leader, and its first record is committed. The state machine can decide
    /// after it has applied all committed records. The effect [`Effect::CommittedUpto`] comes
    /// directly before this one.
    BecameLeader {
        epoch: LeaderEpoch,
        /// The offset of the first record of the epoch.
        start: Offset,
    },
    /// This replica is no longer the leader. Records that are not committed yet may be kept or
    /// lost.
    LostLeadership {
        epoch: LeaderEpoch,
    },
    /// A proposal was not appended.
    Rejected {
        token: u64,
        reason: Rejection,
    },
    /// A change of the voters is committed, or was refused.
    VotersChanged {
        token: u64,
        result: Result<(), ChangeRefusal>,
    },
    /// This replica has stopped. Records that are not committed yet may be kept or lost.
    Resigned {
        epoch: LeaderEpoch,
        /// The error of the disk, if there was one.
        reason: Option<String>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rejection {
    /// This replica is not the leader, or its first record is not committed yet.
    NotLeader {
        /// The leader, or [`BrokerId::NONE`].
        leader: BrokerId,
        epoch: LeaderEpoch,
    },
    /// The records were decided in another epoch.
    WrongEpoch { current: LeaderEpoch },
    /// The proposal has no records.
    Empty,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ChangeRefusal {
    /// This replica is not the leader, or its first record is not committed yet.
    NotLeader,
    /// Another change is not committed yet.
    ChangeUnderWay,
    /// The new voter has not copied the log yet.
    NotCaughtUp,
    /// The new voter already exists, or the voter to change does not exist.
    DoesNotApply,
    /// The last voter cannot be removed.
    LastVoter,
}
