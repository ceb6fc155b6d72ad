//! A consumer that follows its protocol, at any speed.

use bytes::Bytes;
use client::group::assignor::{self, Assignor};
use group::{
    ConsumerGroupHeartbeat, Heartbeat, JoinGroup, LeaveGroup, Request, Response, SyncGroup,
};
use protocol::consumer_group_heartbeat_request::TopicPartitions;
use protocol::consumer_protocol_assignment::TopicPartition;
use protocol::join_group_request::JoinGroupRequestProtocol;
use protocol::record::{decode_value, encode_value};
use protocol::sync_group_request::SyncGroupRequestAssignment;
use protocol::{
    ConsumerGroupHeartbeatRequest, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, Str, SyncGroupRequest,
    consumer_protocol_subscription,
};
use types::ErrorCode;

use super::coordinator::{GROUP, PARTITIONS, SESSION_MS, TOPIC, TOPIC_ID};

pub(super) const REBALANCE_MS: i32 = 4_000;

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) enum Kind {
    /// It gives up all partitions before it joins.
    Classic,
    /// A classic member that keeps its partitions while it joins, and runs our client's assignor.
    Cooperative,
    Consumer,
    /// This kind and the next have the same instance id in all members.
    StaticClassic,
    StaticConsumer,
    /// A cooperative member with an instance id of its own. It reports no partitions that it has lost.
    StaticCooperative,
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) enum Phase {
    Stopped,
    Joining,
    /// With the members of the generation and their subscriptions, for its leader.
    Syncing(Vec<(Str, Bytes)>),
    Running,
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct Member {
    kind: Kind,
    pub phase: Phase,
    pub id: Str,
    instance_id: Option<Str>,
    pub epoch: i32,
    /// The last assignment. The application follows it later.
    pub assigned: Vec<i32>,
    pub owned: Vec<i32>,
    /// The last assignment of a cooperative member, and its generation. It reports them even after
    /// it has lost the partitions, as Java's client did (KAFKA-12984).
    reported: (Vec<i32>, i32),
    pub waits: bool,
    /// An answer got lost, so the next heartbeat has all fields.
    pub is_unsure: bool,
}

impl Member {
    pub fn new(kind: Kind, index: usize) -> Member {
        let id = if kind.is_classic() {
            Str::new()
        } else {
            index.to_string().into()
        };
        Member {
            kind,
            phase: Phase::Stopped,
            id,
            instance_id: match kind {
                Kind::StaticClassic | Kind::StaticConsumer => Some(Str::from_static("i")),
                Kind::StaticCooperative => Some(format!("i{index}").into()),
                Kind::Classic | Kind::Cooperative | Kind::Consumer => None,
            },
            epoch: 0,
            assigned: Vec::new(),
            owned: Vec::new(),
            reported: (Vec::new(), -1),
            waits: false,
            is_unsure: false,
        }
    }

    pub fn can_send(&self) -> bool {
        !self.waits && self.phase != Phase::Stopped
    }

    pub fn request(&mut self, index: usize) -> Request {
        if self.phase == Phase::Joining {
            match self.kind {
                Kind::Cooperative | Kind::StaticCooperative => {
                    self.owned.clone_from(&self.assigned)
                }
                _ => self.give_up(),
            }
        }
        let (group_id, member_id, group_instance_id) =
            (GROUP.clone(), self.id.clone(), self.instance_id.clone());
        let generation_id = self.epoch;
        match &self.phase {
            Phase::Joining if !self.kind.is_classic() => self.heartbeat(0),
            _ if !self.kind.is_classic() => self.heartbeat(self.epoch),
            Phase::Joining => {
                let subscription = ConsumerProtocolSubscription {
                    topics: vec![TOPIC.clone()],
                    owned_partitions: vec![consumer_protocol_subscription::TopicPartition {
                        topic: TOPIC.clone(),
                        partitions: self.reported.0.clone(),
                    }],
                    generation_id: self.reported.1,
                    ..Default::default()
                };
                let metadata = encode_value(&subscription, 2).expect("it is small");
                let request = JoinGroupRequest {
                    group_id,
                    member_id,
                    group_instance_id,
                    session_timeout_ms: SESSION_MS,
                    rebalance_timeout_ms: REBALANCE_MS,
                    protocol_type: Str::from_static("consumer"),
                    protocols: vec![JoinGroupRequestProtocol {
                        name: Str::from_static("range"),
                        metadata,
                    }],
                    reason: None,
                };
                JoinGroup {
                    version: 9,
                    client_id: index.to_string().into(),
                    client_host: Str::new(),
                    request,
                }
                .into()
            }
            Phase::Syncing(members) => {
                let assignments = match self.kind {
                    Kind::Cooperative | Kind::StaticCooperative => assign_cooperatively(members),
                    _ => assign(members),
                };
                let request = SyncGroupRequest {
                    group_id,
                    member_id,
                    group_instance_id,
                    generation_id,
                    assignments,
                    ..Default::default()
                };
                SyncGroup {
                    version: 4,
                    request,
                }
                .into()
            }
            _ => Heartbeat {
                request: HeartbeatRequest {
                    group_id,
                    generation_id,
                    member_id,
                    group_instance_id,
                },
            }
            .into(),
        }
    }

    pub fn leave(&mut self) -> Request {
        self.give_up();
        self.phase = Phase::Stopped;
        match self.kind {
            Kind::Consumer => self.heartbeat(-1),
            Kind::StaticConsumer => self.heartbeat(-2),
            Kind::Classic | Kind::Cooperative | Kind::StaticClassic | Kind::StaticCooperative => {
                self.removal()
            }
        }
    }

    pub fn removal(&self) -> Request {
        let request = LeaveGroupRequest {
            group_id: GROUP.clone(),
            member_id: self.id.clone(),
            ..Default::default()
        };
        LeaveGroup {
            version: 2,
            request,
        }
        .into()
    }

    pub fn receive(&mut self, response: Response) {
        let code = match &response {
            Response::ConsumerGroupHeartbeat(it) => it.error_code,
            Response::JoinGroup(it) => it.error_code,
            Response::SyncGroup(it) => it.error_code,
            Response::Heartbeat(it) => it.error_code,
            other => unreachable!("{other:?}"),
        };
        (self.waits, self.is_unsure) = (false, false);
        match (ErrorCode(code), response) {
            (ErrorCode::NONE, Response::ConsumerGroupHeartbeat(it)) => {
                (self.phase, self.epoch) = (Phase::Running, it.member_epoch);
                if let Some(assignment) = it.assignment {
                    self.assigned = assignment
                        .topic_partitions
                        .into_iter()
                        .flat_map(|it| it.partitions)
                        .collect();
                }
            }
            (ErrorCode::NONE, Response::JoinGroup(it)) => {
                (self.id, self.epoch) = (it.member_id, it.generation_id);
                self.phase = Phase::Syncing(
                    it.members
                        .into_iter()
                        .map(|it| (it.member_id, it.metadata))
                        .collect(),
                );
            }
            (ErrorCode::NONE, Response::SyncGroup(it)) => {
                let assignment: ConsumerProtocolAssignment =
                    decode_value(it.assignment).unwrap_or_default();
                self.assigned = assignment
                    .assigned_partitions
                    .into_iter()
                    .flat_map(|it| it.partitions)
                    .collect();
                self.synced();
            }
            (ErrorCode::NONE, _) => {}
            (ErrorCode::MEMBER_ID_REQUIRED, Response::JoinGroup(it)) => self.id = it.member_id,
            (ErrorCode::REBALANCE_IN_PROGRESS, _) => self.phase = Phase::Joining,
            (error, _) => self.fail(error),
        }
    }

    fn synced(&mut self) {
        let must_revoke = self.reported.0.iter().any(|it| !self.assigned.contains(it));
        self.phase = if must_revoke {
            Phase::Joining
        } else {
            Phase::Running
        };
        self.owned = (0..PARTITIONS)
            .filter(|it| self.owned.contains(it) || self.assigned.contains(it))
            .collect();
        if matches!(self.kind, Kind::Cooperative | Kind::StaticCooperative) {
            self.reported = (self.assigned.clone(), self.epoch);
        }
    }

    fn fail(&mut self, error: ErrorCode) {
        assert!(
            self.epoch > 0 || error != ErrorCode::FENCED_MEMBER_EPOCH,
            "a join is fenced"
        );
        self.give_up();
        if self.kind == Kind::StaticCooperative {
            self.reported = (Vec::new(), -1);
        }
        if error == ErrorCode::UNKNOWN_MEMBER_ID && self.kind.is_classic() {
            self.id = Str::new();
        }
        self.phase = match error {
            ErrorCode::FENCED_INSTANCE_ID | ErrorCode::UNRELEASED_INSTANCE_ID => Phase::Stopped,
            ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::ILLEGAL_GENERATION
            | ErrorCode::FENCED_MEMBER_EPOCH => Phase::Joining,
            fatal => panic!("a correct member gets {fatal:?}"),
        };
    }

    fn give_up(&mut self) {
        (self.epoch, self.owned, self.assigned) = (0, Vec::new(), Vec::new());
    }

    fn heartbeat(&self, member_epoch: i32) -> Request {
        let is_full = member_epoch == 0 || self.is_unsure;
        let owned = self.owned.iter().map(|it| TopicPartitions {
            topic_id: TOPIC_ID,
            partitions: vec![*it],
        });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.clone(),
            member_id: self.id.clone(),
            member_epoch,
            instance_id: self.instance_id.clone(),
            rebalance_timeout_ms: if is_full { REBALANCE_MS } else { -1 },
            subscribed_topic_names: is_full.then(|| vec![TOPIC.clone()]),
            topic_partitions: Some(owned.collect()),
            ..Default::default()
        };
        ConsumerGroupHeartbeat {
            version: 1,
            request,
            ..Default::default()
        }
        .into()
    }
}

impl Kind {
    fn is_classic(self) -> bool {
        matches!(
            self,
            Kind::Classic | Kind::Cooperative | Kind::StaticClassic | Kind::StaticCooperative
        )
    }
}

/// The last members get the partitions, so that each join moves one.
fn assign(members: &[(Str, Bytes)]) -> Vec<SyncGroupRequestAssignment> {
    let turns = members.iter().rev().zip(0..);
    turns
        .map(|((id, _), first)| share(id, (first..PARTITIONS).step_by(members.len())))
        .collect()
}

fn assign_cooperatively(members: &[(Str, Bytes)]) -> Vec<SyncGroupRequestAssignment> {
    let member = |(id, metadata): &(Str, Bytes)| {
        let it: ConsumerProtocolSubscription =
            decode_value(metadata.clone()).expect("a member wrote it");
        let owned = it.owned_partitions[0].partitions.iter();
        assignor::Member {
            id: id.clone(),
            instance_id: None,
            topics: [TOPIC.clone()].into(),
            owned: owned
                .map(|it| client::TopicPartition::new(TOPIC.clone(), *it))
                .collect(),
            generation: it.generation_id,
        }
    };
    let members: Vec<_> = members.iter().map(member).collect();
    let shares =
        Assignor::CooperativeSticky.assign(&members, &[(TOPIC.clone(), PARTITIONS)].into());
    shares
        .iter()
        .map(|(id, places)| share(id, places.iter().map(|it| it.partition)))
        .collect()
}

fn share(member_id: &Str, partitions: impl Iterator<Item = i32>) -> SyncGroupRequestAssignment {
    let assigned_partitions = vec![TopicPartition {
        topic: TOPIC.clone(),
        partitions: partitions.collect(),
    }];
    let share = ConsumerProtocolAssignment {
        assigned_partitions,
        user_data: None,
    };
    SyncGroupRequestAssignment {
        member_id: member_id.clone(),
        assignment: encode_value(&share, 0).expect("it is small"),
    }
}
