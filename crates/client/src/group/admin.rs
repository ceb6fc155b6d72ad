//! Group operations of the admin client.

use std::collections::BTreeMap;

use env::Env;
use protocol::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
    OffsetDeleteRequest, Request, ShareGroupDescribeRequest, Str, StreamsGroupDescribeRequest,
};
use types::{ErrorCode, Mono};

use super::offsets::{CommittedOffset, GroupMetadata};
use super::protocol_data::{PROTOCOL_TYPE, decode_assignment};
use crate::cluster::{Backoff, CoordinatorKind, Lane, Repeat, Topics};
use crate::metadata::{TopicPartition, by_topic};
use crate::{Admin, Error, Result};

pub use protocol::list_groups_response::ListedGroup;

/// The description of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// Its id.
    pub id: Str,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: Str,
    /// For example `Empty` or `Stable`.
    pub state: Str,
    /// `consumer` for consumers.
    pub protocol_type: Str,
    /// The assignor in use; empty if there is none.
    pub assignor: Str,
    /// The coordinator, if it is known.
    pub coordinator: Option<i32>,
    /// When and why it has last rebalanced. Only Ottla tells this.
    pub last_rebalance: Option<Str>,
    /// Its members.
    pub members: Vec<MemberDescription>,
}

/// The description of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    /// Its id.
    pub id: Str,
    /// The instance id, if it is a static member.
    pub instance_id: Option<Str>,
    /// The name that the client gives itself.
    pub client_id: Str,
    /// The address of the client.
    pub host: Str,
    /// The assigned partitions. Empty if the member is not a consumer.
    pub assignment: Vec<TopicPartition>,
}

impl<E: Env> Admin<E> {
    /// Lists the groups of all brokers, sorted by id. Empty filters match everything.
    ///
    /// # Errors
    /// A broker does not answer, so the list would be incomplete.
    pub async fn list_groups(&mut self, states: &[Str], types: &[Str]) -> Result<Vec<ListedGroup>> {
        let deadline = self.cluster().deadline();
        // The groups of a broker that fails move to others, so all must be asked again.
        let mut backoff = Backoff::new(deadline);
        loop {
            match self.list_groups_once(states, types, deadline).await {
                Err(error) if error.is_retriable() => {
                    self.cluster().pause(&mut backoff, error).await?
                }
                listed => return listed,
            }
        }
    }

    async fn list_groups_once(
        &mut self,
        states: &[Str],
        types: &[Str],
        deadline: Mono,
    ) -> Result<Vec<ListedGroup>> {
        self.cluster().refresh(Topics::None, deadline).await?;
        let nodes: Vec<i32> = self.cluster().metadata().nodes().map(|n| n.id).collect();
        let mut groups = BTreeMap::new();
        for node in nodes {
            let build = |version| ListGroupsRequest {
                states_filter: if version >= 4 {
                    states.to_vec()
                } else {
                    Vec::new()
                },
                types_filter: if version >= 5 {
                    types.to_vec()
                } else {
                    Vec::new()
                },
            };
            let check = |r: &protocol::ListGroupsResponse| Error::check(r.error_code, None);
            let call = self
                .cluster()
                .call_node(node, Repeat::Never, deadline, build, check);
            for group in call.await?.groups {
                groups.insert(group.group_id.clone(), group);
            }
        }
        Ok(groups.into_values().collect())
    }

    /// Describes groups of all types.
    pub async fn describe_groups(&mut self, ids: &[Str]) -> Vec<(Str, Result<GroupDescription>)> {
        let mut described = Vec::new();
        for id in ids {
            let result = self.describe_group(id).await;
            described.push((id.clone(), result));
        }
        described
    }

    /// Each type of group has its own API, which does not find the others.
    async fn describe_group(&mut self, id: &Str) -> Result<GroupDescription> {
        let deadline = self.cluster().deadline();
        let is_missing = |found: &Result<GroupDescription>| {
            matches!(
                found.as_ref().err().and_then(Error::code),
                Some(ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNSUPPORTED_VERSION)
            )
        };
        let mut found = self.describe_classic(id, deadline).await;
        if !is_missing(&found) {
            return found;
        }
        let connection = self
            .cluster()
            .coordinator(CoordinatorKind::Group, id, Lane::Main, deadline)
            .await?;
        let has_share = connection
            .version::<ShareGroupDescribeRequest>(1, i16::MAX)
            .is_ok();
        let has_streams = connection
            .version::<StreamsGroupDescribeRequest>(0, i16::MAX)
            .is_ok();
        if connection
            .version::<ConsumerGroupDescribeRequest>(0, i16::MAX)
            .is_ok()
        {
            found = self.describe_consumer(id, deadline).await;
        }
        if is_missing(&found) && has_share {
            found = self.describe_share(id, deadline).await;
        }
        if is_missing(&found) && has_streams {
            found = self.describe_streams(id, deadline).await;
        }
        if is_missing(&found) {
            Err(not_found(id))
        } else {
            found
        }
    }

    /// Sends a request that can be repeated to the coordinator. `error` finds the group's code and message.
    pub(super) async fn ask_about<R: Request>(
        &mut self,
        id: &Str,
        deadline: Mono,
        request: R,
        error: impl Fn(&R::Response) -> Option<(i16, &Option<Str>)> + Sync,
    ) -> Result<R::Response> {
        let (kind, build) = (CoordinatorKind::Group, |_| request.clone());
        let check = |response: &R::Response| {
            error(response).map_or(Ok(()), |(code, text)| Error::check(code, text.as_deref()))
        };
        self.cluster()
            .call_coordinator(kind, id, Repeat::Always, deadline, build, check)
            .await
    }

    async fn describe_classic(&mut self, id: &Str, deadline: Mono) -> Result<GroupDescription> {
        let request = DescribeGroupsRequest {
            groups: vec![id.clone()],
            ..Default::default()
        };
        let call = self.ask_about(id, deadline, request, |r| {
            r.groups
                .first()
                .map(|it| (it.error_code, &it.error_message))
        });
        let group = call
            .await?
            .groups
            .pop()
            .filter(|it| it.group_state != "Dead")
            .ok_or_else(|| not_found(id))?;
        let is_consumer = group.protocol_type == PROTOCOL_TYPE;
        let members = group.members.into_iter().map(|m| MemberDescription {
            assignment: match decode_assignment(&m.member_assignment) {
                Ok(partitions) if is_consumer => partitions,
                _ => Vec::new(),
            },
            id: m.member_id,
            instance_id: m.group_instance_id,
            client_id: m.client_id,
            host: m.client_host,
        });
        Ok(GroupDescription {
            id: id.clone(),
            group_type: Str::from_static("classic"),
            state: group.group_state,
            protocol_type: group.protocol_type,
            assignor: group.protocol_data,
            coordinator: self.cluster().known_coordinator(CoordinatorKind::Group, id),
            last_rebalance: group.error_message,
            members: members.collect(),
        })
    }

    async fn describe_consumer(&mut self, id: &Str, deadline: Mono) -> Result<GroupDescription> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![id.clone()],
            ..Default::default()
        };
        let call = self.ask_about(id, deadline, request, |r| {
            r.groups
                .first()
                .map(|it| (it.error_code, &it.error_message))
        });
        let group = call.await?.groups.pop().ok_or_else(|| not_found(id))?;
        let members = group.members.into_iter().map(|m| MemberDescription {
            id: m.member_id,
            instance_id: m.instance_id,
            client_id: m.client_id,
            host: m.client_host,
            assignment: m
                .assignment
                .topic_partitions
                .iter()
                .flat_map(|t| {
                    let at = |p: &i32| TopicPartition::new(t.topic_name.detached(), *p);
                    t.partitions.iter().map(at)
                })
                .collect(),
        });
        Ok(GroupDescription {
            id: id.clone(),
            group_type: Str::from_static("consumer"),
            state: group.group_state,
            protocol_type: Str::from_static(PROTOCOL_TYPE),
            assignor: group.assignor_name,
            coordinator: self.cluster().known_coordinator(CoordinatorKind::Group, id),
            last_rebalance: group.error_message,
            members: members.collect(),
        })
    }

    /// The assignment of a member is the input of its active tasks.
    async fn describe_streams(&mut self, id: &Str, deadline: Mono) -> Result<GroupDescription> {
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![id.clone()],
            ..Default::default()
        };
        let call = self.ask_about(id, deadline, request, |r| {
            r.groups
                .first()
                .map(|it| (it.error_code, &it.error_message))
        });
        let group = call.await?.groups.pop().ok_or_else(|| not_found(id))?;
        let subtopologies = group
            .topology
            .and_then(|it| it.subtopologies)
            .unwrap_or_default();
        let members = group.members.into_iter().map(|m| {
            let mut assignment = Vec::new();
            for tasks in &m.assignment.active_tasks {
                let read = subtopologies
                    .iter()
                    .filter(|it| it.subtopology_id == tasks.subtopology_id);
                for topic in read.flat_map(|it| {
                    it.repartition_source_topics
                        .iter()
                        .map(|topic| &topic.name)
                        .chain(&it.source_topics)
                }) {
                    assignment.extend(
                        tasks
                            .partitions
                            .iter()
                            .map(|p| TopicPartition::new(topic.detached(), *p)),
                    );
                }
            }
            MemberDescription {
                id: m.member_id,
                instance_id: m.instance_id,
                client_id: m.client_id,
                host: m.client_host,
                assignment,
            }
        });
        Ok(GroupDescription {
            id: id.clone(),
            group_type: Str::from_static("streams"),
            state: group.group_state,
            protocol_type: Str::from_static("streams"),
            assignor: group.assignor_name.unwrap_or_default(),
            coordinator: self.cluster().known_coordinator(CoordinatorKind::Group, id),
            last_rebalance: group.error_message,
            members: members.collect(),
        })
    }

    /// The committed offsets of a group, for `partitions` or for all. The result has only
    /// partitions with an offset.
    ///
    /// # Errors
    /// The coordinator does not answer, or refuses.
    pub async fn group_offsets(
        &mut self,
        group: &Str,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, Result<CommittedOffset>>> {
        let deadline = self.cluster().deadline();
        self.cluster()
            .fetch_offsets(group, partitions, false, deadline)
            .await
    }

    /// Sets the offsets of a group without members.
    ///
    /// # Errors
    /// The coordinator does not answer. Errors of single partitions are in the result, such as
    /// UNKNOWN_MEMBER_ID if the group has members.
    pub async fn alter_group_offsets(
        &mut self,
        group: &Str,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<BTreeMap<TopicPartition, Result<()>>> {
        let deadline = self.cluster().deadline();
        let committer = GroupMetadata::standalone(group.clone());
        self.cluster()
            .commit_offsets(&committer, offsets, deadline)
            .await
    }

    /// Deletes committed offsets of a group.
    ///
    /// # Errors
    /// The coordinator does not answer, or refuses the request. Errors of single partitions are in
    /// the result, such as GROUP_SUBSCRIBED_TO_TOPIC.
    pub async fn delete_group_offsets(
        &mut self,
        group: &Str,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Result<()>>> {
        let deadline = self.cluster().deadline();
        let topics = by_topic(partitions.iter().map(|at| (at.clone(), ())));
        let topics: Vec<OffsetDeleteRequestTopic> = topics
            .into_iter()
            .map(|(name, partitions)| OffsetDeleteRequestTopic {
                name,
                partitions: partitions
                    .into_iter()
                    .map(|(partition_index, ())| OffsetDeleteRequestPartition { partition_index })
                    .collect(),
            })
            .collect();
        let request = OffsetDeleteRequest {
            group_id: group.clone(),
            topics,
        };
        let call = self.ask_about(group, deadline, request, |r| Some((r.error_code, &None)));
        let mut results = BTreeMap::new();
        for topic in call.await?.topics {
            for p in topic.partitions {
                let at = TopicPartition::new(topic.name.detached(), p.partition_index);
                results.insert(at, Error::check(p.error_code, None));
            }
        }
        Ok(results)
    }

    /// Deletes groups without members.
    pub async fn delete_groups(&mut self, ids: &[Str]) -> Vec<(Str, Result<()>)> {
        let mut results = Vec::new();
        for id in ids {
            let deadline = self.cluster().deadline();
            let build = |_| DeleteGroupsRequest {
                groups_names: vec![id.clone()],
            };
            let check = |r: &protocol::DeleteGroupsResponse| match r.results.first() {
                Some(result) => Error::check(result.error_code, result.error_message.as_deref()),
                None => Err(Error::protocol(
                    "the coordinator",
                    "the response does not contain the group",
                )),
            };
            let (kind, repeat) = (CoordinatorKind::Group, Repeat::WhenNotDone);
            let call = self
                .cluster()
                .call_coordinator(kind, id, repeat, deadline, build, check);
            results.push((id.clone(), call.await.map(|_| ())));
        }
        results
    }
}

pub(super) fn not_found(id: &Str) -> Error {
    let text = format!("The group {id} does not exist.");
    Error::server_with(ErrorCode::GROUP_ID_NOT_FOUND, Some(&text))
}
