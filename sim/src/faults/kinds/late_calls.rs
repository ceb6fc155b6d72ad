//! The fault `late-calls`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Kind, MS, Strike};
use crate::swarm::faults::{Class, Planner};

/// Single calls of the disk end late, while the others pass them. So does a call whose thread has
/// lost its core, or one that the device must repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LateCalls {
    /// The chance that a call is late.
    pub late_ppm: u32,
    /// How long it lasts. A late call ends at a random time before that.
    pub ms: u64,
}

impl Kind for LateCalls {
    const NAME: &str = "late-calls";
    const KEEPS_DATA: bool = true;
    const EFFECTS: &[&str] = &["disk-call-late"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Disks, 50, 3, |rng| LateCalls {
            late_ppm: rng.magnitude(10_000, 300_000) as u32,
            ms: rng.magnitude(200, 3_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_node(|world, _, server| {
            world.delay_disk_calls(server.machine, self.late_ppm, self.ms * MS);
        });
    }
}

impl Display for LateCalls {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let percent = f64::from(self.late_ppm) / 10_000.0;
        write!(
            f,
            "has {percent:.1} % of its disk calls end late for {} ms",
            self.ms
        )
    }
}
