//! A real replica on a disk that syncs at once. M5 and M6 leave the disk to the other models.

use kit::parts::{end, id};
use partition::{
    Acks, BatchMeta, Durability, Effect, Fence, Input, LogState, Origin, Recovered, Replica,
    ReplicaConfig,
};
use types::{
    LeaderEpoch, Mono, NextOffset, Offset, PartitionEpoch, PartitionIndex, TopicPartition, Uuid,
};

/// Opens a log in which each batch has one record.
pub fn open(node: usize, batches: &[(LeaderEpoch, BatchMeta)]) -> Replica {
    let mut log = LogState::default();
    for (offset, (epoch, batch)) in (0..).zip(batches) {
        log.apply(Mono(0), *epoch, Offset(offset), batch);
    }
    recover(node, log, end(batches.len()), None)
}

pub fn recover(
    node: usize,
    log: LogState,
    log_end: NextOffset,
    high_watermark: Option<NextOffset>,
) -> Replica {
    let config = ReplicaConfig {
        me: id(node),
        partition: TopicPartition {
            topic_id: Uuid::ZERO,
            partition: PartitionIndex(0),
        },
        durability: Durability::Synced,
        min_insync_replicas: 1,
    };
    Replica::new(
        config,
        Recovered {
            fence: Fence(0),
            log_start: Offset(0),
            log_end,
            durable_end: log_end,
            high_watermark,
            log,
        },
    )
}

pub fn step(replica: &mut Replica, input: Input) -> Vec<Effect> {
    let mut effects = Vec::new();
    replica.step(Mono(0), input, &mut effects);
    let (fence, upto) = (replica.fence(), replica.log_end());
    replica.step(Mono(0), Input::Synced { fence, upto }, &mut effects);
    effects
}

/// All `nodes` are in sync.
pub fn lead(replica: &mut Replica, epoch: i32, nodes: usize) {
    let replicas: Vec<_> = (0..nodes).map(id).collect();
    step(
        replica,
        Input::BecomeLeader {
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(epoch),
            isr: replicas.clone(),
            replicas,
            adding: Vec::new(),
            eligible: Vec::new(),
        },
    );
}

pub fn append(replica: &mut Replica, batch: BatchMeta) -> Vec<Effect> {
    let token = replica.log_end().0.cast_unsigned();
    let origin = batch
        .control
        .map_or(Origin::Client, |_| Origin::Coordinator);
    step(
        replica,
        Input::Append {
            token,
            batch,
            acks: Acks::All,
            origin,
            expected: None,
        },
    )
}
