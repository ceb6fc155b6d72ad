//! Checks that background work ends when the input does (V26).
//!
//! Work is each event of a replica, each fsync, rename and removal of a file, each change of the metadata, and each
//! object that comes or goes. So a loop is found whatever it does, unless it pauses for longer than [`REST_NS`].
//! Only the probes of disks, with their generations, and the custody of the bucket go on for ever.

use std::collections::BTreeSet;

use storage::format::names::GENERATION_PREFIX;
use tier::key::Key;
use world::World;
use world::tap::Tapped;

use super::METADATA_DIR;
use crate::faults::ambush::FileKind;
use crate::history::{History, Inner, METADATA};
use crate::oracles::log::partition_in;

/// So long the nodes must do nothing. Most of their timers are shorter in a scenario.
const REST_NS: u64 = 2_000_000_000;

/// The last work since the clients have finished.
#[derive(Debug, Default)]
pub(crate) struct Rest {
    at_ns: u64,
    work: String,
    objects: BTreeSet<String>,
}

/// Notes what a node has done, if the run waits for rest.
pub(super) fn note(world: &World, history: &History, tapped: &Tapped) {
    if matches!(tapped, Tapped::Sent(..)) || history.lock().rest.is_none() {
        return;
    }
    let on_file = |verb: &str, path: &str| {
        let is_routine = path.starts_with(METADATA_DIR)
            || FileKind::of(path) == Some(FileKind::Probe)
            || path.contains(GENERATION_PREFIX);
        (!is_routine).then(|| format!("{verb} {path}"))
    };
    let (node, work) = match tapped {
        Tapped::Sent(..) => return,
        Tapped::Renamed(node, path) => (node, on_file("writing", &path.to_string_lossy())),
        Tapped::Removed(node, path) => (node, on_file("removing", &path.to_string_lossy())),
        Tapped::Syncing(node, file) => {
            let path = world.path_of(*node, *file);
            (node, path.and_then(|it| on_file("syncing", &it)))
        }
        Tapped::Reported(event) => {
            let is_routine = partition_in(&event.seen) == Some(METADATA);
            (
                &event.node,
                (!is_routine).then(|| format!("reporting {:?}", event.seen)),
            )
        }
    };
    if let Some((rest, work)) = history.lock().rest.as_mut().zip(work) {
        rest.at_ns = world.now_ns();
        rest.work = format!("{} to stop {work}", world.node_name(*node));
    }
}

impl Inner {
    /// The last work, unless the nodes have rested since. The first call begins the wait.
    pub(crate) fn unrest(&mut self, now_ns: u64) -> Vec<String> {
        let keys = (self.tiers.iter()).flat_map(|it| it.bucket.objects().into_keys());
        let objects = BTreeSet::from_iter(
            keys.filter(|it| matches!(Key::parse(it), Some(Key::Object(_) | Key::Shared(_)))),
        );
        let rest = self.rest.get_or_insert_with(|| Rest {
            at_ns: now_ns,
            ..Rest::default()
        });
        if let Some(key) = objects.symmetric_difference(&rest.objects).next() {
            rest.at_ns = now_ns;
            rest.work = format!("the nodes to stop writing and deleting objects such as {key}");
        }
        if let Some(record) = self.catalog.last_change.take() {
            rest.at_ns = now_ns;
            rest.work = format!("the controller to stop writing records such as {record:?}");
        }
        rest.objects = objects;
        Vec::from_iter((now_ns < rest.at_ns + REST_NS).then(|| rest.work.clone()))
    }
}
