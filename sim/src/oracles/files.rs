//! Compares the segment files of the replicas at the end of a run, byte for byte. Unlike the
//! register, it does not rely on the checksums that nodes report.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use records::{BatchHeader, Batches};
use storage::format::names;
use storage::format::state::StateFile;
use types::Uuid;
use world::{NodeId, World};

use crate::faults::supervisor::Site;
use crate::history::{History, partition_of};
use crate::oracles::about;
use crate::scenario::Scenario;

/// Compares the committed batches of the load and of the coordinators on all undamaged replicas that
/// are up to date.
pub fn compare(world: &World, site: &Site) {
    let history = &site.history;
    let mut first = BTreeMap::new();
    for server in site.servers.iter() {
        for path in world.files(server.machine).into_keys() {
            let at = partition_in(&path)
                .and_then(|(topic, index)| Some(partition_of(topic_id(history, topic)?, index)));
            let Some(at) = at.filter(|at| {
                history.asking(*at, server.id).is_up_to_date
                    && !history.lock().ledger.has_lost(at)
                    && !history.lock().has_damaged_log(server.id, *at)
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
                .filter(|it| !is_rewritten(it.header()))
            {
                let offset = batch.header().base_offset.0;
                let (other, known) = first
                    .entry((at, offset))
                    .or_insert_with(|| (server.id, batch.clone()));
                if *other != server.id {
                    history.exercised("batch-compared-on-disk");
                    history.judge("R13", known.bytes() == batch.bytes(), || {
                        let _about = about::record(at, offset);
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

/// Compares the newest values of each compacted table, on the replicas that are up to date.
pub fn compare_tables(world: &World, site: &Site, scenario: &Scenario) {
    let history = &site.history;
    // A move between directories can leave an old copy.
    if scenario.cluster.second_log_dir {
        return;
    }
    // Retention deletes at another offset on each replica.
    for table in scenario
        .tables
        .iter()
        .filter(|it| !it.configs.contains_key("retention.bytes"))
    {
        let topic = history.lock().catalog.image.topic(&table.topic).cloned();
        let Some((at, isr)) =
            topic.and_then(|it| Some((it.id_of(0), it.partition(0)?.isr.clone())))
        else {
            continue;
        };
        // The replicas of a tiered table have only its newest records.
        if history.lock().ledger.has_lost(&at) || history.lock().catalog.image.head(at).is_some() {
            continue;
        }
        let copies: Vec<_> = site
            .servers
            .iter()
            .filter(|it| !history.lock().has_damaged_log(it.id, at))
            .filter(|it| isr.contains(&it.id) && history.asking(at, it.id).is_up_to_date)
            .map(|it| {
                (
                    it.id,
                    newest_values(world, it.machine, &table.topic, history.committed_end(at)),
                )
            })
            .collect();
        for pair in copies.windows(2) {
            history.judge("X9", pair[0].1 == pair[1].1, || {
                let _about = about::partition((table.topic.as_str(), 0));
                format!(
                    "the keys of {} are at other offsets on two nodes: {pair:?}",
                    table.topic
                )
            });
        }
    }
}

/// The offset of each key that has a value, in the records of partition 0 before `end`.
fn newest_values(world: &World, node: NodeId, topic: &str, end: i64) -> BTreeMap<Bytes, i64> {
    let mut log = BTreeMap::new();
    for path in world
        .files(node)
        .into_keys()
        .filter(|it| partition_in(it) == Some((topic, 0)))
    {
        for batch in Batches::new(world.written_bytes(node, path.as_ref())).map_while(Result::ok) {
            let records = batch.records(16 << 20).into_iter().flatten().flatten();
            log.extend(records.filter_map(|it| Some((it.offset.0, (it.key?, it.value)))));
        }
    }
    let mut table = BTreeMap::new();
    for (offset, (key, value)) in log.range(..end) {
        match value {
            Some(_) => table.insert(key.clone(), *offset),
            None => table.remove(key),
        };
    }
    table
}

fn topic_id(history: &History, topic: &str) -> Option<Uuid> {
    match metadata::names::is_internal(topic) {
        true => history.lock().catalog.image.topic(topic).map(|it| it.id),
        false => history.topic(topic).map(|it| it.id),
    }
}

/// Whether compaction has changed the batch. Each replica compacts at its own time.
fn is_rewritten(header: &BatchHeader) -> bool {
    header.records_count <= header.last_offset_delta || header.delete_horizon().is_some()
}

/// The directories of replicas that were moved away or deleted, on nodes whose disks have always worked.
#[must_use]
pub fn leftovers(world: &World, site: &Site) -> Vec<String> {
    // With damage, the catalog can be behind, and a node may not know whose directory it has.
    let has_damage = site.history.lock().has_damage();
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
            let is_deleted = dir.rsplit_once('-').is_some_and(|(topic, index)| {
                index.parse::<i32>().is_ok() && inner.catalog.has_known(topic) && !has_damage
            });
            if partition.map_or(is_deleted, |it| !it.replicas.contains(&server.id)) {
                left.push(format!("node {} to delete {dir}", server.id.0));
            }
        }
    }
    left
}

/// The closed segments that end before the start of their logs, unless an error has hit those logs.
#[must_use]
pub fn outdated_segments(world: &World, site: &Site) -> Vec<String> {
    let has_damage = site.history.lock().has_damage();
    let inner = site.history.lock();
    let mut left = Vec::new();
    let is_sound = |id| !(has_damage && id == site.fragile().id);
    for server in site.servers.iter().filter(|it| is_sound(it.id)) {
        for data in crate::cluster::LOG_DIRS.iter().map(Path::new) {
            for dir in world.list(server.machine, data) {
                let path = data.join(&dir);
                if inner.has_good_files_in(server.id, Some(&path))
                    && let Some(base) = outdated_segment(world, server.machine, &path)
                {
                    left.push(format!(
                        "node {} to delete segment {base} of {dir}",
                        server.id.0
                    ));
                }
            }
        }
    }
    left
}

/// The base offset of the oldest such segment, if `dir` is the log of a topic.
fn outdated_segment(world: &World, node: NodeId, dir: &Path) -> Option<i64> {
    let state = StateFile::decode(&world.visible_bytes(node, &dir.join(names::STATE))?).ok()?;
    let (files, active) = (world.list(node, dir), state.recovery.segment);
    let parsed = files.iter().filter_map(|it| names::parse_segment_file(it));
    let mut closed = parsed.filter(|(base, kind)| *kind == names::LOG && *base < active);
    let (base, end) = (closed.next()?.0, closed.next().map_or(active, |it| it.0));
    let is_of_topic = dir.ends_with(state.identity.dir_name()) && !state.identity.is_metadata();
    (is_of_topic && end <= state.log_start.0).then_some(base)
}

/// The topic and the partition of a segment file.
fn partition_in(path: &str) -> Option<(&str, i32)> {
    let dir = path.strip_suffix(".log")?.split('/').nth(2)?;
    let (topic, index) = dir.rsplit_once('-')?;
    Some((topic, index.parse().ok()?))
}
