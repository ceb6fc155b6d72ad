//! Several log directories (`log.dirs`, KIP-858): opens them, and notices when one fails.
//!
//! [`storage::dirs::placement`] knows which log is where, and [`assignments`] tells the controller. When a
//! directory fails, the node closes its logs, and the next heartbeat makes the controller elect other
//! leaders for them. The first directory has the metadata log, so the node cannot run without it.

pub(crate) mod assignments;
pub(crate) mod committed;
pub(crate) mod generations;
pub(crate) mod hangs;
mod journal_disk;
pub(crate) mod moves;
pub(crate) mod open;
mod probes;
pub(crate) mod roster;
pub(crate) mod vanished;

use std::path::Path;
use std::sync::Arc;

use env::Env;
use flow::wait::pause;
use shard::{ShardMessage, Shards};
use storage::dirs::dir::LogDir;
use storage::{Logs, StorageError};
use types::{ClusterId, TopicPartition};

use crate::cluster::ClusterView;
use crate::config::BrokerConfig;

pub(crate) use storage::dirs::placement::DataDir;

const PROBE_INTERVAL_MS: i64 = 1_000;

/// What the tasks that watch the log directories use.
pub(crate) struct LogDirs<E: Env> {
    pub env: E,
    pub cluster: Arc<ClusterView<E>>,
    pub shards: Arc<Shards<E::Disk>>,
    pub moves: moves::Moves,
}

/// Opens the directories after `first`, and formats the new ones. One whose disk fails or is absent is offline.
///
/// # Errors
/// A directory that is new to this node belongs to another.
pub(crate) async fn open<E: Env>(
    env: &E,
    config: &BrokerConfig,
    first: &LogDir,
) -> Result<Logs<E::Disk>, StorageError> {
    let mut dirs = open::all_dirs(env, config, first).await?;
    journal_disk::attach(env, config, first, &mut dirs).await;
    let logs = Logs::in_dirs(env.disk().clone(), dirs, config.limits.open_files.logs)
        .recovering_within(config.limits.recovery_bytes);
    logs.compare_generations().await;
    logs.load_known().await;
    Ok(logs)
}

/// Checks a directory until it fails, and then takes its replicas offline.
pub(crate) async fn watch<E: Env>(log_dirs: Arc<LogDirs<E>>, index: usize) {
    let placement = log_dirs.shards.logs.placement();
    let dir = &placement.dirs()[index];
    let was_online = dir.is_online();
    let mount = vanished::MountCheck::new(&log_dirs, dir).await;
    while dir.is_online() {
        pause(&log_dirs.env, PROBE_INTERVAL_MS).await;
        let probed = LogDir::probe(log_dirs.env.disk(), &dir.path).await;
        let is_mounted = mount.run().await;
        if let Err(error) = probed.and(is_mounted)
            && !dir.is_absent()
            && !error.is_full()
            && !error.is_starved()
        {
            report_failure(&error);
            dir.set_offline();
        }
    }
    if was_online && dir.is_absent() {
        let (config, cluster_id) = (
            &log_dirs.cluster.config,
            log_dirs.cluster.image().cluster_id(),
        );
        report_absence(
            config,
            cluster_id,
            &dir.path,
            "was removed, unmounted or replaced",
        );
    }
    for (partition, dir) in placement.logs() {
        if dir == index {
            reopen(&log_dirs, partition).await;
        }
    }
}

fn report_failure(error: &StorageError) {
    tracing::error!(event = "log_dir_failed",
        %error, "a log directory has failed, and its replicas are offline: repair or \
        replace the disk, then restart the node");
}

fn report_absence(config: &BrokerConfig, cluster_id: ClusterId, path: &Path, reason: &str) {
    tracing::error!(event = "log_dir_absent", dir = %path.display(),
        "a log directory of this node {reason}, so nothing is written there, and its replicas are copied from other \
         nodes, if they have them: mount its disk, and restart the node; if the disk is lost, mount an empty one, run \
         `{}` as the node's user, restart the node, and give up the partitions that stay offline with \
         `ottla cluster partitions elect --unclean`",
        format_command(config, path, cluster_id));
}

/// The command that makes an empty directory one of this node.
fn format_command(config: &BrokerConfig, path: &Path, cluster_id: ClusterId) -> String {
    let (path, node_id) = (path.display(), config.node_id);
    format!("ottla format --data {path} --cluster-id={cluster_id} --node-id={node_id}")
}

async fn reopen<E: Env>(log_dirs: &LogDirs<E>, partition: TopicPartition) {
    let shard = log_dirs.shards.queue_of(&partition);
    // This fails only while the node stops.
    let _ = shard.send(ShardMessage::Reopen(partition)).await;
}
