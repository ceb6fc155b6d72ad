//! Checks the order in which a log gives up a segment: the snapshot of its producers becomes durable,
//! then a `log-state` without the segment, and then its file goes.
//!
//! A wrong order shows only if a power loss keeps a later name and loses an earlier one. These checks
//! need no power loss.

use std::path::Path;

use storage::format::names::{self, parse_segment_file};
use storage::format::producer_snapshot;
use storage::format::state::{StateFile, Truncation};
use world::{NodeId, World};

use crate::history::History;
use crate::oracles::about;

/// If `path` is a new `log-state`, a durable snapshot must cover the deleted segments that it drops.
pub(super) fn judge_state(world: &World, history: &History, node: NodeId, path: &Path) {
    let _about = about::partition_of_file(path);
    if !path.ends_with(names::STATE) {
        return;
    }
    let Some((old, new)) = unsynced_change(world, node, path) else {
        return;
    };
    let is_kept = |base| new.segments.iter().any(|row| row.base == base);
    let mut deleted = old
        .segments
        .iter()
        .filter(|row| row.next <= new.log_start.0);
    let last = deleted.rfind(|row| row.size > 0 && !is_kept(row.base));
    let keeps_producers = new.truncation.is_none() && !new.identity.is_metadata();
    let Some(last) = last.filter(|_| keeps_producers) else {
        return;
    };
    let covers = |name: &String| {
        matches!(parse_segment_file(name), Some((at, names::SNAPSHOT)) if at >= last.next)
            && (world.bytes_of_durable_name(node, &path.with_file_name(name))).is_some()
    };
    let files = world.list(node, &path.with_file_name(""));
    history.judge("P7", files.iter().any(covers), || {
        let (path, base) = (path.display(), last.base);
        format!("{path} drops segment {base}, and no durable snapshot has its producers")
    });
}

/// If `path` is the `log-state` of a truncation, recovery must still learn of the deleted batches that the
/// snapshots remember. It can use only a snapshot from before the new last segment.
pub(super) fn judge_truncation(world: &World, history: &History, node: NodeId, path: &Path) {
    let state = (path.ends_with(names::STATE))
        .then(|| StateFile::decode(&world.visible_bytes(node, path)?).ok());
    let Some(state) = (state.flatten()).filter(|it| it.truncation == Some(Truncation::End)) else {
        return;
    };
    let last = state.recovery.segment;
    let first = state.segments.first().map_or(last, |row| row.base);
    let (mut remembers, mut is_usable) = (false, false);
    for name in world.list(node, &path.with_file_name("")) {
        if let Some((at, names::SNAPSHOT)) = parse_segment_file(&name)
            && at >= first
            && let Some(bytes) = world.bytes_of_durable_name(node, &path.with_file_name(&name))
        {
            let mut rows = producer_snapshot::decode(&bytes).into_iter().flatten();
            remembers |= rows.any(|row| (0..first).contains(&row.last_offset.0));
            is_usable |= at <= last;
        }
    }
    history.judge("P7", is_usable || !remembers, || {
        let path = path.display();
        format!("{path} cuts the log back before all snapshots with producers before {first}")
    });
}

/// If `path` is a segment that was just deleted or replaced, no older `log-state` may need it.
pub(super) fn judge_segment(world: &World, history: &History, node: NodeId, path: &Path) {
    let _about = about::partition_of_file(path);
    let name = path.file_name().and_then(|it| it.to_str());
    let Some((base, names::LOG)) = name.and_then(parse_segment_file) else {
        return;
    };
    // A directory with this suffix is never opened as a log: a start deletes it.
    let dir = path.parent().and_then(Path::to_str);
    if dir.is_some_and(|it| it.ends_with(names::DELETE_SUFFIX)) {
        return;
    }
    let Some((old, new)) = unsynced_change(world, node, &path.with_file_name(names::STATE)) else {
        return;
    };
    let needed = old.segments.iter().find(|row| row.base == base);
    history.judge(
        "L6",
        needed.is_none_or(|row| new.segments.contains(row)),
        || {
            let path = path.display();
            format!("{path} is gone, and a power loss can bring back a log-state that needs it")
        },
    );
}

/// The durable `log-state` and the newest one, if they differ and both can be read.
fn unsynced_change(world: &World, node: NodeId, path: &Path) -> Option<(StateFile, StateFile)> {
    let old = world.bytes_of_durable_name(node, path)?;
    let new = world.visible_bytes(node, path).filter(|new| *new != old)?;
    StateFile::decode(&old)
        .ok()
        .zip(StateFile::decode(&new).ok())
}
