//! The fault `damaged-end`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::files;
use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node crashes, and while it is down, a bit flips near the end of a log, in the records
/// of the last sync. Or that sector becomes unreadable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DamagedEnd {
    /// Whether the machine loses power. Otherwise the process is killed.
    pub power: bool,
    /// Whether the sector cannot be read. Otherwise a bit flips.
    #[serde(default)]
    pub unreadable: bool,
    /// The time until the next start.
    pub down_ms: u64,
    /// The log, modulo the number of logs.
    pub log: usize,
    /// How many bytes before the end.
    pub back: u64,
}

impl Kind for DamagedEnd {
    const NAME: &str = "damaged-end";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Damage, 60, 4, |rng| DamagedEnd {
            power: rng.coin(),
            unreadable: false,
            down_ms: down(rng),
            log: rng.index(64),
            back: rng.below(512),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.damage(
            |world, site, server| site.crash(world, server, self.power, self.down_ms),
            |world, machine| {
                files::damage_end(world, machine, (self.log, self.back), self.unreadable)
            },
        );
    }
}

impl Display for DamagedEnd {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let how = if self.power {
            "loses power"
        } else {
            "is killed"
        };
        let harm = if self.unreadable {
            "an unreadable sector"
        } else {
            "a flipped bit"
        };
        write!(
            f,
            "{how}, is down for {} ms, and gets {harm} near the end of a log",
            self.down_ms
        )
    }
}
