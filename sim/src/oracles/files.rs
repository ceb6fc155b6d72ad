//! Compares the segment files of the replicas at the end of a run, byte for byte. Unlike the
//! register, it does not rely on the checksums that nodes report.

use std::collections::BTreeMap;

use records::Batches;
use world::World;

use crate::faults::supervisor::Site;
use crate::history::partition_of;

/// Compares the committed batches of the load on all undamaged replicas that are up to date.
pub fn compare(world: &World, site: &Site) {
    let history = &site.history;
    let has_damage = history.lock().has_damage();
    let mut first = BTreeMap::new();
    for server in site
        .servers
        .iter()
        .filter(|it| !has_damage || it.id != site.fragile().id)
    {
        for path in world.files(server.machine).into_keys() {
            let at = partition_in(&path)
                .and_then(|(topic, index)| Some(partition_of(history.topic(topic)?.id, index)));
            let Some(at) = at.filter(|at| {
                history.asking(*at, server.id).is_up_to_date && !history.lock().ledger.has_lost(at)
            }) else {
                continue;
            };
            let (bytes, end) = (
                world.written_bytes(server.machine, path.as_ref()),
                history.committed_end(at),
            );
            // Allocated space follows the last batch.
            for batch in Batches::new(bytes)
                .map_while(Result::ok)
                .take_while(|it| it.header().base_offset.0 < end)
            {
                let offset = batch.header().base_offset.0;
                let (other, known) = first
                    .entry((at, offset))
                    .or_insert_with(|| (server.id, batch.clone()));
                if *other != server.id {
                    history.exercised("batch-compared-on-disk");
                    history.judge("R13", known.bytes() == batch.bytes(), || {
                        format!(
                            "{path} on node {} differs from node {} at offset {offset}",
                            server.id.0, other.0
                        )
                    });
                }
            }
        }
    }
}

/// The directories of replicas that were moved away, on nodes whose disks have always worked.
#[must_use]
pub fn leftovers(world: &World, site: &Site) -> Vec<String> {
    let inner = site.history.lock();
    let mut left = Vec::new();
    for server in site.servers.iter().filter(|it| inner.has_good_disk(it.id)) {
        for dir in crate::cluster::LOG_DIRS
            .iter()
            .flat_map(|dir| world.list(server.machine, dir.as_ref()))
        {
            let partition = dir.rsplit_once('-').and_then(|(topic, index)| {
                inner
                    .catalog
                    .image
                    .topic(topic)?
                    .partition(index.parse().ok()?)
            });
            if partition.is_some_and(|it| !it.replicas.contains(&server.id)) {
                left.push(format!("node {} to delete {dir}", server.id.0));
            }
        }
    }
    left
}

/// The topic and the partition of a segment file.
fn partition_in(path: &str) -> Option<(&str, i32)> {
    let dir = path.strip_suffix(".log")?.split('/').nth(2)?;
    let (topic, index) = dir.rsplit_once('-')?;
    Some((topic, index.parse().ok()?))
}
