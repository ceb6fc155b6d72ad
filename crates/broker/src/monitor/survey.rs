//! The ends of all partitions and the lag of all groups of the cluster, for the charts of the console.
//!
//! Unlike a [`super::Sample`], a survey includes what other nodes lead and coordinate. Each broker gets four
//! requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Env;
use futures_util::future::{join, join_all};
use metadata::Image;
use protocol::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::{ListGroupsRequest, OffsetFetchRequest, Str};
use types::{BrokerId, TopicPartition, Uuid};

use super::Monitor;
use super::leaders::Edge;

/// What did not answer in time is missing.
pub struct Survey {
    pub image: Arc<Image>,
    pub ends: BTreeMap<TopicPartition, i64>,
    /// The records that a group has yet to read in a topic.
    pub lags: BTreeMap<(Str, Uuid), i64>,
    /// How many partitions and committed offsets were looked at.
    pub size: usize,
}

/// A group, a partition, and the committed offset.
type Commit = (Str, TopicPartition, i64);

impl<E: Env> Monitor<E> {
    pub async fn survey(&self) -> Survey {
        let image = self.image();
        // Before the ends, so that no lag is too low.
        let commits = self.commits(&image).await;
        let mut read: Vec<TopicPartition> = commits.iter().map(|it| it.1).collect();
        read.sort_unstable();
        read.dedup();
        let mut all = Vec::with_capacity(image.partition_count());
        for topic in image.topics() {
            all.extend(topic.partitions.keys().map(|index| topic.id_of(*index)));
        }
        let size = all.len() + commits.len();
        let starts = self.leaders.edges(&image, read, Edge::Start).await;
        let ends = self.leaders.edges(&image, all, Edge::End).await;
        let mut lags: BTreeMap<_, Option<i64>> = BTreeMap::new();
        for (group, id, committed) in commits {
            let edges = starts.get(&id).zip(ends.get(&id));
            let lag = edges.map(|(start, end)| (end - committed.max(*start)).max(0));
            // A sum without some partitions would look as if the group had caught up.
            let sum = lags.entry((group, id.topic_id)).or_insert(Some(0));
            *sum = sum.zip(lag).map(|(sum, lag)| sum.saturating_add(lag));
        }
        let lags = lags.into_iter().filter_map(|(key, lag)| Some((key, lag?)));
        Survey {
            image,
            ends,
            lags: lags.collect(),
            size,
        }
    }

    async fn commits(&self, image: &Image) -> Vec<Commit> {
        let mut asked = Vec::new();
        for broker in image.brokers() {
            if broker.id != image.node_id() && !broker.fenced {
                asked.push(self.commits_at(image, broker.id));
            }
        }
        let (here, there) = join(self.groups(), join_all(asked)).await;
        let mut commits: Vec<Commit> = there.into_iter().flatten().flatten().collect();
        for group in here.into_iter().flatten().flatten() {
            for (name, offsets) in &group.offsets {
                if let Some(topic) = image.topic(name) {
                    commits.extend(offsets.iter().map(|(index, offset)| {
                        (group.group_id.clone(), topic.id_of(*index), offset.0)
                    }));
                }
            }
        }
        // Around a fail-over, two coordinators can answer for one group.
        commits.sort_unstable();
        commits.dedup_by(|a, b| (&a.0, a.1) == (&b.0, b.1));
        commits
    }

    async fn commits_at(&self, image: &Image, broker: BrokerId) -> Option<Vec<Commit>> {
        let request = ListGroupsRequest::default();
        let listed = self.leaders.call(image, broker, &request).await?;
        let mut request = OffsetFetchRequest::default();
        for group in listed.groups {
            request.groups.push(OffsetFetchRequestGroup {
                group_id: group.group_id,
                topics: None,
                ..Default::default()
            });
        }
        let mut commits = Vec::new();
        if request.groups.is_empty() {
            return Some(commits);
        }
        for group in self.leaders.call(image, broker, &request).await?.groups {
            let group_id = group.group_id.detached();
            for answer in &group.topics {
                let topic = image.topic_by_id(answer.topic_id);
                let Some(topic) = topic.or_else(|| image.topic(&answer.name)) else {
                    continue;
                };
                for it in &answer.partitions {
                    if it.error_code == 0 && it.committed_offset >= 0 {
                        let id = topic.id_of(it.partition_index);
                        commits.push((group_id.clone(), id, it.committed_offset));
                    }
                }
            }
        }
        Some(commits)
    }
}
