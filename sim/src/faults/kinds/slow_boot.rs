//! The fault `slow-boot`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Kind, MS, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node's machine loses power, and its disk is slow after the next start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlowBoot {
    /// The time until the next start.
    pub down_ms: u64,
    /// How many times longer a call takes.
    pub factor: u64,
    /// How long the disk is slow after the start.
    pub ms: u64,
}

impl Kind for SlowBoot {
    const NAME: &str = "slow-boot";
    const KEEPS_DATA: bool = true;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Processes, 12, 2, |rng| SlowBoot {
            down_ms: down(rng),
            factor: rng.magnitude(2, 100),
            ms: rng.magnitude(10, 3_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_process(|world, site, server| {
            site.crash(world, server, true, self.down_ms);
            world.slow_disk(server.machine, self.factor, (self.down_ms + self.ms) * MS);
        });
    }
}

impl Display for SlowBoot {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "loses power for {} ms, and starts with a slow disk",
            self.down_ms
        )
    }
}
