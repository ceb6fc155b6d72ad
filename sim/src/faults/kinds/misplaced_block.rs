//! The fault `misplaced-block`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::faults::files;
use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node loses power. While it is down, a block of one log lands in another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MisplacedBlock {
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for MisplacedBlock {
    const NAME: &str = "misplaced-block";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::HiddenDamage, 80, 2, |rng| MisplacedBlock {
            down_ms: down(rng),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.damage(
            |world, site, server| site.crash(world, server, true, self.down_ms),
            files::misplace_block,
        );
    }
}

impl Display for MisplacedBlock {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "loses power for {} ms, and a block of one log lands in another",
            self.down_ms
        )
    }
}
