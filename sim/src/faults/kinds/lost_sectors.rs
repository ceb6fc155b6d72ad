//! The fault `lost-sectors`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::faults::files;
use crate::faults::kind::{Kind, Strike};

/// The node loses power, and all unsynced writes reach the disk except a few sectors. A random power loss
/// mostly leaves so little that recovery cannot overlook it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LostSectors {
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for LostSectors {
    const NAME: &str = "lost-sectors";
    const KEEPS_DATA: bool = true;

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_process(|world, site, server| {
            files::lose_power_and_some_sectors(world, server.machine);
            site.crash(world, server, true, self.down_ms);
        });
    }
}

impl Display for LostSectors {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "loses power for {} ms, and a few unsynced sectors",
            self.down_ms
        )
    }
}
