//! Sends ISR changes to the controller (AlterPartition), many partitions in one request.
//!
//! A change that the controller accepts reaches its replica with the metadata. Only failures are
//! reported from here.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use env::{Clock, Env};
use partition::IsrChange;
use protocol::AlterPartitionRequest;
use protocol::alter_partition_request::{BrokerState, PartitionData, TopicData};
use tokio::sync::Notify;
use types::{BrokerId, PartitionIndex, TopicPartition};

use super::{Replication, broker_epoch};
use crate::context::Context;
use crate::shard::ShardMessage;
use crate::wait::rare_pause;

const PARTITIONS_MAX: usize = 2_000;
const RETRY_MS: i64 = 100;
/// The controller does not check this broker epoch.
const ANY_EPOCH: i64 = -1;

type Changes = BTreeMap<TopicPartition, IsrChange>;

/// The newest change of each partition that is not sent yet.
#[derive(Default)]
pub(crate) struct IsrChanges {
    unsent: Mutex<Changes>,
    added: Notify,
}

impl IsrChanges {
    pub fn add(&self, partition: TopicPartition, change: IsrChange) {
        self.unsent().insert(partition, change);
        self.added.notify_one();
    }

    async fn take(&self, count: usize) -> Changes {
        while self.unsent().is_empty() {
            self.added.notified().await;
        }
        let mut unsent = self.unsent();
        std::iter::from_fn(|| unsent.pop_first())
            .take(count)
            .collect()
    }

    fn unsent(&self) -> MutexGuard<'_, Changes> {
        self.unsent.lock().expect("no holder of this lock panics")
    }
}

/// Runs until the task is aborted.
pub(crate) async fn send_isr_changes<E: Env>(
    context: Arc<Context<E>>,
    replication: Arc<Replication>,
) {
    let (env, clock) = (&context.env, context.env.clock());
    loop {
        let count = if env.buggify("one isr change at a time") {
            1
        } else {
            PARTITIONS_MAX
        };
        let mut changes = replication.isr_changes.take(count).await;
        let request = AlterPartitionRequest {
            broker_id: context.config.node_id.0,
            broker_epoch: broker_epoch(&context.image()),
            topics: topics(&changes),
        };
        rare_pause(env, "isr change is late", 700).await;
        let response = context.controller.ask(request).await.ok();
        let response = response.filter(|_| !env.buggify("answer to isr change is lost"));
        for topic in response.iter().flat_map(|response| &response.topics) {
            for accepted in topic.partitions.iter().filter(|it| it.error_code == 0) {
                changes.remove(&TopicPartition {
                    topic_id: topic.topic_id,
                    partition: PartitionIndex(accepted.partition_index),
                });
            }
        }
        if !changes.is_empty() {
            clock.sleep_until(clock.mono().after_ms(RETRY_MS)).await;
        }
        for (partition, change) in changes {
            let failed = ShardMessage::IsrChangeFailed(partition, change.partition_epoch);
            // A shard stops only when the node stops.
            let _ = context.shards[context.shard_of(&partition)]
                .send(failed)
                .await;
        }
    }
}

fn topics(changes: &Changes) -> Vec<TopicData> {
    let member = |(BrokerId(broker_id), broker_epoch)| BrokerState {
        broker_id,
        broker_epoch,
    };
    let partitions = changes.iter().map(|(partition, change)| {
        let staying = change.staying.iter().map(|id| (*id, ANY_EPOCH));
        let data = PartitionData {
            partition_index: partition.partition.0,
            leader_epoch: change.leader_epoch.0,
            partition_epoch: change.partition_epoch.0,
            leader_recovery_state: change.log_is_lost.into(),
            new_isr_with_epochs: staying.chain(change.joining).map(member).collect(),
            ..Default::default()
        };
        (partition.topic_id, data)
    });
    super::by_topic(partitions, |topic_id, partitions| TopicData {
        topic_id,
        partitions,
    })
}
