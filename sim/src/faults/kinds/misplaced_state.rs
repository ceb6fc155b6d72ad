//! The fault `misplaced-state`.

use std::fmt::{self, Display, Formatter};

use crate::faults::files;
use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// The `log-state` of one topic lands in that of another.
#[derive(Clone, Copy, Debug)]
pub struct MisplacedState;

impl Kind for MisplacedState {
    const NAME: &str = "misplaced-state";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        if !plan.is_cluster() {
            plan.add(Class::HiddenDamage, 50, 1, |_| MisplacedState);
        }
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.damage(|_, _, _| {}, files::misplace_state);
    }
}

impl Display for MisplacedState {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("has the log-state of one topic land in another")
    }
}
