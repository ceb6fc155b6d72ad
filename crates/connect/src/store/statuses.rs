//! The status of each task, and the topics that each connector has used. Their topic also has the [`Notes`].
//! Each record stands by itself, so they are written without transactions.

use std::collections::{BTreeMap, BTreeSet};

use client::table;
use serde::{Deserialize, Serialize};

use super::{Notes, TaskId, decode};
use crate::{ConsumerRecord, Trouble};

#[derive(Default)]
pub(crate) struct Statuses {
    pub tasks: BTreeMap<TaskId, Status>,
    pub topics: BTreeMap<String, BTreeSet<String>>,
    pub notes: Notes,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum StatusKey {
    Task(TaskId),
    /// Its value is an empty status.
    Topic {
        connector: String,
        topic: String,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    pub state: State,
    pub worker_id: String,
    /// See [`Stored::task_version`](super::Stored::task_version).
    pub task_version: i64,
    pub restarts: u64,
    pub last_error: Option<String>,
    pub last_error_ms: Option<i64>,
    /// The records that a sink has not read yet.
    pub lag: Option<i64>,
    pub lag_ms: Option<u64>,
    pub gauges: BTreeMap<String, i64>,
    /// Stalls come first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<Trouble>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum State {
    /// No worker has started the task with its current configuration yet.
    #[default]
    Unassigned,
    Running,
    Paused,
    /// It has had a temporary error, or the user has just restarted it.
    Restarting,
    Failed,
}

impl table::State for Statuses {
    fn apply(&mut self, record: &ConsumerRecord) {
        if self.notes.apply(record) {
            return;
        }
        match decode::<StatusKey, Status>(record) {
            Some((StatusKey::Task(id), Some(status))) => drop(self.tasks.insert(id, status)),
            Some((StatusKey::Task(id), None)) => drop(self.tasks.remove(&id)),
            Some((StatusKey::Topic { connector, topic }, Some(_))) => {
                self.topics.entry(connector).or_default().insert(topic);
            }
            Some((StatusKey::Topic { connector, topic }, None)) => {
                let topics = self.topics.entry(connector.clone()).or_default();
                topics.remove(&topic);
                if topics.is_empty() {
                    self.topics.remove(&connector);
                }
            }
            None => {}
        }
    }
}
