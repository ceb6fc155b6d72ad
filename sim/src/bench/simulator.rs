//! Benchmarks of the simulator: its executor, a cluster without faults, and whole seeds.

use std::time::Duration;

use client::{Client, OffsetSpec, ProducerRecord, Start, TopicPartition};
use env::{Clock, Env};
use tokio::sync::mpsc;
use world::{Profile, SimEnv, TraceOptions, World};

use super::Meter;
use super::codec::TOPIC;
use crate::rig::Rig;
use crate::run::run_scenario;
use crate::swarm;

/// 100 tasks that only sleep.
pub(super) fn executor(meter: &mut Meter) {
    const TASKS: u64 = 100;
    const SLEEPS: u64 = 100;
    let mut world = World::new(0, Profile::calm());
    let node = world.start_node("node", |_| std::future::pending());
    for task in 0..TASKS {
        let clock = world.env(node).clock().clone();
        world.spawn(node, "sleeper", async move {
            for _ in 0..SLEEPS {
                let until = clock.mono().after(Duration::from_micros(100 + task));
                clock.sleep_until(until).await;
            }
        });
    }
    meter.measure(|| {
        world.run_until_idle().expect("no task panics");
        world.polls()
    });
    assert!(meter.units > TASKS * SLEEPS);
}

/// Each producer writes one record a second.
pub(super) fn quiet_cluster(meter: &mut Meter) {
    cluster(meter, 1, 10);
}

/// Each producer writes ten records a second.
pub(super) fn busy_cluster(meter: &mut Meter) {
    cluster(meter, 10, 2);
}

/// Three brokers with default timeouts, and a topic with two partitions and three replicas. Each
/// partition has a producer and a consumer. The first second is not measured.
fn cluster(meter: &mut Meter, records_per_second: u64, seconds: u64) {
    let mut rig = Rig::new(0);
    rig.broker().unjudged().topic(TOPIC, 2).start_nodes(3);
    let (arrived, arrivals) = mpsc::unbounded_channel();
    for partition in 0..2 {
        let (bootstrap, arrived) = (rig.bootstrap(), arrived.clone());
        let client = move |env: &SimEnv| Client::new(env, &bootstrap).expect("valid addresses");
        let (writer, reader) = (client.clone(), client);
        rig.service(&format!("producer-{partition}"), move |env| {
            produce(writer(&env), env, partition, records_per_second)
        });
        rig.service(&format!("consumer-{partition}"), move |env| {
            consume(reader(&env), partition, arrived.clone())
        });
    }
    let mut pass = |seconds| {
        let passed = rig.world().run_for(Duration::from_secs(seconds));
        passed.expect("nothing panics");
        seconds
    };
    pass(1);
    let before = arrivals.len();
    meter.measure(|| pass(seconds));
    meter.simulated_s = Some(seconds as f64);
    // Each partition can have a record on its way.
    let (records, sent) = (
        (arrivals.len() - before) as u64,
        2 * records_per_second * seconds,
    );
    assert!(records.abs_diff(sent) <= 2, "{records} of {sent} records");
}

async fn produce(client: Client<SimEnv>, env: SimEnv, partition: i32, records_per_second: u64) {
    let (producer, clock) = (client.producer().expect("valid options"), env.clock());
    let mut next = clock.mono();
    loop {
        let record = ProducerRecord::new(TOPIC, vec![b'v'; 100]).partition(partition);
        let delivery = producer.send(record).await.expect("a valid record");
        delivery.await.expect("the broker takes the record");
        next = next.after(Duration::from_millis(1_000 / records_per_second));
        clock.sleep_until(next).await;
    }
}

async fn consume(client: Client<SimEnv>, partition: i32, arrived: mpsc::UnboundedSender<()>) {
    let (mut consumer, at) = (client.consumer(), TopicPartition::new(TOPIC, partition));
    consumer.assign([(at, Start::Place(OffsetSpec::Earliest))]);
    loop {
        let records = consumer.poll(Duration::from_secs(1)).await;
        for _ in records.expect("the topic can be read") {
            arrived.send(()).expect("the benchmark counts");
        }
    }
}

/// Seeds with their faults and checks. Most changes of the broker give a seed another run with
/// another length, so the unit is the event.
pub(super) fn seeds(meter: &mut Meter) {
    let scenarios = [1, 2, 3, 4].map(swarm::draw);
    let mut simulated_ns = 0;
    meter.measure(|| {
        let mut events = 0;
        for scenario in &scenarios {
            let (outcome, _) = run_scenario(scenario, TraceOptions::default());
            assert_eq!(outcome.failure, None);
            events += outcome.events;
            simulated_ns += outcome.simulated_ns;
        }
        events
    });
    meter.simulated_s = Some(simulated_ns as f64 / 1e9);
}
