//! Which offsets a group still needs, whatever its type.

use std::borrow::Cow;
use std::collections::BTreeSet;

use protocol::Str;
use types::TimestampMs;

use crate::classic::{ClassicGroup, GroupState};
use crate::coordinator::{Found, GroupCoordinator, Soft};
use crate::incremental::AnyGroup;
use crate::subscription::{CONSUMER, SubscribedTopics};

#[allow(clippy::large_enum_variant, reason = "it is never stored")]
pub(crate) enum Usage<'a> {
    Classic(Cow<'a, ClassicGroup>),
    /// With its topics, if they are known.
    Incremental(AnyGroup<'a>, Option<BTreeSet<&'a Str>>),
}

/// When an offset became unused.
pub(crate) enum UnusedSince {
    /// It is in use, or this is unknown.
    Never,
    Commit,
    Moment(TimestampMs),
    /// The later of the two.
    CommitOr(TimestampMs),
}

impl GroupCoordinator {
    pub(crate) fn usage<'a>(&'a self, soft: &'a Soft, group_id: &Str) -> Option<Usage<'a>> {
        Some(match self.find(soft, group_id)? {
            Found::Classic(group) => Usage::Classic(group),
            Found::Incremental(group) => Usage::Incremental(group, group.topics()),
        })
    }
}

impl Usage<'_> {
    pub fn has_members(&self) -> bool {
        match self {
            Usage::Classic(group) => group.state() != GroupState::Empty,
            Usage::Incremental(group, _) => group.size() > 0,
        }
    }

    pub fn is_of_consumers(&self) -> bool {
        match self {
            Usage::Classic(group) => group.protocol_type().is_some_and(|it| *it == CONSUMER),
            Usage::Incremental(..) => true,
        }
    }

    pub fn may_be_subscribed_to(&self, topic: &Str) -> bool {
        match self {
            Usage::Classic(group) => group.may_be_subscribed_to(topic),
            Usage::Incremental(_, topics) => topics.as_ref().is_none_or(|it| it.contains(topic)),
        }
    }

    /// When the offsets of topics without subscribers became unused.
    pub fn unused_since(&self) -> UnusedSince {
        match self {
            Usage::Classic(group) => unused_since(group),
            // Kafka counts from the commit. Then a quiet topic loses its offsets in a short restart.
            Usage::Incremental(group, _) if group.size() == 0 => {
                UnusedSince::CommitOr(group.assigned_at())
            }
            Usage::Incremental(..) => UnusedSince::Commit,
        }
    }
}

fn unused_since(group: &ClassicGroup) -> UnusedSince {
    let Some(protocol_type) = group.protocol_type() else {
        // A consumer that chooses its partitions itself. Only its commits show that it is active.
        return UnusedSince::Commit;
    };
    let knows_topics = *protocol_type == CONSUMER
        && matches!(group.subscribed_topics(), SubscribedTopics::Known(_));
    match group.state() {
        GroupState::Empty => match group.state_timestamp() {
            TimestampMs::NONE => UnusedSince::Commit,
            since => UnusedSince::Moment(since),
        },
        GroupState::Stable if knows_topics => UnusedSince::Commit,
        // During a rebalance, the next subscriptions are unknown (KAFKA-13636).
        _ => UnusedSince::Never,
    }
}
