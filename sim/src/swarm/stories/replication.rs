//! Stories about leaders, followers and the controller.

use std::ops::Range;

use protocol::ApiKey;
use world::seed::{ChaCha8Rng, Draw};

use super::Story;
use super::steps::{
    ambush, calm_down, has_spare_brokers, is_plain, isolate, node, operate, plan, set,
    set_replicas, set_roles, stop, write_one_partition,
};
use crate::cluster::{BROKEN_MS, HANG_FROM_MS, HANG_MS};
use crate::faults::ambush::{Ambush, Cue, Victim};
use crate::faults::kinds::{
    AfterSync, CutLink, DamagedEnd, DamagedFile, DiskFull, FailSync, Kill, KillClient, LoseLog,
    Partition, Pause, PauseClient, ReplaceDisk, SlowDisk, StallDisk,
};
use crate::faults::{Fault, Planned, Target};
use crate::scenario::{Operation, Role, Scenario, Sending};
use crate::swarm::faults::direction;
use crate::swarm::text;

/// The numbers of two clients after [`write_one_partition`].
const PRODUCER: usize = 0;
const OPERATOR: usize = 2;
const SESSION: &str = "broker.session.timeout.ms";

pub(super) const STORIES: &[Story] = &[
    Story {
        name: "take-turns",
        about: "brokers run in turns, with unclean elections",
        nodes: 4,
        suits: has_spare_brokers,
        tell: take_turns,
    },
    Story {
        name: "one-full-disk",
        about: "a leader's disk stays full",
        nodes: 3,
        suits: |it| is_plain(it) && it.cluster.replicas() > it.cluster.min_isr(),
        tell: fill_one_disk,
    },
    Story {
        name: "one-hung-disk",
        about: "a leader's disk hangs",
        nodes: 3,
        suits: |it| {
            is_plain(it)
                && it.cluster.replicas() > it.cluster.min_isr()
                && it.cluster.founders().len() >= 3
        },
        tell: hang_one_disk,
    },
    Story {
        name: "broken-links",
        about: "a broker stays cut off from some of the other nodes",
        nodes: 4,
        suits: has_spare_brokers,
        tell: break_links,
    },
    Story {
        name: "come-back",
        about: "a broker returns with less than it had, while old requests are under way",
        nodes: 3,
        suits: is_plain,
        tell: come_back,
    },
    Story {
        name: "damaged-replica",
        about: "a replica with short epochs is damaged, and may have to lead",
        nodes: 3,
        suits: is_plain,
        tell: damage_a_replica,
    },
    Story {
        name: "damaged-retry",
        about: "damage hides batches from a leader, and their producers send them again",
        nodes: 3,
        suits: is_plain,
        tell: retry_damaged_batches,
    },
    Story {
        name: "busy-operator",
        about: "replicas move, while records are deleted or changes of the ISR are late",
        nodes: 3,
        suits: is_plain,
        tell: move_replicas,
    },
    Story {
        name: "deposed-leader",
        about: "a leader is cut off at an append, and later leads again",
        nodes: 3,
        suits: is_plain,
        tell: depose_a_leader,
    },
    Story {
        name: "stale-leader",
        about: "a replaced leader still answers the members of a group",
        nodes: 3,
        suits: |it| {
            !it.world.damage
                && it.tenants.is_none()
                && it.queue.is_none()
                && (it.pipeline.as_ref().and_then(|it| it.group.as_ref()))
                    .is_some_and(|it| it.copies)
        },
        tell: keep_a_stale_leader,
    },
    Story {
        name: "hard-elections",
        about: "voters fail during the founding, or while one truncates its log",
        nodes: 3,
        suits: is_plain,
        tell: disturb_elections,
    },
    Story {
        name: "shrinking-quorum",
        about: "the voters are removed while one is away, and the others restart",
        nodes: 3,
        suits: is_plain,
        tell: shrink_the_quorum,
    },
    Story {
        name: "late-snapshot",
        about: "the controller changes while its snapshot is on the way to a voter",
        nodes: 3,
        suits: is_plain,
        tell: delay_a_snapshot,
    },
    Story {
        name: "damaged-metadata",
        about: "a single node's metadata log has short epochs, and loses sectors",
        nodes: 1,
        suits: is_plain,
        tell: damage_metadata,
    },
];

/// The topics allow unclean elections, and most of the time only one broker runs. So offsets are lost
/// and used again, while records are deleted.
fn take_turns(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    // The voter must stay, and a broker that always runs would prevent every unclean election.
    set_roles(scenario, Role::Controller, Role::Broker);
    set_replicas(scenario, 3, 1);
    for topic in &mut scenario.topics {
        let key = "unclean.leader.election.enable".to_owned();
        topic.configs.insert(key, text(true));
    }
    if rng.coin() {
        return delete_alone(rng, scenario);
    }
    operate(
        scenario,
        &[Operation::DeleteRecords],
        rng.magnitude(200, 3_000),
    );
    scenario.storm_ms = rng.between(5_000, 9_000);
    for producer in &mut scenario.producers {
        producer.pause_ms_max = 2 * scenario.storm_ms / u64::from(producer.records);
    }
    for id in scenario.cluster.brokers() {
        let mut at_ms = rng.below(1_500);
        while at_ms < scenario.storm_ms {
            let down_ms = rng.between(500, 3_000);
            scenario.faults.push(Planned {
                at_ms,
                on: node(id.0),
                fault: Kill { down_ms }.into(),
            });
            at_ms += down_ms + rng.between(300, 2_000);
        }
    }
}

/// One broker takes and deletes records by itself. Then the others use these offsets again, and delete nothing.
fn delete_alone(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_one_partition(scenario, 7_000, 200);
    operate(
        scenario,
        &[Operation::DeleteRecords],
        rng.magnitude(20, 200),
    );
    let (turn_ms, ms) = (rng.between(1_000, 2_000), rng.magnitude(100, 700));
    plan(
        scenario,
        0,
        Target::Nodes(vec![3, 4]),
        Kill { down_ms: turn_ms }.into(),
    );
    plan(
        scenario,
        turn_ms - ms,
        Target::All,
        PauseClient {
            client: PRODUCER,
            ms,
        }
        .into(),
    );
    let (client, down_ms) = (OPERATOR, scenario.storm_ms);
    plan(
        scenario,
        turn_ms,
        Target::All,
        KillClient { client, down_ms }.into(),
    );
    let down_ms = rng.between(2_000, 5_000);
    plan(scenario, turn_ms, node(2), Kill { down_ms }.into());
}

/// One disk is full for the whole time, and the other replicas must take the records.
fn fill_one_disk(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    scenario.storm_ms = 12_000;
    for topic in &mut scenario.topics {
        topic.configs.remove("preallocate");
    }
    scenario.faults.push(Planned {
        at_ms: rng.below(500),
        on: Target::Leader(rng.index(16)),
        fault: DiskFull {
            ms: scenario.storm_ms,
            bytes_left: rng.magnitude(1, 10_000) - 1,
        }
        .into(),
    });
}

/// The same for a disk that never answers.
fn hang_one_disk(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    scenario.storm_ms = HANG_MS;
    // These are in the order of their defaults. Otherwise the hung node would first take the others out of the ISRs.
    set(scenario, "controller.quorum.request.timeout.ms", 700);
    set(scenario, SESSION, rng.between(2_000, 3_000));
    set(scenario, "replica.lag.time.max.ms", 10_000);
    let leader = Target::Leader(rng.index(16));
    plan(
        scenario,
        HANG_FROM_MS + rng.below(500),
        leader,
        StallDisk { ms: HANG_MS }.into(),
    );
}

/// The other two brokers reach each other and the controller, so all partitions must take records.
fn break_links(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    set_roles(scenario, Role::Controller, Role::Broker);
    set_replicas(scenario, 3, 2);
    scenario.storm_ms = BROKEN_MS;
    // As with the defaults, a follower may lag for more than three sessions.
    set(scenario, SESSION, rng.between(2_000, 3_000));
    set(scenario, "replica.lag.time.max.ms", 10_000);
    let (broker, at_ms) = (2 + rng.below(3) as i32, HANG_FROM_MS + rng.below(500));
    // Peer 0 is the controller.
    let choices: [&[usize]; 6] = [&[1, 2], &[1, 2], &[1], &[0], &[0, 2], &[0, 1, 2]];
    for &peer in choices[rng.index(choices.len())] {
        let cut = CutLink {
            ms: BROKEN_MS,
            direction: direction(rng),
            peer,
        };
        plan(scenario, at_ms, node(broker), cut.into());
    }
    // Another broker returns just then, and is still outside its ISRs.
    if rng.below(3) == 0 {
        let other = 2 + (broker - 1 + rng.below(2) as i32) % 3;
        plan(scenario, 0, node(other), Kill { down_ms: at_ms }.into());
    }
}

/// The fragile broker fails in rounds. The other one keeps its disk, so nothing may be lost.
fn come_back(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let other = pair_of_brokers(rng, scenario, 2);
    let session_ms = setting(scenario, SESSION);
    let round_ms = 2 * session_ms + 1_000;
    write_one_partition(scenario, 2 * round_ms, 200);
    let first = rng.below(3);
    for round in 0..2 {
        let (at_ms, down_ms) = (500 + round * round_ms, rng.magnitude(1, 200));
        match (first + round) % 3 {
            // It restarts while the leader asks to take it into the ISR.
            0 => {
                plan(
                    scenario,
                    at_ms,
                    Target::Fragile,
                    Kill {
                        down_ms: rng.between(200, 1_000),
                    }
                    .into(),
                );
                let cue = Cue::Request(ApiKey::ALTER_PARTITION.0);
                let late = Ambush {
                    hold_ms: rng.between(300, 2_000),
                    ..ambush(cue, Victim::Laggards, Kill { down_ms }.into())
                };
                plan(scenario, at_ms, Target::All, Fault::Ambush(late));
            }
            // Its last heartbeat arrives when it has a new disk.
            1 => {
                let cue = Cue::Request(ApiKey::BROKER_HEARTBEAT.0);
                let late = Ambush {
                    hold_ms: rng.between(session_ms / 2, session_ms),
                    ..ambush(cue, Victim::Actor, ReplaceDisk { down_ms }.into())
                };
                plan(scenario, at_ms, Target::Fragile, Fault::Ambush(late));
            }
            // It resigns, and returns without its log while the leader is away.
            _ => {
                let fault = FailSync {
                    after: AfterSync::Dirty,
                }
                .into();
                plan(scenario, at_ms, Target::Fragile, fault);
                let at_ms = at_ms + rng.between(300, 1_000);
                plan(
                    scenario,
                    at_ms,
                    other.clone(),
                    stop(rng.between(500, 2_000)),
                );
                let fault = LoseLog { down_ms, log: 0 }.into();
                plan(scenario, at_ms + rng.below(400), Target::Fragile, fault);
            }
        }
    }
}

/// Most epochs have one batch, so damage can hide a whole epoch. Often the other replica is away then.
fn damage_a_replica(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let other = pair_of_brokers(rng, scenario, 2);
    allow_damage(scenario);
    write_one_partition(scenario, 4_000, rng.magnitude(200, 800));
    operate(scenario, &[Operation::PingPong], rng.magnitude(100, 500));
    let at_ms = rng.between(1_000, 2_000);
    if rng.chance(650_000) {
        plan(scenario, at_ms, other, stop(rng.between(700, 1_500)));
    }
    let fault = DamagedEnd {
        power: rng.coin(),
        down_ms: rng.magnitude(1, 300),
        log: 0,
        back: rng.magnitude(1, 300),
        unreadable: false,
    }
    .into();
    plan(scenario, at_ms + rng.below(300), Target::Fragile, fault);
}

/// The answers to the last batches are lost. The leader is damaged while the other replica is away, and
/// cannot resign at once when that one returns.
fn retry_damaged_batches(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let other = pair_of_brokers(rng, scenario, 2);
    allow_damage(scenario);
    write_one_partition(scenario, 4_000, rng.magnitude(50, 300));
    insist(scenario, 2);
    let at_ms = rng.between(100, 600);
    for client in 0..scenario.producers.len() {
        let fault = Partition {
            client,
            ms: 800,
            to_broker: false,
            from_broker: true,
        }
        .into();
        plan(scenario, at_ms, Target::All, fault);
    }
    plan(scenario, at_ms + 300, other, stop(rng.between(700, 1_500)));
    let fault = DamagedEnd {
        power: true,
        down_ms: rng.magnitude(1, 300),
        log: 0,
        back: rng.magnitude(1, 50),
        unreadable: false,
    }
    .into();
    plan(
        scenario,
        at_ms + rng.between(400, 600),
        Target::Fragile,
        fault,
    );
    // The other replica joins the ISR before the leader's periodic check. The resignation comes after that.
    set(scenario, "replica.fetch.wait.max.ms", rng.between(20, 100));
    hold_isr_changes(rng, scenario, at_ms + 600, 1..2);
}

/// Either the batches of slow producers are deleted before a new replica leads. Or the operator is faster than
/// the changes of the ISR.
fn move_replicas(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    use Operation::{ChangeSettings, DeleteRecords, Reassign};
    pair_of_brokers(rng, scenario, 1);
    write_one_partition(scenario, 5_000, rng.between(1_000, 3_000));
    let pause_ms_max = rng.magnitude(100, 400);
    if rng.coin() {
        insist(scenario, 8);
        return operate(scenario, &[Reassign, DeleteRecords], pause_ms_max);
    }
    operate(scenario, &[Reassign, ChangeSettings], pause_ms_max);
    hold_isr_changes(rng, scenario, 0, 0..10);
}

/// The leader's last batches reach no follower. Either their producer is cut off until the leader is back,
/// or it sends them to the next leader, which soon deletes them.
fn depose_a_leader(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    pair_of_brokers(rng, scenario, 1);
    set(scenario, "leader.imbalance.check.interval.seconds", 1);
    let ms = setting(scenario, SESSION) + rng.between(200, 800);
    let mut faults = vec![(Victim::Actor, 0, isolate(ms))];
    let (at_ms, skip) = if rng.coin() {
        write_one_partition(scenario, ms + 4_000, 200);
        let producer = &mut scenario.producers[PRODUCER];
        (producer.sending, producer.linger_ms) = (Sending::Fleeting, rng.between(1, 20));
        let fault = Partition {
            client: PRODUCER,
            ms: ms + rng.between(1_000, 2_500),
            to_broker: true,
            from_broker: rng.coin(),
        }
        .into();
        faults.push((Victim::All, 0, fault));
        (rng.below(1_000), 0)
    } else {
        write_one_partition(scenario, ms + 4_000, 500);
        let (producer, records) = (&mut scenario.producers[PRODUCER], 1 + rng.below(4) as u32);
        (producer.sending, producer.records) = (Sending::Idempotent, records);
        scenario.warm_up_ms = 0;
        // The batches stay in the files, where the checks compare them.
        scenario.topics[0].configs.remove("segment.ms");
        operate(
            scenario,
            &[Operation::DeleteRecords],
            rng.magnitude(20, 200),
        );
        let down_ms = ms + rng.between(500, 2_000);
        faults.push((Victim::Actor, rng.between(20, 100), Kill { down_ms }.into()));
        // It is the last record, and two replicas append each one before it.
        (0, 2 * (records - 1))
    };
    for (victim, delay_ms, fault) in faults {
        let ambush = Ambush {
            skip,
            delay_ms,
            ..ambush(Cue::Append, victim, fault)
        };
        plan(scenario, at_ms, Target::All, Fault::Ambush(ambush));
    }
}

/// A broker is cut off from the other nodes for long. Clients still get its old metadata and its old logs.
fn keep_a_stale_leader(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    set_roles(scenario, Role::Combined, Role::Combined);
    set_replicas(scenario, 3, 1 + rng.below(2));
    set(scenario, SESSION, 1_000);
    set(scenario, "broker.heartbeat.interval.ms", 250);
    scenario.storm_ms = 9_000;
    if let Some(pipeline) = &mut scenario.pipeline {
        (pipeline.partitions, pipeline.straggler) = (3, false);
        if let Some(members) = &mut pipeline.group {
            members.churn_ppm = rng.magnitude(20_000, 400_000) as u32;
        }
    }
    // At each change of a leader, clients ask another broker for metadata.
    let pause_ms_max = rng.between(500, 1_500);
    operate(scenario, &[Operation::RotateLeaders], pause_ms_max);
    let on = Target::Nodes(vec![1 + rng.below(3) as i32]);
    plan(
        scenario,
        rng.between(500, 1_500),
        on,
        isolate(scenario.storm_ms),
    );
}

/// Either the first founder is damaged before the founding is committed, or a deposed controller must vote
/// while it truncates its log.
fn disturb_elections(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    set_roles(scenario, Role::Combined, Role::Combined);
    set_replicas(scenario, 3, 2);
    if rng.chance(300_000) {
        allow_damage(scenario);
        write_one_partition(scenario, 2_000, 500);
        (scenario.warm_up_ms, scenario.cluster.fragile) = (0, 0);
        let fault = DamagedFile {
            ending: text(".log"),
            unreadable: rng.coin(),
            down_ms: rng.magnitude(1, 500),
        }
        .into();
        let ambush = if rng.chance(300_000) {
            Ambush {
                hold_ms: rng.below(3_000),
                ..ambush(Cue::VotersChange, Victim::Actor, fault)
            }
        } else {
            // No other founder gets the first records.
            let alone = ambush(Cue::MetadataAppend, Victim::Actor, isolate(300));
            plan(scenario, 0, Target::Fragile, Fault::Ambush(alone));
            Ambush {
                delay_ms: rng.between(50, 250),
                ..ambush(Cue::MetadataAppend, Victim::Actor, fault)
            }
        };
        return plan(scenario, 0, Target::Fragile, Fault::Ambush(ambush));
    }
    let ms = 4 * setting(scenario, "controller.quorum.election.timeout.ms");
    let round_ms = ms + 2_000;
    write_one_partition(scenario, 2 * round_ms, 2_000);
    operate(scenario, &[Operation::ChangeSettings], 600);
    for at_ms in [0, round_ms] {
        let slow = SlowDisk {
            factor: rng.magnitude(10, 100),
            ms: 1_000,
        }
        .into();
        let kill = Kill {
            down_ms: rng.magnitude(1, 500),
        }
        .into();
        for ambush in [
            ambush(Cue::MetadataAppend, Victim::Actor, isolate(ms)),
            ambush(Cue::Truncation, Victim::Actor, slow),
            Ambush {
                delay_ms: rng.magnitude(1, 100),
                ..ambush(Cue::Truncation, Victim::Controller, kill)
            },
        ] {
            plan(scenario, at_ms, Target::Controller, Fault::Ambush(ambush));
        }
    }
}

/// A voter misses a change of the leader, and the removal of all voters but the first.
fn shrink_the_quorum(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    set_roles(scenario, Role::Combined, Role::Combined);
    set_replicas(scenario, 3, 1 + rng.below(2));
    write_one_partition(scenario, 7_000, 1_000);
    operate(scenario, &[Operation::ShrinkQuorum], 300);
    plan(scenario, 0, Target::Controller, stop(rng.between(300, 700)));
    let (at_ms, restart_ms) = (rng.between(1_000, 2_000), rng.between(4_500, 5_500));
    let (client, down_ms) = (OPERATOR, at_ms + 300);
    plan(
        scenario,
        0,
        Target::All,
        KillClient { client, down_ms }.into(),
    );
    // The second node is the most likely successor of the first.
    let (away, other) = [(3, 2), (3, 2), (3, 2), (2, 3)][rng.index(4)];
    let fault = Pause {
        ms: restart_ms - at_ms + rng.between(100, 1_000),
        clock_goes_on: false,
    }
    .into();
    plan(scenario, at_ms, node(away), fault);
    for (id, down_ms) in [(1, rng.magnitude(1, 300)), (other, rng.between(100, 2_000))] {
        plan(scenario, restart_ms, node(id), Kill { down_ms }.into());
    }
}

/// Snapshots are made by time, and a restart puts them off. So the next controller can still have the records
/// that the last one has sent as a snapshot.
fn delay_a_snapshot(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    set_roles(scenario, Role::Combined, Role::Combined);
    set_replicas(scenario, 3, 1 + rng.below(2));
    let interval_ms = rng.between(2_000, 3_000);
    write_one_partition(scenario, interval_ms + 2_500, 1_000);
    let configs = &mut scenario.cluster.configs;
    configs.remove("metadata.log.max.record.bytes.between.snapshots");
    configs.remove("controller.quorum.fetch.snapshot.max.bytes");
    set(
        scenario,
        "metadata.log.max.snapshot.interval.ms",
        interval_ms,
    );
    let (away, other) = [(3, 2), (2, 3)][rng.index(2)];
    plan(scenario, 0, node(away), stop(interval_ms));
    plan(scenario, rng.between(500, 1_500), node(other), stop(1));
    let cue = Cue::Response(ApiKey::FETCH_SNAPSHOT.0);
    let late = Ambush {
        hold_ms: rng.between(500, 2_000),
        ..ambush(cue, Victim::Actor, stop(rng.magnitude(1, 1_000)))
    };
    plan(scenario, 0, Target::All, Fault::Ambush(late));
}

/// Each start begins an epoch of a few records, and snapshots are frequent.
fn damage_metadata(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    allow_damage(scenario);
    write_one_partition(scenario, 2_000, 200);
    set(
        scenario,
        "metadata.log.max.record.bytes.between.snapshots",
        rng.magnitude(200, 1_500),
    );
    let mut at_ms = 0;
    for _ in 0..rng.between(1, 4) {
        at_ms += rng.between(100, 400);
        plan(scenario, at_ms, Target::All, Kill { down_ms: 1 }.into());
    }
    at_ms += rng.between(50, 300);
    for _ in 0..rng.between(1, 4) {
        let fault = DamagedFile {
            ending: format!(
                "__cluster_metadata-0/{}",
                storage::format::names::segment_file(0, "log")
            ),
            unreadable: true,
            down_ms: 10,
        }
        .into();
        plan(scenario, at_ms, Target::All, fault);
    }
}

/// A controller, and two brokers that have all replicas. Returns the broker that is not fragile.
fn pair_of_brokers(rng: &mut ChaCha8Rng, scenario: &mut Scenario, min_isr: u64) -> Target {
    calm_down(scenario);
    set_roles(scenario, Role::Controller, Role::Broker);
    set_replicas(scenario, 2, min_isr);
    let (fragile, other) = [(1, 3), (2, 2)][rng.index(2)];
    (scenario.cluster.fragile, scenario.cluster.second_log_dir) = (fragile, false);
    node(other)
}

/// Makes so many producers of the only one. They send their batches again and again.
fn insist(scenario: &mut Scenario, producers: usize) {
    scenario.producers[0].sending = Sending::Insistent;
    scenario.producers = vec![scenario.producers[0].clone(); producers];
}

/// The AlterPartition requests with these numbers are late, counted from `at_ms` on.
fn hold_isr_changes(
    rng: &mut ChaCha8Rng,
    scenario: &mut Scenario,
    at_ms: u64,
    numbers: Range<u32>,
) {
    for skip in numbers {
        let late = Ambush {
            cue: Cue::Request(ApiKey::ALTER_PARTITION.0),
            skip,
            hold_ms: rng.between(100, 600),
            delay_ms: 0,
            victim: Victim::Actor,
            fault: None,
        };
        plan(scenario, at_ms, Target::All, Fault::Ambush(late));
    }
}

fn setting(scenario: &Scenario, key: &str) -> u64 {
    scenario.cluster.number(key).expect("each cluster sets it") as u64
}

fn allow_damage(scenario: &mut Scenario) {
    (scenario.world.damage, scenario.drain_ms) = (true, 8_000);
}
