//! A run as data: the cluster, the clients and the faults. Everything else depends on a seed.
//!
//! docs/internals/scenarios.md describes the file.

use serde::{Deserialize, Serialize};
use types::BrokerId;

use crate::faults::{Fault, Planned};
use crate::recording::plain;
pub use crate::workloads::admin::Admin;
pub use crate::workloads::consume::Consumer;
pub use crate::workloads::group::Group;
pub use crate::workloads::hostile::Hostile;
pub use crate::workloads::operator::{Operation, Operator};
pub use crate::workloads::produce::{Producer, Sending};
pub use crate::workloads::table::Table;
pub use crate::workloads::team::Team;

/// A run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The seed of the scenario. It is only a name.
    pub seed: u64,
    /// The seed of the simulated environment: scheduling, delays, torn writes.
    pub schedule: u64,
    /// How long the planned faults wait for the topics to exist, at most, in simulated ms.
    #[serde(default)]
    pub warm_up_ms: u64,
    /// How long there are faults, in simulated ms.
    pub storm_ms: u64,
    /// How long clients can then take to finish, in simulated ms.
    pub drain_ms: u64,
    /// Whether the nodes must then come to rest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rests: bool,
    /// What happens to each node before everything is read back.
    pub ending: Ending,
    /// How far the broker's wall clock jumps before that, in ms.
    #[serde(default)]
    pub last_jump_ms: i64,
    /// The cluster.
    pub cluster: Cluster,
    /// The faults of the simulated environment.
    pub world: WorldFaults,
    /// The topics of the load.
    pub topics: Vec<Topic>,
    /// The producers.
    #[serde(default)]
    pub producers: Vec<Producer>,
    /// The consumers.
    #[serde(default)]
    pub consumers: Vec<Consumer>,
    /// Consumer groups.
    #[serde(default)]
    pub groups: Vec<Group>,
    /// Groups of our own consumer.
    #[serde(default)]
    pub teams: Vec<Team>,
    /// Clients with tables in compacted topics.
    #[serde(default)]
    pub tables: Vec<Table>,
    /// The admin clients.
    #[serde(default)]
    pub admins: Vec<Admin>,
    /// Clients that send invalid requests.
    #[serde(default)]
    pub hostiles: Vec<Hostile>,
    /// Clients that send valid requests of all APIs and versions, with odd arguments.
    #[serde(default)]
    pub explorers: Vec<Hostile>,
    /// The client that moves leaders, replicas and voters.
    pub operator: Option<Operator>,
    /// Transactions, and a group that reads them.
    pub pipeline: Option<crate::workloads::pipeline::Pipeline>,
    /// A share group.
    pub queue: Option<crate::workloads::queue::Queue>,
    /// With these, everybody has to log in, and ACLs and quotas count.
    pub tenants: Option<crate::workloads::tenants::Tenants>,
    /// With it, the topics of the pipeline and the queue are tiered, and so are those of admin clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<Bucket>,
    /// The constants of `knob!` that are tiny, by their names.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub knobs: std::collections::BTreeMap<String, u32>,
    /// The planned faults.
    #[serde(default)]
    pub faults: Vec<Planned>,
}

/// The setting that makes a topic tiered.
pub const TIERED: &str = "remote.storage.enable";
/// The setting that makes a topic diskless.
pub const DISKLESS: &str = "diskless.enable";

/// The bucket that the nodes share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Bucket {
    /// The usual time of a request.
    pub latency_ms: u64,
    /// Whether requests are slow, fail, take effect late, or return damaged bytes. The schedule decides how often.
    pub faults: bool,
    /// Whether a client switches the tiering of topics, and their uploads.
    #[serde(default)]
    pub switches: bool,
    /// Whether the topics that clients make are diskless, and whether that is what a client switches.
    #[serde(default)]
    pub diskless: bool,
}

impl Bucket {
    /// The setting for the topics that clients make.
    pub(crate) fn topic_key(self) -> &'static str {
        if self.diskless { DISKLESS } else { TIERED }
    }
}

/// What happens to each node before everything is read back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ending {
    /// Nothing.
    #[default]
    Nothing,
    /// It is stopped cleanly and started again.
    CleanRestart,
    /// It is killed and started again.
    Kill,
    /// Its machine loses power and is started again.
    PowerLoss,
    /// All brokers but one get an empty disk, except those that are voters.
    AllDisksButOne,
    /// Nothing. After the reading, all voters get an empty disk, and found the cluster again.
    FoundedAgain,
}

/// The cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// The nodes. Their ids count from 1.
    #[serde(default = "one_node")]
    pub nodes: Vec<Node>,
    /// The index of the only node whose disk can be damaged or destroyed.
    #[serde(default)]
    pub fragile: usize,
    /// Whether controllers have a listener of their own.
    #[serde(default)]
    pub controller_listener: bool,
    /// Whether each node has two log directories.
    #[serde(default)]
    pub second_log_dir: bool,
    /// Whether the nodes begin as an older version, with fewer features. A restart can upgrade a node.
    #[serde(default)]
    pub begins_old: bool,
    /// The number of shards.
    pub shards: usize,
    /// Whether logs use direct I/O.
    pub direct: bool,
    /// The size of the journal. Zero: none.
    #[serde(default)]
    pub journal_bytes: u64,
    /// How far it can grow.
    #[serde(default)]
    pub journal_bytes_max: u64,
    /// Settings in `server.properties`.
    pub configs: std::collections::BTreeMap<String, String>,
    /// How many requests of a connection are read before the first is answered.
    pub in_flight_max: usize,
    /// The highest number of fetch sessions.
    pub fetch_sessions_max: usize,
    /// The largest size of a segment.
    pub segment_bytes_max: u32,
    /// The memory for requests in bytes.
    pub queued_bytes_max: usize,
    /// How many files of logs a node may have open.
    pub open_files_max: Option<usize>,
}

pub(crate) const JOURNAL_COPIES: &str = "ottla.disk.journal.copies";

impl Cluster {
    /// A setting that is a number.
    #[must_use]
    pub fn number(&self, key: &str) -> Option<usize> {
        self.configs.get(key)?.parse().ok()
    }

    /// The replication factor of new topics.
    #[must_use]
    pub fn replicas(&self) -> usize {
        self.number("default.replication.factor").unwrap_or(1)
    }

    /// `min.insync.replicas`. The operator never sets less.
    #[must_use]
    pub fn min_isr(&self) -> usize {
        self.number("min.insync.replicas").unwrap_or(1)
    }

    /// The nodes that serve clients.
    #[must_use]
    pub fn brokers(&self) -> Vec<BrokerId> {
        self.ids(|node| node.role != Role::Controller)
    }

    /// The voters that found the cluster.
    #[must_use]
    pub fn founders(&self) -> Vec<BrokerId> {
        self.ids(|node| matches!(node.role, Role::Combined | Role::Controller))
    }

    /// Whether the cluster must keep everything, and go on, if it loses the disk of the fragile node.
    #[must_use]
    pub fn survives_a_disk(&self) -> bool {
        let role = self.nodes[self.fragile].role;
        (role == Role::Broker || self.founders().len() >= 3)
            && (role == Role::Controller || self.min_isr() >= 2)
    }

    fn ids(&self, wanted: impl Fn(&Node) -> bool) -> Vec<BrokerId> {
        (0..self.nodes.len())
            .filter(|index| wanted(&self.nodes[*index]))
            .map(node_id)
            .collect()
    }
}

/// The id of the node with this index in [`Cluster::nodes`].
#[must_use]
pub fn node_id(index: usize) -> BrokerId {
    BrokerId(index as i32 + 1)
}

fn one_node() -> Vec<Node> {
    vec![Node {
        role: Role::Combined,
        rack: None,
    }]
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Node {
    /// What it does.
    pub role: Role,
    /// Its rack.
    pub rack: Option<String>,
}

/// What a node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// It is a broker and one of the first voters.
    Combined,
    /// It is one of the first voters, and no broker.
    Controller,
    /// It is a broker and never votes.
    Broker,
    /// It is a broker, and asks to become a voter, as with `serve --join`.
    Joiner,
}

/// Which kinds of faults the simulated environment makes. The seed decides how often.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct WorldFaults {
    /// Connections break, stall or are refused, and delays vary.
    pub network: bool,
    /// Reads, writes and syncs fail, or the disk is full.
    pub disk_errors: bool,
    /// The disk is slow, or stops for a while.
    pub disk_slow: bool,
    /// Clocks are wrong and run at different speeds.
    pub clocks: bool,
    /// Tasks have priorities or are polled without a reason, and timers are late.
    pub scheduling: bool,
    /// Rare code paths are frequent.
    pub buggify: bool,
    /// Durable data is damaged. The broker may report damaged records, but must not serve or skip
    /// them.
    pub damage: bool,
    /// The damage is of the kind that hides (misdirected writes, stale reads), instead of the kind
    /// that shows (unreadable sectors, flipped bits).
    pub damage_hides: bool,
    /// Most disk calls take no time, except syncs.
    pub quick_disk: bool,
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topic {
    /// The name.
    pub name: String,
    /// The number of partitions.
    pub partitions: i32,
    /// Whether acknowledged records survive a power loss. Otherwise they survive only a kill.
    pub synced: bool,
    /// Other settings.
    pub configs: std::collections::BTreeMap<String, String>,
}

impl Topic {
    /// Whether old records are deleted by size or age.
    #[must_use]
    pub fn has_retention(&self) -> bool {
        ["retention.ms", "retention.bytes"]
            .iter()
            .any(|key| self.configs.get(*key).is_some_and(|value| value != "-1"))
    }
}

impl Scenario {
    /// Changes the delays and the order of tasks, and nothing else.
    pub(crate) fn next_schedule(&mut self) {
        // `cluster::profile` looks at a schedule modulo 4, 5 and 8. Schedules 40 apart agree in that.
        self.schedule = self.schedule.wrapping_add(40);
    }

    /// Whether such a fault is planned.
    pub fn plans(&self, is_it: impl Fn(&Fault) -> bool) -> bool {
        self.faults.iter().any(|planned| is_it(&planned.fault))
    }

    /// The brokers that are certainly there after the last fault.
    #[must_use]
    pub fn surviving_brokers(&self) -> Vec<BrokerId> {
        let mut brokers = self.cluster.brokers();
        if self.plans(|fault| *fault == Fault::LoseNode) {
            brokers.retain(|id| *id != node_id(self.cluster.fragile));
        }
        brokers
    }

    /// Reads a scenario file.
    ///
    /// # Errors
    /// Returns what is wrong with it.
    pub fn from_toml(text: &str) -> Result<Scenario, String> {
        let scenario: Scenario = toml::from_str(text).map_err(|error| error.to_string())?;
        crate::validate::scenario(&scenario)?;
        Ok(scenario)
    }

    /// The content of a scenario file. The faults stand near the top, each on a line.
    #[must_use]
    pub fn to_toml(&self) -> String {
        const PLAIN: &str = "a scenario has only tables, lists and scalars";
        let rest = Scenario {
            faults: Vec::new(),
            ..self.clone()
        };
        let rest = toml::to_string(&rest).expect(PLAIN);
        let (head, tables) = rest.split_once("\n\n").expect("the cluster is a table");
        let mut lines = Vec::new();
        for line in head.lines().filter(|line| !line.ends_with(" = []")) {
            lines.push(
                match REMARKS.iter().find(|(key, _)| line.starts_with(key)) {
                    Some((_, remark)) => format!("{line:<27} # {remark}"),
                    None => line.to_owned(),
                },
            );
        }
        lines.push("\nfaults = [".to_owned());
        for planned @ Planned { at_ms, on, fault } in &self.faults {
            lines.push(format!("    # {}", plain(planned.to_string().trim())));
            let on = toml::Value::try_from(on).expect(PLAIN);
            let fault = toml::Value::try_from(fault).expect(PLAIN);
            lines.push(format!(
                "    {{ at_ms = {at_ms}, on = {on}, fault = {fault} }},"
            ));
        }
        let (index, id) = (self.cluster.fragile, node_id(self.cluster.fragile).0);
        let fragile = format!("\nfragile = {index}");
        let tables = tables.replacen(&fragile, &format!("{fragile} # node {id}"), 1);
        format!("{}\n]\n\n{tables}", lines.join("\n"))
    }
}

/// What a scenario file says about its first keys.
const REMARKS: [(&str, &str); 7] = [
    (
        "schedule ",
        "decides delays, the order of tasks, and torn writes",
    ),
    (
        "warm_up_ms ",
        "the faults wait so long for the topics, at most",
    ),
    (
        "storm_ms ",
        "then there are faults for so long; their `at_ms` counts from there",
    ),
    ("drain_ms ", "then the clients can take so long to finish"),
    ("rests ", "then the nodes must come to rest"),
    ("last_jump_ms ", "then the wall clocks jump"),
    (
        "ending ",
        "what happens to each node before everything is read back",
    ),
];
