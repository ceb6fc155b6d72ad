//! The classic protocol: all members join each generation, and its leader assigns partitions.
//!
//! ```text
//! Out --JoinGroup--> Joining --answered--> Syncing --SyncGroup answered--> Stable
//!  ^                    |                     |                              |
//!  +---- refused, lost, or the group rebalances: heartbeat says so ----------+
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use env::{Clock, Either, Env, race};
use protocol::join_group_request::JoinGroupRequestProtocol;
use protocol::sync_group_request::SyncGroupRequestAssignment;
use protocol::{
    JoinGroupRequest, JoinGroupResponse, MetadataResponse, Str, SyncGroupRequest, SyncGroupResponse,
};
use types::{ErrorCode, Mono};

use super::assignor::Member;
use super::heartbeat::{self, Beat, Heartbeat};
use super::protocol_data::{
    PROTOCOL_TYPE, decode_assignment, decode_member, encode_assignment, encode_subscription,
};
use super::steps::Coordinator;
use super::{Assignor, GroupConsumer, GroupMetadata, Phase, Polled};
use crate::any_env::AnyEnv;
use crate::cluster::{CoordinatorKind, Lane, Repeat, Topics};
use crate::errands::{Errand, Errands};
use crate::metadata::Metadata;
use crate::{Connection, Error, Result, TopicPartition};

/// How long a member that leaves waits for its member id.
const MEMBER_ID_WAIT_MS: i64 = 1_000;

pub(super) struct Classic {
    pub generation: i32,
    /// The generation in which the current partitions were assigned.
    pub owned_generation: i32,
    pub heartbeat: Option<Heartbeat>,
    pub rejoin: bool,
    /// The topics in the last JoinGroup. The application can subscribe to others while that waits.
    offered: Vec<Str>,
    /// Reported as owned when joining, but given up since. The group may assign them to this member
    /// again.
    claimed: BTreeSet<TopicPartition>,
    /// If this member is the leader: the topics of all members and their numbers of partitions.
    led: Option<BTreeMap<Str, i32>>,
    next_topics_check: Mono,
}

impl Default for Classic {
    fn default() -> Self {
        Classic {
            generation: -1,
            owned_generation: -1,
            heartbeat: None,
            rejoin: false,
            offered: Vec::new(),
            claimed: BTreeSet::new(),
            led: None,
            next_topics_check: Mono(0),
        }
    }
}

fn set_of(partitions: Vec<TopicPartition>) -> BTreeSet<TopicPartition> {
    partitions.into_iter().collect()
}

/// Only wanted partitions start, and all that the member does not own yet.
fn start_wanted(
    starting: &mut BTreeSet<TopicPartition>,
    owned: &BTreeSet<TopicPartition>,
    wanted: &BTreeSet<TopicPartition>,
) {
    starting.retain(|at| wanted.contains(at));
    starting.extend(wanted.difference(owned).cloned());
}

/// The topics that any member reads, in order and each once.
fn subscribed_topics(members: &[Member]) -> Vec<Str> {
    let topics = BTreeSet::from_iter(members.iter().flat_map(|it| &it.topics));
    topics.into_iter().cloned().collect()
}

fn count_partitions(metadata: &Metadata, topics: &[Str]) -> BTreeMap<Str, i32> {
    let count = |name: &Str| {
        let count = metadata.topic(name).map_or(0, |t| t.partitions.len());
        (name.clone(), i32::try_from(count).unwrap_or(i32::MAX))
    };
    topics.iter().map(count).collect()
}

impl<E: Env> GroupConsumer<E> {
    fn cooperative(&self) -> bool {
        self.options.assignors.iter().all(|a| a.is_cooperative())
    }

    fn owned(&self) -> Vec<TopicPartition> {
        let mut owned: Vec<TopicPartition> = self.consumer.assignment().cloned().collect();
        owned.extend(self.starting.iter().cloned());
        owned
    }

    pub(super) fn on_heartbeat(&mut self, error: Error) -> Result<()> {
        match error.code() {
            Some(ErrorCode::REBALANCE_IN_PROGRESS) => {
                self.classic.rejoin = true;
                Ok(())
            }
            Some(ErrorCode::ILLEGAL_GENERATION) => {
                self.lose();
                Ok(())
            }
            Some(ErrorCode::UNKNOWN_MEMBER_ID) => {
                tracing::info!(group = self.options.group_id.as_str(), %error, "the coordinator removed the member");
                self.lose();
                self.member_id = Str::new();
                Ok(())
            }
            Some(ErrorCode::FENCED_INSTANCE_ID) => Err(self.fence(error)),
            _ => {
                // After a temporary error, the task looks for the coordinator itself.
                self.classic.heartbeat.take_if(|_| !error.is_retriable());
                self.retry_later(error)
            }
        }
    }

    /// Prepares a rejoin. An eager member first gives up all partitions.
    pub(super) fn leave_generation(&mut self) {
        if !self.cooperative() {
            // Reading has not started, so there is nothing to revoke.
            self.starting.clear();
            let owned = self.owned();
            if !owned.is_empty() {
                // Stay `Stable` and send heartbeats, so that the application can commit first.
                self.events.push_back(Polled::Revoked(owned));
                return;
            }
        }
        self.classic.rejoin = false;
        self.phase = Phase::Out;
    }

    /// The subscription that is sent when joining: topics and owned partitions.
    fn subscription_data(&self) -> Result<Bytes> {
        // Use the generation of the assignment, not a newer one without an assignment.
        let generation = self.classic.owned_generation;
        encode_subscription(&self.interest.topics, &self.owned(), generation)
    }

    pub(super) fn join_classic(&mut self, connection: &Connection<AnyEnv>) -> Result<()> {
        if self
            .interest
            .pattern
            .as_ref()
            .is_some_and(|pattern| !pattern.is_empty())
        {
            let text = "a pattern needs the consumer protocol (Kafka 4.0); name the topics instead";
            return Err(Error::Invalid(text.to_owned()));
        }
        let group = self.options.group_id.clone();
        let metadata = self.subscription_data()?;
        self.classic.offered = self.interest.topics.clone();
        tracing::debug!(group = group.as_str(), member = self.member_id.as_str(), owned = ?self.owned(),
            generation = self.classic.owned_generation, "joins");
        let version_min = if self.options.instance_id.is_some() {
            5
        } else {
            0
        };
        let version = connection.version::<JoinGroupRequest>(version_min, i16::MAX)?;
        let ms = |d: Duration| i32::try_from(d.as_millis()).unwrap_or(i32::MAX);
        let request = JoinGroupRequest {
            group_id: group,
            session_timeout_ms: ms(self.options.session_timeout),
            rebalance_timeout_ms: ms(self.options.rebalance_timeout),
            member_id: self.member_id.clone(),
            group_instance_id: self.options.instance_id.clone(),
            protocol_type: Str::from_static(PROTOCOL_TYPE),
            protocols: self
                .options
                .assignors
                .iter()
                .map(|assignor| JoinGroupRequestProtocol {
                    name: Str::from_static(assignor.name()),
                    metadata: metadata.clone(),
                })
                .collect(),
            reason: None,
        };
        let pending = connection.send(&request, version)?;
        // While a member joins, the coordinator expects no heartbeats.
        self.classic.heartbeat = None;
        let deadline = self.answer_deadline();
        self.phase = Phase::Joining(Box::pin(pending.answer(deadline)));
        Ok(())
    }

    /// The deadline for responses that wait for other members. A coordinator that has lost power
    /// never answers, so the member does not wait for the whole rebalance. It can join again.
    fn answer_deadline(&mut self) -> Mono {
        let request_timeout = self.consumer.cluster().options().request_timeout;
        let wait = self
            .options
            .rebalance_timeout
            .min(self.options.session_timeout);
        self.now().after(wait + request_timeout)
    }

    pub(super) fn on_joined(&mut self, result: Result<JoinGroupResponse>) -> Result<()> {
        let response = result?;
        let code = ErrorCode(response.error_code);
        match code {
            ErrorCode::NONE => {}
            ErrorCode::MEMBER_ID_REQUIRED => {
                self.member_id = response.member_id.detached();
                return Ok(());
            }
            ErrorCode::UNKNOWN_MEMBER_ID => {
                self.lose();
                self.member_id = Str::new();
                return Ok(());
            }
            ErrorCode::FENCED_INSTANCE_ID => return Err(self.fence(Error::server(code))),
            ErrorCode::REBALANCE_IN_PROGRESS | ErrorCode::ILLEGAL_GENERATION => return Ok(()),
            code => return Err(Error::server(code)),
        }
        self.member_id = response.member_id.detached();
        let known = [
            self.classic.generation,
            self.classic.generation.saturating_add(1),
        ];
        let has_missed = self.classic.generation >= 0 && !known.contains(&response.generation_id);
        if has_missed {
            // The group formed a generation without this member, and others may have got its
            // partitions.
            self.classic.claimed = set_of(self.owned());
            self.drop_partitions();
            self.classic.owned_generation = -1;
        }
        self.classic.generation = response.generation_id;
        self.classic.rejoin = self.classic.offered != self.interest.topics;
        self.classic.led = None;
        if response.leader == response.member_id && !response.skip_assignment {
            return self.lead(&response);
        }
        self.sync(response.protocol_name.map(|it| it.detached()), Vec::new());
        Ok(())
    }

    /// As the leader, assigns partitions to all members.
    fn lead(&mut self, response: &JoinGroupResponse) -> Result<()> {
        let name = response.protocol_name.as_deref().unwrap_or_default();
        let assignor = Assignor::from_name(name).ok_or_else(|| {
            Error::protocol(
                "the coordinator",
                format!("it chose the unknown assignor `{name}`"),
            )
        })?;
        let mut members = Vec::new();
        for member in &response.members {
            let instance = member.group_instance_id.as_ref();
            let decoded = decode_member(&member.member_id, instance, &member.metadata);
            members.push(decoded.map_err(|e| Error::decode("a member of the group", e))?);
        }
        let topics = subscribed_topics(&members);
        let errand = describe_until(&self.errands, topics.clone());
        self.ask(errand, move |member, response| {
            member.consumer.cluster().apply(&response?, false)?;
            let assignments = member.assign(assignor, &members, &topics)?;
            member.sync(Some(Str::from_static(assignor.name())), assignments);
            Ok(())
        });
        Ok(())
    }

    fn assign(
        &mut self,
        assignor: Assignor,
        members: &[Member],
        topics: &[Str],
    ) -> Result<Vec<SyncGroupRequestAssignment>> {
        let counts = count_partitions(self.consumer.cluster().metadata(), topics);
        let shares = assignor.assign(members, &counts);
        self.classic.led = Some(counts);
        let max_age = self.consumer.cluster().options().metadata_max_age;
        self.classic.next_topics_check = self.now().after(max_age);
        let mut assignments = Vec::new();
        for (member_id, partitions) in shares {
            assignments.push(SyncGroupRequestAssignment {
                member_id,
                assignment: encode_assignment(&partitions)?,
            });
        }
        Ok(assignments)
    }

    fn sync(&mut self, protocol_name: Option<Str>, assignments: Vec<SyncGroupRequestAssignment>) {
        self.with_coordinator(|member, it| {
            member.send_sync(&it.connection, protocol_name, assignments)
        });
    }

    fn send_sync(
        &mut self,
        connection: &Connection<AnyEnv>,
        protocol_name: Option<Str>,
        assignments: Vec<SyncGroupRequestAssignment>,
    ) -> Result<()> {
        let version_min = if self.options.instance_id.is_some() {
            3
        } else {
            0
        };
        let version = connection.version::<SyncGroupRequest>(version_min, i16::MAX)?;
        let request = SyncGroupRequest {
            group_id: self.options.group_id.clone(),
            generation_id: self.classic.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.options.instance_id.clone(),
            protocol_type: Some(Str::from_static(PROTOCOL_TYPE)),
            protocol_name,
            assignments,
        };
        let pending = connection.send(&request, version)?;
        let deadline = self.answer_deadline();
        self.phase = Phase::Syncing(Box::pin(pending.answer(deadline)));
        Ok(())
    }

    pub(super) fn on_synced(&mut self, result: Result<SyncGroupResponse>) -> Result<()> {
        let response = result?;
        let code = ErrorCode(response.error_code);
        match code {
            ErrorCode::NONE => {}
            // Join again.
            ErrorCode::REBALANCE_IN_PROGRESS => return Ok(()),
            ErrorCode::ILLEGAL_GENERATION => {
                self.lose();
                return Ok(());
            }
            ErrorCode::UNKNOWN_MEMBER_ID => {
                self.lose();
                self.member_id = Str::new();
                return Ok(());
            }
            ErrorCode::FENCED_INSTANCE_ID => return Err(self.fence(Error::server(code))),
            code => return Err(Error::server(code)),
        }
        let assigned = decode_assignment(&response.assignment)
            .map_err(|e| Error::decode("the group's leader", e))?;
        self.phase = Phase::Stable;
        self.tries = 0;
        let (owned, wanted) = (set_of(self.owned()), set_of(assigned));
        self.classic.owned_generation = self.classic.generation;
        let held = self.consumer.assignment();
        let revoked: Vec<TopicPartition> =
            held.filter(|at| !wanted.contains(*at)).cloned().collect();
        if !revoked.is_empty() {
            self.events.push_back(Polled::Revoked(revoked));
        }
        let claimed = std::mem::take(&mut self.classic.claimed);
        if self.cooperative() && !(claimed.is_subset(&wanted) && owned.is_subset(&wanted)) {
            // Other members get these partitions in a second rebalance, which this member starts
            // after it has given them up.
            self.classic.rejoin = true;
        }
        tracing::debug!(
            group = self.options.group_id.as_str(),
            member = self.member_id.as_str(),
            generation = self.classic.generation,
            ?owned,
            ?wanted,
            "got its assignment"
        );
        start_wanted(&mut self.starting, &owned, &wanted);
        if wanted.is_empty() && owned.is_empty() {
            // Tell the application that it is a member, even without partitions.
            self.events.push_back(Polled::Assigned(Vec::new()));
        }
        Ok(())
    }

    pub(super) fn start_heartbeat(&mut self, coordinator: Coordinator) -> Result<()> {
        let Coordinator {
            connection,
            cluster,
        } = coordinator;
        let timeout = cluster.options().request_timeout;
        let beat = Beat {
            interval: self.options.heartbeat_interval,
            timeout: timeout.min(self.options.session_timeout),
            last_poll: self.last_poll.clone(),
            poll_max: self.options.rebalance_timeout,
        };
        self.classic.heartbeat = Some(Heartbeat::start(cluster, connection, self.metadata(), beat));
        Ok(())
    }

    /// As the leader, starts a rebalance if a topic was created, deleted or got more partitions. Returns false if it is
    /// not time to check that.
    pub(super) fn check_topics(&mut self) -> bool {
        let is_due = self.now() >= self.classic.next_topics_check;
        let Some(led) = self.classic.led.as_ref().filter(|_| is_due) else {
            return false;
        };
        let topics: Vec<Str> = led.keys().cloned().collect();
        let errand = self.errands.describe(Some(topics.clone()), self.deadline());
        self.ask(errand, move |member, response| {
            let cluster = member.consumer.cluster();
            // Each poll must get past this check, however small the age is.
            let next = cluster.now().after(cluster.options().metadata_max_age);
            member.classic.next_topics_check = next.after_ms(1);
            if response.and_then(|it| cluster.apply(&it, false)).is_ok() {
                let counts = count_partitions(cluster.metadata(), &topics);
                member.classic.rejoin |= member.classic.led.as_ref() != Some(&counts);
            }
            Ok(())
        });
        true
    }

    /// A static member does not leave, so that it can return without a rebalance.
    pub(super) async fn leave_classic(&mut self) -> Result<()> {
        // The others would wait for a member that has only asked to join, too.
        if let Phase::Joining(answer) = &mut self.phase
            && self.member_id.is_empty()
        {
            let late = self.env.clock().mono().after_ms(MEMBER_ID_WAIT_MS);
            let answered = race(answer, self.env.clock().sleep_until(late)).await;
            if let Either::First(Ok(response)) = answered {
                self.member_id = response.member_id.detached();
            }
        }
        if self.options.instance_id.is_none() && !self.member_id.is_empty() {
            leave(&self.errands, self.metadata()).await?;
        }
        Ok(())
    }
}

fn describe_until(errands: &Errands, topics: Vec<Str>) -> Errand<MetadataResponse> {
    errands.start(|cluster| {
        Box::pin(async move {
            let deadline = cluster.deadline();
            cluster
                .describe(Topics::Named(&topics), Repeat::Always, deadline)
                .await
        })
    })
}

fn leave(errands: &Errands, member: GroupMetadata) -> Errand<()> {
    errands.start(|cluster| {
        Box::pin(async move {
            let (kind, deadline) = (CoordinatorKind::Group, cluster.deadline());
            let connection = cluster
                .coordinator(kind, &member.group, Lane::Main, deadline)
                .await?;
            let reason = "the consumer is being closed";
            match heartbeat::leave(&connection, &member, reason, deadline).await {
                // The coordinator has not admitted the member, or has removed it.
                Err(error)
                    if member.generation < 0
                        && error.code() == Some(ErrorCode::UNKNOWN_MEMBER_ID) =>
                {
                    Ok(())
                }
                left => left,
            }
        })
    })
}

#[cfg(test)]
mod tests {
    use env_tokio::{Runtime, RuntimeOptions, TokioEnv, Workers};

    use super::*;
    use crate::{ClientOptions, ConsumerOptions, GroupOptions};

    /// A member that owns a partition since generation 3. It has joined generation 4, but has no
    /// assignment from it.
    fn between_two_generations() -> GroupConsumer<TokioEnv> {
        let runtime = Runtime::new(&RuntimeOptions {
            workers: Workers::Caller,
            ..RuntimeOptions::default()
        });
        let client = ClientOptions::new("localhost:1").unwrap();
        let mut member = GroupConsumer::new(
            runtime.unwrap().env(),
            client,
            ConsumerOptions::default(),
            GroupOptions::new("g"),
            [Str::from("t")],
        )
        .unwrap();
        member.starting = [TopicPartition::new("t", 1)].into();
        (member.classic.owned_generation, member.classic.generation) = (3, 4);
        member
    }

    /// The generation that such a member reports.
    fn claimed() -> i32 {
        let member = between_two_generations();
        let subscription_data = member.subscription_data().unwrap();
        let subscription_data = decode_member(&Str::from("m"), None, &subscription_data).unwrap();
        assert_eq!(subscription_data.owned, [TopicPartition::new("t", 1)]);
        subscription_data.generation
    }

    #[test]
    fn a_claim_is_as_old_as_the_share_that_gave_it() {
        assert_eq!(claimed(), 3);
    }

    #[test]
    fn a_generation_whose_share_never_came_may_be_lost_with_the_coordinator() {
        let mut member = between_two_generations();
        let lost = Error::closed("broker", true);
        member.retry_later(lost).unwrap();
        assert_eq!((member.generation(), member.owned_generation()), (3, 3));
    }

    #[test]
    fn a_commit_during_a_cooperative_rebalance_does_not_disturb_it() {
        let mut member = between_two_generations();
        member.phase = Phase::Joining(Box::pin(std::future::pending()));
        let told = member.on_classic_commit_error(Error::server(ErrorCode::ILLEGAL_GENERATION));
        assert!(told.is_rebalance() && member.owned().len() == 1);
        member.phase = Phase::Syncing(Box::pin(std::future::pending()));
        member.on_classic_commit_error(Error::server(ErrorCode::REBALANCE_IN_PROGRESS));
        assert!(!member.classic.rejoin);
    }

    #[cfg(planted)]
    #[test]
    fn the_planted_bug_shows() {
        assert_eq!(
            switches::with("client-claims-with-newer-generation", claimed),
            4
        );
    }
}
