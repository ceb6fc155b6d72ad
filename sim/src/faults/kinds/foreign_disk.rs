//! The fault `foreign-disk`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::disks;
use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// The node's machine restarts with a disk of another owner, and gets its own back later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForeignDisk {
    /// The owner.
    pub whose: Whose,
    /// How long it lasts.
    pub ms: u64,
}

impl Kind for ForeignDisk {
    const NAME: &str = "foreign-disk";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["foreign-disk", "foreign-disk-refused"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::BorrowedDisks, 5, 2, |rng| ForeignDisk {
            whose: [Whose::OtherNode, Whose::OtherCluster, Whose::Nobody][rng.index(3)],
            ms: rng.magnitude(50, 1_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_failing_disk(|world, site, server| {
            disks::put_in(world, site, server, Self::NAME, Some(self.whose), self.ms)
        });
    }
}

impl Display for ForeignDisk {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "restarts with a foreign disk for {} ms", self.ms)
    }
}

/// The owner of another disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Whose {
    /// Another node of the same cluster.
    OtherNode,
    /// The same node of another cluster.
    OtherCluster,
    /// It has logs, but no `meta.properties`.
    Nobody,
}
