//! Decides when a log writes a checkpoint for recovery (docs/internals/storage.md).

use env::Env;
use types::knob;

use crate::state::PartitionState;

/// A busy log gets a checkpoint when it has grown by this much.
const BUSY_DISTANCE: u32 = 64 << 20;
/// A slow log gets one after each check of retention, if it has grown by this much.
const SLOW_DISTANCE: u32 = 1 << 20;
/// Both must also have grown by so many times the size of the checkpoint.
const GROWTH_MIN: usize = 8;
/// The distance of the checkpoints in memory. A truncation reads about so much, twice.
const MEMORY_DISTANCE: u32 = 1 << 20;

/// Called after each disk operation.
pub(crate) fn write_if_far<E: Env>(state: &mut PartitionState<E>) {
    let is_early = state.node.env.buggify("early checkpoint");
    let (distance, in_memory) = match is_early {
        true => (0, 0),
        false => (
            distance_of(
                state,
                knob!("bytes between checkpoints of a busy log": BUSY_DISTANCE, 500..=8_000),
            ),
            knob!("bytes between checkpoints in memory": MEMORY_DISTANCE, 100..=4_000),
        ),
    };
    if is_in_step(state) {
        let (log_state, committed) = (state.replica.log_state(), state.replica.high_watermark());
        (state.driver.log)
            .maintenance()
            .checkpoint_in_memory(log_state, in_memory, committed);
    }
    // Otherwise the first write after a restart would cause one in each large log.
    if !state.driver.log.is_near_clean_start(distance) {
        write(state, distance);
    }
}

/// Called after each check of retention. Returns whether the log writes one.
pub(crate) fn write_if_slow<E: Env>(state: &mut PartitionState<E>) -> bool {
    if state.replica.high_watermark() == state.replica.log_end() {
        (state.driver.log)
            .maintenance()
            .forget_checkpoints_in_memory();
    }
    let least = knob!("bytes between checkpoints of a slow log": SLOW_DISTANCE, 100..=4_000);
    write(state, distance_of(state, least))
}

fn distance_of<E: Env>(state: &PartitionState<E>, least: u32) -> u32 {
    let growth = GROWTH_MIN
        * (state.driver.log)
            .contents()
            .checkpoint_bytes(state.replica.log_state());
    growth.clamp(least as usize, u32::MAX as usize) as u32
}

/// Returns whether the last one was at least `distance` bytes back, and a new one is noted.
fn write<E: Env>(state: &mut PartitionState<E>, distance: u32) -> bool {
    is_in_step(state)
        && state.driver.log.pressure().allows_new_files()
        && (state.driver.log)
            .maintenance()
            .checkpoint(state.replica.log_state(), distance)
}

/// Whether the state of the replica is that of the log.
fn is_in_step<E: Env>(state: &PartitionState<E>) -> bool {
    state.driver.is_sound() && state.cut.is_none() && !state.replica.is_offline()
}
