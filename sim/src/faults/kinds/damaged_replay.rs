//! The fault `damaged-replay`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::files;
use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node crashes. While it is down, a log loses its snapshots of producers, and a closed segment
/// is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DamagedReplay {
    /// Whether the sector cannot be read. Otherwise a bit flips.
    pub unreadable: bool,
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for DamagedReplay {
    const NAME: &str = "damaged-replay";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        if !plan.is_cluster() {
            plan.add(Class::Damage, 40, 1, |rng| DamagedReplay {
                unreadable: rng.chance(700_000),
                down_ms: down(rng),
            });
        }
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.damage(
            |world, site, server| site.crash(world, server, false, self.down_ms),
            |world, machine| files::damage_replay(world, machine, self.unreadable),
        );
    }
}

impl Display for DamagedReplay {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let harm = if self.unreadable {
            "an unreadable sector"
        } else {
            "a flipped bit"
        };
        let ms = self.down_ms;
        write!(
            f,
            "is killed, is down for {ms} ms, loses the snapshots of a log, and gets {harm} in it"
        )
    }
}
