//! The fault `pause`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Kind, MS, Strike};
use crate::swarm::faults::{Class, Planner};

/// The node is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// How long it lasts.
    pub ms: u64,
    /// Whether its monotonic clock counts that time.
    pub clock_goes_on: bool,
}

impl Kind for Pause {
    const NAME: &str = "pause";
    const KEEPS_DATA: bool = true;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Processes, 50, 3, |rng| Pause {
            ms: rng.magnitude(10, 4_000),
            clock_goes_on: rng.coin(),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_process(|world, _, server| {
            world.pause(server.machine, self.ms * MS, self.clock_goes_on)
        });
    }
}

impl Display for Pause {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "is paused for {} ms", self.ms)
    }
}
