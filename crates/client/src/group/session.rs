//! The heartbeats of the consumer protocol (KIP-848), in a task with its own connections.
//!
//! A session lasts from a join until the member is fenced or leaves. The task never joins again by
//! itself. With a new epoch, the application could commit for partitions that it has lost.
//!
//! Invariant: a heartbeat reports every partition that the consumer reads or may start to read. So
//! it reports those that are held *and* those that are assigned, and one lock guards both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};

use env::{Clock, Env, Mutex, Spawner, Task, race};
use protocol::consumer_group_heartbeat_request::TopicPartitions;
use protocol::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, Str};
use tokio::sync::Notify;
use types::{ErrorCode, Uuid};

use super::last_poll::LastPoll;
use super::{GroupOptions, not_polled};
use crate::any_env::{AnyEnv, AnyTask};
use crate::cluster::{Cluster, CoordinatorKind, Lane, Repeat};
use crate::metadata::Metadata;
use crate::{Error, Result, TopicPartition};

/// A member that waits for partitions sends heartbeats sooner than it must, starting with this
/// pause. It can get them as soon as their owner gives them up.
const FIRST_PAUSE_MS: i64 = 50;

/// What a member wants to read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Interest {
    pub topics: Vec<Str>,
    /// An empty pattern removes the one before it.
    pub pattern: Option<Str>,
}

/// What the consumer and the task tell each other.
#[derive(Debug, Default)]
pub(super) struct State {
    pub interest: Interest,
    pub last_poll: LastPoll,
    /// The partitions that the consumer has taken and not given up, with their topic ids.
    pub held: BTreeMap<TopicPartition, Uuid>,
    /// How often the consumer has given up partitions.
    pub releases: u64,
    pub member_id: Str,
    /// 0 until the member has joined.
    pub epoch: i32,
    pub assigned: BTreeSet<(Uuid, i32)>,
    /// Whether the consumer has to compare `assigned` with `held`.
    pub has_news: bool,
    /// The error of the last heartbeat, if it is temporary.
    pub trouble: Option<Error>,
    /// Why the session has ended.
    pub ended: Option<Error>,
}

impl State {
    /// The held partitions that are no longer assigned. The application does not know those that are still
    /// `starting`, so they are given up at once.
    pub fn revoke(&mut self, starting: &mut BTreeSet<TopicPartition>) -> Vec<TopicPartition> {
        let mut revoked = Vec::new();
        self.held.retain(|at, id| {
            if self.assigned.contains(&(*id, at.partition)) {
                return true;
            }
            if starting.remove(at) {
                return false;
            }
            revoked.push(at.clone());
            true
        });
        revoked
    }

    /// Holds the assigned partitions, and adds the new ones to `starting`. A topic without a name stays news.
    pub fn take_assigned(&mut self, metadata: &Metadata, starting: &mut BTreeSet<TopicPartition>) {
        self.has_news = false;
        for (id, partition) in &self.assigned {
            let Some(name) = metadata.name_of(*id) else {
                self.has_news = true;
                continue;
            };
            let at = TopicPartition::new(name.clone(), *partition);
            if self.held.insert(at.clone(), *id).is_none() {
                starting.insert(at);
            }
        }
    }

    /// The member epoch, or -1 if the member is not in the group.
    pub fn generation(&self) -> i32 {
        match self.epoch > 0 && self.ended.is_none() {
            true => self.epoch,
            false => -1,
        }
    }

    pub fn release(&mut self, partitions: &[TopicPartition]) {
        self.releases += 1;
        for at in partitions {
            self.held.remove(at);
        }
    }
}

struct Shared {
    state: Mutex<State>,
    wake_task: Notify,
    wake_consumer: Notify,
}

/// Dropping it stops the heartbeats.
pub(super) struct Session {
    shared: Arc<Shared>,
    task: AnyTask,
    /// Whether the consumer has seen the first assignment.
    pub is_announced: bool,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Session {
    pub fn start(
        cluster: Cluster<AnyEnv>,
        options: GroupOptions,
        rack: Option<Str>,
        state: State,
    ) -> Self {
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
            wake_task: Notify::new(),
            wake_consumer: Notify::new(),
        });
        let env = cluster.env().clone();
        let beats = Beats {
            cluster,
            options,
            rack,
            shared: shared.clone(),
            told: None,
            pause_ms: FIRST_PAUSE_MS,
        };
        Session {
            shared,
            task: env.spawner().spawn("group heartbeat", beats.run()),
            is_announced: false,
        }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock()
    }

    pub fn beat_now(&self) {
        self.shared.wake_task.notify_one();
    }

    pub fn link(&self) -> SessionLink {
        let state = self.state();
        SessionLink {
            shared: self.shared.clone(),
            releases: state.releases,
            epoch: state.generation(),
        }
    }

    /// Waits until there is news, or the session has ended. Cancel safe.
    pub async fn changed(&self) {
        self.shared.wake_consumer.notified().await;
    }
}

/// Lets a commit in another task follow the member's epoch.
#[derive(Clone)]
pub(super) struct SessionLink {
    shared: Arc<Shared>,
    releases: u64,
    epoch: i32,
}

impl SessionLink {
    /// The epoch with which to commit for the partitions that the member held when it made this link, or -1.
    pub fn epoch(&self) -> i32 {
        let state = self.shared.state.lock();
        let epoch = state.generation();
        // With a newer epoch, a commit for a partition that was given up would overwrite those of its next owner.
        match state.releases == self.releases || epoch == self.epoch {
            true => epoch,
            false => -1,
        }
    }

    pub fn beat_now(&self) {
        self.shared.wake_task.notify_one();
    }
}

struct Beats {
    cluster: Cluster<AnyEnv>,
    options: GroupOptions,
    rack: Option<Str>,
    shared: Arc<Shared>,
    /// The interest that the coordinator certainly knows.
    told: Option<Interest>,
    pause_ms: i64,
}

impl Beats {
    async fn run(mut self) {
        let mut tries = 0;
        loop {
            let idle = self.shared.state.lock().last_poll.age(self.cluster.now());
            if idle > self.options.rebalance_timeout {
                self.end(not_polled(idle));
                let member_id = self.shared.state.lock().member_id.clone();
                // If this fails, the session still times out later.
                let _ = leave(&mut self.cluster, &self.options, &member_id).await;
                return;
            }
            let pause_ms = match self.beat().await {
                Ok(response) => {
                    tries = 0;
                    self.on_response(response)
                }
                Err(error) if error.is_retriable() => {
                    let group = &self.options.group_id;
                    self.cluster
                        .note_coordinator_error(CoordinatorKind::Group, group, &error);
                    tries += 1;
                    super::log_retry(group, &error, tries);
                    self.shared.state.lock().trouble = Some(error);
                    self.cluster.pause_ms(tries - 1)
                }
                Err(error) => return self.end(error),
            };
            if self.shared.state.lock().has_news {
                self.shared.wake_consumer.notify_one();
            }
            let next = self.cluster.now().after_ms(pause_ms);
            race(
                self.shared.wake_task.notified(),
                self.cluster.env().clock().sleep_until(next),
            )
            .await;
        }
    }

    fn end(&self, error: Error) {
        self.shared.state.lock().ended = Some(error);
        self.shared.wake_consumer.notify_one();
    }

    async fn beat(&mut self) -> Result<ConsumerGroupHeartbeatResponse> {
        let told = self.told.take();
        let (group, deadline) = (&self.options.group_id, self.cluster.deadline());
        let connection = self
            .cluster
            .coordinator(CoordinatorKind::Group, group, Lane::Group, deadline)
            .await?;
        let interest = self.shared.state.lock().interest.clone();
        let mut request = self.request();
        // The response to a request with all fields has the assignment, in case one was lost.
        if told.as_ref() != Some(&interest) {
            let timeout_ms = self.options.rebalance_timeout.as_millis();
            request.rebalance_timeout_ms = i32::try_from(timeout_ms).unwrap_or(i32::MAX);
            request.rack_id = self.rack.clone();
            request.server_assignor = self.options.server_assignor.clone();
            request.subscribed_topic_names = Some(interest.topics.clone());
            request.subscribed_topic_regex = interest.pattern.clone();
        }
        let version_min = i16::from(interest.pattern.is_some());
        let version = connection.version::<ConsumerGroupHeartbeatRequest>(version_min, i16::MAX)?;
        let pending = connection.send(&request, version)?;
        let response = pending
            .answer(self.cluster.request_deadline(deadline))
            .await?;
        Error::check(response.error_code, response.error_message.as_deref())?;
        self.told = Some(interest);
        Ok(response)
    }

    fn request(&self) -> ConsumerGroupHeartbeatRequest {
        let state = self.shared.state.lock();
        let held = state.held.iter().map(|(at, id)| (*id, at.partition));
        let mut owned: BTreeMap<Uuid, BTreeSet<i32>> = BTreeMap::new();
        for (id, partition) in held.chain(state.assigned.iter().copied()) {
            owned.entry(id).or_default().insert(partition);
        }
        let owned = owned
            .into_iter()
            .map(|(topic_id, partitions)| TopicPartitions {
                topic_id,
                partitions: partitions.into_iter().collect(),
            });
        ConsumerGroupHeartbeatRequest {
            group_id: self.options.group_id.clone(),
            member_id: state.member_id.clone(),
            member_epoch: state.epoch,
            instance_id: self.options.instance_id.clone(),
            topic_partitions: Some(owned.collect()),
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }

    /// Returns the pause before the next heartbeat.
    fn on_response(&mut self, response: ConsumerGroupHeartbeatResponse) -> i64 {
        let mut state = self.shared.state.lock();
        state.trouble = None;
        if let Some(id) = response.member_id.filter(|id| !id.is_empty()) {
            state.member_id = id.detached();
        }
        if response.member_epoch != state.epoch {
            state.epoch = response.member_epoch;
            state.has_news = true;
        }
        self.pause_ms = self.pause_ms.saturating_mul(2);
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            state.assigned = topics
                .flat_map(|topic| {
                    topic
                        .partitions
                        .iter()
                        .map(|index| (topic.topic_id, *index))
                })
                .collect();
            state.has_news = true;
            self.pause_ms = FIRST_PAUSE_MS;
        }
        self.pause_ms
            .min(response.heartbeat_interval_ms.max(1).into())
    }
}

/// Leaves the group. The partitions of a static member wait for it until the session times out.
pub(super) async fn leave(
    cluster: &mut Cluster<AnyEnv>,
    options: &GroupOptions,
    member_id: &Str,
) -> Result<()> {
    let group = &options.group_id;
    let build = |_| ConsumerGroupHeartbeatRequest {
        group_id: group.clone(),
        member_id: member_id.clone(),
        member_epoch: if options.instance_id.is_some() {
            -2
        } else {
            -1
        },
        instance_id: options.instance_id.clone(),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    let check = |response: &ConsumerGroupHeartbeatResponse| match ErrorCode(response.error_code) {
        ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::GROUP_ID_NOT_FOUND => Ok(()),
        code => Error::check(code.0, response.error_message.as_deref()),
    };
    let deadline = cluster.request_deadline(cluster.deadline());
    let left = cluster.call_coordinator(
        CoordinatorKind::Group,
        group,
        Repeat::Always,
        deadline,
        build,
        check,
    );
    left.await.map(drop)
}
