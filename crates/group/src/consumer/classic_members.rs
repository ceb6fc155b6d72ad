//! Members of a consumer group that speak the classic protocol.
//!
//! Each of them rebalances alone. Heartbeat tells it to join again, JoinGroup reports what it owns
//! and reconciles, and SyncGroup returns the assignment. Its generation is its member epoch. None
//! of them is the leader.

use bytes::Bytes;
use metadata::Image;
use protocol::consumer_group_member_metadata_value::{ClassicMemberMetadata, ClassicProtocol};
use protocol::consumer_protocol_assignment::TopicPartition;
use protocol::record::encode_value;
use protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupResponse,
    Message, Reader, Str, SyncGroupRequest, SyncGroupResponse,
};
use types::{ErrorCode, sometimes};

use super::{Consumer, Member, topic_names};
use crate::classic::ClassicMember;
use crate::incremental::codec::runs;
use crate::incremental::{
    Caller, Draft, Group, JOIN_EPOCH, MemberState, Rebalance, Refusal, Units, refuse,
};
use crate::subscription::{CONSUMER, embedded};

impl Draft<'_, Consumer> {
    /// `is_new` says that the request had no member id.
    pub fn classic_join(
        &mut self,
        classic: &ClassicMember,
        protocol_type: &str,
        is_new: bool,
    ) -> Result<JoinGroupResponse, Refusal> {
        let member_id = &classic.member_id;
        let caller = Caller {
            member_id,
            instance_id: classic.group_instance_id.as_ref(),
            epoch: JOIN_EPOCH,
        };
        let converted = convert(&self.core.image, classic).filter(|(member, _)| {
            protocol_type == CONSUMER && self.group.common_protocol(member).is_some()
        });
        let Some((new, mut owned)) = converted else {
            return refuse(ErrorCode::INCONSISTENT_GROUP_PROTOCOL, "");
        };
        if is_new {
            owned.clear();
        } else if caller.instance_id.is_some() || !owned.is_empty() {
            // A removed member must learn that it has lost its partitions, before it gets an epoch
            // with which it could commit for them.
            self.identify(caller)?;
            // So must a static member that was absent at the upgrade. It keeps its place.
            let was_absent =
                caller.instance_id.is_some() && self.group.current(member_id).epoch == JOIN_EPOCH;
            if was_absent && !owned.is_empty() {
                return refuse(ErrorCode::UNKNOWN_MEMBER_ID, "");
            }
        }
        sometimes!(Uncommon: "a classic member joins a consumer group");
        let old = self.join(caller, true)?;
        self.subscribe(member_id, old.as_deref(), new);
        self.update_targets();
        self.reconcile(member_id, Some(&owned));
        self.keep_alive(member_id, Rebalance::Begins);
        Ok(JoinGroupResponse {
            generation_id: self.group.current(member_id).epoch,
            protocol_type: Some(Str::from_static(CONSUMER)),
            protocol_name: classic
                .protocols
                .first()
                .map(|protocol| protocol.name.clone()),
            member_id: member_id.clone(),
            ..Default::default()
        })
    }

    pub fn classic_sync(
        &mut self,
        request: &SyncGroupRequest,
    ) -> Result<SyncGroupResponse, Refusal> {
        let member_id = &request.member_id;
        let protocol = self.classic_protocol(Caller {
            member_id,
            instance_id: request.group_instance_id.as_ref(),
            epoch: request.generation_id,
        })?;
        if request
            .protocol_type
            .as_ref()
            .is_some_and(|it| *it != CONSUMER)
            || request
                .protocol_name
                .as_ref()
                .is_some_and(|it| *it != protocol)
        {
            return refuse(ErrorCode::INCONSISTENT_GROUP_PROTOCOL, "");
        }
        // The answer is safe even if there is a newer target. The next heartbeat tells of that.
        self.keep_alive(member_id, Rebalance::Done);
        Ok(SyncGroupResponse {
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment: self.classic_assignment(member_id),
            ..Default::default()
        })
    }

    pub fn classic_heartbeat(&mut self, request: &HeartbeatRequest) -> Result<ErrorCode, Refusal> {
        let member_id = &request.member_id;
        self.classic_protocol(Caller {
            member_id,
            instance_id: request.group_instance_id.as_ref(),
            epoch: request.generation_id,
        })?;
        self.update_targets();
        let current = self.group.current(member_id);
        if current.state == MemberState::Unrevoked
            || self.group.next(member_id, &current, None).is_some()
        {
            self.keep_alive(member_id, Rebalance::Continues);
            sometimes!(Uncommon: "a classic member of a consumer group must join again");
            return Ok(ErrorCode::REBALANCE_IN_PROGRESS);
        }
        self.keep_alive(member_id, Rebalance::Unchanged);
        Ok(ErrorCode::NONE)
    }

    /// Checks a classic member and its generation, and returns the name of its protocol.
    fn classic_protocol(&self, caller: Caller<'_>) -> Result<Str, Refusal> {
        match protocols(&*self.identify(caller)?).first() {
            None => refuse(ErrorCode::UNKNOWN_MEMBER_ID, ""),
            Some(_) if self.group.current(caller.member_id).epoch != caller.epoch => {
                sometimes!(Rare: "a classic member of a consumer group is behind");
                refuse(ErrorCode::ILLEGAL_GENERATION, "")
            }
            Some(protocol) => Ok(protocol.name.clone()),
        }
    }

    /// In the version of the member's subscription.
    pub(super) fn classic_assignment(&self, member_id: &Str) -> Bytes {
        let current = self.group.current(member_id);
        let topics = runs(current.assigned.keys().copied()).filter_map(|(topic_id, partitions)| {
            let topic = self.core.image.topic_by_id(topic_id)?.name.clone();
            Some(TopicPartition { topic, partitions })
        });
        let assignment = ConsumerProtocolAssignment {
            assigned_partitions: topics.collect(),
            user_data: None,
        };
        let subscription = self
            .group
            .members
            .get(member_id)
            .and_then(|it| protocols(it).first());
        let version = subscription.and_then(|it| Reader::new(it.metadata.clone()).i16().ok());
        let version = version
            .unwrap_or(0)
            .clamp(0, ConsumerProtocolAssignment::VERSIONS.1);
        encode_value(&assignment, version).expect("topic names are short")
    }
}

impl Group<Consumer> {
    /// The first protocol of `member` that all classic members support.
    pub(super) fn common_protocol<'a>(&self, member: &'a Member) -> Option<&'a Str> {
        let mut common: Vec<&Str> = protocols(member).iter().map(|it| &it.name).collect();
        for other in self
            .members
            .values()
            .map(|it| protocols(it))
            .filter(|it| !it.is_empty())
        {
            let names: std::collections::BTreeSet<&Str> = other.iter().map(|it| &it.name).collect();
            common.retain(|name| names.contains(name));
        }
        common.first().copied()
    }
}

pub(super) fn protocols(member: &Member) -> &[ClassicProtocol] {
    member
        .classic_member_metadata
        .as_ref()
        .map_or(&[], |it| &it.supported_protocols)
}

/// A classic member as a member of a consumer group, and the partitions that it claims. `None` if
/// its metadata are not those of a consumer.
pub(super) fn convert(image: &Image, classic: &ClassicMember) -> Option<(Member, Units<Consumer>)> {
    let subscription: ConsumerProtocolSubscription =
        embedded(&classic.protocols.first()?.metadata)?;
    let protocols = classic.protocols.iter().map(|it| ClassicProtocol {
        name: it.name.clone(),
        metadata: it.metadata.clone(),
    });
    let member = Member {
        instance_id: classic.group_instance_id.clone(),
        rack_id: subscription.rack_id.filter(|rack| !rack.is_empty()),
        client_id: classic.client_id.clone(),
        client_host: classic.client_host.clone(),
        subscribed_topic_names: topic_names(&subscription.topics),
        subscribed_topic_regex: Some(Str::new()),
        rebalance_timeout_ms: classic.rebalance_timeout_ms,
        server_assignor: None,
        classic_member_metadata: Some(ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: protocols.collect(),
        }),
        ottla_hidden_topics: Vec::new(),
    };
    let owned = subscription.owned_partitions.iter();
    Some((
        member,
        by_id(image, owned.map(|it| (&it.topic, &it.partitions))),
    ))
}

/// Leaves out unknown topics.
pub(super) fn by_id<'a>(
    image: &Image,
    topics: impl Iterator<Item = (&'a Str, &'a Vec<i32>)>,
) -> Units<Consumer> {
    let known = topics.filter_map(|(name, partitions)| Some((image.topic(name)?.id, partitions)));
    known
        .flat_map(|(id, partitions)| partitions.iter().map(move |index| (id, *index)))
        .collect()
}
