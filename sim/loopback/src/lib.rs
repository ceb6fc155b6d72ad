//! A real cluster inside the process of a test. Any Kafka client can connect to it.
//!
//! **The API of this crate** is everything in this documentation. Later releases keep it.
//!
//! ```no_run
//! # fn main() -> std::io::Result<()> {
//! let mut cluster = ottla_loopback::Cluster::builder().nodes(3).topic("orders", 6).start()?;
//! let address = cluster.bootstrap(); // For `bootstrap.servers`.
//! cluster.crash(1);
//! cluster.restart(1)?;
//! # use ottla_loopback::{ApiKey, ErrorCode};
//! let hook = cluster.on(ApiKey::PRODUCE).times(2).fail(ErrorCode::NOT_ENOUGH_REPLICAS);
//! # Ok(())
//! # }
//! ```
//!
//! Each node has a thread, an address and a temporary directory of its own, so tests can run many
//! clusters at once. The methods block, and may be called inside or outside a tokio runtime.
//! Unlike a run of `ottla-sim`, a test with real time and sockets cannot be repeated exactly.
#![warn(missing_docs)]
#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: threads, sockets and directories of the operating system"
)]

mod first_batches;
mod hooks;
mod node;
mod refusals;
mod relay;

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use broker::{BrokerConfig, ClusterConfig, Limits, ListenerConfig};
use client::Client;
use client::admin::NewTopic;
use env::{Disk as _, Env as _};
use env_tokio::TokioEnv;
use types::BrokerId;

use self::hooks::Hooks;
use self::node::Node;
use self::relay::Relay;

pub use self::hooks::{Hook, Requests};
pub use protocol::ApiKey;
pub use types::ErrorCode;

const CLUSTER_ID: &str = "b3R0bGEtbG9vcGJhY2sAAA";

/// Node N has the address `127.0.X.N`, with one of these as X. Clients see only the relay.
const RELAY: u8 = 1;
const CLIENTS: u8 = 2;
const NODES: u8 = 3;

/// Linux keeps these files in memory, so a sync costs nothing.
const MEMORY_DIR: &str = "/dev/shm";
/// A container often has only 64 MiB there. The journals of three nodes can fill that.
const MEMORY_FREE_BYTES_MIN: u64 = 2 << 30;

/// Settings that make a small cluster start and fail over quickly.
const SETTINGS: [(&str, &str); 9] = [
    ("broker.heartbeat.interval.ms", "500"),
    ("broker.session.timeout.ms", "3000"),
    ("controller.quorum.election.backoff.max.ms", "250"),
    ("controller.quorum.election.timeout.ms", "250"),
    // The pause in the search for a leader. With less, a busy machine starts no sooner, and a node
    // uses up its quick tries earlier.
    ("controller.quorum.retry.backoff.ms", "5"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "1"),
    ("replica.lag.time.max.ms", "5000"),
    ("transaction.state.log.num.partitions", "1"),
];

/// What to start.
#[derive(Debug)]
#[must_use = "`start` starts the cluster"]
pub struct Builder {
    nodes: u8,
    topics: Vec<NewTopic>,
    settings: BTreeMap<String, String>,
}

/// A running cluster. Dropping it ends the nodes and deletes their data.
///
/// The nodes have the ids 1, 2, and so on. The methods panic for another id.
pub struct Cluster {
    /// A node that has crashed has only its settings.
    nodes: Vec<(BrokerConfig, Option<Node>)>,
    hooks: Hooks,
    dir: PathBuf,
    port: u16,
    /// Holds a port on 127.0.0.1, so that no other cluster gets it. The nodes listen on the same
    /// port of 127.0.1.1, 127.0.1.2, and so on, and find it free after a crash.
    _reservation: TcpListener,
}

impl Builder {
    /// The number of nodes. The default is 1. All are voters, and topics have up to three replicas.
    pub fn nodes(mut self, count: u8) -> Builder {
        self.nodes = count;
        self
    }

    /// Adds a topic.
    pub fn topic(mut self, name: &str, partitions: i32) -> Builder {
        self.topics.push(NewTopic::new(name).partitions(partitions));
        self
    }

    /// Sets a setting of all nodes, by Kafka's name. Listeners, directories and security are fixed.
    pub fn setting(mut self, name: &str, value: &str) -> Builder {
        self.settings.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Starts the nodes, waits until all serve clients, and creates the topics.
    ///
    /// # Errors
    /// There are no nodes, a setting is wrong, a node cannot start, or a topic is refused.
    pub fn start(self) -> io::Result<Cluster> {
        if self.nodes == 0 {
            return Err(io::Error::other("a cluster needs a node"));
        }
        if let Some(problem) = metadata::configs::validate::file(&self.settings).pop() {
            return Err(io::Error::other(format!(
                "{}: {}",
                problem.key, problem.message
            )));
        }
        let reservation = TcpListener::bind("127.0.0.1:0")?;
        let port = reservation.local_addr()?.port();
        let dir = create_dir(&format!("ottla-{}-{port}", std::process::id()))?;
        let mut cluster = Cluster {
            nodes: Vec::new(),
            hooks: Hooks::default(),
            dir,
            port,
            _reservation: reservation,
        };
        // No node is ready before a majority runs.
        for id in 1..=self.nodes {
            let config = self.config(id, port, cluster.dir.join(format!("node-{id}")));
            let node = Node::start(config.clone(), cluster.relay(id.into()))?;
            // Node 1 founds the cluster when all others have called it. They call it first, and
            // after a refusal they try every other node before they call it again.
            if id == 1 {
                node.wait_until_listening();
            }
            cluster.nodes.push((config, Some(node)));
        }
        (cluster.nodes.iter().flat_map(|it| &it.1)).try_for_each(Node::wait_until_ready)?;
        if !self.topics.is_empty() {
            create_topics(&cluster.bootstrap(), &self.topics)?;
        }
        Ok(cluster)
    }

    fn config(&self, id: u8, port: u16, log_dir: PathBuf) -> BrokerConfig {
        let address = |network, id: u8| (host(network, id.into()), port);
        let listener = |name: &str, network, advertised| ListenerConfig {
            name: name.to_owned(),
            host: host(network, id.into()),
            port,
            advertised: Some(address(advertised, id)),
        };
        let voters = (1..=self.nodes).filter(|_| self.nodes > 1);
        let copies = self.nodes.min(3).to_string();
        let copies = ["default", "offsets.topic", "transaction.state.log"]
            .map(|topics| (format!("{topics}.replication.factor"), copies.clone()));
        let quick = SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut static_configs: BTreeMap<_, _> = copies.into_iter().chain(quick).collect();
        static_configs.extend(self.settings.clone());
        BrokerConfig {
            node_id: BrokerId(id.into()),
            rack: None,
            listeners: vec![
                listener("PLAINTEXT", CLIENTS, RELAY),
                listener("NODES", NODES, NODES),
            ],
            cluster_id: Some(CLUSTER_ID.parse().expect("the text of an id")),
            cluster: ClusterConfig {
                voters: voters
                    .map(|id| (BrokerId(id.into()), address(NODES, id)))
                    .collect(),
                inter_broker_listener: Some("NODES".to_owned()),
                ..ClusterConfig::default()
            },
            security: Default::default(),
            features: metadata::features::SUPPORTED,
            observer: None,
            log_dir,
            more_log_dirs: Vec::new(),
            objects: None,
            shards: 1,
            open_mode: env::OpenMode::Buffered,
            limits: Limits {
                disk_reserve_bytes: 0,
                ..Limits::default()
            },
            static_configs,
        }
    }
}

fn host(network: u8, id: i32) -> String {
    format!("127.0.{network}.{id}")
}

/// Creates a temporary directory. It is in memory if there is room, unless `TMPDIR` names a place.
fn create_dir(name: &str) -> io::Result<PathBuf> {
    let memory = Path::new(MEMORY_DIR);
    let has_room = || {
        block_on(async |env| env.disk().free_bytes(memory).await)
            .is_ok_and(|bytes| bytes >= MEMORY_FREE_BYTES_MIN)
    };
    let dir = memory.join(name);
    if std::env::var_os("TMPDIR").is_none() && has_room() && std::fs::create_dir(&dir).is_ok() {
        return Ok(dir);
    }
    let dir = std::env::temp_dir().join(name);
    std::fs::create_dir(&dir)?;
    Ok(dir)
}

fn create_topics(bootstrap: &str, topics: &[NewTopic]) -> io::Result<()> {
    block_on(async |env| {
        let client = Client::new(env, bootstrap).map_err(io::Error::other)?;
        let created = client.admin().create_topics(topics, false).await;
        for (name, topic) in created.map_err(io::Error::other)? {
            topic.map_err(|error| io::Error::other(format!("topic {name}: {error}")))?;
        }
        Ok(())
    })
}

fn block_on<T: Send>(work: impl AsyncFnOnce(&TokioEnv) -> io::Result<T> + Send) -> io::Result<T> {
    let run = || {
        let runtime = node::runtime()?;
        runtime.block_on(work(runtime.env()))
    };
    // The caller's thread may belong to a runtime, and then cannot run another.
    std::thread::scope(|scope| scope.spawn(run).join()).expect("client and disk do not panic")
}

impl Cluster {
    /// Describes a cluster.
    pub fn builder() -> Builder {
        Builder {
            nodes: 1,
            topics: Vec::new(),
            settings: BTreeMap::new(),
        }
    }

    /// The addresses of all nodes, with commas between them.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        let ids = self.nodes.iter().map(|(config, _)| config.node_id.0);
        let addresses: Vec<_> = ids
            .map(|id| format!("{}:{}", host(RELAY, id), self.port))
            .collect();
        addresses.join(",")
    }

    /// Begins a hook for the next requests of clients with this API. The requests between nodes pass
    /// all hooks. If several hooks want a request, the oldest gets it. Hooks outlast a restart.
    pub fn on(&self, api: ApiKey) -> Requests {
        Requests::new(self.hooks.clone(), self.nodes.len(), api)
    }

    /// Ends a node at once. It closes its connections, tells nobody, and syncs nothing.
    pub fn crash(&mut self, id: i32) {
        self.node(id).1 = None;
    }

    /// Starts a node again, after a crash if it still runs. Waits until it serves clients, which
    /// needs a majority of the nodes.
    ///
    /// # Errors
    /// The node cannot start, or is not ready within a minute. In the second case it keeps trying.
    pub fn restart(&mut self, id: i32) -> io::Result<()> {
        self.crash(id);
        let relay = self.relay(id);
        let (config, node) = self.node(id);
        node.insert(Node::start(config.clone(), relay)?)
            .wait_until_ready()
    }

    /// Makes a running node stand still. Its connections stay open, and get no answers.
    pub fn pause(&mut self, id: i32) {
        self.node(id).1.iter_mut().for_each(Node::pause);
    }

    /// Lets a paused node go on.
    pub fn resume(&mut self, id: i32) {
        self.node(id).1.iter_mut().for_each(Node::resume);
    }

    fn relay(&self, node_id: i32) -> Relay {
        Relay {
            node_id,
            host: host(RELAY, node_id),
            node_host: host(CLIENTS, node_id),
            port: self.port,
            hooks: self.hooks.clone(),
        }
    }

    fn node(&mut self, id: i32) -> &mut (BrokerConfig, Option<Node>) {
        let node = self
            .nodes
            .iter_mut()
            .find(|(config, _)| config.node_id.0 == id);
        node.unwrap_or_else(|| panic!("the cluster has no node {id}"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.clear();
        // A drop cannot report an error, and what is left is temporary.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
