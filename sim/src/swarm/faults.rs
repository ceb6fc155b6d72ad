//! Draws the planned faults. One draw decides whether a class of faults is on.

use std::ops::Range;

use world::seed::{ChaCha8Rng, Draw};

use crate::faults::{AfterSync, Direction, Fault, Planned, Target, Whose};
use crate::scenario::{Role, Scenario};

struct Planner<'a> {
    rng: &'a mut ChaCha8Rng,
    nodes: usize,
    /// Faults begin in these periods. Between them the cluster can recover, and has something to
    /// lose again.
    bursts: Vec<Range<u64>>,
    planned: Vec<Planned>,
}

pub(super) fn draw(rng: &mut ChaCha8Rng, scenario: &Scenario) -> Vec<Planned> {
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
    };
    plan.processes();
    plan.clients();
    plan.disks();
    if scenario.world.damage {
        plan.damage(scenario.world.damage_hides);
    }
    if plan.nodes == 1 {
        plan.borrowed_disks();
    } else {
        plan.links();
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
    /// In `percent` of the seeds, adds up to `most` faults of one class.
    fn class(&mut self, percent: u32, most: u64, one: impl Fn(&mut ChaCha8Rng) -> Fault) {
        if !self.rng.chance(percent * 10_000) {
            return;
        }
        for _ in 0..1 + self.rng.below(most) {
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
            | Fault::IoErrors { reads: 1.., .. }
            | Fault::ReplaceDisk { .. }
            | Fault::LoseLog { .. }
            | Fault::LoseNode => return Target::Fragile,
            Fault::RollingRestart { .. } | Fault::KillClient { .. } | Fault::PauseClient { .. } => {
                return Target::All;
            }
            Fault::Kill { .. } | Fault::PowerLoss { .. } | Fault::Partition { .. } => 8,
            Fault::Isolate { .. } => 7,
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
            return;
        }
        self.class(60, 4, |_| Fault::BitRot);
        self.class(50, 2, |_| Fault::LatentSector);
        self.class(30, 2, |rng| Fault::IoErrors {
            reads: 1 + rng.below(2) as u32,
            writes: 0,
        });
        self.class(60, 4, |rng| Fault::DamagedEnd {
            power: rng.coin(),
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
