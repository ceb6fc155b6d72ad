//! The fault `damaged-epoch`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::faults::files;
use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node loses power, and all unsynced writes reach the disk. While it is down, a bit flips in the
/// leader epoch of a batch that was never synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DamagedEpoch {
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for DamagedEpoch {
    const NAME: &str = "damaged-epoch";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        if !plan.is_cluster() {
            plan.add(Class::Damage, 30, 1, |rng| DamagedEpoch {
                down_ms: down(rng),
            });
        }
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.damage(
            |world, site, server| {
                world.lose_power_keeping(server.machine, |_| true);
                site.crash(world, server, true, self.down_ms);
            },
            files::damage_epoch,
        );
    }
}

impl Display for DamagedEpoch {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "loses power for {} ms, and the epoch of an unsynced batch is damaged",
            self.down_ms
        )
    }
}
