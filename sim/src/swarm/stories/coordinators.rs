//! Stories about groups, transactions and share groups.

use protocol::ApiKey;
use world::seed::{ChaCha8Rng, Draw};

use super::Story;
use super::steps::{ambush, calm_down, is_plain, isolate, node, operate, plan, set, set_replicas};
use crate::faults::ambush::{Ambush, Cue, Victim};
use crate::faults::kinds::{
    CleanRestart, CutLink, Kill, KillClient, Partition, PowerLoss, StallDisk,
};
use crate::faults::{Direction, Fault, Target};
use crate::scenario::{Operation, Role, Scenario, Team};
use crate::swarm::builders;
use crate::swarm::clients::make_room;
use crate::swarm::pipeline::{self, Focus};
use crate::swarm::{queue, text};
use crate::workloads::pipeline::Pipeline;
use crate::workloads::queue::Queue;

pub(super) const STORIES: &[Story] = &[
    Story {
        name: "uncommitted-marker",
        about: "a leader restarts while a marker is not committed",
        nodes: 3,
        suits: has_two_brokers,
        tell: restart_at_a_marker,
    },
    Story {
        name: "wrong-brokers",
        about: "a quiet broker is cut off, and a client asks it after its successor",
        nodes: 3,
        suits: has_two_brokers,
        tell: ask_wrong_brokers,
    },
    Story {
        name: "late-joins",
        about: "static members miss rebalances, and stay in their group",
        nodes: 1,
        suits: is_plain,
        tell: delay_joins,
    },
    Story {
        name: "stalled-queue",
        about: "the disk of a busy queue stalls for longer than a lock",
        nodes: 1,
        suits: is_plain,
        tell: stall_a_queue,
    },
    Story {
        name: "missed-term",
        about: "the leader of a queue misses a whole term of another broker",
        nodes: 3,
        suits: has_two_brokers,
        tell: hide_a_term,
    },
    Story {
        name: "late-share-state",
        about: "requests to a share coordinator arrive after their repetitions",
        nodes: 3,
        suits: has_two_brokers,
        tell: delay_share_state,
    },
];

/// Node 1 is the controller, and the other two have a replica of everything.
fn has_two_brokers(scenario: &Scenario) -> bool {
    let cluster = &scenario.cluster;
    is_plain(scenario) && cluster.nodes[0].role == Role::Controller && cluster.replicas() == 2
}

/// The coordinator dies as it sends a marker, so the other broker cannot commit it. That one restarts,
/// and leads with an ISR below the minimum.
fn restart_at_a_marker(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let pipeline = add_transactions(rng, scenario);
    (pipeline.sentry, pipeline.straggler, pipeline.bookkeeper) = (true, false, false);
    (pipeline.partitions, pipeline.pause_ms_max) = (1, 100);
    pipeline.mischief_ppm = 50_000;
    scenario.storm_ms = 4_000;
    set_replicas(scenario, 2, 2);
    set(scenario, "transaction.state.log.num.partitions", 2);
    let (at_ms, cue) = (
        rng.between(300, 800),
        Cue::Request(ApiKey::WRITE_TXN_MARKERS.0),
    );
    let down_ms = rng.between(1_500, 2_500);
    let kill = ambush(cue, Victim::Actor, Kill { down_ms }.into());
    let restart = CleanRestart {
        down_ms: 10,
        patience_ms: rng.between(100, 500) as i64,
    }
    .into();
    let restart = Ambush {
        delay_ms: rng.between(20, 200),
        ..ambush(cue, Victim::Receiver, restart)
    };
    for it in [kill, restart] {
        plan(scenario, at_ms, Target::All, Fault::Ambush(it));
    }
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

/// A rebalance ends long before a session does. So it goes on with the old subscription of a static member.
fn delay_joins(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    make_room(scenario);
    calm_down(scenario);
    scenario.storm_ms = 30_000;
    scenario.topics[0].partitions = rng.between(16, 24) as i32;
    let (members, session_ms) = (rng.between(5, 6), rng.between(800, 1_500));
    scenario.teams = vec![Team {
        id: "team".to_owned(),
        topic: 0,
        members: members as u32,
        fixed: true,
        rack: None,
        cooperative: true,
        session_ms,
        rebalance_ms: rng.between(session_ms / 8, session_ms / 3),
        commit_ms: 1_000,
        poll_records_max: 10,
        // A member that returns gets its partitions back, and its subscription does not name them.
        leave_ppm: rng.between(80_000, 140_000) as u32,
        sleep_ppm: rng.between(35_000, 50_000) as u32,
    }];
    for _ in 0..50 {
        let fault = Partition {
            // The client that makes the topics comes first.
            client: 1 + rng.below(members) as usize,
            ms: rng.between(session_ms / 4, session_ms * 3 / 4),
            to_broker: rng.coin(),
            from_broker: true,
        }
        .into();
        plan(scenario, rng.below(scenario.storm_ms), Target::All, fault);
    }
}

/// Acknowledgements and reads wait for the disk, while other records can be delivered.
fn stall_a_queue(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let queue = add_queue(rng, scenario, 12_000);
    (queue.partitions, queue.greedy) = (queue.partitions.max(2), true);
    if queue.by_key {
        // A key goes on only when a worker finishes its task.
        (queue.mischief_ppm, queue.pause_ms_max) = (50_000, 100);
    } else {
        // Last deliveries and dead letters are under way, perhaps during a reset.
        (queue.mischief_ppm, queue.delivery_limit, queue.workers) = (600_000, 3, 4);
        queue.letters_wait |= queue.reset.is_some();
        // A fetch has records of one partition, and waits for the read of another.
        (queue.partitions, queue.transactions) = (rng.between(3, 5) as i32, false);
        (queue.lock_ms, queue.pause_ms_max) = (1_000, rng.between(100, 200));
    }
    let power_loss_ppm = if queue.by_key { 900_000 } else { 100_000 };
    if !queue.by_key {
        set(scenario, "ottla.log.cache.bytes", 0);
    }
    scenario.world.buggify = true;
    let mut at_ms = rng.between(200, 800);
    while at_ms < scenario.storm_ms {
        let (skip, ms) = (rng.below(6), rng.between(1_400, 2_400));
        plan(
            scenario,
            at_ms,
            Target::All,
            at(Cue::Append, skip, 0, StallDisk { ms }.into()),
        );
        if rng.chance(power_loss_ppm) {
            let fault = PowerLoss { down_ms: 10 }.into();
            plan(
                scenario,
                at_ms,
                Target::All,
                at(Cue::Append, skip, rng.below(ms), fault),
            );
        }
        at_ms += ms + rng.between(200, 800);
    }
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

/// A broker gives up on a request after five seconds, and sends it again on another connection.
fn delay_share_state(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    add_queue(rng, scenario, 10_000).pause_ms_max = 500;
    scenario.warm_up_ms = 0;
    // Some share coordinator is on another node than the group's coordinator.
    let key = "share.coordinator.state.topic.num.partitions".to_owned();
    scenario.cluster.configs.insert(key, text(2));
    for (api, skip) in [
        (ApiKey::INITIALIZE_SHARE_GROUP_STATE, 0),
        (ApiKey::WRITE_SHARE_GROUP_STATE, rng.below(40)),
    ] {
        let held = hold(Cue::Request(api.0), skip, rng.between(5_500, 8_000));
        plan(scenario, 0, Target::All, held);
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

fn hold(cue: Cue, skip: u64, hold_ms: u64) -> Fault {
    Fault::Ambush(Ambush {
        skip: skip as u32,
        ..builders::hold(cue, hold_ms)
    })
}

fn at(cue: Cue, skip: u64, delay_ms: u64, fault: Fault) -> Fault {
    Fault::Ambush(Ambush {
        skip: skip as u32,
        delay_ms,
        ..ambush(cue, Victim::Actor, fault)
    })
}
