//! The part of `ottla doctor cluster` about the bucket. A cluster without one gets no line.

use std::collections::{BTreeMap, BTreeSet};

use admin::cluster::findings::Findings;
use admin::output::some;
use admin::progress::bytes;
use anyhow::Result;
use broker::monitor::findings::BucketStatus;
use client::admin::Resource;
use client::{Admin, Topic};
use env_tokio::TokioEnv;
use metadata::custody::Doubt;
use metadata::findings::BUCKET;
use protocol::Str;
use tier::key::Key;

use super::Checks;
use super::cluster::brokers;
use crate::config::{DISKLESS, LONE_POINTERS};

const CHECK: &str = "bucket";
const BRING_BACK: &str =
    "bring the object back, or give its records up with `ottla objects skip TOPIC`";
const SHARE_BUCKET: &str =
    "give all nodes the cluster's bucket and endpoint; a folder must be one that they share";
/// An upload that has been due for longer is worth a warning.
const LATE_MS: u64 = 300_000;
/// A floor rises after about two intervals of uploads, so half an hour is normal.
const FLOOR_MS: u64 = 3_600_000;

/// Those of the brokers that answer, and have a bucket.
pub(crate) async fn statuses(admin: &mut Admin<TokioEnv>) -> Result<BTreeMap<i32, BucketStatus>> {
    let mut all = BTreeMap::new();
    for id in brokers(admin).await? {
        let findings = Findings::ask(admin, id, &[BUCKET])
            .await
            .and_then(Result::ok);
        let status = findings.and_then(|it| it.json::<Option<BucketStatus>>(BUCKET));
        all.extend(status.flatten().map(|it| (id, it)));
    }
    Ok(all)
}

pub(super) async fn check(admin: &mut Admin<TokioEnv>, checks: &mut Checks) -> Result<()> {
    let all = statuses(admin).await?;
    let Some(first) = all.values().next() else {
        return Ok(());
    };
    // Only those that the user may see have a name.
    let topics = admin.list_topics().await.unwrap_or_default();
    let name = |partition: &str| {
        let (id, index) = partition.rsplit_once(':').unwrap_or_default();
        let topic = topics.iter().find(|it| it.id.to_string() == id);
        topic.map_or(partition.to_owned(), |it| format!("{}-{index}", it.name))
    };
    let before = checks.0.len();
    for (folder, doubt) in BTreeSet::from_iter(all.values().flat_map(|it| &it.doubts)) {
        let doubt = Doubt::of(doubt);
        let what = format!("the folder {folder} {}", doubt.what());
        match doubt {
            Doubt::Claimed => checks.warn(CHECK, what, doubt.next()),
            _ => checks.fail(CHECK, what, doubt.next()),
        }
    }
    if all.values().any(|it| it.has_heir) {
        let what = "a cluster that was restored from this one reads its objects, so those of deleted records stay in the bucket";
        let next = "stop the cluster that is not to go on; if that is the restored one, sweeps go on after five heartbeats";
        checks.warn(CHECK, what, next);
    }
    check_replicas(admin, &topics, checks).await;
    for (id, status) in &all {
        if status.url.trim_end_matches('/') != first.url.trim_end_matches('/') {
            let what = format!(
                "broker {id} uses {}, and another one {}",
                status.url, first.url
            );
            checks.fail(CHECK, what, "give all nodes the same ottla.objects.url");
        }
        let mut requests = status.requests.iter();
        if let Some((operation, why)) =
            requests.find_map(|it| Some((&it.operation, it.failure.as_ref()?)))
        {
            let next = "the broker keeps trying; until then new records stay on its disks, and old ones cannot be read";
            checks.fail(
                CHECK,
                format!("broker {id}: a {operation} request has failed: {why}"),
                next,
            );
        }
        if let Some(why) = &status.diskless.failure {
            let what = format!("broker {id} cannot upload the records of diskless topics: {why}");
            let next = "their producers retry meanwhile, unless ottla.diskless.fallback=true lets them use the disks";
            checks.fail(CHECK, what, next);
        }
        // In another store, every object seems lost.
        let is_astray = status
            .broken_objects
            .iter()
            .any(|it| it.0.ends_with("/heartbeats/"));
        let bring_back = if is_astray { SHARE_BUCKET } else { BRING_BACK };
        for (key, why) in &status.broken_objects {
            let (what, next) = match Key::parse(key) {
                Some(Key::Object(it)) => {
                    let partition = name(&format!(
                        "{}:{}",
                        it.partition.topic_id, it.partition.partition.0
                    ));
                    (format!("the object {key} {why} ({partition})"), bring_back)
                }
                // A folder is named if it lacks the cluster's objects.
                None if key.ends_with('/') => (format!("the folder {key} {why}"), SHARE_BUCKET),
                _ => (format!("the object {key} {why}"), bring_back),
            };
            checks.fail(CHECK, format!("broker {id}: {what}"), next);
        }
        if let Some((key, why)) = &status.locked_object {
            let what =
                format!("broker {id}: the object {key} is locked, like others perhaps: {why}");
            checks.warn(
                CHECK,
                what,
                "sweeps delete such objects when their locks end; until then they cost storage",
            );
        }
        for (partition, why) in &status.stuck_uploads {
            let what = format!("broker {id} cannot upload {}", name(partition));
            checks.fail(CHECK, what, why.as_str());
        }
        if status.upload_late_ms > LATE_MS {
            let (seconds, lag) = (
                status.upload_late_ms / 1_000,
                bytes(status.upload_lag_bytes),
            );
            let what =
                format!("broker {id}: an upload has been due for {seconds} s, and {lag} wait");
            let next = "the disks fill up meanwhile: check the bandwidth and remote.log.manager.copy.max.bytes.per.second";
            checks.warn(CHECK, what, next);
        }
    }
    let holders = all
        .values()
        .filter_map(|it| it.diskless.floor_holder.as_ref());
    if let Some((partition, ms)) = holders.max_by_key(|it| it.1).filter(|it| it.1 > FLOOR_MS) {
        let (partition, minutes) = (name(partition), ms / 60_000);
        let what = format!(
            "for {minutes} minutes, {partition} has kept the shared objects of all diskless topics from being deleted"
        );
        let next = "check that it has a leader, enough replicas in sync, no hanging transaction and no stuck upload";
        checks.warn(CHECK, what, next);
    }
    if checks.0.len() == before {
        let requests = || all.values().flat_map(|it| &it.requests);
        let count: u64 = requests().map(|it| it.count).sum();
        let errors: u64 = requests().map(|it| it.errors).sum();
        let lag = bytes(all.values().map(|it| it.upload_lag_bytes).sum());
        let url = &first.url;
        checks.ok(CHECK, format!("{url} works: {errors} of {count} requests have failed, and {lag} wait for their upload"));
    }
    Ok(())
}

/// A single node has no choice.
async fn check_replicas(admin: &mut Admin<TokioEnv>, topics: &[Topic], checks: &mut Checks) {
    let is_lone = |topic: &&Topic| topic.partitions.values().any(|it| it.replicas.len() == 1);
    let lone = Vec::from_iter(
        topics
            .iter()
            .filter(is_lone)
            .map(|it| Resource::topic(it.name.clone())),
    );
    if lone.is_empty() || admin.cluster().metadata().nodes().count() == 1 {
        return;
    }
    let keys = [Str::from_static(DISKLESS)];
    let described = admin
        .describe_configs(&lone, Some(&keys), false, false)
        .await;
    let diskless = described
        .unwrap_or_default()
        .into_iter()
        .filter(|(_, entries)| {
            (entries.iter().flatten()).any(|it| it.value.as_deref() == Some("true"))
        });
    let names = Vec::from_iter(diskless.map(|(it, _)| it.name.to_string()));
    if !names.is_empty() {
        let what = format!(
            "diskless topics have one replica ({}), {LONE_POINTERS}",
            some(&names)
        );
        checks.warn(
            CHECK,
            what,
            "add replicas with `ottla cluster partitions move`; they store only pointers",
        );
    }
}
