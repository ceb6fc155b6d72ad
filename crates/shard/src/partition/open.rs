//! Opens and deletes the logs of a shard.

use env::{Clock, Disk, Env};
use flow::reminder::Reminder;
use flow::wait::rare_pause;
use metadata::{PartitionRegistration, TopicConfig};
use partition::{Cut, Fence, ProducerRow, Tip};
use storage::dirs::placement::{Assignment, Placement};
use storage::error::StorageError;
use storage::log::Log;
use storage::log::driver::RETRY_MS;
use storage::recovery::Recovered;
use storage::{LogConfig, LogIdentity, Logs};
use types::{BrokerId, Mono, NextOffset, TopicPartition, Uuid, Wall, sometimes};

use super::recovery::Tally;
use crate::ShardConfig;
use crate::message::Install;
use crate::task::work::{Job, Work};

/// An open log, with what recovery found.
pub(crate) struct OpenLog<E: Env> {
    pub log: Log<E::Disk>,
    pub recovered: partition::Recovered,
    /// The numbers for the summary.
    pub tally: Tally,
}

impl<E: Env> OpenLog<E> {
    /// Raises the high watermark to the end of `committed`, if the log has those records.
    pub fn recall_committed(&mut self, committed: Option<Tip>) {
        let found = &mut self.recovered;
        if let Some(tip) = committed.filter(|it| it.is_in(&found.log.epochs, found.log_end))
            && found.high_watermark < Some(tip.end)
        {
            found.high_watermark = Some(tip.end);
            self.log.set_high_watermark(tip.end);
        }
    }
}

/// Where an open log comes from.
pub(crate) enum Source<E: Env> {
    Disk(Mode),
    /// What is left of this log after the cut.
    Cut {
        log: Box<Log<E::Disk>>,
        cut: Cut,
        /// A log that starts anew has these.
        producers: Vec<ProducerRow>,
        /// Whether the records that go are copied first.
        keeps_tail: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// A missing log is an error.
    Existing,
    OrCreate,
    /// If the log cannot be opened, it is set aside and an empty one takes its place.
    OrReplace,
}

/// How many logs a shard opens at once. Each needs kilobytes meanwhile, and thousands would leave
/// holes between the allocations that stay.
pub(crate) const OPENINGS_MAX: u32 = 64;
/// The longest pause after a log could not be opened because of a lack of descriptors or memory.
const PAUSE_MS_MAX: i64 = 8_000;

/// The pause after this number of failures.
pub(crate) fn pause_ms(failures: u32) -> i64 {
    types::backoff_ms(RETRY_MS, failures, PAUSE_MS_MAX)
}

/// Logs that cannot be opened now. This is logged when it starts, each minute while it lasts, and
/// when it is over.
#[derive(Default)]
pub(crate) struct OpenFailures {
    waiting: usize,
    warning: Reminder,
}

impl OpenFailures {
    /// A log could not be opened.
    pub fn add(&mut self, now: Mono, is_new: bool, install: &Install, error: &StorageError) {
        self.waiting += usize::from(is_new);
        if self.warning.rings(now) || (is_new && self.waiting == 1) {
            tracing::warn!(event = "log_open_delayed",
                topic = &*install.topic, partition = install.partition.partition.0, %error,
                waiting = self.waiting, "logs cannot be opened for now: trying again");
        }
    }

    /// A log could be opened now, or is not needed any more.
    pub fn remove(&mut self) {
        self.waiting -= 1;
        if self.waiting == 0 {
            tracing::info!("every log that could not be opened is open");
        }
    }
}

/// The settings of a log, from those of its topic.
pub(crate) fn log_config<E: Env>(
    work: &Work<E>,
    id: TopicPartition,
    config: &TopicConfig,
) -> LogConfig {
    let (retention_ms, retention_bytes) = match config.tiering {
        Some(tiering) => (tiering.local_retention_ms, tiering.local_retention_bytes),
        None if config.deletes() => (config.retention_ms, config.retention_bytes),
        // Without `delete` in the policy, records are not deleted by age or size.
        None => (None, None),
    };
    let settings = LogConfig {
        segment_bytes: u32::try_from(config.segment_bytes)
            .unwrap_or(u32::MAX)
            .min(work.node.config.segment_bytes_max),
        segment_ms: segment_ms(id, config),
        index_interval_bytes: u32::try_from(config.index_interval_bytes).unwrap_or(0),
        index_max_bytes: u32::try_from(config.segment_index_bytes).unwrap_or(u32::MAX),
        retention_ms: retention_ms.unwrap_or(-1),
        retention_bytes: retention_bytes
            .map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
        is_tiered: config.tiering.is_some_and(|it| it.uploads),
        // Ottla always allocates disk space in steps that grow with the log, even without Kafka's
        // `preallocate`. So small logs stay small, and a large log does not run out of space during
        // a write.
        preallocate: true,
        mode: work.node.config.open_mode,
        ..LogConfig::default()
    };
    buggify(&work.node.env, settings)
}

/// The age at which a log closes its segment. Each log keeps its share of the jitter for good.
fn segment_ms(id: TopicPartition, config: &TopicConfig) -> i64 {
    let age_ms = match config.compacts() {
        // Only closed segments are compacted, so they must be closed in time.
        true => (config.segment_ms).min(config.compaction.max_compaction_lag_ms),
        false => config.segment_ms,
    };
    // Steps of the golden ratio spread any number of partitions evenly.
    let steps = (id.partition.0 as u32).wrapping_mul(0x9e37_79b9);
    let share = records::crc32c(&id.topic_id.0).wrapping_add(steps);
    // Logs that got their first records together must not all sync and close their files together.
    let jitter_ms = i128::from(config.segment_jitter_ms.clamp(age_ms / 1_000, age_ms));
    age_ms - ((jitter_ms * i128::from(share)) >> 32) as i64
}

pub(crate) fn identity(
    config: &ShardConfig,
    partition: TopicPartition,
    topic: &str,
) -> LogIdentity {
    LogIdentity {
        cluster_id: Some(config.cluster_id.digest()),
        topic_id: partition.topic_id,
        topic: topic.to_owned(),
        partition: partition.partition,
    }
}

/// Starts to open the log of a partition.
pub(crate) fn open<E: Env>(work: &mut Work<E>, install: &Install, source: Source<E>) {
    let (fence, config, partition) = (work.next_fence(), &work.node.config, install.partition);
    let identity = identity(config, partition, &install.topic);
    let mut settings = log_config(work, install.partition, &install.config);
    // The metadata include this process's registration, so they are newer than all batches of earlier ones.
    settings.leader_epoch_max = Some(install.registration.leader_epoch);
    let (env, logs) = (work.node.env.clone(), work.node.logs.clone());
    let assignment = assignment(
        &install.registration,
        config.me,
        install.working_dirs,
        logs.placement(),
    );
    if matches!(source, Source::Disk(Mode::OrReplace)) {
        logs.placement().leave_absent_dir(partition);
    }
    let permits = match source {
        Source::Disk(_) if env.buggify("log opens alone") => OPENINGS_MAX,
        Source::Disk(_) => 1,
        // A log that is being cut holds its directory, for which the owners of all permits could wait.
        _ => 0,
    };
    let openings = work.openings.clone();
    work.jobs.push(Box::pin(async move {
        rare_pause(&env, "log opens late", 100).await;
        // Thousands of logs can wait for permits. The boxes keep each small meanwhile.
        if let Err(error) = Box::pin(logs.place(&identity, assignment)).await {
            return Job::Opened(partition, Box::new(Err(error)));
        }
        let _permits = openings.acquire_many(permits).await;
        let result = Box::pin(open_now(&env, &logs, identity, settings, source, fence)).await;
        Job::Opened(partition, Box::new(result))
    }));
}

async fn open_now<E: Env>(
    env: &E,
    logs: &Logs<E::Disk>,
    identity: LogIdentity,
    settings: LogConfig,
    source: Source<E>,
    fence: Fence,
) -> Result<OpenLog<E>, StorageError> {
    let (partition, wall) = (identity.topic_partition(), env.clock().wall());
    // The boxes keep the rare cases from making this future larger.
    let result = match source {
        Source::Disk(Mode::Existing) => logs.open_existing(identity, settings, wall).await,
        Source::Disk(Mode::OrCreate) => logs.open(identity, settings, wall).await,
        Source::Cut {
            mut log,
            cut,
            producers,
            keeps_tail,
        } => {
            if keeps_tail {
                *log = Box::pin(keep_tail(logs, &identity, *log, cut.end(), wall)).await?;
            }
            match cut {
                Cut::Truncate { to } => Box::pin(logs.truncate(*log, to, wall)).await,
                Cut::Restart { at } => Box::pin(logs.restart_at(*log, at, producers, wall)).await,
            }
        }
        Source::Disk(Mode::OrReplace) => {
            Box::pin(open_or_replace(env, logs, identity, settings, wall)).await
        }
    };
    result.map(|(log, found)| {
        env.observe(env::Seen::LogOpened {
            partition,
            log_start: found.log_start,
            log_end: found.log_end,
            clean: found.clean,
        });
        for range in found.faulty.iter().chain(&log.lost_producers()) {
            env.observe(env::Seen::Faulty {
                partition,
                from: range.from,
                to: range.to,
            });
        }
        if found.torn_bytes > 0 {
            tracing::info!(
                event = "torn_tail_cut",
                ?partition,
                bytes = found.torn_bytes,
                "a torn tail was cut off"
            );
        }
        OpenLog {
            log,
            tally: Tally::of_log(&found),
            recovered: recovered(env.clock().mono(), fence, found),
        }
    })
}

async fn keep_tail<D: Disk>(
    logs: &Logs<D>,
    identity: &LogIdentity,
    log: Log<D>,
    from: NextOffset,
    now: Wall,
) -> Result<Log<D>, StorageError> {
    let (log, dir) = logs.keep_from(log, from, now).await?;
    tracing::error!(event = "committed_records_kept",
        topic = identity.topic, partition = identity.partition.0,
        from = from.0, to = log.log_end_offset().0, dir = %dir.display(),
        "the leader lacks committed records, and has committed others at their offsets, as after a restore of its disk. \
         They are kept in this directory: see docs/operating/snapshots.md");
    Ok(log)
}

async fn open_or_replace<E: Env>(
    env: &E,
    logs: &Logs<E::Disk>,
    identity: LogIdentity,
    settings: LogConfig,
    now: Wall,
) -> Result<(Log<E::Disk>, Recovered), StorageError> {
    let was_held = logs.release(&identity).await?;
    match logs.open(identity.clone(), settings.clone(), now).await {
        Ok((log, found)) if was_held => {
            let (partition, to) = (identity.topic_partition(), found.log_end);
            env.observe(env::Seen::Truncated { partition, to });
            Ok((log, found))
        }
        Err(error) if !error.is_full() && !error.is_starved() => {
            sometimes!(Uncommon: "a log that cannot be opened is replaced");
            let (partition, to) = (identity.topic_partition(), NextOffset(0));
            env.observe(env::Seen::Truncated { partition, to });
            logs.replace(identity, settings, now).await
        }
        opened => opened,
    }
}

/// Makes rare paths of the log common in the simulator.
fn buggify(env: &impl Env, mut settings: LogConfig) -> LogConfig {
    if env.buggify("log keeps no tail in memory") {
        settings.tail_cache_bytes = 0;
    }
    if env.buggify("log writes small jobs with direct I/O") {
        settings.direct_bytes_min = 0;
    }
    if env.buggify("log changes between buffered and direct I/O") {
        settings.direct_bytes_min = 400;
    }
    if env.buggify("claim has room for few digests") {
        settings.claim_digests_max = 2;
    }
    if env.buggify("log indexes every batch") {
        settings.index_interval_bytes = 0;
    }
    if env.buggify("log allocates no space in advance") {
        settings.preallocate = false;
    }
    settings
}

/// The input for the replica.
fn recovered(now: Mono, fence: Fence, mut found: Recovered) -> partition::Recovered {
    found.state.producers.heard_of_all(now);
    partition::Recovered {
        fence,
        log_start: found.log_start,
        log_end: found.log_end,
        durable_end: found.log_end,
        high_watermark: found.high_watermark,
        log: found.state,
    }
}

/// How often a deletion is repeated on a full disk. A stop of the node waits for it.
const DELETIONS_MAX: usize = 20;

/// Starts to delete the log of a partition. `log` is `None` if it is not open.
pub(crate) fn delete<E: Env>(work: &mut Work<E>, install: &Install, log: Option<Log<E::Disk>>) {
    let (logs, partition) = (work.node.logs.clone(), install.partition);
    let identity = identity(&work.node.config, partition, &install.topic);
    let (env, home) = (work.node.env.clone(), logs.placement().home_of(partition));
    let ran_out = home.ran_out.clone();
    work.jobs.push(Box::pin(async move {
        let mut result = match log {
            Some(log) => logs.delete(log).await,
            None => logs.delete_closed(&identity).await,
        };
        // The new name of the directory can need a block of the reserve.
        for _ in 0..DELETIONS_MAX {
            if !result.as_ref().is_err_and(StorageError::is_full) {
                break;
            }
            ran_out.notify_one();
            flow::wait::pause(&env, RETRY_MS).await;
            result = logs.delete_closed(&identity).await;
        }
        Job::Deleted(partition, result)
    }));
}

/// Where the metadata expects the replica on the broker `me`.
fn assignment(
    registration: &PartitionRegistration,
    me: BrokerId,
    working_dirs: usize,
    placement: &Placement,
) -> Assignment {
    let online: Vec<Uuid> = placement.online().filter_map(|dir| dir.id).collect();
    if registration.lacks_directory(me, &online) {
        return Assignment::Lost;
    }
    registration
        .directory(me)
        .map_or(Assignment::Unknown { working_dirs }, Assignment::Directory)
}

#[cfg(test)]
mod tests {
    use types::Uuid;

    use super::*;

    #[test]
    fn jitter_spreads_the_partitions_of_a_topic() {
        let ages = |segment_jitter_ms| {
            let config = TopicConfig {
                segment_ms: 1_000_000,
                segment_jitter_ms,
                ..TopicConfig::default()
            };
            let id = |index| TopicPartition::new(Uuid([7; 16]), index);
            let mut ages = Vec::from_iter((0..10).map(|it| segment_ms(id(it), &config)));
            ages.sort_unstable();
            ages
        };
        for (jitter_ms, lowest) in [(0, 999_001), (500_000, 500_001), (i64::MAX, 1)] {
            let ages = ages(jitter_ms);
            assert!(ages[0] >= lowest && ages[9] <= 1_000_000, "{ages:?}");
            let gap_min = (1_000_000 - lowest) / 50;
            assert!(
                ages.windows(2).all(|it| it[1] - it[0] > gap_min),
                "{ages:?}"
            );
        }
    }
}
