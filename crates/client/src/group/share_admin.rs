//! Operations of the admin client on share groups (KIP-932).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use env::Env;
use protocol::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use protocol::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition;
use protocol::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use protocol::share_acknowledge_response::OttlaInFlight;
use protocol::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareGroupDescribeRequest, Str,
};
use types::{ErrorCode, Mono, Offset, TimestampMs};

use super::admin::{GroupDescription, MemberDescription, not_found};
use crate::cluster::{CoordinatorKind, PerPartition, Repeat};
use crate::metadata::{TopicPartition, by_topic};
use crate::{Admin, Error, Result};

/// The values of Ottla's field in ShareAcknowledge.
const DESCRIBE: i8 = 1;
const RELEASE: i8 = 2;

/// How far a share group is in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    /// The group has finished all records before it. `None` until the group has read the partition.
    pub start: Option<Offset>,
    /// How many records the group has yet to finish, if that is known.
    pub lag: Option<i64>,
}

/// The records of a partition that a share group has passed, although no member has accepted them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenUp {
    /// Their number for each cause: `rejected`, `delivery_limit`, `deleted`, `unreadable_delay` or `compacted`.
    pub records: BTreeMap<Str, i64>,
    /// When the last of them was given up.
    pub last: TimestampMs,
}

/// What a share group has begun but not finished in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unfinished {
    /// The records.
    pub records: Vec<InFlight>,
    /// Why records cannot go on, in words.
    pub warnings: Vec<String>,
}

/// Consecutive records that a share group has begun but not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InFlight {
    /// Their offsets.
    pub offsets: RangeInclusive<i64>,
    /// How often they were delivered.
    pub deliveries: i16,
    /// What they wait for.
    pub state: InFlightState,
}

/// What unfinished records wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InFlightState {
    /// They wait for a member, and at least for this time.
    Available(Duration),
    /// A member works on them.
    Acquired {
        /// Its id.
        member: Str,
        /// How long it has had them.
        held: Duration,
        /// When its lock ends.
        remaining: Duration,
    },
    /// They wait to be written to the dead-letter topic.
    Archiving,
}

/// Which records to release. The default is all that are acquired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReleaseFilter {
    /// Only those of this member.
    pub member: Option<Str>,
    /// Only these offsets. Without a member, their delay or back-off ends, too.
    pub offsets: Option<RangeInclusive<i64>>,
}

impl<E: Env> Admin<E> {
    pub(super) async fn describe_share(
        &mut self,
        id: &Str,
        deadline: Mono,
    ) -> Result<GroupDescription> {
        let request = ShareGroupDescribeRequest {
            group_ids: vec![id.clone()],
            ..Default::default()
        };
        let call = self.ask_about(id, deadline, request, |r| {
            (r.groups.first()).map(|it| (it.error_code, &it.error_message))
        });
        let group = call.await?.groups.pop().ok_or_else(|| not_found(id))?;
        let members = group.members.into_iter().map(|member| {
            let assignment = member.assignment.topic_partitions.iter().flat_map(|topic| {
                (topic.partitions.iter())
                    .map(|it| TopicPartition::new(topic.topic_name.detached(), *it))
            });
            MemberDescription {
                assignment: assignment.collect(),
                id: member.member_id,
                instance_id: None,
                client_id: member.client_id,
                host: member.client_host,
            }
        });
        Ok(GroupDescription {
            id: id.clone(),
            group_type: Str::from_static("share"),
            state: group.group_state,
            protocol_type: Str::from_static("share"),
            assignor: group.assignor_name,
            coordinator: self.cluster().known_coordinator(CoordinatorKind::Group, id),
            last_rebalance: group.error_message,
            members: members.collect(),
        })
    }

    /// The offsets of a share group in all its partitions.
    ///
    /// # Errors
    /// A coordinator does not answer, or refuses.
    pub async fn share_offsets(
        &mut self,
        group: &Str,
    ) -> Result<BTreeMap<TopicPartition, ShareOffset>> {
        let described = self.describe_share_offsets(group, false).await?;
        let offsets = described.into_iter().map(|(at, it)| {
            let offset = ShareOffset {
                start: (it.start_offset >= 0).then_some(Offset(it.start_offset)),
                lag: (it.lag >= 0).then_some(it.lag),
            };
            (at, offset)
        });
        Ok(offsets.collect())
    }

    /// The partitions in which a share group has ever given up records. Only Ottla tells this; with other
    /// brokers there are none.
    ///
    /// # Errors
    /// A coordinator does not answer, or refuses.
    pub async fn share_given_up(
        &mut self,
        group: &Str,
    ) -> Result<BTreeMap<TopicPartition, GivenUp>> {
        let mut described = self.describe_share_offsets(group, true).await?;
        described.retain(|(_, it)| !it.ottla_given_up.is_empty());
        let all = described.into_iter().map(|(at, it)| {
            let counts = it.ottla_given_up.iter();
            let records = counts.map(|it| (it.cause.detached(), it.records)).collect();
            let last = TimestampMs(it.ottla_given_up_at);
            (at, GivenUp { records, last })
        });
        Ok(all.collect())
    }

    async fn describe_share_offsets(
        &mut self,
        group: &Str,
        ottla_wants_given_up: bool,
    ) -> Result<Vec<(TopicPartition, DescribeShareGroupOffsetsResponsePartition)>> {
        let deadline = self.cluster().deadline();
        let request = DescribeShareGroupOffsetsRequest {
            groups: vec![DescribeShareGroupOffsetsRequestGroup {
                group_id: group.clone(),
                topics: None,
            }],
            ottla_wants_given_up,
        };
        let call = self.ask_about(group, deadline, request, |r| {
            let group = r.groups.first()?;
            let partitions = group.topics.iter().flat_map(|it| &it.partitions);
            let mut errors = partitions.map(|it| (it.error_code, &it.error_message));
            (errors.find(|(code, _)| *code != 0)).or(Some((group.error_code, &group.error_message)))
        });
        let mut all = Vec::new();
        for topic in call.await?.groups.into_iter().flat_map(|it| it.topics) {
            let name = topic.topic_name.detached();
            let partitions = topic.partitions.into_iter();
            all.extend(
                partitions.map(|it| (TopicPartition::new(name.clone(), it.partition_index), it)),
            );
        }
        Ok(all)
    }

    /// Makes a share group without members start anew at these offsets. Creates the group if it does
    /// not exist.
    ///
    /// # Errors
    /// The coordinator does not answer, or refuses. Errors of single partitions are in the result.
    pub async fn alter_share_offsets(
        &mut self,
        group: &Str,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<BTreeMap<TopicPartition, Result<()>>> {
        let deadline = self.cluster().deadline();
        let partition =
            |(partition_index, offset): (i32, Offset)| AlterShareGroupOffsetsRequestPartition {
                partition_index,
                start_offset: offset.0,
            };
        let topics = by_topic(offsets.clone())
            .into_iter()
            .map(
                |(topic_name, partitions)| AlterShareGroupOffsetsRequestTopic {
                    topic_name,
                    partitions: partitions.into_iter().map(partition).collect(),
                },
            );
        let request = AlterShareGroupOffsetsRequest {
            group_id: group.clone(),
            topics: topics.collect(),
        };
        let call = self.ask_about(group, deadline, request, |r| {
            Some((r.error_code, &r.error_message))
        });
        let mut results = BTreeMap::new();
        for topic in call.await?.responses {
            for it in topic.partitions {
                let at = TopicPartition::new(topic.topic_name.detached(), it.partition_index);
                results.insert(at, Error::check(it.error_code, it.error_message.as_deref()));
            }
        }
        Ok(results)
    }

    /// Makes a share group without members forget these topics.
    ///
    /// # Errors
    /// The coordinator does not answer, or refuses. Errors of single topics are in the result.
    pub async fn delete_share_offsets(
        &mut self,
        group: &Str,
        topics: &[Str],
    ) -> Result<BTreeMap<Str, Result<()>>> {
        let deadline = self.cluster().deadline();
        let topic = |topic_name| DeleteShareGroupOffsetsRequestTopic { topic_name };
        let request = DeleteShareGroupOffsetsRequest {
            group_id: group.clone(),
            topics: topics.iter().cloned().map(topic).collect(),
        };
        let call = self.ask_about(group, deadline, request, |r| {
            Some((r.error_code, &r.error_message))
        });
        let results = call.await?.responses.into_iter().map(|it| {
            (
                it.topic_name,
                Error::check(it.error_code, it.error_message.as_deref()),
            )
        });
        Ok(results.collect())
    }

    /// The records that a share group has begun but not finished. Only Ottla tells this; with other
    /// brokers each partition has the error UNSUPPORTED_VERSION.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn share_in_flight(
        &mut self,
        group: &Str,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Result<Unfinished>>> {
        self.ask_leaders(DESCRIBE, group, partitions, &ReleaseFilter::default())
            .await
    }

    /// Takes records away from the members that hold them, as if their locks had ended. Returns these
    /// records. Only Ottla can do this.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn release_share_records(
        &mut self,
        group: &Str,
        partitions: &[TopicPartition],
        filter: &ReleaseFilter,
    ) -> Result<BTreeMap<TopicPartition, Result<Unfinished>>> {
        self.ask_leaders(RELEASE, group, partitions, filter).await
    }

    async fn ask_leaders(
        &mut self,
        action: i8,
        group: &Str,
        partitions: &[TopicPartition],
        filter: &ReleaseFilter,
    ) -> Result<BTreeMap<TopicPartition, Result<Unfinished>>> {
        let mut names: Vec<Str> = partitions.iter().map(|it| it.topic.clone()).collect();
        names.sort();
        names.dedup();
        let topics: BTreeMap<_, _> = self.describe_topics(&names).await?.into_iter().collect();
        let batches = filter.offsets.iter().map(|it| AcknowledgementBatch {
            first_offset: *it.start(),
            last_offset: *it.end(),
            acknowledge_types: Vec::new(),
        });
        let batches: Vec<_> = batches.collect();
        let mut results = BTreeMap::new();
        // A refusal of the whole request names no partition, so each has its own request.
        for at in partitions {
            let topic_id = match &topics[&at.topic] {
                Ok(topic) => topic.id,
                Err(error) => {
                    results.insert(at.clone(), Err(error.clone()));
                    continue;
                }
            };
            let build = |_, _| ShareAcknowledgeRequest {
                group_id: Some(group.clone()),
                member_id: Some(filter.member.clone().unwrap_or_default()),
                topics: vec![AcknowledgeTopic {
                    topic_id,
                    partitions: vec![AcknowledgePartition {
                        partition_index: at.partition,
                        acknowledgement_batches: batches.clone(),
                    }],
                }],
                ottla_action: action,
                ..Default::default()
            };
            let how = PerPartition {
                version_min: 2,
                repeat: if action == RELEASE {
                    Repeat::WhenNotDone
                } else {
                    Repeat::Always
                },
                takes_long: false,
                build,
                split: |response| vec![(at.clone(), in_flight_of(response))],
            };
            let deadline = self.cluster().deadline();
            results.extend(
                self.cluster()
                    .per_partition([(at.clone(), ())].into(), deadline, how)
                    .await,
            );
        }
        Ok(results)
    }
}

fn in_flight_of(response: ShareAcknowledgeResponse) -> Result<Unfinished> {
    // Kafka ignores Ottla's field, and misses a member and a session.
    if let ErrorCode::INVALID_SHARE_SESSION_EPOCH | ErrorCode::INVALID_REQUEST =
        ErrorCode(response.error_code)
    {
        let why = "This broker does not show or release the records that are in flight.";
        return Err(Error::server_with(
            ErrorCode::UNSUPPORTED_VERSION,
            Some(why),
        ));
    }
    Error::check(response.error_code, response.error_message.as_deref())?;
    let mut all = Unfinished::default();
    for partition in response.responses.into_iter().flat_map(|it| it.partitions) {
        Error::check(partition.error_code, partition.error_message.as_deref())?;
        let warnings = partition.error_message.iter().flat_map(|it| it.lines());
        all.warnings.extend(warnings.map(str::to_owned));
        all.records
            .extend(partition.ottla_in_flight.into_iter().map(InFlight::of));
    }
    Ok(all)
}

impl InFlight {
    fn of(row: OttlaInFlight) -> InFlight {
        let time = |ms: i64| Duration::from_millis(ms.try_into().unwrap_or(0));
        InFlight {
            offsets: row.first_offset..=row.last_offset,
            deliveries: row.delivery_count,
            state: match row.delivery_state {
                0 => InFlightState::Available(time(row.remaining_ms)),
                1 => InFlightState::Acquired {
                    member: row.member_id,
                    held: time(row.held_ms),
                    remaining: time(row.remaining_ms),
                },
                _ => InFlightState::Archiving,
            },
        }
    }
}
