//! Several log directories (`log.dirs`, KIP-858): opens them, and notices when one fails.
//!
//! [`storage::placement`] knows which log is where, and [`assignments`] tells the controller. When a
//! directory fails, the node closes its logs, and the next heartbeat makes the controller elect other
//! leaders for them. The first directory has the metadata log, so the node cannot run without it.

pub(crate) mod assignments;
pub(crate) mod committed;
pub(crate) mod hangs;
mod journal_disk;
pub(crate) mod moves;
mod probes;

use std::sync::Arc;

use env::{Disk, Entropy, Env};
use flow::wait::pause;
use metadata::names::METADATA_TOPIC;
use shard::{ShardMessage, Shards};
use storage::dir::LogDir;
use storage::{Logs, StorageError};
use types::TopicPartition;

use crate::cluster::{ClusterView, fresh_id};
use crate::config::BrokerConfig;

pub(crate) use storage::placement::DataDir;

const LOGGER: &str = "ottla_broker::log_dirs";

const PROBE_INTERVAL_MS: i64 = 1_000;

/// What the tasks that watch the log directories use.
pub(crate) struct LogDirs<E: Env> {
    pub env: E,
    pub cluster: Arc<ClusterView<E>>,
    pub shards: Arc<Shards<E::Disk>>,
    pub moves: moves::Moves,
}

/// Opens the directories after `first`, and formats the empty ones. One whose disk fails is offline.
///
/// # Errors
/// A directory belongs to another node, or has the metadata log.
pub(crate) async fn open<E: Env>(
    env: &E,
    config: &BrokerConfig,
    first: &LogDir,
) -> Result<Logs<E::Disk>, StorageError> {
    let (disk, cluster_id) = (env.disk(), Some(first.cluster_id()));
    let mut random = env.entropy().stream("log-dirs", 0);
    let mut dirs = vec![DataDir::new(
        first.path().into(),
        Some(first.directory_id()),
    )];
    for path in &config.more_log_dirs {
        if disk
            .list(&path.join(format!("{METADATA_TOPIC}-0")))
            .await
            .is_ok()
        {
            let reason = "has the metadata log, so it must be the first of log.dirs".to_owned();
            return Err(StorageError::ForeignDisk {
                dir: path.clone(),
                reason,
            });
        }
        let fresh_ids = [fresh_id(&mut random); 2];
        let id = match LogDir::open(disk, path.clone(), config.node_id, cluster_id, fresh_ids).await
        {
            Ok(dir) => {
                if dir.is_new() && !first.is_new() {
                    tracing::warn!(target: LOGGER, event = "log_dir_formatted", dir = %path.display(),
                        "a log directory was empty or missing, and is used as a new disk: if a disk with logs belongs here, stop the node and mount it");
                }
                Some(dir.directory_id())
            }
            Err(error @ StorageError::ForeignDisk { .. }) => return Err(error),
            Err(error) => {
                report_failure(&error);
                None
            }
        };
        dirs.push(DataDir::new(path.clone(), id));
    }
    journal_disk::attach(env, config, first, &mut dirs).await;
    Ok(Logs::in_dirs(
        disk.clone(),
        dirs,
        config.limits.open_files.logs,
    ))
}

/// Checks a directory until it fails, and then takes its replicas offline.
pub(crate) async fn watch<E: Env>(log_dirs: Arc<LogDirs<E>>, index: usize) {
    let placement = log_dirs.shards.logs.placement();
    let dir = &placement.dirs()[index];
    while dir.is_online() {
        pause(&log_dirs.env, PROBE_INTERVAL_MS).await;
        if let Err(error) = LogDir::probe(log_dirs.env.disk(), &dir.path).await
            && !error.is_full()
            && !error.is_starved()
        {
            report_failure(&error);
            dir.set_offline();
        }
    }
    for (partition, dir) in placement.logs() {
        if dir == index {
            reopen(&log_dirs, partition).await;
        }
    }
}

fn report_failure(error: &StorageError) {
    tracing::error!(target: LOGGER, event = "log_dir_failed",
        %error, "a log directory has failed, and its replicas are offline: repair or \
        replace the disk, then restart the node");
}

async fn reopen<E: Env>(log_dirs: &LogDirs<E>, partition: TopicPartition) {
    let shard = log_dirs.shards.queue_of(&partition);
    // This fails only while the node stops.
    let _ = shard.send(ShardMessage::Reopen(partition)).await;
}
