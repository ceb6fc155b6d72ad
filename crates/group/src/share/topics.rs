//! Which partitions of a share group have state in `__share_group_state`.
//!
//! ```text
//! unknown --> initializing --> initialized --> deleting --> unknown
//!                  ^---- reset ----'
//! ```
//!
//! Each step is in the group's log before the share coordinators hear of it. So a new group
//! coordinator knows all state that may exist, and finishes a reset before it assigns the partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::TopicImage;
use protocol::share_group_state_partition_metadata_value::{TopicInfo, TopicPartitionsInfo};
use protocol::{ShareGroupStatePartitionMetadataValue, Str};
use types::{Offset, Uuid};

use super::Share;
use crate::incremental::{Change, Draft, Group};

/// With this start offset, the leader of the partition follows `share.auto.offset.reset`.
pub(super) const NO_START: Offset = Offset(-1);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Topics {
    pub by_id: BTreeMap<Uuid, Topic>,
    /// That of the last job.
    pub state_epoch: i32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Topic {
    pub name: Str,
    /// With their start offsets.
    pub initializing: BTreeMap<i32, Offset>,
    pub initialized: BTreeSet<i32>,
    pub is_deleting: bool,
}

impl Topics {
    fn entry(&mut self, id: Uuid, name: &Str) -> &mut Topic {
        self.by_id.entry(id).or_insert_with(|| Topic {
            name: name.clone(),
            ..Topic::default()
        })
    }

    /// Notes that all partitions of a topic need state, unless they have it.
    pub fn want(&mut self, wanted: &TopicImage) -> &mut Topic {
        let topic = self.entry(wanted.id, &wanted.name);
        topic.is_deleting = false;
        // All records of a partition that was added later are newer than the group's start.
        // Kafka 4.3 skips them with `latest` (KAFKA-20742).
        let is_added = topic.initialized.len() + topic.initializing.len() > 0;
        let start = if is_added { Offset(0) } else { NO_START };
        for index in (wanted.partitions.keys()).filter(|it| !topic.initialized.contains(it)) {
            topic.initializing.entry(*index).or_insert(start);
        }
        topic
    }

    pub fn initialized(&self, id: Uuid) -> impl Iterator<Item = i32> {
        let topic = self.by_id.get(&id).into_iter();
        topic.flat_map(|it| it.initialized.iter().copied())
    }

    fn into_change(self) -> Change<Share> {
        let mut value = ShareGroupStatePartitionMetadataValue {
            ottla_state_epoch: self.state_epoch,
            ..Default::default()
        };
        for (topic_id, topic) in self.by_id {
            let info = |partitions: Vec<i32>, ottla_start_offsets| {
                (!partitions.is_empty()).then(|| TopicPartitionsInfo {
                    topic_id,
                    topic_name: topic.name.clone(),
                    partitions,
                    ottla_start_offsets,
                })
            };
            let (partitions, starts) = (topic.initializing.iter())
                .map(|(index, start)| (*index, start.0))
                .unzip();
            value.initializing_topics.extend(info(partitions, starts));
            value
                .initialized_topics
                .extend(info(Vec::from_iter(topic.initialized), Vec::new()));
            value
                .deleting_topics
                .extend(topic.is_deleting.then_some(TopicInfo {
                    topic_id,
                    topic_name: topic.name,
                }));
        }
        Change::Shared(Str::new(), Some(Arc::new(value)))
    }
}

impl Topic {
    pub fn begin_reset(&mut self, partition: i32, start: Offset) {
        self.initialized.remove(&partition);
        self.initializing.insert(partition, start);
    }

    pub fn begin_deletion(&mut self) {
        self.initializing.clear();
        self.initialized.clear();
        self.is_deleting = true;
    }
}

impl Group<Share> {
    pub(crate) fn state_topics(&self) -> Topics {
        let mut topics = Topics::default();
        for value in self.shared.values() {
            topics.state_epoch = value.ottla_state_epoch;
            for it in &value.initializing_topics {
                let topic = topics.entry(it.topic_id, &it.topic_name);
                // Kafka's records have no start offsets.
                let starts = (it.ottla_start_offsets.iter().copied().map(Offset))
                    .chain(std::iter::repeat(NO_START));
                topic
                    .initializing
                    .extend(it.partitions.iter().copied().zip(starts));
            }
            for it in &value.initialized_topics {
                let topic = topics.entry(it.topic_id, &it.topic_name);
                topic.initialized.extend(&it.partitions);
            }
            for it in &value.deleting_topics {
                topics.entry(it.topic_id, &it.topic_name).is_deleting = true;
            }
        }
        topics
    }

    pub(super) fn is_initializing(&self) -> bool {
        (self.shared.values()).any(|it| !it.initializing_topics.is_empty())
    }

    /// The change that forgets deleted topics, if the group knows one. The share coordinators drop
    /// their state by themselves.
    pub(crate) fn without_topics(
        &self,
        deleted: impl Iterator<Item = Uuid>,
    ) -> Option<Change<Share>> {
        let mut topics = self.state_topics();
        let count = deleted.filter_map(|id| topics.by_id.remove(&id)).count();
        (count > 0).then(|| topics.into_change())
    }
}

impl Draft<'_, Share> {
    pub(super) fn write_topics(&mut self, topics: &Topics) {
        if *topics != self.group.state_topics() {
            self.write(topics.clone().into_change());
        }
    }
}
