//! Compaction of one log: whether a pass is due, and what its results mean for the log.

use env::{Clock, Entropy, Env, watch};
use metadata::TopicConfig;
use partition::Fence;
use rand_core::Rng;
use storage::upkeep::compaction::{
    CompactionConfig, CompactionError, CompactionOrder, Dirt, Pass, Replacement,
};
use storage::{Logs, ReadPlan};
use types::{TopicPartition, Wall};

use super::cleaner::{PassPace, Place};
use crate::state::PartitionState;
use crate::write::copies::settled;

/// The smallest size of a read, even if `log.cleaner.io.buffer.size` is lower.
const PIECE_BYTES_MIN: usize = 4096;

#[derive(Default)]
pub(crate) struct Compaction {
    /// Dropping this stops the running pass.
    wanted: Option<watch::Sender<()>>,
}

/// A pass. It runs beside the shard.
pub(crate) struct Running<E: Env> {
    pub partition: TopicPartition,
    pass: Pass<E::Disk>,
    pace: PassPace<E>,
}

impl<E: Env> Running<E> {
    /// Runs until the log must process a result.
    pub async fn next(mut self) -> Step<E> {
        let reached = self.pass.next(&self.pace).await;
        Step {
            running: self,
            reached,
        }
    }
}

/// A result of a pass that the log must process.
pub(crate) struct Step<E: Env> {
    pub running: Running<E>,
    reached: Result<Option<Replacement<E::Disk>>, CompactionError>,
}

impl<E: Env> Step<E> {
    pub fn replaces_segments(&self) -> bool {
        matches!(self.reached, Ok(Some(_)))
    }
}

/// What to do after a result.
pub(crate) enum Next<E: Env> {
    Step(Box<Running<E>>),
    Done,
    /// If the pass has met damage, this read finds the damaged range, and that starts the repair.
    Failed(Option<(Fence, Box<ReadPlan<E::Disk>>)>),
}

impl Compaction {
    pub fn is_running(&self) -> bool {
        self.wanted.is_some()
    }

    /// Starts a pass.
    pub fn start<E: Env>(
        &mut self,
        state: &mut PartitionState<E>,
        place: Place,
    ) -> Option<Running<E>> {
        let partition = state.id;
        let cleaner = state.node.config.cleaner.config();
        let threads = cleaner.threads.max(1);
        let stream = partition.partition.0 as u64;
        let mut random = state.node.env.entropy().stream("compaction", stream);
        let piece_bytes = match state.node.env.buggify("compaction reads single batches") {
            true => 1,
            // Half of the memory is for reading, half for writing.
            false => (cleaner.io_buffer_size / threads / 2).max(PIECE_BYTES_MIN),
        };
        let key_bytes_max = match state.node.env.buggify("compaction has no memory for keys") {
            true => 0,
            false => cleaner.dedupe_buffer_size / threads,
        };
        let (env, logs) = (&state.node.env, &state.node.logs);
        let (config, now) = without_jumps(env, logs, local_settings(&state.config)?);
        let stable = settled(state, state.replica.last_stable_offset());
        let pass = (state.driver.log)
            .compaction()
            .start_compaction(CompactionOrder {
                config,
                now,
                stable,
                is_fully_replicated: state.registration.isr.len()
                    == state.registration.replicas.len(),
                producers: state.replica.producers().clone(),
                key_bytes_max,
                key_load: cleaner.io_buffer_load_factor.get(),
                secret: [random.next_u64(), random.next_u64()],
                piece_bytes,
                unpacked_max: state.node.config.decompressed_bytes_max,
            })?;
        let pass = match state.registration.replicas.len() {
            ..=1 => pass,
            _ => pass.among_replicas(),
        };
        let (wanted, is_wanted) = watch::channel(());
        self.wanted = Some(wanted);
        let pace = PassPace::new(state.node.env.clone(), place, is_wanted);
        Some(Running {
            partition,
            pass,
            pace,
        })
    }

    /// Applies the result of a pass to the log.
    pub fn take_over<E: Env>(&mut self, state: &mut PartitionState<E>, step: Step<E>) -> Next<E> {
        let mut running = step.running;
        let next = match step.reached {
            Ok(Some(replacement)) => {
                let log = &mut state.driver.log;
                if (log.maintenance().replace_segments(replacement)
                    || log.compaction().resume_compaction(&mut running.pass))
                    && !state.node.env.buggify("compaction ends early")
                {
                    return Next::Step(Box::new(running));
                }
                Next::Done
            }
            Ok(None) => {
                let compacted = running.pass.compacted();
                (state.driver.log)
                    .maintenance()
                    .finish_compaction(Ok(compacted));
                let stats = running.pass.stats();
                tracing::info!(
                    topic = &*state.topic,
                    partition = state.id.partition.0,
                    upto = compacted.0,
                    bytes_read = stats.bytes_read,
                    bytes_written = stats.bytes_written,
                    keys = stats.keys,
                    key_bytes = stats.key_bytes,
                    "compacted"
                );
                Next::Done
            }
            Err(CompactionError::Stopped) => Next::Done,
            Err(_)
                if (state.driver.log)
                    .compaction()
                    .resume_compaction(&mut running.pass) =>
            {
                return Next::Step(Box::new(running));
            }
            Err(error) => {
                (state.driver.log)
                    .maintenance()
                    .finish_compaction(Err(&error));
                let log = &state.driver.log;
                let check = match error {
                    CompactionError::Damaged { offset, .. } => {
                        log.reads().read(offset, log.log_end_offset(), 1, true).ok()
                    }
                    _ => None,
                };
                tracing::warn!(event = "compaction_failed",
                    topic = &*state.topic, partition = state.id.partition.0, %error,
                    "a compaction ended early: it is tried again later");
                Next::Failed(check.map(|it| (state.replica.fence(), Box::new(it))))
            }
        };
        self.wanted = None;
        next
    }
}

/// Returns whether it rolls.
pub(crate) fn roll_if_overdue<E: Env>(state: &mut PartitionState<E>) -> bool {
    let (log, now) = (&mut state.driver.log, state.node.now().wall);
    let is_overdue = log.pressure().allows_new_files()
        && local_settings(&state.config).is_some_and(|it| log.compaction().is_overdue(now, &it));
    if is_overdue {
        log.roll(state.replica.log_state(), now);
    }
    is_overdue
}

/// What a pass would compact, if one is due.
pub(crate) fn dirt<E: Env>(state: &PartitionState<E>) -> Option<Dirt> {
    let is_ready = state.driver.is_sound() && state.driver.log.compaction().can_compact();
    let settings = local_settings(&state.config).filter(|_| is_ready)?;
    let stable = settled(state, state.replica.last_stable_offset());
    let (settings, now) = without_jumps(&state.node.env, &state.node.logs, settings);
    let dirt = state.driver.log.compaction().dirt(stable, now, &settings);
    dirt.is_due(&settings).then_some(dirt)
}

/// The time for a pass, without recent jumps of the wall clock, and the settings that go with it. So no
/// tombstone goes early, and no record is compacted early. New horizons and the longest lag still follow the wall clock.
pub(crate) fn without_jumps<E: Env>(
    env: &E,
    logs: &Logs<E::Disk>,
    mut config: CompactionConfig,
) -> (CompactionConfig, Wall) {
    let (wall, limit_ms) = (
        env.clock().wall(),
        config.delete_retention_ms.max(config.lag_ms_min),
    );
    let lead_ms = logs.clock_jumps().lead_ms(env.clock(), limit_ms);
    config.delete_retention_ms = config.delete_retention_ms.saturating_add(lead_ms);
    config.lag_ms_max = config.lag_ms_max.saturating_sub(lead_ms);
    (config, Wall(wall.0.saturating_sub(lead_ms)))
}

/// Only the bucket of a tiered topic is compacted. A local pass could drop a tombstone before its upload.
fn local_settings(config: &TopicConfig) -> Option<CompactionConfig> {
    settings(config).filter(|_| config.tiering.is_none())
}

/// The compaction settings of a topic, if it is compacted.
pub(crate) fn settings(config: &TopicConfig) -> Option<CompactionConfig> {
    config.compacts().then_some(CompactionConfig {
        dirty_ratio_min: config.compaction.min_cleanable_dirty_ratio.get(),
        lag_ms_min: config.compaction.min_compaction_lag_ms,
        lag_ms_max: config.compaction.max_compaction_lag_ms,
        delete_retention_ms: config.compaction.delete_retention_ms,
    })
}
