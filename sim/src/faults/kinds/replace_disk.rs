//! The fault `replace-disk`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node's machine restarts with an empty disk, and the old one is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplaceDisk {
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for ReplaceDisk {
    const NAME: &str = "replace-disk";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Losses, 25, 2, |rng| ReplaceDisk {
            down_ms: down(rng),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        if strike.site.is_founded() {
            strike
                .each_process(|world, site, server| site.replace_disk(world, server, self.down_ms));
        }
    }
}

impl Display for ReplaceDisk {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("gets an empty disk")
    }
}
