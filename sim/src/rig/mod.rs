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
//! The application must get time, tasks and connections from [`env::Env`], as the client does.
//! Code that is written against tokio runs in turmoil instead: see `sim/guest`.
//! `sim/tests/examples` has three services with a mistake that such a test finds.

mod brokers;
mod sent;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Duration;

use client::{
    Client, Config, ConsumerRecord, Delivered, Isolation, Offset, OffsetSpec, ProducerRecord,
    Start, TopicPartition,
};
use env::entropy::ChaCha8Rng;
use world::seed::Draw;
use world::{NodeId, Profile, SimEnv, World};

pub use self::brokers::BrokerBuilder;
pub use self::sent::Sent;
use crate::oracles::Violation;
use crate::recording::{Recorder, What, note};
use crate::view::View;

/// The time between two records of [`Rig::produce`], and between two looks at stopped processes.
const STEP: Duration = Duration::from_millis(100);

/// On average, one fault strikes in this many steps.
const STEPS_PER_FAULT: u64 = 50;

/// Longer than the default timeouts of sessions, joins and transactions.
const QUIET: Duration = Duration::from_secs(70);

/// Runs `test` once for each seed. The same seed gives the same run.
///
/// # Panics
/// If the test, a service or a broker panics. The message has the seed, what led to the failure,
/// and the path of a page with the whole run, in the directory `failures`.
pub fn check(seeds: impl IntoIterator<Item = u64>, test: impl Fn(&mut Rig)) {
    let Some(view) = find(seeds, test) else {
        return;
    };
    // The thread of a test has the test's name.
    let name = std::thread::current()
        .name()
        .unwrap_or("test")
        .replace("::", "-");
    let page = Path::new("failures").join(format!("{name}-{}.html", view.seed));
    let saved = match crate::failure::write(&page, &view.page()) {
        Ok(()) => format!(
            "open {}",
            std::path::absolute(&page).unwrap_or(page).display()
        ),
        Err(error) => format!("the page was not saved: {error}"),
    };
    panic!(
        "{}\n`{}` repeats it; {saved}",
        view.text(false),
        view.command
    );
}

/// Returns the run of the first seed for which `test` panics. That seed runs twice, the second
/// time with a recording.
///
/// # Panics
/// If the second run passes.
pub fn find(seeds: impl IntoIterator<Item = u64>, test: impl Fn(&mut Rig)) -> Option<View> {
    let run = |rig: &mut Rig| catch_unwind(AssertUnwindSafe(|| test(rig))).err();
    let seed = seeds
        .into_iter()
        .find(|seed| run(&mut Rig::new(*seed)).is_some())?;
    let mut rig = Rig::new(seed);
    let recorder = Recorder::start(&mut rig.world);
    let Some(panic) = run(&mut rig) else {
        panic!(
            "seed {seed} failed, and then passed: the test uses real time, randomness or shared state"
        );
    };
    let detail = world::panic_message(&*panic);
    let mut recording = recorder.finish(&rig.world, true);
    recording.learn_topics();
    Some(View {
        recording,
        seed,
        violation: Some(Violation {
            invariant: "assertion",
            detail,
        }),
        command: format!("check([{seed}], ..)"),
        scenario: None,
    })
}

/// One run. Its methods panic if the run fails.
pub struct Rig {
    world: World,
    dice: ChaCha8Rng,
    /// The machine of the test's own clients. It has no faults.
    tester: NodeId,
    /// The brokers and the services, with the simulated time before which they stay down.
    down_until_ns: BTreeMap<NodeId, u64>,
    faults: Faults,
    bootstrap: String,
}

impl Rig {
    pub(crate) fn new(seed: u64) -> Rig {
        crate::run::draw_hash_keys();
        let mut world = World::new(seed, Profile::calm());
        Rig {
            dice: world.stream("rig", 0),
            tester: world.start_node("tester", |_| std::future::pending()),
            world,
            down_until_ns: BTreeMap::new(),
            faults: Faults::default(),
            bootstrap: String::new(),
        }
    }

    /// Describes the broker, or the nodes of a cluster.
    pub fn broker(&mut self) -> BrokerBuilder<'_> {
        let builder = BrokerBuilder {
            rig: self,
            topics: Vec::new(),
            settings: BTreeMap::new(),
        };
        // With Kafka's defaults, a killed member would hold its partitions for most of a run.
        builder
            .setting("group.consumer.min.session.timeout.ms", "6000")
            .setting("group.consumer.session.timeout.ms", "6000")
            .setting("offsets.topic.num.partitions", "1")
            .setting("transaction.state.log.num.partitions", "1")
    }

    /// The addresses of the brokers that were started, for a client.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.bootstrap.clone()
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
        let node = self.world.start_node(name, move |env| {
            let running = main(env);
            async move {
                let result = running.await;
                tracing::info!(?result, "the process ends");
            }
        });
        self.down_until_ns.insert(node, 0);
        node
    }

    /// The faults that strike during [`Rig::produce`].
    pub fn faults(&mut self) -> &mut Faults {
        &mut self.faults
    }

    /// The world, for other faults.
    pub fn world(&mut self) -> &mut World {
        &mut self.world
    }

    /// Writes `count` records with the values `0`, `1`, ... Returns all records of the topic.
    /// The topic must have each of them at the offset that the broker has acknowledged.
    pub fn produce(&mut self, topic: &str, count: usize) -> Sent {
        let record = |n: usize| ProducerRecord::new(topic, n.to_string()).key(n.to_string());
        let delivered = self.produce_all((0..count).map(record));
        let stored = self.read_all(topic);
        let place = |it: &ConsumerRecord| (it.at.partition, Some(it.offset));
        let values: BTreeMap<_, _> = stored.iter().map(|it| (place(it), &it.value)).collect();
        for (n, it) in delivered.iter().enumerate() {
            let value = values.get(&(it.partition, it.offset));
            assert!(
                value.and_then(|it| it.as_deref()) == Some(n.to_string().as_bytes()),
                "the brokers have lost the acknowledged record {n} of {topic}-{}",
                it.partition
            );
        }
        Sent(stored)
    }

    /// Writes ten records a second while faults strike, and waits until all are written.
    pub fn produce_all(
        &mut self,
        records: impl IntoIterator<Item = ProducerRecord>,
    ) -> Vec<Delivered> {
        let (queue, mut queued) = tokio::sync::mpsc::unbounded_channel();
        let (done, deliveries) = tokio::sync::oneshot::channel();
        let client = self.client();
        self.world.spawn(self.tester, "produce", async move {
            let producer = client.producer().expect("valid options");
            let mut deliveries = Vec::new();
            while let Some(record) = queued.recv().await {
                deliveries.push(producer.send(record).await.expect("a valid record"));
            }
            done.send(deliveries).expect("the test waits");
        });
        for record in records {
            queue.send(record).expect("the producer runs");
            if self.dice.below(STEPS_PER_FAULT) == 0 {
                // A fault finds most while the service works on the record.
                let delay = Duration::from_micros(self.dice.below(15_000));
                self.pass(delay);
                self.strike();
            }
            self.pass(STEP);
        }
        drop(queue);
        self.run(|_| async {
            let mut delivered = Vec::new();
            for delivery in deliveries.await.expect("the producer runs") {
                delivered.push(delivery.await.expect("the broker takes the record"));
            }
            delivered
        })
    }

    /// Ends all faults, and runs until no topic has grown for 70 simulated seconds.
    pub fn heal_and_drain(&mut self) {
        self.faults = Faults::default();
        self.world.heal();
        let mut before = self.ends();
        for _ in 0..50 {
            for _ in 0..QUIET.as_millis() / STEP.as_millis() {
                self.pass(STEP);
            }
            if std::mem::replace(&mut before, self.ends()) == before {
                return;
            }
        }
        panic!("the services do not stop writing");
    }

    /// The committed records of a topic.
    pub fn read_all(&mut self, topic: &str) -> Vec<ConsumerRecord> {
        let mut ends = self.ends();
        ends.retain(|at, _| at.topic == topic);
        assert!(!ends.is_empty(), "there is no topic {topic}");
        let client = self.client();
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

    /// Runs `work` on the machine of the test, for one simulated hour at most.
    pub fn run<F>(&mut self, work: impl FnOnce(SimEnv) -> F) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let (done, result) = std::sync::mpsc::channel();
        let work = work(self.world.env(self.tester));
        self.world.spawn(
            self.tester,
            "test",
            async move { drop(done.send(work.await)) },
        );
        for _ in 0..3_600_000 / STEP.as_millis() {
            self.pass(STEP);
            if let Ok(output) = result.try_recv() {
                return output;
            }
        }
        panic!("the work does not end");
    }

    fn client(&self) -> Client<SimEnv> {
        let mut config = Config::new(&self.bootstrap).expect("a broker was started");
        config.client.timeout = Duration::from_secs(600);
        config.client.request_timeout = Duration::from_secs(2);
        config.producer.delivery_timeout = config.client.timeout;
        config.producer.linger = Duration::ZERO;
        config.consumer.isolation = Isolation::ReadCommitted;
        Client::with_config(&self.world.env(self.tester), config)
    }

    /// The last stable offsets of all topics that are not internal.
    fn ends(&mut self) -> BTreeMap<TopicPartition, Option<Offset>> {
        let mut admin = self.client().admin();
        self.run(|_| async move {
            let mut places = BTreeMap::new();
            for topic in admin.list_topics().await.expect("the broker answers") {
                for index in topic.partitions.keys().filter(|_| !topic.internal) {
                    places.insert(
                        TopicPartition::new(topic.name.clone(), *index),
                        OffsetSpec::Latest,
                    );
                }
            }
            let ends = admin.list_offsets(places, Isolation::ReadCommitted).await;
            ends.into_iter()
                .map(|(at, end)| (at, end.expect("the broker answers").offset))
                .collect()
        })
    }

    fn pass(&mut self, time: Duration) {
        for (node, down_until_ns) in &self.down_until_ns {
            if !self.world.is_running(*node) && self.world.now_ns() >= *down_until_ns {
                self.world.start(*node);
            }
        }
        if let Err(failure) = self.world.run_for(time) {
            panic!("{failure}");
        }
    }

    fn strike(&mut self) {
        if self.faults.0.is_empty() {
            return;
        }
        // Most faults are short. Some outlast a session.
        let longest_ns = 10_000_000_000 >> self.dice.below(6);
        let (now_ns, for_ns) = (self.world.now_ns(), self.dice.below(longest_ns));
        let end_ns = now_ns + for_ns;
        let record = |node: NodeId, name, text: &str| {
            let what = || What::Fault(name, format!("{text} for {} ms", for_ns / 1_000_000));
            note(now_ns, Some(node.index()), what);
        };
        match self.faults.0[self.dice.index(self.faults.0.len())] {
            Fault::Kill(node) => {
                record(node, "kill", "is killed, and down");
                self.world.kill(node);
                self.down_until_ns.insert(node, end_ns);
            }
            Fault::PowerLoss(node) => {
                record(node, "power-loss", "loses power");
                self.world.lose_power(node);
                self.down_until_ns.insert(node, end_ns);
            }
            Fault::Pause(node) => {
                record(node, "pause", "is paused");
                self.world.pause(node, for_ns, true);
            }
            Fault::Cut => {
                let mut nodes: Vec<NodeId> = self.down_until_ns.keys().copied().collect();
                assert!(
                    nodes.len() > 1,
                    "a bad network needs a broker and a service"
                );
                let [from, to] = [(); 2].map(|()| nodes.remove(self.dice.index(nodes.len())));
                record(
                    from,
                    "cut-link",
                    &format!("cannot send to {}", self.world.node_name(to)),
                );
                self.world.cut_link(from, to);
                self.world
                    .at(end_ns, move |world| world.free_link(from, to));
            }
        }
    }
}

/// The faults of a run. Each lasts up to ten seconds.
#[derive(Debug, Default)]
pub struct Faults(Vec<Fault>);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill(NodeId),
    PowerLoss(NodeId),
    Pause(NodeId),
    Cut,
}

impl Faults {
    /// The machine loses power, and with it some of what it has not synced.
    pub fn power_loss(&mut self, node: NodeId) -> &mut Faults {
        self.0.push(Fault::PowerLoss(node));
        self
    }

    /// The process is killed.
    pub fn kill(&mut self, node: NodeId) -> &mut Faults {
        self.0.push(Fault::Kill(node));
        self
    }

    /// The process stands still, as in a long garbage collection, and then goes on.
    pub fn pause(&mut self, node: NodeId) -> &mut Faults {
        self.0.push(Fault::Pause(node));
        self
    }

    /// The link between two machines is cut in one direction.
    pub fn bad_network(&mut self) -> &mut Faults {
        self.0.push(Fault::Cut);
        self
    }
}
