//! The ends of all partitions and the lag of all groups of the cluster, for the charts of the console.
//!
//! Unlike a [`super::Sample`], a survey includes what other nodes lead and coordinate. Each broker gets three
//! requests, and one for each hundred of its groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Env;
use futures_util::future::{join, join_all};
use metadata::Image;
use protocol::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::list_groups_response::ListedGroup;
use protocol::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::{DescribeShareGroupOffsetsRequest, ListGroupsRequest, OffsetFetchRequest, Str};
use types::{BrokerId, TopicPartition, Uuid};

use super::leaders::Edge;
use super::{IDLE_GROUPS_MAX, IDLE_SHARE_GROUPS_MAX, Monitor, shares, unread};

/// The other broker makes each answer without a pause.
const GROUPS_PER_REQUEST: usize = 100;

/// What did not answer in time is missing.
pub struct Survey {
    pub image: Arc<Image>,
    pub ends: BTreeMap<TopicPartition, i64>,
    /// The records that a group has yet to read in a topic. `None` if that is unknown for one of its partitions.
    pub lags: BTreeMap<(Str, Uuid), Option<i64>>,
    /// The number of partitions of a topic in which a group has an offset. The lag leaves out the others.
    pub committed: BTreeMap<(Str, Uuid), usize>,
    /// How many partitions and committed offsets were looked at.
    pub size: usize,
}

/// A group, a partition, and how far the group is there.
type Commit = (Str, TopicPartition, Progress);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Committed(i64),
    /// The start offset of a share group, plus the finished records after it.
    Finished(i64),
    /// The lag of a share group that another node coordinates, if that knows it.
    Lag(Option<i64>),
}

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
        let mut committed = BTreeMap::new();
        for (group, id, progress) in commits {
            *committed.entry((group.clone(), id.topic_id)).or_default() += 1;
            let lag_from = |offset, start| Some(unread(offset, start, *ends.get(&id)?));
            let lag = match progress {
                Progress::Committed(at) => starts.get(&id).and_then(|it| lag_from(at, *it)),
                Progress::Finished(at) => lag_from(at, 0),
                Progress::Lag(lag) => lag,
            };
            // A sum without some partitions would look as if the group had caught up.
            let sum = lags.entry((group, id.topic_id)).or_insert(Some(0));
            *sum = sum.zip(lag).map(|(sum, lag)| sum.saturating_add(lag));
        }
        Survey {
            image,
            ends,
            lags,
            committed,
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
        let (here, there) = join(super::groups(&self.context), join_all(asked)).await;
        let mut commits: Vec<Commit> = there.into_iter().flatten().flatten().collect();
        let mut here = Vec::from_iter(here.into_iter().flatten().flat_map(|it| it.groups));
        let shares = shares::add_offsets(&self.context, &mut here).await;
        for group in here {
            for (name, offsets) in &group.offsets {
                if let Some(topic) = image.topic(name) {
                    commits.extend(offsets.iter().map(|(index, offset)| {
                        let key = (group.group_id.clone(), topic.id_of(*index));
                        let progress = match shares.finished.get(&key) {
                            Some(count) => Progress::Finished(offset.0.saturating_add(*count)),
                            None => Progress::Committed(offset.0),
                        };
                        (key.0, key.1, progress)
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
        let (shared, others): (Vec<_>, _) =
            (listed.groups.into_iter()).partition(|it| it.group_type == "share");
        let mut commits = Vec::new();
        for groups in by_use(shared, IDLE_SHARE_GROUPS_MAX).chunks(GROUPS_PER_REQUEST) {
            let Some(lags) = self.share_lags_at(image, broker, groups).await else {
                break;
            };
            commits.extend(lags);
        }
        for groups in by_use(others, IDLE_GROUPS_MAX).chunks(GROUPS_PER_REQUEST) {
            commits.extend(self.offsets_at(image, broker, groups).await?);
        }
        Some(commits)
    }

    async fn offsets_at(
        &self,
        image: &Image,
        broker: BrokerId,
        groups: &[ListedGroup],
    ) -> Option<Vec<Commit>> {
        let all_of = |group: &ListedGroup| OffsetFetchRequestGroup {
            group_id: group.group_id.clone(),
            topics: None,
            ..Default::default()
        };
        let request = OffsetFetchRequest {
            groups: groups.iter().map(all_of).collect(),
            ..Default::default()
        };
        let mut commits = Vec::new();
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
                        commits.push((
                            group_id.clone(),
                            id,
                            Progress::Committed(it.committed_offset),
                        ));
                    }
                }
            }
        }
        Some(commits)
    }

    async fn share_lags_at(
        &self,
        image: &Image,
        broker: BrokerId,
        groups: &[ListedGroup],
    ) -> Option<Vec<Commit>> {
        let all_of = |group: &ListedGroup| DescribeShareGroupOffsetsRequestGroup {
            group_id: group.group_id.clone(),
            topics: None,
        };
        let groups = groups.iter().map(all_of).collect();
        let request = DescribeShareGroupOffsetsRequest {
            groups,
            ..Default::default()
        };
        let mut commits = Vec::new();
        for group in self.leaders.call(image, broker, &request).await?.groups {
            let group_id = group.group_id.detached();
            for answer in &group.topics {
                let Some(topic) = image.topic_by_id(answer.topic_id) else {
                    continue;
                };
                for it in &answer.partitions {
                    if it.error_code != 0 || it.start_offset >= 0 {
                        let lag = Progress::Lag((it.lag >= 0).then_some(it.lag));
                        commits.push((group_id.clone(), topic.id_of(it.partition_index), lag));
                    }
                }
            }
        }
        Some(commits)
    }
}

/// The groups with members, and then some others. The list does not say which of these were used last.
fn by_use(groups: Vec<ListedGroup>, idle_max: usize) -> Vec<ListedGroup> {
    let (mut used, idle): (Vec<_>, _) =
        groups.into_iter().partition(|it| it.group_state != "Empty");
    used.extend(idle.into_iter().take(idle_max));
    used
}
