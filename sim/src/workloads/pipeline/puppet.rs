//! A member of either group protocol that moves only when the puppeteer says so. As a classic member
//! it is cooperative.

use std::collections::BTreeSet;

use client::{Connection, Error, Result};
use env::entropy::ChaCha8Rng;
use env::{Clock, Env};
use futures_util::future::{BoxFuture, FutureExt, TryFutureExt};
use protocol::consumer_group_heartbeat_request::TopicPartitions;
use protocol::join_group_request::JoinGroupRequestProtocol;
use protocol::join_group_response::JoinGroupResponseMember;
use protocol::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::record::{decode_value, encode_value};
use protocol::sync_group_request::SyncGroupRequestAssignment;
use protocol::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ConsumerProtocolAssignment,
    ConsumerProtocolSubscription, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    OffsetFetchRequest, Request, Str, SyncGroupRequest, SyncGroupResponse,
    consumer_protocol_assignment, consumer_protocol_subscription,
};
use types::{ErrorCode, Uuid};
use world::SimEnv;
use world::seed::Draw;

use super::{Actor, INPUT};

/// Longer than a run, so that the coordinator removes no puppet.
const TIMEOUT_MS: i32 = 60_000;
const PATIENCE_MS: i64 = 2_000;

/// What stays when a puppet restarts.
#[derive(Clone)]
pub(super) struct Seat {
    pub group: Str,
    pub topic_id: Uuid,
    pub instance_id: Option<Str>,
    pub connection: Connection<SimEnv>,
}

pub(super) struct Puppet {
    pub seat: Seat,
    pub is_classic: bool,
    pub is_subscribed: bool,
    pub id: Str,
    /// The member epoch or generation. It is 0 before the puppet joins.
    pub epoch: i32,
    pub assigned: BTreeSet<i32>,
    /// The assigned partitions, and those that it has not revoked yet.
    pub owned: BTreeSet<i32>,
    pub waiting: Option<BoxFuture<'static, Result<Answer>>>,
    /// Set between JoinGroup and SyncGroup. Only the leader has any.
    assignments: Option<Vec<SyncGroupRequestAssignment>>,
    has_lost_an_answer: bool,
    /// Whether its heartbeats leave out what the last one has said, as those of real clients do.
    is_terse: bool,
    /// The subscription and the partitions in its last heartbeat, unless the next one must be whole.
    told: Option<(bool, BTreeSet<i32>)>,
}

#[derive(Debug)]
pub(super) enum Answer {
    Heartbeat(ConsumerGroupHeartbeatResponse),
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
}

impl Puppet {
    pub fn new(actor: &mut Actor<'_>, seat: Seat, is_classic: bool) -> Puppet {
        Puppet {
            seat,
            is_classic,
            is_subscribed: true,
            id: if is_classic {
                Str::new()
            } else {
                format!("puppet-{}", actor.new_value()).into()
            },
            epoch: 0,
            assigned: BTreeSet::new(),
            owned: BTreeSet::new(),
            waiting: None,
            assignments: None,
            has_lost_an_answer: false,
            is_terse: actor.dice.chance(700_000),
            told: None,
        }
    }

    /// Whether it owes neither a revocation nor a SyncGroup.
    pub fn is_calm(&self) -> bool {
        self.owned == self.assigned && self.assignments.is_none()
    }

    /// Sends the next request of its protocol.
    pub fn send(&mut self, actor: &mut Actor<'_>) {
        self.waiting = Some(if !self.is_classic {
            let request = self.heartbeat(self.epoch);
            self.told = (self.is_terse).then(|| (self.is_subscribed, self.owned.clone()));
            self.ask(actor, &request, 1)
                .map_ok(Answer::Heartbeat)
                .boxed()
        } else if let Some(assignments) = self.assignments.take() {
            let request = SyncGroupRequest {
                group_id: self.seat.group.clone(),
                generation_id: self.epoch,
                member_id: self.id.clone(),
                group_instance_id: self.seat.instance_id.clone(),
                assignments,
                ..Default::default()
            };
            self.ask(actor, &request, 4).map_ok(Answer::Sync).boxed()
        } else {
            let version = 5 + actor.dice.below(5) as i16;
            self.ask(actor, &self.join(), version)
                .map_ok(Answer::Join)
                .boxed()
        });
    }

    /// Ends its process. A static member keeps its place in the group.
    pub async fn stop(&mut self, actor: &Actor<'_>) -> Result<()> {
        let is_static = self.seat.instance_id.is_some();
        let code = if !self.is_classic {
            let request = self.heartbeat(if is_static { -2 } else { -1 });
            self.ask(actor, &request, 1).await?.error_code
        } else if is_static {
            return Ok(());
        } else {
            let request = LeaveGroupRequest {
                group_id: self.seat.group.clone(),
                member_id: self.id.clone(),
                ..Default::default()
            };
            self.ask(actor, &request, 2).await?.error_code
        };
        // It may never have joined.
        let refusals = [ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::FENCED_INSTANCE_ID];
        super::wire::is_accepted(Error::check(code, None), &refusals).map(drop)
    }

    /// Whether its classic group waits for it to join.
    pub async fn is_awaited(&mut self, actor: &Actor<'_>) -> Result<bool> {
        let request = protocol::HeartbeatRequest {
            group_id: self.seat.group.clone(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            group_instance_id: None,
        };
        let code = ErrorCode(self.ask(actor, &request, 3).await?.error_code);
        Ok(code == ErrorCode::REBALANCE_IN_PROGRESS)
    }

    /// A member names itself when it asks for its offsets. Its epoch must be good until its next heartbeat.
    pub async fn fetch_offsets(&mut self, actor: &Actor<'_>) -> Result<()> {
        if self.is_classic || self.epoch <= 0 || self.has_lost_an_answer {
            return Ok(());
        }
        let request = OffsetFetchRequest {
            groups: vec![OffsetFetchRequestGroup {
                group_id: self.seat.group.clone(),
                member_id: Some(self.id.clone()),
                member_epoch: self.epoch,
                topics: None,
            }],
            ..Default::default()
        };
        let code = self.ask(actor, &request, 9).await?.groups[0].error_code;
        actor.judge(
            "G16",
            ErrorCode(code) != ErrorCode::STALE_MEMBER_EPOCH,
            || format!("{} gets no offsets with its epoch {}", self.id, self.epoch),
        );
        Error::check(code, None)
    }

    pub fn receive(&mut self, actor: &mut Actor<'_>, answer: Answer) -> Result<()> {
        tracing::debug!(id = &*self.id, epoch = self.epoch, owned = ?self.owned, ?answer, "puppet");
        let code = ErrorCode(match &answer {
            Answer::Heartbeat(it) => it.error_code,
            Answer::Join(it) => it.error_code,
            Answer::Sync(it) => it.error_code,
        });
        let is_unjust = matches!(
            code,
            ErrorCode::INCONSISTENT_GROUP_PROTOCOL | ErrorCode::UNRELEASED_INSTANCE_ID
        ) || (code == ErrorCode::FENCED_MEMBER_EPOCH && self.epoch == 0);
        actor.judge("G16", !is_unjust, || {
            format!("{} cannot join: {answer:?}", self.id)
        });
        match (code, answer) {
            (ErrorCode::NONE, Answer::Heartbeat(_)) if actor.dice.chance(100_000) => {
                (self.has_lost_an_answer, self.told) = (true, None);
            }
            (ErrorCode::NONE, Answer::Heartbeat(it)) => self.reconcile(actor, it),
            (ErrorCode::NONE, Answer::Join(it)) => self.joined(actor, it),
            (ErrorCode::NONE, Answer::Sync(it)) => {
                let share = decode_value::<ConsumerProtocolAssignment>(it.assignment);
                actor.judge("G2", share.is_ok(), || {
                    format!("{} did not get the leader's assignment", self.id)
                });
                let topics = share.unwrap_or_default().assigned_partitions;
                self.assigned = topics.into_iter().flat_map(|it| it.partitions).collect();
            }
            (ErrorCode::MEMBER_ID_REQUIRED, Answer::Join(it)) => self.id = it.member_id,
            (ErrorCode::REBALANCE_IN_PROGRESS, _) => self.told = None,
            (ErrorCode::FENCED_MEMBER_EPOCH | ErrorCode::ILLEGAL_GENERATION, _) => self.give_up(),
            (ErrorCode::GROUP_MAX_SIZE_REACHED | ErrorCode::UNKNOWN_MEMBER_ID, _)
                if self.is_classic =>
            {
                self.give_up();
                self.id = Str::new();
            }
            _ => return Err(Error::server(code)),
        }
        self.owned.extend(&self.assigned);
        Ok(())
    }

    fn reconcile(&mut self, actor: &Actor<'_>, answer: ConsumerGroupHeartbeatResponse) {
        if let Some(assignment) = answer.assignment {
            // Its partitions confirm the assignment, even if they stay the same.
            self.told = None;
            let topics = assignment.topic_partitions.into_iter();
            self.assigned = topics.flat_map(|it| it.partitions).collect();
        }
        let may_advance =
            std::mem::take(&mut self.has_lost_an_answer) || self.owned.is_subset(&self.assigned);
        actor.judge(
            "G11",
            may_advance || answer.member_epoch == self.epoch,
            || {
                format!(
                    "{} got epoch {} before it had revoked its partitions",
                    self.id, answer.member_epoch
                )
            },
        );
        self.epoch = answer.member_epoch;
    }

    fn joined(&mut self, actor: &mut Actor<'_>, answer: JoinGroupResponse) {
        // Static members stay even if they do not join in time.
        let size = answer
            .members
            .iter()
            .filter(|it| it.group_instance_id.is_none())
            .count();
        let size_max = actor.client.scenario.cluster.number("group.max.size");
        actor.judge("G16", size_max.is_none_or(|max| size <= max), || {
            format!("{} has {size} members", self.seat.group)
        });
        if answer.generation_id > self.epoch + 1 {
            self.give_up();
        }
        (self.id, self.epoch) = (answer.member_id, answer.generation_id);
        self.assignments = Some(assign(
            &answer.members,
            actor.spec.partitions,
            &mut actor.dice,
        ));
    }

    pub fn give_up(&mut self) {
        (self.epoch, self.owned, self.assigned, self.told) = Default::default();
    }

    fn topics(&self) -> Vec<Str> {
        vec![if self.is_subscribed { INPUT } else { "nothing" }.into()]
    }

    fn heartbeat(&self, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        let owned = self.owned.iter().map(|it| TopicPartitions {
            topic_id: self.seat.topic_id,
            partitions: vec![*it],
        });
        let told = self.told.as_ref().filter(|_| member_epoch != 0);
        let has_new_topics = told.is_none_or(|it| it.0 != self.is_subscribed);
        let has_new_partitions = told.is_none_or(|it| it.1 != self.owned);
        ConsumerGroupHeartbeatRequest {
            group_id: self.seat.group.clone(),
            member_id: self.id.clone(),
            member_epoch,
            instance_id: self.seat.instance_id.clone(),
            rebalance_timeout_ms: told.map_or(TIMEOUT_MS, |_| -1),
            subscribed_topic_names: has_new_topics.then(|| self.topics()),
            subscribed_topic_regex: (self.is_terse && told.is_none()).then(Str::new),
            topic_partitions: has_new_partitions.then(|| owned.collect()),
            ..Default::default()
        }
    }

    fn join(&self) -> JoinGroupRequest {
        let subscription = ConsumerProtocolSubscription {
            topics: self.topics(),
            owned_partitions: vec![consumer_protocol_subscription::TopicPartition {
                topic: INPUT.into(),
                partitions: self.owned.iter().copied().collect(),
            }],
            ..Default::default()
        };
        JoinGroupRequest {
            group_id: self.seat.group.clone(),
            session_timeout_ms: TIMEOUT_MS,
            rebalance_timeout_ms: TIMEOUT_MS,
            member_id: self.id.clone(),
            group_instance_id: self.seat.instance_id.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "puppets".into(),
                metadata: encode_value(&subscription, 1).expect("it is small"),
            }],
            reason: None,
        }
    }

    fn ask<R: Request + Send + 'static>(
        &self,
        actor: &Actor<'_>,
        request: &R,
        version: i16,
    ) -> BoxFuture<'static, Result<R::Response>> {
        let deadline = actor.client.env.clock().mono().after_ms(PATIENCE_MS);
        let sent = self.seat.connection.send(request, version);
        async move { sent?.answer(deadline).await }.boxed()
    }
}

/// Gives each partition to a random member, unless another one still owns it.
fn assign(
    members: &[JoinGroupResponseMember],
    partitions: i32,
    dice: &mut ChaCha8Rng,
) -> Vec<SyncGroupRequestAssignment> {
    let owns = |member: &JoinGroupResponseMember, partition: i32| {
        let it: ConsumerProtocolSubscription =
            decode_value(member.metadata.clone()).expect("a puppet wrote it");
        it.owned_partitions[0].partitions.contains(&partition)
    };
    let mut shares = vec![Vec::new(); members.len()];
    for partition in (0..partitions).take_while(|_| !members.is_empty()) {
        let chosen = dice.index(members.len());
        if (0..members.len()).all(|at| at == chosen || !owns(&members[at], partition)) {
            shares[chosen].push(partition);
        }
    }
    let encoded = members.iter().zip(shares).map(|(member, partitions)| {
        let assigned_partitions = vec![consumer_protocol_assignment::TopicPartition {
            topic: INPUT.into(),
            partitions,
        }];
        let share = ConsumerProtocolAssignment {
            assigned_partitions,
            user_data: None,
        };
        SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: encode_value(&share, 0).expect("it is small"),
        }
    });
    encoded.collect()
}
