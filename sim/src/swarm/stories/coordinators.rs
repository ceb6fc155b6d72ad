//! Stories about groups, transactions and share groups.

use protocol::ApiKey;
use world::seed::{ChaCha8Rng, Draw};

use super::Story;
use super::steps::{calm_down, is_plain, operate, plan};
use crate::faults::ambush::{Ambush, Cue, Victim};
use crate::faults::{Direction, Fault, Planned, Target};
use crate::scenario::{Operation, Role, Scenario, Team};
use crate::swarm::pipeline::{self, Focus, make_room};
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
        let ambush = hold(cue, rng.below(4), rng.between(hold_ms_max / 4, hold_ms_max));
        plan(scenario, rng.below(scenario.storm_ms), Target::All, ambush);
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
        let ambush = hold(cue, 0, rng.between(700, 2_500));
        plan(scenario, rng.below(scenario.storm_ms), Target::All, ambush);
    }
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
    plan(scenario, at_ms, Target::All, Fault::WallJump { by_ms });
    at_ms += rng.between(500, 1_500);
    while at_ms < scenario.storm_ms {
        let down_ms = rng.magnitude(1, 300);
        plan(scenario, at_ms, Target::All, Fault::Kill { down_ms });
        if rng.coin() {
            let (reads, writes) = (1 + rng.below(3) as u32, 0);
            let fault = Fault::IoErrors { reads, writes };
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
    scenario.topics[0].partitions = rng.between(3, 8) as i32;
    let (members, session_ms) = (rng.between(3, 5), rng.between(800, 1_500));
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
        leave_ppm: rng.magnitude(1, 30_000) as u32,
        sleep_ppm: rng.magnitude(10_000, 50_000) as u32,
    }];
    for _ in 0..90 {
        let fault = Fault::Partition {
            // The client that makes the topics comes first.
            client: 1 + rng.below(members) as usize,
            ms: rng.between(session_ms / 4, session_ms * 3 / 4),
            to_broker: rng.coin(),
            from_broker: true,
        };
        plan(scenario, rng.below(scenario.storm_ms), Target::All, fault);
    }
}

/// Acknowledgements and reads wait for the disk, while other records can be delivered.
fn stall_a_queue(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let queue = add_queue(rng, scenario, 9_000);
    (queue.partitions, queue.greedy) = (queue.partitions.max(2), true);
    if queue.by_key {
        // A key goes on only when a worker finishes its task.
        (queue.mischief_ppm, queue.pause_ms_max) = (50_000, 100);
    } else {
        // Last deliveries and dead letters are under way, perhaps during a reset.
        (queue.mischief_ppm, queue.delivery_limit, queue.workers) = (600_000, 3, 4);
        queue.letters_wait |= queue.reset.is_some();
    }
    let power_loss_ppm = if queue.by_key { 900_000 } else { 200_000 };
    scenario.world.buggify = true;
    let mut at_ms = rng.between(200, 800);
    while at_ms < scenario.storm_ms {
        let (skip, ms) = (rng.below(6), rng.between(1_200, 2_200));
        plan(
            scenario,
            at_ms,
            Target::All,
            at(Cue::Append, skip, 0, Fault::StallDisk { ms }),
        );
        if rng.chance(power_loss_ppm) {
            let fault = Fault::PowerLoss { down_ms: 10 };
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

/// A broker is cut off from the controller, but not for so long that it is fenced. It goes on as a
/// leader, or misses a whole term of the other one.
fn hide_elections(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let queue = add_queue(rng, scenario, 8_000);
    let workers = queue.workers as usize;
    (queue.reset, queue.deletes) = (None, false);
    for key in ["broker.session.timeout.ms", "replica.lag.time.max.ms"] {
        scenario.cluster.configs.insert(key.to_owned(), text(6_000));
    }
    operate(
        scenario,
        &[Operation::RotateLeaders],
        rng.between(600, 1_500),
    );
    let mut at_ms = rng.between(300, 1_000);
    while at_ms < scenario.storm_ms {
        let (ms, direction, peer) = (rng.between(800, 2_000), Direction::In, 0);
        scenario.faults.push(Planned {
            at_ms,
            on: Target::Nodes(vec![2 + rng.below(2) as i32]),
            fault: Fault::CutLink {
                ms,
                direction,
                peer,
            },
        });
        // Tasks pile up, and a new worker can get other metadata. The workers follow two other clients.
        for client in (2..2 + workers).filter(|_| rng.coin()) {
            let down_ms = ms / 3;
            plan(
                scenario,
                at_ms,
                Target::All,
                Fault::KillClient { client, down_ms },
            );
        }
        for _ in 0..2 {
            let cue = Cue::Response(ApiKey::READ_SHARE_GROUP_STATE.0);
            plan(
                scenario,
                at_ms,
                Target::All,
                hold(cue, rng.below(2), rng.between(200, 800)),
            );
        }
        at_ms += ms + rng.between(300, 800);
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
        let ambush = hold(Cue::Request(api.0), skip, rng.between(5_500, 8_000));
        plan(scenario, 0, Target::All, ambush);
    }
}

/// The straggler and the bookkeeper, beside one writer.
fn add_transactions<'a>(rng: &mut ChaCha8Rng, scenario: &'a mut Scenario) -> &'a mut Pipeline {
    calm_down(scenario);
    scenario.storm_ms = 6_000;
    pipeline::add(rng, scenario, Focus::Protocols);
    calm_down(scenario);
    let pipeline = scenario.pipeline.as_mut().expect("it was added");
    (pipeline.writers, pipeline.table_retention_ms) = (1, None);
    (pipeline.puppeteer, pipeline.sentry) = (false, false);
    pipeline
}

/// A queue that gets tasks faster than its workers finish them.
fn add_queue<'a>(rng: &mut ChaCha8Rng, scenario: &'a mut Scenario, storm_ms: u64) -> &'a mut Queue {
    calm_down(scenario);
    queue::add(rng, scenario);
    calm_down(scenario);
    (scenario.storm_ms, scenario.world.scheduling) = (storm_ms, false);
    let queue = scenario.queue.as_mut().expect("it was added");
    queue.pause_ms_max = rng.between(100, 400);
    queue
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
