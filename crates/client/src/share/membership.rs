//! Keeps a member in its share group with heartbeats, also while the application processes records.

use std::sync::Arc;

use env::entropy::fresh_id;
use env::{Clock, Entropy, Env, Spawner, Task, watch};
use protocol::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, Str};
use types::{ErrorCode, TopicPartition};

use crate::any_env::{AnyEnv, AnyTask};
use crate::cluster::{Cluster, CoordinatorKind, Repeat};
use crate::{Error, Result};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The member's partitions, or the error that has ended the heartbeats.
type Assignment = Result<Arc<[TopicPartition]>>;

/// Dropping it stops the heartbeats.
pub(super) struct Membership {
    /// Has the ids of the group and of the member.
    request: ShareGroupHeartbeatRequest,
    assignment: watch::Receiver<Assignment>,
    task: AnyTask,
}

impl Membership {
    pub fn join(cluster: Cluster<AnyEnv>, group_id: Str, topics: Vec<Str>) -> Membership {
        let env = cluster.env().clone();
        let name = types::fnv1a(&cluster.options().client_id) ^ cluster.now().0;
        let member_id = fresh_id(&mut env.entropy().stream("share member id", name));
        let request = ShareGroupHeartbeatRequest {
            group_id,
            member_id: Str::from(member_id.to_string()),
            member_epoch: JOIN_EPOCH,
            ..Default::default()
        };
        let (sender, assignment) = watch::channel(Ok(Arc::default()));
        let task = run(cluster, request.clone(), topics, sender);
        Membership {
            request,
            assignment,
            task: env.spawner().spawn("share group heartbeat", task),
        }
    }

    pub fn member_id(&self) -> &Str {
        &self.request.member_id
    }

    pub fn assignment(&mut self) -> Assignment {
        self.assignment.borrow_and_update().clone()
    }

    /// Waits until [`Membership::assignment`] has news.
    pub async fn changed(&mut self) {
        // The task reports its error before it ends.
        let _ = self.assignment.changed().await;
    }

    pub async fn leave(&mut self, cluster: &mut Cluster<impl Env>) -> Result<()> {
        self.task.abort();
        if self.assignment().is_err() {
            return Ok(());
        }
        self.request.member_epoch = LEAVE_EPOCH;
        match heartbeat(cluster, &self.request).await {
            Err(error) if !is_outside(&error) => Err(error),
            _ => Ok(()),
        }
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(
    mut cluster: Cluster<AnyEnv>,
    mut request: ShareGroupHeartbeatRequest,
    topics: Vec<Str>,
    assignment: watch::Sender<Assignment>,
) {
    let mut has_joined = false;
    loop {
        let is_joining = request.member_epoch == JOIN_EPOCH;
        request.subscribed_topic_names = is_joining.then(|| topics.clone());
        let pause_ms = match heartbeat(&mut cluster, &request).await {
            Ok(response) => {
                (has_joined, request.member_epoch) = (true, response.member_epoch);
                if let Some(new) = response.assignment {
                    let partitions = new.topic_partitions.iter().flat_map(|topic| {
                        topic
                            .partitions
                            .iter()
                            .map(|index| TopicPartition::new(topic.topic_id, *index))
                    });
                    drop(assignment.send_replace(Ok(partitions.collect())));
                }
                i64::from(response.heartbeat_interval_ms).max(1)
            }
            Err(error) if !is_joining && is_outside(&error) => {
                request.member_epoch = JOIN_EPOCH;
                cluster.pause_ms(0)
            }
            // Locks do not depend on the coordinator, so the member goes on with its partitions.
            Err(error) if has_joined && error.is_retriable() => {
                tracing::warn!(%error, "the group's coordinator does not answer; trying again");
                cluster.pause_ms(0)
            }
            Err(error) => {
                drop(assignment.send_replace(Err(error)));
                return;
            }
        };
        let next = cluster.now().after_ms(pause_ms);
        cluster.env().clock().sleep_until(next).await;
    }
}

async fn heartbeat(
    cluster: &mut Cluster<impl Env>,
    request: &ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse> {
    let (kind, deadline) = (CoordinatorKind::Group, cluster.deadline());
    let check =
        |it: &ShareGroupHeartbeatResponse| Error::check(it.error_code, it.error_message.as_deref());
    let build = |_| request.clone();
    cluster
        .call_coordinator(
            kind,
            &request.group_id,
            Repeat::Always,
            deadline,
            build,
            check,
        )
        .await
}

/// Whether the coordinator does not count the consumer as a member.
fn is_outside(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::UNKNOWN_MEMBER_ID
                | ErrorCode::FENCED_MEMBER_EPOCH
                | ErrorCode::GROUP_ID_NOT_FOUND
        )
    )
}
