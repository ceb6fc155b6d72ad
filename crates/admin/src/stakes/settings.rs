//! Finds the topics that a change of settings exposes.
//!
//! It does not judge the changed key by itself. It resolves each topic's settings before and after the change, on each
//! broker that has a replica, with the code that the brokers use. So a reset, a default of one or all brokers, and a
//! policy that brings an old limit into effect need no rules of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::admin::{ConfigEntry, Resource, ResourceKind};
use client::{Admin, Topic};
use env_tokio::TokioEnv;
use jiff::SignedDuration;
use metadata::TopicConfig;
use metadata::configs::resolve::{Configs, Layers, Source, broker_key_of_topic_key, family};
use protocol::Str;
use security::acl::Operation;

use super::{Cause, Exposure, all_names};
use crate::cluster::{if_answered, if_answered_within, may};
use crate::config::Changes;
use crate::output::{Cell as _, Size};

/// The keys of a topic that decide which records it keeps.
const KEYS: [&str; 15] = [
    "cleanup.policy",
    "delete.retention.ms",
    "diskless.enable",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    DELETES_BUCKET,
    "remote.storage.enable",
    "retention.bytes",
    RETENTION_MS,
    "segment.bytes",
    "segment.ms",
    "unclean.leader.election.enable",
];
const DELETES_BUCKET: &str = "remote.log.delete.on.disable";
const RETENTION_MS: &str = "retention.ms";
const RESOURCES_AT_ONCE: usize = 500;
/// A broker that hangs must not hold up the change.
const BROKER_PATIENCE: Duration = Duration::from_secs(3);

/// Each cause, and whether it [starts retention](Exposure::starts_retention).
type Causes = BTreeSet<(Cause, bool)>;

/// The settings of a broker.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Defaults {
    broker: Configs,
    all_brokers: Configs,
    file: BTreeMap<String, String>,
}

/// Whose settings change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Topic,
    Broker(i32),
    AllBrokers,
}

/// Whether a change of this key of a topic can destroy records.
pub fn can_destroy(key: &str) -> bool {
    KEYS.contains(&key)
}

/// Warnings about a retention so small that it may have the wrong unit. It harms the records that are yet to come, so
/// no count shows it.
pub fn tiny_retention(changes: &Changes) -> Vec<String> {
    let warning = |(key, value): (&String, &Option<String>)| {
        let value: u32 = value.as_ref()?.trim().parse().ok()?;
        match key.strip_prefix("log.").unwrap_or(key) {
            RETENTION_MS if value < 3_600_000 => Some(format!(
                "`{key}` counts milliseconds: each record can be deleted {:#} after it is written, even if nobody has read it",
                SignedDuration::from_millis(value.into())
            )),
            "retention.bytes" if value < 1 << 20 => Some(format!(
                "`{key}` counts bytes: all but {} of each partition can be deleted, even if nobody has read it",
                Size(value.into()).cell()
            )),
            _ => None,
        }
    };
    changes.iter().filter_map(warning).collect()
}

fn broker_keys() -> Vec<&'static str> {
    let keys = KEYS.into_iter().filter_map(broker_key_of_topic_key);
    let with_synonyms = |key| family(key).iter().map(|it| it.0).chain([key]);
    Vec::from_iter(keys.flat_map(with_synonyms).collect::<BTreeSet<_>>())
}

pub(super) async fn exposed(
    admin: &mut Admin<TokioEnv>,
    resources: &[Resource],
    changes: &Changes,
) -> Vec<Exposure> {
    let (level, keys) = match resources.first().map(|it| (it.kind, it.name.parse())) {
        Some((ResourceKind::Topic, _)) => (Level::Topic, KEYS.to_vec()),
        Some((ResourceKind::Broker, Ok(id))) => (Level::Broker(id), broker_keys()),
        Some((ResourceKind::Broker, Err(_))) => (Level::AllBrokers, broker_keys()),
        _ => return Vec::new(),
    };
    // -1 lifts a limit, whatever the other settings are.
    let matters = |(key, value): (&String, &Option<String>)| {
        keys.contains(&key.as_str()) && value.as_deref() != Some("-1")
    };
    if !changes.iter().any(matters) {
        return Vec::new();
    }
    let Some(topics) = topics(admin, level, resources).await else {
        return vec![unseen()];
    };
    let brokers = brokers(admin).await;
    let resources = Vec::from_iter(topics.iter().map(|it| Resource::topic(it.name.clone())));
    let described = describe(admin, &resources, &KEYS).await;
    let exposes_any = exposes_any(level, &brokers, changes);
    // Most topics have the same settings.
    let mut known: BTreeMap<(Configs, Defaults), Causes> = BTreeMap::new();
    let mut exposures = Vec::new();
    for topic in &topics {
        let mut replicas =
            BTreeSet::from_iter(topic.partitions.values().flat_map(|it| &it.replicas));
        replicas.retain(|id| !matches!(level, Level::Broker(changed) if changed != **id));
        let mut all = Causes::new();
        for id in replicas {
            let Some(entries) = described.get(&topic.name) else {
                all.extend(exposes_any.then_some((Cause::UnknownSettings, false)));
                continue;
            };
            let defaults = brokers.get(id).cloned();
            let is_read = defaults.is_some();
            let defaults = defaults.unwrap_or_else(|| Defaults::behind_topic(entries));
            // A topic's synonyms leave out `log.retention.hours` and `log.retention.minutes`.
            let is_reset = changes.get(RETENTION_MS) == Some(&None);
            if is_reset && !is_read && !defaults.layers().is_set("log.retention.ms") {
                all.insert((Cause::UnknownSettings, false));
            }
            let found = known.entry((own(entries), defaults));
            all.extend(&*found.or_insert_with_key(|(own, it)| causes(level, own, it, changes)));
        }
        exposures.extend(all.into_iter().filter_map(|it| exposure(topic, it)));
    }
    if level != Level::Topic && exposes_any {
        let seen = BTreeSet::from_iter(topics.iter().map(|it| &it.name));
        let all = all_names(admin, ResourceKind::Topic).await;
        if all.is_none_or(|all| all.iter().any(|it| !seen.contains(it))) {
            exposures.push(unseen());
        }
    }
    exposures
}

fn exposure(topic: &Topic, (cause, starts_retention): (Cause, bool)) -> Option<Exposure> {
    let has_leaders = topic.partitions.values().all(|it| it.leader >= 0);
    (cause != Cause::UncleanElection || !has_leaders).then(|| Exposure {
        starts_retention,
        ..Exposure::of(topic, cause)
    })
}

fn unseen() -> Exposure {
    Exposure {
        topic: None,
        partitions: Vec::new(),
        cause: Cause::UnknownSettings,
        starts_retention: false,
    }
}

/// Whether the change can expose a topic whose own settings are unknown.
fn exposes_any(level: Level, brokers: &BTreeMap<i32, Defaults>, changes: &Changes) -> bool {
    let one = |key: &str, value: &str| Configs::from([(key.into(), value.into())]);
    let topics = [
        Configs::new(),
        one("cleanup.policy", "compact,delete"),
        one(RETENTION_MS, "0"),
    ];
    let exposes = |it| (topics.iter()).any(|own| !causes(level, own, it, changes).is_empty());
    match level {
        Level::Topic => true,
        Level::Broker(id) => brokers.get(&id).is_none_or(exposes),
        Level::AllBrokers => brokers.is_empty() || brokers.values().any(exposes),
    }
}

/// What the change does to a topic with the settings `own` on one broker.
fn causes(level: Level, own: &Configs, defaults: &Defaults, changes: &Changes) -> Causes {
    let before = TopicConfig::resolve(&defaults.layers(), own);
    let (mut own, mut defaults) = (own.clone(), defaults.clone());
    let changed = match level {
        Level::Topic => &mut own,
        Level::Broker(_) => &mut defaults.broker,
        Level::AllBrokers => &mut defaults.all_brokers,
    };
    for (key, value) in changes {
        match value {
            Some(value) => changed.insert(key.into(), value.into()),
            None => changed.remove(key.as_str()),
        };
    }
    let after = TopicConfig::resolve(&defaults.layers(), &own);
    let mut causes = Causes::new();
    // Neither compaction nor retention by size touches the newest segment.
    let rolls_sooner =
        after.segment_ms < before.segment_ms || after.segment_bytes < before.segment_bytes;
    if after.deletes() {
        let is_new = !before.deletes();
        let ms = lowered(before.retention_ms.filter(|_| !is_new), after.retention_ms);
        let bytes = lowered(
            before.retention_bytes.filter(|_| !is_new && !rolls_sooner),
            after.retention_bytes,
        );
        causes.extend(ms.map(|it| (Cause::Age(it), is_new)));
        causes.extend(bytes.map(|it| (Cause::Size(it), is_new)));
    }
    let mut add = |cause| causes.insert((cause, false));
    if after.compacts() {
        let (old, new) = (before.compaction, after.compaction);
        if !before.compacts()
            || rolls_sooner
            || new.min_compaction_lag_ms < old.min_compaction_lag_ms
            || new.min_cleanable_dirty_ratio.get() < old.min_cleanable_dirty_ratio.get()
        {
            add(Cause::Compaction(new.min_compaction_lag_ms));
        } else if new.max_compaction_lag_ms < old.max_compaction_lag_ms {
            add(Cause::Compaction(new.max_compaction_lag_ms));
        }
        if before.compacts() && new.delete_retention_ms < old.delete_retention_ms {
            add(Cause::Tombstones(new.delete_retention_ms));
        }
    }
    let is = |key: &str, value: &str| {
        own.get(key)
            .is_some_and(|it| it.trim().eq_ignore_ascii_case(value))
    };
    if before.tiering.is_some() && after.tiering.is_none() && is(DELETES_BUCKET, "true") {
        // With a local retention of 0, the controller does not check that every replica has its records.
        let gives_up = is("local.retention.ms", "0") || is("local.retention.bytes", "0");
        add(Cause::Untiering(!gives_up && !before.is_diskless()));
    }
    if after.unclean_leader_election_enable && !before.unclean_leader_election_enable {
        add(Cause::UncleanElection);
    }
    causes
}

/// The new limit, if it is lower. `None` is no limit.
fn lowered<T: Ord + Copy>(before: Option<T>, after: Option<T>) -> Option<T> {
    after.filter(|after| before.is_none_or(|before| *after < before))
}

impl Defaults {
    fn of(entries: &[ConfigEntry]) -> Defaults {
        let mut defaults = Defaults::default();
        for it in entries.iter().flat_map(|it| &it.synonyms) {
            let Some(value) = &it.value else { continue };
            if it.source == Source::Broker as i8 {
                defaults.broker.insert(it.name.clone(), value.clone());
            } else if it.source == Source::AllBrokers as i8 {
                defaults.all_brokers.insert(it.name.clone(), value.clone());
            } else if it.source == Source::Static as i8 {
                defaults.file.insert(it.name.to_string(), value.to_string());
            }
        }
        defaults
    }

    /// For a broker that cannot be asked: what the settings of a topic show of the broker that has described them.
    fn behind_topic(entries: &[ConfigEntry]) -> Defaults {
        let mut defaults = Defaults::of(entries);
        for it in entries.iter().filter(|it| !is_own(it)) {
            if let Some((key, value)) = broker_key_of_topic_key(&it.name).zip(it.value.as_ref())
                && !defaults.layers().is_set(key)
            {
                defaults.file.insert(key.to_owned(), value.to_string());
            }
        }
        defaults
    }

    fn layers(&self) -> Layers<'_> {
        Layers::new(&self.broker, &self.all_brokers, &self.file)
    }
}

fn is_own(entry: &ConfigEntry) -> bool {
    entry.config_source == Source::Topic as i8
}

fn own(entries: &[ConfigEntry]) -> Configs {
    let own = entries.iter().filter(|it| is_own(it));
    (own.filter_map(|it| Some((it.name.clone(), it.value.clone()?)))).collect()
}

/// `None` if one of them cannot be found.
async fn topics(
    admin: &mut Admin<TokioEnv>,
    level: Level,
    resources: &[Resource],
) -> Option<Vec<Topic>> {
    if level != Level::Topic {
        return admin.list_topics().await.ok();
    }
    let names = Vec::from_iter(resources.iter().map(|it| it.name.clone()));
    let described = admin.describe_topics(&names).await.ok()?;
    described.into_iter().map(|(_, it)| it.ok()).collect()
}

/// The brokers that answer. Empty if the user may not ask them.
async fn brokers(admin: &mut Admin<TokioEnv>) -> BTreeMap<i32, Defaults> {
    let mut brokers = BTreeMap::new();
    if may(admin, Operation::DescribeConfigs)
        .await
        .unwrap_or(false)
    {
        for id in Vec::from_iter(admin.cluster().metadata().nodes().map(|it| it.id)) {
            let keys = Vec::from_iter(broker_keys().into_iter().map(Str::from_static));
            let described = if_answered_within(admin, BROKER_PATIENCE, async |admin| {
                admin
                    .describe_configs(&[Resource::broker(id)], Some(&keys), true, false)
                    .await
            });
            let entries = described.await.into_iter().flatten().flat_map(|it| it.1);
            brokers.extend(entries.map(|it| (id, Defaults::of(&it))));
        }
    }
    brokers
}

/// Leaves out the resources that cannot be read.
pub(super) async fn describe(
    admin: &mut Admin<TokioEnv>,
    resources: &[Resource],
    keys: &[&'static str],
) -> BTreeMap<Str, Vec<ConfigEntry>> {
    let keys = Vec::from_iter(keys.iter().copied().map(Str::from_static));
    let mut described = BTreeMap::new();
    for some in resources.chunks(RESOURCES_AT_ONCE) {
        let ask = async |admin: &mut Admin<TokioEnv>| {
            admin.describe_configs(some, Some(&keys), true, false).await
        };
        let Some(results) = if_answered(admin, ask).await else {
            break;
        };
        let results = results.into_iter();
        described.extend(results.filter_map(|(it, entries)| Some((it.name, entries.ok()?))));
    }
    described
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
        text.split_whitespace()
            .map(|it| it.split_once('=').unwrap())
    }

    /// In `changes`, an empty value resets the key.
    fn found(level: Level, own: &str, file: &str, changes: &str) -> Vec<Cause> {
        let own = pairs(own)
            .map(|(key, it)| (key.into(), it.into()))
            .collect();
        let defaults = Defaults {
            file: pairs(file)
                .map(|(key, it)| (key.into(), it.into()))
                .collect(),
            ..Defaults::default()
        };
        let change =
            |(key, it): (&str, &str)| (key.to_owned(), (!it.is_empty()).then(|| it.to_owned()));
        let causes = causes(
            level,
            &own,
            &defaults,
            &pairs(changes).map(change).collect(),
        );
        causes.into_iter().map(|it| it.0).collect()
    }

    #[test]
    fn a_topic_is_exposed_by_what_comes_into_effect() {
        const COMPACT: &str = "cleanup.policy=compact min.compaction.lag.ms=50";
        const TIERED: &str = "remote.storage.enable=true remote.log.delete.on.disable=true";
        let cases: [(&str, &str, &[Cause]); 18] = [
            ("", "segment.ms=1", &[]),
            (COMPACT, "segment.ms=1", &[Cause::Compaction(50)]),
            ("", "retention.ms=7", &[Cause::Age(7)]),
            ("", "retention.ms=-1", &[]),
            ("retention.ms=7", "retention.ms=8", &[]),
            ("retention.ms=-1", "retention.ms=", &[Cause::Age(3_600_000)]),
            ("", "retention.bytes=9", &[Cause::Size(9)]),
            ("", "cleanup.policy=compact", &[Cause::Compaction(0)]),
            ("", "delete.retention.ms=1", &[]),
            (COMPACT, "retention.ms=7", &[]),
            (COMPACT, "cleanup.policy=", &[Cause::Age(3_600_000)]),
            (COMPACT, "cleanup.policy=delete retention.ms=-1", &[]),
            (COMPACT, "min.compaction.lag.ms=5", &[Cause::Compaction(5)]),
            (
                COMPACT,
                "max.compaction.lag.ms=60",
                &[Cause::Compaction(60)],
            ),
            (COMPACT, "delete.retention.ms=1", &[Cause::Tombstones(1)]),
            (TIERED, "local.retention.ms=1", &[]),
            (
                TIERED,
                "remote.storage.enable=false",
                &[Cause::Untiering(true)],
            ),
            (
                TIERED,
                "remote.storage.enable= local.retention.ms=0",
                &[Cause::Untiering(false)],
            ),
        ];
        for (own, changes, expected) in cases {
            let found = found(Level::Topic, own, "log.retention.hours=1", changes);
            assert_eq!(found, expected, "{own}: {changes}");
        }
    }

    #[test]
    fn a_default_exposes_only_topics_that_follow_it() {
        for level in [Level::AllBrokers, Level::Broker(1)] {
            let lower = |own| found(level, own, "", "log.retention.ms=7");
            assert_eq!(lower(""), [Cause::Age(7)]);
            assert_eq!(lower("retention.ms=-1"), []);
            assert_eq!(lower("cleanup.policy=compact"), []);
        }
    }
}
