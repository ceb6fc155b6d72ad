//! The fault `io-errors`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// The next reads and writes fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IoErrors {
    /// The number of reads that fail.
    pub reads: u32,
    /// The number of writes that fail.
    pub writes: u32,
}

impl Kind for IoErrors {
    const NAME: &str = "io-errors";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["disk-read-error", "disk-write-error"];

    fn draw(plan: &mut Planner<'_>) {
        let percent = if plan.is_cluster() { 25 } else { 50 };
        plan.add(Class::Disks, percent, 2, |rng| IoErrors {
            reads: 0,
            writes: 1 + rng.below(2) as u32,
        });
        plan.add(Class::Damage, 30, 2, |rng| IoErrors {
            reads: 1 + rng.below(2) as u32,
            writes: 0,
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_failing_disk(|world, _, server| {
            world.fail_next_calls(server.machine, self.reads, self.writes)
        });
    }
}

impl Display for IoErrors {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let IoErrors { reads, writes } = self;
        write!(
            f,
            "has a disk whose next calls fail (reads: {reads}, writes: {writes})"
        )
    }
}
