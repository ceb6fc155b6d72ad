//! The fault `latent-sector`.

use std::fmt::{self, Display, Formatter};

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// A sector of the node's disk cannot be read.
#[derive(Clone, Copy, Debug)]
pub struct LatentSector;

impl Kind for LatentSector {
    const NAME: &str = "latent-sector";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["damage-sector-unreadable"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Damage, 50, 2, |_| LatentSector);
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_failing_disk(|world, _, server| {
            let harm = world.lose_a_sector(server.machine);
            tracing::info!(?harm);
        });
    }
}

impl Display for LatentSector {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("gets a sector that cannot be read")
    }
}
