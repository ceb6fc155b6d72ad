//! The three compacted topics of a group of workers, and their content in memory.

mod configs;
mod notes;
mod offsets;
mod seal;
mod statuses;

use std::fmt;

pub(crate) use configs::{Configs, Stored, Target, TaskSet};
pub(crate) use notes::{Bookmark, Notes, Skipped, Subject};
pub(crate) use offsets::SourceOffsets;
pub(crate) use seal::Opened;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
pub(crate) use statuses::{State, Status, StatusKey, Statuses};

use crate::{Bytes, ConsumerRecord};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct TaskId {
    pub connector: String,
    pub task: usize,
}

impl TaskId {
    pub fn new(connector: &str, task: usize) -> TaskId {
        let connector = connector.to_owned();
        TaskId { connector, task }
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.connector, self.task)
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value)
        .expect("all keys of maps are strings or numbers")
        .into()
}

/// The key and the value of a record. A record of another program is skipped with a warning.
fn decode<K: DeserializeOwned, V: DeserializeOwned>(
    record: &ConsumerRecord,
) -> Option<(K, Option<V>)> {
    let decode = || {
        let key = serde_json::from_slice(record.key.as_ref()?).ok()?;
        let value = record.value.as_ref().map(|it| serde_json::from_slice(it));
        Some((key, value.transpose().ok()?))
    };
    let decoded = decode();
    if decoded.is_none() {
        tracing::warn!(partition = %record.at, offset = record.offset.0, "skipping a record that no worker has written");
    }
    decoded
}
