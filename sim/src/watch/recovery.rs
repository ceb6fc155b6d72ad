//! Checks the files that recovery believes, at the moment when a node writes them.
//!
//! `log-state`, a claim and a checkpoint each say that a segment is durable up to some place. If one is
//! written too early, only a power loss in the next milliseconds shows it. These checks need none.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use env::Seen;
use records::{BatchHeader, Batches};
use storage::format::claims::Claims;
use storage::format::state::{CleanMarker, StateFile, Truncation};
use storage::{format::names, format::producer_snapshot, write::journal};
use types::{NextOffset, Offset, TopicPartition};
use world::{NodeId, SeenAt, World};

use crate::cluster::LOG_DIRS;
use crate::history::{History, METADATA};
use crate::oracles::about;
use crate::oracles::log::show;
use crate::scenario::node_id;

/// A larger journal takes long to read, and seldom uses a place again.
const CHECKED_JOURNAL_BYTES_MAX: u64 = 512 << 10;

#[derive(Default)]
pub(super) struct RecoveryFiles {
    /// The durable ends that nodes have reported. The newest records can be in a journal only.
    synced: BTreeMap<(NodeId, TopicPartition), NextOffset>,
    /// The logs that had the marker of a clean stop when their node started, until they are opened.
    marked: BTreeSet<(NodeId, TopicPartition)>,
    /// The newest process of each node. Its first event is about the metadata log, before others open.
    processes: BTreeMap<NodeId, u32>,
    /// The logs that have reported damage.
    broken: BTreeSet<(NodeId, TopicPartition)>,
}

impl RecoveryFiles {
    /// Checks a file that has just got its name, on a disk without damage.
    pub fn renamed(&self, world: &World, history: &History, node: NodeId, path: &Path) {
        let is_checkpoint = path.ends_with(names::CHECKPOINT);
        let is_snapshot = path.extension() == Some(names::SNAPSHOT.as_ref());
        if !is_checkpoint && !is_snapshot && !path.ends_with(names::STATE) {
            return;
        }
        let Some(state) = self.sound_state(world, node, path) else {
            return;
        };
        judge_segments(world, history, (node, path), &state);
        if is_snapshot {
            return judge_producers(world, history, (node, path), &state);
        }
        judge_cut(world, history, (node, path), &state);
        let (end, last) = (state.recovery, state.segments.last());
        let first = state.segments.first().map_or(end.segment, |row| row.base);
        let is_compacting = || {
            let files = world.list(node, &path.with_file_name(""));
            files.iter().any(|it| it.contains(names::COMPACTED))
        };
        let place = match last {
            // Its segment can be deleted by now. Recovery then ignores it.
            _ if is_checkpoint => checkpoint_place(&world.written_bytes(node, path))
                .filter(|(segment, _)| *segment >= first),
            // `log-state` names a compacted segment before that gets its place.
            Some(row) if end.position == 0 && !is_compacting() => Some((row.base, row.size)),
            _ => Some((end.segment, end.position)),
        };
        if let Some(place) = place {
            judge_durable(world, history, node, path, place);
        }
    }

    /// Checks the newest claim in a file whose sync begins, on a disk without damage.
    pub fn claiming(&self, world: &World, history: &History, node: NodeId, path: &Path) {
        let _about = about::partition_of_file(path);
        let Some(state) = self.sound_state(world, node, path) else {
            return;
        };
        let (bytes, log) = (world.written_bytes(node, path), &state.identity);
        let Claims::Intact(Some(claim)) =
            Claims::decode(Some(&bytes), log.seed(), state.claims_floor)
        else {
            return;
        };
        let (confirmed, from) = (claim.confirmed, claim.digests_from);
        history.judge("L6", confirmed == claim.intended || from <= confirmed.position, || {
            format!("{} has no digests from {} to {from}, so damage there could pass for a torn write", path.display(), confirmed.position)
        });
        let synced = self.synced.get(&(node, log.topic_partition()));
        let end = match synced {
            // A node cannot start with a doubt about its metadata, so that log announces nothing.
            _ if log.is_metadata() => claim.intended,
            Some(synced) if claim.confirmed.offset <= *synced => return,
            _ => claim.confirmed,
        };
        judge_durable(world, history, node, path, (end.segment, end.position));
    }

    /// Checks an event of a log. `is_sound` tells whether the node's disk is without damage.
    pub fn reported(
        &mut self,
        world: &World,
        history: &History,
        at: TopicPartition,
        event: &SeenAt,
        is_sound: impl Fn() -> bool,
    ) {
        let _about = about::partition(at);
        let (node, process) = (event.node, event.incarnation);
        if self.processes.insert(node, process) != Some(process) {
            self.find_markers(world, node);
        }
        match event.seen {
            Seen::Synced { upto, .. } => drop(self.synced.insert((node, at), upto)),
            Seen::LogOpened { log_end, clean, .. } if at != METADATA => {
                self.synced.insert((node, at), log_end);
                // On a full disk, a clean stop leaves out the indexes. Then the start must scan.
                let has_room = || history.lock().has_good_files(node_id(node.index()), at);
                if self.marked.remove(&(node, at)) && is_sound() && has_room() {
                    history.judge("L15", clean, || {
                        format!(
                            "{} has the marker of a clean stop, and is scanned",
                            show(at)
                        )
                    });
                }
            }
            Seen::LogStart { log_start, .. } if at != METADATA && is_sound() => {
                self.judge_start(world, history, (node, at), log_start);
            }
            Seen::Faulty { to, .. } if self.broken.insert((node, at)) => {
                judge_damage(world, history, (node, at), to);
            }
            _ => {}
        }
    }

    /// A log reports a new start only when `log-state` has it, and the records before it are durable.
    fn judge_start(
        &self,
        world: &World,
        history: &History,
        (node, at): (NodeId, TopicPartition),
        start: Offset,
    ) {
        let files = LOG_DIRS.map(Path::new).into_iter().flat_map(|data| {
            let dirs = world.list(node, data).into_iter();
            dirs.map(|dir| data.join(dir).join(names::STATE))
        });
        let states = files.filter_map(|file| self.sound_state(world, node, &file));
        // A move between the directories can have left an outdated copy.
        let state = states
            .filter(|it| it.identity.topic_partition() == at)
            .max_by_key(|it| it.log_start);
        if let (Some(state), Some(synced)) = (state, self.synced.get(&(node, at))) {
            history.judge(
                "L9",
                start <= state.log_start && start.end_before() <= *synced,
                || {
                    format!(
                        "{} starts at offset {start}, but is durable from {} to {synced}",
                        show(at),
                        state.log_start
                    )
                },
            );
        }
    }

    fn find_markers(&mut self, world: &World, node: NodeId) {
        self.marked.retain(|(other, _)| *other != node);
        let data = Path::new(LOG_DIRS[0]);
        for dir in world.list(node, data) {
            let marker = data.join(dir).join(names::CLEAN);
            // A truncation deletes the marker after it has changed `log-state`.
            if world.visible_bytes(node, &marker).is_some()
                && let Some(state) = self.sound_state(world, node, &marker)
                && state.truncation.is_none()
            {
                self.marked.insert((node, state.identity.topic_partition()));
            }
        }
    }

    /// The `log-state` beside a file, unless the log has damage or is an unfinished copy.
    fn sound_state(&self, world: &World, node: NodeId, file: &Path) -> Option<StateFile> {
        let bytes = world.visible_bytes(node, &file.with_file_name(names::STATE))?;
        let state = StateFile::decode(&bytes).ok()?;
        let is_sound = file.parent()?.ends_with(state.identity.dir_name())
            && state.faulty.is_empty()
            && !(self.broken).contains(&(node, state.identity.topic_partition()));
        is_sound.then_some(state)
    }
}

/// Checks a journal whose sync begins, on a disk without damage.
pub(super) fn judge_journal(world: &World, history: &History, node: NodeId, path: &Path) {
    if world.file_len(node, path) > CHECKED_JOURNAL_BYTES_MAX {
        return;
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_whole = journal::has_needed_groups(&name, &world.written_bytes(node, path));
    history.judge("L6", is_whole, || {
        let id = node.index() + 1;
        format!("{name} on node {id} lacks a group that recovery would need")
    });
}

/// The segment and the position of a checkpoint. Its first part has the format of the marker.
fn checkpoint_place(bytes: &[u8]) -> Option<(i64, u32)> {
    let (len, rest) = bytes.get(8..)?.split_first_chunk()?;
    let marker = CleanMarker::decode(rest.get(..u64::from_be_bytes(*len) as usize)?)?;
    Some((marker.end.mark.segment, marker.end.mark.position))
}

/// `file` says that the segment beside it is durable up to `position`.
fn judge_durable(
    world: &World,
    history: &History,
    node: NodeId,
    file: &Path,
    (segment, position): (i64, u32),
) {
    let _about = about::partition_of_file(file);
    let name = names::segment_file(segment, names::LOG);
    let bytes = world.durable_bytes(node, &file.with_file_name(&name));
    let durable: usize = Batches::new(bytes.unwrap_or_default())
        .map_while(|batch| batch.ok().filter(|it| it.verify_crc().is_ok()))
        .map(|batch| batch.bytes().len())
        .sum();
    history.judge("L9", durable >= position as usize, || {
        format!(
            "{} on node {} says that {position} bytes of {name} are durable, and only {durable} are",
            file.display(),
            node.index() + 1
        )
    });
}

/// The base offsets of the segments beside `file`, in order.
fn segments(world: &World, (node, file): (NodeId, &Path)) -> Vec<i64> {
    let files = world.list(node, &file.with_file_name(""));
    let parsed = files.iter().filter_map(|it| names::parse_segment_file(it));
    let logs = parsed.filter(|(_, extension)| *extension == names::LOG);
    logs.map(|(base, _)| base).collect()
}

/// The headers in a segment beside `file`.
fn headers(world: &World, (node, file): (NodeId, &Path), base: i64) -> Vec<BatchHeader> {
    let path = file.with_file_name(names::segment_file(base, names::LOG));
    let batches = Batches::new(world.written_bytes(node, &path)).map_while(Result::ok);
    batches.map(|batch| *batch.header()).collect()
}

/// Recovery would miss a segment that is deleted while `log-state` names it. It would set a segment
/// aside if an older `log-state` replaced the one that names it.
fn judge_segments(world: &World, history: &History, place: (NodeId, &Path), state: &StateFile) {
    let _about = about::partition(state.identity.topic_partition());
    let found = segments(world, place);
    let mut rows = state.segments.iter();
    let missing = rows.find(|row| row.size > 0 && !found.contains(&row.base));
    history.judge("L6", missing.is_none(), || {
        let (at, id) = (state.identity.topic_partition(), place.0.index() + 1);
        format!("{} on node {id} has no file for {missing:?}", show(at))
    });
    let is_known = |base: &i64| *base <= state.recovery.segment || state.truncation.is_some();
    history.judge("L6", found.iter().all(is_known), || {
        let (at, id) = (state.identity.topic_partition(), place.0.index() + 1);
        format!(
            "{} on node {id} has segments after the end in log-state: {found:?}",
            show(at)
        )
    });
}

/// A snapshot of producers names batches of the log. Only those in the segment before it are compared.
fn judge_producers(world: &World, history: &History, place: (NodeId, &Path), state: &StateFile) {
    let _about = about::partition(state.identity.topic_partition());
    let ((node, path), at) = (place, state.identity.topic_partition());
    let rows = producer_snapshot::decode(&world.written_bytes(node, path)).unwrap_or_default();
    // A follower can have the producers of a leader whose records were lost later.
    if history.lock().is_shared(at) {
        return;
    }
    let Some(last) = rows.iter().map(|row| row.last_offset.0).max() else {
        return;
    };
    let base = segments(world, place).into_iter().rfind(|it| *it <= last);
    for header in base.map_or(Vec::new(), |base| headers(world, place, base)) {
        let offsets = header.base_offset.0..header.next_offset().0;
        for row in rows.iter().filter(|it| offsets.contains(&it.last_offset.0)) {
            history.judge("L5", row.producer_id == header.producer_id, || {
                format!("{} has {row:?}, and the log has {header:?}", path.display())
            });
        }
    }
}

/// A cut in a gap of compaction keeps all batches before the gap. No file has changed yet.
fn judge_cut(world: &World, history: &History, place: (NodeId, &Path), state: &StateFile) {
    let _about = about::partition(state.identity.topic_partition());
    let (id, at) = (node_id(place.0.index()), state.identity.topic_partition());
    let to = history.lock().cut_in_gap(id, at);
    // After an error of the disk, the files of an earlier compaction may still be there.
    let is_judged =
        state.truncation == Some(Truncation::End) && history.lock().has_good_files(id, at);
    let Some(to) = to.filter(|_| is_judged) else {
        return;
    };
    let (bases, end) = (segments(world, place), state.recovery.offset);
    let all = bases.iter().flat_map(|base| headers(world, place, *base));
    let kept = all.map(|it| it.next_offset()).filter(|it| *it <= to).max();
    history.judge("L6", kept <= Some(end), || {
        format!(
            "{} on node {} is cut to {to:?} and will end at {end:?}, but has batches up to {kept:?}",
            show(at),
            id.0
        )
    });
}

/// A single node with a damaged snapshot of the metadata uses an older one, or does not start. It
/// never forgets a topic. `path` is the new name of a file or a directory.
pub(super) fn judge_stray(world: &World, history: &History, node: NodeId, path: &Path) {
    let name = path.to_string_lossy();
    if name.starts_with("/data/load-") && name.ends_with(names::STRAY_SUFFIX) {
        let harms = world.harms(node);
        let is_excused = harms.iter().any(|it| !it.path.ends_with(".checkpoint"));
        history.judge("C6", is_excused, || {
            format!("{name} is set aside, and only a snapshot of the metadata was damaged")
        });
    }
}

/// A damaged `log-state` takes no records. Without it, only a torn write can pass for damage.
fn judge_damage(
    world: &World,
    history: &History,
    (node, at): (NodeId, TopicPartition),
    to: NextOffset,
) {
    let harms = world.harms(node);
    let is_synced = (history.topics().iter()).any(|it| it.id == at.topic_id && it.synced);
    let is_shared = history.lock().is_shared(at);
    let has_records = !harms.is_empty() && harms.iter().all(|it| it.path.ends_with(names::STATE));
    if has_records && is_synced && !is_shared {
        history.judge("L6", to.0 > history.committed_end(at), || {
            format!(
                "{} has a broken range before offset {}, and only log-state was damaged",
                show(at),
                to.0
            )
        });
    }
}
