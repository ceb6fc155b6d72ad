//! Reads and changes the settings of a running cluster.

use std::collections::BTreeMap;

use anyhow::Result;
use client::Admin;
use client::admin::{ConfigChange, ConfigEntry, Resource, ResourceKind};
use env_tokio::TokioEnv;
use metadata::configs::resolve::{broker_key_of_topic_key, family};
use metadata::configs::{self, Scope};
use protocol::Str;
use text::escape::command;
use types::ErrorCode;

use crate::exit::{Exit, Failure};
use crate::output::rows;
use crate::units;

rows! {
    /// A setting of a running cluster.
    struct Setting {
        /// Key of the setting.
        key: String => "KEY",
        /// The value in effect; `[hidden]` if it is a secret.
        value: Option<String> => "VALUE",
        /// Where the value is set: `topic`, `broker`, `all-brokers`, `group`, `static` (the broker's configuration), or
        /// `default`.
        source: String => "SOURCE",
        /// Whether the key can only be set in the broker's configuration, before it starts.
        read_only: bool => "READ-ONLY",
        /// Every place where the setting has a value. The first one is in effect.
        synonyms: Vec<SettingSynonym>,
    }
    /// A place where a setting has a value.
    struct SettingSynonym {
        /// The key used there.
        key: String,
        /// The value.
        value: Option<String>,
        /// The place, as in `source` of the setting.
        source: String,
    }
}

/// The settings of a resource.
pub async fn entries(
    admin: &mut Admin<TokioEnv>,
    resource: Resource,
    keys: Option<&[Str]>,
    what: &str,
) -> Result<Vec<Setting>> {
    let what = format!("reading the settings of {what}");
    let kind = resource.kind;
    let failed = |error: &client::Error| refused(&what, kind, error, []);
    let answers = admin
        .describe_configs(&[resource], keys, true, false)
        .await
        .map_err(|error| failed(&error))?;
    let mut settings = Vec::new();
    for (_, result) in answers {
        let entries = result.map_err(|error| failed(&error))?;
        settings.extend(entries.iter().map(setting));
    }
    settings.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(settings)
}

/// The first key that these resources do not have.
fn unknown<'a>(
    kind: ResourceKind,
    keys: impl IntoIterator<Item = &'a str>,
) -> Option<(Scope, &'a str)> {
    let scope = match kind {
        ResourceKind::Topic => Scope::Topic,
        ResourceKind::Broker => Scope::Broker,
        ResourceKind::Group => Scope::Group,
        ResourceKind::ClientMetrics => Scope::ClientMetrics,
        _ => return None,
    };
    let mut keys = keys.into_iter();
    Some((scope, keys.find(|key| configs::find(scope, key).is_none())?))
}

/// Says which key was probably meant by the first unknown one.
pub fn suggestion<'a>(
    kind: ResourceKind,
    keys: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let (scope, unknown) = unknown(kind, keys)?;
    // Brokers and topics have different names for the same setting.
    if scope == Scope::Broker
        && let Some(name) = broker_key_of_topic_key(unknown)
    {
        return Some(format!("for brokers: `{name}`"));
    }
    if scope == Scope::Topic && configs::find(Scope::Broker, unknown).is_some() {
        let at_broker = family(unknown).first().map_or(unknown, |(name, _)| *name);
        let mut names = configs::keys(Scope::Topic).iter().map(|key| key.name);
        return Some(
            match names.find(|name| broker_key_of_topic_key(name) == Some(at_broker)) {
                Some(name) => format!("for topics: `{name}`"),
                None if unknown == "num.partitions" => {
                    "this is a setting of brokers; `ottla topic add-partitions` gives a topic more partitions".to_owned()
                }
                None => "this is a setting of brokers: `ottla config set --broker ID`".to_owned(),
            },
        );
    }
    let near = configs::suggest(scope, unknown)?;
    Some(format!(
        "did you mean `{near}`? {} describes it",
        command!("ottla config explain {}", near)
    ))
}

/// Puts our suggestion for an unknown key, if there is one, in the place of the broker's. Returns whether it did.
pub fn suggest<'a>(
    failure: &mut Failure,
    kind: ResourceKind,
    keys: impl IntoIterator<Item = &'a str>,
) -> bool {
    let Some(next) = suggestion(kind, keys) else {
        return false;
    };
    if let Some(end) = failure.message.rfind("; did you mean ") {
        failure.message.truncate(end);
    }
    failure.next = Some(next);
    true
}

/// The failure for a broker's refusal to show or change settings.
fn refused<'a>(
    what: &str,
    kind: ResourceKind,
    error: &client::Error,
    keys: impl IntoIterator<Item = &'a str>,
) -> Failure {
    let mut failure = Failure::client(what, error);
    let keys: Vec<&str> = keys.into_iter().collect();
    match error.code() {
        // Brokers give this code for an unknown broker id: waiting does not help.
        Some(ErrorCode::BROKER_NOT_AVAILABLE)
            if matches!(kind, ResourceKind::Broker | ResourceKind::BrokerLogger) =>
        {
            failure.exit = Exit::NotFound;
            failure.next("`ottla cluster info` shows the brokers")
        }
        Some(ErrorCode::INVALID_CONFIG | ErrorCode::INVALID_REQUEST) => {
            if kind == ResourceKind::BrokerLogger {
                return failure.next("`ottla config get --loggers ID` shows the loggers");
            }
            if suggest(&mut failure, kind, keys.iter().copied()) {
                return failure;
            }
            // Of several keys, the message names the one that is wrong. `retention.ms` is in `delete.retention.ms`, too.
            let is_named = |key: &&&str| failure.message.contains(**key);
            let named = keys.iter().filter(is_named).max_by_key(|key| key.len());
            if unknown(kind, keys.iter().copied()).is_some() {
                failure.next = Some("`ottla config get` shows the keys".to_owned());
            } else if let Some(key) = named.or(keys.first()) {
                failure.next = Some(match family(key).first() {
                    // Only the name with the finest unit can be changed at runtime.
                    Some((name, _)) if name != key => format!("use `{name}`"),
                    _ => format!(
                        "{} shows which values are valid, and whether it can be changed at runtime",
                        command!("ottla config explain {}", key)
                    ),
                });
            }
            failure
        }
        _ => failure,
    }
}

fn setting(entry: &ConfigEntry) -> Setting {
    let hidden = |value: &Option<Str>| match value {
        _ if entry.is_sensitive => Some("[hidden]".to_owned()),
        value => value.as_ref().map(ToString::to_string),
    };
    Setting {
        key: entry.name.to_string(),
        value: hidden(&entry.value),
        source: source(entry.config_source).to_owned(),
        read_only: entry.read_only,
        synonyms: entry
            .synonyms
            .iter()
            .map(|synonym| SettingSynonym {
                key: synonym.name.to_string(),
                value: hidden(&synonym.value),
                source: source(synonym.source).to_owned(),
            })
            .collect(),
    }
}

/// The name of a Kafka `ConfigSource`.
fn source(number: i8) -> &'static str {
    match number {
        1 => "topic",
        2 => "broker",
        3 => "all-brokers",
        4 => "static",
        5 => "default",
        6 => "broker-logger",
        7 => "client-metrics",
        8 => "group",
        _ => "unknown",
    }
}

/// The new value of each key; `None` resets it.
pub type Changes = BTreeMap<String, Option<String>>;

/// The changes of a command. Milliseconds and bytes may have a unit: `retention.ms=7d`, `retention.bytes=1GB`.
///
/// # Errors
/// A key is named twice.
pub fn changes(set: &[(String, String)], unset: &[String]) -> Result<Changes, Failure> {
    let value = |key: &str, text: &str| {
        units::plain(key, text).map_or_else(|| text.to_owned(), |it| it.to_string())
    };
    let set = set.iter().map(|(key, text)| (key, Some(value(key, text))));
    let mut changes = BTreeMap::new();
    for (key, value) in set.chain(unset.iter().map(|key| (key, None))) {
        if changes.insert(key.clone(), value).is_some() {
            return Err(
                Failure::usage(format!("`{key}` is changed twice")).next("name each key once")
            );
        }
    }
    Ok(changes)
}

/// Changes the settings of a resource. Call [`crate::stakes::at_stake`] first.
pub async fn apply(
    admin: &mut Admin<TokioEnv>,
    resource: &Resource,
    changes: &Changes,
    what: &str,
    dry_run: bool,
) -> Result<()> {
    let what = format!("changing the settings of {what}");
    let failed = |error: client::Error| {
        let keys = changes.keys().map(String::as_str);
        refused(&what, resource.kind, &error, keys)
    };
    let wire = changes.iter().map(|(key, value)| {
        let change = value
            .clone()
            .map_or(ConfigChange::Delete, ConfigChange::Set);
        (key.clone(), change)
    });
    for (_, result) in admin
        .alter_configs(&[(resource.clone(), wire.collect())], dry_run)
        .await
        .map_err(failed)?
    {
        result.map_err(failed)?;
    }
    Ok(())
}
