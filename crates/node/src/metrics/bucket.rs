//! Metrics of the bucket, on nodes that have one.

use metadata::custody::Doubt;
use metadata::findings::bucket::{BucketStatus, StoreRequests};

use text::prometheus::{Labels, Text};

pub(super) fn write(text: &mut Text, bucket: &BucketStatus) {
    let labelled = |it: &'_ StoreRequests| (Labels::of("operation", &it.operation), it.clone());
    let requests = Vec::from_iter(bucket.requests.iter().map(labelled));
    let help = "Requests to the bucket. Each try counts.";
    (text.counter("ottla_objects_requests_total", help)).of(&requests, |it| it.count);
    let help = "Requests to the bucket that have failed or timed out.";
    (text.counter("ottla_objects_errors_total", help)).of(&requests, |it| it.errors);
    let help = "Bytes that were uploaded or downloaded.";
    (text.counter("ottla_objects_bytes_total", help)).of(&requests, |it| it.bytes);
    let help = "1 if the last request of this kind has failed.";
    (text.gauge("ottla_objects_failing", help)).of(&requests, |it| u8::from(it.failure.is_some()));
    let help = "Objects that the sweeps of this node have deleted.";
    (text.counter("ottla_objects_deleted_total", help)).set(bucket.deleted_objects);
    let help = "Memory for records and indexes from the bucket.";
    (text.gauge("ottla_objects_cache_bytes", help)).set(bucket.cache_bytes);
    let help = "For how long the oldest upload has been due.";
    (text.gauge("ottla_objects_upload_late_seconds", help)).set(bucket.upload_late_ms as f64 / 1e3);
    let help = "Led partitions whose uploads cannot go on without an operator, up to 20.";
    (text.gauge("ottla_objects_stuck_uploads", help)).set(bucket.stuck_uploads.len());
    let help = "Objects that reads have found missing, damaged or archived, up to 20.";
    (text.gauge("ottla_objects_broken", help)).set(bucket.broken_objects.len());
    let help = "Folders of the bucket in which the cluster deletes nothing until an operator acts, because another cluster has used them.";
    let doubts = bucket
        .doubts
        .iter()
        .filter(|(_, it)| Doubt::of(it) != Doubt::Claimed);
    (text.gauge("ottla_objects_doubts", help)).set(doubts.count());
    let help = "1 if the last sweep of this node has met a locked object.";
    (text.gauge("ottla_objects_locked", help)).set(u8::from(bucket.locked_object.is_some()));
    let help = "1 on the active controller while the objects of deleted records stay for a cluster that was restored from this one.";
    (text.gauge("ottla_objects_heir", help)).set(u8::from(bucket.has_heir));
    let diskless = &bucket.diskless;
    let help = "Memory for batches of diskless topics that wait for their upload.";
    (text.gauge("ottla_diskless_buffer_bytes", help)).set(diskless.buffer_bytes);
    let help = "Uploaded objects with batches of diskless topics.";
    (text.counter("ottla_diskless_objects_total", help)).set(diskless.objects);
    let help = "Bytes of uploaded objects with batches of diskless topics.";
    (text.counter("ottla_diskless_object_bytes_total", help)).set(diskless.object_bytes);
    let help =
        "Batches of diskless topics that were refused, because the bucket was down or too slow.";
    (text.counter("ottla_diskless_refused_batches_total", help)).set(diskless.refused_batches);
    let help =
        "Batches of diskless topics that went through the disks, because the bucket was down.";
    (text.counter("ottla_diskless_fallback_batches_total", help)).set(diskless.fallback_batches);
}
