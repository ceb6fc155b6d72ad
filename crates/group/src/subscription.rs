//! Reads the subscribed topics of consumers from their metadata.
//!
//! Normally, the coordinator does not read metadata. It needs the topics to decide which offsets
//! can be deleted or expire, and the partitions to decide whether a static member can return without
//! a rebalance.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, Message, Reader, Str};

pub(crate) const CONSUMER: &str = "consumer";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum SubscribedTopics {
    /// The members are not consumers, or their metadata are invalid.
    #[default]
    Unknown,
    Known(BTreeSet<Str>),
}

impl SubscribedTopics {
    /// Reads the metadata of all members.
    pub fn parse<'a>(
        protocol_type: Option<&str>,
        metadata: impl Iterator<Item = &'a Bytes>,
    ) -> SubscribedTopics {
        if protocol_type != Some(CONSUMER) {
            return SubscribedTopics::Unknown;
        }
        let mut topics = BTreeSet::new();
        for metadata in metadata {
            let Some(subscribed) = topics_of(metadata) else {
                return SubscribedTopics::Unknown;
            };
            for topic in subscribed {
                if !topics.contains(&topic) {
                    topics.insert(topic.detached());
                }
            }
        }
        SubscribedTopics::Known(topics)
    }

    /// Whether a member could be subscribed to `topic`.
    pub fn may_contain(&self, protocol_type: Option<&str>, topic: &str) -> bool {
        match self {
            SubscribedTopics::Unknown => protocol_type == Some(CONSUMER),
            SubscribedTopics::Known(topics) => topics.contains(topic),
        }
    }
}

/// Decodes a subscription or an assignment. Later versions only add fields.
pub(crate) fn embedded<M: Message>(bytes: &Bytes) -> Option<M> {
    let mut reader = Reader::new(bytes.clone());
    let version = reader.i16().ok()?.min(M::VERSIONS.1);
    M::decode(&mut reader, version).ok()
}

/// Whether a member has claimed a partition that is in none of the assignments. A cooperative
/// assignor holds such a partition back until the member has revoked it and joins again (KIP-429).
pub(crate) fn claims_unassigned<'a>(
    metadata: &Bytes,
    assignments: impl Iterator<Item = &'a Bytes>,
) -> bool {
    let subscription: ConsumerProtocolSubscription = embedded(metadata).unwrap_or_default();
    let mut claimed = BTreeSet::new();
    for it in subscription.owned_partitions {
        claimed.extend(it.partitions.iter().map(|index| (it.topic.clone(), *index)));
    }
    let mut assigned = assignments
        .filter_map(embedded::<ConsumerProtocolAssignment>)
        .flat_map(|it| it.assigned_partitions);
    while !claimed.is_empty()
        && let Some(it) = assigned.next()
    {
        for index in it.partitions {
            claimed.remove(&(it.topic.clone(), index));
        }
    }
    !claimed.is_empty()
}

/// Every version of the subscription starts with the fields of version 0.
fn topics_of(metadata: &Bytes) -> Option<Vec<Str>> {
    let mut reader = Reader::new(metadata.clone());
    let version = reader.i16().ok()?;
    if version < 0 {
        return None;
    }
    Some(
        ConsumerProtocolSubscription::decode(&mut reader, 0)
            .ok()?
            .topics,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscription(version: u8, topics: &[&str]) -> Bytes {
        let mut bytes = vec![0, version];
        bytes.extend((topics.len() as i32).to_be_bytes());
        for topic in topics {
            bytes.extend((topic.len() as i16).to_be_bytes());
            bytes.extend(topic.as_bytes());
        }
        bytes.extend((-1i32).to_be_bytes());
        // Fields of later versions.
        bytes.extend(vec![0xab; 3 * usize::from(version)]);
        Bytes::from(bytes)
    }

    #[test]
    fn topics_of_all_members_in_any_version() {
        let metadata = [subscription(0, &["a", "b"]), subscription(3, &["b", "c"])];
        let topics = SubscribedTopics::parse(Some(CONSUMER), metadata.iter());
        for topic in ["a", "b", "c"] {
            assert!(topics.may_contain(Some(CONSUMER), topic));
        }
        assert!(!topics.may_contain(Some(CONSUMER), "d"));
        let nobody = SubscribedTopics::parse(Some(CONSUMER), [].into_iter());
        assert_eq!(nobody, SubscribedTopics::Known(BTreeSet::new()));
    }

    #[test]
    fn what_cannot_be_read_may_be_anything() {
        for broken in [
            &b""[..],
            b"\0",
            b"\xff\xff\0\0\0\0",
            b"\0\0\x7f\xff\xff\xff",
            b"\0\0\0\0\0\x01\0",
        ] {
            let metadata = [subscription(0, &["a"]), Bytes::copy_from_slice(broken)];
            let topics = SubscribedTopics::parse(Some(CONSUMER), metadata.iter());
            assert_eq!(topics, SubscribedTopics::Unknown, "{broken:?}");
            assert!(topics.may_contain(Some(CONSUMER), "anything"));
        }
        let connect = SubscribedTopics::parse(Some("connect"), [].into_iter());
        assert!(!connect.may_contain(Some("connect"), "anything"));
    }
}
