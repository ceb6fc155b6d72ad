//! The fault `misdirect`.

use std::fmt::{self, Display, Formatter};

use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// The next write of the node goes to a wrong place.
#[derive(Clone, Copy, Debug)]
pub struct Misdirect;

impl Kind for Misdirect {
    const NAME: &str = "misdirect";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["damage-misdirected"];

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::HiddenDamage, 70, 2, |_| Misdirect);
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_failing_disk(|world, _, server| world.misdirect_next_write(server.machine));
    }
}

impl Display for Misdirect {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("has a disk that misdirects the next write")
    }
}
