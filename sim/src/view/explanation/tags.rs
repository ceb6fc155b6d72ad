//! Says what a message, a record or a log line is about. Kafka's schemas use a few names for groups,
//! producers and partitions, and the log lines use the same ones.

use std::collections::BTreeSet;
use std::ops::Range;

use metadata::names::METADATA_TOPIC;
use tier::key::Key;
use types::{BrokerId, Uuid};

use crate::recording::{Recording, Value};

/// The name of the metadata log in a recording.
pub(super) const QUORUM: &str = "metadata";

pub(super) const TOPIC_FIELDS: [&str; 4] = ["topic_id", "topic", "topic_name", "name"];
pub(super) const PARTITION_FIELDS: [&str; 7] = [
    "partition",
    "partition_index",
    "partition_id",
    "index",
    "partitions",
    "partition_ids",
    "partition_indexes",
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tag {
    Partition(String),
    Topic(String),
    Group(String),
    Transaction(String),
    Producer(i64),
    /// The controller gives out a block of producer ids.
    ProducerIds,
    Object(String),
    User(String),
    /// The step concerns a whole machine.
    Machine(usize),
    /// This machine has sent the request.
    Sender(usize),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Tags {
    pub names: BTreeSet<Tag>,
    /// The names of partitions, with offsets.
    pub records: Vec<(String, Range<i64>)>,
}

/// The topic and the partition that a struct, or one around it, names.
#[derive(Clone, Debug, Default)]
pub(super) struct Scope {
    pub topic: Option<String>,
    pub partitions: Vec<String>,
}

impl Scope {
    /// The scope inside a struct.
    pub(super) fn enter(&self, recording: &Recording, value: &Value) -> Scope {
        let texts = TOPIC_FIELDS.iter().filter_map(|it| value.get(it)?.text());
        let mut scope = self.clone();
        if let Some(topic) = texts.filter_map(|it| topic_name(recording, it)).next() {
            (scope.topic, scope.partitions) = (Some(topic), Vec::new());
        }
        let lists = PARTITION_FIELDS.iter().filter_map(|it| value.get(it));
        let indexes: Vec<_> = (lists.flat_map(Value::items).filter_map(Value::number)).collect();
        if let Some(topic) = scope.topic.as_deref().filter(|_| !indexes.is_empty()) {
            let name = |index| match topic {
                QUORUM => QUORUM.to_owned(),
                _ => format!("{topic}-{index}"),
            };
            scope.partitions = indexes.into_iter().map(name).collect();
        }
        scope
    }
}

/// The fields of a struct. AddPartitionsToTxn has a second set of them for its old versions.
pub(super) fn used_fields(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let is_old = value
        .get("v3_and_below_transactional_id")
        .and_then(Value::text)
        != Some("");
    value.fields().iter().filter_map(move |(name, field)| {
        match name.strip_prefix("v3_and_below_") {
            Some(name) => is_old.then_some((name, field)),
            None => Some((name.as_str(), field)),
        }
    })
}

/// `text` is the name or the id of a topic.
fn topic_name(recording: &Recording, text: &str) -> Option<String> {
    let id = text.parse::<Uuid>().ok();
    if text == METADATA_TOPIC || id == Some(Uuid::METADATA_TOPIC) {
        return Some(QUORUM.to_owned());
    }
    let by_id = id.and_then(|id| recording.topics.get(&id));
    (by_id.or_else(|| recording.topics.values().find(|it| *it == text))).cloned()
}

/// The machine of a node. Its name ends with the node's id, unless it is the only one.
pub(super) fn machine_of(recording: &Recording, node: BrokerId) -> usize {
    let end = format!("-{}", node.0);
    let machine = recording.machines.iter().position(|it| it.ends_with(&end));
    machine.unwrap_or(0)
}

impl Tags {
    pub(super) fn of(recording: &Recording, value: &Value, scope: &Scope) -> Tags {
        let mut tags = Tags::default();
        tags.read(recording, value, scope);
        tags
    }

    pub(super) fn add(&mut self, other: &Tags) {
        self.names.extend(other.names.iter().cloned());
        self.records.extend(other.records.iter().cloned());
    }

    pub(super) fn add_records(&mut self, partition: &str, offsets: Range<i64>) {
        self.names.insert(Tag::Partition(partition.to_owned()));
        self.records.push((partition.to_owned(), offsets));
    }

    pub(super) fn read(&mut self, recording: &Recording, value: &Value, outer: &Scope) {
        let scope = outer.enter(recording, value);
        self.names.extend(scope.topic.clone().map(Tag::Topic));
        let number = |name| value.get(name)?.number();
        let first = number("first_offset").or(number("base_offset"));
        for partition in &scope.partitions {
            let last = number("last_offset").or(first);
            let offsets = first.zip(last).map(|it| it.0..it.1.saturating_add(1));
            self.names.insert(Tag::Partition(partition.clone()));
            self.records
                .extend(offsets.map(|it| (partition.clone(), it)));
        }
        for (name, field) in used_fields(value) {
            for item in field.items() {
                match item.text() {
                    Some("" | "None" | "-1") => {}
                    Some(text) => self.read_atom(recording, name, text),
                    None => self.read(recording, item, &scope),
                }
            }
        }
    }

    fn read_atom(&mut self, recording: &Recording, field: &str, text: &str) {
        let tag = match field {
            "group" | "group_id" | "groups" | "group_ids" | "groups_names" => {
                Some(Tag::Group(text.to_owned()))
            }
            "transactional_id" | "transactional_ids" => Some(Tag::Transaction(text.to_owned())),
            "producer_id" => text.parse().ok().map(Tag::Producer),
            "principal" | "principal_filter" | "user" | "name" | "entity_name" => {
                Some(Tag::User(text.trim_start_matches("User:").to_owned()))
            }
            "resource_name" => Some(Tag::Topic(text.to_owned())),
            "object" => {
                if let Some(Key::Object(key)) = Key::parse(text) {
                    (self.names).insert(Tag::Partition(recording.name_of(key.partition)));
                }
                Some(Tag::Object(text.to_owned()))
            }
            "path" | "dir" | "log" => text.split('/').find_map(|directory| {
                let (topic, index) = directory.rsplit_once('-')?;
                Some(Tag::Partition(match topic_name(recording, topic)? {
                    name if name == QUORUM => name,
                    name => format!("{name}-{index}"),
                }))
            }),
            _ => None,
        };
        self.names.extend(tag);
    }
}
