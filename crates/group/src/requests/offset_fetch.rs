//! OffsetFetch: returns committed offsets.
//!
//! Up to version 7, a request is for one group. Since version 8, it can contain several. A
//! coordinator gets one at a time.

use protocol::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use protocol::{OffsetFetchRequest, OffsetFetchResponse, Str};
use state_machine::{Ask, ReplyTo};
use types::{ErrorCode, Offset, Uuid, sometimes};

use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;
use crate::record::{OffsetAndMetadata, offset_tombstone};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct OffsetFetchGroup {
    pub version: i16,
    pub group_id: Str,
    /// The id and the epoch of the member that asks, in the newer protocols.
    pub member: Option<(Str, i32)>,
    /// `None` means all partitions with an offset.
    pub topics: Option<Vec<OffsetFetchTopic>>,
    /// Whether to refuse offsets that an open transaction could change.
    pub require_stable: bool,
    /// Whether the coordinator must prove that it still is one. It commits a record for that.
    pub needs_proof: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct OffsetFetchTopic {
    pub name: Str,
    /// The id of the topic, or zero. Offsets of another id are not returned.
    pub topic_id: Uuid,
    pub partitions: Vec<i32>,
}

impl Ask<GroupCoordinator> for OffsetFetchGroup {
    /// In the format of version 8. See [`merge_offset_fetch`].
    type Answer = OffsetFetchResponseGroup;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let With { core, out, .. } = with;
        if self.needs_proof {
            // No topic has this name, so the tombstone deletes nothing.
            out.proof = Some(offset_tombstone(&Str::new(), &Str::new(), 0));
        }
        out.answer(to, core.fetch_offsets(&self));
    }
}

impl GroupRequest for OffsetFetchGroup {
    fn group_id(&self) -> Option<&Str> {
        Some(&self.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> OffsetFetchResponseGroup + Send + use<> {
        let mut response = self.refused(ErrorCode::NONE);
        move |error| {
            // Older Java consumers fail if OffsetFetch has the first of these.
            let error = match error {
                ErrorCode::COORDINATOR_NOT_AVAILABLE => ErrorCode::NOT_COORDINATOR,
                other => other,
            };
            let partitions = response.topics.iter_mut().flat_map(|it| &mut it.partitions);
            partitions.for_each(|partition| partition.error_code = error.0);
            response.error_code = error.0;
            response
        }
    }
}

impl OffsetFetchGroup {
    fn refused(&self, error: ErrorCode) -> OffsetFetchResponseGroup {
        // Version 1 reports errors only per partition.
        let topics = match &self.topics {
            Some(topics) if self.version < 2 => topics.as_slice(),
            _ => &[],
        };
        let refuse = |partition| without_offset(partition, error);
        OffsetFetchResponseGroup {
            group_id: self.group_id.clone(),
            topics: topics.iter().map(|it| it.respond(refuse)).collect(),
            error_code: error.0,
        }
    }
}

impl OffsetFetchTopic {
    fn respond(
        &self,
        answer: impl Fn(i32) -> OffsetFetchResponsePartitions,
    ) -> OffsetFetchResponseTopics {
        OffsetFetchResponseTopics {
            name: self.name.clone(),
            topic_id: self.topic_id,
            partitions: self.partitions.iter().copied().map(answer).collect(),
        }
    }
}

impl GroupCoordinator {
    fn fetch_offsets(&self, request: &OffsetFetchGroup) -> OffsetFetchResponseGroup {
        if let (Some((member_id, epoch)), Some(group)) =
            (&request.member, self.incremental(&request.group_id))
            && !self.is_share_group(&request.group_id)
            && let Err(error) = group.validate_fetch(member_id, *epoch)
        {
            return request.refused(error);
        }
        let stored = self.groups.get(&request.group_id);
        let answer = |topic: &Str, partition, offset| {
            if request.require_stable
                && self
                    .pending
                    .is_unstable(&request.group_id, topic, partition)
            {
                sometimes!(Uncommon: "an OffsetFetch meets a pending offset");
                without_offset(partition, ErrorCode::UNSTABLE_OFFSET_COMMIT)
            } else {
                let mut found = fetched(partition, offset);
                if let Some(end) =
                    self.image
                        .end_of_gap(topic, partition, Offset(found.committed_offset))
                {
                    (found.committed_offset, found.committed_leader_epoch) = (end.0, -1);
                }
                found
            }
        };
        let topics = match &request.topics {
            Some(topics) => Vec::from_iter(topics.iter().map(|topic| {
                topic.respond(|partition| {
                    let offset = stored
                        .and_then(|stored| stored.offset(&topic.name, partition))
                        .filter(|offset| offset.is_for(topic.topic_id));
                    answer(&topic.name, partition, offset)
                })
            })),
            None => stored
                .iter()
                .flat_map(|stored| stored.current_offsets(&self.image))
                .map(|(name, partitions)| OffsetFetchResponseTopics {
                    name: name.clone(),
                    topic_id: partitions[0].1.topic_id,
                    partitions: (partitions.into_iter())
                        .map(|(partition, offset)| answer(name, partition, Some(offset)))
                        .collect(),
                })
                .collect(),
        };
        OffsetFetchResponseGroup {
            group_id: request.group_id.clone(),
            topics,
            error_code: ErrorCode::NONE.0,
        }
    }
}

fn fetched(
    partition_index: i32,
    offset: Option<&OffsetAndMetadata>,
) -> OffsetFetchResponsePartitions {
    match offset {
        Some(offset) => OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: offset.offset.0,
            committed_leader_epoch: offset.leader_epoch.0,
            metadata: Some(offset.metadata.clone()),
            error_code: ErrorCode::NONE.0,
        },
        None => without_offset(partition_index, ErrorCode::NONE),
    }
}

fn without_offset(partition_index: i32, error: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::new()),
        error_code: error.0,
    }
}

/// Splits a request into one per group. Version 10 has only topic ids; the host adds the names.
#[must_use]
pub fn split_offset_fetch(version: i16, request: OffsetFetchRequest) -> Vec<OffsetFetchGroup> {
    let require_stable = request.require_stable;
    if version < 8 {
        let topics = request.topics.map(|topics| {
            topics
                .into_iter()
                .map(|topic| OffsetFetchTopic {
                    name: topic.name,
                    topic_id: Uuid::ZERO,
                    partitions: topic.partition_indexes,
                })
                .collect()
        });
        return vec![OffsetFetchGroup {
            version,
            group_id: request.group_id,
            member: None,
            topics,
            require_stable,
            needs_proof: false,
        }];
    }
    request
        .groups
        .into_iter()
        .map(|group| OffsetFetchGroup {
            version,
            group_id: group.group_id,
            member: group
                .member_id
                .filter(|_| group.member_epoch >= 0)
                .map(|id| (id, group.member_epoch)),
            topics: group.topics.map(|topics| {
                topics
                    .into_iter()
                    .map(|topic| OffsetFetchTopic {
                        name: topic.name,
                        topic_id: topic.topic_id,
                        partitions: topic.partition_indexes,
                    })
                    .collect()
            }),
            require_stable,
            needs_proof: false,
        })
        .collect()
}

/// Merges the answers, which are in the order of [`split_offset_fetch`].
///
/// # Panics
///
/// If there is not exactly one answer up to version 7.
#[must_use]
pub fn merge_offset_fetch(
    version: i16,
    groups: Vec<OffsetFetchResponseGroup>,
) -> OffsetFetchResponse {
    if version >= 8 {
        return OffsetFetchResponse {
            groups,
            ..Default::default()
        };
    }
    let [group]: [OffsetFetchResponseGroup; 1] = groups
        .try_into()
        .expect("up to version 7 one group is asked about");
    // Version 1 reports errors only per partition.
    let in_partitions = version < 2 && group.error_code != ErrorCode::NONE.0;
    let old_form = |mut it: OffsetFetchResponsePartitions| {
        if in_partitions {
            it = without_offset(it.partition_index, ErrorCode(group.error_code));
        }
        OffsetFetchResponsePartition {
            partition_index: it.partition_index,
            committed_offset: it.committed_offset,
            committed_leader_epoch: it.committed_leader_epoch,
            metadata: it.metadata,
            error_code: it.error_code,
        }
    };
    let topics = Vec::from_iter(group.topics.into_iter().map(|it| OffsetFetchResponseTopic {
        name: it.name,
        partitions: it.partitions.into_iter().map(old_form).collect(),
    }));
    let error_code = if version < 2 {
        ErrorCode::NONE.0
    } else {
        group.error_code
    };
    OffsetFetchResponse {
        topics,
        error_code,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_version_names_its_partitions_when_it_is_refused() {
        for version in 1..10 {
            let request = OffsetFetchGroup {
                version,
                topics: Some(vec![OffsetFetchTopic {
                    partitions: vec![0, 1],
                    ..Default::default()
                }]),
                ..Default::default()
            };
            let group = request.refusal()(ErrorCode::NOT_COORDINATOR);
            assert_eq!(group.error_code, ErrorCode::NOT_COORDINATOR.0);
            let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
            let refused = partitions.filter(|it| it.error_code == ErrorCode::NOT_COORDINATOR.0);
            assert_eq!(refused.count(), if version < 2 { 2 } else { 0 });
        }
    }
}
