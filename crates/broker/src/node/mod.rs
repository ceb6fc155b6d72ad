//! A running node.
//!
//! To stop, the node uploads what its bucket lacks, hands its partitions over, resigns from the quorum, closes its listeners and
//! connections, and then its logs.

mod bucket;
mod clock_watch;
mod disk_watch;
pub(crate) mod observer;
mod positions;
mod shards;
mod start;
mod tasks;

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Clock, Disk, Env, Spawner, Task, race};
use flow::wait::within;
use quorum::QuorumError;
use types::ClusterId;

use self::shards::ShardTasks;
use self::tasks::{Failure, Tasks};
use crate::cluster::ClusterView;
use crate::cluster::membership::{broker, clean_stop};
use crate::config::Roles;
use crate::context::Context;

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Storage(#[from] storage::error::StorageError),
    #[error(transparent)]
    Controller(#[from] QuorumError),
    #[error("cannot listen on {host}:{port}: {source}")]
    Listen {
        host: String,
        port: u16,
        source: std::io::Error,
    },
    #[error("{0}")]
    Stopped(Arc<QuorumError>),
    /// The settings contradict each other.
    #[error("{0}")]
    Settings(String),
}

/// A running node.
pub struct Node<E: Env> {
    context: Arc<Context<E>>,
    tasks: Tasks<E>,
    failure: Failure,
    shards: ShardTasks<E>,
    /// `None` without a bucket.
    keeper: Option<Arc<tier::keeper::Keeper<E>>>,
    quorum: <E::Spawner as Spawner>::Task,
}

impl<E: Env> Node<E> {
    /// The ports of the listeners, in the order of the configuration.
    #[must_use]
    pub fn ports(&self) -> &[u16] {
        &self.context.cluster.bound_ports
    }

    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.context.image().cluster_id()
    }

    /// How many connections and requests were refused, by reason. Reasons that did not occur are
    /// missing.
    #[must_use]
    pub fn rejections(&self) -> Vec<(&'static str, u64)> {
        self.context.telemetry.rejections.totals()
    }

    /// Replaces [`crate::BrokerConfig::static_configs`]. Only keys that can be changed at runtime
    /// may differ, and none that the controller decides with: it keeps the values that it began with.
    pub async fn reconfigure(&self, static_configs: BTreeMap<String, String>) {
        let quorum = &self.context.cluster.controller.quorum;
        quorum.reconfigure(static_configs).await;
    }

    /// Returns when the node cannot continue.
    pub async fn failed(&self) -> Arc<QuorumError> {
        self.failure.wait().await
    }

    /// Stops the node. Everything that was accepted is made durable, and the next start does not
    /// need a recovery. The ports and the log directories are free for another node when this
    /// returns. After `patience_ms` it stops waiting, and the directories stay locked until the
    /// environment ends.
    pub async fn stop(self, patience_ms: i64) {
        let ClusterView {
            env,
            config,
            controller,
            ..
        } = &*self.context.cluster;
        let (clock, image) = (env.clock(), self.context.image());
        let deadline = clock.mono().after_ms(patience_ms);
        if let Some(keeper) = self
            .keeper
            .as_ref()
            .filter(|_| self.failure.get().is_none())
        {
            Box::pin(bucket::upload_last(&self.context, keeper, patience_ms)).await;
        }
        let has_company = image.has_several_brokers() && config.cluster.roles != Roles::Controller;
        let broker_epoch = image
            .broker(config.node_id)
            .filter(|_| has_company)
            .map(|broker| broker.epoch);
        // After a timeout, it still keeps further moves waiting.
        let mut moves_ended = std::pin::pin!(self.context.log_dirs.moves.closing.write());
        let _no_moves = match config.more_log_dirs.is_empty() {
            true => None,
            false => within(env, patience_ms / 4, &mut moves_ended).await,
        };
        let settings = image.broker_config();
        if let Some(epoch) = broker_epoch
            && settings.controlled_shutdown_enable
            && self.failure.get().is_none()
        {
            // If all nodes stop at once, the last ones find no controller.
            let limit_ms = settings
                .controller_quorum_request_timeout_ms
                .min(patience_ms / 2);
            if within(
                env,
                limit_ms,
                broker::shut_down(&self.context.cluster, epoch),
            )
            .await
            .is_none()
            {
                tracing::info!(
                    "no controller answers: this node stops without handing its partitions over"
                );
            }
        }
        controller.quorum.stop().await;
        self.tasks.stop().await;
        if self.shards.stop(clock, deadline).await
            && let Some(epoch) = broker_epoch
        {
            race(
                clean_stop::store(env.disk(), &config.log_dir, epoch),
                clock.sleep_until(deadline),
            )
            .await;
        }
        let finishing = crate::cluster::log_dirs::generations::finish(&self.context.shards.logs);
        race(Box::pin(finishing), clock.sleep_until(deadline)).await;
        race(self.quorum.ended(), clock.sleep_until(deadline)).await;
        // After the deadline, tasks that write may still run. Their directories stay locked.
        if clock.mono() < deadline {
            let journal_dir = config.journal_dir();
            let others = config.more_log_dirs.iter().chain(&journal_dir);
            for dir in others.chain([&config.log_dir]) {
                race(env.disk().unlock_dir(dir), clock.sleep_until(deadline)).await;
            }
        }
    }
}
