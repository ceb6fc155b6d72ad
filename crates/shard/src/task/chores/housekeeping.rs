//! The periodic check of retention and of expired producers.

use std::ops::Bound;

use env::Env;
use partition::ProducerState;
use types::{ProducerId, TopicPartition, knob};

use crate::Shard;
use crate::task::slots::Slot;
use crate::task::timers::Timer;

/// Each replica needs several syncs to move the start of its log, and the syncs of producers wait
/// behind them. So the logs of a shard take turns.
const RETENTION_PAUSE_MS: i64 = 20;

/// Where the check goes on after a pause.
pub(crate) struct Progress {
    partition: Bound<TopicPartition>,
    producer: Option<ProducerId>,
}

impl Default for Progress {
    fn default() -> Progress {
        Progress {
            partition: Bound::Unbounded,
            producer: None,
        }
    }
}

impl<E: Env> Shard<E> {
    /// Checks the partitions, up to the next one that has work for the disk, or up to many producers.
    pub(crate) fn keep_house(&mut self) {
        let now = self.work.node.now().mono;
        let Progress {
            partition,
            producer: from,
        } = std::mem::take(&mut self.housekeeping);
        let mut producers = 0;
        for (id, slot) in self.slots.range_mut((partition, Bound::Unbounded)) {
            let from = from.filter(|_| partition == Bound::Included(*id));
            let Slot::Open(hosted) = slot else { continue };
            producers += hosted.partition.state.replica.producers().len();
            let stores_ages =
                from.is_none() && hosted.partition.expiry.age(&mut hosted.partition.state);
            if stores_ages {
                self.work.dirty.push(*id);
            }
            let producer = hosted.partition.expire_producers(&mut self.work, from);
            let partition = if producer.is_some() {
                Bound::Included(*id)
            } else if hosted.partition.clean_up(&mut self.work)
                || stores_ages
                || producers >= knob!("producers in a step of expiry": ProducerState::EXPIRY_STEP)
            {
                Bound::Excluded(*id)
            } else {
                continue;
            };
            self.housekeeping = Progress {
                partition,
                producer,
            };
            let next = now.after_ms(RETENTION_PAUSE_MS);
            return self.work.timers.add(next, Timer::Housekeeping);
        }
        self.work.node.config.ledger.watch(now);
        self.tails.retain(|id| self.slots.contains_key(id));
        self.begin_checkpoints();
        let next = now.after_ms(self.work.node.config.retention_check_ms);
        self.work.timers.add(next, Timer::Housekeeping);
    }
}
