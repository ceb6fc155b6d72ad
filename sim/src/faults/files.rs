//! Damage and losses that are aimed at what the next start reads.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use storage::format::claims::Claims;
use storage::format::names;
use storage::format::state::StateFile;

use world::seed::Draw;
use world::{NodeId, Piece, World};

use super::ambush::FileKind;

const SECTOR: usize = 512;
/// The place of the leader epoch in a batch. It has four bytes, the lowest last.
const EPOCH_AT: u64 = 12;
/// The directory of the first partition of the load.
const FIRST_LOG: &str = "/data/load-0-0";

/// Takes the power. Up to a quarter of the unsynced sectors do not reach the disk, and all else does.
pub(super) fn lose_power_and_some_sectors(world: &mut World, machine: NodeId) {
    let mut dice = world.stream("lost sectors", world.now_ns());
    let (lost_ppm, mut is_lost) = (dice.between(50_000, 250_000) as u32, BTreeMap::new());
    world.lose_power_keeping(machine, |piece| match piece {
        Piece::Sector { file, sector } => {
            !*(is_lost.entry((file, sector))).or_insert_with(|| dice.chance(lost_ppm))
        }
        Piece::Name { .. } | Piece::Length { .. } => true,
    });
}

/// Damages a log shortly before its end. Returns false if there is no durable byte.
pub(super) fn damage_end(
    world: &mut World,
    machine: NodeId,
    (log, back): (usize, u64),
    unreadable: bool,
) -> bool {
    let is_log = |path: &&String| path.ends_with(".log") && !path.contains("/__cluster_metadata-");
    let files = world.files(machine);
    let ends: Vec<(PathBuf, u64)> = (files.keys().filter(is_log))
        .filter_map(|path| {
            let path = PathBuf::from(path);
            let bytes = world.written_bytes(machine, &path);
            // After the last batch there is allocated space, which is zeros.
            let last = bytes.iter().rposition(|byte| *byte != 0)?;
            Some((path, last as u64))
        })
        .collect();
    if ends.is_empty() {
        return false;
    }
    let (path, last) = &ends[log % ends.len()];
    // Nothing proves the leader epoch of a batch that was never synced. A flip in its lowest byte can give
    // an epoch that the partition has had, and recovery believes that.
    let proven = proven_bytes(world, machine, path).unwrap_or(0);
    let unproven: Vec<_> = (starts(&world.written_bytes(machine, path)))
        .filter(|start| *start >= proven && !unreadable)
        .map(|start| start as u64 + EPOCH_AT + 3)
        .collect();
    // Only durable bytes can be damaged.
    let mut places = (0..)
        .map_while(|sector| last.checked_sub(back + sector * 512))
        .take(16)
        .filter(|offset| !unproven.contains(offset));
    places.any(|offset| damage(world, machine, path, offset, unreadable))
}

/// Flips a bit in the three high bytes of an unproven leader epoch. Returns false if there is none.
pub(super) fn damage_epoch(world: &mut World, machine: NodeId) -> bool {
    let mut dice = world.stream("damage", world.now_ns());
    let Some(path) = first_log(world, machine, names::LOG).pop() else {
        return false;
    };
    let proven = proven_bytes(world, machine, &path).unwrap_or(0);
    let mut unproven: Vec<_> = starts(&world.written_bytes(machine, &path)).collect();
    unproven.pop();
    unproven.retain(|start| *start >= proven);
    !unproven.is_empty() && {
        let offset = unproven[dice.index(unproven.len())] as u64 + EPOCH_AT + dice.below(3);
        damage(world, machine, &path, offset, false)
    }
}

/// Damages all snapshots of a log's producers, and one of its first segments, which recovery must then
/// replay. Returns false if no segment is closed.
pub(super) fn damage_replay(world: &mut World, machine: NodeId, unreadable: bool) -> bool {
    let mut dice = world.stream("damage", world.now_ns());
    let segments = first_log(world, machine, names::LOG);
    let [closed @ .., _] = &segments[..] else {
        return false;
    };
    let Some(path) = closed.get(dice.magnitude(1, closed.len() as u64) as usize - 1) else {
        return false;
    };
    for snapshot in first_log(world, machine, names::SNAPSHOT) {
        damage(world, machine, &snapshot, 0, true);
    }
    let len = starts(&world.written_bytes(machine, path)).last();
    let offset = dice.below(len.unwrap_or(0).max(1) as u64);
    damage(world, machine, path, offset, unreadable)
}

/// The files with this extension in [`FIRST_LOG`], the oldest first.
fn first_log(world: &World, machine: NodeId, extension: &str) -> Vec<PathBuf> {
    let names = world.list(machine, FIRST_LOG.as_ref()).into_iter();
    let paths = names.map(|name| Path::new(FIRST_LOG).join(name));
    (paths.filter(|it| it.extension() == Some(extension.as_ref()))).collect()
}

fn damage(world: &mut World, machine: NodeId, path: &Path, offset: u64, unreadable: bool) -> bool {
    match unreadable {
        true => world.lose_sector_at(machine, path, offset).is_some(),
        false => world.rot_at(machine, path, offset).is_some(),
    }
}

/// Damages the newest file with this ending in some directory. Returns false if there is none.
pub(super) fn damage_newest(
    world: &mut World,
    machine: NodeId,
    ending: &str,
    unreadable: bool,
) -> bool {
    let (files, mut dice) = (
        newest(world, machine, ending),
        world.stream("damage", world.now_ns()),
    );
    if files.is_empty() {
        return false;
    }
    let (path, bytes) = &files[dice.index(files.len())];
    // Most of a journal is padding and blanks, which have only a stamp at their end.
    let is_used = |at: &usize| bytes[*at] != 0 && bytes[at - at % SECTOR..][..100] != [0; 100];
    let used: Vec<_> = (0..bytes.len() / SECTOR * SECTOR).filter(is_used).collect();
    let offset = match ending {
        names::JOURNAL_PREFIX if !used.is_empty() => used[dice.index(used.len())],
        _ => dice.index(bytes.len()),
    } as u64;
    damage(world, machine, path, offset, unreadable)
}

/// Copies some sectors of one active segment into another, near the same position, where their
/// offsets are plausible. Returns false if there are no two such segments.
pub(super) fn misplace_block(world: &mut World, machine: NodeId) -> bool {
    let (mut files, mut dice) = (
        newest(world, machine, ".log"),
        world.stream("damage", world.now_ns()),
    );
    files.retain(|(path, bytes)| {
        bytes.len() >= 2 * SECTOR && !path.starts_with("/data/__cluster_metadata-0")
    });
    if files.len() < 2 {
        return false;
    }
    let [(_, source), (path, target)] =
        [(); 2].map(|()| files.swap_remove(dice.index(files.len())));
    let sectors = source.len().min(target.len()) / SECTOR;
    let len = 1 + dice.index((sectors - 1).min(8));
    let to = dice.index(sectors - len);
    let from = to + dice.index(2);
    // Nothing proves records that were never synced, so a foreign batch can pass for one of them if
    // it begins at the same byte (docs/internals/storage.md).
    if to * SECTOR >= proven_bytes(world, machine, &path).unwrap_or(0) {
        let own: Vec<_> = starts(&target).collect();
        let mut foreign = starts(&source).filter(|at| (from..from + len).contains(&(at / SECTOR)));
        if foreign.any(|at| own.contains(&(at - (from - to) * SECTOR))) {
            return false;
        }
    }
    let block = &source[from * SECTOR..][..len * SECTOR];
    world.misplace(machine, &path, (to * SECTOR) as u64, block)
}

/// Copies the first sectors of a segment into one with the same name. Returns false if there are no two
/// such segments.
pub(super) fn misplace_start(world: &mut World, machine: NodeId) -> bool {
    let mut dice = world.stream("damage", world.now_ns());
    let paths = world.files(machine).into_keys();
    let paths = paths.filter(|it| it.ends_with(".log") && !it.contains("/__cluster_metadata-"));
    let paths: Vec<_> = paths.map(PathBuf::from).collect();
    let pairs = (paths.iter()).flat_map(|from| paths.iter().map(move |to| (from, to)));
    let pairs: Vec<_> = pairs
        .filter(|(from, to)| from != to && from.file_name() == to.file_name())
        .collect();
    if pairs.is_empty() {
        return false;
    }
    let (from, to) = pairs[dice.index(pairs.len())];
    let source = world.written_bytes(machine, from);
    let target = world.written_bytes(machine, to);
    // Nothing proves records that were never synced (docs/internals/storage.md). Recovery can only tell those of
    // the quorum from them.
    let proven = proven_bytes(world, machine, to).unwrap_or(0);
    if proven == 0 && to.ends_with(names::segment_file(0, names::LOG)) {
        let first =
            Path::new("/data/__cluster_metadata-0").join(names::segment_file(0, names::LOG));
        let source = world.written_bytes(machine, &first);
        return source.len() >= SECTOR && world.misplace(machine, to, 0, &source[..SECTOR]);
    }
    let room = source
        .len()
        .min(proven)
        .min(starts(&target).last().unwrap_or(0));
    let len = (room / SECTOR).min(1 + dice.index(8)) * SECTOR;
    len > 0 && world.misplace(machine, to, 0, &source[..len])
}

/// Copies the `log-state` of one topic of the load over that of another. Returns false if no two fit.
pub(super) fn misplace_state(world: &mut World, machine: NodeId) -> bool {
    let mut states = newest(world, machine, names::STATE);
    states.retain(|(path, _)| path.to_string_lossy().starts_with("/data/load-"));
    let topic = |bytes| Some(StateFile::decode(bytes).ok()?.identity.topic_id);
    let pairs = (states.iter()).flat_map(|from| states.iter().map(move |to| (from, to)));
    let mut pairs = pairs.filter(|(from, to)| topic(&from.1) != topic(&to.1));
    pairs.any(|((_, source), (path, _))| world.misplace(machine, path, 0, source))
}

/// How much of a segment `log-state` or the claims prove.
fn proven_bytes(world: &World, machine: NodeId, segment: &Path) -> Option<usize> {
    let read = |name| world.durable_bytes(machine, &segment.with_file_name(name));
    let (base, _) = names::parse_segment_file(segment.file_name()?.to_str()?)?;
    let state = StateFile::decode(&read(names::STATE)?).ok()?;
    let claims = read(names::CLAIMS);
    let mark = match Claims::decode(claims.as_deref(), state.identity.seed(), state.claims_floor) {
        Claims::Intact(Some(claim)) => claim.intended,
        _ => state.recovery,
    };
    Some(if mark.segment > base {
        usize::MAX
    } else {
        mark.position as usize
    })
}

/// Where the batches of a segment begin, and where the next one would.
fn starts(segment: &Bytes) -> impl Iterator<Item = usize> {
    let batches = records::Batches::new(segment.clone()).map_while(Result::ok);
    [0].into_iter().chain(batches.scan(0, |end, batch| {
        *end += batch.bytes().len();
        Some(*end)
    }))
}

/// The last file with this ending in each directory, and its content up to the last byte that is not zero.
/// The id in the name of a journal does not count.
fn newest(world: &World, machine: NodeId, ending: &str) -> Vec<(PathBuf, Bytes)> {
    let paths = world
        .files(machine)
        .into_keys()
        .filter(|it| match FileKind::of(it) {
            Some(FileKind::Journal) => ending == names::JOURNAL_PREFIX,
            _ => it.ends_with(ending),
        })
        .map(PathBuf::from);
    let by_dir: BTreeMap<_, _> = paths.map(|it| (it.with_file_name(""), it)).collect();
    let read = |path: PathBuf| {
        let bytes = world.written_bytes(machine, &path);
        Some((
            path,
            bytes.slice(..=bytes.iter().rposition(|byte| *byte != 0)?),
        ))
    };
    by_dir.into_values().filter_map(read).collect()
}
