//! The difference between two images, and what a broker must do.

use std::sync::Arc;

use types::{BrokerId, TopicPartition};

use crate::configs::topic::TopicConfig;
use crate::image::Image;
use crate::topic::{PartitionRegistration, TopicImage};

/// The topics that differ between two images. A topic that was deleted and created again under the
/// same name is in `deleted` and in `created`, because its id differs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delta {
    pub deleted: Vec<Arc<TopicImage>>,
    pub created: Vec<Arc<TopicImage>>,
    /// The old and the new topic.
    pub changed: Vec<(Arc<TopicImage>, Arc<TopicImage>)>,
}

/// What a broker must do with one of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaChange {
    /// Remove the replica: the topic was deleted, or the partition moved to other brokers.
    Remove(TopicPartition),
    /// Create the replica, or update it because the leader, the replicas or the ISR changed.
    Host {
        topic: Arc<TopicImage>,
        partition: TopicPartition,
        registration: Arc<PartitionRegistration>,
    },
    /// Only the settings of the topic changed.
    Configure(TopicPartition, Arc<TopicConfig>),
}

impl Delta {
    /// Compares two images. Parts that both share are skipped, so the cost depends only on the
    /// changes.
    #[must_use]
    pub fn between(before: &Image, after: &Image) -> Delta {
        let mut delta = Delta::default();
        for difference in before.topics.differences(&after.topics) {
            match (difference.before, difference.after) {
                (Some(old), Some(new)) if old.id == new.id => {
                    delta.changed.push((old.clone(), new.clone()));
                }
                (old, new) => {
                    delta.deleted.extend(old.cloned());
                    delta.created.extend(new.cloned());
                }
            }
        }
        delta
    }

    /// What `broker` must do with its replicas. Removals come first.
    #[must_use]
    pub fn replicas_of(&self, broker: BrokerId) -> Vec<ReplicaChange> {
        let is_here = |partition: &Arc<PartitionRegistration>| partition.replicas.contains(&broker);
        let mut removals = Vec::new();
        let mut others = Vec::new();
        for topic in &self.deleted {
            let here = topic.partitions.iter().filter(|(_, p)| is_here(p));
            removals.extend(here.map(|(index, _)| ReplicaChange::Remove(topic.id_of(*index))));
        }
        let host = |topic: &Arc<TopicImage>, index, registration: &Arc<PartitionRegistration>| {
            ReplicaChange::Host {
                topic: topic.clone(),
                partition: topic.id_of(index),
                registration: registration.clone(),
            }
        };
        for topic in &self.created {
            let here = topic.partitions.iter().filter(|(_, p)| is_here(p));
            others.extend(here.map(|(index, registration)| host(topic, *index, registration)));
        }
        for (old, new) in &self.changed {
            for difference in old.partitions.differences(&new.partitions) {
                let index = *difference.key;
                match difference.after.filter(|after| is_here(after)) {
                    Some(registration) => others.push(host(new, index, registration)),
                    None if difference.before.is_some_and(is_here) => {
                        removals.push(ReplicaChange::Remove(new.id_of(index)));
                    }
                    None => {}
                }
            }
            if old.config == new.config {
                continue;
            }
            let is_as_before =
                |index: &i32, partition| old.partitions.get(index) == Some(partition);
            let configure = (new.partitions.iter())
                .filter(|(index, partition)| is_here(partition) && is_as_before(index, partition))
                .map(|(index, _)| ReplicaChange::Configure(new.id_of(*index), new.config.clone()));
            others.extend(configure);
        }
        removals.extend(others);
        removals
    }
}
