//! How far groups are behind, in records and in time.
//!
//! The coordinator of a group reports its lag. It takes the committed offsets first and the ends of the
//! logs after them, so a lag is never too low.
//!
//! Lists with an entry for each partition get their size at once. A list that grows leaves a trail of new memory, and
//! the kernel needs longer to clear that than a sample needs for its work.

use env::{Clock, Env};
use group::GroupSample;
use metadata::Image;
use metadata::names::OFFSETS_TOPIC;
use protocol::Str;
use types::{NextOffset, Offset, TimestampMs, TopicPartition};

use super::leaders::Leaders;
use super::shares::Shares;
use super::timeline::Timeline;
use super::{ReplicaSample, Replicas};

/// After this time, a sample starts no further read. The next sample goes on from there.
const READING_MS: i64 = 10;
/// Reads for one offset in one sample. Deleted records and each marker take one more.
const READS_MAX: usize = 4;

pub struct GroupLag {
    pub group_id: Str,
    pub members: usize,
    /// See [`GroupSample::idle_since`].
    pub idle_since: Option<TimestampMs>,
    pub topics: Vec<(Str, Vec<PartitionLag>)>,
}

pub struct PartitionLag {
    pub index: i32,
    /// In a share group: the offset of the first unfinished record.
    pub committed: Offset,
    /// `None` if no leader answers.
    pub records: Option<i64>,
    /// The age of the oldest record that the group has not committed. `None` if it is not known yet.
    pub age_ms: Option<i64>,
}

pub(super) struct Lags<E: Env> {
    leaders: Leaders<E>,
    /// Sorted by id.
    partitions: Vec<Committed>,
    last_read: Option<(TopicPartition, Offset)>,
}

/// A partition in which a group has an offset.
struct Committed {
    id: TopicPartition,
    /// `None` if no leader has answered in the last sample.
    end: Option<NextOffset>,
    timeline: Timeline,
}

impl<E: Env> Lags<E> {
    pub fn new(leaders: Leaders<E>) -> Lags<E> {
        Lags {
            leaders,
            partitions: Vec::new(),
            last_read: None,
        }
    }

    /// `replicas` must be newer than `groups`.
    pub async fn measure(
        &mut self,
        image: &Image,
        groups: Vec<GroupSample>,
        shares: &Shares,
        replicas: &Replicas,
    ) -> Vec<GroupLag> {
        let committed = by_partition(image, &groups);
        let partitions = || committed.chunk_by(|a, b| a.0 == b.0);
        self.renew(partitions().map(|it| it[0].0), replicas);
        let elsewhere = self.partitions.iter().filter(|it| it.end.is_none());
        let elsewhere = elsewhere.map(|it| it.id).collect();
        let ends = self.leaders.ends(image, elsewhere).await;
        let now = TimestampMs::from(self.leaders.clock().wall());
        let mut unknown = Vec::with_capacity(committed.len());
        for (partition, commits) in self.partitions.iter_mut().zip(partitions()) {
            let Committed { id, end, timeline } = partition;
            *end = end.or_else(|| ends.get(id).copied());
            if let Some(end) = end {
                let offsets = commits.iter().map(|it| it.1);
                timeline.saw_end(now, *end);
                timeline.keep_for(offsets.clone());
                let offsets = offsets.filter_map(|it| timeline.to_read(now, it));
                unknown.extend(offsets.map(|offset| (*id, offset)));
            }
        }
        self.read_some(image, now, unknown).await;
        groups
            .into_iter()
            .map(|group| self.of_group(image, now, shares, group))
            .collect()
    }

    /// Lists these partitions, with the timelines that they had and the ends that this node knows.
    fn renew(&mut self, ids: impl Iterator<Item = TopicPartition> + Clone, replicas: &Replicas) {
        let now = Vec::with_capacity(ids.clone().count());
        let mut before = std::mem::replace(&mut self.partitions, now)
            .into_iter()
            .peekable();
        let mut replicas = replicas.iter().peekable();
        for id in ids {
            while before.next_if(|it| it.id < id).is_some() {}
            while replicas.next_if(|it| it.0 < id).is_some() {}
            let end = match replicas.next_if(|it| it.0 == id) {
                Some((_, ReplicaSample::Open(log))) => log.latest,
                _ => None,
            };
            let known = before.next_if(|it| it.id == id);
            let timeline = known.map(|it| it.timeline).unwrap_or_default();
            self.partitions.push(Committed { id, end, timeline });
        }
    }

    fn place_of(&self, id: TopicPartition) -> Option<usize> {
        self.partitions.binary_search_by_key(&id, |it| it.id).ok()
    }

    async fn read_some(
        &mut self,
        image: &Image,
        now: TimestampMs,
        mut unknown: Vec<(TopicPartition, Offset)>,
    ) {
        unknown.sort_unstable();
        let done = unknown.partition_point(|it| Some(*it) <= self.last_read);
        unknown.rotate_left(done);
        let clock = self.leaders.clock();
        let deadline = clock.mono().after_ms(READING_MS);
        for (id, from) in unknown {
            self.last_read = Some((id, from));
            let place = self
                .place_of(id)
                .expect("each committed partition is listed");
            let timeline = &mut self.partitions[place].timeline;
            for _ in 0..READS_MAX {
                let Some(offset) = timeline.to_read(now, from) else {
                    break;
                };
                let Some(found) = self.leaders.read(image, id, offset).await else {
                    break;
                };
                timeline.read(offset, found);
            }
            if clock.mono() >= deadline {
                return;
            }
        }
    }

    fn of_group(
        &self,
        image: &Image,
        now: TimestampMs,
        shares: &Shares,
        group: GroupSample,
    ) -> GroupLag {
        let topics = group.offsets.into_iter().filter_map(|(name, offsets)| {
            let topic = image.topic(&name)?;
            let lags = offsets.into_iter().map(|(index, committed)| {
                let id = topic.id_of(index);
                let partition = self.place_of(id).map(|place| &self.partitions[place]);
                let end = partition.and_then(|it| it.end);
                let finished = shares.finished.get(&(group.group_id.clone(), id));
                let done = committed.0.saturating_add(*finished.unwrap_or(&0));
                PartitionLag {
                    index,
                    committed,
                    records: end.map(|end| unread(done, 0, end.0)),
                    age_ms: end.and_then(|_| partition?.timeline.age_ms(now, committed)),
                }
            });
            Some((name, lags.collect()))
        });
        GroupLag {
            group_id: group.group_id.clone(),
            members: group.members,
            idle_since: group.idle_since,
            topics: topics.collect(),
        }
    }
}

/// The lag of a group at `offset`. Records before `start` are deleted, so the group cannot read them. The metrics
/// pass 0, because `kafka_exporter` counts those.
#[must_use]
pub fn unread(offset: i64, start: i64, end: i64) -> i64 {
    end.saturating_sub(offset.max(start)).max(0)
}

/// A lag is unknown if the leader of its partition does not answer, or if its group has no coordinator.
pub(super) fn are_all_known(image: &Image, groups: &[GroupLag]) -> bool {
    let offsets = image.topic(OFFSETS_TOPIC).into_iter();
    let mut coordinators = offsets.flat_map(|it| it.partitions.values());
    let topics = groups.iter().flat_map(|it| &it.topics);
    coordinators.all(|it| it.leader.0 >= 0)
        && (topics.flat_map(|(_, lags)| lags)).all(|it| it.records.is_some())
}

fn by_partition(image: &Image, groups: &[GroupSample]) -> Vec<(TopicPartition, Offset)> {
    let topics = || groups.iter().flat_map(|group| &group.offsets);
    let mut committed = Vec::with_capacity(topics().map(|(_, it)| it.len()).sum());
    for (name, offsets) in topics() {
        if let Some(topic) = image.topic(name) {
            committed.extend(offsets.iter().map(|(index, it)| (topic.id_of(*index), *it)));
        }
    }
    committed.sort_unstable();
    committed
}
