//! Stories about transactions and share groups.

use world::seed::{ChaCha8Rng, Draw};

use super::steps::{calm_down, is_plain, isolate, node, operate, plan, set, set_replicas};
use super::{Plot, Story};
use crate::faults::kinds::{CutLink, KillClient, Partition};
use crate::faults::{Direction, Fault, Target};
use crate::scenario::{Operation, Role, Scenario};
use crate::swarm::clients::make_room;
use crate::swarm::pipeline::{self, Focus};
use crate::swarm::queue;
use crate::workloads::pipeline::Pipeline;
use crate::workloads::queue::Queue;

pub(super) const STORIES: &[Story] = &[
    Story {
        name: "wrong-brokers",
        about: "a quiet broker is cut off, and a client asks it after its successor",
        nodes: 3,
        plot: Plot::Told {
            suits: has_two_brokers,
            tell: ask_wrong_brokers,
        },
    },
    Story {
        name: "missed-term",
        about: "the leader of a queue misses a whole term of another broker",
        nodes: 3,
        plot: Plot::Told {
            suits: has_two_brokers,
            tell: hide_a_term,
        },
    },
];

/// Node 1 is the controller, and the other two have a replica of everything.
fn has_two_brokers(scenario: &Scenario) -> bool {
    let cluster = &scenario.cluster;
    is_plain(scenario) && cluster.nodes[0].role == Role::Controller && cluster.replicas() == 2
}

/// Only the end of its session replaces the broker. So it must have noticed by then that it is cut off.
fn ask_wrong_brokers(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let pipeline = add_transactions(rng, scenario);
    (pipeline.wanderer, pipeline.straggler, pipeline.bookkeeper) = (true, false, false);
    (pipeline.writers, pipeline.version_1) = (0, rng.coin());
    (pipeline.pause_ms_max, pipeline.timeout_ms) = (4_000, 4_000);
    (scenario.storm_ms, scenario.world.scheduling) = (15_000, false);
    set_replicas(scenario, 2, 1);
    set(scenario, "broker.session.timeout.ms", 1_500);
    set(scenario, "broker.heartbeat.interval.ms", 300);
    set(scenario, "replica.fetch.wait.max.ms", 200);
    let (at_ms, broker) = (rng.between(1_000, 4_000), node(2 + rng.below(2) as i32));
    plan(scenario, at_ms, broker, isolate(scenario.storm_ms));
}

/// Some workers hold records of the old leader, which has nothing to write. Others cannot reach it, and
/// finish these records at the new leader. Then the old one leads again.
fn hide_a_term(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let (at_ms, ms) = (rng.between(600, 1_000), rng.between(3_000, 4_000));
    let queue = add_simple_queue(rng, scenario, at_ms + ms + 300);
    (queue.partitions, queue.workers, queue.mischief_ppm) = (1, 6, 400_000);
    (queue.lock_ms, queue.pause_ms_max) = (rng.between(5_000, 6_000), 100);
    let pause_ms_max = rng.between(1_500, 2_500);
    operate(scenario, &[Operation::RotateLeaders], pause_ms_max);
    let broker = node(2 + rng.below(2) as i32);
    plan(scenario, at_ms, broker.clone(), miss_metadata(ms));
    // The workers follow two other clients.
    for client in [2, 3] {
        let down_ms = 20;
        let kill = KillClient { client, down_ms }.into();
        plan(scenario, at_ms + 290, Target::All, kill);
        let cut = Partition {
            client,
            ms,
            to_broker: true,
            from_broker: true,
        }
        .into();
        plan(scenario, at_ms + 300, broker.clone(), cut);
    }
}

/// The straggler and the bookkeeper, beside one writer.
fn add_transactions<'a>(rng: &mut ChaCha8Rng, scenario: &'a mut Scenario) -> &'a mut Pipeline {
    calm_down(scenario);
    scenario.storm_ms = 6_000;
    make_room(scenario);
    pipeline::add(rng, scenario, Focus::Protocols);
    calm_down(scenario);
    let pipeline = scenario.pipeline.as_mut().expect("it was added");
    (pipeline.writers, pipeline.table_retention_ms) = (1, None);
    (pipeline.puppeteer, pipeline.sentry) = (false, false);
    (pipeline.straggler, pipeline.bookkeeper) = (true, true);
    pipeline
}

/// A queue that gets tasks faster than its workers finish them.
fn add_queue<'a>(rng: &mut ChaCha8Rng, scenario: &'a mut Scenario, storm_ms: u64) -> &'a mut Queue {
    calm_down(scenario);
    make_room(scenario);
    queue::add(rng, scenario);
    calm_down(scenario);
    (scenario.storm_ms, scenario.world.scheduling) = (storm_ms, false);
    let queue = scenario.queue.as_mut().expect("it was added");
    (queue.pause_ms_max, queue.work_ms_max) = (rng.between(100, 400), 0);
    queue
}

/// Its tasks can be delivered at once. A broker that misses metadata is not fenced, stays in the ISR,
/// and catches up in one fetch.
fn add_simple_queue<'a>(
    rng: &mut ChaCha8Rng,
    scenario: &'a mut Scenario,
    storm_ms: u64,
) -> &'a mut Queue {
    set(scenario, "broker.session.timeout.ms", 6_000);
    set(scenario, "replica.lag.time.max.ms", 6_000);
    set(scenario, "controller.quorum.fetch.max.bytes", 1 << 20);
    let queue = add_queue(rng, scenario, storm_ms);
    *queue = Queue {
        greedy: true,
        delivery_limit: 4,
        backoff_ms: 0,
        delay_ms: 0,
        latest: false,
        by_key: false,
        transactions: false,
        compacts: false,
        deletes: false,
        releases: false,
        grows: false,
        reset: None,
        ..*queue
    };
    queue
}

/// The broker receives nothing from the controller.
fn miss_metadata(ms: u64) -> Fault {
    CutLink {
        ms,
        direction: Direction::In,
        peer: 0,
    }
    .into()
}
