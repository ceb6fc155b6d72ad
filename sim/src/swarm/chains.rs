//! Patterns of faults that independent faults at random times almost never form.

use world::seed::{ChaCha8Rng, Draw};

use super::builders::{self, isolate, stop};
use super::faults::direction;
use super::features::is_alone;
use super::text;
use crate::cluster::removes_voters;
use crate::faults::ambush::{Ambush, Cue, Victim};
use crate::faults::kinds::{
    AfterSync, CutLink, FailSync, IoErrors, Kill, KillClient, LoseLog, LostNames, LostSectors,
    NoSpace, Pause, PowerLoss, ReplaceDisk, SlowDisk, StallDisk, StayBroken,
};
use crate::faults::{Direction, Fault, Planned, Target};
use crate::scenario::{Operation, Role, Scenario, node_id};

/// A chain of several steps needs a cluster that works between them. Damage and moved clocks stay,
/// because the clients were fitted to them.
pub(super) fn calm_down(_: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let expires = scenario.last_jump_ms != 0;
    (scenario.faults).retain(|planned| {
        is_damage(&planned.fault) || (expires && matches!(planned.fault, Fault::WallJump(_)))
    });
    let world = &mut scenario.world;
    (world.network, world.disk_errors, world.disk_slow) = (false, false, false);
    scenario.warm_up_ms = 10_000;
}

/// Faults wait for points that the run chooses, so they hit steps that this scenario really takes.
pub(super) fn await_points(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    // One kind of fault can excuse what another does, so many scenarios repeat a single fault.
    let only = rng.coin().then(|| mild_fault(rng, is_alone(scenario)));
    for _ in 0..rng.magnitude(2, if is_alone(scenario) { 8 } else { 5 }) {
        let at_ms = [0, rng.below(scenario.storm_ms)][rng.index(2)];
        let cue = any_point(rng);
        match only.clone() {
            Some(fault) => {
                let (on, fault) = (Target::All, ambush(cue, 0, Victim::Actor, fault));
                scenario.faults.push(Planned { at_ms, on, fault });
            }
            None => plan_at_a_step(rng, scenario, at_ms, cue),
        }
    }
}

fn any_point(rng: &mut ChaCha8Rng) -> Cue {
    Cue::AnyPoint(rng.word() as u32)
}

/// Plans a fault that waits for `cue`, and often a second one for the moments after it.
pub(crate) fn plan_at_a_step(rng: &mut ChaCha8Rng, scenario: &mut Scenario, at_ms: u64, cue: Cue) {
    let fault = mild_fault(rng, is_alone(scenario));
    let victim = match rng.below(10) {
        _ if is_alone(scenario) => Victim::Actor,
        0 => Victim::Controller,
        1 => Victim::All,
        _ => Victim::Actor,
    };
    let delay_ms = [0, 0, rng.magnitude(1, 100)][rng.index(3)];
    let next = match fault {
        // What the node has done during the stall has never happened.
        Fault::StallDisk(StallDisk { ms }) if rng.coin() => {
            Some((rng.below(ms), PowerLoss { down_ms: 10 }.into()))
        }
        _ if rng.chance(300_000) => {
            let cue = [any_point(rng), Cue::Election, Cue::Append][rng.index(3)];
            let fault = mild_fault(rng, is_alone(scenario));
            Some((1, ambush(cue, 0, Victim::Actor, fault)))
        }
        _ => None,
    };
    for (more_ms, fault) in [(0, fault)].into_iter().chain(next) {
        let fault = ambush(cue, delay_ms + more_ms, victim, fault);
        let on = Target::All;
        scenario.faults.push(Planned { at_ms, on, fault });
    }
}

/// A fault that any node of any scenario can get.
fn mild_fault(rng: &mut ChaCha8Rng, is_alone: bool) -> Fault {
    let (down_ms, ms) = (rng.magnitude(1, 200), rng.magnitude(100, 2_500));
    match rng.below(if is_alone { 18 } else { 23 }) {
        0..3 => Kill { down_ms }.into(),
        3..6 => PowerLoss { down_ms }.into(),
        6 => LostSectors { down_ms }.into(),
        7 => LostNames { down_ms }.into(),
        8 | 9 => stop(down_ms),
        10..13 => StallDisk { ms }.into(),
        13 => SlowDisk {
            factor: rng.magnitude(10, 10_000),
            ms: ms / 4,
        }
        .into(),
        14 => FailSync {
            after: [AfterSync::Dropped, AfterSync::Kept, AfterSync::Dirty][rng.index(3)],
        }
        .into(),
        15 => NoSpace { calls: 1 }.into(),
        16 => IoErrors {
            reads: 0,
            writes: 1,
        }
        .into(),
        17 => KillClient {
            client: rng.index(1_000),
            down_ms,
        }
        .into(),
        18 => Pause {
            ms,
            clock_goes_on: rng.coin(),
        }
        .into(),
        _ => isolate(2 * ms, direction(rng)),
    }
}

/// Nodes are away long enough to be replaced. Their absences can overlap, so that they take turns.
pub(super) fn add_absences(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    if rng.chance(600_000) {
        break_a_minority(rng, scenario);
    }
    let nodes = scenario.cluster.nodes.len();
    let session_ms = scenario.cluster.number("broker.session.timeout.ms");
    let session_ms = session_ms.expect("each cluster sets it") as u64;
    let (mut at_ms, mut end_ms) = (rng.between(200, 1_200), 0);
    for _ in 0..rng.magnitude(1, 3) {
        let ms = session_ms * rng.between(70, 160) / 100;
        let on = match rng.below(4) {
            0 => Target::Leader(rng.index(16)),
            1 => Target::Controller,
            _ => {
                let brokers = scenario.cluster.brokers();
                Target::Nodes(vec![brokers[rng.index(brokers.len())].0])
            }
        };
        let away = match rng.below(8) {
            0 | 1 => stop(ms),
            2 => Kill { down_ms: ms }.into(),
            3 => CutLink {
                ms,
                direction: Direction::In,
                // The first peer is a voter.
                peer: [0, rng.index(nodes)][rng.index(2)],
            }
            .into(),
            _ => isolate(ms, Direction::Both),
        };
        let fault = match rng.below(4) {
            // Its last batch reaches nobody.
            0 => ambush(Cue::Append, 0, Victim::Actor, away),
            _ => away,
        };
        scenario.faults.push(Planned { at_ms, on, fault });
        if rng.coin() {
            let cue = [Cue::Truncation, Cue::Election, any_point(rng)][rng.index(3)];
            plan_at_a_step(rng, scenario, at_ms + ms, cue);
        }
        end_ms = end_ms.max(at_ms + ms + 700);
        at_ms += rng.between(ms / 4, ms + 500);
    }
    lengthen(scenario, end_ms);
}

/// The brokers stop one by one, so that the ISRs dwindle. The last one loses something, and is the
/// first to return.
pub(super) fn dwindle(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let cluster = &scenario.cluster;
    let (last, mut at_ms) = (node_id(cluster.fragile), rng.below(1_000));
    for id in cluster.brokers() {
        if id != last && cluster.founders() != [id] {
            let (on, fault) = (Target::Nodes(vec![id.0]), stop(rng.between(1_500, 3_000)));
            scenario.faults.push(Planned { at_ms, on, fault });
            at_ms += rng.between(50, 400);
        }
    }
    // Fewer voters might not survive the loss of a disk.
    let mut operations = scenario.operator.iter().flat_map(|it| &it.operations);
    let may_lose =
        cluster.survives_a_disk() && !operations.any(|it| *it == Operation::ChangeVoters);
    let (down_ms, log) = (rng.magnitude(1, 300), rng.index(64));
    let fault = match rng.below(3) {
        0 if may_lose => ReplaceDisk { down_ms }.into(),
        1 if may_lose && !cluster.second_log_dir => LoseLog { down_ms, log }.into(),
        _ => PowerLoss { down_ms }.into(),
    };
    let on = Target::Fragile;
    scenario.faults.push(Planned { at_ms, on, fault });
}

/// The storm lasts at least so long, and the producers write until it ends.
fn lengthen(scenario: &mut Scenario, storm_ms: u64) {
    let (old_ms, new_ms) = (scenario.storm_ms, scenario.storm_ms.max(storm_ms));
    for producer in &mut scenario.producers {
        producer.pause_ms_max = producer.pause_ms_max * new_ms / old_ms;
    }
    scenario.storm_ms = new_ms;
}

/// All these faults choose the same APIs, among those that the nodes really use.
pub(super) fn delay_messages(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let (cue, hold_ms_max) = (
        Cue::AnyMessage(rng.word() as u32),
        rng.magnitude(150, 8_000),
    );
    let crash_ppm = [0, 0, 200_000][rng.index(3)];
    for _ in 0..(10_000 / hold_ms_max).clamp(3, 25) {
        let down_ms = rng.magnitude(1, 2_000);
        let crash = [Kill { down_ms }.into(), stop(down_ms)];
        let late = Ambush {
            cue,
            skip: rng.below(4) as u32,
            hold_ms: rng.between(hold_ms_max / 3, hold_ms_max),
            delay_ms: rng.magnitude(1, 200) - 1,
            victim: [Victim::Actor, Victim::Receiver, Victim::Laggards][rng.index(3)],
            fault: (rng.chance(crash_ppm)).then(|| Box::new(crash[rng.index(2)].clone())),
        };
        scenario.faults.push(Planned {
            at_ms: rng.below(scenario.storm_ms),
            on: Target::All,
            fault: Fault::Ambush(late),
        });
    }
}

/// Offsets are lost and used again, if all brokers of an ISR are away.
pub(super) fn allow_unclean_elections(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let topics = scenario.topics.iter_mut().map(|it| &mut it.configs);
    for configs in topics.chain(scenario.tables.iter_mut().map(|it| &mut it.configs)) {
        configs.insert(text("unclean.leader.election.enable"), text(true));
    }
    lengthen(scenario, 5_000);
    for id in scenario.cluster.brokers() {
        let mut at_ms = rng.below(2_000);
        while at_ms < scenario.storm_ms {
            let down_ms = rng.between(800, 3_000);
            let (on, fault) = (Target::Nodes(vec![id.0]), stop(down_ms));
            scenario.faults.push(Planned { at_ms, on, fault });
            at_ms += down_ms + rng.between(500, 2_500);
        }
    }
}

/// One node that the quorum can spare does not return until the others have worked without it.
fn break_a_minority(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let cluster = &scenario.cluster;
    let spares_a_voter = cluster.founders().len() >= 3 && !removes_voters(scenario);
    let is_spare = |it: &usize| spares_a_voter || cluster.nodes[*it].role == Role::Broker;
    let spare = Vec::from_iter((0..cluster.nodes.len()).filter(is_spare));
    if !spare.is_empty() && !scenario.plans(|it| matches!(it, Fault::StayBroken(_))) {
        let on = Target::Nodes(vec![node_id(spare[rng.index(spare.len())]).0]);
        let fault = StayBroken::any(rng, cluster.second_log_dir).into();
        let at_ms = rng.below(scenario.storm_ms);
        scenario.faults.push(Planned { at_ms, on, fault });
    }
}

/// Each damage excuses something. So one kind alone is checked best, several times and also at a step.
pub(super) fn keep_one_kind_of_damage(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let mut all: Vec<_> = (scenario.faults)
        .extract_if(.., |it| is_damage(&it.fault))
        .collect();
    if all.is_empty() {
        return;
    }
    let Planned { on, fault, .. } = all.swap_remove(rng.index(all.len()));
    for _ in 0..rng.between(1, 3) {
        let at_ms = rng.between(scenario.storm_ms / 4, scenario.storm_ms * 3 / 4);
        let fault = match rng.below(4) {
            0 => ambush(any_point(rng), rng.below(20), Victim::Actor, fault.clone()),
            _ => fault.clone(),
        };
        if scenario.world.damage_hides {
            // Recovery reads what a running node does not. After a clean stop, only the readers do.
            let down_ms = rng.magnitude(2, 100);
            let fault = [
                Kill { down_ms }.into(),
                PowerLoss { down_ms }.into(),
                stop(down_ms),
            ];
            scenario.faults.push(Planned {
                at_ms: at_ms + [0, 20][rng.index(2)],
                on: on.clone(),
                fault: Fault::clone(&fault[rng.index(3)]),
            });
        }
        let (at_ms, on) = (at_ms + 1, on.clone());
        scenario.faults.push(Planned { at_ms, on, fault });
    }
}

fn is_damage(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::BitRot
            | Fault::LatentSector
            | Fault::DamagedEnd(_)
            | Fault::DamagedFile(_)
            | Fault::DamagedEpoch(_)
            | Fault::DamagedReplay(_)
            | Fault::LoseJournal(_)
            | Fault::Misdirect
            | Fault::StaleReads
            | Fault::MisplacedBlock(_)
            | Fault::MisplacedStart
            | Fault::MisplacedState
    )
}

fn ambush(cue: Cue, delay_ms: u64, victim: Victim, fault: Fault) -> Fault {
    Fault::Ambush(Ambush {
        delay_ms,
        ..builders::ambush(cue, victim, fault)
    })
}
