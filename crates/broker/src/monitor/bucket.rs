//! What a node shows about its bucket, in the metrics and as a finding.

use env::Env;
use serde::{Deserialize, Serialize};
pub use shard::DisklessStatus;
use tier::key::folder_of;
use tier::meter::OPERATIONS;

use crate::context::Context;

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

/// `None` on a node without a bucket.
pub(super) fn status<E: Env>(context: &Context<E>) -> Option<BucketStatus> {
    let tiers = context.shards.tiers.as_ref()?;
    let (readings, uploads) = (tiers.cache.bucket.meter.readings(), tiers.status().clone());
    let requests = OPERATIONS.into_iter().zip(readings.requests);
    let requests = requests.map(|(operation, it)| StoreRequests {
        operation: operation.to_owned(),
        count: it.count,
        errors: it.errors,
        bytes: it.bytes,
        failure: it.failure,
    });
    let stuck = (uploads.stuck.into_iter())
        .map(|(id, why)| (format!("{}:{}", id.topic_id, id.partition.0), why));
    let url = context.config.static_configs.get("ottla.objects.url");
    let image = context.image();
    let custody = image.custody();
    let doubts = custody.doubts.iter();
    Some(BucketStatus {
        doubts: (doubts.map(|(space, it)| (folder_of(*space), it.name().to_owned()))).collect(),
        locked_object: readings.locked,
        has_heir: readings.has_heir,
        flushes: (custody.flushes_asked, custody.flushes_done),
        flushed: Some(tiers.flushed.all()),
        url: url.cloned().unwrap_or_default(),
        requests: requests.collect(),
        deleted_objects: readings.deleted_objects,
        cache_bytes: tiers.cache.bytes() as u64,
        upload_lag_bytes: uploads.lag_bytes,
        upload_late_ms: uploads.late_ms,
        stuck_uploads: stuck.collect(),
        broken_objects: readings.broken.into_iter().collect(),
        diskless: tiers.buffer.status(),
    })
}
