//! Nodes with any configuration, whose starts may fail. A test starts, stops and asks them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker::monitor::Monitor;
use broker::program::Process;
use broker::{BrokerConfig, ClusterConfig, ListenerConfig, Node};
use env::{Disk, Env, File, OpenOptions};
use protocol::create_topics_request::CreatableTopic;
use protocol::delete_topics_request::DeleteTopicState;
use protocol::describe_quorum_request::TopicData;
use protocol::describe_quorum_response::PartitionData;
use protocol::{
    CreateTopicsRequest, DeleteTopicsRequest, DescribeQuorumRequest, MetadataRequest, Request,
};
use types::{BrokerId, ErrorCode, Uuid};
use world::{NodeId, Profile, World};

use crate::machine::{Descriptors, Machine, machine};
use crate::site::{self, PORT, Wire};

/// The result of each start that has ended, by machine.
type Started = Arc<Mutex<BTreeMap<i32, Result<Running, String>>>>;
type Running = (Node<Machine>, Arc<Monitor<Machine>>);

/// Machine `n` has the name `node-n`.
pub struct Nodes {
    pub world: World,
    pub client: NodeId,
    pub machines: BTreeMap<i32, NodeId>,
    pub descriptors: BTreeMap<i32, Arc<Descriptors>>,
    /// For the machines that are added from now on.
    pub process: Process,
    started: Started,
    configs: BTreeMap<i32, Arc<Mutex<BrokerConfig>>>,
}

pub fn host(n: i32) -> String {
    format!("node-{n}")
}

pub fn listener(name: &str, port: u16) -> ListenerConfig {
    ListenerConfig {
        name: name.into(),
        host: "0.0.0.0".into(),
        port,
        advertised: None,
    }
}

/// A node that founds a cluster alone.
pub fn single(n: i32) -> BrokerConfig {
    BrokerConfig {
        node_id: BrokerId(n),
        listeners: vec![listener("PLAINTEXT", PORT)],
        cluster: ClusterConfig {
            host_name: Some(host(n)),
            ..ClusterConfig::default()
        },
        ..site::config(site::limits(), &[])
    }
}

/// One of three static voters.
pub fn founder(n: i32) -> BrokerConfig {
    let mut config = single(n);
    config.cluster_id = Some(Uuid([7; 16]).into());
    config.cluster.voters = (1..=3).map(|n| (BrokerId(n), (host(n), PORT))).collect();
    config
}

pub fn joiner(n: i32, through: i32) -> BrokerConfig {
    let mut config = single(n);
    config.cluster.bootstrap_servers = vec![(host(through), PORT)];
    config.cluster.auto_join = true;
    config
}

impl Nodes {
    /// Starts machines 1 to `nodes`, and waits until they serve.
    pub fn new(seed: u64, nodes: i32, config: impl Fn(i32) -> BrokerConfig) -> Nodes {
        Nodes::of(Profile::calm(), seed, nodes, config)
    }

    /// The same in another world.
    pub fn of(
        profile: Profile,
        seed: u64,
        nodes: i32,
        config: impl Fn(i32) -> BrokerConfig,
    ) -> Nodes {
        let mut world = World::new(seed, profile);
        let client = world.start_node("client", |_| std::future::pending());
        let mut cluster = Nodes {
            world,
            client,
            machines: BTreeMap::new(),
            descriptors: BTreeMap::new(),
            process: Process::default(),
            started: Started::default(),
            configs: BTreeMap::new(),
        };
        (1..=nodes).for_each(|n| cluster.add(n, config(n)));
        (1..=nodes).for_each(|n| cluster.ready(n).unwrap());
        cluster
    }

    pub fn add(&mut self, n: i32, config: BrokerConfig) {
        let (started, config) = (self.started.clone(), Arc::new(Mutex::new(config)));
        self.configs.insert(n, config.clone());
        let (process, files) = (self.process.clone(), Descriptors::unlimited());
        self.descriptors.insert(n, files.clone());
        let id = self.world.start_node(&host(n), move |env| {
            let (process, files) = (process.clone(), files.clone());
            let (config, started) = (config.lock().unwrap().clone(), started.clone());
            async move {
                let (env, mut monitor) = (machine(env, files), None);
                let node = Node::start_in(env, config, process, |it| monitor = Some(it)).await;
                let node = node.map(|it| (it, Arc::new(monitor.unwrap())));
                started
                    .lock()
                    .unwrap()
                    .insert(n, node.map_err(|error| error.to_string()));
                std::future::pending().await
            }
        });
        self.machines.insert(n, id);
    }

    /// Stops a node in order, and starts it with another configuration.
    pub fn restart_with(&mut self, n: i32, config: BrokerConfig) -> Result<(), String> {
        self.stop(n);
        self.configure(n, config);
        self.start(n);
        self.ready(n)
    }

    /// Sets the configuration of the next start.
    pub fn configure(&mut self, n: i32, config: BrokerConfig) {
        *self.configs[&n].lock().unwrap() = config;
    }

    /// Waits a minute for the start of a node to end.
    pub fn ready(&mut self, n: i32) -> Result<(), String> {
        for _ in 0..600 {
            if let Some(result) = self.started.lock().unwrap().get(&n) {
                return result.as_ref().map(|_| ()).map_err(Clone::clone);
            }
            self.pause(100);
        }
        Err("still starting".into())
    }

    pub fn start(&mut self, n: i32) {
        self.world.start(self.machines[&n]);
    }

    pub fn kill(&mut self, n: i32) {
        self.world.kill(self.machines[&n]);
        self.started.lock().unwrap().remove(&n);
    }

    pub fn lose_power(&mut self, n: i32) {
        self.world.lose_power(self.machines[&n]);
        self.started.lock().unwrap().remove(&n);
    }

    /// Cuts the power, and replaces the disk by an empty one.
    pub fn destroy(&mut self, n: i32) {
        self.lose_power(n);
        self.world.empty_disk(self.machines[&n]);
    }

    /// Overwrites some bytes of a file of a running node.
    pub fn damage(&mut self, n: i32, path: String, offset: u64) {
        let disk = self.world.env(self.machines[&n]).disk().clone();
        let writing = async move {
            let file = disk.open(path.as_ref(), OpenOptions::CREATE).await?;
            file.write_at(offset, vec![vec![7; 10].into()]).await
        };
        self.world
            .block_on(self.machines[&n], writing)
            .unwrap()
            .unwrap();
    }

    pub fn take(&mut self, n: i32) -> Node<Machine> {
        self.started.lock().unwrap().remove(&n).unwrap().unwrap().0
    }

    /// Uses the monitor of a node, on its machine.
    pub fn look<F>(&mut self, n: i32, at: impl FnOnce(Arc<Monitor<Machine>>) -> F) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let monitor = self.started.lock().unwrap()[&n].as_ref().unwrap().1.clone();
        self.world.block_on(self.machines[&n], at(monitor)).unwrap()
    }

    /// The other nodes get nothing from this one.
    pub fn mute(&mut self, n: i32) {
        for (_, other) in self.machines.iter().filter(|(id, _)| **id != n) {
            self.world.cut_link(self.machines[&n], *other);
        }
    }

    /// Stops a node in order. Returns how many milliseconds that took.
    pub fn stop(&mut self, n: i32) -> u64 {
        let (node, began) = (self.take(n), self.world.now_ns());
        self.world
            .block_on(self.machines[&n], node.stop(60_000))
            .unwrap();
        self.kill(n);
        (self.world.now_ns() - began) / 1_000_000
    }

    pub fn pause(&mut self, ms: u64) {
        self.world.run_for(Duration::from_millis(ms)).unwrap();
    }

    /// Sends a request in its latest stable version. `None` if the node hangs up.
    pub fn ask_at<R>(&mut self, n: i32, port: u16, request: R) -> Option<R::Response>
    where
        R: Request<Response: Send> + Send + Sync + 'static,
    {
        let (env, version) = (
            self.world.env(self.client),
            R::KEY.info().unwrap().stable_versions().1,
        );
        let asking = async move {
            Wire::at(&env, &host(n), port)
                .await
                .ask(&request, version, 60_000)
                .await
        };
        self.world.block_on(self.client, asking).unwrap()
    }

    pub fn ask<R>(&mut self, n: i32, request: R) -> R::Response
    where
        R: Request<Response: Send> + Send + Sync + 'static,
    {
        self.ask_at(n, PORT, request).unwrap()
    }

    /// Creates a topic of three partitions. The node must know it when it answers.
    pub fn create(&mut self, n: i32, name: &str, replication_factor: i16) {
        let topics = vec![CreatableTopic {
            name: name.into(),
            num_partitions: 3,
            replication_factor,
            ..Default::default()
        }];
        let response = self.ask(
            n,
            CreateTopicsRequest {
                topics,
                ..Default::default()
            },
        );
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        assert_eq!(self.leaders(n, name).len(), 3);
    }

    pub fn delete(&mut self, n: i32, name: &str) -> ErrorCode {
        let topics = vec![DeleteTopicState {
            name: Some(name.into()),
            ..Default::default()
        }];
        let response = self.ask(
            n,
            DeleteTopicsRequest {
                topics,
                ..Default::default()
            },
        );
        ErrorCode(response.responses[0].error_code)
    }

    /// The leaders of a topic's partitions, as node `n` knows them.
    pub fn leaders(&mut self, n: i32, name: &str) -> Vec<i32> {
        let request = MetadataRequest {
            allow_auto_topic_creation: false,
            ..site::make(&name.into())
        };
        let response = self.ask(n, request);
        response.topics[0]
            .partitions
            .iter()
            .map(|it| it.leader_id)
            .collect()
    }

    pub fn quorum(&mut self, n: i32) -> PartitionData {
        let topics = vec![TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions: vec![Default::default()],
        }];
        let mut response = self.ask(n, DescribeQuorumRequest { topics });
        assert_eq!(response.error_code, 0);
        response.topics.remove(0).partitions.remove(0)
    }

    /// The directory of each voter.
    pub fn voters(&mut self, n: i32) -> BTreeMap<i32, Uuid> {
        let voters = self.quorum(n).current_voters;
        voters
            .iter()
            .map(|it| (it.replica_id, it.replica_directory_id))
            .collect()
    }
}
