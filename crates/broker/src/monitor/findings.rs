//! What a broker tells `ottla` and the console that no API of Kafka has a field for.
//!
//! Each finding is a read-only setting of the broker. DescribeConfigs has it only if it is asked for
//! by name. A list of structs is JSON, and another list has commas.

use env::{Clock, Env};
use metadata::configs::agreed::Conflict;
use metadata::findings::{
    BUCKET, CLIENT_STATE, CONNECTIONS, DAMAGED_REPLICAS, DISKS, JOURNAL_TROUBLES, KEPT_RECORDS,
    OPEN_LISTENERS, OVERRULED_SETTINGS, REMOTE_BYTES, THROTTLED_CLIENTS, VERSION,
};
use metadata::{Image, SecurityProtocol};
use protocol::Str;
use protocol::describe_configs_response::DescribeConfigsResourceResult;
use serde::{Deserialize, Serialize};
use serde_json::json;
use types::{BrokerId, TopicPartition};

use crate::cluster::membership::file;
use crate::config::{address, is_local_host};
use crate::context::Context;
use crate::monitor::{self, ReplicaSample};

pub use super::throttled::ThrottledClient;

/// The node's clock, in milliseconds since 1970.
pub const TIME: &str = "ottla.time";

/// The [`JournalUse`] of each log directory.
pub const JOURNALS: &str = "ottla.journals";

/// The bytes count since the start of the node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JournalUse {
    pub log_dir: String,
    pub has_own_disk: bool,
    pub is_failing: bool,
    pub journal_bytes: u64,
    pub segment_bytes: u64,
    /// The part of `journal_bytes` that has waited for a busy disk.
    pub delayed_bytes: u64,
}

/// So many replicas fit into the value of a setting.
const DAMAGED_MAX: usize = 500;

/// All but `open` count since the start of the node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Connections {
    pub listener: String,
    pub open: u64,
    pub accepted: u64,
    pub logins: u64,
    pub failed_logins: u64,
}

/// A key for which the file of this broker, or of a controller, has another value than the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OverruledSetting {
    /// Which value holds, and why.
    pub what: String,
    /// What resolves it.
    pub next: String,
}

/// The items of [`DAMAGED_REPLICAS`].
#[must_use]
pub fn damaged(replicas: &[(TopicPartition, ReplicaSample)]) -> Vec<String> {
    let damaged = replicas.iter().filter(|(_, it)| match it {
        ReplicaSample::Open(log) => log.is_damaged,
        // An only replica stays the leader, so the metadata do not show this.
        ReplicaSample::Offline => true,
        ReplicaSample::Opening => false,
    });
    let items = damaged.map(|(id, _)| format!("{}:{}", id.topic_id, id.partition.0));
    items.take(DAMAGED_MAX).collect()
}

/// The findings that are asked for, and need an answer of each shard. A request asks for them only once.
pub(crate) async fn ask_shards<E: Env>(
    context: &Context<E>,
    is_asked: impl Fn(&str) -> bool,
) -> Vec<(&'static str, Str)> {
    let mut found = Vec::new();
    if is_asked(DAMAGED_REPLICAS) {
        let replicas = monitor::replicas(context).await.unwrap_or_default();
        found.push((DAMAGED_REPLICAS, damaged(&replicas).join(",").into()));
    }
    if is_asked(DISKS) {
        let report = super::disks::report(context).await;
        found.push((DISKS, json!(report).to_string().into()));
    }
    found
}

pub(crate) fn describe<'a, E: Env>(
    context: &Context<E>,
    of_shards: &[(&'static str, Str)],
    keys: impl Iterator<Item = &'a Str> + Clone,
) -> Vec<DescribeConfigsResourceResult> {
    let findings: [(_, fn(&Context<E>) -> String); _] = [
        (OPEN_LISTENERS, |it| open_listeners(it).join(",")),
        (KEPT_RECORDS, |it| dirs_with_kept_records(it).join(",")),
        (JOURNALS, |it| json!(journals(it)).to_string()),
        (JOURNAL_TROUBLES, journal_troubles),
        (VERSION, |_| env!("CARGO_PKG_VERSION").to_owned()),
        (CONNECTIONS, |it| json!(connections(it)).to_string()),
        (OVERRULED_SETTINGS, |it| {
            let conflicts = file::conflicts(&it.cluster).into_iter();
            let rows = conflicts.map(|Conflict { what, next, .. }| OverruledSetting { what, next });
            serde_json::to_string(&Vec::from_iter(rows)).expect("the rows have only texts")
        }),
        (BUCKET, |it| json!(super::bucket::status(it)).to_string()),
        (CLIENT_STATE, |it| {
            serde_json::to_string(&it.shards.ledger.report())
                .expect("it has only texts and numbers")
        }),
        (TIME, |it| it.env.clock().wall().0.to_string()),
        (THROTTLED_CLIENTS, |it| {
            let now = it.env.clock().mono();
            json!(it.guard.quotas.throttled.list(now)).to_string()
        }),
    ];
    let is_asked = |key: &str| keys.clone().any(|it| it == key);
    let asked = (findings.into_iter()).filter(|(key, _)| is_asked(key));
    let found = asked.map(|(key, find)| (key, Str::from(find(context))));
    let of_shards = of_shards.iter().filter(|(key, _)| is_asked(key)).cloned();
    found.chain(of_shards).map(entry).collect()
}

/// The finding of a topic, if it is among `keys` and the topic is tiered.
pub(crate) fn describe_topic(
    image: &Image,
    name: &str,
    keys: &[Str],
) -> Option<DescribeConfigsResourceResult> {
    keys.iter().find(|it| *it == REMOTE_BYTES)?;
    let topic = image.topic(name).filter(|it| it.config.tiering.is_some())?;
    Some(entry((
        REMOTE_BYTES,
        topic.remote_bytes().to_string().into(),
    )))
}

fn entry((key, value): (&'static str, Str)) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult {
        name: Str::from_static(key),
        value: Some(value),
        read_only: true,
        ..Default::default()
    }
}

/// The names of the kept directories have those of topics, which the user may lack the right to see.
fn dirs_with_kept_records<E: Env>(context: &Context<E>) -> Vec<String> {
    let logs = &context.shards.logs;
    let dirs = (logs.placement().online()).filter(|it| logs.kept.are_in(&it.path));
    dirs.map(|it| it.path.display().to_string()).collect()
}

fn journals<E: Env>(context: &Context<E>) -> Vec<JournalUse> {
    let logs = &context.shards.logs;
    let rows = logs.placement().online().map(|dir| {
        let sample = logs.journal_sample(dir);
        JournalUse {
            log_dir: dir.path.display().to_string(),
            has_own_disk: dir.journal_dir.is_some(),
            is_failing: sample.is_failing,
            journal_bytes: sample.journal_bytes,
            segment_bytes: sample.segment_bytes,
            delayed_bytes: sample.delayed_bytes,
        }
    });
    rows.collect()
}

fn journal_troubles<E: Env>(context: &Context<E>) -> String {
    let mut troubles = context.shards.logs.journal_troubles();
    troubles.retain(|it| !(it.needs_replicas && context.image().has_several_brokers()));
    json!(Vec::from_iter(
        troubles.iter().map(|it| (&it.what, &it.next))
    ))
    .to_string()
}

fn connections<E: Env>(context: &Context<E>) -> Vec<Connections> {
    let listeners = context.config.listeners.iter();
    let counted = listeners.zip(context.telemetry.counters.listeners());
    let rows = counted.map(|(listener, counts)| Connections {
        listener: listener.name.clone(),
        open: counts.opened - counts.closed,
        accepted: counts.opened,
        logins: counts.logins,
        failed_logins: counts.failed_logins,
    });
    rows.collect()
}

fn open_listeners<E: Env>(context: &Context<E>) -> Vec<String> {
    let (config, image) = (&context.config, context.image());
    let item = |node: BrokerId, name: &str, host: &str, port| {
        format!("{node}={name}://{}", address(host, port))
    };
    let own = config.listeners.iter().zip(&context.cluster.bound_ports);
    let mut open: Vec<_> = own
        .filter(|(it, _)| config.is_open(it))
        .map(|(it, port)| item(config.node_id, &it.name, &it.host, *port))
        .collect();
    for node in image
        .controllers()
        .filter(|it| image.broker(it.id).is_none())
    {
        for it in &node.endpoints {
            if it.security_protocol == SecurityProtocol::Plaintext && !is_local_host(&it.host) {
                open.push(item(node.id, &it.name, &it.host, it.port));
            }
        }
    }
    open
}
