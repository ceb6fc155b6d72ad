//! The fault `power-loss`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::faults::kind::{Aim, Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node's machine loses power and is started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PowerLoss {
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for PowerLoss {
    const NAME: &str = "power-loss";
    const KEEPS_DATA: bool = true;
    const AIM: Aim = Aim::Any;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Processes, 50, 3, |rng| PowerLoss {
            down_ms: down(rng),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_process(|world, site, server| site.crash(world, server, true, self.down_ms));
    }
}

impl Display for PowerLoss {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "loses power for {} ms", self.down_ms)
    }
}
