//! Starts a node.
//!
//! The node locks its directory, opens the metadata log, and listens, because the quorum needs that.
//! Then it registers. The shards open their logs when the image contains this registration. Clients
//! are served from when the controller has unfenced the broker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use env::{Clock, Either, Entropy, Env, Listener, Network, Spawner, race, watch};
use metadata::Image;
use storage::ReadAhead;
use storage::dir::LogDir;
use tokio::sync::Semaphore;
use types::{Mono, Uuid};

use super::shards::Shards;
use super::tasks::{Failure, Tasks};
use super::{Node, StartError, fresh_id};
use crate::api::fetch::forget_idle;
use crate::backpressure::Credits;
use crate::config::{BrokerConfig, ListenerConfig, Roles};
use crate::connection::Handshakes;
use crate::context::Context;
use crate::disk_watch::DiskWatch;
use crate::errands::{Errands, run_errands};
use crate::fair_semaphore::FairSemaphore;
use crate::fetch_session::Slots;
use crate::forward::ControllerHandle;
use crate::guard::Guard;
use crate::listener::{self, PerAddress};
use crate::log_dirs::moves::{self, Moves};
use crate::log_dirs::{self, assignments};
use crate::membership::broker::Lifecycle;
use crate::membership::voter::Applicant;
use crate::membership::{evidence, file, join, returning};
use crate::memory::Memory;
use crate::monitor::{Counters, Monitor};
use crate::peers::Peers;
use crate::producer_ids::ProducerIds;
use crate::program::Process;
use crate::publish::Publisher;
use crate::quorum::{Found, QuorumHandle, QuorumParts, QuorumTask, missed, voters};
use crate::rejections::{self, Rejections};
use crate::replication::{Replication, send_isr_changes};
use crate::shard::{Tally, log_recovery};
use crate::shard_map::ShardMap;
use crate::share::dead_letters::DeadLetterSender;
use crate::share::state::StateLanes;
use crate::slice::huge_batches_max;
use crate::surplus::SurplusReports;
use crate::wait::{pause, within};

/// How many searches by time run at once. Each needs some megabytes.
const SEARCHES_MAX: u32 = 16;

/// Fetch sessions can use one eighth of the memory limit for clients, and so can reading ahead.
const SESSIONS_PART: usize = 8;
const READ_AHEAD_PART: usize = 8;
/// Reading ahead gets at most so much for each shard. Two to eight shards count.
const READ_AHEAD_SHARD_BYTES_MAX: usize = 32 << 20;
/// Other nodes get a quarter of that limit on top.
const NODES_PART: usize = 4;
/// How often a node says what it is waiting for.
const REPORT_MS: i64 = 10_000;
/// How long a start that has failed waits for its logs to close.
const CLOSE_MS: i64 = 5_000;

impl<E: Env> Node<E> {
    /// Starts a node in its log directory, and formats that if it is empty. Returns when the node is
    /// admitted and serves. It waits for a quorum without a limit; drop the future to give up.
    ///
    /// # Errors
    /// Something failed. Everything that was started is stopped again.
    pub async fn start(env: E, config: BrokerConfig) -> Result<Node<E>, StartError> {
        Node::start_with(env, config, Process::default(), |_| {}).await
    }

    /// The same, and hands out a monitor before the node waits for its cluster and opens its logs.
    ///
    /// # Errors
    /// See [`Node::start`].
    pub async fn start_monitored(
        env: E,
        config: BrokerConfig,
        take: impl FnOnce(Monitor<E>),
    ) -> Result<Node<E>, StartError> {
        Node::start_in(env, config, Process::default(), take).await
    }

    /// The same, for a node that has a process of its own.
    ///
    /// # Errors
    /// See [`Node::start`].
    pub async fn start_in(
        env: E,
        config: BrokerConfig,
        process: Process,
        take: impl FnOnce(Monitor<E>),
    ) -> Result<Node<E>, StartError> {
        Node::start_with(env, config, process, |context| take(Monitor::new(context))).await
    }

    async fn start_with(
        env: E,
        config: BrokerConfig,
        process: Process,
        before_serving: impl FnOnce(&Arc<Context<E>>),
    ) -> Result<Node<E>, StartError> {
        config.check().map_err(StartError::Settings)?;
        let (ready, is_ready) = watch::channel(false);
        let (node, wait_ms) =
            Box::pin(Node::launch(env, config, process, is_ready, before_serving)).await?;
        let admitted = async {
            if wait_ms > 0 {
                tracing::info!(
                    "founding a new cluster, unless an older one calls this address within {wait_ms} ms"
                );
                pause(&node.context.env, wait_ms).await;
            }
            node.admitted().await;
        };
        match race(node.failed(), admitted).await {
            Either::First(error) => {
                node.stop(CLOSE_MS).await;
                Err(StartError::Stopped(error))
            }
            Either::Second(()) => {
                ready.send_replace(true);
                if node.context.process.has_file {
                    file::announce(&node.context).await;
                }
                Ok(node)
            }
        }
    }

    /// Also returns how long the node must wait before it serves clients.
    async fn launch(
        env: E,
        config: BrokerConfig,
        process: Process,
        is_ready: watch::Receiver<bool>,
        before_serving: impl FnOnce(&Arc<Context<E>>),
    ) -> Result<(Node<E>, i64), StartError> {
        let began = env.clock().mono();
        let mut random = env.entropy().stream("node", 0);
        let [incarnation_id, fresh_replica, fresh_ids @ ..] =
            [(); 4].map(|()| fresh_id(&mut random));
        let cluster_id = join::cluster_id(&env, &config).await?;
        let dir = LogDir::open(
            env.disk(),
            config.log_dir.clone(),
            config.node_id,
            cluster_id,
            fresh_ids,
        )
        .await?;
        missed::check_mark(env.disk(), &config.log_dir)
            .await
            .map_err(|error| StartError::Stopped(Arc::new(error)))?;
        let logs = log_dirs::open(&env, &config, &dir).await?;
        // First of all, because on a full disk the start needs the space of the reserve.
        let disk = DiskWatch::open(&env, &logs, config.limits.disk_reserve_bytes).await;

        let empty =
            Image::new(dir.cluster_id()).on_node(config.node_id, config.static_configs.clone());
        let key = voters::key(config.node_id.0, dir.directory_id());
        let found = Found::open(&env, &config, &logs, &empty, key, fresh_replica)
            .await
            .map_err(crate::QuorumError::from)?;
        if found.is_only_voter() || (found.is_empty() && config.founds_alone()) {
            join::check_cluster(&env, &config, &empty, found.is_new())
                .await
                .map_err(|error| StartError::Stopped(Arc::new(error)))?;
        }
        returning::check_quorum(&env, &config, &logs, &empty, &found)
            .await
            .map_err(|error| StartError::Stopped(Arc::new(error)))?;
        let may_be_missed =
            found.is_empty() && config.founds_alone() && config.cluster.is_reachable;
        let wait_ms = if may_be_missed {
            missed::wait_ms(empty.broker_config())
        } else {
            0
        };
        let (identity, tally) = (found.identity.clone(), found.tally);
        let (listeners, bound_ports) = listen(&env, &config.listeners).await?;
        let endpoint = config.quorum_endpoint(&bound_ports);

        let (image_sender, image) = watch::channel(Arc::new(empty.clone()));
        let (applied_sender, applied) = watch::channel(Arc::new(empty.clone()));
        let replication = Replication::new(&config, image.clone());
        let (errands, errand_queue) = Errands::new();
        let shards = Shards::start(&env, &logs, &config, &image, &replication, errands);
        let is_broker = config.cluster.roles != Roles::Controller;
        let shard_map = Arc::new(ShardMap::new(shards.queues.len()));
        let departures = Arc::default();
        let publisher = Publisher {
            departures: Arc::clone(&departures),
            shard_map: shard_map.clone(),
            shards: shards.queues.clone(),
            image: image_sender,
            applied: applied_sender,
            incarnation_id: is_broker.then_some(incarnation_id),
            logs: logs.clone(),
        };
        let peers = Peers::new(
            env.clone(),
            &config.security.to_controllers,
            empty.broker_config().controller_quorum_request_timeout_ms,
        );
        let (handle, mailbox) = QuorumHandle::new(&env, dir.cluster_id());
        let controller = ControllerHandle::new(handle, peers.clone(), applied.clone());
        let parts = QuorumParts {
            peers,
            endpoint: endpoint.clone(),
            logs: logs.clone(),
            found,
            empty,
            publisher,
            mailbox,
            random,
            ran_out: logs.placement().dirs()[0].ran_out.clone(),
            has_file: process.has_file,
        };
        let (tasks, failure) = (Tasks::new(&env), Failure::new());
        let quorum = failure
            .clone()
            .watch(Box::pin(QuorumTask::new(&config, parts).run()));
        let quorum = env.spawner().spawn("quorum", quorum);

        let limits = &config.limits;
        let node_connections = crate::listener::reserved_for_nodes(config.shards);
        let connections = limits.open_files.connections.min(Semaphore::MAX_PERMITS);
        let bytes = limits.queued_request_bytes_max;
        let session_bytes = bytes / SESSIONS_PART;
        // Each shard of each follower has one or two.
        let node_sessions = limits.fetch_sessions_max.saturating_mul(config.shards);
        let ahead_bytes =
            (bytes / READ_AHEAD_PART).min(READ_AHEAD_SHARD_BYTES_MAX * config.shards.clamp(2, 8));
        let huge_batches = huge_batches_max(limits, config.shards);
        let registration = (!is_broker && endpoint.is_some()).then_some(incarnation_id);
        let rejections = Arc::new(Rejections::new());
        let context = Arc::new(Context {
            guard: Arc::new(Guard::new(
                &config,
                dir.cluster_id(),
                registration,
                rejections.clone(),
            )),
            env: env.clone(),
            shards: shards.queues.clone(),
            logs,
            moves: Moves::default(),
            producer_ids: ProducerIds::new(controller.clone(), image.clone()),
            shares: Arc::default(),
            dead_letters: DeadLetterSender::new(&env, &config.security.to_brokers),
            share_state: StateLanes::new(&env, &config.security.to_brokers),
            image,
            applied,
            is_ready,
            replication,
            withdrawal: log_dirs::hangs::Withdrawal::new(),
            shard_map,
            controller,
            connection_slots: Arc::new(Semaphore::new(connections)),
            per_address: PerAddress::default(),
            node_slots: Arc::new(Semaphore::new(node_connections)),
            credits: Credits::new(),
            searches: FairSemaphore::new(SEARCHES_MAX, SEARCHES_MAX * 3 / 4),
            huge_batches: FairSemaphore::new(huge_batches, huge_batches),
            decompressors: Arc::default(),
            handshakes: Handshakes::new(config.shards),
            starved_listings: [1, 1].map(Semaphore::new),
            named_listings: Semaphore::new(config.shards.div_ceil(2)),
            listings: Semaphore::new(config.shards.div_ceil(2)),
            first_batches: shards.first_batches.clone(),
            fetch_session_slots: Slots::new(limits.fetch_sessions_max, session_bytes),
            memory: Memory::new(bytes - session_bytes - ahead_bytes),
            node_session_slots: Slots::new(node_sessions, session_bytes),
            node_memory: Memory::new(bytes / NODES_PART),
            read_ahead: ReadAhead::new(ahead_bytes, limits.read_ahead_piece_bytes),
            rejections,
            counters: Counters::default(),
            pushes: Default::default(),
            tracer: Default::default(),
            flight_recorder: shards.flight_recorder.clone(),
            surplus_reports: SurplusReports::default(),
            stopping: tasks.stopping.clone(),
            bound_ports,
            suspects: evidence::Suspects::default(),
            departures,
            connection_ids: AtomicU64::new(1),
            config,
            process,
            incarnation_id,
        });
        before_serving(&context);
        let mut node = Node {
            context: context.clone(),
            tasks,
            failure,
            shards,
            quorum,
        };
        let hangs = log_dirs::hangs::watch(context.clone());
        node.tasks.spawn("disk-watch", async {
            futures_util::future::join(disk.run(), hangs).await;
        });
        node.serve(listeners);
        if is_broker {
            node.tasks
                .spawn("isr-changes", send_isr_changes(context.clone()));
            node.tasks
                .spawn("transactions", run_errands(context.clone(), errand_queue));
            node.start_broker(incarnation_id, began, tally);
            node.watch_log_dirs();
        }
        if let Some(endpoint) = endpoint {
            let applicant = Applicant {
                context: context.clone(),
                me: identity.key,
                endpoint,
            };
            node.tasks
                .spawn("voter", node.failure.clone().watch(applicant.run()));
        }
        node.tasks
            .spawn("evidence", evidence::watch_brokers(context));
        node.tasks
            .spawn("identity", identity.follow(node.context.clone()));
        Ok((node, wait_ms))
    }

    fn serve(&mut self, listeners: Vec<<E::Network as Network>::Listener>) {
        let (context, tasks) = (&self.context, &mut self.tasks);
        tasks.spawn(
            "rejections",
            rejections::report(
                context.env.clone(),
                context.rejections.clone(),
                context.guard.clone(),
            ),
        );
        tasks.spawn(
            "read-ahead",
            forget_idle(context.env.clone(), context.read_ahead.clone()),
        );
        for (index, listener) in listeners.into_iter().enumerate() {
            tasks.spawn(
                "listener",
                listener::accept_loop(context.clone(), listener, index),
            );
        }
    }

    fn start_broker(&mut self, incarnation_id: Uuid, began: Mono, tally: Tally) {
        let (opened, are_logs_open) = watch::channel(false);
        let context = self.context.clone();
        let lifecycle = Lifecycle {
            context: context.clone(),
            incarnation_id,
            log_dirs: context
                .logs
                .placement()
                .online()
                .filter_map(|dir| dir.id)
                .collect(),
            are_logs_open,
        };
        self.tasks
            .spawn("heartbeats", self.failure.clone().watch(lifecycle.run()));
        self.tasks.spawn("recovery", async move {
            // With the first image the shards know all their logs.
            if context
                .image
                .clone()
                .wait_for(|image| image.position().0.0 > 0)
                .await
                .is_ok()
            {
                log_recovery(
                    context.env.clock().clone(),
                    began,
                    tally,
                    context.shards.clone(),
                )
                .await;
                opened.send_replace(true);
            }
            opened.closed().await;
        });
    }

    fn watch_log_dirs(&mut self) {
        let (context, tasks) = (&self.context, &mut self.tasks);
        let count = context.logs.placement().dirs().len();
        // With one directory, the controller knows where the replicas are.
        if count > 1 {
            tasks.spawn("dir-assignments", assignments::report(context.clone()));
            tasks.spawn("dir-moves", moves::run(context.clone()));
        }
        for index in 1..count {
            tasks.spawn("dir-watch", log_dirs::watch(context.clone(), index));
        }
    }

    async fn admitted(&self) {
        let Context {
            env,
            config,
            controller,
            ..
        } = &*self.context;
        let is_admitted = |image: &Arc<Image>| match config.cluster.roles {
            Roles::Controller => !image.features().is_empty(),
            Roles::Broker | Roles::Combined => image.is_active(config.node_id),
        };
        let mut images = self.context.image.clone();
        loop {
            let admitted = async {
                images.wait_for(is_admitted).await?;
                controller
                    .quorum
                    .status
                    .clone()
                    .wait_for(|it| it.leader.is_some())
                    .await
            };
            match within(env, REPORT_MS, admitted).await {
                Some(Ok(())) => return,
                // The quorum task has ended, and reports why.
                Some(Err(_)) => std::future::pending().await,
                None => {}
            }
            let status = controller.quorum.status.borrow();
            let reason = match &status.leader {
                Some(_) => "it is registering, copying the metadata or opening its logs",
                None if status.voters.is_empty() => {
                    "it finds no leader; a cluster needs a majority of its voters, and all of them for its first start"
                }
                None => "the quorum has no leader; start a majority of the voters",
            };
            tracing::warn!(
                event = "node_not_ready",
                "this node is not ready yet: {reason}"
            );
        }
    }
}

/// Opens all listeners. Returns them with their ports.
async fn listen<E: Env>(
    env: &E,
    configs: &[ListenerConfig],
) -> Result<(Vec<<E::Network as Network>::Listener>, Vec<u16>), StartError> {
    // `0.0.0.0` comes last, because it takes its port for IPv6, too, unless another listener has that.
    let mut order = Vec::from_iter(0..configs.len());
    order.sort_by_key(|at| configs[*at].host == "0.0.0.0");
    let mut opened = BTreeMap::new();
    for at in order {
        let (host, port) = (&configs[at].host, configs[at].port);
        let listener = env.network().listen(host, port).await;
        let listener = listener.map_err(|source| StartError::Listen {
            host: host.clone(),
            port,
            source,
        })?;
        opened.insert(at, listener);
    }
    let listeners = Vec::from_iter(opened.into_values());
    let ports = (listeners.iter())
        .map(|listener| listener.local_addr().port())
        .collect();
    Ok((listeners, ports))
}

#[cfg(test)]
mod tests {
    use env_tokio::{Runtime, RuntimeOptions};

    use super::*;

    #[test]
    fn an_ipv4_and_an_ipv6_listener_can_share_a_port() {
        let runtime = Runtime::new(&RuntimeOptions::default()).unwrap();
        let env = runtime.env().clone();
        runtime.block_on(async move {
            // The machine may have no IPv6.
            if env.network().listen("::1", 0).await.is_err() {
                return;
            }
            let free = env.network().listen("::", 0).await.unwrap();
            let port = free.local_addr().port();
            drop(free);
            let configs = ["0.0.0.0", "::1"].map(|host| ListenerConfig {
                name: host.to_owned(),
                host: host.to_owned(),
                port,
                advertised: None,
            });
            let (listeners, ports) = listen(&env, &configs).await.unwrap();
            assert_eq!(ports, [port, port]);
            assert!(listeners[0].local_addr().is_ipv4());
            assert!(listeners[1].local_addr().is_ipv6());
        });
    }
}
