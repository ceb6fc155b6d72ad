//! The fault `slow-links`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Aim, Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// The links among the nodes that are hit have little bandwidth, until the storm ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlowLinks {
    /// For each direction of each connection.
    pub bytes_per_second: u64,
}

impl Kind for SlowLinks {
    const NAME: &str = "slow-links";
    const KEEPS_DATA: bool = true;
    const AIM: Aim = Aim::All;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Links, 8, 1, |rng| SlowLinks {
            bytes_per_second: rng.magnitude(10_000, 200_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        for from in strike.hit {
            for to in strike.hit.iter().filter(|it| it.id != from.id) {
                (strike.world).limit_link(from.machine, to.machine, self.bytes_per_second);
                strike.count();
            }
        }
    }
}

impl Display for SlowLinks {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "has links of {} bytes a second", self.bytes_per_second)
    }
}
