//! The fault `wall-jump`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, signed};

/// The node's wall clock jumps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WallJump {
    /// How far. Below 0, it jumps back.
    pub by_ms: i64,
}

impl Kind for WallJump {
    const NAME: &str = "wall-jump";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["wall-jump-forward", "wall-jump-back"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Processes, 30, 3, |rng| WallJump {
            by_ms: signed(rng, 1, 86_400_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        let effect = Self::EFFECTS[usize::from(self.by_ms < 0)];
        strike.each_node(|world, site, server| {
            site.jump_wall(world, server, self.by_ms);
            if world.is_running(server.machine) {
                site.history.exercised(effect);
            }
        });
    }
}

impl Display for WallJump {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "has its wall clock moved by {} ms", self.by_ms)
    }
}
