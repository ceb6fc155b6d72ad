//! The fault `no-space`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// The next calls fail that need disk space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NoSpace {
    /// The number of calls that fail.
    pub calls: u32,
}

impl Kind for NoSpace {
    const NAME: &str = "no-space";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["disk-no-space"];

    fn draw(plan: &mut Planner<'_>) {
        let percent = if plan.is_cluster() { 25 } else { 50 };
        plan.add(Class::Disks, percent, 2, |rng| NoSpace {
            calls: 1 + rng.below(4) as u32,
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_full_disk(|world, _, server| world.deny_space(server.machine, self.calls));
    }
}

impl Display for NoSpace {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "has no disk space for the next {} calls", self.calls)
    }
}
