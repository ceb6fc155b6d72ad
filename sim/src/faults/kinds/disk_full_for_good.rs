//! The fault `disk-full-for-good`.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::{NodeId, World};

use crate::faults::kind::{Kind, Strike};
use crate::faults::supervisor::Site;

/// The disk is full for the rest of the run, and only deletions free space. This happens when
/// there is enough data to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskFullForGood {
    /// The free space.
    pub bytes_left: u64,
}

impl Kind for DiskFullForGood {
    const NAME: &str = "disk-full-for-good";
    const KEEPS_DATA: bool = false;

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_full_disk(|world, site, server| {
            fill_for_good(world, site, server.machine, self.bytes_left)
        });
    }
}

impl Display for DiskFullForGood {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("has a full disk until records are deleted")
    }
}

/// The smallest amount of data that clients must be able to delete before the disk is filled, in
/// bytes. It must be more than the reserve.
const DELETABLE_MIN: u64 = 1 << 20;

/// Fills the disk as soon as the closed segments of the load are large enough.
fn fill_for_good(world: &mut World, site: &Site, machine: NodeId, bytes_left: u64) {
    let segments: BTreeMap<String, u64> = (world.files(machine).into_iter())
        .filter(|(path, _)| path.starts_with("/data/load-") && path.ends_with(".log"))
        .collect();
    let dir_of = |path: &str| path.rsplit_once('/').map(|(dir, _)| dir.to_owned());
    let closed = segments.iter().zip(segments.keys().skip(1));
    // The last segment of each directory is still being written.
    let deletable: u64 = closed
        .filter(|((path, _), next)| dir_of(path) == dir_of(next))
        .map(|((_, bytes), _)| bytes)
        .sum();
    if deletable >= DELETABLE_MIN {
        site.history.exercised(DiskFullForGood::NAME);
        world.set_free_bytes(machine, bytes_left);
        return;
    }
    site.later(world, 50, move |world, site| {
        fill_for_good(world, site, machine, bytes_left)
    });
}
