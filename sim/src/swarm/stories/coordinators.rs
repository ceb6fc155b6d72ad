//! Stories about groups, transactions and share groups.

use protocol::ApiKey;
use world::seed::{ChaCha8Rng, Draw};

use super::Story;
use super::steps::{ambush, calm_down, is_plain, isolate, node, operate, plan, set, set_replicas};
use crate::faults::ambush::{Ambush, Cue, Victim};
use crate::faults::kinds::{
    CleanRestart, CutLink, DamagedFile, IoErrors, Kill, KillClient, Partition, PowerLoss,
    StallDisk, WallJump,
};
use crate::faults::{Direction, Fault, Target};
use crate::scenario::{Operation, Role, Scenario, Team};
use crate::swarm::clients::make_room;
use crate::swarm::pipeline::{self, Focus};
use crate::swarm::{queue, text};
use crate::workloads::pipeline::Pipeline;
use crate::workloads::queue::Queue;

const RETENTION: &str = "offsets.retention.minutes";

pub(super) const STORIES: &[Story] = &[
    Story {
        name: "late-verifications",
        about: "a coordinator's answers to leaders are late, while leaders change",
        nodes: 3,
        suits: has_two_brokers,
        tell: delay_verifications,
    },
    Story {
        name: "late-markers",
        about: "the answers to markers are late, while leaders and coordinators change",
        nodes: 3,
        suits: has_two_brokers,
        tell: delay_markers,
    },
    Story {
        name: "uncommitted-marker",
        about: "a leader restarts while a marker is not committed",
        nodes: 3,
        suits: has_two_brokers,
        tell: restart_at_a_marker,
    },
    Story {
        name: "purged-transactions",
        about: "records of open transactions are deleted, beside the usual faults",
        nodes: 3,
        suits: |it| it.pipeline.is_some() && it.producers.is_empty(),
        tell: purge_transactions,
    },
    Story {
        name: "purged-markers",
        about: "markers are deleted, and the snapshots that know of them are damaged",
        nodes: 1,
        suits: |it| it.pipeline.is_some() && it.producers.is_empty(),
        tell: purge_markers,
    },
    Story {
        name: "wrong-brokers",
        about: "a quiet broker is cut off, and a client asks it after its successor",
        nodes: 3,
        suits: has_two_brokers,
        tell: ask_wrong_brokers,
    },
    Story {
        name: "hard-loads",
        about: "coordinators load long logs again and again, and reads fail",
        nodes: 1,
        suits: |it| is_plain(it) && it.cluster.number(RETENTION).is_some(),
        tell: disturb_loads,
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
        name: "stale-share-leader",
        about: "the leaders of a queue change, and a broker hears of it late",
        nodes: 3,
        suits: has_two_brokers,
        tell: hide_elections,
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

/// With version 1, only the leader can notice that an abort has overtaken a verification.
fn delay_verifications(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let pipeline = add_transactions(rng, scenario);
    (pipeline.version_1, pipeline.bookkeeper) = (true, false);
    (pipeline.writers, pipeline.pause_ms_max) = (0, 20);
    let hold_ms_max = rng.between(200, 500);
    if rng.chance(700_000) {
        operate(scenario, &[Operation::RotateLeaders], hold_ms_max);
    }
    for _ in 0..40 {
        let cue = Cue::Response(ApiKey::ADD_PARTITIONS_TO_TXN.0);
        let held = hold(cue, rng.below(4), rng.between(hold_ms_max / 4, hold_ms_max));
        plan(scenario, rng.below(scenario.storm_ms), Target::All, held);
    }
}

/// The report about the markers of one transaction arrives during a later one.
fn delay_markers(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    add_transactions(rng, scenario);
    let operations = [
        Operation::RotateLeaders,
        Operation::RotateCoordinators,
        Operation::RotateCoordinators,
    ];
    operate(scenario, &operations, rng.between(150, 500));
    for _ in 0..6 {
        let cue = Cue::Response(ApiKey::WRITE_TXN_MARKERS.0);
        let held = hold(cue, 0, rng.between(700, 2_500));
        plan(scenario, rng.below(scenario.storm_ms), Target::All, held);
    }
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

/// Small segments make a load take several reads. The commits in the first ones are older than the retention.
fn disturb_loads(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    scenario.storm_ms = 6_000;
    scenario.tables.clear();
    scenario.hostiles.clear();
    scenario.cluster.segment_bytes_max = rng.between(2_500, 4_000) as u32;
    for producer in &mut scenario.producers {
        (producer.records, producer.value_bytes_max) = (20, 100);
    }
    let minutes = scenario.cluster.number(RETENTION).expect("it suits") as u64;
    let by_ms = (minutes * rng.between(50_000, 90_000)) as i64;
    let mut at_ms = rng.between(1_000, 2_000);
    plan(scenario, at_ms, Target::All, WallJump { by_ms }.into());
    at_ms += rng.between(500, 1_500);
    while at_ms < scenario.storm_ms {
        let down_ms = rng.magnitude(1, 300);
        plan(scenario, at_ms, Target::All, Kill { down_ms }.into());
        if rng.coin() {
            let (reads, writes) = (1 + rng.below(3) as u32, 0);
            let fault = IoErrors { reads, writes }.into();
            plan(
                scenario,
                at_ms,
                Target::All,
                at(Cue::Election, rng.below(4), rng.below(3), fault),
            );
        }
        at_ms += rng.between(700, 1_500);
    }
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

/// A replaced leader takes acknowledgements, while its successor waits for the state that it has read.
fn hide_elections(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let queue = add_simple_queue(rng, scenario, 9_000);
    (queue.partitions, queue.workers, queue.mischief_ppm) = (4, 8, 30_000);
    (queue.lock_ms, queue.work_ms_max) = (rng.between(3_000, 4_000), 2_000);
    set(scenario, "share.coordinator.state.topic.num.partitions", 2);
    let pause_ms_max = rng.between(2_500, 3_500);
    operate(scenario, &[Operation::RotateLeaders], pause_ms_max);
    for round in 0..3 {
        let at_ms = 2_800 * round + rng.between(700, 1_000);
        let broker = node(2 + rng.below(2) as i32);
        plan(scenario, at_ms, broker, miss_metadata(2_500));
        for skip in 0..4 {
            let cue = Cue::Response(ApiKey::READ_SHARE_GROUP_STATE.0);
            let held = hold(cue, skip, rng.between(700, 1_500));
            plan(scenario, at_ms, Target::All, held);
        }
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
        cue,
        skip: skip as u32,
        hold_ms,
        delay_ms: 0,
        victim: Victim::Actor,
        fault: None,
    })
}

fn at(cue: Cue, skip: u64, delay_ms: u64, fault: Fault) -> Fault {
    Fault::Ambush(Ambush {
        cue,
        skip: skip as u32,
        hold_ms: 0,
        delay_ms,
        victim: Victim::Actor,
        fault: Some(Box::new(fault)),
    })
}

fn purge_transactions(_: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let pipeline = scenario.pipeline.as_mut().expect("it suits the story");
    (pipeline.purger, pipeline.bookkeeper, pipeline.puppeteer) = (true, false, false);
    (pipeline.group, pipeline.table_retention_ms) = (None, None);
}

fn purge_markers(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    purge_transactions(rng, scenario);
    calm_down(scenario);
    (scenario.storm_ms, scenario.cluster.segment_bytes_max) = (6_000, 200_000);
    (scenario.world.damage, scenario.world.quick_disk) = (true, true);
    for at_ms in (700..5_000).step_by(700) {
        let fault = DamagedFile {
            ending: text(".snapshot"),
            unreadable: false,
            down_ms: rng.magnitude(1, 30),
        };
        let moment = Ambush {
            delay_ms: rng.below(20),
            ..ambush(Cue::LogStart, Victim::Actor, fault.into())
        };
        plan(scenario, at_ms, Target::All, Fault::Ambush(moment));
    }
}
