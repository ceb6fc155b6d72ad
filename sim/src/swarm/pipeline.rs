//! Gives a scenario the pipeline of transactions and groups.

use protocol::ApiKey;
use world::seed::{ChaCha8Rng, Draw};

use super::text;
use crate::faults::ambush::{Ambush, Cue, Victim};
use crate::faults::kinds::{Kill, NoSpaceIn, PowerLoss, StallDisk};
use crate::faults::{Fault, Planned, Target};
use crate::oracles::table::YEAR_MS;
use crate::scenario::{Operation, Operator, Scenario, node_id};
use crate::workloads::pipeline::{Members, Pipeline, TARGETS};

/// Which clients run beside the writers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Focus {
    /// A group that copies the input exactly once.
    Copy,
    /// A group that copies the input, or only commits offsets.
    Group,
    /// The clients that speak the protocols by hand.
    Protocols,
}

pub(super) fn add(rng: &mut ChaCha8Rng, scenario: &mut Scenario, focus: Focus) {
    let by_hand = focus == Focus::Protocols;
    // An earlier feature may have added a group.
    let group = scenario.pipeline.take().and_then(|it| it.group);
    let is_alone = scenario.cluster.nodes.len() == 1;
    let pipeline = Pipeline {
        partitions: (1 + rng.below(3) as i32).max(1 + i32::from(by_hand)),
        writers: 1 + u32::from(rng.chance(300_000)),
        straggler: rng.chance(if by_hand { 800_000 } else { 400_000 }),
        sentry: by_hand && rng.chance(600_000),
        bookkeeper: by_hand && rng.chance(700_000),
        // Its many steps try the rules of one coordinator.
        puppeteer: by_hand && rng.chance(if is_alone { 800_000 } else { 100_000 }),
        purger: false,
        wanderer: false,
        version_1: rng.chance(if by_hand { 300_000 } else { 200_000 }),
        timeout_ms: rng.magnitude(800, 4_000),
        pause_ms_max: rng.magnitude(if is_alone { 150 } else { 300 }, 1_000),
        mischief_ppm: rng.magnitude(100_000, 500_000) as u32,
        fetch_bytes_max: rng.magnitude(100, 20_000) as i32,
        table_retention_ms: rng
            .chance(400_000)
            .then(|| [0, 0, 500, YEAR_MS][rng.index(4)]),
        group: (!by_hand).then(|| members(rng, focus)).or(group),
    };
    scenario.world.buggify |= by_hand;
    aim_faults(rng, scenario, &TARGETS);
    configure(rng, scenario, &pipeline);
    if scenario.cluster.nodes.len() > 1 {
        let apis = [ApiKey::WRITE_TXN_MARKERS, ApiKey::ADD_PARTITIONS_TO_TXN];
        disturb_coordinators(rng, scenario, apis);
    }
    for _ in 0..rng.below(if by_hand { 3 } else { 2 }) {
        lose_a_moment(rng, scenario);
    }
    if pipeline.straggler && pipeline.version_1 && scenario.cluster.nodes.len() > 1 {
        delay_verifications(rng, scenario);
    }
    scenario.pipeline = Some(pipeline);
}

fn members(rng: &mut ChaCha8Rng, focus: Focus) -> Members {
    Members {
        count: 2 + rng.below(2) as u32,
        copies: rng.chance(650_000) || focus == Focus::Copy,
        classic_ppm: [0, 0, 500_000, 500_000, 1_000_000][rng.index(5)],
        cooperative: rng.coin(),
        fixed: rng.chance(300_000),
        session_ms: rng.magnitude(500, 2_000),
        churn_ppm: rng.magnitude(30_000, 300_000) as u32,
    }
}

pub(super) fn aim_faults(rng: &mut ChaCha8Rng, scenario: &mut Scenario, targets: &[&str]) {
    for planned in &mut scenario.faults {
        if let Fault::NoSpaceIn(NoSpaceIn { topic }) = &mut planned.fault
            && topic == "load"
        {
            *topic = text(targets[rng.index(targets.len())]);
        }
    }
}

fn configure(rng: &mut ChaCha8Rng, scenario: &mut Scenario, pipeline: &Pipeline) {
    let has_other_groups =
        pipeline.group.is_some() || !(scenario.groups.is_empty() && scenario.teams.is_empty());
    let cluster = &mut scenario.cluster;
    let (replicas, min_isr) = (cluster.replicas() as u64, cluster.min_isr() as u64);
    let mut set = |key: &str, value: u64| cluster.configs.insert(key.to_owned(), text(value));
    set("transaction.state.log.num.partitions", 1 + rng.below(2));
    set("transaction.state.log.replication.factor", replicas);
    set("transaction.state.log.min.isr", min_isr);
    if rng.chance(150_000) {
        set("transactional.id.expiration.ms", rng.magnitude(500, 3_000));
    }
    if let Some(Members { session_ms, .. }) = pipeline.group {
        set("group.consumer.min.session.timeout.ms", session_ms);
        set("group.consumer.session.timeout.ms", session_ms);
        set("group.consumer.min.heartbeat.interval.ms", session_ms / 5);
        set("group.consumer.heartbeat.interval.ms", session_ms / 5);
    }
    set(
        "group.consumer.assignment.interval.ms",
        [0, 200][rng.index(2)],
    );
    if pipeline.bookkeeper {
        set(
            "offsets.retention.check.interval.ms",
            rng.magnitude(100, 400),
        );
    }
    if pipeline.puppeteer {
        set("group.initial.rebalance.delay.ms", 0);
        let is_small = rng.below(3) == 0 && !has_other_groups;
        set("group.max.size", if is_small { 2 } else { 9 });
    }
    // The logs of the coordinators are compacted, too.
    if pipeline.table_retention_ms.is_some() || rng.chance(300_000) {
        set("log.cleaner.backoff.ms", rng.magnitude(200, 1_000));
        if scenario.producers.is_empty() {
            cluster.segment_bytes_max = rng.magnitude(2_500, 6_000) as u32;
        }
    }
}

/// Moves coordinators, and delays what they and the leaders tell each other.
pub(super) fn disturb_coordinators(
    rng: &mut ChaCha8Rng,
    scenario: &mut Scenario,
    apis: [ApiKey; 2],
) {
    if rng.chance(400_000) {
        let operator = Operator {
            operations: Vec::new(),
            pause_ms_max: rng.magnitude(300, 1_500),
        };
        scenario
            .operator
            .get_or_insert(operator)
            .operations
            .push(Operation::PingPong);
    }
    for _ in 0..rng.below(4) {
        let api = apis[rng.index(2)].0;
        let down_ms = rng.magnitude(1, 1_000);
        let kill = if rng.coin() {
            Kill { down_ms }.into()
        } else {
            PowerLoss { down_ms }.into()
        };
        let ambush = Ambush {
            cue: [Cue::Request(api), Cue::Response(api)][rng.index(2)],
            skip: rng.below(3) as u32,
            hold_ms: rng.magnitude(30, 3_000),
            delay_ms: 0,
            victim: [Victim::Actor, Victim::Receiver][rng.index(2)],
            fault: rng.chance(400_000).then(|| Box::new(kill)),
        };
        scenario.faults.push(Planned {
            at_ms: rng.below(scenario.storm_ms),
            on: Target::All,
            fault: Fault::Ambush(ambush),
        });
    }
}

/// A marker gets the time to overtake the coordinator's "yes".
fn delay_verifications(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    for _ in 0..12 {
        let ambush = Ambush {
            cue: Cue::Response(ApiKey::ADD_PARTITIONS_TO_TXN.0),
            skip: rng.below(3) as u32,
            hold_ms: rng.between(50, 200),
            delay_ms: 0,
            victim: Victim::Actor,
            fault: None,
        };
        scenario.faults.push(Planned {
            at_ms: rng.below(scenario.storm_ms),
            on: Target::All,
            fault: Fault::Ambush(ambush),
        });
    }
}

/// Disks stall and then lose power. Whatever their nodes have done meanwhile has never happened.
pub(super) fn lose_a_moment(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let node = node_id(rng.index(scenario.cluster.nodes.len()));
    let on = if rng.coin() {
        Target::All
    } else {
        Target::Nodes(vec![node.0])
    };
    let start_ms = rng.below(scenario.storm_ms - 400);
    for (at_ms, fault) in [
        (start_ms, StallDisk { ms: 400 }.into()),
        (start_ms + 350, PowerLoss { down_ms: 50 }.into()),
    ] {
        scenario.faults.push(Planned {
            at_ms,
            on: on.clone(),
            fault,
        });
    }
}
