//! Draws the topics, lets each workload draw its clients, and fits them to the cluster.

use std::collections::BTreeMap;

use world::seed::{ChaCha8Rng, Draw};

use super::cluster::SELECTOR;
use super::load::may_lose_a_disk;
use super::{Size, text};
use crate::scenario::{Operation, Operator, Scenario, Sending, Topic};
use crate::workloads::WORKLOADS;

pub(super) fn add(rng: &mut ChaCha8Rng, scenario: &mut Scenario, size: Size) {
    // A partition costs less on a single node.
    let most = size.pick(1 + usize::from(scenario.cluster.nodes.len() == 1), 3);
    scenario.topics = (0..1 + rng.index(most))
        .map(|index| topic(rng, index, size))
        .collect();
    for workload in WORKLOADS {
        (workload.draw)(rng, scenario, size);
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

/// Removes the plain clients.
pub(super) fn make_room(scenario: &mut Scenario) {
    scenario.topics.truncate(1);
    scenario.topics[0].partitions = 1;
    scenario.producers.clear();
    scenario.consumers.clear();
    scenario.groups.clear();
    scenario.teams.clear();
    scenario.tables.clear();
    scenario.admins.clear();
    scenario.hostiles.clear();
    scenario.explorers.clear();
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
    let loses_a_disk = may_lose_a_disk(scenario);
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
        } else if bytes.is_multiple_of(2) {
            set("retention.ms", text(bytes / 10));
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
