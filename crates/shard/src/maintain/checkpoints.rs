//! Decides when logs write a checkpoint for recovery (docs/internals/storage.md).

use env::Env;
use types::knob;

use super::queue::Chore::Checkpoint;
use crate::Shard;
use crate::partition::Partition;
use crate::task::slots::Slot;
use crate::task::work::Work;

/// A busy log gets a checkpoint when it has grown by this much.
const BUSY_DISTANCE: u32 = 64 << 20;
/// A slow log gets one after each check of retention, if it has grown by this much.
const SLOW_DISTANCE: u32 = 1 << 20;
/// Both must also have grown by so many times the size of the checkpoint.
const GROWTH_MIN: usize = 8;
/// The distance of the checkpoints in memory. A truncation reads about so much, twice.
const MEMORY_DISTANCE: u32 = 1 << 20;
/// A checkpoint can have megabytes, so the slow logs of a shard take turns.
const PAUSE_MS: i64 = 100;

impl<E: Env> Shard<E> {
    /// Queues all logs, unless some still wait since the last check of retention.
    pub(super) fn begin_checkpoints(&mut self) {
        let line = self.work.maintenance.line_mut(Checkpoint);
        if line.waiting.is_empty() {
            line.waiting.extend(self.slots.keys().rev());
            self.next_checkpoint();
        }
    }

    pub(super) fn next_checkpoint(&mut self) {
        let now = self.work.now().mono;
        let Work {
            maintenance,
            dirty,
            timers,
            ..
        } = &mut self.work;
        maintenance.rang(Checkpoint, now);
        while let Some(id) = maintenance.line_mut(Checkpoint).waiting.pop_front() {
            let Some(Slot::Open(hosted)) = self.slots.get_mut(&id) else {
                continue;
            };
            let Partition {
                replica, driver, ..
            } = &mut hosted.partition;
            if replica.high_watermark() == replica.log_end() {
                driver.log.forget_checkpoints_in_memory();
            }
            let distance = hosted.partition.checkpoint_distance(
                knob!("bytes between checkpoints of a slow log": SLOW_DISTANCE, 100..=4_000),
            );
            if hosted.partition.checkpoint(distance) {
                dirty.push(id);
                let next = Some(now.after_ms(PAUSE_MS));
                return maintenance.wake_at(timers, Checkpoint, next);
            }
        }
    }
}

impl<E: Env> Partition<E> {
    /// Called after each disk operation.
    pub fn checkpoint_if_far(&mut self, work: &Work<E>) {
        let is_early = work.env.buggify("early checkpoint");
        let (distance, in_memory) = match is_early {
            true => (0, 0),
            false => (
                self.checkpoint_distance(
                    knob!("bytes between checkpoints of a busy log": BUSY_DISTANCE, 500..=8_000),
                ),
                knob!("bytes between checkpoints in memory": MEMORY_DISTANCE, 100..=4_000),
            ),
        };
        if self.is_in_step() {
            let (state, committed) = (self.replica.log_state(), self.replica.high_watermark());
            (self.driver.log).checkpoint_in_memory(state, in_memory, committed);
        }
        // Otherwise the first write after a restart would cause one in each large log.
        if !self.driver.log.is_near_clean_start(distance) {
            self.checkpoint(distance);
        }
    }

    fn checkpoint_distance(&self, least: u32) -> u32 {
        let growth = GROWTH_MIN * self.driver.log.checkpoint_bytes(self.replica.log_state());
        growth.clamp(least as usize, u32::MAX as usize) as u32
    }

    /// Returns whether the last one was at least `distance` bytes back, and a new one is noted.
    fn checkpoint(&mut self, distance: u32) -> bool {
        self.is_in_step() && (self.driver.log).checkpoint(self.replica.log_state(), distance)
    }

    /// Whether the state of the replica is that of the log.
    fn is_in_step(&self) -> bool {
        self.driver.is_sound() && self.cut.is_none() && !self.replica.is_offline()
    }
}
