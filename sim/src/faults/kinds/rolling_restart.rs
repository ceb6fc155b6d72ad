//! The fault `rolling-restart`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::World;
use world::seed::Draw;

use crate::faults::kind::{Aim, Kind, Strike};
use crate::faults::process::Server;
use crate::faults::supervisor::Site;
use crate::swarm::faults::{Class, Planner};

/// The nodes are restarted cleanly, each as soon as the one before serves again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RollingRestart {
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for RollingRestart {
    const NAME: &str = "rolling-restart";
    const KEEPS_DATA: bool = true;
    const AIM: Aim = Aim::All;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Links, 15, 1, |rng| RollingRestart {
            down_ms: rng.magnitude(1, 500),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        roll(strike.world, strike.site, strike.hit.to_vec(), self.down_ms);
        strike.count();
    }
}

impl Display for RollingRestart {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("is restarted in its turn")
    }
}

/// Restarts the nodes that are `left`, each when all nodes serve.
fn roll(world: &mut World, site: &Site, mut left: Vec<Server>, down_ms: u64) {
    if site.not_serving().is_empty() {
        let Some(server) = left.pop() else { return };
        site.stop_cleanly(world, &server, 5_000, down_ms);
    }
    site.later(world, 50, move |world, site| {
        roll(world, site, left, down_ms)
    });
}
