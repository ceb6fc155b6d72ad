//! Starts and stops a node.
//!
//! To start, the node locks and checks the log directory, replays the metadata log, opens the logs
//! in the shards, registers the broker, and then accepts connections. To stop, it does the same in
//! reverse order: it stops accepting connections, ends the existing ones, closes all logs cleanly,
//! and the metadata log last.

mod controller;
mod shards;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use env::{Clock, Entropy, Env, Listener, Network, Spawner, Task, watch};
use metadata::Image;
use raft::ReplicaKey;
use rand_core::Rng;
use storage::dir::LogDir;
use storage::{Logs, ReadAhead};
use tokio::sync::Semaphore;
use types::{ClusterId, Uuid};

pub(crate) use self::controller::RunningController;
use self::shards::Shards;
use crate::api::fetch::forget_idle;
use crate::config::{BrokerConfig, ListenerConfig};
use crate::context::Context;
use crate::disk_watch::DiskWatch;
use crate::fetch_session::Slots;
use crate::listener::{self, PerAddress};
use crate::memory::Memory;
use crate::producer_ids::ProducerIds;
use crate::publish::Publisher;
use crate::quorum::QuorumError;
use crate::registration;
use crate::rejections::{self, Rejections};
use crate::replication::{Replication, send_isr_changes};
use crate::shard::say;
use crate::stopping::{Stop, stop};
use crate::surplus::SurplusReports;

/// Fetch sessions can use one eighth of the memory limit for clients, and so can reading ahead.
const SESSIONS_PART: usize = 8;
const READ_AHEAD_PART: usize = 8;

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
    /// The controller stopped.
    #[error("the controller: {0}")]
    Stopped(Arc<QuorumError>),
    #[error("the controller refused this broker: {0}")]
    Registration(types::ErrorCode),
}

/// A running node.
pub struct Node<E: Env> {
    context: Arc<Context<E>>,
    stop: Stop,
    /// Listeners and background tasks, which are stopped first.
    observers: Vec<<E::Spawner as Spawner>::Task>,
    shards: Shards<E>,
    controller: RunningController<E>,
    cluster_id: ClusterId,
}

impl<E: Env> Node<E> {
    /// Starts a node in its log directory. Formats the directory if it is empty.
    ///
    /// # Errors
    /// Something failed. Everything that was started is stopped again.
    pub async fn start(env: E, config: BrokerConfig) -> Result<Node<E>, StartError> {
        let began = env.clock().mono();
        let mut random = env.entropy().stream("node", 0);
        let incarnation = fresh_id(&mut random);
        let dir = LogDir::open(
            env.disk(),
            config.log_dir.clone(),
            config.node_id,
            config.cluster_id,
            [fresh_id(&mut random), fresh_id(&mut random)],
        )
        .await?;
        let cluster_id = dir.cluster_id();
        // First of all, because on a full disk the start needs the space of the reserve.
        let disk = DiskWatch::start(&env, dir.path(), config.limits.disk_reserve_bytes).await;

        let image = Image::new(cluster_id).on_node(config.node_id, config.static_configs.clone());
        let (image_sender, published) = watch::channel(Arc::new(image.clone()));
        let open_files_max = config.limits.open_files.logs;
        let logs = Logs::new(env.disk().clone(), config.log_dir.clone(), open_files_max);
        let replication = Replication::new(&config, published.clone(), disk.is_low.clone());
        let shards = Shards::start(
            &env,
            &logs,
            &config,
            &published,
            &disk.ran_out,
            &replication,
        );
        let publisher = Publisher {
            shards: shards.queues.clone(),
            image: image_sender,
        };
        let me = ReplicaKey {
            id: config.node_id,
            directory_id: dir.directory_id(),
        };
        let (controller, found) = RunningController::start(
            &env,
            me,
            logs,
            image,
            publisher,
            disk.ran_out.clone(),
            random,
        )
        .await?;

        // The registration contains the ports, so open them first.
        let (listeners, bound_ports) = listen(&env, &config.listeners).await?;
        let request = registration::request(&config, &dir, incarnation, &bound_ports);
        let broker_epoch = registration::register(&env, &controller, request).await?;

        // The shards know all logs in the metadata now.
        let recovery = say(env.clock().clone(), began, found, shards.queues.clone());
        let mut observers = vec![disk.task, env.spawner().spawn("recovery", recovery)];

        let (stop, stopping) = stop();
        let limits = &config.limits;
        let connections = limits.open_files.connections.min(Semaphore::MAX_PERMITS);
        let bytes = limits.queued_request_bytes_max;
        let (session_bytes, ahead_bytes) = (bytes / SESSIONS_PART, bytes / READ_AHEAD_PART);
        let read_ahead = ReadAhead::new(ahead_bytes, limits.read_ahead_piece_bytes);
        let context = Arc::new(Context {
            env: env.clone(),
            image: published,
            shards: shards.queues.clone(),
            producer_ids: ProducerIds::new(controller.handle(), config.node_id, broker_epoch),
            controller: controller.handle(),
            connection_slots: Arc::new(Semaphore::new(connections)),
            fetch_session_slots: Slots::new(limits.fetch_sessions_max, session_bytes),
            memory: Memory::new(bytes - session_bytes - ahead_bytes),
            read_ahead: read_ahead.clone(),
            rejections: Arc::new(Rejections::new()),
            surplus_reports: SurplusReports::default(),
            disk_low: disk.is_low,
            stopping,
            bound_ports,
            connection_ids: AtomicU64::new(1),
            config,
        });
        let report = rejections::report(env.clone(), context.rejections.clone());
        observers.push(env.spawner().spawn("rejections", report));
        let forgetting = forget_idle(env.clone(), read_ahead);
        observers.push(env.spawner().spawn("read-ahead", forgetting));
        let isr_changes = send_isr_changes(context.clone(), replication);
        observers.push(env.spawner().spawn("isr-changes", isr_changes));
        let per_address = PerAddress::default();
        for (index, listener) in listeners.into_iter().enumerate() {
            let accept =
                listener::accept_loop(context.clone(), listener, index, per_address.clone());
            observers.push(env.spawner().spawn("listener", accept));
        }
        Ok(Node {
            context,
            stop,
            observers,
            shards,
            controller,
            cluster_id,
        })
    }

    /// The ports of the listeners, in the order of the configuration.
    #[must_use]
    pub fn ports(&self) -> &[u16] {
        &self.context.bound_ports
    }

    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    /// How many connections and requests were refused, by reason. Reasons that did not occur are
    /// missing.
    #[must_use]
    pub fn rejections(&self) -> Vec<(&'static str, u64)> {
        self.context.rejections.totals()
    }

    /// Returns when the node cannot continue.
    pub async fn failed(&self) -> Arc<QuorumError> {
        self.controller.failed().await
    }

    /// Stops the node. Everything that was accepted is made durable, and the next start does not
    /// need a recovery. Stops waiting after `patience_ms`.
    pub async fn stop(self, patience_ms: i64) {
        for task in self.observers {
            task.abort();
            task.ended().await;
        }
        self.stop.now();
        let clock = self.context.env.clock().clone();
        let deadline = clock.mono().after_ms(patience_ms);
        self.shards.stop(&clock, deadline).await;
        // The controller stops when all its handles are dropped.
        drop(self.context);
        self.controller.ended(&clock, deadline).await;
    }
}

fn fresh_id(random: &mut impl Rng) -> Uuid {
    let mut bytes = [0; 16];
    random.fill_bytes(&mut bytes);
    Uuid::from_random(bytes)
}

/// Opens all listeners. Returns them with their ports.
async fn listen<E: Env>(
    env: &E,
    configs: &[ListenerConfig],
) -> Result<(Vec<<E::Network as Network>::Listener>, Vec<u16>), StartError> {
    let mut listeners = Vec::with_capacity(configs.len());
    for config in configs {
        let (host, port) = (&config.host, config.port);
        let listener = env.network().listen(host, port).await;
        listeners.push(listener.map_err(|source| StartError::Listen {
            host: host.clone(),
            port,
            source,
        })?);
    }
    let ports = (listeners.iter())
        .map(|listener| listener.local_addr().port())
        .collect();
    Ok((listeners, ports))
}
