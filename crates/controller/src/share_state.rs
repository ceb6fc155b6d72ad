//! The settings without which `__share_group_state` would lose acknowledgements.
//!
//! Its coordinator deletes what it no longer needs. All updates of a share partition have one key, so
//! compaction would drop some. Retention would drop the state of a quiet group.

use std::collections::BTreeMap;

use metadata::names::SHARE_STATE_TOPIC;
use protocol::Str;
use types::ErrorCode;

use crate::error::Refused;

const FIXED: [(&str, &str); 3] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];

fn fixed_for(topic: &str) -> &'static [(&'static str, &'static str)] {
    if topic == SHARE_STATE_TOPIC {
        &FIXED
    } else {
        &[]
    }
}

/// Adds those that a new topic lacks, and checks the others.
pub(crate) fn complete(topic: &str, configs: &mut BTreeMap<Str, Str>) -> Result<(), Refused> {
    for (key, value) in fixed_for(topic) {
        configs
            .entry(Str::from_static(key))
            .or_insert(Str::from_static(value));
    }
    check(topic, configs)
}

pub(crate) fn check(topic: &str, configs: &BTreeMap<Str, Str>) -> Result<(), Refused> {
    let lacking = (fixed_for(topic).iter())
        .filter(|(key, value)| configs.get(*key).is_none_or(|it| it.trim() != *value));
    let lacking = Vec::from_iter(lacking.map(|(key, value)| format!("{key}={value}"))).join(", ");
    if lacking.is_empty() {
        return Ok(());
    }
    let why = format!(
        "{topic} needs {lacking}. Otherwise share groups lose their state. Its coordinator deletes old records by itself."
    );
    Err(Refused::new(ErrorCode::INVALID_CONFIG, why))
}
