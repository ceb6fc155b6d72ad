//! Faults that put another disk into a single node's machine: of another node, of another cluster, of
//! an unknown owner, or an empty one.
//!
//! The checks follow `docs/operating/disks.md`. The broker must not start on a directory of
//! another node or cluster, or on one with logs and no `meta.properties`. It formats an empty
//! directory as a new node of a new cluster, with new ids.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::{Disk, Env, File, OpenMode, OpenOptions};
use world::{NodeId, SimEnv, World};

use super::kinds::Whose;
use super::process::{DiskIn, Server};
use super::supervisor::Site;
use super::{Fault, Planned};
use crate::cluster::CLUSTER;
use crate::oracles::about;

const META: &str = "/data/meta.properties";
const OTHER_CLUSTER: &str = "wsLCwsLCwsLCwsLCwsLCwg";
const OTHER_DIRECTORY: &str = "0dHR0dHR0dHR0dHR0dHR0Q";

/// Machines with the other disks, one for each kind.
#[derive(Clone, Debug, Default)]
pub struct Spares(Arc<Vec<(Option<Whose>, NodeId)>>);

impl Spares {
    fn of(&self, whose: Option<Whose>) -> Option<NodeId> {
        let found = self.0.iter().find(|(known, _)| *known == whose);
        found.map(|(_, node)| *node)
    }
}

/// Before the run starts, prepares the disks for the faults of a scenario.
///
/// # Errors
/// The simulated world fails.
pub fn prepare_disks(world: &mut World, faults: &[Planned]) -> Result<Spares, world::Failure> {
    let mut spares = Vec::new();
    for planned in faults {
        let whose = match planned.fault {
            Fault::ForeignDisk(it) => Some(it.whose),
            Fault::EmptyDisk(_) => None,
            _ => continue,
        };
        if spares.iter().any(|(known, _)| *known == whose) {
            continue;
        }
        let name = format!("spare-{}", spares.len());
        let node = world.add_node(&name, move |env: SimEnv| async move {
            // The disk can have faults, so try until it works.
            while let Some(whose) = whose
                && prepare(&env, whose).await.is_none()
            {}
        });
        world.start(node);
        spares.push((whose, node));
    }
    for (_, node) in &spares {
        world.run_until(Duration::from_secs(600), |world| !world.is_running(*node))?;
    }
    Ok(Spares(Arc::new(spares)))
}

/// Prepares a directory. Returns `None` if a disk operation fails.
async fn prepare(env: &SimEnv, whose: Whose) -> Option<()> {
    let disk = env.disk();
    let log = Path::new("/data/load-0-0");
    disk.create_dir_all(log).await.ok()?;
    let options = OpenOptions {
        write: true,
        create: true,
        exclusive: false,
        mode: OpenMode::Buffered,
    };
    let segment = log.join("00000000000000000000.log");
    let file = disk.open(&segment, options).await.ok()?;
    file.sync(env::SyncKind::All).await.ok()?;
    for dir in ["/data/load-0-0", "/data", "/"] {
        disk.sync_dir(Path::new(dir)).await.ok()?;
    }
    let (node, cluster) = match whose {
        Whose::OtherNode => (2, CLUSTER),
        Whose::OtherCluster => (1, OTHER_CLUSTER),
        Whose::Nobody => return Some(()),
    };
    // A directory that already has logs would not be formatted, so write the file directly.
    let text = format!(
        "version=1\ncluster.id={cluster}\nnode.id={node}\ndirectory.id={OTHER_DIRECTORY}\n"
    );
    let file = disk.open(Path::new(META), options).await.ok()?;
    file.write_at(0, vec![text.into()]).await.ok()?;
    file.sync(env::SyncKind::All).await.ok()?;
    disk.sync_dir(Path::new("/data")).await.ok()
}

/// Replaces the broker's disk by that of `whose` or by an empty one, and puts it back later.
pub(super) fn put_in(
    world: &mut World,
    site: &Site,
    server: &Server,
    name: &'static str,
    whose: Option<Whose>,
    ms: u64,
) {
    let kind = whose.map_or(DiskIn::Empty, |_| DiskIn::Foreign);
    let Some(spare) = site.spares.of(whose) else {
        return;
    };
    if server.state().disk_in != DiskIn::Own {
        return;
    }
    site.history.exercised(name);
    swap(world, site, server, spare);
    server.state().disk_in = kind;
    server.state().own_identity = own_identity(world, spare);
    if kind == DiskIn::Empty {
        // Clients must not reach the new node, because what they write there is lost with its disk.
        for client in site.clients().iter() {
            world.cut_link(*client, server.machine);
            world.cut_link(server.machine, *client);
        }
    }
    let server = server.clone();
    site.later(world, ms, move |world, site| {
        give_back(world, site, &server)
    });
}

/// The `meta.properties` of the broker's own disk.
fn own_identity(world: &World, spare: NodeId) -> Option<String> {
    let bytes = world.durable_bytes(spare, Path::new(META))?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Puts the broker's own disk back, if another one is in.
pub fn give_back(world: &mut World, site: &Site, server: &Server) {
    let kind = server.state().disk_in;
    let spare = match kind {
        DiskIn::Own => return,
        DiskIn::Foreign | DiskIn::Empty => server.state().spare,
    };
    let Some(spare) = spare else { return };
    if kind == DiskIn::Empty {
        judge_empty(world, site, server);
    }
    swap(world, site, server, spare);
    server.state().disk_in = DiskIn::Own;
    if kind == DiskIn::Empty {
        world.empty_disk(spare);
        for client in site.clients().iter() {
            world.free_link(*client, server.machine);
            world.free_link(server.machine, *client);
        }
    }
}

fn swap(world: &mut World, site: &Site, server: &Server, spare: NodeId) {
    // Only durable data moves with the disk.
    site.crash(world, server, true, 5);
    world.lose_power(spare);
    world.swap_disks(server.machine, spare);
    server.state().spare = Some(spare);
}

/// The broker on the empty disk must be another node of another cluster.
fn judge_empty(world: &World, site: &Site, server: &Server) {
    let Some(bytes) = world.visible_bytes(server.machine, Path::new(META)) else {
        return;
    };
    let text = String::from_utf8_lossy(&bytes).into_owned();
    let Some(own) = server.state().own_identity.clone() else {
        return;
    };
    let line = |text: &str, key: &str| {
        let found = text.lines().find(|line| line.starts_with(key));
        found.map(str::to_owned)
    };
    let told = line(&text, "cluster.id=").is_some() && line(&text, "directory.id=").is_some();
    if told {
        site.history.exercised("empty-disk-is-new");
    }
    let keys: &[&str] = if server.state().has_cluster_id {
        &["directory.id="]
    } else {
        &["directory.id=", "cluster.id="]
    };
    for key in keys {
        let same = told && line(&text, key) == line(&own, key);
        let _about = about::node(server.id);
        site.history.judge("L14", !same, || {
            format!("on an empty disk the broker says of itself {text:?}, as on its own")
        });
    }
}
