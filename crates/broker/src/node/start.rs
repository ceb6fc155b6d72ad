//! Starts a node.
//!
//! The node locks its directory, opens the metadata log, and listens, because the quorum needs that.
//! Then it registers. The shards open their logs when the image contains this registration. Clients
//! are served from when the controller has unfenced the broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::entropy::fresh_id;
use env::{Clock, Either, Entropy, Env, Listener, Network, Spawner, race, watch};
use flow::wait::{pause, within};
use metadata::{Image, features};
use peers::Peers;
use quorum::{
    Found, QuorumHandle, QuorumParts, QuorumSettings, QuorumTask, Repairs, missed, voters,
};
use shard::{
    Errands, Replication, ReplicationConfig, ShardMap, Shards, Tally, log_recovery,
    send_isr_changes,
};
use storage::dirs::dir::LogDir;
use types::{Mono, Uuid};

use super::bucket::BucketTasks;
use super::observer::Observer;
use super::shards::ShardTasks;
use super::tasks::{Failure, Tasks};
use super::{Node, StartError};
use crate::cluster::ClusterView;
use crate::cluster::confirmation::Confirmation;
use crate::cluster::forward::ControllerHandle;
use crate::cluster::log_dirs::{self, assignments, moves, vanished};
use crate::cluster::membership::broker::Lifecycle;
use crate::cluster::membership::neighbours::Neighbours;
use crate::cluster::membership::voter::Applicant;
use crate::cluster::membership::{copies, evidence, file, join, peers_mark, returning};
use crate::cluster::publish::Publisher;
use crate::config::{BrokerConfig, ListenerConfig, Roles};
use crate::context::Context;
use crate::coordinators::errands::run_errands;
use crate::guard::{Guard, rejections};
use crate::monitor::Monitor;
use crate::monitor::telemetry::Telemetry;
use crate::net::listener;
use crate::node::clock_watch;
use crate::node::disk_watch::DiskWatch;
use crate::program::Process;
use crate::share::patrol;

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

    /// The same, for a node that has a process of its own. It hands out a monitor before the node waits
    /// for its cluster and opens its logs.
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
        mut config: BrokerConfig,
        process: Process,
        before_serving: impl FnOnce(&Arc<Context<E>>),
    ) -> Result<Node<E>, StartError> {
        if config.features == features::SUPPORTED {
            config.features = features::of_node(config.objects.is_some(), process.links.is_some());
        }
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
                if node.context.cluster.process.has_file {
                    file::announce(&node.context.cluster).await;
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
        let peers_mark = process.peers_mark.clone().filter(|_| config.founds_alone());
        if let Some(mark) = &peers_mark {
            peers_mark::check(env.disk(), &config.log_dir, mark)
                .await
                .map_err(|error| StartError::Stopped(Arc::new(error)))?;
        }
        quorum::owner::restore(env.disk(), &config.log_dir).await?;
        log_dirs::open::check_first(env.disk(), &config).await?;
        let cluster_id = join::cluster_id(&env, &config).await?;
        let dir = LogDir::open(
            env.disk(),
            config.log_dir.clone(),
            config.node_id,
            cluster_id,
            fresh_ids,
        )
        .await?;
        quorum::check_marks(env.disk(), &config.log_dir)
            .await
            .map_err(|error| StartError::Stopped(Arc::new(error)))?;
        let logs = log_dirs::open(&env, &config, &dir).await?;
        // First of all, because on a full disk the start needs the space of the reserve.
        let disk = DiskWatch::open(&env, &logs, &config.limits).await;
        clock_watch::restore(&env, &logs, &config.limits).await;

        logs.load_committed_ends().await;
        logs.look_for_kept().await;

        let empty =
            Image::new(dir.cluster_id()).on_node(config.node_id, config.static_configs.clone());
        let key = voters::key(config.node_id.0, dir.directory_id());
        let settings = quorum_settings(&config, &process);
        let found = Found::open(&env, &settings, &logs, &empty, key, fresh_replica)
            .await
            .map_err(crate::QuorumError::from)?;
        if let Some(mark) = &peers_mark {
            peers_mark::check_voters(&env, &found, mark)
                .await
                .map_err(|error| StartError::Stopped(Arc::new(error)))?;
        }
        quorum::owner::keep_copy(env.disk(), &config.log_dir).await;
        copies::check(&env, &config, dir.cluster_id(), &found)
            .await
            .map_err(|error| StartError::Stopped(Arc::new(error)))?;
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
        let (identity, tally) = (found.identity.clone(), metadata_tally(found.repairs));
        let (listeners, bound_ports) = listen(&env, &config.listeners).await?;
        let endpoint = config.quorum_endpoint(&bound_ports);

        let (image_sender, image) = watch::channel(Arc::new(empty.clone()));
        let (applied_sender, applied) = watch::channel(Arc::new(empty.clone()));
        let replication = Replication::new(replication_config(&config), image.clone());
        let (errands, errand_queue) = Errands::new();
        let bucket = (config.objects.clone())
            .map(|it| super::bucket::guarded(it, &config, applied.clone()))
            .map(|it| BucketTasks::new(&env, it, &empty, config.limits.queued_request_bytes_max));
        let tiers = bucket.as_ref().map(|it| it.tiers.clone());
        let shards = ShardTasks::start(&env, &logs, &config, &image, &replication, &tiers, errands);
        let is_broker = config.cluster.roles != Roles::Controller;
        let shard_map = Arc::new(ShardMap::new(shards.queues.len()));
        let (departures, logins) = (Arc::default(), Arc::default());
        let publisher = Publisher {
            logins: Arc::clone(&logins),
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
            publisher: Arc::new(publisher),
            mailbox,
            random,
            ran_out: logs.placement().dirs()[0].ran_out.clone(),
        };
        let (tasks, failure) = (Tasks::new(&env), Failure::new());
        let quorum = failure
            .clone()
            .watch(Box::pin(QuorumTask::new(&settings, parts).run()));
        let quorum = env.spawner().spawn("quorum", quorum);

        let registration = (!is_broker && endpoint.is_some()).then_some(incarnation_id);
        let telemetry = Telemetry::new(shards.flight_recorder.clone(), is_broker);
        let rejections = telemetry.rejections.clone();
        let guard = Guard::new(&config, dir.cluster_id(), registration, logins, rejections);
        let cluster = ClusterView {
            confirmation: Confirmation::new(&env, &config.security.to_brokers),
            env,
            config: Arc::new(config),
            process,
            incarnation_id,
            bound_ports,
            image,
            applied,
            is_ready,
            controller,
            withdrawal: log_dirs::hangs::Withdrawal::new(),
            suspects: evidence::Suspects::default(),
            neighbours: Neighbours::default(),
            departures,
        };
        let handles = Shards {
            map: shard_map,
            queues: shards.queues.clone(),
            logs,
            replication,
            first_batches: shards.first_batches.clone(),
            holds: shards.holds.clone(),
            ledger: shards.ledger.clone(),
            tiers,
        };
        let stopping = tasks.stopping.clone();
        let context = Arc::new(Context::new(cluster, handles, guard, telemetry, stopping));
        before_serving(&context);
        let mut node = Node {
            context: context.clone(),
            tasks,
            failure,
            shards,
            keeper: None,
            quorum,
        };
        let hangs = log_dirs::hangs::watch(context.log_dirs.clone());
        let clock = clock_watch::run(context.env.clone(), context.shards.logs.clone());
        let watched = context.shards.clone();
        node.tasks.spawn("disk-watch", async move {
            futures_util::future::join3(disk.run(&watched), hangs, clock).await;
        });
        let first_dir = vanished::watch_first(context.log_dirs.clone());
        (node.tasks).spawn("first-dir", node.failure.clone().watch(first_dir));
        node.serve(listeners);
        node.keeper = bucket.map(|it| it.start(&context, &mut node.tasks));
        if is_broker {
            node.tasks.spawn(
                "isr-changes",
                report_isr_changes(context.cluster.clone(), context.shards.clone()),
            );
            node.tasks.spawn(
                "committed-ends",
                log_dirs::committed::run(context.cluster.clone(), context.shards.logs.clone()),
            );
            node.tasks.spawn(
                "transactions",
                run_errands(context.coordinators.clone(), errand_queue),
            );
            (node.tasks).spawn("queues", patrol::run(context.share.clone()));
            node.start_broker(incarnation_id, began, tally);
            node.watch_log_dirs();
            if let Some(links) = context.cluster.process.links.clone() {
                node.tasks.spawn("links", links.run(context.links.clone()));
            }
        }
        if let Some(endpoint) = endpoint {
            let applicant = Applicant {
                cluster: context.cluster.clone(),
                me: identity.key,
                endpoint,
            };
            node.tasks
                .spawn("voter", node.failure.clone().watch(applicant.run()));
        }
        if let Some(mark) = peers_mark {
            let keeping = peers_mark::keep(context.cluster.clone(), mark);
            node.tasks.spawn("peers-mark", keeping);
        }
        node.tasks
            .spawn("evidence", evidence::watch_brokers(context.cluster.clone()));
        let ClusterView {
            env,
            applied,
            controller,
            ..
        } = &*context.cluster;
        let status = controller.quorum.status.clone();
        node.tasks.spawn(
            "identity",
            identity.follow(env.clone(), applied.clone(), status),
        );
        Ok((node, wait_ms))
    }

    fn serve(&mut self, listeners: Vec<<E::Network as Network>::Listener>) {
        let (context, tasks) = (&self.context, &mut self.tasks);
        tasks.spawn(
            "rejections",
            rejections::report(
                context.env.clone(),
                context.telemetry.rejections.clone(),
                context.guard.clone(),
            ),
        );
        tasks.spawn("read-ahead", context.reader.clone().forget_idle());
        for (index, listener) in listeners.into_iter().enumerate() {
            tasks.spawn(
                "listener",
                listener::accept_loop(context.clone(), listener, index),
            );
        }
    }

    fn start_broker(&mut self, incarnation_id: Uuid, began: Mono, tally: Tally) {
        let context = self.context.clone();
        let are_logs_open = context.telemetry.are_logs_open.clone();
        let lifecycle = Lifecycle {
            cluster: context.cluster.clone(),
            shards: context.shards.clone(),
            incarnation_id,
            log_dirs: context
                .shards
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
                .cluster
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
                    context.shards.queues.clone(),
                )
                .await;
                context.telemetry.logs_opened.send_replace(true);
            }
        });
    }

    fn watch_log_dirs(&mut self) {
        let (context, tasks) = (&self.context, &mut self.tasks);
        let count = context.shards.logs.placement().dirs().len();
        tasks.spawn("log-watch", vanished::watch_logs(context.log_dirs.clone()));
        tasks.spawn(
            "dir-assignments",
            assignments::report(context.log_dirs.clone()),
        );
        if count > 1 {
            tasks.spawn("dir-moves", moves::run(context.log_dirs.clone()));
        }
        for index in 1..count {
            tasks.spawn(
                "dir-watch",
                log_dirs::watch(context.log_dirs.clone(), index),
            );
            tasks.spawn(
                "dir-generation",
                log_dirs::generations::run(context.log_dirs.clone(), index),
            );
        }
    }

    async fn admitted(&self) {
        let ClusterView {
            env,
            config,
            controller,
            ..
        } = &*self.context.cluster;
        let is_admitted = |image: &Arc<Image>| match config.cluster.roles {
            Roles::Controller => !image.features().is_empty(),
            Roles::Broker | Roles::Combined => image.is_active(config.node_id),
        };
        let mut images = self.context.cluster.image.clone();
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
                None if status.voters.is_empty() && join::is_dynamic(config) => join::NO_QUORUM,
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

fn quorum_settings(config: &BrokerConfig, process: &Process) -> QuorumSettings {
    QuorumSettings {
        may_vote: config.cluster.roles != Roles::Broker,
        founds_alone: config.founds_alone(),
        voters: config.cluster.voters.clone(),
        bootstrap_servers: config.cluster.bootstrap_servers.clone(),
        listener: config.controller_listener().to_owned(),
        features: config.features,
        secrets: config.security.secrets.clone(),
        has_file: process.has_file,
        observer: (config.observer.clone()).map(|it| Arc::new(Observer(it)) as _),
    }
}

fn replication_config(config: &BrokerConfig) -> ReplicationConfig {
    ReplicationConfig {
        listener: config.inter_broker_listener().to_owned(),
        dialer: config.security.to_brokers.clone(),
        log_dirs: 1 + config.more_log_dirs.len(),
    }
}

/// The summary of a start counts the metadata log among the others.
fn metadata_tally(repairs: Repairs) -> Tally {
    Tally {
        logs: 1,
        unclean: u64::from(!repairs.was_clean),
        torn_bytes: repairs.torn_bytes,
        damaged: repairs.damaged_ranges,
        ..Tally::default()
    }
}

async fn report_isr_changes<E: Env>(cluster: Arc<ClusterView<E>>, shards: Arc<Shards<E::Disk>>) {
    let controller = &cluster.controller;
    let ask = |request| async move { controller.ask(request).await.ok() };
    send_isr_changes(&cluster.env, &shards, ask).await;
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
