//! StreamsGroupDescribe: the topology of a streams group, its members and their tasks.

use metadata::Image;
use protocol::Str;
use protocol::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member, Subtopology, TaskIds, TopicInfo,
    Topology,
};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::describe_group::{find, message};
use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;
use crate::incremental::{AnyGroup, Group, Protocol};
use crate::streams::{Streams, Task, by_role};

/// Kafka's name for an assignor that leaves tasks where their state is (KIP-1357).
const ASSIGNOR_NAME: &str = "sticky";

/// StreamsGroupDescribe (key 89) for one group.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeStreamsGroup {
    pub group_id: Str,
}

impl Ask<GroupCoordinator> for DescribeStreamsGroup {
    /// Without an error, the message is the cause of the last rebalance.
    type Answer = DescribedGroup;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let mut answer = match find(&with, &self.group_id) {
            Ok(group) => describe(group, &self.group_id, &with.core.image),
            Err(error) => self.refusal()(error),
        };
        if let Some(live) = with.soft.live.get(&self.group_id) {
            for member in &mut answer.members {
                if let Some(progress) = live.notes.streams.progress.get(&member.member_id) {
                    member.task_offsets = progress.offsets.to_vec();
                    member.task_end_offsets = progress.end_offsets.to_vec();
                }
            }
        }
        answer.error_message = message(&with, &self.group_id, Streams::NAME);
        with.out.answer(to, answer);
    }
}

impl GroupRequest for DescribeStreamsGroup {
    fn group_id(&self) -> Option<&Str> {
        Some(&self.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> DescribedGroup + Send + use<> {
        let group_id = self.group_id.clone();
        move |error| DescribedGroup {
            group_id,
            error_code: error.0,
            ..Default::default()
        }
    }
}

fn describe(group: &Group<Streams>, group_id: &Str, image: &Image) -> DescribedGroup {
    let members = group.members.iter().map(|(id, member)| Member {
        member_id: id.clone(),
        member_epoch: group.current(id).epoch,
        instance_id: member.instance_id.clone(),
        rack_id: member.rack_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        topology_epoch: member.topology_epoch,
        process_id: member.process_id.clone(),
        user_endpoint: member.user_endpoint.clone().map(|it| Endpoint {
            host: it.host,
            port: it.port,
        }),
        client_tags: member
            .client_tags
            .iter()
            .map(|it| pair(&it.key, &it.value))
            .collect(),
        assignment: assignment(group.current(id).assigned.keys()),
        target_assignment: assignment(group.target(id).iter()),
        ..Default::default()
    });
    DescribedGroup {
        group_id: group_id.clone(),
        group_state: Str::from_static(AnyGroup::Streams(group).state_name(image)),
        group_epoch: group.epoch(),
        assignment_epoch: group.assignment_epoch(),
        topology: topology(group, image),
        members: members.collect(),
        assignor_name: Some(Str::from_static(ASSIGNOR_NAME)),
        ..Default::default()
    }
}

fn topology(group: &Group<Streams>, image: &Image) -> Option<Topology> {
    let (logged, sizes) = (group.topology()?, group.layout(image).sizes);
    let topic = |topic: &protocol::streams_group_topology_value::TopicInfo| TopicInfo {
        name: topic.name.clone(),
        partitions: sizes.get(&topic.name).copied().unwrap_or(topic.partitions),
        replication_factor: topic.replication_factor,
        topic_configs: topic
            .topic_configs
            .iter()
            .map(|it| pair(&it.key, &it.value))
            .collect(),
    };
    let subtopologies = logged.subtopologies.iter().map(|it| Subtopology {
        subtopology_id: it.subtopology_id.clone(),
        source_topics: it.source_topics.clone(),
        repartition_sink_topics: it.repartition_sink_topics.clone(),
        state_changelog_topics: it.state_changelog_topics.iter().map(topic).collect(),
        repartition_source_topics: it.repartition_source_topics.iter().map(topic).collect(),
    });
    Some(Topology {
        epoch: logged.epoch,
        subtopologies: Some(subtopologies.collect()),
    })
}

fn assignment<'a>(tasks: impl Iterator<Item = &'a Task>) -> Assignment {
    let [active_tasks, standby_tasks, warmup_tasks] =
        by_role(tasks, |_, subtopology_id, partitions| TaskIds {
            subtopology_id,
            partitions,
        });
    Assignment {
        active_tasks,
        standby_tasks,
        warmup_tasks,
    }
}

fn pair(key: &Str, value: &Str) -> KeyValue {
    KeyValue {
        key: key.clone(),
        value: value.clone(),
    }
}
