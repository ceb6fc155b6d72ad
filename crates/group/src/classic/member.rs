//! One member of a classic group.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::Str;
use protocol::join_group_request::JoinGroupRequestProtocol;
use state_machine::ReplyTo;
use types::Mono;

use crate::record::MemberMetadata;
use crate::requests::{JoinGroup, SyncGroup};

/// A JoinGroup request that waits for the next generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ParkedJoin {
    pub to: ReplyTo<JoinGroup>,
    pub version: i16,
}

/// A protocol of a member, with its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberProtocol {
    pub name: Str,
    pub metadata: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClassicMember {
    pub member_id: Str,
    pub group_instance_id: Option<Str>,
    pub client_id: Str,
    pub client_host: Str,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// In the order of preference. Each name appears once.
    pub protocols: Vec<MemberProtocol>,
    pub assignment: Bytes,
    pub awaiting_join: Option<ParkedJoin>,
    pub awaiting_sync: Option<ReplyTo<SyncGroup>>,
    /// Whether the member waits for its first generation. Until then it cannot send heartbeats.
    pub is_new: bool,
    /// Whether the current generation was formed without this static member, and it has not joined since.
    pub is_absent: bool,
    /// The time of its session timer.
    pub session_deadline: Option<Mono>,
}

impl ClassicMember {
    /// Restores a member from the log, which contains only the protocol of the generation.
    pub fn from_log(member: &MemberMetadata, protocol: &Str) -> ClassicMember {
        ClassicMember {
            member_id: member.member_id.clone(),
            group_instance_id: member.group_instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: rebalance_timeout_ms(
                member.rebalance_timeout_ms,
                member.session_timeout_ms,
            ),
            session_timeout_ms: member.session_timeout_ms,
            protocols: vec![MemberProtocol {
                name: protocol.clone(),
                metadata: member.subscription.clone(),
            }],
            assignment: member.assignment.clone(),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
            is_absent: member.is_absent,
            session_deadline: None,
        }
    }

    pub fn to_log(&self, protocol: &str) -> MemberMetadata {
        MemberMetadata {
            member_id: self.member_id.clone(),
            group_instance_id: self.group_instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            subscription: self.metadata(protocol).clone(),
            assignment: self.assignment.clone(),
            is_absent: self.is_absent,
        }
    }

    /// The member's metadata for the protocol of the group.
    pub fn metadata(&self, protocol: &str) -> &Bytes {
        self.protocols
            .iter()
            .find(|candidate| candidate.name == *protocol)
            .map(|candidate| &candidate.metadata)
            .expect("a group chooses a protocol that every member supports")
    }

    /// Whether a JoinGroup request changes nothing.
    pub fn matches(&self, protocols: &[MemberProtocol]) -> bool {
        self.protocols == protocols
    }

    /// A member with a waiting request sends no heartbeats. A new member can wait only for a
    /// limited time.
    pub fn has_satisfied_heartbeat(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }
}

/// The protocols of a JoinGroup request. Removes duplicates, and copies the data.
pub(crate) fn member_protocols(protocols: &[JoinGroupRequestProtocol]) -> Vec<MemberProtocol> {
    let mut names: BTreeSet<&Str> = BTreeSet::new();
    protocols
        .iter()
        .filter(|protocol| names.insert(&protocol.name))
        .map(|protocol| MemberProtocol {
            name: protocol.name.detached(),
            metadata: Bytes::copy_from_slice(&protocol.metadata),
        })
        .collect()
}

/// How long a rebalance waits for a member. Version 0 of JoinGroup has no such field, and some
/// clients send -1. Then use the session timeout. Otherwise the group would rebalance for ever
/// (KAFKA-8653).
pub(crate) fn rebalance_timeout_ms(rebalance_timeout_ms: i32, session_timeout_ms: i32) -> i32 {
    if rebalance_timeout_ms < 0 {
        session_timeout_ms
    } else {
        rebalance_timeout_ms
    }
}
