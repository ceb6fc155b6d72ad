//! What a node shows about its bucket, in the metrics and as a finding.

use env::Env;
use metadata::findings::bucket::{BucketStatus, StoreRequests};
use tier::key::folder_of;
use tier::meter::OPERATIONS;

use crate::context::Context;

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
