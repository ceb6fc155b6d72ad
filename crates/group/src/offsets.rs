//! The committed offsets of a group.
//!
//! Short-lived clients leave hundreds of thousands of groups with a few offsets each. A node of a tree
//! has room for eleven entries, so topics are in a list, and offsets in boxes.

use std::collections::{BTreeMap, VecDeque};

use protocol::Str;
use types::TimestampMs;

use crate::record::OffsetAndMetadata;

type Partitions = BTreeMap<i32, Box<OffsetAndMetadata>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offsets {
    /// Sorted by name. Each has at least one offset. A deletion of the group removes them from the front.
    topics: VecDeque<(Str, Partitions)>,
}

impl Offsets {
    pub(crate) fn topics(&self) -> &VecDeque<(Str, Partitions)> {
        &self.topics
    }

    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<&OffsetAndMetadata> {
        Some(self.topics[self.place_of(topic).ok()?].1.get(&partition)?)
    }

    pub(crate) fn last_commit(&self) -> TimestampMs {
        let all = self.topics.iter().flat_map(|(_, it)| it.values());
        all.map(|it| it.commit_timestamp)
            .max()
            .unwrap_or(TimestampMs::NONE)
    }

    /// Copies the data, so that the request or the log block can be freed.
    pub(crate) fn insert(&mut self, topic: &Str, partition: i32, value: &OffsetAndMetadata) {
        let value = OffsetAndMetadata {
            metadata: value.metadata.detached(),
            ..*value
        };
        let place = self.place_of(topic).unwrap_or_else(|place| {
            if self.topics.is_empty() {
                self.topics.reserve_exact(1);
            }
            self.topics
                .insert(place, (topic.detached(), Partitions::new()));
            place
        });
        let partitions = &mut self.topics[place].1;
        match partitions.get_mut(&partition) {
            Some(known) => **known = value,
            None => drop(partitions.insert(partition, Box::new(value))),
        }
    }

    pub(crate) fn remove(&mut self, topic: &str, partition: i32) {
        if let Ok(place) = self.place_of(topic) {
            let partitions = &mut self.topics[place].1;
            partitions.remove(&partition);
            if partitions.is_empty() {
                self.topics.remove(place);
            }
        }
    }

    fn place_of(&self, topic: &str) -> Result<usize, usize> {
        self.topics.binary_search_by_key(&topic, |(name, _)| name)
    }
}
