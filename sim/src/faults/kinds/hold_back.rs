//! The fault `hold-back`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Kind, MS, Strike};
use crate::swarm::faults::{Class, Planner};

/// Messages on the node's connections are held back, while new connections work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HoldBack {
    /// How long it lasts.
    pub ms: u64,
}

impl Kind for HoldBack {
    const NAME: &str = "hold-back";
    const KEEPS_DATA: bool = true;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Links, 30, 2, |rng| HoldBack {
            ms: rng.magnitude(300, 6_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_process(|world, _, server| world.hold_back(server.machine, self.ms * MS));
    }
}

impl Display for HoldBack {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "has its messages held back for {} ms", self.ms)
    }
}
