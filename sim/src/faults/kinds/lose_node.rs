//! The fault `lose-node`.

use std::fmt::{self, Display, Formatter};

use crate::faults::kind::{Kind, Strike};
use crate::scenario::Role;
use crate::swarm::faults::{Class, Planner};

/// The node's machine and its disk are gone for good.
#[derive(Clone, Copy, Debug)]
pub struct LoseNode;

impl Kind for LoseNode {
    const NAME: &str = "lose-node";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        let cluster = plan.cluster;
        if cluster.replicas() > cluster.min_isr()
            || cluster.nodes[cluster.fragile].role == Role::Controller
        {
            plan.add(Class::Losses, 10, 1, |_| LoseNode);
        }
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        if strike.site.is_founded() {
            strike.each_process(|world, site, server| {
                site.replace_disk(world, server, 0);
                server.state().is_lost = true;
            });
        }
    }
}

impl Display for LoseNode {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("is gone for good")
    }
}
