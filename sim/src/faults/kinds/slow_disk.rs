//! The fault `slow-disk`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Kind, MS, Strike};
use crate::swarm::faults::{Class, Planner};

/// The disk is slow for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlowDisk {
    /// How many times longer a call takes.
    pub factor: u64,
    /// How long it lasts.
    pub ms: u64,
}

impl Kind for SlowDisk {
    const NAME: &str = "slow-disk";
    const KEEPS_DATA: bool = true;
    const EFFECTS: &[&str] = &["disk-slow"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Disks, 50, 3, |rng| SlowDisk {
            factor: rng.magnitude(2, 100),
            ms: rng.magnitude(10, 3_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_node(|world, _, server| {
            world.slow_disk(server.machine, self.factor, self.ms * MS)
        });
    }
}

impl Display for SlowDisk {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "has a disk {} times as slow for {} ms",
            self.factor, self.ms
        )
    }
}
