//! The fault `flap`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::World;
use world::seed::Draw;

use crate::faults::Direction;
use crate::faults::kind::{Kind, Strike};
use crate::faults::links::{self, Links};
use crate::faults::supervisor::Site;
use crate::swarm::faults::{Class, Planner};

/// The nodes are cut off from the other nodes again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Flap {
    /// How often.
    pub times: u32,
    /// How long the links are cut each time.
    pub down_ms: u64,
    /// How long they work in between.
    pub up_ms: u64,
}

impl Kind for Flap {
    const NAME: &str = "flap";
    const KEEPS_DATA: bool = true;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Links, 20, 1, |rng| Flap {
            times: 2 + rng.below(5) as u32,
            down_ms: rng.magnitude(50, 1_500),
            up_ms: rng.magnitude(50, 1_500),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        let links = links::between(strike.hit, &strike.other_nodes(), Direction::Both);
        self.cut(strike.world, strike.site, links);
        strike.count();
    }
}

impl Display for Flap {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "is cut off {} times, for {} ms each",
            self.times, self.down_ms
        )
    }
}

impl Flap {
    fn cut(self, world: &mut World, site: &Site, links: Links) {
        links::cut(world, site, links.clone(), self.down_ms);
        if self.times > 1 {
            site.later(world, self.down_ms + self.up_ms, move |world, site| {
                let times = self.times - 1;
                Flap { times, ..self }.cut(world, site, links);
            });
        }
    }
}
