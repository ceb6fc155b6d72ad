//! Carries out what a share group asks of the share coordinators, and reports to its coordinator.

use env::Env;
use flow::wait::pause;
use futures_util::future::join_all;
use group::{GroupCoordinator, StateStep, StateWork, StateWorkDone};
use metadata::names::SHARE_STATE_TOPIC;
use share::ShareKey;
use share::coordinator::{Delete, Initialize};
use types::TopicPartition;

use super::state;
use crate::cluster::auto_create;
use crate::coordinators::{Coordinators, Origin};

const RETRY_PAUSE_MS: i64 = 1_000;

/// `coordinator` is the group's partition of `__consumer_offsets`.
pub(crate) async fn carry_out<E: Env>(
    coordinators: &Coordinators<E>,
    coordinator: TopicPartition,
    work: StateWork,
) {
    // Otherwise each step would ask the controller for the topic.
    let created = auto_create::internal_topic(&coordinators.cluster, SHARE_STATE_TOPIC).await;
    let (group_id, state_epoch) = (&work.group_id, work.state_epoch);
    let steps = work.steps.iter().map(|&(partition, step)| async move {
        let group_id = group_id.clone();
        let key = ShareKey {
            group_id,
            partition,
        };
        let result = match step {
            _ if created.is_err() => created,
            StateStep::Initialize(start_offset) => {
                state::ask(
                    coordinators,
                    Initialize {
                        key,
                        state_epoch,
                        start_offset,
                    },
                )
                .await
            }
            StateStep::Delete => state::ask(coordinators, Delete { key, state_epoch }).await,
        };
        result.err().map(|error| (partition, error))
    });
    let errors = join_all(steps).await.into_iter().flatten().collect();
    if created.is_err() {
        // The next heartbeat would try again at once.
        pause(&coordinators.env, RETRY_PAUSE_MS).await;
    }
    let done = StateWorkDone { work, errors };
    // If the coordinator is gone, the next one orders the work again.
    drop(
        coordinators
            .submit::<GroupCoordinator, _>(Ok(coordinator), Origin::default(), done)
            .await,
    );
}
