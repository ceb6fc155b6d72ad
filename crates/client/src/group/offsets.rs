//! Requests for committed offsets, for members and admin clients.

use std::collections::BTreeMap;

use env::Env;
use protocol::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use protocol::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, Str,
};
use types::{ErrorCode, LeaderEpoch, Mono, Offset};

use super::topic_ids::TopicIds;
use crate::cluster::{Backoff, Cluster, CoordinatorKind, Lane};
use crate::metadata::{TopicPartition, by_topic};
use crate::producer::AbortSignal;
use crate::{Error, Result};

/// The last version with the names of topics. Offsets of deleted topics have only a name.
const VERSION_MAX: i16 = 9;
const VERSION_WITH_IDS: i16 = 10;

/// An offset that a group committed for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset of the next record to be read.
    pub offset: Offset,
    /// The epoch of the leader that wrote the record before it, if known.
    pub leader_epoch: Option<LeaderEpoch>,
    /// A note of the client that committed.
    pub metadata: Str,
}

impl CommittedOffset {
    /// An offset without metadata.
    #[must_use]
    pub fn new(offset: Offset, leader_epoch: Option<LeaderEpoch>) -> CommittedOffset {
        CommittedOffset {
            offset,
            leader_epoch,
            metadata: Str::new(),
        }
    }
}

/// Says who commits offsets, so that the coordinator can refuse a member that it has removed. See
/// [`crate::GroupConsumer::metadata`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetadata {
    pub(crate) group: Str,
    pub(crate) member_id: Str,
    pub(crate) instance_id: Option<Str>,
    /// The generation or the member epoch. -1 outside the group.
    pub(crate) generation: i32,
    pub(crate) is_standalone: bool,
    /// Makes a [`crate::GroupConsumer`] go back after an aborted transaction.
    pub(crate) aborts: Option<AbortSignal>,
    pub(crate) topic_ids: TopicIds,
}

impl GroupMetadata {
    /// For a client that keeps offsets in a group, but chooses its partitions itself.
    #[must_use]
    pub fn standalone(group_id: impl Into<Str>) -> GroupMetadata {
        GroupMetadata {
            group: group_id.into(),
            member_id: Str::new(),
            instance_id: None,
            generation: -1,
            is_standalone: true,
            aborts: None,
            topic_ids: TopicIds::default(),
        }
    }

    /// The coordinator would take a member without a generation for a standalone client.
    pub(crate) fn check(&self) -> Result<()> {
        if self.generation < 0 && !self.is_standalone {
            return Err(Error::server(ErrorCode::ILLEGAL_GENERATION));
        }
        Ok(())
    }
}

impl<E: Env> Cluster<E> {
    /// The committed offsets of a group, for `partitions` or for all. The result has only
    /// partitions with an offset.
    ///
    /// # Errors
    /// The coordinator does not answer, or refuses.
    pub async fn fetch_offsets(
        &mut self,
        group: &Str,
        partitions: Option<&[TopicPartition]>,
        require_stable: bool,
        deadline: Mono,
    ) -> Result<BTreeMap<TopicPartition, Result<CommittedOffset>>> {
        let topics = partitions.map(|partitions| {
            let topics = by_topic(partitions.iter().map(|at| (at.clone(), ())));
            let topics = topics.into_iter().map(|(topic, partitions)| {
                let partitions = partitions
                    .into_iter()
                    .map(|(p, ())| p)
                    .collect::<Vec<i32>>();
                (topic, partitions)
            });
            topics.collect::<Vec<_>>()
        });
        // Before version 2 a request must list the partitions.
        let version_min = if partitions.is_none() { 2 } else { 0 };
        let mut backoff = Backoff::new(deadline);
        loop {
            let tried =
                self.fetch_offsets_once(group, &topics, require_stable, version_min, deadline);
            let result = tried.await;
            // An open transaction can change these offsets. Wait until it ends.
            let is_unstable = |it: &Error| it.code() == Some(ErrorCode::UNSTABLE_OFFSET_COMMIT);
            let Some(error) = reason_to_retry(&result, is_unstable) else {
                return result;
            };
            self.note_coordinator_error(CoordinatorKind::Group, group, &error);
            self.pause(&mut backoff, error).await?;
        }
    }

    async fn fetch_offsets_once(
        &mut self,
        group: &Str,
        topics: &Option<Vec<(Str, Vec<i32>)>>,
        require_stable: bool,
        version_min: i16,
        deadline: Mono,
    ) -> Result<BTreeMap<TopicPartition, Result<CommittedOffset>>> {
        let kind = CoordinatorKind::Group;
        let connection = self.coordinator(kind, group, Lane::Main, deadline).await?;
        let version = connection.version::<OffsetFetchRequest>(version_min, VERSION_MAX)?;
        let mut request = OffsetFetchRequest {
            // Older brokers have no transactions.
            require_stable: require_stable && version >= 7,
            ..OffsetFetchRequest::default()
        };
        if version >= 8 {
            let topic = |(name, partitions): &(Str, Vec<i32>)| OffsetFetchRequestTopics {
                name: name.clone(),
                partition_indexes: partitions.clone(),
                ..OffsetFetchRequestTopics::default()
            };
            request.groups = vec![OffsetFetchRequestGroup {
                group_id: group.clone(),
                topics: topics.as_ref().map(|t| t.iter().map(topic).collect()),
                ..OffsetFetchRequestGroup::default()
            }];
        } else {
            let topic = |(name, partitions): &(Str, Vec<i32>)| OffsetFetchRequestTopic {
                name: name.clone(),
                partition_indexes: partitions.clone(),
            };
            request.group_id = group.clone();
            request.topics = topics.as_ref().map(|t| t.iter().map(topic).collect());
        }
        let pending = connection.send(&request, version)?;
        let until = self.request_deadline(deadline);
        offsets_of(pending.answer(until).await?)
    }

    /// Commits offsets and returns a result for each partition.
    ///
    /// # Errors
    /// The coordinator does not answer, or a topic is gone.
    pub(crate) async fn commit_offsets(
        &mut self,
        committer: &GroupMetadata,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        deadline: Mono,
    ) -> Result<BTreeMap<TopicPartition, Result<()>>> {
        let group = &committer.group;
        let mut backoff = Backoff::new(deadline);
        loop {
            let result = self.commit_offsets_once(committer, offsets, deadline).await;
            let Some(error) = reason_to_retry(&result, Error::is_retriable) else {
                return result;
            };
            self.check_committed_topics(&error, &committer.topic_ids, offsets, deadline)
                .await?;
            self.note_coordinator_error(CoordinatorKind::Group, group, &error);
            self.pause(&mut backoff, error).await?;
        }
    }

    async fn commit_offsets_once(
        &mut self,
        committer: &GroupMetadata,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        deadline: Mono,
    ) -> Result<BTreeMap<TopicPartition, Result<()>>> {
        let (kind, group) = (CoordinatorKind::Group, &committer.group);
        let connection = self.coordinator(kind, group, Lane::Main, deadline).await?;
        let version_min = if committer.instance_id.is_some() {
            7
        } else {
            0
        };
        let version_max = match committer.topic_ids.cover(offsets) {
            true => VERSION_WITH_IDS,
            false => VERSION_MAX,
        };
        let version = connection.version::<OffsetCommitRequest>(version_min, version_max)?;
        let has_ids = version >= VERSION_WITH_IDS;
        let partition =
            |(partition_index, o): (i32, CommittedOffset)| OffsetCommitRequestPartition {
                partition_index,
                committed_offset: o.offset.0,
                committed_leader_epoch: o.leader_epoch.map_or(-1, |epoch| epoch.0),
                committed_metadata: Some(o.metadata),
            };
        let topics = committer.topic_ids.by_topic(offsets, has_ids);
        let names = BTreeMap::from_iter(topics.iter().map(|it| (it.id, it.name.clone())));
        let request = OffsetCommitRequest {
            group_id: group.clone(),
            generation_id_or_member_epoch: committer.generation,
            member_id: committer.member_id.clone(),
            group_instance_id: committer.instance_id.clone(),
            topics: topics
                .into_iter()
                .map(|topic| OffsetCommitRequestTopic {
                    name: topic.name,
                    topic_id: topic.id,
                    partitions: topic.partitions.into_iter().map(partition).collect(),
                })
                .collect(),
            ..OffsetCommitRequest::default()
        };
        let pending = connection.send(&request, version)?;
        let until = self.request_deadline(deadline);
        let response: OffsetCommitResponse = pending.answer(until).await?;
        let mut results = BTreeMap::new();
        for topic in response.topics {
            let name = names.get(&topic.topic_id).filter(|_| has_ids);
            let name = name.cloned().unwrap_or_else(|| topic.name.detached());
            for p in topic.partitions {
                let at = TopicPartition::new(name.clone(), p.partition_index);
                results.insert(at, Error::check(p.error_code, None));
            }
        }
        for at in offsets.keys() {
            let missing = || {
                Err(Error::protocol(
                    connection.peer(),
                    "the response does not contain a partition",
                ))
            };
            results.entry(at.clone()).or_insert_with(missing);
        }
        Ok(results)
    }
}

/// A retriable error of the request, or an error of a partition that `passes`.
fn reason_to_retry<T>(
    result: &Result<BTreeMap<TopicPartition, Result<T>>>,
    passes: impl Fn(&Error) -> bool,
) -> Option<Error> {
    match result {
        Err(error) => error.is_retriable().then(|| error.clone()),
        Ok(partitions) => {
            let mut errors = partitions.values().filter_map(|it| it.as_ref().err());
            errors.find(|error| passes(error)).cloned()
        }
    }
}

fn offsets_of(
    response: OffsetFetchResponse,
) -> Result<BTreeMap<TopicPartition, Result<CommittedOffset>>> {
    Error::check(response.error_code, None)?;
    let mut found = BTreeMap::new();
    let mut add = |name: &Str, partition, offset: i64, epoch: i32, note: Option<Str>, code| {
        let at = TopicPartition::new(name.detached(), partition);
        let result = match Error::check(code, None) {
            // The partition has no committed offset.
            Ok(()) if offset < 0 => return,
            Ok(()) => Ok(CommittedOffset {
                offset: Offset(offset),
                leader_epoch: (epoch >= 0).then_some(LeaderEpoch(epoch)),
                metadata: note.unwrap_or_default().detached(),
            }),
            Err(error) => Err(error),
        };
        found.insert(at, result);
    };
    for topic in response.topics {
        for p in topic.partitions {
            let epoch = p.committed_leader_epoch;
            let (offset, code) = (p.committed_offset, p.error_code);
            add(
                &topic.name,
                p.partition_index,
                offset,
                epoch,
                p.metadata,
                code,
            );
        }
    }
    for group in response.groups {
        Error::check(group.error_code, None)?;
        for topic in group.topics {
            for p in topic.partitions {
                let epoch = p.committed_leader_epoch;
                let (offset, code) = (p.committed_offset, p.error_code);
                add(
                    &topic.name,
                    p.partition_index,
                    offset,
                    epoch,
                    p.metadata,
                    code,
                );
            }
        }
    }
    Ok(found)
}
