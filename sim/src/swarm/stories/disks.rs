//! Stories about crashes, damage and the recovery of one node.

use world::seed::{ChaCha8Rng, Draw};

use super::Story;
use super::steps::{calm_down, is_plain, plan, set_replicas, set_roles, stop};
use crate::cluster::has_full_disk;
use crate::faults::ambush::Cue;
use crate::faults::kinds::{
    DiskFullForGood, Isolate, Kill, LostSectors, NoSpaceIn, PowerLoss, SlowDisk,
};
use crate::faults::{Direction, Fault, Target};
use crate::scenario::{Consumer, Ending, Operation, Operator, Producer, Role, Scenario, Sending};
use crate::swarm::builders::at_cue;
use crate::swarm::storage::stall_an_append;
use crate::swarm::text;

pub(super) const STORIES: &[Story] = &[
    Story {
        name: "twin-logs",
        about: "blocks land in logs whose batches have the same sizes",
        nodes: 1,
        suits: is_plain,
        tell: confuse_twins,
    },
    Story {
        name: "deferred-writes",
        about: "many logs defer their writes, beside a producer with acks=1, and the node is killed",
        nodes: 1,
        suits: |it| is_plain(it) && it.producers.len() > 1,
        tell: kill_while_writes_wait,
    },
    Story {
        name: "many-records",
        about: "one segment has about 100,000 records",
        nodes: 1,
        suits: |it| is_plain(it) && !it.consumers.is_empty(),
        tell: fill_a_segment,
    },
    Story {
        name: "replicas-return",
        about: "replicas leave and return, and nodes crash while their logs are new",
        nodes: 2,
        suits: |it| is_plain(it) && it.cluster.brokers().len() == 2 && it.cluster.min_isr() == 1,
        tell: return_replicas,
    },
    Story {
        name: "slow-readers",
        about: "reads of a replaced leader are still under way when it truncates",
        nodes: 3,
        suits: |it| is_plain(it) && !it.consumers.is_empty(),
        tell: read_slowly,
    },
    Story {
        name: "no-room",
        about: "a full disk takes back new segments, or loses the space that the reserve has freed",
        nodes: 1,
        suits: |it| is_plain(it) && has_full_disk(it),
        tell: |rng, scenario| match rng.coin() {
            true => take_back_segments(rng, scenario),
            false => fill_twice(rng, scenario),
        },
    },
];

/// Leaves one synced topic that keeps its records, and producers that write to it all the time.
fn write_steadily(scenario: &mut Scenario, partitions: i32, storm_ms: u64) {
    calm_down(scenario);
    (scenario.storm_ms, scenario.last_jump_ms) = (storm_ms, 0);
    scenario.groups.clear();
    scenario.teams.clear();
    scenario.tables.clear();
    scenario.hostiles.clear();
    scenario.topics.truncate(1);
    let topic = &mut scenario.topics[0];
    (topic.partitions, topic.synced) = (partitions, true);
    topic.configs.retain(|key, _| key == "index.interval.bytes");
    for consumer in &mut scenario.consumers {
        (consumer.topic, consumer.version_max) = (0, consumer.version_max.max(11));
    }
    for producer in &mut scenario.producers {
        (producer.topic, producer.records) = (0, 60);
        producer.pause_ms_max = storm_ms / 30;
    }
}

fn allow_damage(scenario: &mut Scenario, hides: bool) {
    (scenario.world.damage, scenario.world.damage_hides) = (true, hides);
    // The journal would write the newest records again.
    (scenario.cluster.journal_bytes, scenario.drain_ms) = (0, 8_000);
}

/// Only the checksum chain and the ids in the files tell such logs apart.
fn confuse_twins(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 2, 2_000);
    allow_damage(scenario, true);
    scenario.cluster.segment_bytes_max = 200_000;
    // Closed segments and checkpoints would spare recovery the scan.
    scenario.world.buggify = false;
    scenario.producers.truncate(1);
    let producer = &mut scenario.producers[0];
    (producer.sending, producer.codec, producer.keyed) = (Sending::All, 0, false);
    (producer.value_bytes_max, producer.linger_ms) = (1, 0);
    let (at_ms, down_ms) = (rng.between(1_000, 1_900), rng.between(5, 100));
    let (crash, fault) = match rng.below(4) {
        0 => {
            // Nothing proves records that were never synced.
            scenario.topics[0].synced = false;
            (LostSectors { down_ms }.into(), Fault::MisplacedStart)
        }
        // Nothing is scanned then, so only a read can notice.
        1 => (stop(down_ms), Fault::MisplacedStart),
        2 => {
            let (mut topic, mut producer) = (scenario.topics[0].clone(), producer.clone());
            (topic.name, producer.topic) = (text("load-1"), 1);
            scenario.topics.push(topic);
            scenario.producers.push(producer);
            (Kill { down_ms }.into(), Fault::MisplacedState)
        }
        _ => (PowerLoss { down_ms }.into(), Fault::MisplacedStart),
    };
    plan(scenario, at_ms, Target::All, crash);
    plan(scenario, at_ms + 1, Target::All, fault);
}

/// Records with keys go to eight logs, fast enough to make the journal busy.
fn keep_the_journal_busy(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 8, 2_000);
    let cluster = &mut scenario.cluster;
    (cluster.journal_bytes, cluster.segment_bytes_max) = (256 << 10, 200_000);
    cluster.direct = true;
    scenario.producers.truncate(2);
    for (producer, sending) in (scenario.producers.iter_mut()).zip([Sending::All, Sending::Leader])
    {
        (producer.sending, producer.keyed, producer.codec) = (sending, true, 0);
        (producer.records, producer.pause_ms_max, producer.linger_ms) = (200, 20, 0);
        producer.value_bytes_max = rng.between(300, 1_500);
    }
}

/// No power is lost, so what was acknowledged with `acks=1` must stay, too.
fn kill_while_writes_wait(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    keep_the_journal_busy(rng, scenario);
    (scenario.world.disk_slow, scenario.world.quick_disk) = (rng.coin(), false);
    scenario.ending = Ending::Kill;
    // These fetch right after each acknowledgement. That starts a sync, so only some runs get them.
    if rng.coin() {
        (scenario.cluster.shards, scenario.cluster.fetch_sessions_max) = (2, 3);
        let consumers = [228, 228, 60_000].map(|bytes| Consumer {
            sessions: true,
            wait_ms: 0,
            ..Consumer::with_limit(rng, bytes)
        });
        scenario.consumers = consumers.into();
    }
    if rng.coin() {
        // Bursts have more entries than fit into a group, and some are too large for the journal.
        let producer = &mut scenario.producers[0];
        (producer.value_bytes_max, producer.linger_ms) = (rng.between(8_000, 20_000), 50);
    }
    for _ in 0..2 {
        let (at_ms, down_ms) = (rng.between(500, 1_900), rng.magnitude(1, 50));
        plan(scenario, at_ms, Target::All, Kill { down_ms }.into());
    }
}

/// Offsets and positions in the indexes need more than 16 bits.
fn fill_a_segment(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 1, 3_000);
    (scenario.cluster.segment_bytes_max, scenario.world.buggify) = (16 << 20, false);
    scenario.ending = [Ending::CleanRestart, Ending::Kill][rng.index(2)];
    scenario.consumers.clear();
    scenario.producers.truncate(1);
    let producer = &mut scenario.producers[0];
    (producer.sending, producer.records) = (Sending::All, rng.between(90_000, 130_000) as u32);
    (producer.value_bytes_max, producer.pause_ms_max) = (1, 0);
}

/// The journal still has the entries of a node's earlier log of the partition.
fn return_replicas(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 1, 4_000);
    let cluster = &mut scenario.cluster;
    (cluster.journal_bytes, cluster.second_log_dir) = (4 << 20, false);
    scenario.world.quick_disk = true;
    scenario.operator = Some(Operator {
        operations: vec![Operation::Reassign],
        pause_ms_max: rng.between(200, 600),
    });
    for _ in 0..2 {
        let (at_ms, delay_ms) = (rng.between(1_000, 3_000), rng.magnitude(1, 10) - 1);
        let down_ms = rng.magnitude(1, 100);
        let crash = match rng.coin() {
            true => Kill { down_ms }.into(),
            false => PowerLoss { down_ms }.into(),
        };
        (scenario.faults).push(at_cue(at_ms, (Cue::EmptyLog, 0), delay_ms, crash));
    }
}

/// The disk of a leader that is cut off becomes very slow, just before the leader returns.
fn read_slowly(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let session_ms = scenario.cluster.number("broker.session.timeout.ms");
    let ms = session_ms.unwrap_or(0) as u64 + rng.between(1_000, 1_500);
    let at_ms = rng.between(1_500, 2_000);
    write_steadily(scenario, 1, at_ms + ms + 1_000);
    set_roles(scenario, Role::Controller, Role::Broker);
    set_replicas(scenario, 2, 1);
    (
        scenario.cluster.segment_bytes_max,
        scenario.world.quick_disk,
    ) = (200_000, true);
    // A read checks whole intervals, so it also covers records that are not committed.
    let interval = text(rng.magnitude(4_096, 100_000));
    (scenario.topics[0].configs).insert(text("index.interval.bytes"), interval);
    scenario.producers.truncate(1);
    let producer = &mut scenario.producers[0];
    (producer.sending, producer.value_bytes_max) = (Sending::Leader, 100);
    // It ends before the disk is slow, or the truncation would wait for a write.
    (producer.records, producer.pause_ms_max) = (40, (at_ms + 600) / 20);
    let reader = Consumer {
        again_ppm: 1_000_000,
        from_followers: false,
        ..scenario.consumers[0].clone()
    };
    scenario.consumers = vec![reader; 3];
    // Only the records from before a start are read from the files.
    let (brokers, down_ms) = (Target::Nodes(vec![2, 3]), 1);
    plan(
        scenario,
        rng.between(500, 800),
        brokers,
        Kill { down_ms }.into(),
    );
    let cut = Isolate {
        ms,
        direction: Direction::Both,
        from_clients: false,
    }
    .into();
    plan(scenario, at_ms, Target::Leader(1), cut);
    let slow = SlowDisk {
        factor: rng.magnitude(10_000, 1_000_000),
        ms: 300,
    }
    .into();
    plan(scenario, at_ms + ms - 300, Target::Nodes(vec![2, 3]), slow);
}

/// The disk is full again before any record is deleted.
fn fill_twice(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    // Each fault looks every 50 ms whether there is enough to delete.
    for at_ms in [0, rng.between(15, 35)] {
        let bytes_left = rng.magnitude(1, 1_000) - 1;
        plan(
            scenario,
            at_ms,
            Target::All,
            DiskFullForGood { bytes_left }.into(),
        );
    }
}

/// The producers send their batches again in another order.
fn take_back_segments(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 1, 4_000);
    scenario.cluster.segment_bytes_max = rng.between(1_500, 2_500) as u32;
    scenario.world.quick_disk = true;
    let producer = Producer {
        sending: Sending::Insistent,
        codec: 0,
        value_bytes_max: 300,
        pause_ms_max: 250,
        ..scenario.producers[0].clone()
    };
    scenario.producers = vec![producer; 8];
    for _ in 0..3 {
        let topic = text("load");
        stall_an_append(rng, scenario, NoSpaceIn { topic }.into());
    }
}
