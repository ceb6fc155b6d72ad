//! Stories in which a fault hits all brokers or none, so that no election helps.

use world::seed::{ChaCha8Rng, Draw};

use super::Story;
use super::steps::{
    calm_down, has_spare_brokers, node, plan, set, set_replicas, set_roles, steady_producer,
    write_one_partition,
};
use crate::cluster::HANG_FROM_MS;
use crate::faults::kinds::{Kill, Pause, SlowLinks, StallDisk};
use crate::faults::{Fault, Target};
use crate::oracles::elections::{
    BUSY_PAUSE_MS, BUSY_RECORDS, BYTES_PER_SECOND_MIN, LONG_PAUSE_MS, NOTICE_MS, SESSION_MS,
};
use crate::scenario::{Role, Scenario};

pub(super) const STORIES: &[Story] = &[
    Story {
        name: "slow-links",
        about: "the answers to followers take seconds",
        nodes: 4,
        suits: has_spare_brokers,
        tell: slow_links,
    },
    Story {
        name: "all-disks-hang",
        about: "the disks of all brokers hang, with or without a controller",
        nodes: 4,
        suits: has_spare_brokers,
        tell: hang_all_disks,
    },
    Story {
        name: "paused-controller",
        about: "the only controller stands still until all sessions are over",
        nodes: 4,
        suits: has_spare_brokers,
        tell: pause_the_controller,
    },
];

fn pause_the_controller(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let pause = Pause {
        ms: rng.between(LONG_PAUSE_MS, 2 * SESSION_MS),
        clock_goes_on: true,
    };
    hit_only(scenario, node(1), pause.into());
    scenario.producers = vec![steady_producer(BUSY_RECORDS, 100, BUSY_PAUSE_MS)];
}

fn slow_links(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let bytes_per_second = rng.between(BYTES_PER_SECOND_MIN, 2 * BYTES_PER_SECOND_MIN);
    hit_all_brokers(scenario, SlowLinks { bytes_per_second }.into());
    scenario.cluster.segment_bytes_max = 200_000;
    set(scenario, "replica.fetch.max.bytes", 100_000);
    scenario.producers = vec![steady_producer(15, 60_000, 1_000); 3];
}

fn hang_all_disks(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let ms = rng.between(SESSION_MS * 3 / 2, 4 * SESSION_MS);
    hit_all_brokers(scenario, StallDisk { ms }.into());
    scenario.storm_ms = HANG_FROM_MS + ms + SESSION_MS;
    scenario.topics[0].partitions = 3;
    scenario.producers = vec![steady_producer(BUSY_RECORDS, 100, BUSY_PAUSE_MS); 2];
    // With a controller, only one directory is judged. Without one, a second directory has more to get wrong.
    scenario.cluster.second_log_dir = rng.coin();
    if scenario.cluster.second_log_dir {
        let down_ms = ms + NOTICE_MS + rng.below(2_000);
        plan(scenario, HANG_FROM_MS, node(1), Kill { down_ms }.into());
    }
}

fn hit_all_brokers(scenario: &mut Scenario, fault: Fault) {
    hit_only(scenario, Target::Nodes(vec![2, 3, 4]), fault);
}

fn hit_only(scenario: &mut Scenario, on: Target, fault: Fault) {
    calm_down(scenario);
    let world = &mut scenario.world;
    (world.clocks, world.scheduling, world.buggify) = (false, false, false);
    set_roles(scenario, Role::Controller, Role::Broker);
    set_replicas(scenario, 3, 2);
    write_one_partition(scenario, HANG_FROM_MS + 3 * SESSION_MS, 0);
    set(scenario, "broker.session.timeout.ms", SESSION_MS);
    set(scenario, "replica.lag.time.max.ms", 3 * SESSION_MS);
    plan(scenario, HANG_FROM_MS, on, fault);
}
