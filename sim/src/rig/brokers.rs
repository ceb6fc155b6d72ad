//! Starts the brokers of a test.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use broker::{BrokerConfig, ClusterConfig, Limits, ListenerConfig};
use client::admin::NewTopic;
use types::BrokerId;
use world::{NodeId, SimEnv};

use super::{Rig, STEP};
use crate::cluster::{CLUSTER, PORT};

/// The topics and settings of the brokers.
#[must_use = "`start` starts the broker"]
pub struct BrokerBuilder<'a> {
    pub(super) rig: &'a mut Rig,
    pub(super) topics: Vec<NewTopic>,
    pub(super) settings: BTreeMap<String, String>,
}

impl BrokerBuilder<'_> {
    /// Adds a topic.
    pub fn topic(mut self, name: &str, partitions: i32) -> Self {
        self.topics.push(NewTopic::new(name).partitions(partitions));
        self
    }

    /// Sets a setting, by Kafka's name.
    pub fn setting(mut self, name: &str, value: &str) -> Self {
        self.settings.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Starts one broker at `broker:9092`, and creates the topics.
    pub fn start(self) -> NodeId {
        self.start_nodes(1)[0]
    }

    /// Starts a cluster, and creates the topics. The nodes are `broker:9092`, `broker-2:9092`, and
    /// so on ([`Rig::bootstrap`]). All are voters. Topics have up to three replicas.
    ///
    /// # Panics
    /// If `count` is 0, or a setting is wrong.
    pub fn start_nodes(mut self, count: u8) -> Vec<NodeId> {
        assert!(count > 0, "a cluster needs a node");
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
        let ids: Vec<_> = (1..=count).map(|id| BrokerId(id.into())).collect();
        let addresses: Vec<_> = ids
            .iter()
            .map(|id| format!("{}:{PORT}", host(*id)))
            .collect();
        let (rig, topics) = (self.rig, self.topics);
        rig.bootstrap = addresses.join(",");
        let starts = Arc::new(AtomicUsize::new(0));
        let start = |id: &BrokerId| {
            let config = broker_config(*id, &ids, self.settings.clone());
            let starts = starts.clone();
            rig.service(&host(*id), move |env| {
                serve(env, config.clone(), starts.clone())
            })
        };
        let nodes: Vec<_> = ids.iter().map(start).collect();
        let deadline_ns = rig.world.now_ns() + 60_000_000_000;
        // A topic can have replicas only on nodes that have registered.
        while starts.load(Ordering::Relaxed) < nodes.len() {
            assert!(rig.world.now_ns() < deadline_ns, "the brokers do not start");
            rig.pass(STEP);
        }
        let mut admin = rig.client().admin();
        let created = rig.run(|_| async move { admin.create_topics(&topics, false).await });
        for (_, topic) in created.expect("the broker answers") {
            topic.expect("a valid topic");
        }
        nodes
    }
}

fn host(id: BrokerId) -> String {
    match id.0 {
        1 => "broker".to_owned(),
        id => format!("broker-{id}"),
    }
}

async fn serve(env: SimEnv, config: BrokerConfig, starts: Arc<AtomicUsize>) {
    let node = broker::Node::start(env, config)
        .await
        .expect("the broker starts");
    starts.fetch_add(1, Ordering::Relaxed);
    let error = node.failed().await;
    panic!("the broker failed: {error}");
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
        features: broker::FEATURES,
        observer: None,
        log_dir: "/data".into(),
        more_log_dirs: Vec::new(),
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
