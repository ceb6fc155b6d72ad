//! Tests an application: it runs beside real brokers, while all of them crash.
//!
//! ```no_run
//! # use client::{Client, ConsumerRecord, ProducerRecord};
//! # async fn invoicer(_: Client<ottla_sim::SimEnv>) {}
//! # fn invoice(_: &ConsumerRecord) -> ProducerRecord { ProducerRecord::new("invoices", "") }
//! ottla_sim::check(0..100, |w| {
//!     let brokers = w.broker().topic("orders", 3).topic("invoices", 1).start_nodes(3);
//!     let bootstrap = w.bootstrap();
//!     let service = w.service("invoicer", move |env| invoicer(Client::new(&env, &bootstrap).unwrap()));
//!     w.faults().power_loss(brokers[0]).kill(service).bad_network();
//!     let sent = w.produce("orders", 500);
//!     w.heal_and_drain();
//!     sent.assert_each_in(&w.read_all("invoices"), invoice);
//! });
//! ```
//!
//! | To | See |
//! |---|---|
//! | run a test, and shrink its failure | [`check`], [`find`] |
//! | start brokers and services, write and read | [`Rig`], [`BrokerBuilder`] |
//! | choose faults | [`Faults`] |
//! | note what a service got acknowledged or has processed | [`RecordHistory`] |
//! | assert that nothing is lost, done twice, or out of order | [`Sent`] |
//!
//! The brokers have the supervisor, the faults and the checks of the swarm. So a bug of theirs fails
//! the test with an invariant, and not with a later assertion. The checks of what clients see
//! need the swarm's own clients, and stay off. The others assume that the test does not move
//! replicas, ask for an unclean election, create a deleted topic again, or change
//! `ottla.durability`, `min.insync.replicas` or `cleanup.policy` of a topic that exists.
//!
//! The application must get time, tasks and connections from [`env::Env`], as the client does.
//! Code that is written against tokio runs in turmoil instead: see `sim/guest`.
//! `sim/streams` runs a stream topology in such a test, with checks of its own.
//! `sim/tests/examples` has three services with a mistake that such a test finds.

mod brokers;
mod faults;
mod outage;
mod records;
mod search;
mod sent;
mod service_faults;
mod timeouts;
mod traffic;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use client::{
    Client, Config, ConsumerRecord, Isolation, Offset, OffsetSpec, ProducerRecord, Start,
    TopicPartition,
};
use world::{Failure, NodeId, Profile, SimEnv, World};

pub use self::brokers::BrokerBuilder;
pub use self::faults::Faults;
use self::faults::Scheduled;
pub use self::records::RecordHistory;
use self::search::ASSERTION;
pub use self::search::{Found, check, find};
pub use self::sent::{Sent, unchanged};
use crate::faults::supervisor::Site;
use crate::history::History;
use crate::oracles::{files, liveness};

/// Simulated time passes in such steps. [`Rig::produce`] writes a record in each.
const STEP_MS: u64 = 100;
const STEP: Duration = Duration::from_millis(STEP_MS);

/// A fault finds most while a service works on a record, so soon after that was written.
const WORK_MS: u64 = 15;

/// The services have ended their work when no topic has grown for a timeout and this time.
const QUIET_MARGIN_MS: u64 = 10_000;

/// The timeout that [`Rig::heal_and_drain`] assumes at least. It is the default of transactions.
const QUIET_TIMEOUT_MS_MIN: u64 = 60_000;

const SHRINK_TIME: Duration = Duration::from_secs(60);

/// How long the test waits for anything.
const PATIENCE_MS: u64 = 3_600_000;

/// One run. Its methods panic if the run fails. Start the brokers first.
pub struct Rig {
    seed: u64,
    world: World,
    checks: History,
    history: RecordHistory,
    faults: Faults,
    machines: Option<Machines>,
    shrink_time: Duration,
}

struct Machines {
    /// The brokers and the services.
    site: Site,
    /// The machine of the test's own clients. It has no faults.
    tester: NodeId,
    bootstrap: String,
}

impl Rig {
    pub(crate) fn new(seed: u64) -> Rig {
        crate::run::draw_hash_keys();
        let mut profile = Profile::calm();
        // Recovery can take such garbage for damage, which one node cannot repair.
        profile.disk.garbage_in_new_sectors = false;
        let world = World::new(seed, profile);
        Rig {
            seed,
            faults: Faults::new(&world),
            world,
            checks: History::default(),
            history: RecordHistory::default(),
            machines: None,
            shrink_time: SHRINK_TIME,
        }
    }

    /// A run of `seed` with exactly these faults. `schedule` decides delays and the order of tasks.
    fn again(seed: u64, schedule: u64, faults: Vec<Scheduled>) -> Rig {
        let mut rig = Rig::new(schedule);
        (rig.seed, rig.faults.given) = (seed, Some(faults));
        rig
    }

    /// The seed, for the test's own choices. It stays the same while a failure is shrunk.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Sets the real time after which [`check`] starts no further run to shrink a failure. The
    /// default is a minute. It changes only how many faults the report lists.
    pub fn shrink_for(&mut self, time: Duration) {
        self.shrink_time = time;
    }

    /// Describes the broker, or the nodes of a cluster.
    pub fn broker(&mut self) -> BrokerBuilder<'_> {
        BrokerBuilder::new(self)
    }

    /// The addresses of the brokers, for a client.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.machines().bootstrap.clone()
    }

    /// Starts a service on a machine of its own. It is started again whenever it ends.
    pub fn service<F>(
        &mut self,
        name: &str,
        main: impl Fn(SimEnv) -> F + Send + Sync + 'static,
    ) -> NodeId
    where
        F: Future<Output: Debug> + Send + 'static,
    {
        let site = self.machines().site.clone();
        let machine = self.world.start_node(name, move |env| {
            let running = main(env);
            async move {
                let result = running.await;
                tracing::info!(?result, "the process ends");
            }
        });
        site.clients().push(machine);
        machine
    }

    /// The faults that strike from now on, until [`Rig::heal_and_drain`].
    pub fn faults(&mut self) -> &mut Faults {
        assert!(
            !self.faults.have_ended,
            "the faults have ended for good; ask for them before `heal_and_drain`"
        );
        let now_ms = self.now_ms();
        self.faults.start_ms.get_or_insert(now_ms);
        &mut self.faults
    }

    /// Whether a service has lost power in this run, and so may have lost what it had not synced.
    #[must_use]
    pub fn has_lost_power(&self, service: NodeId) -> bool {
        let is_hit =
            |it: &Scheduled| matches!(it, Scheduled::Service(it) if it.takes_power(service));
        self.faults.planned.iter().any(is_hit)
    }

    /// The history of the test's records.
    #[must_use]
    pub fn history(&self) -> RecordHistory {
        self.history.clone()
    }

    /// The world, for benchmarks. The checks would not know of a fault that is made through it.
    pub(crate) fn world(&mut self) -> &mut World {
        &mut self.world
    }

    /// Writes `count` records with the keys and values `0`, `1`, and so on.
    pub fn produce(&mut self, topic: &str, count: usize) -> Sent {
        let record = |n: usize| ProducerRecord::new(topic, n.to_string()).key(n.to_string());
        self.produce_all((0..count).map(record))
    }

    /// Writes ten records a second, and waits until all are acknowledged.
    pub fn produce_all(&mut self, records: impl IntoIterator<Item = ProducerRecord>) -> Sent {
        let (queue, mut queued) = tokio::sync::mpsc::unbounded_channel::<ProducerRecord>();
        let (done, deliveries) = tokio::sync::oneshot::channel();
        let (client, tester) = (self.client(), self.machines().tester);
        self.world.spawn(tester, "produce", async move {
            let producer = client.producer().expect("valid options");
            let mut deliveries = Vec::new();
            while let Some(record) = queued.recv().await {
                let delivery = producer.send(record.clone()).await;
                deliveries.push((record, delivery.expect("a valid record")));
            }
            done.send(deliveries).expect("the test waits");
        });
        for record in records {
            queue.send(record).expect("the producer runs");
            self.step_with_faults_in(WORK_MS);
        }
        drop(queue);
        let history = self.history();
        self.run(|_| async move {
            let mut sent = Vec::new();
            for (record, delivery) in deliveries.await.expect("the producer runs") {
                let delivered = delivery.await.expect("the broker takes the record");
                sent.push(records::as_stored(record.clone(), &delivered));
                history.note_acknowledged(record, &delivered);
            }
            Sent(sent)
        })
    }

    /// Lets simulated time pass, in steps of 100 ms.
    pub fn run_for(&mut self, time: Duration) {
        for _ in 0..time.as_nanos().div_ceil(STEP.as_nanos()) {
            self.step();
        }
    }

    /// Runs `work` on the machine of the test, for one simulated hour at most.
    pub fn run<F>(&mut self, work: impl FnOnce(SimEnv) -> F) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let (done, result) = std::sync::mpsc::channel();
        let tester = self.machines().tester;
        let work = work(self.world.env(tester));
        (self.world).spawn(tester, "test", async move { drop(done.send(work.await)) });
        for _ in 0..PATIENCE_MS / STEP_MS {
            self.step();
            if let Ok(output) = result.try_recv() {
                return output;
            }
        }
        panic!("the work has not ended after a simulated hour");
    }

    /// Ends all faults, and runs until no topic has grown for 70 simulated seconds. Then the brokers
    /// must have recovered, and must have each acknowledged record of the [history](Rig::history).
    ///
    /// A [long fault](Faults) that has struck lasts its time first. If a session or a transaction of
    /// a service can last more than a minute, the topics must be quiet for that time and ten seconds.
    pub fn heal_and_drain(&mut self) {
        let site = self.machines().site.clone();
        self.faults.have_ended = true;
        self.faults.outage.give_up();
        while self.faults.outage.is_striking() {
            self.step();
        }
        site.heal(&mut self.world);
        self.checks.drain();
        let healed_ms = self.now_ms();
        let (mut count, mut grown_ms) = (self.committed_records(), healed_ms);
        while self.now_ms() < grown_ms + self.quiet_ms() {
            assert!(
                grown_ms < healed_ms + PATIENCE_MS,
                "the services still write a simulated hour after the last fault; let them stop"
            );
            self.run_for(Duration::from_secs(1));
            if std::mem::replace(&mut count, self.committed_records()) != count {
                grown_ms = self.now_ms();
            }
        }
        let troubles = brokers::troubles(&site);
        let bound_ms = self.now_ms() - healed_ms;
        liveness::judge(
            "V5",
            &troubles,
            bound_ms,
            &[],
            &mut self.checks.lock().judge,
        );
        files::compare(&self.world, &site);
        records::judge(self);
        self.verdict();
    }

    /// The committed records of a topic, one partition after the other.
    pub fn read_all(&mut self, topic: &str) -> Vec<ConsumerRecord> {
        self.read(topic, Isolation::ReadCommitted)
    }

    fn read(&mut self, topic: &str, isolation: Isolation) -> Vec<ConsumerRecord> {
        let ends = self.offsets(topic, OffsetSpec::Latest, isolation);
        let client = self.client_with(isolation);
        self.run(|_| async move {
            let (mut consumer, mut records) = (client.consumer(), Vec::new());
            for (at, end) in ends {
                consumer.assign([(at.clone(), Start::Place(OffsetSpec::Earliest))]);
                while consumer.position(&at).map(|(offset, _)| offset) < end {
                    records.extend(consumer.poll(STEP).await.expect("the topic can be read"));
                }
            }
            records
        })
    }

    /// An offset of each partition of a topic.
    fn offsets(
        &mut self,
        topic: &str,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> BTreeMap<TopicPartition, Option<Offset>> {
        let found = self.checks.lock().catalog.image.topic(topic).cloned();
        let found = found.unwrap_or_else(|| panic!("there is no topic {topic}"));
        let place = |(index, _): (&i32, _)| (TopicPartition::new(topic, *index), spec);
        let places = found.partitions.iter().map(place).collect();
        let mut admin = self.client().admin();
        self.run(|_| async move {
            let offsets = admin.list_offsets(places, isolation).await.into_iter();
            offsets
                .map(|(at, it)| (at, it.expect("the broker answers").offset))
                .collect()
        })
    }

    fn quiet_ms(&self) -> u64 {
        self.faults.outage.blocking_ms().max(QUIET_TIMEOUT_MS_MIN) + QUIET_MARGIN_MS
    }

    /// The sum of the committed ends of all topics that are not internal.
    fn committed_records(&self) -> i64 {
        let inner = self.checks.lock();
        let is_users = |id| {
            let topic = inner.catalog.image.topic_by_id(id);
            topic.is_some_and(|it| !it.is_internal())
        };
        let registers = inner.registers.iter();
        let registers = registers.filter(|(at, _)| is_users(at.topic_id));
        registers.map(|(_, it)| it.committed_end()).sum()
    }

    fn client(&self) -> Client<SimEnv> {
        self.client_with(Isolation::ReadCommitted)
    }

    fn client_with(&self, isolation: Isolation) -> Client<SimEnv> {
        let machines = self.machines();
        let mut config = Config::new(&machines.bootstrap).expect("valid addresses");
        config.client.timeout = Duration::from_secs(600);
        config.client.request_timeout = Duration::from_secs(2);
        config.producer.delivery_timeout = config.client.timeout;
        config.producer.linger = Duration::ZERO;
        config.consumer.isolation = isolation;
        Client::with_config(&self.world.env(machines.tester), config)
    }

    fn machines(&self) -> &Machines {
        let machines = self.machines.as_ref();
        machines.expect("the test has no broker yet; begin it with `broker().start()`")
    }

    fn now_ms(&self) -> u64 {
        self.world.now_ns() / 1_000_000
    }

    fn step(&mut self) {
        self.step_with_faults_in(STEP_MS);
    }

    fn step_with_faults_in(&mut self, first_ms: u64) {
        self.verdict();
        let site = self.machines().site.clone();
        self.faults.plan_step(&mut self.world, &site, first_ms);
        if let Err(failure) = self.world.run_for(STEP) {
            let is_of_a_broker = match &failure {
                Failure::Panic { node, .. } | Failure::Tripwire { node, .. } => {
                    (site.servers.iter()).any(|it| *self.world.node_name(it.machine) == **node)
                }
                other => matches!(other, Failure::Violation(_)),
            };
            if is_of_a_broker {
                crate::run::judge_failure(&failure, &self.checks);
            } else {
                let detail = format!("{failure}{}", crate::panics::place());
                self.checks.violated(ASSERTION, detail);
            }
            panic!("{failure}");
        }
        self.verdict();
    }

    fn verdict(&self) {
        if let Some(violation) = self.checks.violation() {
            panic!("{}", violation.detail);
        }
    }
}
