//! Judges what the brokers report about their bucket.

use std::collections::BTreeSet;

use client::Topic;
use metadata::custody::Doubt;
use metadata::findings::bucket::BucketStatus;

use super::{Facts, Finding, Kind, LATE, RISK, STALLED};
use crate::progress::bytes;

const BRING_BACK: &str =
    "bring the object back, or give its records up with `ottla objects skip TOPIC`";
const SHARE_BUCKET: &str =
    "give all nodes the cluster's bucket and endpoint; a folder must be one that they share";
/// An upload that has been due for longer is worth a warning.
const LATE_MS: u64 = 300_000;
/// A floor rises after about two intervals of uploads, so half an hour is normal.
const FLOOR_MS: u64 = 3_600_000;

pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let reports = facts.reports.of_nodes.iter();
    let all = Vec::from_iter(reports.filter_map(|(id, it)| Some((*id, it.bucket.as_ref()?))));
    let mut findings = Vec::new();
    for (folder, doubt) in BTreeSet::from_iter(all.iter().flat_map(|it| &it.1.doubts)) {
        let doubt = Doubt::of(doubt);
        let severity = match doubt {
            Doubt::Claimed => RISK,
            _ => STALLED,
        };
        let what = format!("the folder {folder} {}", doubt.what());
        findings.push(Finding::new(
            Kind::BucketInDoubt,
            severity,
            what,
            doubt.next(),
        ));
    }
    if all.iter().any(|it| it.1.has_heir) {
        let what = "a cluster that was restored from this one reads its objects, so those of deleted records stay in the bucket";
        let next = "stop the cluster that is not to go on; if that is the restored one, sweeps go on after five heartbeats";
        findings.push(Finding::new(Kind::ObjectsStay, RISK, what.to_owned(), next));
    }
    for (id, status) in &all {
        let (url, first) = (&status.url, &all[0].1.url);
        if url.trim_end_matches('/') != first.trim_end_matches('/') {
            let what = format!("broker {id} uses {url}, and another one {first}");
            let next = "give all nodes the same ottla.objects.url";
            findings.push(Finding::new(Kind::BucketFails, STALLED, what, next));
        }
        findings.extend(of_broker(facts, *id, status));
    }
    let holders = all
        .iter()
        .filter_map(|it| it.1.diskless.floor_holder.as_ref());
    if let Some((partition, ms)) = holders.max_by_key(|it| it.1).filter(|it| it.1 > FLOOR_MS) {
        let (partition, minutes) = (name(facts, partition), ms / 60_000);
        let what = format!(
            "for {minutes} minutes, {partition} has kept the shared objects of all diskless topics from being deleted"
        );
        let next = "check that it has a leader, enough replicas in sync, no hanging transaction and no stuck upload";
        findings.push(Finding::new(Kind::ObjectsStay, RISK, what, next));
    }
    findings
}

fn of_broker(facts: &Facts, id: i32, status: &BucketStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut add = |kind, severity, what, next: &str| {
        findings.push(Finding::new(kind, severity, what, next));
    };
    let mut requests = status.requests.iter();
    if let Some((operation, why)) =
        requests.find_map(|it| Some((&it.operation, it.failure.as_ref()?)))
    {
        let what = format!("broker {id}: a {operation} request has failed: {why}");
        let next = "the broker keeps trying; until then new records stay on its disks, and old ones cannot be read";
        add(Kind::BucketFails, STALLED, what, next);
    }
    if let Some(why) = &status.diskless.failure {
        let what = format!("broker {id} cannot upload the records of diskless topics: {why}");
        let next = "their producers retry meanwhile, unless ottla.diskless.fallback=true lets them use the disks";
        add(Kind::BucketFails, STALLED, what, next);
    }
    // In another store, every object seems lost.
    let is_astray = (status.broken_objects.iter()).any(|it| it.0.ends_with("/heartbeats/"));
    let bring_back = if is_astray { SHARE_BUCKET } else { BRING_BACK };
    for (key, why) in &status.broken_objects {
        // The key of a topic's object has the topic's id.
        let hex = |it: &Topic| base16ct::lower::encode_string(&it.id.0);
        let (what, next) = match facts.topics.iter().find(|it| key.contains(&hex(it))) {
            // A folder is named if it lacks the cluster's objects.
            _ if key.ends_with('/') => (format!("the folder {key} {why}"), SHARE_BUCKET),
            Some(it) => (
                format!("the object {key} {why} (topic {})", it.name),
                bring_back,
            ),
            None => (format!("the object {key} {why}"), bring_back),
        };
        add(
            Kind::ObjectBroken,
            STALLED,
            format!("broker {id}: {what}"),
            next,
        );
    }
    if let Some((key, why)) = &status.locked_object {
        let what = format!("broker {id}: the object {key} is locked, like others perhaps: {why}");
        let next = "sweeps delete such objects when their locks end; until then they cost storage";
        add(Kind::ObjectsStay, RISK, what, next);
    }
    for (partition, why) in &status.stuck_uploads {
        let what = format!("broker {id} cannot upload {}", name(facts, partition));
        add(Kind::UploadsLate, STALLED, what, why);
    }
    if status.upload_late_ms > LATE_MS {
        let (seconds, lag) = (
            status.upload_late_ms / 1_000,
            bytes(status.upload_lag_bytes),
        );
        let what = format!("broker {id}: an upload has been due for {seconds} s, and {lag} wait");
        let next = "the disks fill up meanwhile: check the bandwidth and remote.log.manager.copy.max.bytes.per.second";
        add(Kind::UploadsLate, LATE, what, next);
    }
    findings
}

/// `partition` is `TOPIC_ID:PARTITION`. Only the topics that the user may see have a name.
fn name(facts: &Facts, partition: &str) -> String {
    let (id, index) = partition.rsplit_once(':').unwrap_or_default();
    let topic = facts.topics.iter().find(|it| it.id.to_string() == id);
    topic.map_or(partition.to_owned(), |it| format!("{}-{index}", it.name))
}
