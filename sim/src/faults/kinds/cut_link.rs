//! The fault `cut-link`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::Direction;
use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, direction};

/// The node is cut off from one other node. The rest are a bridge between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CutLink {
    /// How long it lasts.
    pub ms: u64,
    /// What is interrupted.
    pub direction: Direction,
    /// The other node, modulo the number of other nodes.
    pub peer: usize,
}

impl Kind for CutLink {
    const NAME: &str = "cut-link";
    const KEEPS_DATA: bool = true;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Links, 50, 3, |rng| CutLink {
            ms: rng.magnitude(100, 5_000),
            direction: direction(rng),
            peer: rng.index(12),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        let peer = strike.other_nodes().into_iter().cycle().nth(self.peer);
        strike.cut(peer.as_slice(), self.direction, self.ms);
    }
}

impl Display for CutLink {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} one node for {} ms", self.direction, self.ms)
    }
}
