//! Faults that interrupt links between machines. Bytes wait, and arrive when the link is back.

use world::{NodeId, World};

use super::Direction;
use super::process::{DiskIn, Server};
use super::supervisor::Site;

/// Directions of links, each from a machine to another.
pub(super) type Links = Vec<(NodeId, NodeId)>;

/// The links between the nodes that are hit and other machines.
pub(super) fn between(hit: &[Server], others: &[NodeId], direction: Direction) -> Links {
    let mut links = Links::new();
    for server in hit {
        for other in others {
            links.extend((direction != Direction::In).then_some((server.machine, *other)));
            links.extend((direction != Direction::Out).then_some((*other, server.machine)));
        }
    }
    links
}

/// Interrupts the links for `ms`.
pub(super) fn cut(world: &mut World, site: &Site, links: Links, ms: u64) {
    for (from, to) in &links {
        world.cut_link(*from, *to);
    }
    site.later(world, ms, move |world, site| free(world, site, &links));
}

pub(super) fn free(world: &mut World, site: &Site, links: &Links) {
    // Clients must not reach a node on a borrowed disk.
    if site.fragile().state().disk_in != DiskIn::Empty {
        for (from, to) in links {
            world.free_link(*from, *to);
        }
    }
}
