//! All voters lose their disks, and found a cluster with the old id. A broker must not follow them,
//! because it has the last copy of the metadata.

use std::collections::BTreeSet;
use std::time::Duration;

use world::World;

use super::process::Server;
use super::supervisor::Site;
use crate::history::METADATA;
use crate::oracles::about;
use crate::scenario::{Cluster, Role};

/// Enough for the founding, and for a broker to register.
const WAIT: Duration = Duration::from_secs(3);
const RESTARTS_MAX: i32 = 4;

/// This is the last step of a run, because the other checks cannot follow a second cluster.
///
/// # Errors
/// The simulated world fails.
pub fn found_again(
    world: &mut World,
    site: &Site,
    cluster: &Cluster,
) -> Result<(), world::Failure> {
    site.history.lock().judge.is_suspended = true;
    world.tap(0, |_, _| {});
    let (mut voters, mut brokers) = (Vec::new(), Vec::new());
    for (server, node) in site.servers.iter().zip(&cluster.nodes) {
        if cluster.founders().contains(&server.id) {
            site.replace_disk(world, server, 0);
            voters.push(server);
            continue;
        }
        site.crash(world, server, false, 0);
        server.state().is_lost = true;
        let logs = logs_of(world, server);
        // A broker without replicas has nothing to lose, and a voter must not wait for a leader.
        if node.role == Role::Broker && !logs.is_empty() {
            brokers.push((server, logs));
        }
    }
    let result = raise_epoch(world, site, &voters).and_then(|()| {
        for (server, _) in &brokers {
            server.state().is_lost = false;
        }
        world.run_for(WAIT)
    });
    site.history.lock().judge.is_suspended = false;
    result?;
    for (server, before) in brokers {
        site.history.exercised("founded-again");
        let (after, serves) = (logs_of(world, server), server.state().is_serving);
        site.history.judge("C6", after == before && !serves, || {
            let _about = about::node(server.id);
            let id = server.id.0;
            format!("node {id} follows a new quorum with the old cluster id: it had {before:?}, and has {after:?}")
        });
    }
    Ok(())
}

/// Restarts the voters, because a broker ignores a quorum whose epoch is lower than its own.
fn raise_epoch(world: &mut World, site: &Site, voters: &[&Server]) -> Result<(), world::Failure> {
    let newest = site.history.lock().registers[&METADATA].newest_leader();
    for _ in 0..newest.map_or(0, |(_, epoch, _)| epoch.min(RESTARTS_MAX)) {
        for _ in 0..30 {
            if !voters.iter().all(|it| it.state().is_serving) {
                world.run_for(WAIT / 30)?;
            }
        }
        for voter in voters {
            site.crash(world, voter, false, 0);
        }
    }
    Ok(())
}

/// The names of the node's logs of the load.
fn logs_of(world: &World, server: &Server) -> BTreeSet<String> {
    let paths = world.files(server.machine).into_keys();
    let dirs =
        paths.filter_map(|path| Some(path.strip_suffix(".log")?.split('/').nth(2)?.to_owned()));
    // The name of a log that is set aside, moved or deleted has a dot.
    dirs.filter(|dir| dir.starts_with("load-") && !dir.contains('.'))
        .collect()
}
