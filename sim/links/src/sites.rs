//! The two clusters, and the node of their users.

use std::sync::Arc;
use std::time::Duration;

use broker::links::{LinkHost, LinkRunner, Preview, Produce};
use broker::program::Process;
use broker::{
    BrokerConfig, ClusterConfig, Limits, ListenerConfig, ListenerSecurity, SaslConfig,
    SecurityConfig,
};
use channel::{Credentials, Dialer};
use client::ClientOptions;
use futures_util::future::BoxFuture;
use protocol::ottla_describe_links_response::LinkReport;
use protocol::{OttlaAlterLinkRequest, OttlaInspectLinkRequest, OttlaInspectLinkResponse};
use security::Secret;
use security::authorizer::Authorizer;
use security::sasl::Mechanism;
use types::{BrokerId, Uuid};
use world::{NodeId, Profile, SimEnv, World};

use crate::board::{Shared, User};
use crate::{Ending, Plan, Verdict};

const PORT: u16 = 9092;
/// The listener for nodes, and their user and password there.
const NODES: (&str, u16) = ("NODES", 9093);
const NODE: &str = "node";

const SETTINGS: [(&str, &str); 15] = [
    ("auto.create.topics.enable", "false"),
    ("broker.heartbeat.interval.ms", "500"),
    ("broker.session.timeout.ms", "2500"),
    ("group.consumer.heartbeat.interval.ms", "1000"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.min.session.timeout.ms", "2000"),
    ("group.consumer.session.timeout.ms", "4000"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.min.session.timeout.ms", "500"),
    ("log.cleaner.backoff.ms", "1000"),
    ("offsets.topic.num.partitions", "2"),
    ("replica.lag.time.max.ms", "3000"),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "1000",
    ),
    ("transaction.state.log.num.partitions", "1"),
    ("log.retention.check.interval.ms", "5000"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Source,
    Target,
}

impl Side {
    pub fn size(self, plan: &Plan) -> usize {
        [plan.source_nodes, plan.target_nodes][self as usize]
    }

    fn hosts(self, plan: &Plan) -> impl Iterator<Item = (BrokerId, String)> + use<> {
        let site = ["source", "target"][self as usize];
        (1..=self.size(plan) as i32).map(move |id| (BrokerId(id), format!("{site}-{id}")))
    }

    pub fn address(self, plan: &Plan) -> String {
        Vec::from_iter(self.hosts(plan).map(|(_, host)| format!("{host}:{PORT}"))).join(",")
    }
}

pub(crate) struct Sites {
    pub world: World,
    pub plan: Plan,
    pub source: Vec<NodeId>,
    pub target: Vec<NodeId>,
    pub users: NodeId,
}

impl Sites {
    pub fn start(plan: Plan, board: &Shared) -> Sites {
        let mut profile = Profile::calm();
        // A slow network widens the moments in which a crash matters.
        profile.network.delay_ns.end <<= plan.seed / 10 % 6;
        let mut world = World::new(plan.seed, profile);
        let [source, target] = [Side::Source, Side::Target].map(|side| {
            let start = |(id, host): (BrokerId, String)| {
                let (config, board) = (config(&plan, side, id, &host), board.clone());
                world.start_node(&host, move |env| {
                    run(env, config.clone(), plan, side, board.clone())
                })
            };
            side.hosts(&plan).map(start).collect()
        });
        let users = world.start_node("users", |_| std::future::pending());
        Sites {
            world,
            plan,
            source,
            target,
            users,
        }
    }

    pub fn user(&self, board: &Shared) -> User {
        User {
            env: self.world.env(self.users),
            plan: self.plan,
            board: board.clone(),
        }
    }

    pub fn run_for(&mut self, time: Duration) -> Verdict {
        self.world
            .run_for(time)
            .map_err(|it| ("run", it.to_string()))
    }

    pub fn heal(&mut self) {
        self.world.heal();
        self.start_all();
    }

    pub fn start_all(&mut self) {
        for node in self.source.iter().chain(&self.target) {
            if !self.world.is_running(*node) {
                self.world.start(*node);
            }
        }
    }
}

fn config(plan: &Plan, side: Side, node_id: BrokerId, host: &str) -> BrokerConfig {
    let size = side.size(plan);
    let mut settings =
        Vec::from_iter(SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())));
    for key in [
        "default.replication.factor",
        "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor",
    ] {
        settings.push((key.to_owned(), size.to_string()));
    }
    for key in ["min.insync.replicas", "transaction.state.log.min.isr"] {
        settings.push((key.to_owned(), size.min(2).to_string()));
    }
    let listener = |(name, port): (&str, u16)| ListenerConfig {
        name: name.to_owned(),
        host: "0.0.0.0".to_owned(),
        port,
        advertised: Some((host.to_owned(), port)),
    };
    let mut config = BrokerConfig {
        node_id,
        rack: None,
        listeners: [("PLAINTEXT", PORT), NODES].map(listener).into(),
        cluster_id: Some(Uuid([7 + side as u8; 16]).into()),
        cluster: ClusterConfig::default(),
        security: Default::default(),
        features: metadata::features::SUPPORTED,
        observer: None,
        log_dir: "/data".into(),
        more_log_dirs: Vec::new(),
        objects: None,
        shards: 1,
        open_mode: env::OpenMode::Buffered,
        limits: Limits {
            journal_bytes: 256 << 10,
            ..Limits::default()
        },
        static_configs: settings.into_iter().collect(),
    };
    config.cluster.inter_broker_listener = Some(NODES.0.to_owned());
    if size > 1 {
        config.cluster.voters = side
            .hosts(plan)
            .map(|(id, host)| (id, (host, NODES.1)))
            .collect();
    }
    if plan.is_like_kafka || plan.ending == Ending::Drills {
        config.security = with_acls();
    }
    if (side, plan.ending) == (Side::Source, Ending::Loss) {
        config
            .static_configs
            .insert("ottla.durability".to_owned(), "replicated".to_owned());
    }
    config
}

/// Clients are anonymous, and may do whatever has no ACL.
fn with_acls() -> SecurityConfig {
    let sasl = SaslConfig {
        passwords: [(NODE.to_owned(), Secret::new(NODE))].into(),
        ..SaslConfig::new(&[Mechanism::Plain])
    };
    let dialer = Dialer {
        tls: None,
        sasl: Some(Credentials::new(Mechanism::Plain, NODE, Secret::new(NODE)).into()),
    };
    SecurityConfig {
        listeners: [(
            NODES.0.to_owned(),
            ListenerSecurity {
                tls: None,
                sasl: Some(sasl),
            },
        )]
        .into(),
        authorizer: Some(Authorizer::new("User:node", true).expect("the name is valid")),
        to_brokers: dialer.clone(),
        to_controllers: dialer,
        ..SecurityConfig::default()
    }
}

async fn run(env: SimEnv, config: BrokerConfig, plan: Plan, side: Side, board: Shared) {
    let runner = Arc::new(link::Runner::new(&env, Arc::new(Addresses)));
    let links: Option<Arc<dyn LinkRunner>> = match side {
        Side::Source if plan.is_like_kafka => None,
        _ => Some(Arc::new(Watched {
            runner,
            board,
            side,
            ending: plan.ending,
        })),
    };
    let process = Process {
        links,
        ..Process::default()
    };
    let node = broker_sim::start_in(env, config, process)
        .await
        .expect("the node starts");
    panic!("the node has failed: {}", node.failed().await);
}

struct Addresses;

impl link::Sources for Addresses {
    fn find(&self, _: &str, address: Option<&str>) -> Result<link::FoundSource, String> {
        let options = ClientOptions::new(address.unwrap_or_default());
        Ok((options.map_err(|it| it.to_string())?, Vec::new()))
    }
}

/// Shows the metadata of a node to the board.
struct Watched {
    runner: Arc<link::Runner>,
    board: Shared,
    side: Side,
    ending: Ending,
}

impl LinkRunner for Watched {
    fn run(self: Arc<Self>, host: Arc<dyn LinkHost>) -> BoxFuture<'static, ()> {
        let (mut images, running) = (host.images(), self.runner.clone().run(host));
        let watching = async move {
            while images.changed().await.is_ok() {
                let image = images.borrow_and_update().clone();
                match (self.ending, self.side) {
                    (Ending::Drills, side) => {
                        crate::drills::see(&mut self.board.lock(), side, image)
                    }
                    (_, Side::Target) => self.board.lock().see(&image),
                    (_, Side::Source) => {}
                }
            }
        };
        Box::pin(async { _ = env::race(watching, running).await })
    }

    fn preview(
        &self,
        host: Arc<dyn LinkHost>,
        request: OttlaAlterLinkRequest,
    ) -> BoxFuture<'_, Result<Preview, String>> {
        self.runner.preview(host, request)
    }

    fn vet(
        &self,
        host: Arc<dyn LinkHost>,
        request: OttlaAlterLinkRequest,
    ) -> BoxFuture<'_, Result<(), String>> {
        self.runner.vet(host, request)
    }

    fn inspect(
        &self,
        host: Arc<dyn LinkHost>,
        request: OttlaInspectLinkRequest,
    ) -> BoxFuture<'_, Result<OttlaInspectLinkResponse, String>> {
        self.runner.inspect(host, request)
    }

    fn forward(&self, produce: Produce) {
        self.runner.forward(produce);
    }

    fn report(&self) -> Vec<LinkReport> {
        self.runner.report()
    }
}
