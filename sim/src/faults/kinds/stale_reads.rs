//! The fault `stale-reads`.

use std::fmt::{self, Display, Formatter};

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// Reads return old data for a while after the next write.
#[derive(Clone, Copy, Debug)]
pub struct StaleReads;

impl Kind for StaleReads {
    const NAME: &str = "stale-reads";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["damage-stale-read"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::HiddenDamage, 50, 2, |_| StaleReads);
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_failing_disk(|world, _, server| {
            world.stale_reads_after_next_write(server.machine)
        });
    }
}

impl Display for StaleReads {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("has a disk that returns old data after the next write")
    }
}
