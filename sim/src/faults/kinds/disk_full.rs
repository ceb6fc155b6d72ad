//! The fault `disk-full`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Kind, MS, Strike};
use crate::swarm::faults::{Class, Planner};

/// The disk is full for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskFull {
    /// How long it lasts.
    pub ms: u64,
    /// The free space.
    pub bytes_left: u64,
}

impl Kind for DiskFull {
    const NAME: &str = "disk-full";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["disk-full"];

    fn draw(plan: &mut Planner<'_>) {
        let percent = if plan.is_cluster() { 25 } else { 50 };
        plan.add(Class::Disks, percent, 1, |rng| DiskFull {
            ms: rng.magnitude(50, 3_000),
            bytes_left: rng.magnitude(1, 100_000) - 1,
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_full_disk(|world, _, server| {
            world.set_free_bytes(server.machine, self.bytes_left);
            let server = server.clone();
            world.at(world.now_ns() + self.ms * MS, move |world| {
                // The full disk may be in another machine now.
                for machine in server.state().spare.into_iter().chain([server.machine]) {
                    world.set_free_bytes(machine, 8 << 30);
                }
            });
        });
    }
}

impl Display for DiskFull {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "has a full disk for {} ms", self.ms)
    }
}
