//! Sends ISR changes and reports of logs to the controller (AlterPartition), many in one request.
//!
//! A change that the controller accepts reaches its replica with the metadata. Only failures are
//! reported from here.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use env::{Clock, Env};
use flow::wait::rare_pause;
use partition::{Health, IsrChange, Report};
use protocol::alter_partition_request::{
    BrokerState, OttlaEpoch, OttlaLineage, OttlaLogReport, PartitionData, TopicData,
};
use protocol::{AlterPartitionRequest, AlterPartitionResponse};
use tokio::sync::Notify;
use types::{BrokerId, PartitionEpoch, PartitionIndex, TopicPartition, sometimes};

use crate::state::broker_epoch;
use crate::{ShardMessage, Shards};

const PARTITIONS_MAX: usize = 2_000;
const RETRY_MS: i64 = 100;
/// The controller does not check this broker epoch.
const ANY_EPOCH: i64 = -1;

type Changes = BTreeMap<TopicPartition, PartitionData>;

/// The newest change of each partition that is not sent yet.
#[derive(Default)]
pub(crate) struct IsrChanges {
    unsent: Mutex<Changes>,
    added: Notify,
}

impl IsrChanges {
    pub fn add(&self, partition: TopicPartition, change: IsrChange) {
        let member = |(BrokerId(broker_id), broker_epoch)| BrokerState {
            broker_id,
            broker_epoch,
        };
        let staying = change.staying.iter().map(|id| (*id, ANY_EPOCH));
        let data = PartitionData {
            leader_epoch: change.leader_epoch.0,
            partition_epoch: change.partition_epoch.0,
            new_isr_with_epochs: staying.chain(change.joining).map(member).collect(),
            ..Default::default()
        };
        self.push(partition, data);
    }

    pub fn report(&self, partition: TopicPartition, report: Report) {
        let extent = report.extent;
        let lineage = extent.and_then(|it| it.lineage).map(|it| {
            let epochs = it.epochs().map(|it| OttlaEpoch {
                epoch: it.epoch.0,
                start: it.start.0,
            });
            OttlaLineage {
                log_start: it.log_start.0,
                committed_epoch: it.committed_epoch.0,
                epochs: epochs.collect(),
            }
        });
        let data = PartitionData {
            leader_epoch: report.leader_epoch.0,
            partition_epoch: report.partition_epoch.0,
            ottla_log_report: OttlaLogReport {
                health: report.health as i8,
                last_epoch: extent.map_or(-1, |it| it.last_epoch.0),
                log_end: extent.map_or(-1, |it| it.log_end.0),
                high_watermark: extent.map_or(-1, |it| it.high_watermark.0),
            },
            ottla_lineage: lineage.unwrap_or_default(),
            ..Default::default()
        };
        self.push(partition, data);
    }

    fn push(&self, partition: TopicPartition, mut data: PartitionData) {
        data.partition_index = partition.partition.0;
        self.unsent().insert(partition, data);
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

/// Runs until the task is aborted. `ask` sends a request to the active controller.
pub async fn send_isr_changes<E: Env, F: Future<Output = Option<AlterPartitionResponse>>>(
    env: &E,
    shards: &Shards<E::Disk>,
    ask: impl Fn(AlterPartitionRequest) -> F,
) {
    let (clock, replication) = (env.clock(), &shards.replication);
    loop {
        let count = if env.buggify("one isr change at a time") {
            1
        } else {
            PARTITIONS_MAX
        };
        let mut changes = replication.isr_changes.take(count).await;
        let request = AlterPartitionRequest {
            broker_id: replication.image().node_id().0,
            broker_epoch: broker_epoch(&replication.image()),
            topics: topics(&changes),
        };
        rare_pause(env, "isr change is late", 700).await;
        let response = ask(request).await;
        let response = response.filter(|_| !env.buggify("answer to isr change is lost"));
        sometimes!(Common: "a change of the ISR gets no answer" if response.is_none());
        for topic in response.iter().flat_map(|response| &response.topics) {
            for accepted in topic.partitions.iter().filter(|it| it.error_code == 0) {
                changes.remove(&TopicPartition {
                    topic_id: topic.topic_id,
                    partition: PartitionIndex(accepted.partition_index),
                });
            }
        }
        // An election outdates such reports, and the new leader's changes must not wait for that.
        changes.retain(|_, it| it.ottla_log_report.health != Health::Sound as i8);
        if !changes.is_empty() {
            clock.sleep_until(clock.mono().after_ms(RETRY_MS)).await;
        }
        for (partition, change) in changes {
            let failed =
                ShardMessage::IsrChangeFailed(partition, PartitionEpoch(change.partition_epoch));
            // A shard stops only when the node stops.
            let _ = shards.queue_of(&partition).send(failed).await;
        }
    }
}

fn topics(changes: &Changes) -> Vec<TopicData> {
    let partitions = changes.iter().map(|(at, data)| (at.topic_id, data.clone()));
    super::by_topic(partitions, |topic_id, partitions| TopicData {
        topic_id,
        partitions,
    })
}
