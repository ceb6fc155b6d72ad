//! What tasks note in the status topic for later tasks and for other connectors.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{ConsumerRecord, TopicPartition};

#[derive(Default)]
pub(crate) struct Notes {
    /// By topic. See [`Context::snapshot_requests`](crate::Context::snapshot_requests).
    pub requests: BTreeMap<String, i64>,
    /// By connector.
    pub bookmarks: BTreeMap<String, BTreeMap<TopicPartition, Bookmark>>,
    /// By connector, and then by topic and task.
    pub skipped: BTreeMap<String, BTreeMap<(String, usize), Skipped>>,
    /// For each connector that was deleted, a version above all that it has had.
    pub deletions: BTreeMap<String, i64>,
}

/// The key of a note.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Subject {
    Request {
        topic: String,
    },
    Bookmark {
        connector: String,
        topic: String,
        partition: i32,
    },
    Skipped {
        connector: String,
        topic: String,
        task: usize,
    },
    Deletion {
        connector: String,
    },
}

/// Where a sink is in a partition. Unlike the group's offset, it does not expire, and it names its topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Bookmark {
    pub offset: i64,
    pub metadata: String,
    /// The offsets from `offset` up to this one have only markers and aborted records.
    pub passed: i64,
    /// `None` if a user has set the offset, or if the brokers have no ids.
    pub topic_id: Option<String>,
    /// Whether the group has had this offset. Otherwise it is only where the sink has started.
    pub is_committed: bool,
    /// Where the log has continued after it lost its end, if the sink has stopped there.
    pub rewound_to: Option<i64>,
    /// That of the connector.
    pub version: i64,
    pub time_ms: i64,
}

/// The bad records that a task has left out since a user last cleared this note.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Skipped {
    /// A record can count again after a crash.
    pub count: u64,
    /// The last record, and its error.
    pub last: String,
    /// The topic of the dead letters. `None` if they were dropped.
    pub kept_in: Option<String>,
}

impl Subject {
    pub fn bookmark(connector: &str, at: &TopicPartition) -> Subject {
        Subject::Bookmark {
            connector: connector.to_owned(),
            topic: at.topic.to_string(),
            partition: at.partition,
        }
    }
}

impl Notes {
    /// Returns false if the record is no note.
    pub fn apply(&mut self, record: &ConsumerRecord) -> bool {
        let key = record.key.as_deref().unwrap_or_default();
        match serde_json::from_slice(key) {
            Err(_) => return false,
            Ok(Subject::Request { topic }) => {
                // Of two requests at once, the one with the lower number can come last.
                let number = value(record).unwrap_or(0);
                let known = self.requests.entry(topic).or_default();
                *known = number.max(*known);
            }
            Ok(Subject::Deletion { connector }) => set(&mut self.deletions, connector, record),
            Ok(Subject::Bookmark {
                connector,
                topic,
                partition,
            }) => {
                let at = TopicPartition::new(topic, partition);
                set(self.bookmarks.entry(connector).or_default(), at, record);
            }
            Ok(Subject::Skipped {
                connector,
                topic,
                task,
            }) => set(
                self.skipped.entry(connector).or_default(),
                (topic, task),
                record,
            ),
        }
        true
    }

    /// The bookmark that stands in for an expired offset. A user who deletes a connector and its group wants a new start.
    pub fn substitute(&self, connector: &str, at: &TopicPartition) -> Option<&Bookmark> {
        let bookmark = self.bookmarks.get(connector)?.get(at)?;
        (Some(&bookmark.version) >= self.deletions.get(connector)).then_some(bookmark)
    }
}

fn value<V: for<'a> Deserialize<'a>>(record: &ConsumerRecord) -> Option<V> {
    serde_json::from_slice(record.value.as_ref()?).ok()
}

fn set<K: Ord, V: for<'a> Deserialize<'a>>(
    all: &mut BTreeMap<K, V>,
    key: K,
    record: &ConsumerRecord,
) {
    match value(record) {
        Some(value) => all.insert(key, value),
        None => all.remove(&key),
    };
}
