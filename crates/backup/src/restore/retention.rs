//! Keeps retention from deleting what a restore has just written.
//!
//! Restored records keep their timestamps, so they can be past `retention.ms` when they arrive. A limit that would
//! delete some of them within a day is suspended, unless the operator has chosen it.

use std::collections::BTreeMap;

use admin::output::{command, tell};

use super::Restore;
use crate::manifest::{Configs, Topic};

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
const BY_TIME: (&str, &str) = ("retention.ms", "-1");
const BY_SIZE: (&str, &str) = ("retention.bytes", "-1");
/// This time counts from the first compaction after the restore.
const OF_TOMBSTONES: (&str, &str) = ("delete.retention.ms", "86400000");

/// The suspended settings with their values in the backup. An old backup can lack a value.
pub(super) type Suspended = BTreeMap<String, Option<String>>;

/// Changes the `configs` that would delete records of `saved` soon after `now_ms`.
pub(super) fn suspend(
    configs: &mut Configs,
    saved: &Topic,
    args: &Restore,
    now_ms: i64,
) -> Suspended {
    let mut suspended = Suspended::new();
    for (key, value) in threats(configs, saved, now_ms) {
        if !args.apply_retention && args.set.iter().all(|it| it.0 != key) {
            let before = configs.insert(key.to_owned(), value.to_owned());
            suspended.insert(key.to_owned(), before);
        }
    }
    suspended
}

fn threats(configs: &Configs, saved: &Topic, now_ms: i64) -> Vec<(&'static str, &'static str)> {
    let Some(oldest_ms) = saved.chunks().map(|it| it.oldest_ms).min() else {
        return Vec::new();
    };
    let sizes = saved.partitions.iter();
    let sizes = sizes.map(|it| it.chunks.iter().map(|it| it.bytes).sum::<u64>());
    let bytes = sizes.max().unwrap_or(0).cast_signed();
    // Without a value, the cluster's default applies, which can be anything.
    let is_below = |(key, _): (&str, &str), needed: i64| {
        let limit = configs.get(key).and_then(|it| it.parse().ok());
        limit.is_none_or(|limit| (0..needed).contains(&limit))
    };
    let policy = configs.get("cleanup.policy").map_or("delete", |it| it);
    let age_ms = now_ms.saturating_sub(oldest_ms).max(0);
    let limits = [
        ("delete", BY_TIME, age_ms.saturating_add(DAY_MS)),
        // New records push the old ones out, so they need room too.
        ("delete", BY_SIZE, bytes.saturating_mul(2)),
        ("compact", OF_TOMBSTONES, DAY_MS),
    ];
    let threats = limits.into_iter();
    let threats = threats.filter(|it| policy.contains(it.0) && is_below(it.1, it.2));
    threats.map(|it| it.1).collect()
}

/// Whether a restore that wanted these settings can have left the `present` ones.
pub(super) fn is_result(present: &Configs, mut wanted: Configs) -> bool {
    for (key, value) in [BY_TIME, BY_SIZE, OF_TOMBSTONES] {
        if present.get(key).is_some_and(|it| it == value) {
            wanted.insert(key.to_owned(), value.to_owned());
        }
    }
    *present == wanted
}

/// Says what is suspended, and how to end that.
pub(super) fn announce(topic: &str, configs: &Configs, suspended: &Suspended) {
    if suspended.is_empty() {
        return;
    }
    let (mut new, mut back) = (Vec::new(), Vec::new());
    for (key, before) in suspended {
        new.push(format!("{key}={}", configs[key]));
        back.push(
            match before.as_ref().and_then(|it| it.parse::<i64>().ok()) {
                Some(value) => command!("ottla topic alter {} --set {}={}", topic, key, value),
                None => command!("ottla topic alter {} --unset {}", topic, key),
            },
        );
    }
    tell!(
        "topic {topic} gets {}, because its own retention could delete restored records within a day; it needs more \
         disk space until you go back\n\
         next: when the old records may go, run {}",
        new.join(" and "),
        back.join(" and ")
    );
}
