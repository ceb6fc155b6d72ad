//! ShareGroupDescribe: the members of a share group and their partitions.

use metadata::Image;
use protocol::Str;
use protocol::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::describe_group::{find, message};
use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;
use crate::incremental::{AnyGroup, Group, Protocol, codec};
use crate::share::{ASSIGNOR, Share};

/// ShareGroupDescribe (key 77) for one group.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeShareGroup {
    pub group_id: Str,
}

impl Ask<GroupCoordinator> for DescribeShareGroup {
    /// Without an error, the message is the cause of the last rebalance.
    type Answer = DescribedGroup;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let group_id = &self.group_id;
        let answer = DescribedGroup {
            error_message: message(&with, group_id, Share::NAME),
            ..find(&with, group_id).map_or_else(self.refusal(), |it| {
                describe(it, group_id, &with.core.image)
            })
        };
        with.out.answer(to, answer);
    }
}

impl GroupRequest for DescribeShareGroup {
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

fn describe(group: &Group<Share>, group_id: &Str, image: &Image) -> DescribedGroup {
    let members = group.members.iter().map(|(id, member)| {
        let current = group.current(id);
        let topics = codec::runs(current.owned().copied()).filter_map(|(topic_id, partitions)| {
            Some(TopicPartitions {
                topic_id,
                topic_name: image.topic_by_id(topic_id)?.name.clone(),
                partitions,
            })
        });
        Member {
            member_id: id.clone(),
            rack_id: member.rack_id.clone(),
            member_epoch: current.epoch,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: member.subscribed_topic_names.clone(),
            assignment: Assignment {
                topic_partitions: topics.collect(),
            },
        }
    });
    DescribedGroup {
        group_id: group_id.clone(),
        group_state: Str::from_static(AnyGroup::Share(group).state_name(image)),
        group_epoch: group.epoch(),
        assignment_epoch: group.assignment_epoch(),
        assignor_name: Str::from_static(ASSIGNOR),
        members: members.collect(),
        ..Default::default()
    }
}
