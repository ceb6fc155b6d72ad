//! The value of [`super::BUCKET`]. `broker::monitor` computes it.

use serde::{Deserialize, Serialize};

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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
