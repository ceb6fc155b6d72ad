//! The committed offsets of a group.
//!
//! Short-lived clients leave hundreds of thousands of groups with a few offsets each. A node of a tree
//! has room for eleven entries, so topics are in a list, and offsets in boxes.

use std::collections::{BTreeMap, VecDeque};

use protocol::Str;
use types::TimestampMs;

use crate::footprint::{offset_bytes, topic_bytes};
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

    pub(crate) fn has_topic(&self, topic: &str) -> bool {
        self.place_of(topic).is_ok()
    }

    /// Copies the data, so that the request or the log block can be freed. Returns the memory that this frees, and
    /// the memory that it takes.
    pub(crate) fn insert(
        &mut self,
        topic: &Str,
        partition: i32,
        value: &OffsetAndMetadata,
    ) -> (usize, usize) {
        let value = OffsetAndMetadata {
            metadata: value.metadata.detached(),
            ..*value
        };
        let (mut freed, mut added) = (0, offset_bytes(&value.metadata));
        let place = self.place_of(topic).unwrap_or_else(|place| {
            if self.topics.is_empty() {
                self.topics.reserve_exact(1);
            }
            self.topics
                .insert(place, (topic.detached(), Partitions::new()));
            added += topic_bytes(topic);
            place
        });
        let partitions = &mut self.topics[place].1;
        match partitions.get_mut(&partition) {
            Some(known) => {
                freed = offset_bytes(&known.metadata);
                **known = value;
            }
            None => drop(partitions.insert(partition, Box::new(value))),
        }
        (freed, added)
    }

    /// Returns the memory that this frees.
    pub(crate) fn remove(&mut self, topic: &str, partition: i32) -> usize {
        let Ok(place) = self.place_of(topic) else {
            return 0;
        };
        let partitions = &mut self.topics[place].1;
        let removed = partitions.remove(&partition);
        let mut freed = removed.map_or(0, |it| offset_bytes(&it.metadata));
        if partitions.is_empty() {
            self.topics.remove(place);
            freed += topic_bytes(topic);
        }
        freed
    }

    fn place_of(&self, topic: &str) -> Result<usize, usize> {
        self.topics.binary_search_by_key(&topic, |(name, _)| name)
    }
}
