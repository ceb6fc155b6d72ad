//! The fault `damaged-file`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::files;
use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node crashes. While it is down, the newest file of one kind is damaged in some directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DamagedFile {
    /// How the name of the file ends.
    pub ending: String,
    /// Whether the sector cannot be read. Otherwise a bit flips.
    pub unreadable: bool,
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for DamagedFile {
    const NAME: &str = "damaged-file";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Damage, 100, 3, |rng| DamagedFile {
            ending: FILES[rng.index(FILES.len())].to_owned(),
            unreadable: rng.chance(700_000),
            down_ms: down(rng),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.damage(
            |world, site, server| site.crash(world, server, false, self.down_ms),
            |world, machine| files::damage_newest(world, machine, &self.ending, self.unreadable),
        );
    }
}

impl Display for DamagedFile {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let harm = if self.unreadable {
            "an unreadable sector"
        } else {
            "a flipped bit"
        };
        let (ms, ending) = (self.down_ms, &self.ending);
        write!(
            f,
            "is killed, is down for {ms} ms, and gets {harm} in a file *{ending}"
        )
    }
}

/// The kinds of files that a start reads.
const FILES: [&str; 8] = [
    ".log",
    ".snapshot",
    ".snapshot",
    "index",
    "checkpoint",
    "log-state",
    "durable-claims",
    "partition.metadata",
];
