//! Draws the topics and the clients.

use std::collections::BTreeMap;

use world::seed::{ChaCha8Rng, Draw};

use super::cluster::SELECTOR;
use super::{Size, text};
use crate::faults::Fault;
use crate::oracles::table::YEAR_MS;
use crate::scenario::{
    Admin, Consumer, Group, Hostile, Operation, Operator, Producer, Scenario, Sending, Table, Team,
    Topic,
};

pub(super) fn add(rng: &mut ChaCha8Rng, scenario: &mut Scenario, size: Size) {
    // A partition costs less on a single node.
    let most = size.pick(1 + usize::from(scenario.cluster.nodes.len() == 1), 3);
    let topics: Vec<Topic> = (0..1 + rng.index(most))
        .map(|index| topic(rng, index, size))
        .collect();
    let producers: Vec<Producer> = (0..1 + rng.index(size.pick(2, 4)))
        .map(|_| producer(rng, topics.len(), size))
        .collect();
    let mut consumers: Vec<Consumer> = (0..rng.index(size.pick(2, 3)))
        .map(|_| consumer(rng, topics.len()))
        .collect();
    for consumer in &mut consumers {
        // Fetch versions before 10 do not support zstd.
        let index = consumer.topic;
        let zstd = topics[index]
            .configs
            .get("compression.type")
            .is_some_and(|c| c == "zstd");
        if zstd || producers.iter().any(|p| p.topic == index && p.codec == 4) {
            consumer.version_max = consumer.version_max.max(11);
        }
    }
    scenario.groups = if rng.chance(size.pick(200_000, 500_000)) {
        (0..1 + rng.index(size.pick(1, 2)))
            .map(|index| group(rng, index, topics.len()))
            .collect()
    } else {
        Vec::new()
    };
    scenario.admins = if rng.chance(size.pick(150_000, 400_000)) {
        vec![Admin {
            operations: 5 + rng.below(size.pick(8, 30)) as u32,
            pause_ms_max: rng.magnitude(5, 400),
            deletes_records: rng.coin(),
        }]
    } else {
        Vec::new()
    };
    scenario.hostiles = if rng.chance(size.pick(80_000, 300_000)) {
        vec![Hostile {
            operations: 5 + rng.below(size.pick(8, 30)) as u32,
            pause_ms_max: rng.magnitude(5, 300),
        }]
    } else {
        Vec::new()
    };
    (scenario.topics, scenario.producers, scenario.consumers) = (topics, producers, consumers);
    if rng.chance(120_000) {
        scenario.explorers.push(Hostile {
            operations: 100,
            pause_ms_max: rng.magnitude(5, 100),
        });
    }
    let reads_by_rack = scenario.cluster.configs.contains_key(SELECTOR)
        && scenario.cluster.nodes[0].rack != scenario.cluster.nodes[1].rack;
    if rng.chance(if reads_by_rack {
        300_000
    } else {
        size.pick(80_000, 300_000)
    }) {
        scenario.teams.push(team(rng, scenario));
    }
    // The checks of a table do not know of borrowed disks.
    let has_other_disk = scenario
        .plans(|fault| matches!(fault, Fault::EmptyDisk { .. } | Fault::ForeignDisk { .. }));
    if rng.chance(if scenario.cluster.nodes.len() == 1 {
        250_000
    } else {
        80_000
    }) && !has_other_disk
    {
        add_table(rng, scenario);
    }
    for producer in &mut scenario.producers {
        // A broker refuses a batch that is larger than a segment.
        producer.value_bytes_max = producer
            .value_bytes_max
            .min(u64::from(scenario.cluster.segment_bytes_max) / 5);
    }
    if scenario.cluster.nodes.len() > 1 {
        fit_to_cluster(rng, scenario);
    } else {
        follow_written_records(scenario);
    }
}

/// A single node shows records with `acks=1` at once. One consumer fetches right after each acknowledgement.
fn follow_written_records(scenario: &mut Scenario) {
    let producer = (scenario.producers.iter()).find(|it| it.sending == Sending::Leader);
    if let Some((producer, consumer)) = producer.zip(scenario.consumers.last_mut()) {
        (consumer.topic, consumer.sessions, consumer.wait_ms) = (producer.topic, true, 0);
        consumer.version_max = consumer.version_max.max(11);
    }
}

fn fit_to_cluster(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    for producer in &mut scenario.producers {
        // Records must be under way when the last leader changes, too.
        producer.records = producer.records.max(25);
        producer.pause_ms_max = 2 * scenario.storm_ms / u64::from(producer.records);
    }
    let followers_serve = scenario.cluster.configs.contains_key(SELECTOR);
    for consumer in &mut scenario.consumers {
        consumer.from_followers = rng.coin() && followers_serve && consumer.version_max >= 11;
    }
    let mut operations = vec![
        Operation::Reassign,
        Operation::PingPong,
        Operation::Drain,
        Operation::ChangeSettings,
        Operation::DeleteRecords,
    ];
    // Fewer voters might not survive the loss of a disk.
    let loses_a_disk = scenario.world.damage
        || scenario.plans(|fault| matches!(fault, Fault::ReplaceDisk { .. } | Fault::LoseNode));
    operations.retain(|_| rng.chance(200_000));
    if !loses_a_disk && scenario.cluster.founders().len() > 1 && rng.coin() {
        operations.push(Operation::ChangeVoters);
    }
    if scenario.cluster.second_log_dir && rng.coin() {
        operations.push(Operation::ChangeLogDir);
    }
    if scenario.cluster.replicas() == 1 && !loses_a_disk && scenario.seed.is_multiple_of(2) {
        // A partition with fewer replicas than its minimum gets more.
        let configs = &mut scenario.topics[scenario.producers[0].topic].configs;
        configs.insert("min.insync.replicas".to_owned(), text(2));
        operations.push(Operation::Reassign);
    }
    operations.extend(scenario.cluster.begins_old.then_some(Operation::Upgrade));
    scenario.operator = (!operations.is_empty()).then(|| Operator {
        operations,
        pause_ms_max: rng.magnitude(400, 2_000),
    });
}

fn team(rng: &mut ChaCha8Rng, scenario: &Scenario) -> Team {
    Team {
        id: "team".to_owned(),
        topic: rng.index(scenario.topics.len()),
        members: 1 + rng.below(3) as u32,
        fixed: rng.chance(300_000),
        rack: scenario.cluster.nodes[rng.index(scenario.cluster.nodes.len())]
            .rack
            .clone(),
        cooperative: rng.coin(),
        session_ms: rng.magnitude(400, 3_000),
        rebalance_ms: rng.magnitude(400, 3_000),
        commit_ms: rng.magnitude(100, 1_000),
        poll_records_max: rng.magnitude(1, 100) as usize,
        leave_ppm: rng.magnitude(1, 30_000) as u32,
        sleep_ppm: rng.magnitude(1, 10_000) as u32,
    }
}

/// Adds a table in a compacted topic, and makes the brokers compact all the time.
pub(super) fn add_table(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let configs = &mut scenario.cluster.configs;
    let mut set = |key: &str, value: u64| configs.insert(key.to_owned(), text(value));
    set("log.cleaner.backoff.ms", rng.magnitude(100, 1_000));
    set("log.cleaner.threads", 1 + rng.below(2));
    set("log.cleaner.io.buffer.size", rng.magnitude(8_192, 524_288));
    if rng.chance(300_000) {
        // So little memory that a pass ends early.
        set("log.cleaner.dedupe.buffer.size", rng.below(60_000));
    }
    scenario.cluster.segment_bytes_max = rng.magnitude(1_500, 10_000) as u32;
    let retention_ms = match rng.chance(300_000) {
        true => YEAR_MS,
        false => rng.magnitude(10, 3_000) - 10,
    };
    if scenario.cluster.replicas() > 1 {
        // Segments fill up that are not committed.
        for _ in 0..2 {
            scenario.faults.push(super::faults::at_an_append(
                rng,
                Fault::StallDisk { ms: 1_500 },
            ));
        }
    }
    let ratio = ["0.0", "0.2", "0.5"][rng.index(3)];
    let mut configs = vec![
        ("min.cleanable.dirty.ratio", text(ratio)),
        ("delete.retention.ms", text(retention_ms)),
        ("index.interval.bytes", text(rng.magnitude(1, 8_192) - 1)),
    ];
    match rng.below(8) {
        0 | 1 => configs.extend([
            ("cleanup.policy", text("compact,delete")),
            ("retention.ms", text(-1)),
            ("retention.bytes", text(rng.magnitude(3_000, 50_000))),
        ]),
        2 => configs.push((
            "min.compaction.lag.ms",
            text(if rng.coin() { YEAR_MS } else { 500 }),
        )),
        // Only the age of the records starts a pass.
        3 => configs.extend([
            ("min.cleanable.dirty.ratio", text("1.0")),
            ("max.compaction.lag.ms", text(1_000)),
        ]),
        _ => {}
    }
    scenario.tables.push(Table {
        topic: "table".to_owned(),
        configs: configs
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value))
            .collect(),
        updates: rng.magnitude(60, 300),
        keys: rng.magnitude(2, 60),
        value_bytes_max: rng.magnitude(100, 1_000),
        pause_ms_max: rng.magnitude(100, 1_000),
    });
}

fn topic(rng: &mut ChaCha8Rng, index: usize, size: Size) -> Topic {
    let mut configs = BTreeMap::new();
    let mut set = |key: &str, value: String| configs.insert(key.to_owned(), value);
    set("index.interval.bytes", text(rng.magnitude(1, 8_192) - 1));
    if rng.chance(200_000) {
        set("segment.ms", text(rng.magnitude(200, 5_000)));
    }
    if rng.coin() {
        set("preallocate", text("true"));
    }
    if rng.chance(150_000) {
        let bytes = rng.magnitude(2_000, 50_000);
        set("retention.bytes", text(bytes));
        if bytes < 5_000 {
            // Retention reaches segments that are not committed yet.
            set("retention.bytes", text(1));
            set("segment.ms", text(200));
        }
    }
    if rng.chance(150_000) {
        let codec = ["uncompressed", "gzip", "lz4", "zstd", "snappy"][rng.index(5)];
        set("compression.type", text(codec));
    }
    if rng.chance(100_000) {
        set("message.timestamp.type", text("LogAppendTime"));
    }
    Topic {
        name: format!("load-{index}"),
        partitions: 1 + rng.below(size.pick(2, 3)) as i32,
        synced: rng.chance(700_000),
        configs,
    }
}

fn producer(rng: &mut ChaCha8Rng, topics: usize, size: Size) -> Producer {
    let sending = match rng.below(14) {
        0..3 => Sending::Idempotent,
        3..6 => Sending::Insistent,
        6..8 => Sending::Fleeting,
        8..10 => Sending::Once,
        10 => Sending::All,
        11 | 12 => Sending::Leader,
        _ => Sending::None,
    };
    Producer {
        topic: rng.index(topics),
        sending,
        codec: if rng.coin() { 0 } else { rng.below(5) as i8 },
        keyed: rng.coin(),
        records: rng.magnitude(20, size.pick(50, 200)) as u32,
        value_bytes_max: rng.magnitude(16, 3_000),
        pause_ms_max: rng.magnitude(10, 300),
        linger_ms: rng.below(20),
        in_flight: 1 + rng.index(5),
    }
}

fn consumer(rng: &mut ChaCha8Rng, topics: usize) -> Consumer {
    Consumer {
        topic: rng.index(topics),
        fetch_bytes_max: rng.magnitude(100, 1 << 20) as i32,
        wait_ms: rng.magnitude(1, 1_000) as i32 - 1,
        version_max: 4 + rng.below(15) as i16,
        again_ppm: rng.magnitude(1, 300_000) as u32,
        sessions: rng.coin(),
        committed: rng.coin(),
        from_followers: false,
    }
}

fn group(rng: &mut ChaCha8Rng, index: usize, topics: usize) -> Group {
    Group {
        id: format!("group-{index}"),
        topic: rng.index(topics),
        members: 1 + rng.below(3) as u32,
        fixed: rng.chance(300_000),
        has_twin: rng.coin(),
        session_ms: rng.magnitude(600, 3_000) as i32,
        rebalance_ms: rng.magnitude(300, 3_000) as i32,
        leave_ppm: rng.magnitude(1, 100_000) as u32,
        sleep_ppm: rng.magnitude(1, 100_000) as u32,
    }
}
