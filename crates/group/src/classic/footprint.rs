//! Estimates the memory of a classic group's soft state. `crate::footprint` has the stored part.

use protocol::Str;
use state_machine::{entry_bytes, text_bytes};

use super::ClassicGroup;
use super::member::ClassicMember;
use crate::footprint::{
    LIVE_CLASSIC_GROUP_BYTES, MEMBER_BYTES, PENDING_MEMBER_BYTES, names, texts,
};
use crate::subscription::SubscribedTopics;

impl ClassicGroup {
    pub fn soft_bytes(&self) -> usize {
        // A generation collects the topics of its members only after they have waited for each other.
        let first = self
            .members
            .values()
            .next()
            .and_then(|it| it.protocols.first());
        let expected = first.map_or(0, |it| announced_topics(&it.metadata));
        let topics = match &self.subscribed_topics {
            SubscribedTopics::Known(topics) => topics.len(),
            SubscribedTopics::Unknown => 0,
        };
        LIVE_CLASSIC_GROUP_BYTES
            + texts(self.protocol_type.iter().chain([&self.group_id]))
            + topics.max(expected) * (entry_bytes::<Str>() + text_bytes(32))
            + self.members_bytes
    }

    /// The memory of what a member has said about itself, if its id or its instance id is known.
    pub fn member_bytes(&self, member_id: &Str, instance_id: Option<&Str>) -> Option<usize> {
        let replaced = || self.members.get(self.static_members.get(instance_id?)?);
        let member = self.members.get(member_id).or_else(replaced)?;
        Some(member.sent_bytes())
    }

    pub fn is_pending(&self, member_id: &Str) -> bool {
        self.pending_members.contains_key(member_id)
    }
}

impl ClassicMember {
    /// Without its assignment, which counts with the stored generation. The room for its metadata there is taken at
    /// once, because the rebalance must be able to finish.
    pub(super) fn bytes(&self) -> usize {
        // The group also counts the supporters of each protocol.
        let protocols = self.protocols.len() * entry_bytes::<(Str, usize)>();
        MEMBER_BYTES
            + texts(self.group_instance_id.iter().chain([&self.member_id]))
            + protocols
            + 2 * self.sent_bytes()
    }

    fn sent_bytes(&self) -> usize {
        let protocols = self.protocols.iter();
        let protocols = protocols.map(|it| names([&it.name]) + text_bytes(it.metadata.len()));
        texts([&self.client_id, &self.client_host]) + protocols.sum::<usize>()
    }
}

pub(super) fn pending_bytes(member_id: &Str) -> usize {
    PENDING_MEMBER_BYTES + text_bytes(member_id.len())
}

/// The length of the list of topics with which a consumer's subscription begins, after its version.
fn announced_topics(metadata: &[u8]) -> usize {
    let count = metadata.get(2..).and_then(|it| it.first_chunk());
    let count = count.map_or(0, |it| u32::from_be_bytes(*it) as usize);
    // Other metadata than a subscription have any bytes here.
    if count <= metadata.len() / 2 {
        count
    } else {
        0
    }
}
