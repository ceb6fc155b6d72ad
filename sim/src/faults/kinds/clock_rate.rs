//! The fault `clock-rate`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, signed};

/// The speed of the node's clocks changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockRate {
    /// How much faster they run, in millionths.
    pub ppm: i64,
}

impl Kind for ClockRate {
    const NAME: &str = "clock-rate";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["clock-rate"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Processes, 50, 2, |rng| ClockRate {
            ppm: signed(rng, 10, 200_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_node(|world, _, server| world.set_clock_rate(server.machine, self.ppm));
    }
}

impl Display for ClockRate {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "has its clocks run {:+} ppm fast", self.ppm)
    }
}
