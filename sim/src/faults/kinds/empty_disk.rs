//! The fault `empty-disk`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::disks;
use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// The node's machine restarts with an empty disk, and gets its own back later. Clients cannot connect meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmptyDisk {
    /// How long it lasts.
    pub ms: u64,
}

impl Kind for EmptyDisk {
    const NAME: &str = "empty-disk";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["empty-disk", "empty-disk-is-new"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::BorrowedDisks, 5, 2, |rng| EmptyDisk {
            ms: rng.magnitude(50, 2_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_failing_disk(|world, site, server| {
            disks::put_in(world, site, server, Self::NAME, None, self.ms)
        });
    }
}

impl Display for EmptyDisk {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "restarts with an empty disk for {} ms", self.ms)
    }
}
