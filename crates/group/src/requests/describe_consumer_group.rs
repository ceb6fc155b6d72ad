//! ConsumerGroupDescribe: the members of a consumer group, what they own, and their targets.

use std::collections::BTreeSet;

use metadata::Image;
use protocol::Str;
use protocol::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::describe_group::{find, message};
use super::{GroupRequest, With};
use crate::consumer::Consumer;
use crate::coordinator::GroupCoordinator;
use crate::incremental::{Group, Protocol, Settings, codec};

/// ConsumerGroupDescribe (key 69) for one group.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeConsumerGroup {
    pub group_id: Str,
}

impl Ask<GroupCoordinator> for DescribeConsumerGroup {
    /// Without an error, the message is the cause of the last rebalance.
    type Answer = DescribedGroup;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let mut answer = match find(&with, &self.group_id) {
            Ok(group) => describe(group, &self.group_id, &with.core.image),
            Err(error) => self.refusal()(error),
        };
        answer.error_message = message(&with, &self.group_id, Consumer::NAME);
        with.out.answer(to, answer);
    }
}

impl GroupRequest for DescribeConsumerGroup {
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

fn describe(group: &Group<Consumer>, group_id: &Str, image: &Image) -> DescribedGroup {
    let members = group.members.iter().map(|(id, member)| Member {
        member_id: id.clone(),
        instance_id: member.instance_id.clone(),
        rack_id: member.rack_id.clone(),
        member_epoch: group.current(id).epoch,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.subscribed_topic_names.clone(),
        subscribed_topic_regex: member.subscribed_topic_regex.clone(),
        assignment: assignment(
            image,
            BTreeSet::from_iter(group.current(id).owned()).into_iter(),
        ),
        target_assignment: assignment(image, group.target(id).iter()),
        member_type: member.classic_member_metadata.is_none().into(),
    });
    let settings = Settings {
        image,
        protocol: Consumer::NAME,
        group_id,
    };
    DescribedGroup {
        group_id: group_id.clone(),
        group_state: Str::from_static(group.state_name()),
        group_epoch: group.epoch(),
        assignment_epoch: group.assignment_epoch(),
        assignor_name: Str::from_static(group.assignor(settings).name()),
        members: members.collect(),
        ..Default::default()
    }
}

fn assignment<'a>(
    image: &Image,
    partitions: impl Iterator<Item = &'a (types::Uuid, i32)>,
) -> Assignment {
    let topics = codec::runs(partitions.copied()).filter_map(|(topic_id, partitions)| {
        let topic_name = image.topic_by_id(topic_id)?.name.clone();
        Some(TopicPartitions {
            topic_id,
            topic_name,
            partitions,
        })
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
