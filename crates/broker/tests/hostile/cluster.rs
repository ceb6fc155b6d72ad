//! One controller, three brokers in three racks, and a client. Each has a simulated machine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker::{ClusterConfig, Limits, ListenerConfig, Node, Roles};
use protocol::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{CreateTopicsRequest, IncrementalAlterConfigsRequest, Request, Str};
use types::{BrokerId, Uuid};
use world::objects::{Bucket, BucketProfile};
use world::{Damage, NodeId, Profile, World};

use crate::machine::{Descriptors, machine};
use crate::site::{PORT, Wire, config, limits, make};

const CONTROLLER: i32 = 0;

pub struct Cluster {
    pub world: World,
    /// By node id.
    pub nodes: Vec<NodeId>,
    pub descriptors: [Arc<Descriptors>; 4],
    pub client: NodeId,
    /// While it is set, a machine starts without its broker, so that a tool can use its disk.
    pub starts_no_broker: Arc<AtomicBool>,
}

pub fn host(id: i32) -> String {
    format!("node-{id}")
}

impl Cluster {
    pub fn new(settings: &[(&str, &str)]) -> Cluster {
        Cluster::with_dirs(settings, &[])
    }

    /// Each node has these log directories after its first.
    pub fn with_dirs(settings: &[(&str, &str)], dirs: &[&str]) -> Cluster {
        Cluster::with_limits(&limits(), settings, dirs)
    }

    pub fn with_limits(limits: &Limits, settings: &[(&str, &str)], dirs: &[&str]) -> Cluster {
        Cluster::of(Profile::calm(), limits, settings, dirs)
    }

    pub fn with_bucket(settings: &[(&str, &str)]) -> Cluster {
        Cluster::found(Profile::calm(), true, &limits(), settings, &[])
    }

    pub fn of(
        profile: Profile,
        limits: &Limits,
        settings: &[(&str, &str)],
        dirs: &[&str],
    ) -> Cluster {
        Cluster::found(profile, false, limits, settings, dirs)
    }

    fn found(
        mut profile: Profile,
        has_bucket: bool,
        limits: &Limits,
        settings: &[(&str, &str)],
        dirs: &[&str],
    ) -> Cluster {
        profile.disk.damage = Damage::Reported;
        let mut world = World::new(1, profile);
        let bucket = has_bucket.then(|| Bucket::new(&world, 0, BucketProfile::calm()));
        let descriptors = [(); 4].map(|()| Descriptors::unlimited());
        let starts_no_broker = Arc::new(AtomicBool::new(false));
        let start = |id| {
            let (is_idle, bucket) = (starts_no_broker.clone(), bucket.clone());
            let descriptors = descriptors[id as usize].clone();
            let mut config = config(limits.clone(), settings);
            config.node_id = BrokerId(id);
            config.rack = Some(format!("rack-{id}"));
            config.cluster_id = Some(Uuid([7; 16]).into());
            config.shards = 1;
            config.more_log_dirs = dirs.iter().map(Into::into).collect();
            config.listeners = vec![ListenerConfig {
                advertised: Some((host(id), PORT)),
                ..config.listeners.remove(0)
            }];
            config.cluster = ClusterConfig {
                roles: if id == CONTROLLER {
                    Roles::Controller
                } else {
                    Roles::Broker
                },
                voters: BTreeMap::from([(BrokerId(CONTROLLER), (host(CONTROLLER), PORT))]),
                ..ClusterConfig::default()
            };
            world.start_node(&host(id), move |env| {
                let mut config = config.clone();
                config.objects = bucket.as_ref().map(|it| it.store(&env));
                let starting = Node::start(machine(env, descriptors.clone()), config);
                let is_idle = is_idle.load(Ordering::Relaxed);
                async move {
                    let _node = match is_idle {
                        true => None,
                        false => Some(starting.await.expect("it starts")),
                    };
                    std::future::pending().await
                }
            })
        };
        let nodes = (0..=3).map(start).collect();
        let client = world.start_node("client", |_| std::future::pending());
        let mut cluster = Cluster {
            world,
            nodes,
            descriptors,
            client,
            starts_no_broker,
        };
        cluster.wait(5_000);
        cluster
    }

    pub fn wait(&mut self, ms: u64) {
        let time = Duration::from_millis(ms);
        self.world.run_for(time).expect("a clean run");
    }

    pub fn now_ms(&self) -> u64 {
        self.world.now_ns() / 1_000_000
    }

    pub fn ask<R>(&mut self, broker: i32, request: R, version: i16) -> R::Response
    where
        R: Request<Response: Send> + Send + Sync + 'static,
    {
        let env = self.world.env(self.client);
        let asking = async move {
            let mut wire = Wire::at(&env, &host(broker), PORT).await;
            wire.ask(&request, version, 60_000).await
        };
        let answer = self.world.block_on(self.client, asking);
        answer.expect("a clean run").expect("an answer")
    }

    /// Creates a topic with one partition. The first replica leads it.
    pub fn create(&mut self, name: &str, replicas: &[i32]) -> Str {
        let topic = CreatableTopic {
            name: Str::from(name),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: replicas.to_vec(),
            }],
            configs: Vec::new(),
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            ..Default::default()
        };
        assert_eq!(self.ask(1, request, 7).topics[0].error_code, 0);
        self.wait(1_000);
        Str::from(name)
    }

    /// Changes a setting of a topic, or of all brokers.
    pub fn set(&mut self, topic: Option<&Str>, key: &str, value: &str) {
        match topic {
            Some(topic) => self.configure((2, topic.clone()), key, value),
            None => self.configure((4, Str::new()), key, value),
        }
    }

    pub fn configure(&mut self, (resource_type, resource_name): (i8, Str), key: &str, value: &str) {
        let resource = AlterConfigsResource {
            resource_type,
            resource_name,
            configs: vec![AlterableConfig {
                name: Str::from(key),
                config_operation: 0,
                value: Some(Str::from(value)),
            }],
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource],
            validate_only: false,
        };
        assert_eq!(self.ask(1, request, 1).responses[0].error_code, 0);
    }

    /// The leader and the sorted ISR of a topic's first partition, as broker 3 knows them.
    pub fn leader_and_isr(&mut self, topic: &Str) -> (i32, Vec<i32>) {
        let mut topic = self.ask(3, make(topic), 12).topics.remove(0);
        let mut partition = topic.partitions.remove(0);
        partition.isr_nodes.sort_unstable();
        (partition.leader_id, partition.isr_nodes)
    }
}
