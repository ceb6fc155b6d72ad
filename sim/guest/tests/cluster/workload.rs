//! Writes and reads while nodes are killed and cut off. Then audits the log.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::admin::NewTopic;
use client::{
    Admin, ClientOptions, Consumer, ConsumerOptions, Producer, ProducerOptions, ProducerRecord,
    Reset, Start, TopicPartition,
};
use env::{Clock, Entropy, Env};
use futures_util::future::join3;
use rand_core::Rng;
use types::Offset;

use crate::ledger::{self, Entry};

pub const HOSTS: [&str; 3] = ["node-1", "node-2", "node-3"];
/// A run that takes more simulated time hangs.
pub const TIME_MAX: Duration = Duration::from_secs(300);
const TOPIC: &str = "ledger";
const PARTITIONS: i32 = 3;
const ROUNDS: usize = 6;
/// The value of the last record in each partition.
const LAST: i32 = i32::MAX;

/// Nodes are indexes of [`HOSTS`].
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Kill(usize),
    Restart(usize),
    Cut(usize, usize),
    Heal(usize, usize),
}

pub async fn run<E: Env>(env: E, inject: impl Fn(Fault)) {
    create_topic(&env).await;
    let is_over = AtomicBool::new(false);
    let faults = async {
        disturb(&env, &inject).await;
        is_over.store(true, Ordering::Relaxed);
    };
    let ((), acknowledged, read_live) = join3(faults, write(&env, &is_over), read(&env)).await;
    assert_eq!(ledger::audit(&acknowledged, &read_live), Ok(()));
    // Each record must be readable without any one of the nodes.
    for node in 0..HOSTS.len() {
        sleep(&env, 5_000).await;
        inject(Fault::Kill(node));
        assert_eq!(ledger::audit(&acknowledged, &read(&env).await), Ok(()));
        inject(Fault::Restart(node));
    }
}

fn options() -> ClientOptions {
    let mut options = ClientOptions::new(&HOSTS.join(",")).unwrap();
    options.request_timeout = Duration::from_secs(3);
    options.metadata_max_age = Duration::from_secs(3);
    options
}

async fn sleep<E: Env>(env: &E, ms: u32) {
    let until = env.clock().mono().after_ms(ms.into());
    env.clock().sleep_until(until).await;
}

async fn create_topic<E: Env>(env: &E) {
    let mut admin = Admin::new(env, options());
    while admin.describe_cluster(false).await.unwrap().brokers.len() < HOSTS.len() {
        sleep(env, 100).await;
    }
    let topics = [NewTopic::new(TOPIC).partitions(PARTITIONS)];
    let (_, created) = admin.create_topics(&topics, false).await.unwrap().remove(0);
    assert_eq!(created.unwrap().replication_factor, 3);
}

async fn disturb<E: Env>(env: &E, inject: &impl Fn(Fault)) {
    let mut rng = env.entropy().stream("faults", 0);
    for _ in 0..ROUNDS {
        sleep(env, 100 + rng.next_u32() % 4_000).await;
        let first = rng.next_u32() as usize % 3;
        let [a, b, c] = [0, 1, 2].map(|step| (first + step) % 3);
        let kill = |node| (Fault::Kill(node), Fault::Restart(node));
        let cut = |one, other| (Fault::Cut(one, other), Fault::Heal(one, other));
        let faults = match rng.next_u32() % 6 {
            0 => vec![kill(a)],
            1 => vec![kill(a), kill(b)],
            2 => vec![kill(a), kill(b), kill(c)],
            3 => vec![cut(a, b)],
            _ => vec![cut(a, b), cut(a, c)],
        };
        faults.iter().for_each(|(begin, _)| inject(*begin));
        // A broker's session lasts 9 seconds.
        sleep(env, 10 + rng.next_u32() % 15_000).await;
        faults.iter().for_each(|(_, end)| inject(*end));
    }
}

/// The producer never gives up, so every record must be acknowledged in the end.
async fn write<E: Env>(env: &E, is_over: &AtomicBool) -> Vec<Entry> {
    let patient = ProducerOptions {
        delivery_timeout: TIME_MAX,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(env, options().timeout(TIME_MAX), patient).unwrap();
    let (mut deliveries, mut value) = (Vec::new(), 0);
    while value != LAST {
        value = if is_over.load(Ordering::Relaxed) {
            LAST
        } else {
            value + 1
        };
        for partition in 0..PARTITIONS {
            let record = ProducerRecord::new(TOPIC, value.to_string()).partition(partition);
            deliveries.push((value, producer.send(record).await.unwrap()));
        }
        sleep(env, 100).await;
    }
    let mut acknowledged = Vec::new();
    for (value, delivery) in deliveries {
        let delivered = delivery.await.unwrap();
        acknowledged.push(Entry {
            partition: delivered.partition,
            offset: delivered.offset.unwrap().0,
            value,
        });
    }
    acknowledged
}

/// Reads all partitions to their last record. Fails if a log is truncated below what was read.
async fn read<E: Env>(env: &E) -> Vec<Entry> {
    let strict = ConsumerOptions {
        reset: Reset::Fail,
        ..ConsumerOptions::default()
    };
    let mut consumer = Consumer::new(env, options(), strict);
    consumer.assign((0..PARTITIONS).map(|number| {
        (
            TopicPartition::new(TOPIC, number),
            Start::Offset(Offset(0), None),
        )
    }));
    let (mut entries, mut ended) = (Vec::new(), 0);
    while ended < PARTITIONS {
        for record in consumer.poll(Duration::from_secs(1)).await.unwrap() {
            let value = str::from_utf8(&record.value.unwrap())
                .unwrap()
                .parse()
                .unwrap();
            ended += i32::from(value == LAST);
            entries.push(Entry {
                partition: record.at.partition,
                offset: record.offset.0,
                value,
            });
        }
    }
    entries
}
