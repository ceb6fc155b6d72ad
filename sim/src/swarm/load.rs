//! The shapes of the load: many partitions, many producers, fast ones, busy operators.

use world::seed::{ChaCha8Rng, Draw};

use super::builders::plan;
use super::features::is_alone;
use super::text;
use crate::cluster::has_full_disk;
use crate::faults::kinds::{Broken, Kill, StayBroken, WallJump};
use crate::faults::{Fault, Planned, Target};
use crate::scenario::{Admin, Consumer, Group, Operation, Operator, Producer, Scenario, Sending};
use crate::workloads::table::add_table;

/// Offsets expire so soon that a clock jump is enough. With a last jump, the nodes believe their clocks.
pub(super) fn expire_offsets(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    // Expired groups are deleted, and their generations start again.
    scenario.teams.clear();
    // A delay is judged by a clock that does not jump.
    scenario.queue.iter_mut().for_each(|it| it.delay_ms = 0);
    let minutes = rng.magnitude(1, 10);
    let configs = &mut scenario.cluster.configs;
    configs.insert("offsets.retention.minutes".to_owned(), text(minutes));
    configs.insert(
        "offsets.retention.check.interval.ms".to_owned(),
        text(rng.magnitude(50, 2_000)),
    );
    for group in &mut scenario.groups {
        // Only offsets of groups without members expire.
        group.leave_ppm = group.leave_ppm.max(rng.magnitude(20_000, 300_000) as u32);
    }
    for _ in 0..1 + rng.below(4) {
        let by_ms = (minutes * 60_000 * rng.between(30, 130) / 100) as i64;
        scenario.faults.push(Planned {
            on: Target::All,
            at_ms: rng.below(scenario.storm_ms),
            fault: WallJump { by_ms }.into(),
        });
    }

    // The groups have no members then.
    scenario.last_jump_ms = (minutes * 60_000 * rng.between(50, 120) / 100) as i64;
}

/// The topic at which the features aim is written until the faults end, and its old records are read again.
pub(super) fn keep_busy(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let least = if is_alone(scenario) { 80 } else { 40 };
    let is_fitted = has_full_disk(scenario);
    let Some(producer) = scenario.producers.first_mut().filter(|_| !is_fitted) else {
        return;
    };
    if producer.records < least {
        producer.records = least;
        producer.pause_ms_max = 2 * scenario.storm_ms / u64::from(least);
    }
    let topic = producer.topic;
    if scenario.consumers.iter().all(|it| it.topic != topic) {
        let bytes = rng.magnitude(200, 20_000) as i32;
        scenario.consumers.push(Consumer {
            topic,
            again_ppm: 100_000,
            ..Consumer::with_limit(rng, bytes)
        });
    }
}

pub(super) fn widen(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let most = if is_alone(scenario) { 12 } else { 6 };
    let topic = scenario.producers[0].topic;
    scenario.topics[topic].partitions = rng.between(most / 2, most) as i32;
    for producer in &mut scenario.producers {
        (producer.topic, producer.keyed) = (topic, true);
    }
    read_all_codecs(scenario);
}

pub(super) fn flood(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let sending = [Sending::Idempotent, Sending::All, Sending::Leader][rng.index(3)];
    let records = rng.magnitude(150, 700);
    let bytes_max = u64::from(scenario.cluster.segment_bytes_max) / 100;
    let producer = Producer {
        sending,
        codec: 0,
        records: records as u32,
        value_bytes_max: rng.magnitude(20, 2_000).min(bytes_max.max(20)),
        pause_ms_max: (rng.between(1, 3) * scenario.storm_ms / 2 / records).max(2),
        linger_ms: [0, 0, 20, 200][rng.index(4)],
        in_flight: 5,
        ..scenario.producers[0].clone()
    };
    scenario.producers.push(producer);
}

/// Each record of our own producers becomes many.
pub(super) fn condense(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let is_ours = |it: &Producer| !matches!(it.sending, Sending::Insistent | Sending::Once);
    if !scenario.producers.iter().any(is_ours) {
        let (sending, first) = (Sending::Idempotent, scenario.producers[0].clone());
        scenario.producers.push(Producer { sending, ..first });
    }
    let (bytes_max, mut records) = (rng.magnitude(30, 3_000), 0);
    for producer in scenario.producers.iter_mut().filter(|it| is_ours(it)) {
        producer.value_bytes_max = producer.value_bytes_max.min(bytes_max);
        records += u64::from(producer.records);
    }
    let at_once = (rng.magnitude(400, 3_000) / records).clamp(2, 100) as u32;
    (scenario.knobs).insert(text("clients' records between two pauses"), at_once);
    super::limits::draw_for_clients(rng, scenario, "bytes");
}

pub(super) fn retain_little(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    check_retention_often(rng, scenario);
    let configs = &mut scenario.topics[scenario.producers[0].topic].configs;
    configs.insert(text("segment.ms"), text(rng.magnitude(200, 1_000)));
    let limits = [
        ("retention.ms", rng.magnitude(400, 3_000)),
        ("retention.bytes", rng.magnitude(300, 10_000)),
    ];
    for (key, value) in &limits[[0..1, 1..2, 0..2][rng.index(3)].clone()] {
        configs.insert(text(key), text(value));
    }
}

pub(super) fn expire_producers(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    check_retention_often(rng, scenario);
    let after_ms = rng.magnitude(300, 2_000);
    let configs = &mut scenario.cluster.configs;
    configs.insert(text("producer.id.expiration.ms"), text(after_ms));
    let idle = Producer {
        sending: Sending::Idempotent,
        codec: 0,
        pause_ms_max: 3 * after_ms,
        ..scenario.producers[0].clone()
    };
    scenario.producers.push(idle);
}

/// The same check expires producers.
fn check_retention_often(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let check_ms = text(rng.magnitude(150, 600));
    (scenario.cluster.configs).insert(text("log.retention.check.interval.ms"), check_ms);
}

/// The last batches of these producers become old: they are deleted, compacted, or in closed segments.
pub(super) fn add_crowd(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let slow = Producer {
        sending: Sending::Insistent,
        codec: 0,
        records: 40,
        value_bytes_max: rng.magnitude(20, 300),
        pause_ms_max: rng.magnitude(400, 3_000),
        ..scenario.producers[0].clone()
    };
    let count = rng.between(3, 7) as usize;
    scenario.producers.extend(vec![slow; count]);
}

pub(super) fn add_readers(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let follows = rng.coin();
    let producer = scenario.producers.last_mut().expect("it suits");
    if follows {
        producer.sending = Sending::Leader;
        scenario.cluster.fetch_sessions_max = 3;
    }
    for _ in 0..rng.between(1, 3) {
        let bytes = rng.magnitude(200, 20_000) as i32;
        let mut consumer = Consumer {
            topic: producer.topic,
            ..Consumer::with_limit(rng, bytes)
        };
        match follows {
            true => (consumer.sessions, consumer.wait_ms) = (true, 0),
            false => consumer.again_ppm = 500_000,
        }
        scenario.consumers.push(consumer);
    }
}

/// Only the chain of checksums and the ids in the files tell such logs apart.
pub(super) fn add_twins(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    scenario.cluster.segment_bytes_max = scenario.cluster.segment_bytes_max.max(20_000);
    let producer = Producer {
        sending: Sending::All,
        codec: 0,
        keyed: false,
        records: 60,
        value_bytes_max: 1,
        pause_ms_max: scenario.storm_ms / rng.between(30, 60),
        linger_ms: 0,
        ..scenario.producers[0].clone()
    };
    let mut topic = scenario.topics[producer.topic].clone();
    topic.name = format!("load-{}", scenario.topics.len());
    let twin = Producer {
        topic: scenario.topics.len(),
        ..producer.clone()
    };
    scenario.topics.push(topic);
    scenario.producers = vec![producer, twin];
}

pub(super) fn churn(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let leave_ppm = rng.magnitude(30_000, 150_000) as u32;
    let sleep_ppm = rng.magnitude(10_000, 50_000) as u32;
    let is_static = rng.coin();
    for group in &mut scenario.groups {
        (group.leave_ppm, group.sleep_ppm) = (leave_ppm.max(group.leave_ppm), sleep_ppm);
        group.fixed |= is_static;
    }
    for team in &mut scenario.teams {
        (team.leave_ppm, team.sleep_ppm) = (leave_ppm, sleep_ppm);
        (team.members, team.fixed) = (team.members + 2, team.fixed || is_static);
    }
}

/// The checks of a table do not know of borrowed disks.
pub(super) fn may_have_a_table(scenario: &Scenario) -> bool {
    !has_full_disk(scenario)
        && !scenario.plans(|it| matches!(it, Fault::EmptyDisk(_) | Fault::ForeignDisk(_)))
}

/// Many keys come to rest, and tombstones expire soon.
pub(super) fn compact_often(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    if scenario.tables.is_empty() {
        add_table(rng, scenario);
    }
    set_segment_bytes(scenario, rng.between(1_500, 3_000) as u32);
    let configs = &mut scenario.cluster.configs;
    configs.insert(text("log.cleaner.backoff.ms"), text(rng.between(100, 400)));
    if rng.coin() {
        // A pass takes time, so retention and crashes meet it.
        let rate = text(rng.magnitude(20_000, 300_000));
        configs.insert(text("log.cleaner.io.max.bytes.per.second"), rate);
        let check_ms = text(rng.magnitude(50, 300));
        configs.insert(text("log.retention.check.interval.ms"), check_ms);
    }
    let table = &mut scenario.tables[0];
    (table.updates, table.keys) = (1_000, rng.magnitude(2, 150));
    (table.value_bytes_max, table.pause_ms_max) = (300, rng.magnitude(200, 700));
    let retention_ms = text(rng.below(300));
    (table.configs).insert(text("delete.retention.ms"), retention_ms);
}

/// Tombstones expire while a coordinator loads.
pub(super) fn reload_coordinators(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    if scenario.groups.iter().all(|it| it.members > 0) {
        scenario.groups.push(Group::without_members());
    }
    let bytes = (scenario.cluster.segment_bytes_max).min(rng.between(1_500, 3_000) as u32);
    set_segment_bytes(scenario, bytes);
    // It makes loads slow.
    scenario.world.buggify = true;
    let configs = &mut scenario.cluster.configs;
    configs.insert(text("log.cleaner.backoff.ms"), text(100));
    configs.insert(
        text("log.cleaner.delete.retention.ms"),
        text(rng.below(300)),
    );
    for _ in 0..rng.between(2, 5) {
        let (at_ms, down_ms) = (
            rng.between(scenario.storm_ms / 3, scenario.storm_ms - 1),
            rng.magnitude(1, 400),
        );
        plan(
            scenario,
            at_ms,
            Target::Leader(rng.index(16)),
            Kill { down_ms }.into(),
        );
    }
}

pub(super) fn shrink_segments(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    // The coordinators can write a batch that is larger than a segment, and a producer cannot.
    let least = if scenario.producers.is_empty() && scenario.queue.is_none() {
        300
    } else {
        800
    };
    set_segment_bytes(scenario, rng.magnitude(least, 2_500) as u32);
}

fn set_segment_bytes(scenario: &mut Scenario, bytes: u32) {
    scenario.cluster.segment_bytes_max = bytes;
    for producer in &mut scenario.producers {
        // A broker refuses a batch that is larger than a segment.
        producer.value_bytes_max = producer.value_bytes_max.min(u64::from(bytes) / 5);
    }
}

pub(super) fn add_busy_admin(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let operations = rng.between(15, 30);
    scenario.admins = vec![Admin {
        operations: operations as u32,
        pause_ms_max: 2 * scenario.storm_ms / operations,
        deletes_records: rng.coin(),
    }];
}

pub(super) fn operate_quickly(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let cluster = &scenario.cluster;
    let (has_load, is_cluster) = (!scenario.producers.is_empty(), !is_alone(scenario));
    let has_coordinators = scenario.pipeline.is_some() || scenario.queue.is_some();
    let has_replicas = cluster.replicas() > 1;
    let may_shrink = cluster.founders().len() > 1 && !may_lose_a_disk(scenario);
    let mut all = vec![
        (Operation::DeleteRecords, 2 * usize::from(has_load)),
        (Operation::Reassign, usize::from(is_cluster)),
        (Operation::ChangeSettings, usize::from(is_cluster)),
        (Operation::RenewTopic, usize::from(is_cluster && has_load)),
        (Operation::PingPong, usize::from(has_replicas)),
        (
            Operation::RotateLeaders,
            usize::from(has_replicas) * if has_coordinators { 3 } else { 1 },
        ),
        (
            Operation::RotateCoordinators,
            3 * usize::from(has_replicas && has_coordinators),
        ),
        (Operation::ShrinkQuorum, usize::from(may_shrink)),
    ]
    .into_iter()
    .flat_map(|(operation, weight)| vec![operation; weight])
    .collect::<Vec<_>>();
    let count = all.len().min(1 + rng.index(2));
    let operations: Vec<_> = (0..count)
        .map(|_| all.swap_remove(rng.index(all.len())))
        .collect();
    scenario.operator = (count > 0).then(|| Operator {
        operations,
        pause_ms_max: rng.magnitude(if is_cluster { 150 } else { 40 }, 800),
    });
}

pub(super) fn move_logs(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    // Each operation of an earlier feature stays, and gets three moves beside it.
    let before = scenario.operator.take().into_iter();
    let mut operations = Vec::from_iter(before.flat_map(|it| it.operations));
    operations.extend(vec![Operation::ChangeLogDir; (3 * operations.len()).max(1)]);
    scenario.operator = Some(Operator {
        operations,
        pause_ms_max: rng.magnitude(30, 300),
    });
    if rng.chance(400_000) {
        let (at_ms, on) = (
            rng.below(scenario.storm_ms / 2),
            Target::Leader(rng.index(16)),
        );
        let state = Broken::HungDirectory;
        plan(scenario, at_ms, on, StayBroken { state }.into());
    }
}

pub(super) fn may_lose_a_disk(scenario: &Scenario) -> bool {
    let loses = |it: &Fault| matches!(it, Fault::ReplaceDisk(_) | Fault::LoseNode);
    scenario.world.damage || scenario.plans(loses)
}

/// Fetch versions before 10 do not support zstd.
fn read_all_codecs(scenario: &mut Scenario) {
    for consumer in &mut scenario.consumers {
        consumer.version_max = consumer.version_max.max(11);
    }
}
