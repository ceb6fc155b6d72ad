//! Starts brokers and instances for a topology, and judges the run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use client::{Client, Config, TransactionProtocol};
use env::{Clock, Either, Entropy, Env, Spawner, race};
use rand_core::Rng;
use sim::rig::Rig;
use sim::{NodeId, SimEnv};
use streams_runtime::{Memory, Streams, StreamsError};
use topology::Plan;

use crate::trace::{RECEIPTS, Trace, Watcher};
use crate::{Violations, results, stores};

type MakePlan = Arc<dyn Fn(&SimEnv) -> Plan + Send + Sync>;
type Configure = Arc<dyn Fn(Streams<SimEnv>) -> Streams<SimEnv> + Send + Sync>;

/// An instance crashes in one of so many commits, while all faults strike.
const COMMITS_PER_CRASH: u32 = 12;

const SETTINGS: [(&str, &str); 8] = [
    // The oracles need whole topics, also if their records have small timestamps.
    ("log.cleaner.enable", "false"),
    ("log.retention.ms", "-1"),
    ("log.retention.check.interval.ms", "86400000"),
    // With Kafka's defaults, no fault would outlast a session.
    ("group.streams.min.session.timeout.ms", "3000"),
    ("group.streams.session.timeout.ms", "3000"),
    ("group.streams.min.heartbeat.interval.ms", "1000"),
    ("group.streams.heartbeat.interval.ms", "1000"),
    ("group.streams.initial.rebalance.delay.ms", "200"),
];

/// The brokers and instances of a test.
#[derive(Clone)]
#[must_use = "`start` starts the brokers and the instances"]
pub struct Deployment {
    plan: MakePlan,
    configure: Configure,
    brokers: u8,
    instances: usize,
    partitions: i32,
    final_results: Vec<String>,
}

impl Deployment {
    /// One broker and two instances. Each topic has two partitions.
    pub fn of(plan: &Plan) -> Deployment {
        let plan = plan.clone();
        Deployment::with(move |_| plan.clone())
    }

    /// As [`Deployment::of`], for a topology whose `map_async` needs the simulated clock or network.
    pub fn with(plan: impl Fn(&SimEnv) -> Plan + Send + Sync + 'static) -> Deployment {
        Deployment {
            plan: Arc::new(plan),
            configure: Arc::new(|streams| streams),
            brokers: 1,
            instances: 2,
            partitions: 2,
            final_results: Vec::new(),
        }
    }

    /// Sets the number of brokers.
    pub fn brokers(mut self, count: u8) -> Deployment {
        self.brokers = count;
        self
    }

    /// Sets the number of instances. Each has a machine with a disk for its state.
    pub fn instances(mut self, count: usize) -> Deployment {
        self.instances = count;
        self
    }

    /// Sets the number of partitions of all inputs and outputs.
    pub fn partitions(mut self, count: i32) -> Deployment {
        self.partitions = count;
        self
    }

    /// Sets options of each instance, such as [`Streams::dead_letters`].
    pub fn configure(
        mut self,
        configure: impl Fn(Streams<SimEnv>) -> Streams<SimEnv> + Send + Sync + 'static,
    ) -> Deployment {
        self.configure = Arc::new(configure);
        self
    }

    /// Names an output that gets the results of `on_close`. It must have each window once.
    pub fn final_results(mut self, topic: &str) -> Deployment {
        self.final_results.push(topic.to_owned());
        self
    }

    /// Starts the brokers, creates the inputs and outputs, and starts the instances.
    ///
    /// The test fails if an instance ends with an error that is not its disk's.
    pub fn start(self, w: &mut Rig) -> Application {
        let mut brokers = w.broker().topic(RECEIPTS, 1);
        for (name, value) in SETTINGS {
            brokers = brokers.setting(name, value);
        }
        let brokers = brokers.start_nodes(self.brokers);
        let (bootstrap, make_plan, partitions) =
            (w.bootstrap(), self.plan.clone(), self.partitions);
        let plan = w.run(|env| create_topics(make_plan(&env), env, bootstrap, partitions));
        let mut application = Application {
            plan,
            brokers,
            instances: Vec::new(),
            trace: Arc::default(),
            commits_per_crash: Arc::default(),
            deployment: self,
        };
        for index in 0..application.deployment.instances {
            let process = Process {
                index,
                deployment: application.deployment.clone(),
                bootstrap: w.bootstrap(),
                seed: w.seed(),
                trace: application.trace.clone(),
                commits_per_crash: application.commits_per_crash.clone(),
            };
            let machine = w.service(&name(index), move |env| process.clone().run(env));
            application.instances.push(machine);
        }
        application
    }
}

fn name(instance: usize) -> String {
    format!("instance-{}", instance + 1)
}

async fn create_topics(plan: Plan, env: SimEnv, bootstrap: String, partitions: i32) -> Plan {
    let parts = plan.subtopologies().iter();
    let ends = parts.flat_map(|it| it.source_topics.iter().chain(&it.sink_topics));
    let globals = plan.stores().iter().filter(|it| it.subtopology.is_none());
    let names = ends.cloned().chain(globals.map(|it| it.topic.to_string()));
    let topic = |name| client::admin::NewTopic::new(name).partitions(partitions);
    let topics: Vec<_> = BTreeSet::from_iter(names).into_iter().map(topic).collect();
    let client = Client::new(&env, &bootstrap).expect("valid addresses");
    let created = client.admin().create_topics(&topics, false).await;
    for (_, topic) in created.expect("the broker answers") {
        topic.expect("a valid topic");
    }
    plan
}

/// One run of an instance.
#[derive(Clone)]
struct Process {
    index: usize,
    deployment: Deployment,
    bootstrap: String,
    seed: u64,
    trace: Arc<Trace>,
    /// 0 while the instances neither crash nor stop by themselves.
    commits_per_crash: Arc<AtomicU32>,
}

impl Process {
    async fn run(self, env: SimEnv) -> Result<(), StreamsError> {
        let state = Memory::open(&env, "/state").await?;
        let mut config = Config::new(&self.bootstrap)?;
        // Timeouts must be shorter than some faults, so that outcomes become unknown.
        config.client.request_timeout = Duration::from_secs(2);
        config.client.timeout = Duration::from_secs(5);
        if self.seed % 3 == 2 {
            config.transaction.protocol = TransactionProtocol::V1;
        }
        let plan = (self.deployment.plan)(&env);
        let watcher = Arc::new(Watcher::new(self.index, &plan, &self.trace));
        let streams = Streams::new(Client::with_config(&env, config), plan)
            .state(state)
            .purge_interval(Duration::from_secs(2))
            .endpoint(name(self.index), 80)
            .observer(watcher.clone());
        let streams = (self.deployment.configure)(streams);
        env.spawner()
            .spawn("queries", watcher.clone().query(streams.handle()));
        let restart = async {
            let mut dice = env.entropy().stream("restarts", 0);
            loop {
                let wait_ms = i64::from(dice.next_u32() % 30_000);
                let clock = env.clock();
                clock.sleep_until(clock.mono().after_ms(wait_ms)).await;
                if self.commits_per_crash.load(Ordering::Relaxed) > 0 {
                    return;
                }
            }
        };
        // A fault at a random time seldom meets a commit, which takes a few milliseconds.
        let crash = async {
            let mut dice = env.entropy().stream("crashes", 0);
            loop {
                watcher.next_commit().await;
                let commits = self.commits_per_crash.load(Ordering::Relaxed);
                if dice.next_u32().checked_rem(commits) == Some(0) {
                    let wait = Duration::from_micros((dice.next_u32() % 15_000).into());
                    return env
                        .clock()
                        .sleep_until(env.clock().mono().after(wait))
                        .await;
                }
            }
        };
        match race(streams.run_until(restart), crash).await {
            Either::First(result @ (Ok(()) | Err(StreamsError::State(_)))) => result,
            Either::First(Err(error)) => panic!("the application has stopped: {error}"),
            Either::Second(()) => Ok(()),
        }
    }
}

/// A running deployment.
pub struct Application {
    deployment: Deployment,
    plan: Plan,
    brokers: Vec<NodeId>,
    instances: Vec<NodeId>,
    trace: Arc<Trace>,
    /// 0 while the instances neither crash nor stop by themselves.
    commits_per_crash: Arc<AtomicU32>,
}

impl Application {
    /// The machines of the brokers, for [`Rig::faults`].
    #[must_use]
    pub fn brokers(&self) -> &[NodeId] {
        &self.brokers
    }

    /// The machines of the instances, for [`Rig::faults`].
    #[must_use]
    pub fn instances(&self) -> &[NodeId] {
        &self.instances
    }

    /// Lets all faults strike brokers and instances, about three in two seconds. Instances also
    /// stop cleanly, and crash in the middle of commits.
    pub fn all_faults(&self, w: &mut Rig) {
        let faults = w.faults().every(Duration::from_millis(700));
        for instance in &self.instances {
            // Half of the draws go to `all`, which mostly hits brokers.
            faults.all_of(*instance).all().all().all().all().all().all();
        }
        self.crash_in_commits(COMMITS_PER_CRASH);
    }

    /// Lets instances crash in the middle of one in so many commits, and sometimes stop cleanly.
    pub fn crash_in_commits(&self, one_in: u32) {
        self.commits_per_crash.store(one_in, Ordering::Relaxed);
    }

    /// Ends the faults, waits until the application is idle, and checks its invariants.
    ///
    /// # Panics
    /// If an invariant is broken. The message names it.
    pub fn heal_and_verify(&self, w: &mut Rig) {
        self.commits_per_crash.store(0, Ordering::Relaxed);
        w.heal_and_drain();
        let (log, mut violations) = (self.trace.take(), Violations::default());
        let make_plan = self.deployment.plan.clone();
        let changelogs = stores::read_topics(w, &self.plan);
        results::judge(
            w,
            &self.plan,
            &*make_plan,
            &log,
            &changelogs,
            &mut violations,
        );
        stores::judge(&self.plan, &log, &changelogs, &mut violations);
        for (instance, detail) in &log.repeated_reads {
            if !w.has_lost_power(self.instances[*instance]) {
                violations.note("ST6", format!("{} {detail}", name(*instance)));
            }
        }
        for topic in &self.deployment.final_results {
            let mut seen = BTreeMap::new();
            for record in w.read_all(topic) {
                if let Some(first) = seen.insert(record.key.clone(), record.offset) {
                    let (at, key, second) = (record.at, record.key, record.offset);
                    let detail = format!("{at} has the window {key:?} at {first} and {second}");
                    violations.note("ST4", detail);
                }
            }
        }
        let lines = violations.0.iter().map(|(id, it)| format!("{id}: {it}"));
        let report = lines.collect::<Vec<_>>().join("\n  ");
        assert!(report.is_empty(), "{report}");
    }
}
