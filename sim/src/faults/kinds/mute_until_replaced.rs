//! The fault `mute-until-replaced`.

use std::fmt::{self, Display, Formatter};

use world::World;

use crate::faults::Direction;
use crate::faults::kind::{Kind, Strike};
use crate::faults::links::{self, Links};
use crate::faults::supervisor::Site;
use crate::swarm::faults::{Class, Planner};

/// What the node sends is held back until a partition has another leader.
#[derive(Clone, Copy, Debug)]
pub struct MuteUntilReplaced;

impl Kind for MuteUntilReplaced {
    const NAME: &str = "mute-until-replaced";
    const KEEPS_DATA: bool = true;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Links, 20, 2, |_| MuteUntilReplaced);
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        let links = links::between(strike.hit, &strike.other_nodes(), Direction::Out);
        cut_until_replaced(
            strike.world,
            strike.site,
            links,
            leader_changes(strike.site),
        );
        strike.count();
    }
}

impl Display for MuteUntilReplaced {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("cannot send until a leader changes")
    }
}

/// How often a partition or the quorum has got another leader.
fn leader_changes(site: &Site) -> u64 {
    site.history.count_of("leader-changed") + site.history.count_of("controller-changed")
}

/// Interrupts the links until there were more leader changes than `before`.
fn cut_until_replaced(world: &mut World, site: &Site, links: Links, before: u64) {
    if leader_changes(site) > before {
        return links::free(world, site, &links);
    }
    for (from, to) in &links {
        world.cut_link(*from, *to);
    }
    site.later(world, 50, move |world, site| {
        cut_until_replaced(world, site, links, before)
    });
}
