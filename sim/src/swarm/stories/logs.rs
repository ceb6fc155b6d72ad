//! Stories about compaction, truncation, quotas, and topics that come and go.

use protocol::ApiKey;
use world::seed::{ChaCha8Rng, Draw};

use super::Story;
use super::steps::{
    ambush, calm_down, has_spare_brokers, is_plain, node, operate, plan, set, set_replicas,
    set_roles, steady_producer, stop, write_one_partition,
};
use crate::faults::Fault;
use crate::faults::ambush::{Ambush, Cue, FileKind, Victim};
use crate::faults::kinds::{AfterSync, FailSync, Kill, PowerLoss, RollingRestart, StallDisk};
use crate::scenario::{
    Admin, Consumer, Ending, Operation, Operator, Producer, Role, Scenario, Sending,
};
use crate::swarm::{tenants, text};
use crate::workloads::table::add_table;

pub(super) const STORIES: &[Story] = &[
    Story {
        name: "replica-away",
        about: "a replica returns to a leader that has compacted or deleted what it lacks",
        nodes: 3,
        suits: is_plain,
        tell: keep_a_replica_away,
    },
    Story {
        name: "unclean-table",
        about: "an unclean election takes back records that a replica has compacted",
        nodes: 3,
        suits: is_plain,
        tell: lose_compacted_records,
    },
    Story {
        name: "renew-at-start",
        about: "a topic is deleted and created again while a broker opens its logs",
        nodes: 2,
        suits: is_plain,
        tell: renew_at_starts,
    },
    Story {
        name: "failing-directory",
        about: "a log directory fails before the controller knows what is in it",
        nodes: 2,
        suits: is_plain,
        tell: fail_a_directory,
    },
    Story {
        name: "changing-rights",
        about: "rights change quickly, under low quotas or while the controller restarts",
        nodes: 2,
        suits: is_plain,
        tell: change_rights,
    },
    Story {
        name: "idle-producers",
        about: "producers expire and return, while their partition moves and a broker restarts",
        nodes: 4,
        suits: has_spare_brokers,
        tell: expire_producers,
    },
    Story {
        name: "emptied-segments",
        about: "all records are deleted, and crashes come in pairs",
        nodes: 1,
        suits: is_plain,
        tell: crash_with_emptied_segments,
    },
];

/// Only the snapshots know the producers. Most appends close a segment.
fn crash_with_emptied_segments(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    only_load(scenario);
    write_one_partition(scenario, 5_000, 0);
    scenario.cluster.segment_bytes_max = rng.between(500, 1_500) as u32;
    let producer = Producer {
        sending: Sending::Insistent,
        ..steady_producer(100, 600, 600)
    };
    scenario.producers = vec![producer; 2];
    operate(scenario, &[Operation::DeleteRecords], rng.between(20, 80));
    for at_ms in (500..4_500).step_by(800) {
        // The first comes while a segment is closed or deleted, and the second right after recovery.
        let first = match rng.coin() {
            true => (Cue::Sync(FileKind::Claims), 0),
            false => (Cue::Rename, rng.below(4) as u32),
        };
        for (cue, skip) in [first, (Cue::Election, rng.below(2) as u32)] {
            let crash = match rng.coin() {
                true => Kill { down_ms: 1 }.into(),
                false => PowerLoss { down_ms: 1 }.into(),
            };
            let crash = Ambush {
                skip,
                ..ambush(cue, Victim::Actor, crash)
            };
            plan(scenario, at_ms, node(1), Fault::Ambush(crash));
        }
    }
}

fn expire_producers(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    // A retry that came later would be written twice.
    const EXPIRATION_MS: u64 = 10_000;
    calm_down(scenario);
    (scenario.world.clocks, scenario.last_jump_ms) = (false, 0);
    set_roles(scenario, Role::Controller, Role::Broker);
    set_replicas(scenario, 2, 1);
    write_one_partition(scenario, 3 * EXPIRATION_MS, 0);
    set(scenario, "producer.id.expiration.ms", EXPIRATION_MS);
    let idle = Producer {
        // A broker takes any sequence from an expired producer, so a second batch could overtake.
        in_flight: 1,
        ..steady_producer(10, 100, 3 * EXPIRATION_MS / 2)
    };
    scenario.producers = vec![idle; 4];
    scenario.producers.push(Producer {
        sending: Sending::Fleeting,
        ..steady_producer(200, 100, 500)
    });
    operate(scenario, &[Operation::Reassign], EXPIRATION_MS);
    let (at_ms, broker) = (rng.below(scenario.storm_ms), rng.between(2, 4) as i32);
    plan(scenario, at_ms, node(broker), Kill { down_ms: 200 }.into());
}

/// When the replica has caught up, it crashes or becomes the leader.
fn keep_a_replica_away(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    two_brokers(scenario);
    let at_its_return = if rng.coin() {
        only_a_table(rng, scenario);
        // The last batch of each producer stays, so only several batches of one leave a gap.
        scenario.tables[0].value_bytes_max = 900;
        let kill = Kill { down_ms: 1 }.into();
        let joins = Cue::Request(ApiKey::ALTER_PARTITION.0);
        ambush(joins, Victim::Laggards, kill)
    } else {
        delete_behind_slow_producers(rng, scenario);
        let has_joined = Cue::Response(ApiKey::ALTER_PARTITION.0);
        ambush(has_joined, Victim::Receiver, stop(300))
    };
    let (at_ms, down_ms) = (rng.between(500, 1_500), rng.between(2_500, 4_000));
    let id = 2 + rng.below(2) as i32;
    plan(scenario, at_ms, node(id), stop(down_ms));
    let back_ms = at_ms + down_ms;
    plan(scenario, back_ms, node(id), Fault::Ambush(at_its_return));
    scenario.storm_ms = back_ms
        + if scenario.tables.is_empty() {
            3_000
        } else {
            800
        };
}

/// The log start passes all batches of some producers, which still send them again. Replication is throttled.
fn delete_behind_slow_producers(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    only_load(scenario);
    let fast = Producer {
        topic: 0,
        sending: Sending::All,
        codec: 0,
        records: 80,
        value_bytes_max: 500,
        pause_ms_max: 200,
        ..scenario.producers[0].clone()
    };
    let slow = Producer {
        sending: Sending::Insistent,
        pause_ms_max: rng.between(2_000, 4_000),
        ..fast.clone()
    };
    scenario.producers = vec![slow; 6];
    scenario.producers.push(fast);
    scenario.consumers = vec![Consumer {
        topic: 0,
        fetch_bytes_max: rng.magnitude(100, 10_000) as i32,
        wait_ms: rng.below(200) as i32,
        version_max: 12,
        again_ppm: 0,
        sessions: rng.coin(),
        committed: false,
        from_followers: false,
    }];
    scenario.operator = Some(Operator {
        operations: vec![Operation::DeleteRecords],
        pause_ms_max: rng.between(200, 600),
    });
    let key = "leader.replication.throttled.replicas".to_owned();
    scenario.topics[0].configs.insert(key, text("*"));
    let rate = rng.magnitude(1_000, 10_000);
    set(scenario, "leader.replication.throttled.rate", rate);
}

/// Node 2 leads alone, in two epochs. Then node 3 does, and at last node 2 leads again.
fn lose_compacted_records(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    two_brokers(scenario);
    only_a_table(rng, scenario);
    set(scenario, "leader.imbalance.check.interval.seconds", 300);
    let key = "unclean.leader.election.enable".to_owned();
    scenario.tables[0].configs.insert(key, text(true));
    let (leaves_ms, alone_ms) = (rng.between(300, 1_000), rng.between(2_500, 4_000));
    plan(scenario, leaves_ms, node(3), stop(alone_ms + 200));
    plan(
        scenario,
        leaves_ms + rng.below(alone_ms / 2),
        node(2),
        stop(1),
    );
    let down_ms = rng.between(1_000, 2_000);
    plan(scenario, leaves_ms + alone_ms, node(2), stop(down_ms));
    let hands_over_ms = leaves_ms + alone_ms + down_ms + 1_000;
    plan(scenario, hands_over_ms, node(3), stop(1));
    scenario.storm_ms = hands_over_ms + 200;
}

fn renew_at_starts(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    only_load(scenario);
    set_roles(scenario, Role::Combined, Role::Broker);
    set_replicas(scenario, 2, 1);
    scenario.cluster.second_log_dir = rng.chance(850_000);
    scenario.world.buggify = true;
    scenario.ending = Ending::CleanRestart;
    scenario.operator = Some(Operator {
        operations: vec![Operation::RenewTopic],
        pause_ms_max: 100,
    });
    let mut at_ms = 0;
    for _ in 0..4 {
        at_ms += rng.between(700, 1_500);
        // This waits until the node serves, so it does not end a start that hangs.
        plan(
            scenario,
            at_ms,
            node(2),
            RollingRestart { down_ms: 1 }.into(),
        );
    }
    scenario.storm_ms = at_ms + 1_000;
}

fn fail_a_directory(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    only_load(scenario);
    set_roles(scenario, Role::Controller, Role::Broker);
    set_replicas(scenario, 1, 1);
    scenario.cluster.second_log_dir = true;
    scenario.admins = vec![Admin {
        operations: 20,
        pause_ms_max: 200,
        deletes_records: false,
    }];
    let (at_ms, after) = (rng.between(300, 1_200), AfterSync::Dirty);
    let probe = Cue::Sync(FileKind::Probe);
    let error = Fault::Ambush(ambush(probe, Victim::Actor, FailSync { after }.into()));
    scenario.storm_ms = at_ms + 3_500;
    if rng.coin() {
        return plan(scenario, at_ms, node(2), error);
    }
    // It fails during a start, and the broker restarts once more when it makes its next log.
    plan(scenario, at_ms, node(2), Kill { down_ms: 1 }.into());
    let registers = Cue::Request(ApiKey::BROKER_REGISTRATION.0);
    let late = Ambush {
        hold_ms: rng.between(1_000, 1_500),
        ..ambush(registers, Victim::Actor, error)
    };
    plan(scenario, at_ms, node(2), Fault::Ambush(late));
    let again = Ambush {
        delay_ms: rng.magnitude(1, 200),
        ..ambush(Cue::EmptyLog, Victim::Actor, Kill { down_ms: 1 }.into())
    };
    plan(scenario, at_ms + 1_000, node(2), Fault::Ambush(again));
}

fn change_rights(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    only_load(scenario);
    set_roles(scenario, Role::Controller, Role::Broker);
    set_replicas(scenario, 1, 1);
    tenants::add(rng, scenario);
    scenario.storm_ms = 5_000;
    let tenants = scenario.tenants.as_mut().expect("no disk is damaged");
    tenants.pause_ms_max = rng.between(30, 100);
    match rng.below(4) {
        // Less than one batch in a second.
        0 => tenants.bytes_per_second = rng.between(400, 550),
        1 => {}
        // Users stay connected beyond the end of their sessions.
        2 => tenants.session_ms = Some(1_500),
        _ => {
            let key = "metadata.log.max.record.bytes.between.snapshots";
            set(scenario, key, rng.between(1_000, 3_000));
            // The controller leads again, and has only its snapshot until it can commit.
            for at_ms in [rng.between(1_000, 1_500), rng.between(3_000, 3_500)] {
                plan(scenario, at_ms, node(1), Kill { down_ms: 1 }.into());
                let stall = StallDisk { ms: 1_200 }.into();
                let leads = ambush(Cue::MetadataAppend, Victim::Actor, stall);
                plan(scenario, at_ms + 1, node(1), Fault::Ambush(leads));
            }
        }
    }
}

/// Leaves one producer of one partition, and no faults.
fn only_load(scenario: &mut Scenario) {
    calm_down(scenario);
    scenario.topics.truncate(1);
    scenario.topics[0].partitions = 1;
    scenario.producers.truncate(1);
    let producer = &mut scenario.producers[0];
    (producer.topic, producer.records) = (0, 10);
    producer.value_bytes_max = producer.value_bytes_max.min(200);
    scenario.consumers.clear();
    scenario.groups.clear();
    scenario.teams.clear();
    scenario.tables.clear();
    scenario.hostiles.clear();
    scenario.last_jump_ms = 0;
    scenario.world.quick_disk = true;
}

/// A table that is compacted all the time. Many of its keys come to rest, and its tombstones expire soon.
fn only_a_table(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    only_load(scenario);
    add_table(rng, scenario);
    scenario.faults.clear();
    scenario.world.clocks = false;
    scenario.cluster.segment_bytes_max = rng.between(1_500, 3_000) as u32;
    set(scenario, "log.cleaner.backoff.ms", rng.between(100, 400));
    let table = &mut scenario.tables[0];
    (table.updates, table.keys) = (1_000, rng.between(30, 150));
    (table.value_bytes_max, table.pause_ms_max) = (300, rng.between(400, 700));
    table.configs.retain(|key, _| key == "index.interval.bytes");
    for (key, value) in [
        ("min.cleanable.dirty.ratio", 0),
        ("delete.retention.ms", rng.below(300)),
    ] {
        table.configs.insert(key.to_owned(), text(value));
    }
}

/// A controller, and two brokers that can each go on alone.
fn two_brokers(scenario: &mut Scenario) {
    set_roles(scenario, Role::Controller, Role::Broker);
    set_replicas(scenario, 2, 1);
    scenario.cluster.second_log_dir = false;
    set(scenario, "replica.fetch.max.bytes", 1 << 20);
}
