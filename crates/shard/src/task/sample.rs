//! What a shard tells the monitor about its replicas.

use env::Env;
use types::{NextOffset, Offset, TopicPartition};

use super::slots::Slot;
use crate::Shard;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaSample {
    Opening,
    Open(LogSample),
    Offline,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSample {
    pub size_bytes: u64,
    pub log_start: Offset,
    /// The high watermark, if the replica leads and knows it.
    pub latest: Option<NextOffset>,
    /// The last stable offset, under the same condition.
    pub stable: Option<NextOffset>,
    pub is_damaged: bool,
    /// Only the leader of a tiered partition has it.
    pub tier: Option<TierSample>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierSample {
    pub remote_bytes: u64,
    /// About the size of the records that the bucket lacks.
    pub lag_bytes: u64,
}

impl<E: Env> Shard<E> {
    pub(crate) fn sample(&self) -> Vec<(TopicPartition, ReplicaSample)> {
        // A list that grows would touch several times as much new memory.
        let mut samples = Vec::with_capacity(self.slots.len());
        let placement = self.work.node.logs.placement();
        let of_slot = |(id, slot): (&TopicPartition, &Slot<E>)| match slot {
            // It only waits for room, and is not damaged.
            Slot::Opening(_) if placement.is_full(*id) => Some((*id, ReplicaSample::Opening)),
            _ => Some((*id, sample(slot)?)),
        };
        samples.extend(self.slots.iter().filter_map(of_slot));
        samples
    }
}

fn sample<E: Env>(slot: &Slot<E>) -> Option<ReplicaSample> {
    Some(match slot {
        Slot::Deleting(_) => return None,
        Slot::Opening(opening) if opening.failures == 0 => ReplicaSample::Opening,
        Slot::Open(hosted) if !hosted.partition.state.replica.is_offline() => {
            let (replica, log) = (
                &hosted.partition.state.replica,
                &hosted.partition.state.driver.log,
            );
            ReplicaSample::Open(LogSample {
                size_bytes: log.size_bytes(),
                log_start: hosted.partition.state.log_start(),
                latest: replica
                    .latest_offset(partition::Isolation::HighWatermark, None)
                    .ok(),
                stable: replica
                    .latest_offset(partition::Isolation::LastStable, None)
                    .ok(),
                is_damaged: !log.faulty().is_empty()
                    || log.lost_producers().is_some()
                    || hosted.partition.state.condition.is_damaged(),
                tier: hosted.partition.backlog().map(|it| TierSample {
                    remote_bytes: it.head.bytes,
                    lag_bytes: it.bytes,
                }),
            })
        }
        Slot::Opening(_) | Slot::Open(_) | Slot::Offline(..) => ReplicaSample::Offline,
    })
}
