//! The fault `stall-disk`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Kind, MS, Strike};
use crate::swarm::faults::{Class, Planner};

/// No disk operation ends for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StallDisk {
    /// How long it lasts.
    pub ms: u64,
}

impl Kind for StallDisk {
    const NAME: &str = "stall-disk";
    const KEEPS_DATA: bool = true;
    const EFFECTS: &[&str] = &["disk-stalled"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Disks, 50, 3, |rng| StallDisk {
            ms: rng.magnitude(10, 3_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_node(|world, _, server| world.stall_disk(server.machine, self.ms * MS));
    }
}

impl Display for StallDisk {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "has a stalled disk for {} ms", self.ms)
    }
}
