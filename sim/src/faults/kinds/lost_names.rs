//! The fault `lost-names`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::Piece;

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node loses power, and all unsynced writes reach the disk, but no unsynced change of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LostNames {
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for LostNames {
    const NAME: &str = "lost-names";
    const KEEPS_DATA: bool = true;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Processes, 10, 2, |rng| LostNames {
            down_ms: down(rng),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_process(|world, site, server| {
            world.lose_power_keeping(server.machine, |it| !matches!(it, Piece::Name { .. }));
            site.crash(world, server, true, self.down_ms);
        });
    }
}

impl Display for LostNames {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "loses power for {} ms, and unsynced names of files",
            self.down_ms
        )
    }
}
