use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::fmt;
pub const CLIENT_STATE: &str = "ottla.client.state";
/// The state that clients have created on one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClientState {
    pub budget_bytes: usize,
    /// What counts for the budget. That includes room for the coordinators of other nodes.
    pub used_bytes: usize,
    /// The memory that each kind of state takes now.
    pub kinds: Vec<(String, usize)>,
    /// The part of `used_bytes` whose clients are unknown, because the node has loaded or replicated it.
    pub inherited_bytes: usize,
    /// The largest first.
    pub holders: Vec<StateHolder>,
    /// Since the start of the node.
    pub refusals: u64,
    /// The groups and transactional ids that have gone since then.
    pub removals: u64,
    /// Whether a coordinator has the turn for a large load.
    pub is_loading: bool,
    /// The coordinators that do not load, because their state does not fit into memory.
    pub stalled_coordinators: usize,
}

/// A client, or several that the node does not tell apart. `None` stands for all others.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StateHolder {
    pub principal: Option<String>,
    pub address: Option<String>,
    pub client_id: Option<String>,
    pub bytes: usize,
    pub refusals: u64,
}

impl ClientState {
    /// Whether operators are warned.
    #[must_use]
    pub fn is_high(&self) -> bool {
        self.used_bytes >= warning_from(self.budget_bytes)
    }

    /// Whether the largest holders are refused.
    #[must_use]
    pub fn is_in_reserve(&self) -> bool {
        // A holder is refused as soon as its next request would reach the reserve.
        self.used_bytes >= reserve_from(self.budget_bytes) - self.budget_bytes / 100
    }

    /// The largest holders, in one line.
    #[must_use]
    pub fn largest(&self) -> String {
        let holders = self.holders.iter();
        let mut parts = Vec::from_iter(holders.map(|it| (it.bytes, it.to_string())));
        if self.inherited_bytes > 0 {
            let who = "clients from before a restart, or of other nodes";
            parts.push((self.inherited_bytes, who.to_owned()));
        }
        parts.sort_by_key(|(bytes, _)| Reverse(*bytes));
        let parts = parts
            .iter()
            .map(|(bytes, who)| format!("{who}: {} KiB", bytes.div_ceil(1024)));
        Vec::from_iter(parts).join("; ")
    }
}

/// Clients choose these texts, so they are escaped.
impl fmt::Display for StateHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(principal) = self.principal.as_deref().map(text::escape::printable) else {
            return f.write_str("all other clients");
        };
        match (
            &self.address,
            self.client_id.as_deref().map(text::escape::printable),
        ) {
            (None, _) => write!(f, "{principal} at many addresses"),
            (Some(address), None) => write!(f, "{principal} at {address} with many client ids"),
            (Some(address), Some(id)) => {
                write!(f, "{principal} at {address} with client id '{id}'")
            }
        }
    }
}

fn warning_from(b: usize) -> usize {
    b / 5 * 3
}
fn reserve_from(b: usize) -> usize {
    b / 4 * 3
}
/// Counts are since the start of the node. Uploads are those of the partitions that it leads.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BucketStatus {
    /// `ottla.objects.url`
    pub url: String,
    pub requests: Vec<StoreRequests>,
    pub deleted_objects: u64,
    pub cache_bytes: u64,
    /// About the size of the records that the bucket lacks.
    pub upload_lag_bytes: u64,
    /// For how long the oldest upload has been due.
    pub upload_late_ms: u64,
    /// Partitions whose uploads cannot go on, as `TOPIC_ID:PARTITION`, each with the reason.
    pub stuck_uploads: Vec<(String, String)>,
    /// The keys of objects that reads have found missing or damaged, each with the reason.
    pub broken_objects: Vec<(String, String)>,
    #[serde(default)]
    pub diskless: DisklessStatus,
    /// The folders in which the cluster deletes nothing, each with the name of its doubt.
    #[serde(default)]
    pub doubts: Vec<(String, String)>,
    /// An object that the last sweep of this node could not delete because it is locked, and the store's reason.
    #[serde(default)]
    pub locked_object: Option<(String, String)>,
    /// This node is the active controller, and keeps the objects of deleted records for a restored cluster.
    #[serde(default)]
    pub has_heir: bool,
    /// How often an operator has asked for a flush, and after how many of those the metadata were uploaded.
    #[serde(default)]
    pub flushes: (i64, i64),
    /// After how many of those this broker has uploaded its schemas, defaults and positions. `None` from an older one.
    pub flushed: Option<i64>,
}

/// The requests of one kind.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoreRequests {
    pub operation: String,
    pub count: u64,
    pub errors: u64,
    pub bytes: u64,
    /// The error of the last one, if that has failed lately.
    pub failure: Option<String>,
}

/// The node's part in diskless topics. Counts are since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct DisklessStatus {
    /// The memory of the batches that wait for their upload.
    pub buffer_bytes: u64,
    /// The shared objects that were uploaded, and their size.
    pub objects: u64,
    pub object_bytes: u64,
    /// Batches that got `KAFKA_STORAGE_ERROR`, because the bucket was down or too slow.
    pub refused_batches: u64,
    /// Batches that went through the disks instead (`ottla.diskless.fallback`).
    pub fallback_batches: u64,
    /// Why the bucket counts as down, if it does.
    pub failure: Option<String>,
    /// The partition with the lowest floor of the cluster, as `TOPIC_ID:PARTITION`, and for how many
    /// milliseconds that floor has kept shared objects from being deleted.
    pub floor_holder: Option<(String, u64)>,
}
