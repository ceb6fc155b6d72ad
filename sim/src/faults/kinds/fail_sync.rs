//! The fault `fail-sync`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::AfterFailure;
use world::seed::Draw;

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// The next sync fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailSync {
    /// What happens to its data.
    pub after: AfterSync,
}

impl Kind for FailSync {
    const NAME: &str = "fail-sync";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &[
        "disk-sync-failed-dirty",
        "disk-sync-failed-dropped",
        "disk-sync-failed-kept",
    ];

    fn draw(plan: &mut Planner<'_>) {
        let percent = if plan.is_cluster() { 25 } else { 50 };
        plan.add(Class::Disks, percent, 2, |rng| FailSync {
            after: [AfterSync::Dropped, AfterSync::Kept, AfterSync::Dirty][rng.index(3)],
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        let after = match self.after {
            AfterSync::Dropped => AfterFailure::Dropped,
            AfterSync::Kept => AfterFailure::KeptUntilEvicted,
            AfterSync::Dirty => AfterFailure::Dirty,
        };
        strike.each_failing_disk(|world, _, server| world.fail_next_sync(server.machine, after));
    }
}

impl Display for FailSync {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let data = match self.after {
            AfterSync::Dropped => "are lost",
            AfterSync::Kept => "stay only in the cache",
            AfterSync::Dirty => "stay dirty",
        };
        write!(f, "has a disk whose next sync fails, and the data {data}")
    }
}

/// What happens to the unsynced data after a failed sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AfterSync {
    /// It is lost.
    Dropped,
    /// It is visible until it is evicted from the page cache, then lost.
    Kept,
    /// It remains, and the next sync tries again.
    Dirty,
}
