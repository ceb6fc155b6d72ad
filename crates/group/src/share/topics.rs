//! Which partitions of a share group have state in `__share_group_state`.
//!
//! ```text
//! unknown --> initializing --> initialized --> deleting --> unknown
//! ```
//!
//! Each step is in the group's log before the share coordinators hear of it. So a new group
//! coordinator knows all state that may exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::share_group_state_partition_metadata_value::{TopicInfo, TopicPartitionsInfo};
use protocol::{ShareGroupStatePartitionMetadataValue, Str};
use types::Uuid;

use super::Share;
use crate::incremental::{Change, Draft, Group};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Topics(pub BTreeMap<Uuid, Topic>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Topic {
    pub name: Str,
    pub initializing: BTreeSet<i32>,
    pub initialized: BTreeSet<i32>,
    pub is_deleting: bool,
}

impl Topics {
    fn entry(&mut self, id: Uuid, name: &Str) -> &mut Topic {
        self.0.entry(id).or_insert_with(|| Topic {
            name: name.clone(),
            ..Topic::default()
        })
    }

    /// Notes that these partitions need state, unless they have it.
    pub fn want(&mut self, id: Uuid, name: &Str, partitions: impl Iterator<Item = i32>) {
        let topic = self.entry(id, name);
        topic.is_deleting = false;
        let missing = partitions.filter(|it| !topic.initialized.contains(it));
        topic.initializing.extend(missing);
    }

    pub fn initialized(&self, id: Uuid) -> impl Iterator<Item = i32> {
        let topic = self.0.get(&id).into_iter();
        topic.flat_map(|it| it.initialized.iter().copied())
    }

    fn into_change(self) -> Change<Share> {
        let mut value = ShareGroupStatePartitionMetadataValue::default();
        for (topic_id, topic) in self.0 {
            let info = |partitions: BTreeSet<i32>| {
                (!partitions.is_empty()).then(|| TopicPartitionsInfo {
                    topic_id,
                    topic_name: topic.name.clone(),
                    partitions: partitions.into_iter().collect(),
                })
            };
            value.initializing_topics.extend(info(topic.initializing));
            value.initialized_topics.extend(info(topic.initialized));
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
            for it in &value.initializing_topics {
                let topic = topics.entry(it.topic_id, &it.topic_name);
                topic.initializing.extend(&it.partitions);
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
        let count = deleted.filter_map(|id| topics.0.remove(&id)).count();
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
