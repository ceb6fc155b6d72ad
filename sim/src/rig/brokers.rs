//! Starts the brokers of a test, under the supervisor and the checks of the swarm.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::program::SchemaValidator;
use broker::{BrokerConfig, ClusterConfig, Limits, ListenerConfig};
use client::admin::NewTopic;
use env::Seen;
use metadata::{Durability, Image};
use types::{BrokerId, Uuid};
use world::{NodeId, SeenAt, SimEnv, World};

use super::{Machines, Rig, traffic};
use crate::cluster::{CLUSTER, PORT};
use crate::faults::Spares;
use crate::faults::process::{Server, Validators};
use crate::faults::supervisor::Site;
use crate::history::{History, Redundancy, TopicFacts};
use crate::oracles::liveness;
use crate::scenario::Role;

/// How long the brokers can take for their first start.
const START_MS: u64 = 60_000;

/// The topics and settings of the brokers.
#[must_use = "`start` starts the broker"]
pub struct BrokerBuilder<'a> {
    rig: &'a mut Rig,
    topics: Vec<NewTopic>,
    settings: BTreeMap<String, String>,
    is_judged: bool,
    validators: Option<Validators>,
}

impl BrokerBuilder<'_> {
    pub(super) fn new(rig: &mut Rig) -> BrokerBuilder<'_> {
        let builder = BrokerBuilder {
            rig,
            topics: Vec::new(),
            settings: BTreeMap::new(),
            is_judged: true,
            validators: None,
        };
        // With Kafka's defaults, a killed member would hold its partitions for most of a run.
        builder
            .setting("group.consumer.min.session.timeout.ms", "6000")
            .setting("group.consumer.session.timeout.ms", "6000")
            .setting("offsets.topic.num.partitions", "1")
            .setting("transaction.state.log.num.partitions", "1")
    }

    /// Adds a topic.
    pub fn topic(self, name: &str, partitions: i32) -> Self {
        self.topic_with(NewTopic::new(name).partitions(partitions))
    }

    /// Adds a topic with settings of its own.
    pub fn topic_with(mut self, topic: NewTopic) -> Self {
        self.topics.push(topic);
        self
    }

    /// Sets a setting of the brokers, by Kafka's name.
    pub fn setting(mut self, name: &str, value: &str) -> Self {
        self.settings.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Gives each broker a validator for topics with `ottla.schema.validation`. `make` runs in the
    /// broker's process, each time that it starts.
    pub fn schema_validator<V: SchemaValidator + 'static>(
        mut self,
        make: impl Fn(&SimEnv) -> V + Send + Sync + 'static,
    ) -> Self {
        self.validators = Some(Arc::new(move |env| Arc::new(make(env))));
        self
    }

    /// Leaves out the checks. A benchmark must not count their work.
    pub(crate) fn unjudged(mut self) -> Self {
        self.is_judged = false;
        self
    }

    /// Starts one broker at `broker:9092`, and creates the topics.
    pub fn start(self) -> NodeId {
        self.start_nodes(1)[0]
    }

    /// Starts a cluster, and creates the topics. Node 1 is `broker:9092`, node 2 is `broker-2:9092`,
    /// and so on ([`Rig::bootstrap`]). All are voters. Topics have up to three replicas.
    ///
    /// # Panics
    /// If `count` is 0, a setting is wrong, or the test has brokers already.
    pub fn start_nodes(mut self, count: u8) -> Vec<NodeId> {
        assert!(count > 0, "a cluster needs a node");
        assert!(
            self.rig.machines.is_none(),
            "a test has one cluster; start all its nodes with one `start_nodes`"
        );
        let problems = metadata::configs::validate::file(&self.settings);
        assert!(problems.is_empty(), "{problems:?}");
        for key in [
            "default.replication.factor",
            "offsets.topic.replication.factor",
            "transaction.state.log.replication.factor",
        ] {
            let copies = count.min(3).to_string();
            self.settings.entry(key.to_owned()).or_insert(copies);
        }
        let (rig, topics) = (self.rig, self.topics);
        let ids: Vec<_> = (1..=count).map(|id| BrokerId(id.into())).collect();
        // The checks need the nodes to be the first machines.
        let add = |id: &BrokerId| {
            let config = broker_config(*id, &ids, self.settings.clone());
            Server::add_with(&mut rig.world, config, &rig.checks, self.validators.clone())
        };
        let servers = ids.iter().map(add).collect();
        let site = Site::new(servers, 0, Vec::new(), Spares::default(), &rig.checks);
        if self.is_judged {
            judge(&mut rig.world, &site, self.settings);
        } else {
            rig.checks.lock().judge.is_suspended = true;
        }
        site.supervise(&mut rig.world);
        let addresses = ids.iter().map(|id| format!("{}:{PORT}", host(*id)));
        rig.machines = Some(Machines {
            site: site.clone(),
            tester: rig.world.start_node("tester", |_| std::future::pending()),
            bootstrap: addresses.collect::<Vec<_>>().join(","),
        });
        if self.is_judged {
            traffic::watch(&mut rig.world, site.clone(), rig.faults.outage.clone());
        }
        // A topic can have replicas only on nodes that have registered.
        while !site.not_serving().is_empty() && rig.now_ms() < START_MS {
            rig.step();
        }
        let down = site.not_serving();
        liveness::judge("V1", &down, START_MS, &[], &mut rig.checks.lock().judge);
        let mut admin = rig.client().admin();
        let created = rig.run(|_| async move { admin.create_topics(&topics, false).await });
        for (_, topic) in created.expect("the broker answers") {
            topic.expect("a valid topic");
        }
        site.servers.iter().map(|it| it.machine).collect()
    }
}

/// Starts the checks, and tells them what the settings promise.
fn judge(world: &mut World, site: &Site, settings: BTreeMap<String, String>) {
    let (checks, count) = (site.history.clone(), site.servers.len());
    {
        let mut inner = checks.lock();
        inner.catalog.image = Image::new(Uuid::ZERO).on_node(site.servers[0].id, settings);
        inner.redundancy = Redundancy {
            min_isr: count,
            majority: count / 2 + 1,
            ..Redundancy::default()
        };
    }
    // A service can create topics, too. This observer comes before that of the checks.
    world.observe(move |event: &SeenAt| {
        if let Seen::LogOpened { partition, .. } = event.seen {
            learn_topic(&checks, partition.topic_id);
        }
        Ok(())
    });
    crate::run::judge_nodes(world, site, vec![Role::Combined; count]);
}

fn learn_topic(checks: &History, id: Uuid) {
    let mut inner = checks.lock();
    let Some(topic) = inner.catalog.image.topic_by_id(id).cloned() else {
        return;
    };
    let min_isr = usize::try_from(topic.config.min_insync_replicas).unwrap_or(1);
    for partition in topic.partitions.values() {
        let copies = min_isr.min(partition.replication_factor());
        inner.redundancy.min_isr = inner.redundancy.min_isr.min(copies);
    }
    drop(inner);
    let synced = topic.config.durability() == Durability::Synced;
    // The checks take a topic that they do not know for compacted and synced.
    if !(topic.config.compacts() && synced) {
        checks.topic_created(TopicFacts {
            name: topic.name.to_string(),
            id,
            partitions: topic.partitions.len() as i32,
            synced,
            // A service can delete records without telling the checks.
            retention: true,
        });
    }
}

/// The nodes that do not serve, and the partitions that lack a leader or an in-sync replica.
pub(super) fn troubles(site: &Site) -> Vec<String> {
    let mut troubles = site.not_serving();
    for topic in site.history.lock().catalog.image.topics() {
        for (index, it) in topic.partitions.iter() {
            if !it.has_leader() || it.isr.len() < it.replication_factor() {
                troubles.push(format!("{}-{index} ({it:?})", topic.name));
            }
        }
    }
    troubles
}

fn host(id: BrokerId) -> String {
    match id.0 {
        1 => "broker".to_owned(),
        id => format!("broker-{id}"),
    }
}

fn broker_config(
    node_id: BrokerId,
    all: &[BrokerId],
    static_configs: BTreeMap<String, String>,
) -> BrokerConfig {
    let voters = all.iter().filter(|_| all.len() > 1);
    BrokerConfig {
        node_id,
        rack: None,
        listeners: vec![ListenerConfig {
            name: "PLAINTEXT".to_owned(),
            host: "0.0.0.0".to_owned(),
            port: PORT,
            advertised: Some((host(node_id), PORT)),
        }],
        cluster_id: Some(CLUSTER.parse().expect("the text of an id")),
        cluster: ClusterConfig {
            voters: voters.map(|id| (*id, (host(*id), PORT))).collect(),
            ..ClusterConfig::default()
        },
        security: Default::default(),
        features: metadata::features::SUPPORTED,
        observer: None,
        log_dir: "/data".into(),
        more_log_dirs: Vec::new(),
        objects: None,
        shards: 1,
        open_mode: env::OpenMode::Buffered,
        limits: Limits {
            disk_reserve_bytes: 1 << 20,
            journal_bytes: 1 << 20,
            ..Limits::default()
        },
        static_configs,
    }
}
