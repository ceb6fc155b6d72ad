//! What a node is told when it starts. Nothing here changes while it runs; what may change is in the
//! metadata image.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use env::{ObjectStore, OpenMode};
use security::quota::Rate;
use types::{BrokerId, ClusterId};

use crate::guard::SecurityConfig;

/// A socket to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerConfig {
    /// The listener's name, `PLAINTEXT` by default.
    pub name: String,
    /// Host to bind; empty for every address of the machine.
    pub host: String,
    /// Port to bind; 0 takes a free one.
    pub port: u16,
    /// What clients are told to connect to. `None`: the address that each client used to get here.
    pub advertised: Option<(String, u16)>,
}

/// How the files that this process may have open are divided. Connections are open files, too: without a part of
/// their own, logs could not be opened while many clients are connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenFiles {
    /// Connections of clients at one time (`max.connections`).
    pub connections: usize,
    /// Files of logs at one time.
    pub logs: usize,
}

impl OpenFiles {
    /// For what is neither: listeners, the metadata log, directories that are being read, the runtime.
    const OTHERS: usize = 64;

    /// Divides `limit` files. Connections get at most `connections_max`, and at most half; logs get the rest.
    #[must_use]
    pub fn divide(limit: usize, connections_max: usize) -> OpenFiles {
        let available = limit.saturating_sub(OpenFiles::OTHERS).max(2);
        let connections = connections_max.min(available / 2);
        OpenFiles {
            connections,
            logs: available - connections,
        }
    }
}

pub const JOURNAL_DIR: &str = "ottla.disk.journal.dir";

/// Limits against clients that ask for too much, by mistake or by intent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Largest frame of any API, in bytes (`socket.request.max.bytes`).
    pub request_bytes_max: usize,
    /// Bytes that requests, their decoded form and their answers may hold at one time, over all connections
    /// (`queued.max.request.bytes`).
    pub queued_request_bytes_max: usize,
    /// Connections, and files of logs, that are open at one time.
    pub open_files: OpenFiles,
    /// Connections at one time from one address (`max.connections.per.ip`).
    pub connections_per_ip_max: usize,
    /// Exceptions to that (`max.connections.per.ip.overrides`).
    pub connections_per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// New connections of clients (`max.connection.creation.rate`).
    pub connection_rate_max: Option<Rate>,
    /// Idle time after which a connection is closed (`connections.max.idle.ms`).
    pub connection_idle_ms_max: i64,
    /// Requests of one connection that are read before the first of them is answered.
    pub in_flight_max: usize,
    /// Most bytes in one fetch answer (`fetch.max.bytes`).
    pub fetch_bytes_max: usize,
    /// Bytes of records that are read at once before a consumer asks for them. Tests of what happens between
    /// such pieces want small ones.
    pub read_ahead_piece_bytes: u32,
    /// Fetch sessions at one time (`max.incremental.fetch.session.cache.slots`).
    pub fetch_sessions_max: usize,
    /// Bytes a batch may unpack to (`max.decompressed.message.bytes`).
    pub decompressed_bytes_max: usize,
    /// Disk space that is kept for offset commits and deletions on a full disk (`ottla.disk.reserve.bytes`).
    pub disk_reserve_bytes: u64,
    /// Whether a jump of the wall clock counts as time that has passed. Simulations let offsets expire in this way.
    pub believes_clock: bool,
    /// The size of the journal in each log directory, or zero for none (`ottla.disk.journal.bytes`).
    pub journal_bytes: u64,
    /// How far it grows with many busy logs (`ottla.disk.journal.max.bytes`).
    pub journal_bytes_max: u64,
    /// Coordinators wait with their load while the state of clients takes more memory than this, and more than
    /// `ottla.client.state.bytes`.
    pub loaded_state_bytes_max: usize,
    /// The memory for the journals that a crash has left, and again for the logs that recover at a time.
    pub recovery_bytes: usize,
    /// Largest segment, whatever a topic's settings say. Kafka lets no topic have small ones; tests of
    /// what happens between segments want them.
    pub segment_bytes_max: u32,
}

impl Limits {
    /// A connection with a full queue of requests is not read. Only an answer shows that its client has gone.
    pub(crate) fn fetch_wait_ms(&self, asked: i32) -> i64 {
        i64::from(asked).min(self.connection_idle_ms_max)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            request_bytes_max: 100 * 1024 * 1024,
            queued_request_bytes_max: 512 * 1024 * 1024,
            open_files: OpenFiles {
                connections: 10_000,
                logs: 10_000,
            },
            connections_per_ip_max: usize::MAX,
            connections_per_ip_overrides: BTreeMap::new(),
            connection_rate_max: None,
            connection_idle_ms_max: 600_000,
            in_flight_max: 64,
            fetch_bytes_max: 55 * 1024 * 1024,
            read_ahead_piece_bytes: 1024 * 1024,
            fetch_sessions_max: 1000,
            decompressed_bytes_max: 128 * 1024 * 1024,
            disk_reserve_bytes: 64 * 1024 * 1024,
            believes_clock: false,
            journal_bytes: 128 * 1024 * 1024,
            journal_bytes_max: 1024 * 1024 * 1024,
            loaded_state_bytes_max: usize::MAX,
            recovery_bytes: usize::MAX,
            segment_bytes_max: u32::MAX,
        }
    }
}

/// What a node does in its cluster (`process.roles`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Roles {
    /// It is a broker and a controller.
    #[default]
    Combined,
    /// It holds partitions and serves clients. It copies the metadata log and never votes.
    Broker,
    /// It is a voter of the quorum, or can become one. It holds no partitions.
    Controller,
}

/// How a node finds its cluster. The default is a node that founds a cluster of one.
///
/// What the metadata log says about the voters takes precedence, once the node has that log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterConfig {
    /// What the node does.
    pub roles: Roles,
    /// The first voters, with host and port of their controller listeners (`controller.quorum.voters`).
    pub voters: BTreeMap<BrokerId, (String, u16)>,
    /// Controller listeners of a cluster that exists (`controller.quorum.bootstrap.servers`). A node that has
    /// these and no `voters` never founds a cluster.
    pub bootstrap_servers: Vec<(String, u16)>,
    /// A controller that is not a voter asks to become one when it has caught up
    /// (`controller.quorum.auto.join.enable`).
    pub auto_join: bool,
    /// The listener that serves the quorum and the controller, and nothing else (the first of
    /// `controller.listener.names`). `None`: the inter-broker listener serves them, too.
    pub controller_listener: Option<String>,
    /// The listener that other brokers use (`inter.broker.listener.name`). `None`: the first one that is not the
    /// controller listener.
    pub inter_broker_listener: Option<String>,
    /// The host that other nodes are told for a listener that binds every address and advertises none. Without
    /// it such a node cannot be part of a cluster of several.
    pub host_name: Option<String>,
    /// Nodes on other machines can call this node. If it founds a cluster alone, it then waits for their calls before
    /// it serves clients: it may be their voter, with an emptied disk.
    pub is_reachable: bool,
}

/// A node's configuration.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// This node's id (`node.id`).
    pub node_id: BrokerId,
    /// Rack of this node (`broker.rack`).
    pub rack: Option<String>,
    /// Where it listens.
    pub listeners: Vec<ListenerConfig>,
    /// The cluster that this node belongs to, if it was told; otherwise what its directory says, or a
    /// new one.
    pub cluster_id: Option<ClusterId>,
    /// How it finds the other nodes.
    pub cluster: ClusterConfig,
    /// The features that it supports: [`metadata::features::SUPPORTED`]. With fewer, a test plays an older version.
    pub features: &'static [metadata::features::SupportedFeature],
    /// Sees each step of the replicas. Only the simulator has one.
    pub observer: Option<Arc<dyn crate::StepObserver>>,
    /// The first of `log.dirs`. It has the metadata log and the identity of the node.
    pub log_dir: PathBuf,
    /// The rest of `log.dirs`.
    pub more_log_dirs: Vec<PathBuf>,
    /// The bucket that all nodes share, for tiered and diskless topics (`ottla.objects.url`).
    pub objects: Option<Arc<dyn ObjectStore>>,
    /// Tasks that own partitions. One for each core does well.
    pub shards: usize,
    /// How logs reach the disk.
    pub open_mode: OpenMode,
    /// Limits.
    pub limits: Limits,
    /// Who gets in, and how this node gets into others.
    pub security: SecurityConfig,
    /// Keys of `server.properties` as given, which other settings are resolved from.
    pub static_configs: BTreeMap<String, String>,
}

/// Whether only this machine can reach `host`.
#[must_use]
pub fn is_local_host(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}

/// `HOST:PORT`, as people and clients write it.
#[must_use]
pub fn address(host: &str, port: u16) -> String {
    match host {
        "" => format!("0.0.0.0:{port}"),
        host if host.contains(':') => format!("[{host}]:{port}"),
        host => format!("{host}:{port}"),
    }
}

impl BrokerConfig {
    /// Whether the network gets in at `listener` without a login.
    #[must_use]
    pub fn is_open(&self, listener: &ListenerConfig) -> bool {
        !is_local_host(&listener.host) && !self.security.listener(&listener.name).authenticates()
    }

    /// The name of the listener that brokers use to reach each other.
    #[must_use]
    pub fn inter_broker_listener(&self) -> &str {
        let cluster = &self.cluster;
        let mut names = self.listeners.iter().map(|listener| &listener.name);
        (cluster.inter_broker_listener.as_ref())
            .or_else(|| names.find(|&name| Some(name) != cluster.controller_listener.as_ref()))
            .map_or("", String::as_str)
    }

    /// The name of the listener that serves the quorum.
    #[must_use]
    pub fn controller_listener(&self) -> &str {
        (self.cluster.controller_listener.as_deref())
            .unwrap_or_else(|| self.inter_broker_listener())
    }

    /// Whether the settings name no other controller.
    #[must_use]
    pub fn founds_alone(&self) -> bool {
        let ClusterConfig {
            voters,
            bootstrap_servers,
            ..
        } = &self.cluster;
        voters.keys().eq([&self.node_id]) || (voters.is_empty() && bootstrap_servers.is_empty())
    }

    #[must_use]
    pub fn serves_clients(&self, listener: &ListenerConfig) -> bool {
        self.cluster.roles != Roles::Controller
            && self.cluster.controller_listener.as_ref() != Some(&listener.name)
    }

    pub(crate) fn serves_quorum(&self, listener: &ListenerConfig) -> bool {
        self.cluster.roles != Roles::Broker && listener.name == self.controller_listener()
    }

    pub(crate) fn serves_nodes(&self, listener: &ListenerConfig) -> bool {
        self.serves_quorum(listener) || listener.name == self.inter_broker_listener()
    }

    /// The address that other nodes are told for a listener that is bound to `port`.
    #[must_use]
    pub fn advertised(&self, listener: &ListenerConfig, port: u16) -> Option<(String, u16)> {
        let as_voter = self.cluster.voters.get(&self.node_id);
        let given =
            as_voter.filter(|_| self.serves_quorum(listener) && !self.serves_clients(listener));
        let (host, port) = match listener.advertised.as_ref().or(given) {
            Some((host, port)) => (host, *port),
            None => (&listener.host, port),
        };
        let hosts = [
            Some(host),
            as_voter.map(|(host, _)| host),
            self.cluster.host_name.as_ref(),
        ];
        let host = hosts
            .into_iter()
            .flatten()
            .find(|host| !is_wildcard(host))?;
        Some((host.clone(), port))
    }

    /// Where this node serves the quorum. `ports` are those that the listeners are bound to.
    pub(crate) fn quorum_endpoint(&self, ports: &[u16]) -> Option<raft::Endpoint> {
        let (listener, port) = self
            .listeners
            .iter()
            .zip(ports)
            .find(|(it, _)| self.serves_quorum(it))?;
        let (host, port) = self.advertised(listener, *port)?;
        Some(raft::Endpoint {
            listener: listener.name.clone(),
            host,
            port,
        })
    }

    /// `ottla.disk.journal.dir`. A node without partitions has no journals.
    #[must_use]
    pub fn journal_dir(&self) -> Option<PathBuf> {
        let dir = self.static_configs.get(JOURNAL_DIR)?;
        (!dir.is_empty() && self.cluster.roles != Roles::Controller).then(|| dir.into())
    }

    /// Checks that this node and the others can find each other.
    pub(crate) fn check(&self) -> Result<(), String> {
        let is_controller = self.cluster.roles != Roles::Broker;
        if !is_controller
            && (self.founds_alone() || self.cluster.voters.contains_key(&self.node_id))
        {
            return Err("a node that is only a broker needs other nodes as controllers: set controller.quorum.bootstrap.servers".into());
        }
        if self.founds_alone() {
            return Ok(());
        }
        if is_controller && !self.listeners.iter().any(|it| self.serves_quorum(it)) {
            return Err(format!(
                "this controller has no listener {}: add it to listeners",
                self.controller_listener()
            ));
        }
        match self
            .listeners
            .iter()
            .find(|it| self.advertised(it, it.port).is_none())
        {
            Some(it) => Err(format!(
                "other nodes cannot know the address of listener {}: set advertised.listeners",
                it.name
            )),
            None => Ok(()),
        }
    }
}

/// Whether a host stands for every address of a machine. Nobody can connect to that.
pub(crate) fn is_wildcard(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.is_empty() || address.is_ok_and(|address| address.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_half_of_the_open_files_to_logs() {
        let divide = |limit, connections_max| {
            let files = OpenFiles::divide(limit, connections_max);
            (files.connections, files.logs)
        };
        assert_eq!(divide(1_064, usize::MAX), (500, 500));
        assert_eq!(divide(1_064, 100), (100, 900));
        assert_eq!(divide(0, 100), (1, 1));
    }
}
