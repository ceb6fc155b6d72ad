//! A member of a streams group (KIP-1071), for libraries such as `ottla-streams`.
//!
//! The member sends its topology, and the coordinator creates the internal topics and assigns
//! tasks. A [`StreamsMember`] lasts from a join until it is fenced or leaves. It never joins again by
//! itself: with a new epoch, the application could commit for tasks that it has lost.
//!
//! Invariant: a heartbeat reports every task that the application runs or may start to run. So it
//! reports those that are held *and* those that are assigned, and one lock guards both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Env, Mutex, Spawner, Task, race};
use protocol::join_group_request::JoinGroupRequestProtocol;
use protocol::leave_group_request::MemberIdentity;
use protocol::streams_group_heartbeat_request::{Endpoint, TaskIds};
use protocol::{
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, Str,
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use tokio::sync::Notify;
use types::ErrorCode;

pub use protocol::streams_group_heartbeat_request::{
    CopartitionGroup, KeyValue, Subtopology, TopicInfo, Topology,
};
pub use protocol::streams_group_heartbeat_response::{EndpointToPartitions, Status};

use super::GroupMetadata;
use crate::cluster::{Cluster, CoordinatorKind, Lane, Repeat};
use crate::{Error, Outcome, Result};

/// A member that waits for tasks sends heartbeats sooner than it must, starting with this pause.
const FIRST_PAUSE_MS: i64 = 50;
/// The longest pause of a member that has no tasks.
const IDLE_PAUSE_MS: i64 = 500;

/// Who joins which group.
#[derive(Clone, Debug)]
pub struct StreamsMemberOptions {
    /// The id of the application.
    pub group_id: Str,
    /// A member that joins with the id of an earlier one replaces it, and gets its tasks at once.
    pub member_id: Str,
    /// Members with the same process id share their local state.
    pub process_id: Str,
    /// All members of a group must send the same topology.
    pub topology: Topology,
    /// The host and port at which the application answers queries.
    pub endpoint: Option<(Str, u16)>,
    /// How long the member can take to give up a task.
    pub rebalance_timeout: Duration,
}

/// Tasks, each as the id of a subtopology and a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tasks {
    /// These process records.
    pub active: BTreeSet<(Str, i32)>,
    /// These keep a copy of the state. Warm-up tasks are among them.
    pub standby: BTreeSet<(Str, i32)>,
}

/// The coordinator's three lists: active, standby and warm-up tasks.
type Roles = [BTreeSet<(Str, i32)>; 3];

#[derive(Debug, Default)]
struct State {
    /// 0 until the member has joined.
    epoch: i32,
    assigned: Roles,
    held: Roles,
    has_news: bool,
    statuses: Vec<Status>,
    endpoints: Arc<[EndpointToPartitions]>,
    trouble: Option<Error>,
    ended: Option<Error>,
}

#[derive(Debug)]
struct Shared {
    options: StreamsMemberOptions,
    state: Mutex<State>,
    wake_task: Notify,
    wake_application: Notify,
}

/// Sends heartbeats in a task with its own connections. Dropping it stops them.
pub struct StreamsMember<E: Env> {
    shared: Arc<Shared>,
    task: <E::Spawner as Spawner>::Task,
}

impl<E: Env> Drop for StreamsMember<E> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<E: Env> StreamsMember<E> {
    /// Starts to join, in the background.
    #[must_use]
    pub fn join(cluster: Cluster<E>, options: StreamsMemberOptions) -> StreamsMember<E> {
        let shared = Arc::new(Shared {
            options,
            state: Mutex::default(),
            wake_task: Notify::new(),
            wake_application: Notify::new(),
        });
        let env = cluster.env().clone();
        let heartbeats = Heartbeats {
            cluster,
            shared: shared.clone(),
            endpoints_epoch: -1,
            may_lack_assignment: false,
            pause_ms: FIRST_PAUSE_MS,
        };
        let task = env.spawner().spawn("streams heartbeat", heartbeats.run());
        StreamsMember { shared, task }
    }

    /// Waits for the result of a heartbeat. Cancel safe.
    pub async fn changed(&self) {
        self.shared.wake_application.notified().await;
    }

    /// The assignment, if it has changed. The application holds these tasks, and those that it
    /// held before, until it calls [`StreamsMember::release_others`].
    #[must_use]
    pub fn take_assignment(&self) -> Option<Tasks> {
        let state = &mut *self.shared.state.lock();
        if !std::mem::take(&mut state.has_news) {
            return None;
        }
        for (held, assigned) in state.held.iter_mut().zip(&state.assigned) {
            held.extend(assigned.iter().cloned());
        }
        let [active, standby, warmup] = &state.assigned;
        Some(Tasks {
            active: active.clone(),
            standby: standby | warmup,
        })
    }

    /// Gives up all tasks but `kept`. Commit their work first.
    pub fn release_others(&self, kept: &Tasks) {
        let state = &mut *self.shared.state.lock();
        let [active, standby, warmup] = &mut state.held;
        let [_, as_standby, as_warmup] = &state.assigned;
        active.retain(|task| kept.active.contains(task));
        standby.retain(|task| kept.standby.contains(task) && !as_warmup.contains(task));
        warmup.retain(|task| kept.standby.contains(task) && !as_standby.contains(task));
        self.shared.wake_task.notify_one();
    }

    /// Identifies the member in transactions.
    #[must_use]
    pub fn committer(&self) -> Committer {
        Committer(self.shared.clone())
    }

    /// Whether the coordinator has admitted the member.
    #[must_use]
    pub fn has_joined(&self) -> bool {
        self.shared.state.lock().epoch > 0
    }

    /// What keeps the group from running, in the coordinator's words.
    #[must_use]
    pub fn statuses(&self) -> Vec<Status> {
        self.shared.state.lock().statuses.clone()
    }

    /// The input partitions of each member that has an endpoint.
    #[must_use]
    pub fn endpoints(&self) -> Arc<[EndpointToPartitions]> {
        self.shared.state.lock().endpoints.clone()
    }

    /// The error of the last heartbeat, if it is temporary.
    #[must_use]
    pub fn trouble(&self) -> Option<Error> {
        self.shared.state.lock().trouble.clone()
    }

    /// Why the membership has ended. Other members may already have the tasks.
    #[must_use]
    pub fn ended(&self) -> Option<Error> {
        self.shared.state.lock().ended.clone()
    }

    /// Leaves the group.
    ///
    /// # Errors
    /// The coordinator did not confirm it. Then the membership ends with the session timeout.
    pub async fn leave(self, cluster: &mut Cluster<E>) -> Result<()> {
        self.task.abort();
        let options = &self.shared.options;
        let build = |_| StreamsGroupHeartbeatRequest {
            group_id: options.group_id.clone(),
            member_id: options.member_id.clone(),
            member_epoch: -1,
            ..StreamsGroupHeartbeatRequest::default()
        };
        let check = |response: &StreamsGroupHeartbeatResponse| match ErrorCode(response.error_code)
        {
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::GROUP_ID_NOT_FOUND => Ok(()),
            code => Error::check(code.0, response.error_message.as_deref()),
        };
        let deadline = cluster.request_deadline(cluster.deadline());
        let (kind, group) = (CoordinatorKind::Group, &options.group_id);
        let left = cluster.call_coordinator(kind, group, Repeat::Always, deadline, build, check);
        left.await.map(drop)
    }
}

/// Makes a streams group without members forget its topology, and keeps its offsets.
///
/// Apache Kafka 4.3 refuses another topology even when the group is empty. But the first step of a
/// classic join replaces an empty streams group. That step only gets a member id, so it starts no
/// rebalance. `session_timeout` must be valid for classic groups.
///
/// # Errors
/// The streams group has members, or the coordinator did not answer.
pub async fn forget_topology<E: Env>(
    cluster: &mut Cluster<E>,
    group: &Str,
    session_timeout: Duration,
) -> Result<()> {
    let timeout_ms = i32::try_from(session_timeout.as_millis()).unwrap_or(i32::MAX);
    let join = |_| JoinGroupRequest {
        group_id: group.clone(),
        session_timeout_ms: timeout_ms,
        rebalance_timeout_ms: timeout_ms,
        protocol_type: Str::from_static("consumer"),
        protocols: vec![JoinGroupRequestProtocol {
            name: Str::from_static("stream"),
            ..JoinGroupRequestProtocol::default()
        }],
        ..JoinGroupRequest::default()
    };
    let check = |response: &JoinGroupResponse| match ErrorCode(response.error_code) {
        ErrorCode::MEMBER_ID_REQUIRED => Ok(()),
        code => Error::check(code.0, None),
    };
    let deadline = cluster.request_deadline(cluster.deadline());
    let kind = CoordinatorKind::Group;
    let joined = cluster.call_coordinator(kind, group, Repeat::Always, deadline, join, check);
    let member_id = joined.await?.member_id;
    let leave = |_| LeaveGroupRequest {
        group_id: group.clone(),
        members: vec![MemberIdentity {
            member_id: member_id.clone(),
            ..MemberIdentity::default()
        }],
        ..LeaveGroupRequest::default()
    };
    let check = |response: &LeaveGroupResponse| Error::check(response.error_code, None);
    let left = cluster.call_coordinator(kind, group, Repeat::Always, deadline, leave, check);
    left.await.map(drop)
}

/// Yields the [`GroupMetadata`] of one membership. Clones share it.
#[derive(Clone, Debug)]
pub struct Committer(Arc<Shared>);

impl Committer {
    /// For [`crate::Transaction::send_offsets`], with the offsets of tasks that the member holds.
    #[must_use]
    pub fn metadata(&self) -> GroupMetadata {
        let state = self.0.state.lock();
        let is_member = state.epoch > 0 && state.ended.is_none();
        GroupMetadata {
            group: self.0.options.group_id.clone(),
            member_id: self.0.options.member_id.clone(),
            instance_id: None,
            generation: if is_member { state.epoch } else { -1 },
            is_standalone: false,
            aborts: None,
            topic_ids: super::topic_ids::TopicIds::default(),
        }
    }
}

struct Heartbeats<E: Env> {
    cluster: Cluster<E>,
    shared: Arc<Shared>,
    endpoints_epoch: i32,
    /// Whether a response was lost. It may have had an assignment.
    may_lack_assignment: bool,
    pause_ms: i64,
}

impl<E: Env> Heartbeats<E> {
    async fn run(mut self) {
        let mut tries = 0;
        loop {
            let pause_ms = match self.beat().await {
                Ok(pause_ms) => {
                    tries = 0;
                    pause_ms
                }
                Err(error) if error.is_retriable() => {
                    let group = &self.shared.options.group_id;
                    (self.cluster).note_coordinator_error(CoordinatorKind::Group, group, &error);
                    tries += 1;
                    super::log_retry(group, &error, tries);
                    self.shared.state.lock().trouble = Some(error);
                    self.cluster.pause_ms(tries - 1)
                }
                Err(error) => {
                    self.shared.state.lock().ended = Some(error);
                    return self.shared.wake_application.notify_one();
                }
            };
            self.shared.wake_application.notify_one();
            let next = self.cluster.now().after_ms(pause_ms);
            let pause = self.cluster.env().clock().sleep_until(next);
            race(self.shared.wake_task.notified(), pause).await;
        }
    }

    /// Returns the pause before the next heartbeat.
    async fn beat(&mut self) -> Result<i64> {
        let (group, deadline) = (&self.shared.options.group_id, self.cluster.deadline());
        let connection = (self.cluster)
            .coordinator(CoordinatorKind::Group, group, Lane::Group, deadline)
            .await?;
        let version = connection.version::<StreamsGroupHeartbeatRequest>(0, 0)?;
        let pending = connection.send(&self.request(), version)?;
        let answered = pending.answer(self.cluster.request_deadline(deadline));
        let response = answered.await.and_then(|response| {
            Error::check(response.error_code, response.error_message.as_deref())?;
            Ok(response)
        });
        let response = response.inspect_err(|error| {
            // A coordinator can also resign after it has written the assignment to its log.
            self.may_lack_assignment |= error.outcome() == Outcome::Unknown || error.is_retriable();
        })?;
        let lists = [
            &response.active_tasks,
            &response.standby_tasks,
            &response.warmup_tasks,
        ];
        let assigned = if response.active_tasks.is_some() {
            Some(lists.map(|list| {
                let ids = list.iter().flatten();
                tasks(ids.map(|it| (&it.subtopology_id, &it.partitions)))
            }))
        } else if self.may_lack_assignment {
            Some(self.describe_assignment(response.member_epoch).await?)
        } else {
            None
        };
        self.may_lack_assignment = false;
        Ok(self.on_response(response, assigned))
    }

    /// Apache Kafka sends an assignment only once, so a member that may have missed it asks.
    async fn describe_assignment(&mut self, epoch: i32) -> Result<Roles> {
        let (options, deadline) = (&self.shared.options, self.cluster.deadline());
        let group = &options.group_id;
        let connection = (self.cluster)
            .coordinator(CoordinatorKind::Group, group, Lane::Group, deadline)
            .await?;
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![group.clone()],
            ..StreamsGroupDescribeRequest::default()
        };
        let version = connection.version::<StreamsGroupDescribeRequest>(0, 0)?;
        let pending = connection.send(&request, version)?;
        let response = (pending.answer(self.cluster.request_deadline(deadline))).await?;
        for group in &response.groups {
            Error::check(group.error_code, group.error_message.as_deref())?;
        }
        let mut members = response.groups.iter().flat_map(|group| &group.members);
        let member = members.find(|it| it.member_id == options.member_id);
        let assignment = match member {
            Some(member) if member.member_epoch == epoch => &member.assignment,
            _ => return Err(Error::server(ErrorCode::FENCED_MEMBER_EPOCH)),
        };
        let lists = [
            &assignment.active_tasks,
            &assignment.standby_tasks,
            &assignment.warmup_tasks,
        ];
        Ok(lists.map(|list| tasks(list.iter().map(|it| (&it.subtopology_id, &it.partitions)))))
    }

    fn request(&self) -> StreamsGroupHeartbeatRequest {
        let (options, state) = (&self.shared.options, self.shared.state.lock());
        let [active_tasks, standby_tasks, warmup_tasks] =
            [0, 1, 2].map(|role| Some(task_ids(state.held[role].union(&state.assigned[role]))));
        let mut request = StreamsGroupHeartbeatRequest {
            group_id: options.group_id.clone(),
            member_id: options.member_id.clone(),
            member_epoch: state.epoch,
            endpoint_information_epoch: self.endpoints_epoch,
            active_tasks,
            standby_tasks,
            warmup_tasks,
            user_endpoint: (options.endpoint.clone()).map(|(host, port)| Endpoint { host, port }),
            ..StreamsGroupHeartbeatRequest::default()
        };
        if state.epoch == 0 {
            let timeout_ms = options.rebalance_timeout.as_millis();
            request.rebalance_timeout_ms = i32::try_from(timeout_ms).unwrap_or(i32::MAX);
            request.topology = Some(options.topology.clone());
            request.process_id = Some(options.process_id.clone());
            request.client_tags = Some(Vec::new());
        }
        request
    }

    fn on_response(
        &mut self,
        response: StreamsGroupHeartbeatResponse,
        assigned: Option<Roles>,
    ) -> i64 {
        let mut state = self.shared.state.lock();
        state.trouble = None;
        state.epoch = response.member_epoch;
        if let Some(statuses) = response.status {
            state.statuses = statuses;
        }
        if let Some(endpoints) = response.partitions_by_user_endpoint {
            state.endpoints = endpoints.into();
        }
        self.endpoints_epoch = response.endpoint_information_epoch;
        self.pause_ms = self.pause_ms.saturating_mul(2);
        if let Some(assigned) = assigned.filter(|it| *it != state.assigned) {
            state.assigned = assigned;
            state.has_news = true;
            self.pause_ms = FIRST_PAUSE_MS;
        }
        if state.assigned.iter().all(BTreeSet::is_empty) {
            self.pause_ms = self.pause_ms.min(IDLE_PAUSE_MS);
        }
        (self.pause_ms).min(response.heartbeat_interval_ms.max(1).into())
    }
}

fn tasks<'a>(ids: impl Iterator<Item = (&'a Str, &'a Vec<i32>)>) -> BTreeSet<(Str, i32)> {
    ids.flat_map(|(id, partitions)| partitions.iter().map(|index| (id.detached(), *index)))
        .collect()
}

fn task_ids<'a>(tasks: impl Iterator<Item = &'a (Str, i32)>) -> Vec<TaskIds> {
    let mut by_subtopology: BTreeMap<&Str, Vec<i32>> = BTreeMap::new();
    for (id, partition) in tasks {
        by_subtopology.entry(id).or_default().push(*partition);
    }
    let ids = by_subtopology.into_iter().map(|(id, partitions)| TaskIds {
        subtopology_id: id.clone(),
        partitions,
    });
    ids.collect()
}
