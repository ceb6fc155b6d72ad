//! Finds the value that is in effect. The order of precedence is: the topic's own value, the value
//! of this broker, the value for all brokers, `server.properties`, the default.
//!
//! Some settings have several names (*synonyms*). For example, `retention.ms` of a topic is
//! `log.retention.ms`, `log.retention.minutes` or `log.retention.hours` of a broker. The name with
//! the smallest unit takes precedence, wherever it is set.

use std::borrow::Cow;
use std::collections::BTreeMap;

use protocol::Str;

use super::key::{ConfigKey, Value};
use super::{Scope, find};

/// Where a value was set. The numbers are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum Source {
    Topic = 1,
    /// Set at runtime for this broker.
    Broker = 2,
    /// Set at runtime for all brokers.
    AllBrokers = 3,
    /// Set in `server.properties`.
    Static = 4,
    /// Not set.
    Default = 5,
    /// Set for a client metrics subscription.
    ClientMetrics = 7,
    Group = 8,
}

/// A value that was set with one of the names of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    pub name: String,
    pub value: String,
    pub source: Source,
}

/// The settings of a resource, by name.
pub type Configs = BTreeMap<Str, Str>;

/// All places where a broker's settings can be set.
#[derive(Clone, Copy, Debug)]
pub struct Layers<'a> {
    broker: &'a Configs,
    all_brokers: &'a Configs,
    static_configs: &'a BTreeMap<String, String>,
}

/// All names of a broker key with their units in milliseconds. The first takes precedence.
#[must_use]
pub fn family(name: &str) -> &'static [(&'static str, i64)] {
    const HOUR: i64 = 3_600_000;
    match name {
        "log.retention.ms" | "log.retention.minutes" | "log.retention.hours" => &[
            ("log.retention.ms", 1),
            ("log.retention.minutes", 60_000),
            ("log.retention.hours", HOUR),
        ],
        "log.roll.ms" | "log.roll.hours" => &[("log.roll.ms", 1), ("log.roll.hours", HOUR)],
        "log.roll.jitter.ms" | "log.roll.jitter.hours" => {
            &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR)]
        }
        "log.flush.interval.ms" => &[
            ("log.flush.interval.ms", 1),
            ("log.flush.scheduler.interval.ms", 1),
        ],
        _ => &[],
    }
}

/// The broker key that contains the default of a topic key.
#[must_use]
pub fn broker_key_of_topic_key(name: &str) -> Option<&'static str> {
    Some(match name {
        "cleanup.policy" => "log.cleanup.policy",
        "compression.gzip.level" => "compression.gzip.level",
        "compression.lz4.level" => "compression.lz4.level",
        "compression.type" => "compression.type",
        "compression.zstd.level" => "compression.zstd.level",
        "delete.retention.ms" => "log.cleaner.delete.retention.ms",
        "file.delete.delay.ms" => "log.segment.delete.delay.ms",
        "flush.messages" => "log.flush.interval.messages",
        "flush.ms" => "log.flush.interval.ms",
        "index.interval.bytes" => "log.index.interval.bytes",
        "local.retention.bytes" => "log.local.retention.bytes",
        "local.retention.ms" => "log.local.retention.ms",
        "max.compaction.lag.ms" => "log.cleaner.max.compaction.lag.ms",
        "max.message.bytes" => "message.max.bytes",
        "message.timestamp.after.max.ms" => "log.message.timestamp.after.max.ms",
        "message.timestamp.before.max.ms" => "log.message.timestamp.before.max.ms",
        "message.timestamp.type" => "log.message.timestamp.type",
        "min.cleanable.dirty.ratio" => "log.cleaner.min.cleanable.ratio",
        "min.compaction.lag.ms" => "log.cleaner.min.compaction.lag.ms",
        "min.insync.replicas" => "min.insync.replicas",
        "ottla.durability" => "ottla.durability",
        "preallocate" => "log.preallocate",
        "retention.bytes" => "log.retention.bytes",
        "retention.ms" => "log.retention.ms",
        "segment.bytes" => "log.segment.bytes",
        "segment.index.bytes" => "log.index.size.max.bytes",
        "segment.jitter.ms" => "log.roll.jitter.ms",
        "segment.ms" => "log.roll.ms",
        "unclean.leader.election.enable" => "unclean.leader.election.enable",
        _ => return None,
    })
}

/// The broker key that contains the default of a group key.
#[must_use]
pub fn broker_key_of_group_key(name: &str) -> Option<&'static ConfigKey> {
    find(Scope::Broker, &format!("group.{name}"))
}

impl<'a> Layers<'a> {
    /// Takes the runtime settings of this broker, those of all brokers, and `server.properties`.
    #[must_use]
    pub fn new(
        broker: &'a Configs,
        all_brokers: &'a Configs,
        static_configs: &'a BTreeMap<String, String>,
    ) -> Layers<'a> {
        Layers {
            broker,
            all_brokers,
            static_configs,
        }
    }

    /// The runtime settings of this broker.
    #[must_use]
    pub fn of_broker(&self) -> &'a Configs {
        self.broker
    }

    /// The runtime settings of all brokers.
    #[must_use]
    pub fn of_all_brokers(&self) -> &'a Configs {
        self.all_brokers
    }

    /// The settings in `server.properties`.
    #[must_use]
    pub fn of_file(&self) -> &'a BTreeMap<String, String> {
        self.static_configs
    }

    /// Whether somebody has set this broker key.
    #[must_use]
    pub fn is_set(&self, name: &str) -> bool {
        self.set(name).is_some()
    }

    /// The value that was set with this name. Ignores synonyms and defaults.
    fn set(&self, name: &str) -> Option<(&'a str, Source)> {
        let dynamic =
            |layer: &'a Configs, source| layer.get(name).map(|value| (value.as_str(), source));
        dynamic(self.broker, Source::Broker)
            .or_else(|| dynamic(self.all_brokers, Source::AllBrokers))
            .or_else(|| {
                self.static_configs
                    .get(name)
                    .map(|v| (v.as_str(), Source::Static))
            })
    }

    /// The value of this name, or its default. Ignores synonyms.
    #[must_use]
    pub fn broker_text(&self, key: &ConfigKey) -> Option<(&'a str, Source)> {
        self.set(key.name)
            .or_else(|| key.default.map(|value| (value, Source::Default)))
    }

    /// The value of a broker key that is in effect. `None` if it has none.
    ///
    /// Ignores invalid values and uses the next place instead. Such values are refused when they
    /// are set.
    ///
    /// # Panics
    /// If the key does not exist.
    #[must_use]
    pub fn broker_value(&self, name: &str) -> Option<Value> {
        let names = family(name);
        if names.is_empty() {
            return self.plain_value(name);
        }
        let in_ms = |value: Value, unit: i64| match value {
            // A negative time means "no limit" in every unit.
            Value::Integer(n) if n < 0 => Value::Integer(-1),
            Value::Integer(n) => Value::Integer(n.saturating_mul(unit)),
            other => other,
        };
        let set = |(name, unit): &(&str, i64)| {
            self.set(name)
                .and_then(|_| self.plain_value(name))
                .map(|value| in_ms(value, *unit))
        };
        let default = |(name, unit): &(&str, i64)| {
            let key = key_of(name);
            key.default
                .and_then(|text| key.parse(text).ok())
                .map(|value| in_ms(value, *unit))
        };
        names
            .iter()
            .find_map(set)
            .or_else(|| names.iter().find_map(default))
    }

    fn plain_value(&self, name: &str) -> Option<Value> {
        let key = key_of(name);
        let layers = [
            self.broker.get(name).map(Str::as_str),
            self.all_brokers.get(name).map(Str::as_str),
            self.static_configs.get(name).map(String::as_str),
            key.default,
        ];
        layers
            .into_iter()
            .flatten()
            .find_map(|text| key.parse(text).ok())
    }

    /// All values of a broker key, also under its other names. The first is in effect.
    #[must_use]
    pub fn broker_synonyms(&self, name: &str) -> Vec<Synonym> {
        let single = [(name, 1)];
        let names: &[(&str, i64)] = match family(name) {
            [] => &single,
            names => names,
        };
        let mut out = Vec::new();
        let mut layer = |get: &dyn Fn(&str) -> Option<String>, source| {
            for (name, _) in names {
                if let Some(value) = get(name) {
                    out.push(Synonym {
                        name: (*name).to_owned(),
                        value,
                        source,
                    });
                }
            }
        };
        layer(
            &|name| self.broker.get(name).map(|v| v.to_string()),
            Source::Broker,
        );
        layer(
            &|name| self.all_brokers.get(name).map(|v| v.to_string()),
            Source::AllBrokers,
        );
        layer(
            &|name| self.static_configs.get(name).cloned(),
            Source::Static,
        );
        let default = |name: &str| find(Scope::Broker, name).and_then(|key| key.default);
        layer(&|name| default(name).map(str::to_owned), Source::Default);
        // Like Kafka, leave out names that come before the name of the key.
        let own = out
            .iter()
            .position(|synonym| synonym.name == name)
            .unwrap_or(out.len());
        out.split_off(own)
    }

    /// The value of a topic key as text. `own` are the settings of the topic itself.
    #[must_use]
    pub fn topic_text<'b>(
        &'b self,
        own: &'b Configs,
        key: &'static ConfigKey,
    ) -> Option<Cow<'b, str>> {
        if let Some(value) = own.get(key.name) {
            return Some(Cow::Borrowed(value));
        }
        match broker_key_of_topic_key(key.name) {
            None => key.default.map(Cow::Borrowed),
            Some(name) if family(name).is_empty() => self
                .broker_text(key_of(name))
                .map(|(text, _)| Cow::Borrowed(text)),
            Some(name) => match self.broker_value(name) {
                Some(Value::Integer(n)) => Some(Cow::Owned(n.to_string())),
                _ => key.default.map(Cow::Borrowed),
            },
        }
    }

    /// The value of a topic key. `own` are the settings of the topic itself.
    ///
    /// # Panics
    /// If the key does not exist.
    #[must_use]
    pub fn topic_value(&self, own: &Configs, name: &str) -> Option<Value> {
        let key = find(Scope::Topic, name).expect("the key is in the table");
        let set = own.get(name).and_then(|text| key.parse(text).ok());
        set.or_else(|| match broker_key_of_topic_key(name) {
            Some(name) => self.broker_value(name),
            None => key.default.and_then(|text| key.parse(text).ok()),
        })
    }

    /// The value of a group key that is in effect. `own` are the settings of the group itself.
    ///
    /// # Panics
    /// If the key does not exist.
    #[must_use]
    pub fn group_value(&self, own: &Configs, name: &str) -> Option<Value> {
        let key = find(Scope::Group, name).expect("the key is in the table");
        let set = own.get(name).and_then(|text| key.parse(text).ok());
        set.or_else(|| match broker_key_of_group_key(name) {
            Some(below) => self.broker_value(below.name),
            None => key.default.and_then(|text| key.parse(text).ok()),
        })
    }

    /// All values of a topic key, also those of the broker. The first is in effect.
    #[must_use]
    pub fn topic_synonyms(&self, own: &Configs, key: &ConfigKey) -> Vec<Synonym> {
        let set = own.get(key.name).map(|value| Synonym {
            name: key.name.to_owned(),
            value: value.to_string(),
            source: Source::Topic,
        });
        let below = broker_key_of_topic_key(key.name).map(|name| self.broker_synonyms(name));
        set.into_iter().chain(below.into_iter().flatten()).collect()
    }

    /// # Panics
    /// If the key does not exist or has another type.
    #[must_use]
    pub fn boolean(&self, name: &str) -> bool {
        match self.broker_value(name) {
            Some(Value::Boolean(value)) => value,
            other => panic!("{name} is not a boolean: {other:?}"),
        }
    }

    /// # Panics
    /// If the key does not exist, has another type, or has no value.
    #[must_use]
    pub fn integer(&self, name: &str) -> i64 {
        match self.broker_value(name) {
            Some(Value::Integer(value)) => value,
            other => panic!("{name} is not a number: {other:?}"),
        }
    }

    /// # Panics
    /// If the key does not exist, has another type, or has no value.
    #[must_use]
    pub fn int(&self, name: &str) -> i32 {
        i32::try_from(self.integer(name)).expect("the key's type has 32 bits")
    }

    /// # Panics
    /// If the key does not exist or has another type.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<String> {
        match self.broker_value(name) {
            Some(Value::Text(value)) => Some(value),
            None => None,
            other => panic!("{name} is not a text: {other:?}"),
        }
    }
}

fn key_of(name: &str) -> &'static ConfigKey {
    match find(Scope::Broker, name) {
        Some(key) => key,
        None => panic!("{name} is not in the table"),
    }
}
