//! Stories about producers, topics and directories that come and go.

use protocol::ApiKey;
use world::seed::{ChaCha8Rng, Draw};

use super::steps::{
    ambush, calm_down, has_spare_brokers, is_plain, node, operate, plan, set, set_replicas,
    set_roles, steady_producer, write_one_partition,
};
use super::{Plot, Story};
use crate::faults::Fault;
use crate::faults::ambush::{Ambush, Cue, FileKind, Victim};
use crate::faults::kinds::{AfterSync, FailSync, Kill, RollingRestart};
use crate::scenario::{Admin, Ending, Operation, Operator, Producer, Role, Scenario, Sending};

pub(super) const STORIES: &[Story] = &[
    Story {
        name: "renew-at-start",
        about: "a topic is deleted and created again while a broker opens its logs",
        nodes: 2,
        plot: Plot::Told {
            suits: is_plain,
            tell: renew_at_starts,
        },
    },
    Story {
        name: "failing-directory",
        about: "a log directory fails before the controller knows what is in it",
        nodes: 2,
        plot: Plot::Told {
            suits: is_plain,
            tell: fail_a_directory,
        },
    },
    Story {
        name: "idle-producers",
        about: "producers expire and return, while their partition moves and a broker restarts",
        nodes: 4,
        plot: Plot::Told {
            suits: has_spare_brokers,
            tell: expire_producers,
        },
    },
];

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
