//! Draws the planned faults. One draw decides whether a class of faults is on.

use std::ops::Range;

use protocol::ApiKey;
use world::seed::{ChaCha8Rng, Draw};

use super::Size;
use crate::faults::ambush::{Ambush, Cue, Victim};
use crate::faults::{AfterSync, Direction, Fault, Planned, Target, Whose};
use crate::scenario::{Cluster, Role, Scenario, node_id};

/// The kinds of files that a start reads.
const FILES: [&str; 8] = [
    ".log",
    ".snapshot",
    ".snapshot",
    "index",
    "checkpoint",
    "log-state",
    "durable-claims",
    "partition.metadata",
];

/// The requests between nodes that ambushes wait for.
const APIS: [ApiKey; 8] = [
    ApiKey::ALTER_PARTITION,
    ApiKey::ALTER_PARTITION,
    ApiKey::ALTER_PARTITION,
    ApiKey::VOTE,
    ApiKey::VOTE,
    ApiKey::BEGIN_QUORUM_EPOCH,
    ApiKey::BROKER_REGISTRATION,
    ApiKey::FETCH,
];

struct Planner<'a> {
    rng: &'a mut ChaCha8Rng,
    nodes: usize,
    size: Size,
    /// Faults begin in these periods. Between them the cluster can recover, and has something to
    /// lose again.
    bursts: Vec<Range<u64>>,
    planned: Vec<Planned>,
}

pub(super) fn draw(rng: &mut ChaCha8Rng, scenario: &Scenario, size: Size) -> Vec<Planned> {
    let (cluster, periods) = (&scenario.cluster, 1 + rng.below(4));
    let period_ms = scenario.storm_ms / periods;
    let burst = |period| {
        let ms = rng.between(period_ms / 10, period_ms * 2 / 3);
        let start = period * period_ms + rng.below(period_ms - ms);
        start..start + ms
    };
    let mut plan = Planner {
        bursts: (0..periods).map(burst).collect(),
        rng,
        nodes: cluster.nodes.len(),
        planned: Vec::new(),
        size,
    };
    plan.processes();
    plan.clients();
    plan.disks();
    plan.ambushes();
    if scenario.world.damage {
        plan.damage(scenario.world.damage_hides);
    }
    if plan.nodes == 1 {
        plan.borrowed_disks();
    } else {
        plan.links();
        if cluster.begins_old {
            plan.planned.push(Planned {
                at_ms: 0,
                on: Target::All,
                fault: Fault::RollingRestart { down_ms: 10 },
            });
        }
        if plan.rng.chance(if cluster.founders().len() == 1 {
            300_000
        } else {
            80_000
        }) {
            plan.dwindle(cluster);
        }
    }
    if cluster.survives_a_disk() {
        // With two directories, the one that vanishes could be a copy that a move has left.
        plan.class(if cluster.second_log_dir { 0 } else { 20 }, 2, |rng| {
            Fault::LoseLog {
                down_ms: down(rng),
                log: rng.index(64),
            }
        });
        plan.class(25, 2, |rng| Fault::ReplaceDisk { down_ms: down(rng) });
        if cluster.replicas() > cluster.min_isr()
            || cluster.nodes[cluster.fragile].role == Role::Controller
        {
            plan.class(10, 1, |_| Fault::LoseNode);
        }
    }
    plan.planned
}

/// The fault hits a node while it appends to a partition.
pub(super) fn at_an_append(rng: &mut ChaCha8Rng, fault: Fault) -> Planned {
    let ambush = Ambush {
        cue: Cue::Append,
        skip: rng.below(40) as u32,
        hold_ms: 0,
        delay_ms: 0,
        victim: Victim::Actor,
        fault: Some(Box::new(fault)),
    };
    Planned {
        at_ms: 0,
        on: Target::All,
        fault: Fault::Ambush(ambush),
    }
}

fn down(rng: &mut ChaCha8Rng) -> u64 {
    rng.magnitude(1, 2_000)
}

fn signed(rng: &mut ChaCha8Rng, low: u64, high: u64) -> i64 {
    rng.magnitude(low, high) as i64 * if rng.coin() { 1 } else { -1 }
}

fn direction(rng: &mut ChaCha8Rng) -> Direction {
    [
        Direction::Both,
        Direction::Both,
        Direction::In,
        Direction::Out,
    ][rng.index(4)]
}

impl Planner<'_> {
    /// In `percent` of the large seeds and in fewer small ones, adds up to `most` faults of one class.
    fn class(&mut self, percent: u32, most: u64, one: impl Fn(&mut ChaCha8Rng) -> Fault) {
        if !self.rng.chance(
            percent
                * self
                    .size
                    .pick(if self.nodes == 1 { 7_000 } else { 4_500 }, 10_000),
        ) {
            return;
        }
        for _ in 0..1 + self.rng.below(self.size.pick(most.min(2), most)) {
            let burst = &self.bursts[self.rng.index(self.bursts.len())];
            let at_ms = self.rng.between(burst.start, burst.end);
            let fault = one(self.rng);
            let on = self.target(&fault);
            self.planned.push(Planned { at_ms, on, fault });
        }
    }

    fn target(&mut self, fault: &Fault) -> Target {
        let (rng, nodes) = (&mut *self.rng, self.nodes);
        let kinds = match fault {
            _ if nodes == 1 => return Target::All,
            Fault::BitRot
            | Fault::LatentSector
            | Fault::Misdirect
            | Fault::StaleReads
            | Fault::DamagedEnd { .. }
            | Fault::DamagedFile { .. }
            | Fault::MisplacedBlock { .. }
            | Fault::IoErrors { reads: 1.., .. }
            | Fault::ReplaceDisk { .. }
            | Fault::LoseLog { .. }
            | Fault::LoseNode => return Target::Fragile,
            Fault::RollingRestart { .. } | Fault::KillClient { .. } | Fault::PauseClient { .. } => {
                return Target::All;
            }
            Fault::Kill { .. } | Fault::PowerLoss { .. } | Fault::Partition { .. } => 8,
            Fault::Isolate { .. } => 7,
            Fault::NoSpaceIn { .. } => 14,
            _ => 6,
        };
        let first = rng.index(nodes);
        let id = |step| ((first + step) % nodes) as i32 + 1;
        match rng.below(kinds) {
            0..3 => Target::Nodes(vec![id(0)]),
            3..5 => Target::Leader(rng.index(16)),
            5 => Target::Controller,
            6 => Target::Nodes((0..nodes.div_ceil(2)).map(id).collect()),
            _ => Target::All,
        }
    }

    fn processes(&mut self) {
        self.class(50, 4, |rng| Fault::Kill { down_ms: down(rng) });
        self.class(50, 3, |rng| Fault::PowerLoss { down_ms: down(rng) });
        self.class(20, 2, |rng| Fault::CrashLoop {
            times: 2 + rng.below(5) as u32,
            up_ms: rng.magnitude(1, 300),
            power: rng.coin(),
        });
        self.class(40, 3, |rng| Fault::CleanRestart {
            down_ms: down(rng),
            patience_ms: rng.magnitude(1, 5_000) as i64,
        });
        self.class(12, 2, |rng| Fault::SlowBoot {
            down_ms: down(rng),
            factor: rng.magnitude(2, 100),
            ms: rng.magnitude(10, 3_000),
        });
        self.class(50, 3, |rng| Fault::Pause {
            ms: rng.magnitude(10, 4_000),
            clock_goes_on: rng.coin(),
        });
        self.class(30, 3, |rng| Fault::WallJump {
            by_ms: signed(rng, 1, 86_400_000),
        });
        self.class(50, 2, |rng| Fault::ClockRate {
            ppm: signed(rng, 10, 200_000),
        });
    }

    /// Many cues never come, so there are more ambushes than other faults.
    fn ambushes(&mut self) {
        let rng = &mut *self.rng;
        for _ in 0..rng.below(if self.nodes == 1 { 3 } else { 6 }) {
            let api = APIS[rng.index(APIS.len())].0;
            let (cue, skip_max) = match rng.below(if self.nodes == 1 { 4 } else { 16 }) {
                0 => (Cue::Rename, 30),
                1 => (Cue::Append, 40),
                2 => (Cue::MetadataAppend, 20),
                3 => (Cue::Election, 4),
                4 | 5 => (Cue::Truncation, 1),
                6..9 => (Cue::VotersChange, 2),
                9..11 => (Cue::Response(api), 3),
                _ => (Cue::Request(api), 2),
            };
            let (down_ms, ms) = (rng.magnitude(1, 500), rng.magnitude(300, 4_000));
            let fault = match rng.below(8) {
                0 | 1 => Some(Fault::Kill { down_ms }),
                2 => Some(Fault::PowerLoss { down_ms }),
                3 => Some(Fault::StallDisk { ms }),
                4..7 => Some(Fault::Isolate {
                    ms,
                    direction: direction(rng),
                    from_clients: false,
                }),
                _ => None,
            };
            let victim = match cue {
                Cue::Request(_) | Cue::Response(_) => [
                    Victim::Actor,
                    Victim::Receiver,
                    Victim::Laggards,
                    Victim::Laggards,
                ][rng.index(4)],
                _ => Victim::Actor,
            };
            let ambush = Ambush {
                cue,
                skip: rng.below(skip_max) as u32,
                hold_ms: if rng.chance(250_000) {
                    0
                } else {
                    rng.magnitude(200, 4_000)
                },
                delay_ms: 0,
                victim,
                fault: fault.map(Box::new),
            };
            self.planned.push(Planned {
                at_ms: 0,
                on: Target::All,
                fault: Fault::Ambush(ambush),
            });
        }
    }

    /// The brokers stop one by one, so that the ISRs dwindle. The last one loses something, and is
    /// the first to return.
    fn dwindle(&mut self, cluster: &Cluster) {
        let (rng, last, mut at_ms) = (
            &mut *self.rng,
            node_id(cluster.fragile),
            self.bursts[0].start / 2,
        );
        for id in cluster
            .brokers()
            .into_iter()
            .filter(|id| *id != last && cluster.founders() != [*id])
        {
            let fault = Fault::CleanRestart {
                down_ms: rng.between(1_500, 3_000),
                patience_ms: 1_000,
            };
            self.planned.push(Planned {
                at_ms,
                on: Target::Nodes(vec![id.0]),
                fault,
            });
            at_ms += rng.between(50, 400);
        }
        let down_ms = rng.magnitude(1, 300);
        let fault = match rng.below(3) {
            0 if cluster.survives_a_disk() => Fault::ReplaceDisk { down_ms },
            1 if cluster.survives_a_disk() && !cluster.second_log_dir => Fault::LoseLog {
                down_ms,
                log: rng.index(64),
            },
            _ => Fault::PowerLoss { down_ms },
        };
        self.planned.push(Planned {
            at_ms,
            on: Target::Fragile,
            fault,
        });
    }

    fn clients(&mut self) {
        // The number of a client is taken modulo the number of clients.
        self.class(50, 6, |rng| Fault::KillClient {
            client: rng.index(1_000),
            down_ms: down(rng),
        });
        self.class(50, 4, |rng| Fault::PauseClient {
            client: rng.index(1_000),
            ms: rng.magnitude(1, 4_000),
        });
        self.class(50, 5, |rng| Fault::Partition {
            client: rng.index(1_000),
            ms: rng.magnitude(10, 4_000),
            to_broker: rng.coin(),
            from_broker: rng.coin(),
        });
    }

    fn disks(&mut self) {
        let percent = if self.nodes == 1 { 50 } else { 25 };
        self.class(percent, 2, |rng| Fault::FailSync {
            after: [AfterSync::Dropped, AfterSync::Kept, AfterSync::Dirty][rng.index(3)],
        });
        self.class(percent, 2, |rng| Fault::IoErrors {
            reads: 0,
            writes: 1 + rng.below(2) as u32,
        });
        self.class(percent, 2, |rng| Fault::NoSpace {
            calls: 1 + rng.below(4) as u32,
        });
        self.class(50, 2, |rng| Fault::NoSpaceIn {
            topic: ["load", "load", "__cluster_metadata", "__consumer_offsets"][rng.index(4)]
                .to_owned(),
        });
        self.class(percent, 1, |rng| Fault::DiskFull {
            ms: rng.magnitude(50, 3_000),
            bytes_left: rng.magnitude(1, 100_000) - 1,
        });
        self.class(50, 3, |rng| Fault::SlowDisk {
            factor: rng.magnitude(2, 100),
            ms: rng.magnitude(10, 3_000),
        });
        self.class(50, 3, |rng| Fault::StallDisk {
            ms: rng.magnitude(10, 3_000),
        });
    }

    fn damage(&mut self, hides: bool) {
        if hides {
            self.class(70, 2, |_| Fault::Misdirect);
            self.class(50, 2, |_| Fault::StaleReads);
            self.class(80, 2, |rng| Fault::MisplacedBlock { down_ms: down(rng) });
            return;
        }
        self.class(100, 3, |rng| Fault::DamagedFile {
            ending: FILES[rng.index(FILES.len())].to_owned(),
            unreadable: rng.chance(700_000),
            down_ms: down(rng),
        });
        self.class(60, 4, |_| Fault::BitRot);
        self.class(50, 2, |_| Fault::LatentSector);
        self.class(30, 2, |rng| Fault::IoErrors {
            reads: 1 + rng.below(2) as u32,
            writes: 0,
        });
        self.class(60, 4, |rng| Fault::DamagedEnd {
            power: rng.coin(),
            unreadable: false,
            down_ms: down(rng),
            log: rng.index(64),
            back: rng.below(512),
        });
    }

    /// Another disk means a long time without a broker, so only few runs have one.
    fn borrowed_disks(&mut self) {
        self.class(5, 2, |rng| Fault::ForeignDisk {
            whose: [Whose::OtherNode, Whose::OtherCluster, Whose::Nobody][rng.index(3)],
            ms: rng.magnitude(50, 1_000),
        });
        self.class(5, 2, |rng| Fault::EmptyDisk {
            ms: rng.magnitude(50, 2_000),
        });
    }

    fn links(&mut self) {
        self.class(50, 2, |rng| Fault::Isolate {
            ms: rng.magnitude(100, 5_000),
            direction: direction(rng),
            from_clients: rng.chance(250_000),
        });
        self.class(50, 3, |rng| Fault::CutLink {
            ms: rng.magnitude(100, 5_000),
            direction: direction(rng),
            peer: rng.index(12),
        });
        self.class(20, 1, |rng| Fault::Flap {
            times: 2 + rng.below(5) as u32,
            down_ms: rng.magnitude(50, 1_500),
            up_ms: rng.magnitude(50, 1_500),
        });
        self.class(20, 2, |_| Fault::MuteUntilReplaced);
        self.class(30, 2, |rng| Fault::HoldBack {
            ms: rng.magnitude(300, 6_000),
        });
        self.class(15, 1, |rng| Fault::RollingRestart {
            down_ms: rng.magnitude(1, 500),
        });
    }
}
