//! The shards of a node.

use std::future::poll_fn;
use std::sync::Arc;

use env::entropy::fresh_id;
use env::{Clock, Either, Entropy, Env, Spawner, Task, race, watch};
use group::GroupConfig;
use metadata::Image;
use shard::flight::{FlightRecorder, ShardRecorder};
use shard::ledger::Ledger;
use shard::{
    Cleaner, Errands, FirstBatches, Holds, Replication, Shard, ShardConfig, ShardMessage, Tiers,
};
use storage::Logs;
use storage::write::journal::Size;
use tokio::sync::{mpsc, oneshot};
use types::Mono;

use super::observer::Observer;
use crate::config::BrokerConfig;

/// The highest number of messages that wait for a shard.
const QUEUE: usize = 1024;

pub(super) struct ShardTasks<E: Env> {
    pub queues: Vec<mpsc::Sender<ShardMessage<E::Disk>>>,
    pub first_batches: Arc<FirstBatches>,
    pub holds: Arc<Holds>,
    pub ledger: Arc<Ledger>,
    pub flight_recorder: Option<FlightRecorder>,
    tasks: Vec<<E::Spawner as Spawner>::Task>,
    /// The writers of the journals. Each ends when its sender is dropped.
    journals: Vec<(oneshot::Sender<()>, <E::Spawner as Spawner>::Task)>,
}

impl<E: Env> ShardTasks<E> {
    /// Starts empty shards.
    pub fn start(
        env: &E,
        logs: &Logs<E::Disk>,
        config: &BrokerConfig,
        image: &watch::Receiver<Arc<Image>>,
        replication: &Arc<Replication>,
        tiers: &Option<Arc<Tiers>>,
        errands: Arc<Errands>,
    ) -> ShardTasks<E> {
        let cleaner = Cleaner::new(image.clone());
        let ledger = Ledger::new(image.clone(), config.limits.loaded_state_bytes_max);
        let image = image.borrow().clone();
        let settings = image.broker_config();
        let shard_config = ShardConfig {
            cluster_id: image.cluster_id(),
            me: config.node_id,
            shards: config.shards,
            open_mode: config.open_mode,
            segment_bytes_max: config.limits.segment_bytes_max,
            cache_bytes: usize::try_from(settings.log_cache_bytes).unwrap_or(usize::MAX)
                / config.shards.max(1),
            retention_check_ms: settings.log_retention_check_interval_ms,
            decompressed_bytes_max: config.limits.decompressed_bytes_max,
            group: Arc::new(group_config(&image)),
            transactions: txn::TransactionConfig {
                timeout_ms_max: settings.transaction_max_timeout_ms,
                id_expiration_ms: settings.transactional_id_expiration_ms,
                expiration_check_ms: settings
                    .transaction_remove_expired_transaction_cleanup_interval_ms,
                wait_ms_max: settings.add_partitions_to_txn_retry_backoff_max_ms,
                first_epoch: types::ProducerEpoch(0),
            },
            errands,
            cleaner,
            first_batches: Arc::default(),
            holds: Arc::default(),
            ledger,
            replication: replication.clone(),
            tiers: tiers.clone(),
            followers_serve: settings.replica_selector_is_rack_aware,
            observer: (config.observer.clone()).map(|it| Arc::new(Observer(it)) as _),
        };
        let count = config.shards.max(1);
        let flight_recorder = (usize::try_from(settings.flight_recorder_bytes).ok())
            .filter(|bytes| *bytes > 0)
            .map(|bytes| FlightRecorder::new(bytes, count));
        let (queues, tasks) = (0..count)
            .map(|index| {
                let is_short = env.buggify("shard has a short queue");
                let (queue, mailbox) = mpsc::channel(if is_short { 1 } else { QUEUE });
                let mut shard =
                    Shard::new(env.clone(), logs.clone(), shard_config.clone(), mailbox);
                let recorder = flight_recorder.as_ref().map(|it| it.shard(index));
                shard.record_with(recorder.clone());
                let mut run = Box::pin(shard.run());
                let watched = poll_fn(move |cx| {
                    let _watch = recorder.as_ref().map(ShardRecorder::watch);
                    run.as_mut().poll(cx)
                });
                (queue, env.spawner().spawn("shard", watched))
            })
            .unzip();
        ShardTasks {
            queues,
            first_batches: shard_config.first_batches,
            holds: shard_config.holds,
            ledger: shard_config.ledger,
            flight_recorder,
            tasks,
            journals: start_journals(env, logs, config, settings.disk_journal_copies),
        }
    }

    /// Closes all logs, and stops the shards at `deadline` at the latest. Returns whether all
    /// records are durable.
    pub async fn stop<C: Clock>(self, clock: &C, deadline: Mono) -> bool {
        let mut closed = Vec::with_capacity(self.queues.len());
        for queue in &self.queues {
            let (reply, done) = oneshot::channel();
            let _ = queue.send(ShardMessage::Stop(reply)).await;
            closed.push(done);
        }
        let all_closed = async {
            let mut is_clean = true;
            for done in closed {
                // If the channel was dropped, the shard has ended.
                is_clean &= done.await == Ok(true);
            }
            is_clean
        };
        let closed = race(all_closed, clock.sleep_until(deadline)).await;
        if closed == Either::Second(()) {
            tracing::error!(
                event = "unclean_stop",
                "the time to stop is over, and some logs are not closed yet"
            );
        }
        for task in self.tasks {
            task.abort();
        }
        for (keep_running, writer) in self.journals {
            drop(keep_running);
            race(writer.ended(), clock.sleep_until(deadline)).await;
        }
        closed == Either::First(true)
    }
}

fn start_journals<E: Env>(
    env: &E,
    logs: &Logs<E::Disk>,
    config: &BrokerConfig,
    copies: i32,
) -> Vec<(oneshot::Sender<()>, <E::Spawner as Spawner>::Task)> {
    let (limits, mode) = (&config.limits, config.open_mode);
    let copies = copies.unsigned_abs().into();
    let size = Size::new(limits.journal_bytes, limits.journal_bytes_max, copies);
    let mut random = env.entropy().stream("journals", 0);
    let dirs = logs.placement().dirs().iter().enumerate();
    let start = |(index, _)| {
        let id = fresh_id(&mut random);
        let writer = logs.journal_writer(index, env.clock().clone(), id, size, mode);
        let (keep_running, stop) = oneshot::channel();
        let run = Box::pin(writer.run(async { drop(stop.await) }));
        (keep_running, env.spawner().spawn("journal", run))
    };
    dirs.filter(|(_, dir)| dir.is_online()).map(start).collect()
}

fn group_config(image: &Image) -> GroupConfig {
    let config = image.broker_config();
    GroupConfig {
        // Whoever sets the delay expects members that start further apart.
        initial_rebalance_quiet_ms: match image.layers().is_set("group.initial.rebalance.delay.ms")
        {
            true => config.group_initial_rebalance_delay_ms,
            false => GroupConfig::default().initial_rebalance_quiet_ms,
        },
        initial_rebalance_delay_ms: config.group_initial_rebalance_delay_ms,
        session_timeout_ms_min: config.group_min_session_timeout_ms,
        session_timeout_ms_max: config.group_max_session_timeout_ms,
        size_max: usize::try_from(config.group_max_size).unwrap_or(usize::MAX),
        offset_metadata_bytes_max: usize::try_from(config.offset_metadata_max_bytes).unwrap_or(0),
        commit_timeout_ms: config.offsets_commit_timeout_ms,
        offsets_retention_ms: config.offsets_retention_ms,
        offsets_retention_check_interval_ms: config.offsets_retention_check_interval_ms,
        batch_bytes_max: usize::try_from(config.message_max_bytes).unwrap_or(0),
        ..GroupConfig::default()
    }
}
