//! The keys of the read-only settings in which a broker reports about itself.
//!
//! `broker::monitor::findings` computes the values, and has the types that the health of a cluster does not need.

pub mod bucket;
pub mod client_state;

use serde::{Deserialize, Serialize};

/// The listeners that let the network in without a login: those of this node, and the PLAINTEXT ones of
/// nodes that are only controllers, which clients cannot ask. An item is `ID=LISTENER://HOST:PORT`.
pub const OPEN_LISTENERS: &str = "ottla.security.open.listeners";
/// The node's [`DiskReport`].
pub const DISKS: &str = "ottla.disks";
/// The replicas that the node knows to be damaged, or cannot use. An item is `TOPIC_ID:PARTITION`, because the user may
/// lack the right to see the topic's name.
pub const DAMAGED_REPLICAS: &str = "ottla.replicas.damaged";
/// The log directories that have committed records which the leader of their partition lacks.
pub const KEPT_RECORDS: &str = "ottla.log.dirs.kept.records";
/// What is wrong with the journals. It is a JSON array of pairs: what, and what to do.
pub const JOURNAL_TROUBLES: &str = "ottla.journals.troubles";
/// The node's [`client_state::ClientState`].
pub const CLIENT_STATE: &str = "ottla.client.state";
/// The version of the program.
pub const VERSION: &str = "ottla.version";
/// The connections of each listener.
pub const CONNECTIONS: &str = "ottla.connections";
/// The clients that a quota has made wait lately.
pub const THROTTLED_CLIENTS: &str = "ottla.clients.throttled";
/// The keys for which a node's file has another value than the cluster.
pub const OVERRULED_SETTINGS: &str = "ottla.settings.overruled";
/// The node's bucket: its requests, its errors and the uploads that wait. Empty without a bucket.
pub const BUCKET: &str = "ottla.objects.status";
/// A finding of a topic: the size of its records in the bucket. Only a tiered topic has it.
pub const REMOTE_BYTES: &str = "ottla.remote.bytes";

/// What keeps a node from storing or serving records, or from deleting them in time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    pub dirs: Vec<DirTrouble>,
    /// The logs that are not open yet.
    pub opening_logs: usize,
    /// Those of them whose partitions the node leads.
    pub opening_leaders: usize,
    /// How far the wall clock has jumped ahead within the last hour.
    pub clock_lead_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirTrouble {
    pub dir: String,
    pub trouble: Trouble,
    /// Whether the log directory has replicas or the metadata log.
    pub is_needed: bool,
}

/// What is wrong with the disk of a log directory. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trouble {
    Failed,
    ReadOnly,
    Hangs,
    /// It is full, and the rest of its reserve is kept for deletions.
    Exhausted,
    NoInodes,
    Full,
    Slow,
}

impl Trouble {
    /// Whether the disk does not even complete a deletion.
    #[must_use]
    pub fn is_outage(self) -> bool {
        matches!(self, Trouble::Failed | Trouble::ReadOnly | Trouble::Hangs)
    }
}
