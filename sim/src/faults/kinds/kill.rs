//! The fault `kill`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::faults::kind::{Aim, Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node is killed and started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kill {
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for Kill {
    const NAME: &str = "kill";
    const KEEPS_DATA: bool = true;
    const AIM: Aim = Aim::Any;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Processes, 50, 4, |rng| Kill { down_ms: down(rng) });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_process(|world, site, server| site.crash(world, server, false, self.down_ms));
    }
}

impl Display for Kill {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "is killed, and down for {} ms", self.down_ms)
    }
}
