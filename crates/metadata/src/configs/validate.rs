//! Checks changes of settings. The error messages are Kafka's.
//!
//! A *refused* key accepts only its default: see [`super::Status`]. Kafka accepts unknown broker
//! keys, because a Java plugin could read them. Ottla refuses them, because they can only be
//! mistakes.

use std::collections::BTreeMap;

use protocol::Str;
use security::sasl::Mechanism;
use types::ErrorCode;

use super::client_metrics::selector;
use super::key::{ConfigKey, Status, Update, Value};
use super::resolve::{Configs, Layers};
use super::{Scope, find, removed, runtime, suggest, tiering};
use crate::names;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ConfigError {
    pub code: ErrorCode,
    pub message: String,
}

impl ConfigError {
    fn config(message: impl Into<String>) -> ConfigError {
        ConfigError {
            code: ErrorCode::INVALID_CONFIG,
            message: message.into(),
        }
    }

    fn request(message: impl Into<String>) -> ConfigError {
        ConfigError {
            code: ErrorCode::INVALID_REQUEST,
            message: message.into(),
        }
    }
}

fn parse_all(
    scope: Scope,
    unknown: &str,
    configs: &Configs,
) -> Result<Vec<(&'static ConfigKey, Value)>, ConfigError> {
    let mut keys = Vec::with_capacity(configs.len());
    for (name, text) in configs {
        let key = find(scope, name).ok_or_else(|| {
            let hint = hint(scope, name);
            ConfigError::config(format!("Unknown {unknown} config name: {name}{hint}"))
        })?;
        keys.push((key, text));
    }
    (keys.into_iter())
        .map(|(key, text)| Ok((key, key.parse(text).map_err(ConfigError::config)?)))
        .collect()
}

/// A suggestion for a misspelt key.
fn hint(scope: Scope, name: &str) -> String {
    suggest(scope, name).map_or_else(String::new, |near| format!("; did you mean {near}?"))
}

fn unknown_broker_key(name: &str) -> String {
    match removed::why(name) {
        Some(why) => format!("Unknown broker config name: {name}: {why}"),
        None => format!(
            "Unknown broker config name: {name}{}",
            hint(Scope::Broker, name)
        ),
    }
}

/// The error if a *refused* key has a value other than its default.
fn refusal(key: &ConfigKey, text: &str, value: &Value) -> Option<String> {
    let Status::Refused(why) = key.status else {
        return None;
    };
    let default = key.default.map(|text| key.parse(text));
    if default == Some(Ok(value.clone())) {
        return None;
    }
    Some(if key.is_sensitive() {
        format!("Configuration {} cannot be set: {why}", key.name)
    } else {
        format!("Configuration {} cannot be set to {text}: {why}", key.name)
    })
}

fn check_refused(
    values: &[(&'static ConfigKey, Value)],
    configs: &Configs,
) -> Result<(), ConfigError> {
    for (key, value) in values {
        if let Some(why) = refusal(key, &configs[key.name], value) {
            return Err(ConfigError::config(why));
        }
    }
    Ok(())
}

fn integer(values: &[(&'static ConfigKey, Value)], name: &str) -> Option<i64> {
    values.iter().find_map(|(key, value)| match value {
        Value::Integer(n) if key.name == name => Some(*n),
        _ => None,
    })
}

/// Checks the settings of a topic. `layers` contain the defaults.
///
/// # Errors
/// The first error.
pub fn topic(layers: &Layers<'_>, configs: &Configs) -> Result<(), ConfigError> {
    let values = parse_all(Scope::Topic, "topic", configs)?;
    check_refused(&values, configs)?;
    let lag = |name: &str| match integer(&values, name) {
        Some(n) => n,
        None => match layers.topic_value(&Configs::new(), name) {
            Some(Value::Integer(n)) => n,
            other => panic!("{name} is not a number: {other:?}"),
        },
    };
    let (min, max) = (lag("min.compaction.lag.ms"), lag("max.compaction.lag.ms"));
    if min > max {
        return Err(ConfigError::config(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
        )));
    }
    tiering::conflict(layers, configs).map_or(Ok(()), |why| Err(ConfigError::config(why)))
}

/// Checks the name of a topic whose settings are changed.
///
/// # Errors
/// The name is invalid.
pub fn topic_name(name: &str) -> Result<(), ConfigError> {
    if name.is_empty() {
        return Err(ConfigError::request(
            "Default topic resources are not allowed.",
        ));
    }
    names::check(name).map_err(|invalid| ConfigError {
        code: ErrorCode::INVALID_TOPIC_EXCEPTION,
        message: invalid.to_string(),
    })
}

/// Checks the runtime settings of one broker or of all brokers.
///
/// # Errors
/// The first error.
pub fn broker(configs: &Configs, is_for_all: bool) -> Result<(), ConfigError> {
    let mut keys = Vec::with_capacity(configs.len());
    for (name, text) in configs {
        keys.push((name, text, find(Scope::Broker, base_name(name))));
    }
    let named = |wanted: &dyn Fn(&Str, Option<&ConfigKey>) -> bool| {
        let found: Vec<&str> = (keys.iter())
            .filter(|(name, _, key)| wanted(name, *key))
            .map(|(name, _, _)| name.as_str())
            .collect();
        (!found.is_empty()).then(|| found.join(", "))
    };
    let updates = |key: Option<&ConfigKey>| key.map(|key| key.update);
    if let Some(names) = named(&|_, key| updates(key) == Some(Update::ReadOnly)) {
        let why = format!("Cannot update these configs dynamically: [{names}]");
        return Err(ConfigError::request(
            match names.split(", ").find_map(runtime::instead) {
                Some(instead) => format!("{why}. {instead}"),
                None => why,
            },
        ));
    }
    if let Some(name) = keys
        .iter()
        .find_map(|(name, _, key)| key.is_none().then_some(*name))
    {
        return Err(ConfigError::request(unknown_broker_key(name)));
    }
    let mut values = Vec::with_capacity(keys.len());
    for (_, text, key) in &keys {
        let key = key.expect("unknown keys were refused above");
        let value = key.parse(text).map_err(ConfigError::request)?;
        if let Some(why) = refusal(key, text, &value) {
            return Err(ConfigError::request(why));
        }
        values.push((key, value));
    }
    let per_broker = named(&|_, key| updates(key) == Some(Update::PerBroker));
    if let Some(names) = per_broker
        && is_for_all
    {
        return Err(ConfigError::request(format!(
            "Cannot update these configs at default cluster level, broker id must be specified: [{names}]"
        )));
    }
    let overrides = configs.get(runtime::PER_IP_OVERRIDES);
    if integer(&values, runtime::MAX_CONNECTIONS_PER_IP) == Some(0)
        && overrides.is_none_or(|it| it.trim().is_empty())
    {
        return Err(ConfigError::request(
            "max.connections.per.ip can be 0 only together with max.connections.per.ip.overrides.",
        ));
    }
    ranges_of_times(&values).map_err(ConfigError::request)
}

/// Kafka's further checks of times.
fn ranges_of_times(values: &[(&'static ConfigKey, Value)]) -> Result<(), String> {
    let required = |why: &str| Err(format!("requirement failed: {why}"));
    for name in [
        "log.retention.ms",
        "log.retention.minutes",
        "log.retention.hours",
    ] {
        if integer(values, name).is_some_and(|n| n == 0 || n < -1) {
            let why = format!("{name} must be unlimited (-1) or, greater than or equal to 1");
            return required(&why);
        }
    }
    if integer(values, "log.roll.ms").is_some_and(|n| n < 1) {
        return required("log.roll.ms must be greater than or equal to 1");
    }
    if integer(values, "log.roll.jitter.ms").is_some_and(|n| n < 0) {
        return required("log.roll.jitter.ms must be greater than or equal to 0");
    }
    Ok(())
}

/// Removes the listener and the mechanism from a key: `listener.name.internal.plain.sasl.jaas.config`
/// becomes `sasl.jaas.config`.
#[must_use]
pub fn base_name(name: &str) -> &str {
    let Some((_, base)) = name
        .strip_prefix("listener.name.")
        .and_then(|rest| rest.split_once('.'))
    else {
        return name;
    };
    match base.split_once('.') {
        Some((first, rest)) if Mechanism::parse(first).is_ok() => rest,
        _ => base,
    }
}

/// Limits of group keys: the group key, the broker key with the limit, and whether it is a lower
/// limit.
pub const GROUP_BOUNDS: &[(&str, &str, bool)] = &[
    (
        "consumer.heartbeat.interval.ms",
        "group.consumer.min.heartbeat.interval.ms",
        true,
    ),
    (
        "consumer.heartbeat.interval.ms",
        "group.consumer.max.heartbeat.interval.ms",
        false,
    ),
    (
        "consumer.session.timeout.ms",
        "group.consumer.min.session.timeout.ms",
        true,
    ),
    (
        "consumer.session.timeout.ms",
        "group.consumer.max.session.timeout.ms",
        false,
    ),
    (
        "consumer.assignment.interval.ms",
        "group.consumer.min.assignment.interval.ms",
        true,
    ),
    (
        "consumer.assignment.interval.ms",
        "group.consumer.max.assignment.interval.ms",
        false,
    ),
    (
        "share.heartbeat.interval.ms",
        "group.share.min.heartbeat.interval.ms",
        true,
    ),
    (
        "share.heartbeat.interval.ms",
        "group.share.max.heartbeat.interval.ms",
        false,
    ),
    (
        "share.session.timeout.ms",
        "group.share.min.session.timeout.ms",
        true,
    ),
    (
        "share.session.timeout.ms",
        "group.share.max.session.timeout.ms",
        false,
    ),
    (
        "share.record.lock.duration.ms",
        "group.share.min.record.lock.duration.ms",
        true,
    ),
    (
        "share.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
        false,
    ),
    (
        "share.delivery.count.limit",
        "group.share.min.delivery.count.limit",
        true,
    ),
    (
        "share.delivery.count.limit",
        "group.share.max.delivery.count.limit",
        false,
    ),
    (
        "share.partition.max.record.locks",
        "group.share.min.partition.max.record.locks",
        true,
    ),
    (
        "share.partition.max.record.locks",
        "group.share.max.partition.max.record.locks",
        false,
    ),
    (
        "share.assignment.interval.ms",
        "group.share.min.assignment.interval.ms",
        true,
    ),
    (
        "share.assignment.interval.ms",
        "group.share.max.assignment.interval.ms",
        false,
    ),
    (
        "streams.heartbeat.interval.ms",
        "group.streams.min.heartbeat.interval.ms",
        true,
    ),
    (
        "streams.heartbeat.interval.ms",
        "group.streams.max.heartbeat.interval.ms",
        false,
    ),
    (
        "streams.session.timeout.ms",
        "group.streams.min.session.timeout.ms",
        true,
    ),
    (
        "streams.session.timeout.ms",
        "group.streams.max.session.timeout.ms",
        false,
    ),
    (
        "streams.assignment.interval.ms",
        "group.streams.min.assignment.interval.ms",
        true,
    ),
    (
        "streams.assignment.interval.ms",
        "group.streams.max.assignment.interval.ms",
        false,
    ),
    (
        "streams.num.standby.replicas",
        "group.streams.max.standby.replicas",
        false,
    ),
];

/// Checks the settings of a group and the limits of the broker.
///
/// # Errors
/// The first error.
pub fn group(layers: &Layers<'_>, name: &str, configs: &Configs) -> Result<(), ConfigError> {
    if name.is_empty() {
        return Err(ConfigError::request(
            "Default group resources are not allowed.",
        ));
    }
    let values = parse_all(Scope::Group, "group", configs)?;
    check_refused(&values, configs)?;
    for (key, bound, is_lower) in GROUP_BOUNDS {
        let Some(n) = integer(&values, key) else {
            continue;
        };
        let limit = layers.integer(bound);
        if *is_lower && n < limit {
            let why = format!("{key} must be greater than or equal to {bound}, which is {limit}");
            return Err(ConfigError::config(why));
        }
        if !*is_lower && n > limit {
            let why = format!("{key} must be less than or equal to {bound}, which is {limit}");
            return Err(ConfigError::config(why));
        }
    }
    let dead_letters = "errors.deadletterqueue.topic.name";
    if let Some(topic) = configs.get(dead_letters).map(|it| it.trim())
        && !topic.is_empty()
    {
        let invalid = |why| Err(ConfigError::config(format!("{dead_letters}: {why}")));
        if topic.starts_with("__") {
            return invalid("names that begin with __ are for internal topics".to_owned());
        }
        names::check(topic).or_else(|why| invalid(why.to_string()))?;
        let key = "errors.deadletterqueue.topic.name.prefix";
        if let Some(prefix) = layers.text(key).filter(|it| !topic.starts_with(it)) {
            return invalid(format!(
                "the name must begin with {prefix:?}, as {key} says"
            ));
        }
    }
    for kind in ["consumer", "share", "streams"] {
        let value = |what: &str| {
            let own = integer(&values, &format!("{kind}.{what}"));
            own.unwrap_or_else(|| layers.integer(&format!("group.{kind}.{what}")))
        };
        if value("session.timeout.ms") <= value("heartbeat.interval.ms") {
            return Err(ConfigError::config(format!(
                "{kind}.session.timeout.ms must be greater than {kind}.heartbeat.interval.ms"
            )));
        }
    }
    Ok(())
}

/// Checks the settings of a client metrics subscription.
///
/// # Errors
/// The first error.
pub fn client_metrics(name: &str, configs: &Configs) -> Result<(), ConfigError> {
    if name.is_empty() {
        return Err(ConfigError::request("Subscription name can't be empty"));
    }
    for name in configs.keys() {
        if find(Scope::ClientMetrics, name).is_none() {
            let why = format!("Unknown client metrics configuration: {name}");
            return Err(ConfigError::request(why));
        }
    }
    for (key, value) in parse_all(Scope::ClientMetrics, "client metrics", configs)? {
        match (key.name, value) {
            ("interval.ms", Value::Integer(n)) if !(100..=3_600_000).contains(&n) => {
                return Err(ConfigError::request(format!(
                    "Invalid value {n} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
                )));
            }
            ("match", Value::List(patterns)) => {
                if let Some(bad) = patterns.iter().find(|it| selector(it).is_none()) {
                    return Err(ConfigError::config(format!(
                        "Illegal client matching pattern: {bad}"
                    )));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// An error in `server.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub key: String,
    pub message: String,
    /// Whether the key is unknown. Only this problem can be ignored.
    pub is_unknown: bool,
}

/// Warnings about keys in `server.properties` that have no effect.
#[must_use]
pub fn without_effect(static_configs: &BTreeMap<String, String>) -> Vec<Problem> {
    let told = static_configs.iter().filter_map(|(name, text)| {
        let key = find(Scope::Broker, base_name(name))?;
        let is_default = key.default.map(|text| key.parse(text)) == Some(key.parse(text));
        let why = match key.status {
            Status::NoEffect(why) if !is_default => why,
            Status::Refused(why) if is_default => why,
            _ => return None,
        };
        let value = if key.is_sensitive() { "[hidden]" } else { text };
        Some(Problem {
            key: name.clone(),
            message: format!("{name}={value} has no effect: {why}"),
            is_unknown: false,
        })
    });
    told.collect()
}

/// Finds errors in a broker's `server.properties`.
#[must_use]
pub fn file(static_configs: &BTreeMap<String, String>) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut values = Vec::new();
    for (name, text) in static_configs {
        let mut problem = |message: String, is_unknown| {
            problems.push(Problem {
                key: name.clone(),
                message,
                is_unknown,
            });
        };
        let Some(key) = find(Scope::Broker, base_name(name)) else {
            problem(unknown_broker_key(name), true);
            continue;
        };
        match key.parse(text) {
            Err(message) => problem(message, false),
            Ok(value) => match refusal(key, text, &value) {
                Some(message) => problem(message, false),
                None => values.push((key, value)),
            },
        }
    }
    if let Err(message) = ranges_of_times(&values) {
        let key = message.split(' ').nth(2).unwrap_or_default().to_owned();
        problems.push(Problem {
            key,
            message,
            is_unknown: false,
        });
    }
    problems
}
