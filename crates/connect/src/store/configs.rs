//! The connectors, which any worker changes through the fenced table.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::table::{self, Entry};
use serde::{Deserialize, Serialize};

use super::{decode, encode};
use crate::{Config, ConsumerRecord, LogLevel};

#[derive(Default)]
pub(crate) struct Configs {
    pub connectors: BTreeMap<String, Arc<Stored>>,
    task_sets: BTreeMap<String, TaskSet>,
    /// It is higher than every stored version, also that of a deleted connector.
    pub next_version: i64,
    /// The levels that users have set for all workers, each with the offset of its record.
    pub log_levels: BTreeMap<String, (i64, LogLevel)>,
}

/// A connector.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stored {
    /// It has the masks in place of the secrets, unless it was stored without a key. See [`Stored::open`].
    pub config: Config,
    /// What responses show in place of secrets. A worker that lacks the plugin could not tell.
    pub masks: Config,
    /// The encrypted secrets. It also signs `config`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seal: Option<String>,
    pub is_source: bool,
    pub target: Target,
    pub task_count: usize,
    /// It grows when the configuration or the target changes. All tasks then start again.
    pub version: i64,
    /// The version at the last restart of single tasks.
    pub restarts: BTreeMap<usize, i64>,
}

/// What the user wants a connector to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Target {
    Running,
    Paused,
    Stopped,
}

/// The tasks of a source that may still have a transaction. It outlives the connector, as they can.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TaskSet {
    /// No task with this number or a higher one can commit.
    pub count: usize,
    /// No task of a version before this one can commit.
    pub fenced_before: i64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Key {
    Connector(String),
    Tasks(String),
    Logger(String),
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Content {
    Tasks(TaskSet),
    Level(LogLevel),
    Connector(serde_json::Value),
}

impl Configs {
    pub fn task_set(&self, name: &str) -> TaskSet {
        self.task_sets.get(name).copied().unwrap_or_default()
    }

    /// The entries that store a connector, or delete it.
    pub fn put(&self, name: &str, stored: Option<&Stored>) -> Vec<Entry> {
        let mut entries = vec![Entry {
            key: encode(&Key::Connector(name.to_owned())),
            value: stored.map(encode),
        }];
        let set = self.task_set(name);
        if let Some(stored) = stored.filter(|it| it.is_source && it.task_count > set.count) {
            let count = stored.task_count;
            entries.push(TaskSet { count, ..set }.entry(name));
        }
        entries
    }

    pub fn put_log_level(logger: &str, level: LogLevel) -> Entry {
        Entry::put(encode(&Key::Logger(logger.to_owned())), encode(&level))
    }

    /// A restored topic has lower offsets than the versions in it, so the offset alone is not enough.
    fn pass(&mut self, version: i64) {
        self.next_version = self.next_version.max(version.saturating_add(1));
    }
}

impl TaskSet {
    pub fn entry(&self, name: &str) -> Entry {
        Entry::put(encode(&Key::Tasks(name.to_owned())), encode(self))
    }
}

impl Stored {
    /// The numbers of the tasks. A stopped connector has none.
    pub fn tasks(&self) -> std::ops::Range<usize> {
        0..if self.target == Target::Stopped {
            0
        } else {
            self.task_count
        }
    }

    /// A task starts again when this changes.
    pub fn task_version(&self, task: usize) -> i64 {
        self.restarts
            .get(&task)
            .map_or(self.version, |it| self.version.max(*it))
    }

    /// The configuration without secrets.
    pub fn shown(&self) -> Config {
        self.config
            .clone()
            .into_iter()
            .chain(self.masks.clone())
            .collect()
    }

    /// This version, with the same settings under the seal of `other`. Its tasks need not start again.
    pub fn with_settings_of(&self, other: &Stored) -> Stored {
        Stored {
            config: other.config.clone(),
            masks: other.masks.clone(),
            seal: other.seal.clone(),
            ..self.clone()
        }
    }

    pub fn type_name(&self) -> &'static str {
        if self.is_source { "source" } else { "sink" }
    }
}

impl table::State for Configs {
    fn apply(&mut self, record: &ConsumerRecord) {
        self.pass(record.offset.0);
        match decode(record) {
            Some((Key::Connector(name), Some(Content::Connector(json)))) => {
                match serde_json::from_value::<Stored>(json) {
                    Ok(stored) => {
                        let restarts = stored.restarts.values().copied();
                        self.pass(restarts.fold(stored.version, i64::max));
                        self.connectors.insert(name, Arc::new(stored));
                    }
                    // The error could quote a secret.
                    Err(_) => tracing::warn!(
                        connector = name,
                        "skipping a configuration in an unknown format"
                    ),
                }
            }
            Some((Key::Connector(name), None)) => drop(self.connectors.remove(&name)),
            Some((Key::Tasks(name), Some(Content::Tasks(set)))) => {
                self.pass(set.fenced_before);
                self.task_sets.insert(name, set);
            }
            Some((Key::Logger(name), Some(Content::Level(level)))) => {
                self.log_levels.insert(name, (record.offset.0, level));
            }
            _ => {}
        }
    }
}
