//! The nodes of a run, and its faults.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker::{BrokerConfig, ClusterConfig, Limits, ListenerConfig};
use client::admin::NewTopic;
use client::{
    Client, ClientOptions, ConsumerRecord, Isolation, Offset, OffsetSpec, Start, TopicPartition,
};
use connect::{Config, Options};
use env::{Clock, Env};
use rand_core::Rng;
use world::{NodeId, Profile, SimEnv, World};

use crate::operator::{self, Board};
use crate::{DEAD_LETTERS, Subject, TOPIC, Verdict, lock};

pub(crate) const WORKERS: usize = 3;
const FAULTS: usize = 12;
const SESSION_TIMEOUT: Duration = Duration::from_secs(2);
/// It is longer than the timeout of a transaction.
const HEALING_LIMIT_SECONDS: u64 = 90;
/// A task can have two workers until one of them notices that it has lost its session.
const DUPLICATE_LIMIT_SECONDS: u64 = 20;
const MS: u64 = 1_000_000;

const BROKER_SETTINGS: [(&str, &str); 5] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.min.session.timeout.ms", "500"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("auto.create.topics.enable", "false"),
];

pub(crate) struct Cluster {
    world: World,
    broker: NodeId,
    workers: Vec<NodeId>,
    /// It suffers no fault.
    checker: NodeId,
    board: Arc<Mutex<Board>>,
}

impl Cluster {
    /// Starts the broker, creates the topics, and starts the workers.
    pub fn start(
        seed: u64,
        subject: Arc<dyn Subject>,
        partitions: i32,
        settings: &[(&str, &str)],
    ) -> Verdict<Cluster> {
        // The first JSON object of a thread seeds its hasher from the system, which no task may do. The seed
        // changes nothing, because objects keep the order of insertion.
        drop(connect::json!({}));
        let mut profile = Profile::calm();
        // A slow network widens the moments in which a crash matters.
        profile.network.delay_ns.end <<= seed / 4 % 6;
        let mut world = World::new(seed, profile);
        subject.set_up(&mut world);
        let broker = world.start_node("broker", run_broker);
        let checker = world.start_node("checker", |_| std::future::pending());
        let mut cluster = Cluster {
            world,
            broker,
            workers: Vec::new(),
            checker,
            board: Arc::default(),
        };
        cluster.ask(move |client| async move {
            let topics = [
                NewTopic::new(TOPIC).partitions(partitions),
                NewTopic::new(DEAD_LETTERS).partitions(1),
            ];
            let created = client.admin().create_topics(&topics, false).await?;
            created.into_iter().try_for_each(|(_, it)| it.map(drop))
        })?;
        let config = config(&*subject, &subject_name(seed), settings);
        for index in 0..WORKERS {
            let (subject, board, config) = (subject.clone(), cluster.board.clone(), config.clone());
            let name = format!("worker-{index}");
            let mut options = Options::new(client_options(), &name);
            options.session_timeout = SESSION_TIMEOUT;
            cluster
                .workers
                .push(cluster.world.start_node(&name, move |env| {
                    let (worker, options, board, config) = (
                        subject.worker(),
                        options.clone(),
                        board.clone(),
                        config.clone(),
                    );
                    async move {
                        let worker = worker.start(&env, options).expect("the options are valid");
                        operator::run(env, worker, index, config, board).await;
                    }
                }));
        }
        Ok(cluster)
    }

    /// Runs `work` beside the faults.
    pub fn watch<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        work: impl FnOnce(Client<SimEnv>) -> F,
    ) {
        let work = work(self.client());
        self.world.spawn(self.checker, "watch", work);
    }

    /// Runs `work` to its end, while there are no faults.
    pub fn ask<T: Send + 'static, F>(
        &mut self,
        work: impl FnOnce(Client<SimEnv>) -> F,
    ) -> Verdict<T>
    where
        F: Future<Output = client::Result<T>> + Send + 'static,
    {
        let work = work(self.client());
        let result = self
            .world
            .block_on(self.checker, work)
            .map_err(|it| ("run", it.to_string()))?;
        result.map_err(|it| ("run", it.to_string()))
    }

    /// The committed records of a topic with one partition, as far as no transaction is open.
    pub fn read(&mut self, topic: &'static str) -> Verdict<Vec<ConsumerRecord>> {
        self.ask(|client| async move {
            let (mut consumer, at) = (client.consumer(), TopicPartition::new(topic, 0));
            consumer.assign([(at.clone(), Start::Place(OffsetSpec::Earliest))]);
            let mut records = Vec::new();
            while consumer.lag(&at) != Some(0) {
                records.extend(consumer.poll(Duration::from_millis(100)).await?);
            }
            Ok(records)
        })
    }

    /// Runs the faults, heals, and checks CO4 and CO5.
    pub fn suffer(&mut self) -> Verdict {
        let mut rng = self.world.stream("faults", 0);
        let mut below = |bound: u64| rng.next_u64() % bound;
        let mut cuts = Vec::new();
        for _ in 0..FAULTS {
            self.run_for(Duration::from_millis(100 + below(2000)))?;
            let (world, worker) = (
                &mut self.world,
                self.workers[below(WORKERS as u64) as usize],
            );
            match below(10) {
                _ if !world.is_running(self.broker) => world.start(self.broker),
                _ if !world.is_running(worker) => world.start(worker),
                0..2 => world.kill(worker),
                2 => {
                    world.kill(worker);
                    world.start(worker);
                }
                // A worker that comes back after its session is a zombie.
                3..5 => world.pause(worker, (500 + below(5000)) * MS, below(2) == 0),
                5..7 if cuts.is_empty() => {
                    cuts.push(if below(2) == 0 {
                        (worker, self.broker)
                    } else {
                        (self.broker, worker)
                    });
                    world.cut_link(cuts[0].0, cuts[0].1);
                }
                7 => world.lose_power(self.broker),
                _ => cuts
                    .drain(..)
                    .for_each(|(from, to)| world.free_link(from, to)),
            }
        }
        self.world.heal();
        for node in self.workers.iter().chain([&self.broker]) {
            if !self.world.is_running(*node) {
                self.world.start(*node);
            }
        }
        lock(&self.board).is_calm = true;
        // Tasks can be placed well for a moment, and then move again.
        let (mut good_seconds, mut duplicate_seconds) = (0, 0);
        let placed = self.eventually(|cluster| {
            let verdict = lock(&cluster.board).check_placement();
            let has_duplicate = lock(&cluster.board).has_duplicate();
            duplicate_seconds = if has_duplicate {
                duplicate_seconds + 1
            } else {
                0
            };
            if duplicate_seconds > DUPLICATE_LIMIT_SECONDS {
                return Err(("CO5", "a task stays on two workers".into()));
            }
            good_seconds = if verdict.is_ok() { good_seconds + 1 } else { 0 };
            Ok(verdict.and(if good_seconds > 2 {
                Ok(())
            } else {
                Err(("CO5", "the tasks keep moving".into()))
            }))
        });
        lock(&self.board).check_history()?;
        placed
    }

    /// Waits until the inner verdict is good. The outer one ends the run at once.
    pub fn eventually(
        &mut self,
        mut probe: impl FnMut(&mut Cluster) -> Verdict<Verdict>,
    ) -> Verdict {
        for _ in 0..HEALING_LIMIT_SECONDS {
            if probe(self)?.is_ok() {
                return Ok(());
            }
            self.run_for(Duration::from_secs(1))?;
        }
        probe(self)?
    }

    pub fn run_for(&mut self, time: Duration) -> Verdict {
        self.world
            .run_for(time)
            .map_err(|it| ("run", it.to_string()))?;
        lock(&self.board)
            .refusal
            .clone()
            .map_or(Ok(()), |it| Err(("run", it)))
    }

    fn client(&self) -> Client<SimEnv> {
        let mut config = client::Config::new("broker:9092").expect("a valid address");
        config.consumer.isolation = Isolation::ReadCommitted;
        config.consumer.fetch_wait = Duration::from_millis(10);
        Client::with_config(&self.world.env(self.checker), config)
    }
}

/// The name decides the slots of the tasks, and some slots hardly ever move between workers.
pub(crate) fn subject_name(seed: u64) -> String {
    format!("subject-{}", seed % 61)
}

pub(crate) async fn sleep(env: &SimEnv, ms: u64) {
    let clock = env.clock();
    clock
        .sleep_until(clock.mono().after(Duration::from_millis(ms)))
        .await;
}

/// The high watermark of a topic with one partition.
pub(crate) async fn end_of(admin: &mut client::Admin<SimEnv>, topic: &str) -> Option<Offset> {
    let places = BTreeMap::from([(TopicPartition::new(topic, 0), OffsetSpec::Latest)]);
    let (_, found) = admin
        .list_offsets(places, Isolation::ReadUncommitted)
        .await
        .pop_first()?;
    found.ok()?.offset
}

fn client_options() -> ClientOptions {
    let options = ClientOptions::new("broker:9092").expect("a valid address");
    options.timeout(Duration::from_secs(5))
}

fn config(subject: &dyn Subject, name: &str, settings: &[(&str, &str)]) -> Config {
    let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let defaults = [
        ("key.converter", "StringConverter"),
        ("value.converter", "StringConverter"),
        ("errors.retry.delay.max.ms", "1000"),
    ];
    let fixed = [
        ("name", name),
        ("tasks.max", "2"),
        ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
    ];
    (defaults.iter().map(own).chain(subject.config()))
        .chain(fixed.iter().chain(settings).map(own))
        .collect()
}

async fn run_broker(env: SimEnv) {
    let config = BrokerConfig {
        node_id: types::BrokerId(1),
        rack: None,
        listeners: vec![ListenerConfig {
            name: "PLAINTEXT".to_owned(),
            host: "0.0.0.0".to_owned(),
            port: 9092,
            advertised: Some(("broker".to_owned(), 9092)),
        }],
        cluster_id: None,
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
        static_configs: BROKER_SETTINGS
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
    };
    let node = broker_sim::start(env, config)
        .await
        .expect("the broker starts");
    panic!("the broker has failed: {}", node.failed().await);
}
