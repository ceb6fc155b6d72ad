//! Consumer groups of the new protocol (KIP-848). `incremental` has the epochs and the
//! reconciliation; this module has subscriptions, assignors, and members of the classic protocol.

mod heartbeat;
mod patterns;

mod assignor;
mod racks;

mod classic_members;
mod migration;

pub(crate) mod records;

use std::collections::BTreeSet;

use protocol::offset_commit_request::OffsetCommitRequestTopic;
use protocol::{ConsumerGroupMemberMetadataValue, ConsumerGroupRegularExpressionValue, Str};
use types::Uuid;

use crate::incremental::{Change, Group, Protocol};
use crate::record::Record;
use crate::stored::StoredGroup;

pub(crate) use patterns::Scans;
pub use patterns::TopicFilter;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer;

type Member = ConsumerGroupMemberMetadataValue;

impl Protocol for Consumer {
    const NAME: &'static str = "consumer";

    /// A topic id and a partition.
    type Unit = (Uuid, i32);
    type Member = Member;
    type Shared = ConsumerGroupRegularExpressionValue;

    fn of(stored: &StoredGroup) -> Option<&Group<Consumer>> {
        stored.consumer.as_deref()
    }

    fn record(group_id: Str, change: Change<Consumer>) -> Record {
        Record::Consumer { group_id, change }
    }

    fn instance_id(member: &Member) -> Option<&Str> {
        member.instance_id.as_ref()
    }

    fn rebalance_timeout_ms(member: &Member) -> i32 {
        member.rebalance_timeout_ms
    }

    fn classic_session_timeout_ms(member: &Member) -> Option<i32> {
        Some(member.classic_member_metadata.as_ref()?.session_timeout_ms)
    }

    fn shared_key(member: &Member) -> Option<&Str> {
        member
            .subscribed_topic_regex
            .as_ref()
            .filter(|pattern| !pattern.is_empty())
    }

    fn is_free(group: &Group<Consumer>, member_id: &Str, unit: &(Uuid, i32)) -> bool {
        group.owners(*unit).all(|owner| owner == member_id)
    }

    fn committers(
        _: &Group<Consumer>,
    ) -> impl Fn(&OffsetCommitRequestTopic, i32) -> Option<(Uuid, i32)> {
        |topic, partition| Some((topic.topic_id, partition))
    }

    fn topics(group: &Group<Consumer>) -> Option<BTreeSet<&Str>> {
        let mut patterns = group
            .members
            .values()
            .filter_map(|member| Consumer::shared_key(member));
        patterns
            .all(|pattern| group.shared.contains_key(pattern))
            .then(|| group.known_topics())
    }
}

impl Group<Consumer> {
    fn known_topics(&self) -> BTreeSet<&Str> {
        // Most groups have one list, or two during a deployment.
        let mut lists = BTreeSet::new();
        lists.extend(self.members.values().map(|it| topic_list(it)));
        (lists.into_iter().flat_map(|(_, names)| names))
            .chain(self.shared.values().flat_map(|matched| &matched.topics))
            .collect()
    }

    /// The topics of a member. One can appear twice.
    fn subscription<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a Str> {
        let matched = Consumer::shared_key(member).and_then(|pattern| self.shared.get(pattern));
        let matched = matched.into_iter().flat_map(|it| &it.topics);
        let visible = matched.filter(|it| member.ottla_hidden_topics.binary_search(it).is_err());
        member.subscribed_topic_names.iter().chain(visible)
    }
}

/// The topics that a member names, as a key. The length tells most lists apart at once.
fn topic_list(member: &Member) -> (usize, &[Str]) {
    let names = &member.subscribed_topic_names;
    (names.len(), names)
}

/// Sorted copies, each once.
pub(crate) fn topic_names(names: &[Str]) -> Vec<Str> {
    BTreeSet::from_iter(names)
        .into_iter()
        .map(Str::detached)
        .collect()
}
