//! The fault `clean-restart`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node is stopped cleanly and started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CleanRestart {
    /// The time until the next start.
    pub down_ms: u64,
    /// How long the stop may take.
    pub patience_ms: i64,
}

impl Kind for CleanRestart {
    const NAME: &str = "clean-restart";
    const KEEPS_DATA: bool = true;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Processes, 40, 3, |rng| CleanRestart {
            down_ms: down(rng),
            patience_ms: rng.magnitude(1, 5_000) as i64,
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_process(|world, site, server| {
            site.stop_cleanly(world, server, self.patience_ms, self.down_ms)
        });
    }
}

impl Display for CleanRestart {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "is stopped cleanly, and down for {} ms", self.down_ms)
    }
}
