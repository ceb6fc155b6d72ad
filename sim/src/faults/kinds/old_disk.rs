//! The fault `old-disk`.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use serde::{Deserialize, Serialize};
use world::World;
use world::seed::Draw;

use crate::faults::kind::{Kind, Strike};
use crate::faults::process::Server;
use crate::faults::supervisor::Site;
use crate::swarm::faults::{Class, Planner, down};

const META: &str = "/data/meta.properties";
/// How often the fault looks whether the other voters have caught up.
const RETRY_MS: u64 = 20;

/// The node is killed for a snapshot of its disk. Later it loses power, and returns with that snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OldDisk {
    /// How old the snapshot is when it is restored.
    pub age_ms: u64,
    /// The time until the start with the old disk.
    pub down_ms: u64,
    /// If it is set, the other nodes lose power at the same moment, and start after this time.
    pub others_down_ms: Option<u64>,
}

impl Kind for OldDisk {
    const NAME: &str = "old-disk";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Losses, 50, 1, |rng| OldDisk {
            age_ms: rng.magnitude(200, 3_000),
            down_ms: down(rng),
            others_down_ms: rng.chance(750_000).then(|| down(rng)),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        if !strike.site.is_founded() {
            return;
        }
        let fault = *self;
        strike.each_node(|world, site, server| {
            // An absent directory is not part of the disk, and the world keeps it there.
            if server.state().absence.is_some() {
                return;
            }
            site.crash(world, server, false, 1);
            let identity = world.visible_bytes(server.machine, Path::new(META));
            let (disk, logs) = (
                world.snapshot_disk(server.machine),
                site.history.snapshot(server.id),
            );
            let (server, voters) = (server.clone(), site.history.voter_changes());
            let restore = move |world: &mut World, site: &Site| {
                // With another directory id or other voters, the snapshot would be the disk of a stranger.
                if world.visible_bytes(server.machine, Path::new(META)) == identity
                    && site.history.voter_changes() == voters
                    && server.state().absence.is_none()
                {
                    fault.stop_nodes(world, site, &server);
                    disk(world);
                    site.history.restored(server.id, logs);
                    site.history.exercised(Self::NAME);
                }
            };
            when_voters_agree(world, site, fault.age_ms, Box::new(restore));
        });
    }
}

impl OldDisk {
    fn stop_nodes(self, world: &mut World, site: &Site, old: &Server) {
        for server in site.servers.iter() {
            let down_ms = (server.id == old.id).then_some(self.down_ms);
            if let Some(down_ms) = down_ms.or(self.others_down_ms) {
                site.crash(world, server, true, down_ms);
            }
        }
    }
}

/// Raft promises nothing for a record that only a minority still has. So the disk goes back while all voters have the
/// committed metadata.
fn when_voters_agree(
    world: &mut World,
    site: &Site,
    ms: u64,
    action: Box<dyn FnOnce(&mut World, &Site) + Send>,
) {
    site.later(world, ms, move |world, site| {
        match site.history.voters_agree() {
            true => action(world, site),
            false => when_voters_agree(world, site, RETRY_MS, action),
        }
    });
}

impl Display for OldDisk {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "returns {} ms later with its disk as it is now",
            self.age_ms
        )?;
        match self.others_down_ms {
            Some(_) => f.write_str(", after a power loss of all nodes"),
            None => Ok(()),
        }
    }
}
