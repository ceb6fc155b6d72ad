//! The errors that end a node.

use state_machine::Unreadable;
use storage::error::StorageError;
use types::{BrokerId, ErrorCode};

/// Why a node cannot be part of its cluster any longer.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    /// The metadata log could not be opened or closed.
    #[error("the metadata log: {0}")]
    Storage(#[from] StorageError),
    /// A record of the metadata log cannot be read, or this version does not know it.
    #[error("the metadata log, {0}")]
    Record(#[from] Unreadable),
    /// The disk failed.
    #[error("the metadata log cannot be written any more: {0}")]
    Failed(String),
    #[error(
        "another running node has the id {0}: give this node another node.id, or stop the other one"
    )]
    IdTaken(BrokerId),
    #[error(
        "this directory is a copy: another process has answered as this node at its advertised address, so the logs here may be old: start a new node with an empty directory and another node.id; if this directory is the original, stop the other process, and delete the file {mark}"
    )]
    Copy { mark: String },
    #[error("node {0} was removed from the cluster: start it again if it is to return")]
    Removed(BrokerId),
    #[error(
        "the cluster uses a feature that this node lacks: run the same version of Ottla as the other nodes, and if they have ottla.objects.url, set it here too"
    )]
    LacksFeature,
    #[error("the controller refused to register this node: {0}")]
    Registration(ErrorCode),
    #[error(
        "this node belongs to cluster {ours}, but the controller at {address} does not: check the address, cluster.id and the log directory"
    )]
    OtherCluster { address: String, ours: String },
    #[error(
        "this node would be the only voter, but the controller at {address} knows another quorum with the same cluster id: if this node has lost its disk, empty its directory and join that quorum"
    )]
    OtherQuorum { address: String },
    #[error(
        "this node has founded a new cluster, but it is a voter of another one and has lost its disk or has an old one: move its directory aside, which has anything that clients have written since, and start it with --join, or recover the quorum if it was the only voter; if the other cluster is the mistake, stop that, and delete the file founded-by-mistake"
    )]
    LostDisk,
    #[error(
        "the quorum at {address} knows neither this broker nor any of its voters, so it was probably founded again on empty disks: stop it, and recover the quorum from the metadata of a broker (`ottla cluster quorum recover`); if this broker was removed, or a recovery has forgotten it, move its directories aside"
    )]
    FoundedAgain { address: String },
    #[error(
        "this node was part of a cluster, and has lost its disk, or has one from before the other nodes joined: mount the right disk, or {next}; if it is to be a cluster of its own, delete the file {mark}"
    )]
    HadPeers { next: String, mark: String },
    #[error(
        "the cluster has lost committed metadata that this node still has, because voters went on with old disks or the quorum was recovered without this node: to go back to these metadata, stop all nodes and run `ottla cluster quorum recover`; to give them up, run `ottla log repair {dir}`"
    )]
    Ahead { dir: String },
    #[error(
        "other nodes have a copy of these metadata: if this node is their only voter, run `ottla cluster quorum recover`; else start it, and it copies them"
    )]
    BetterCopy,
    #[error(
        "nodes {0} may have newer metadata, without which deleted users and ACLs can return: name a copy of each one's data directory with --survivor, or its id with --lost"
    )]
    Uncompared(String),
    #[error(
        "the quorum was recovered, or went on without some voters, while this node ran: start it again"
    )]
    Recovered,
    #[error(
        "the cluster uses level {level} of {feature}, which this version does not support: run a newer one"
    )]
    TooOld { feature: String, level: i16 },
    #[error(
        "the cluster has had tiered topics, so each node needs its bucket: set ottla.objects.url"
    )]
    NoBucket,
}

impl QuorumError {
    /// Whether the cause is in this node's files.
    #[must_use]
    pub fn is_of_disk(&self) -> bool {
        matches!(self, Self::Storage(_) | Self::Record(_) | Self::Failed(_))
    }
}
