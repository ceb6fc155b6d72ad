//! The part of `ottla doctor cluster` about the bucket. The health has its failures, and a cluster without one gets no line.

use std::collections::BTreeMap;

use admin::cluster::findings::Findings;
use admin::output::some;
use admin::progress::bytes;
use anyhow::Result;
use client::admin::Resource;
use client::{Admin, Topic};
use env_tokio::TokioEnv;
use metadata::findings::BUCKET;
use metadata::findings::bucket::BucketStatus;
use protocol::Str;

use super::Checks;
use super::cluster::brokers;
use crate::config::{DISKLESS, LONE_POINTERS};

const CHECK: &str = "bucket";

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
    let topics = admin.list_topics().await.unwrap_or_default();
    check_replicas(admin, &topics, checks).await;
    if checks.0.iter().all(|it| it.check != CHECK) {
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
