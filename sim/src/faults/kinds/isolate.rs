//! The fault `isolate`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::Direction;
use crate::faults::kind::{Aim, Kind, Strike};
use crate::swarm::faults::{Class, Planner, direction};

/// The nodes are cut off from the other nodes, and perhaps from the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Isolate {
    /// How long it lasts.
    pub ms: u64,
    /// What is interrupted.
    pub direction: Direction,
    /// Whether they are cut off from the clients, too.
    pub from_clients: bool,
}

impl Kind for Isolate {
    const NAME: &str = "isolate";
    const KEEPS_DATA: bool = true;
    const AIM: Aim = Aim::OneOrHalf;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Links, 50, 2, |rng| Isolate {
            ms: rng.magnitude(100, 5_000),
            direction: direction(rng),
            from_clients: rng.chance(250_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        let mut others = strike.other_nodes();
        others.extend(strike.site.clients().iter().filter(|_| self.from_clients));
        strike.cut(&others, self.direction, self.ms);
    }
}

impl Display for Isolate {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let others = if self.from_clients {
            "all machines"
        } else {
            "other nodes"
        };
        write!(f, "{} {others} for {} ms", self.direction, self.ms)
    }
}
