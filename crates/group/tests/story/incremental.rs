//! The commands for consumer groups and streams groups.
//!
//! ```text
//! topic NAME PARTITIONS                 creates a topic or adds partitions; the name is one letter
//! set KEY=VALUE ...                     `group.` keys are the broker's, the others those of group g
//! beat MEMBER EPOCH [topics=t+u] [regex=] [user=] [hidden=TOPIC] [owns=t0+t1] [instance=] [assignor=] [v=1]
//! thread MEMBER EPOCH [process=] [owns=A0+S1] [reads=t+u] [stop=true]
//! show | show-streams
//! ```
//!
//! Epoch 0 adds the fields that a join needs. The topology has one subtopology. It joins the topics
//! that it reads, and has the changelog `c`. `A0` is its active task 0, `S1` its standby task 1.

use ottla_group::{
    Change, ConsumerGroupHeartbeat, DescribeConsumerGroup, DescribeStreamsGroup, Protocol, Request,
    Response, StreamsGroupHeartbeat, TopicFilter,
};
use protocol::consumer_group_heartbeat_request::TopicPartitions;
use protocol::streams_group_heartbeat_request::{
    CopartitionGroup, Endpoint, Subtopology, TaskIds, TopicInfo, Topology,
};
use protocol::{ConsumerGroupHeartbeatRequest, Str, StreamsGroupHeartbeatRequest};
use types::ErrorCode;

use super::{Command, Story};
use crate::world::topic_id;

/// Parses `t0+u1`.
pub fn units(text: &str) -> impl Iterator<Item = (&str, i32)> {
    text.split_terminator('+')
        .map(|it| (&it[..1], it[1..].parse().expect("a partition")))
}

pub fn named<'a>(lists: impl Iterator<Item = (char, &'a Vec<i32>)>) -> String {
    let names = lists.flat_map(|(letter, list)| list.iter().map(move |it| format!("{letter}{it}")));
    format!("[{}]", names.collect::<Vec<_>>().join(" "))
}

pub(super) fn request(command: &Command<'_>) -> Request {
    let group_id = command.group();
    match command.verb {
        "show" => return DescribeConsumerGroup { group_id }.into(),
        "show-streams" => return DescribeStreamsGroup { group_id }.into(),
        "beat" | "thread" => {}
        verb => panic!("{verb}"),
    }
    let member_id = Str::from(command.words[0]);
    let member_epoch: i32 = command.words[1].parse().expect("an epoch");
    let option = |name, first| {
        command
            .options
            .get(name)
            .copied()
            .or((member_epoch == 0).then_some(first))
    };
    let names = |text: &str| -> Vec<Str> { text.split_terminator('+').map(Str::from).collect() };
    let rebalance_timeout_ms = if member_epoch == 0 { 20_000 } else { -1 };
    let client_id = Str::from("c");
    if command.verb == "beat" {
        let owned = |(topic, index)| TopicPartitions {
            topic_id: topic_id(topic),
            partitions: vec![index],
        };
        let request = ConsumerGroupHeartbeatRequest {
            group_id,
            member_id,
            member_epoch,
            rebalance_timeout_ms,
            instance_id: command.text("instance"),
            rack_id: None,
            subscribed_topic_names: option("topics", "t").map(names),
            subscribed_topic_regex: command.text("regex"),
            server_assignor: command.text("assignor"),
            topic_partitions: option("owns", "").map(|text| units(text).map(owned).collect()),
        };
        let hidden = command.text("hidden");
        let viewer = command.text("user").unwrap_or_default();
        let may_describe =
            TopicFilter::new(viewer, move |_, topic| hidden.as_deref() != Some(topic));
        return ConsumerGroupHeartbeat {
            version: command.number("v", 1),
            client_id,
            may_describe,
            request,
            ..Default::default()
        }
        .into();
    }
    let tasks = |role| {
        let owned = units(option("owns", "")?).filter(|it| it.0 == role);
        Some(
            owned
                .map(|it| TaskIds {
                    subtopology_id: "0".into(),
                    partitions: vec![it.1],
                })
                .collect(),
        )
    };
    let subtopology = option("reads", "t")
        .map(names)
        .map(|source_topics| Subtopology {
            subtopology_id: "0".into(),
            copartition_groups: vec![CopartitionGroup {
                source_topics: (0..source_topics.len() as i16).collect(),
                ..Default::default()
            }],
            source_topics,
            state_changelog_topics: vec![TopicInfo {
                name: "c".into(),
                ..Default::default()
            }],
            ..Default::default()
        });
    let process_id = option("process", command.words[0]).map(Str::from);
    let request = StreamsGroupHeartbeatRequest {
        group_id,
        member_id,
        member_epoch,
        rebalance_timeout_ms,
        endpoint_information_epoch: member_epoch,
        topology: subtopology.map(|it| Topology {
            epoch: 0,
            subtopologies: vec![it],
        }),
        active_tasks: tasks("A"),
        standby_tasks: tasks("S"),
        warmup_tasks: tasks("W"),
        user_endpoint: process_id.clone().map(|host| Endpoint { host, port: 80 }),
        process_id,
        shutdown_application: command.number("stop", false),
        ..Default::default()
    };
    StreamsGroupHeartbeat {
        client_id,
        request,
        ..Default::default()
    }
    .into()
}

impl Story {
    /// Most records show in the answers, and get no line.
    pub(super) fn change<P: Protocol>(&self, change: &Change<P>) -> String {
        match change {
            Change::Epoch(None) => format!("writes: the {} group ends", P::NAME),
            Change::Member(id, None) => format!("writes: {} is removed", self.name_of(id)),
            Change::Shared(key, None) if !key.is_empty() => format!("writes: {key} is removed"),
            _ => String::new(),
        }
    }

    pub(super) fn incremental_response(&self, response: &Response) -> String {
        let (code, message, parts) = match response {
            Response::ConsumerGroupHeartbeat(it) => {
                let mut parts = vec![format!(
                    "epoch {}, next in {}",
                    it.member_epoch, it.heartbeat_interval_ms
                )];
                parts.extend(it.assignment.iter().map(|it| {
                    named(
                        it.topic_partitions
                            .iter()
                            .map(|it| (it.topic_id.0[0].into(), &it.partitions)),
                    )
                }));
                (it.error_code, &it.error_message, parts)
            }
            Response::StreamsGroupHeartbeat(answer) => {
                let it = &answer.response;
                let mut parts = vec![format!("epoch {}", it.member_epoch)];
                if let (Some(active), Some(standby)) = (&it.active_tasks, &it.standby_tasks) {
                    let active = active.iter().map(|it| ('A', &it.partitions));
                    parts.push(named(
                        active.chain(standby.iter().map(|it| ('S', &it.partitions))),
                    ));
                }
                parts.extend(it.partitions_by_user_endpoint.iter().flatten().map(|it| {
                    let active = named(it.active_partitions.iter().map(|it| ('t', &it.partitions)));
                    format!("{} serves {active}", it.user_endpoint.host)
                }));
                parts.extend(
                    answer
                        .missing_topics
                        .iter()
                        .map(|it| format!("create {} x {}", it.name, it.num_partitions)),
                );
                parts.extend(
                    it.status
                        .iter()
                        .flatten()
                        .map(|it| it.status_detail.to_string()),
                );
                (it.error_code, &it.error_message, parts)
            }
            Response::DescribeConsumerGroup(it) => {
                let mut parts = vec![format!(
                    "{} {} {}",
                    it.group_state, it.group_epoch, it.assignor_name
                )];
                parts.extend(it.members.iter().map(|member| {
                    let [has, target] = [&member.assignment, &member.target_assignment].map(|it| {
                        named(
                            it.topic_partitions
                                .iter()
                                .map(|it| (it.topic_id.0[0].into(), &it.partitions)),
                        )
                    });
                    format!("{} {has} -> {target}", self.name_of(&member.member_id))
                }));
                (it.error_code, &it.error_message, parts)
            }
            Response::DescribeStreamsGroup(it) => (
                it.error_code,
                &it.error_message,
                vec![format!("{} {}", it.group_state, it.group_epoch)],
            ),
            other => panic!("{other:?}"),
        };
        let line = match ErrorCode(code) {
            ErrorCode::NONE => parts.join(", "),
            error => error.name().to_owned(),
        };
        message
            .iter()
            .fold(line, |line, message| format!("{line}; {message}"))
    }
}
