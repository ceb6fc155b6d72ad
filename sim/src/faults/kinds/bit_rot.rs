//! The fault `bit-rot`.

use std::fmt::{self, Display, Formatter};

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// A bit of the node's disk flips.
#[derive(Clone, Copy, Debug)]
pub struct BitRot;

impl Kind for BitRot {
    const NAME: &str = "bit-rot";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["damage-bit-rot"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Damage, 60, 4, |_| BitRot);
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_failing_disk(|world, _, server| {
            let harm = world.rot_a_bit(server.machine);
            tracing::info!(?harm);
        });
    }
}

impl Display for BitRot {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("has a bit flipped on its disk")
    }
}
