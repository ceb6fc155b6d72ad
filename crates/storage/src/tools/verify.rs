//! Checks a log directory without changing it.

use std::fmt;
use std::ops::Range;
use std::path::Path;

use env::{Disk, EntryKind, File, IoClass, OpenOptions};
use records::BatchHeader;
use types::{LeaderEpoch, NextOffset, Offset};

use crate::error::StorageError;
use crate::format::claims::Claims;
use crate::format::forward_reader::ForwardReader;
use crate::format::index::{IndexBuilder, decode_offsets, decode_times, decode_txns};
use crate::format::listing::read_metadata;
use crate::format::names::{self, parse_segment_file, segment_file};
use crate::format::state::{CleanMarker, Mark, StateFile};
use crate::format::{bad_sectors, files, producer_snapshot};
use crate::write::journal::{Journal, User, find_losses};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Normal after a crash. The next start corrects it.
    Note,
    /// A file that can be rebuilt is damaged.
    Rebuildable,
    Damage,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    pub file: String,
    pub what: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let severity = match self.severity {
            Severity::Note => "note",
            Severity::Rebuildable => "rebuildable",
            Severity::Damage => "DAMAGE",
        };
        write!(f, "{severity}: {}: {}", self.file, self.what)
    }
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    pub segments: usize,
    pub batches: u64,
    pub bytes: u64,
    /// The first offset of the log.
    pub log_start: i64,
    pub log_end: i64,
    pub findings: Vec<Finding>,
}

impl Verified {
    fn add(&mut self, severity: Severity, file: &str, what: impl Into<String>) {
        self.findings.push(Finding {
            severity,
            file: file.to_owned(),
            what: what.into(),
        });
    }

    /// Whether no records are damaged or missing.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        self.findings
            .iter()
            .all(|finding| finding.severity != Severity::Damage)
    }
}

/// Reads all batches of the log in `dir` and compares the index files and state files with them.
///
/// # Errors
/// The directory cannot be listed. All other errors are findings.
pub async fn verify<D: Disk>(disk: &D, dir: &Path) -> Result<Verified, StorageError> {
    let mut out = Verified::default();
    let mut segments = Vec::new();
    let mut snapshots = Vec::new();
    for entry in disk.list(dir).await.map_err(StorageError::io(dir))? {
        if entry.kind != EntryKind::File {
            continue;
        }
        match parse_segment_file(&entry.name) {
            Some((base, names::LOG)) => segments.push(base),
            Some((at, names::SNAPSHOT)) => snapshots.push(at),
            _ => {}
        }
        if entry.name.ends_with(names::TEMPORARY) {
            out.add(
                Severity::Note,
                &entry.name,
                "left over from a write that was cut short",
            );
        }
    }
    segments.sort_unstable();
    match read_metadata(disk, dir).await {
        Ok(Some(_)) => {}
        Ok(None) => out.add(
            Severity::Rebuildable,
            names::PARTITION_METADATA,
            "is missing",
        ),
        Err(error) => out.add(
            Severity::Rebuildable,
            names::PARTITION_METADATA,
            error.to_string(),
        ),
    }
    let state = read_state(disk, dir, &mut out).await;
    let mut synced = None;
    if let Some(state) = &state {
        let claims = verify_claims(disk, dir, state, &mut out).await;
        synced = Some(synced_end(disk, dir, state, &claims).await);
        for row in &state.segments {
            if row.next > state.log_start.0 && !segments.contains(&row.base) {
                let what = format!(
                    "segment is missing: offsets {} to {}",
                    row.base,
                    row.next - 1
                );
                out.add(Severity::Damage, &segment_file(row.base, names::LOG), what);
            }
        }
        for range in &state.faulty {
            let what = format!(
                "offsets {} to {} are known to be damaged; consumers can go on at {}",
                range.from,
                range.to.0 - 1,
                range.to
            );
            out.add(Severity::Damage, names::STATE, what);
        }
    }
    out.log_start = state
        .as_ref()
        .map_or(segments.first().copied().unwrap_or(0), |state| {
            state.log_start.0
        });
    out.log_end = out.log_start;
    let (mut epoch, mut holes) = (LeaderEpoch::NONE, Vec::new());
    for (i, base) in segments.iter().enumerate() {
        let last = i + 1 == segments.len();
        holes = verify_segment(disk, dir, *base, last, state.as_ref(), &mut epoch, &mut out).await;
    }
    if let Some(end) = synced.filter(|end| end.position > 0 && end.offset.0 > out.log_end) {
        let what = format!(
            "offsets {} to {} were synced, and are damaged or missing",
            out.log_end,
            end.offset.0 - 1
        );
        if segments.contains(&end.segment) {
            holes.push((out.findings.len(), out.log_end..end.offset.0));
        }
        out.add(
            Severity::Damage,
            &segment_file(end.segment, names::LOG),
            what,
        );
    }
    if let Some(state) = &state {
        look_in_journal(disk, dir, state, holes, &mut out).await;
    }
    verify_snapshots(disk, dir, &snapshots, state.as_ref(), &mut out).await;
    Ok(out)
}

/// A snapshot can be rebuilt, unless it is the only one that knows the producers of deleted batches.
async fn verify_snapshots<D: Disk>(
    disk: &D,
    dir: &Path,
    snapshots: &[i64],
    state: Option<&StateFile>,
    out: &mut Verified,
) {
    let mut intact = Vec::new();
    for at in snapshots {
        let name = segment_file(*at, names::SNAPSHOT);
        match files::read_whole(disk, &dir.join(&name)).await {
            Ok(Some(bytes)) if producer_snapshot::decode(&bytes).is_some() => intact.push(*at),
            Ok(_) => out.add(Severity::Rebuildable, &name, "fails its checksum"),
            Err(error) => out.add(Severity::Rebuildable, &name, error.to_string()),
        }
    }
    let Some(state) = state else { return };
    let active = state.recovery.segment;
    let newest = |all: &[i64]| {
        all.iter()
            .copied()
            .filter(|at| *at <= active)
            .max()
            .unwrap_or(0)
    };
    let needed = newest(snapshots).max(state.snapshot.0);
    let first = state.segments.first().map_or(active, |row| row.base);
    let is_lost = newest(&intact) < needed.min(first).min(state.log_start.0);
    let lost_to = (state.losses.producers)
        .map(|it| it.to.0)
        .or(is_lost.then_some(first));
    if let Some(to) = lost_to.filter(|to| *to > state.ages.expired_end.0) {
        let what = format!(
            "the producers of deleted records before offset {to} are lost, so a late retry can be appended twice"
        );
        out.add(
            Severity::Damage,
            &segment_file(needed, names::SNAPSHOT),
            what,
        );
    }
}

/// Checks the journals that a stopped node has left in its log directory.
///
/// # Errors
/// One is missing or damaged, or the disk fails.
pub async fn verify_journals<D: Disk>(disk: &D, log_dir: &Path) -> Result<(), StorageError> {
    let losses = find_losses(disk, log_dir).await?;
    if losses.is_empty() {
        return Ok(());
    }
    let next = "`ottla log repair` on this directory accepts that, and keeps all that is intact";
    let reason = format!("{}; {next}", losses.join("; "));
    Err(StorageError::damaged(log_dir, reason))
}

/// Offsets that a segment lacks, with the index of their finding.
type Holes = Vec<(usize, Range<i64>)>;

/// After a crash, the last segment can lack records that are durable in the journal. That is no damage.
async fn look_in_journal<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &StateFile,
    holes: Holes,
    out: &mut Verified,
) {
    let Some(parent) = dir.parent() else { return };
    let journal = Journal::new(parent, User::Check);
    for (index, offsets) in holes {
        if !offsets.is_empty() && journal.restores(disk, dir, state, offsets.clone()).await {
            let finding = &mut out.findings[index];
            finding.severity = Severity::Note;
            finding.what = format!(
                "offsets {} to {} are only in the journal: start the node, or run `ottla log repair`",
                offsets.start,
                offsets.end - 1
            );
        }
    }
}

async fn read_state<D: Disk>(disk: &D, dir: &Path, out: &mut Verified) -> Option<StateFile> {
    match bad_sectors::read_whole(disk, &dir.join(names::STATE)).await {
        Ok(Some(bytes)) => match StateFile::decode(&bytes) {
            Ok(state) => return Some(state),
            Err(reason) => out.add(Severity::Rebuildable, names::STATE, reason),
        },
        Ok(None) => out.add(
            Severity::Note,
            names::STATE,
            "is missing: not yet a log of ours",
        ),
        Err(error) => out.add(Severity::Damage, names::STATE, error.to_string()),
    }
    None
}

/// The end of the records that may have been acknowledged, by the rules of [`crate::recovery::torn_tail`].
async fn synced_end<D: Disk>(disk: &D, dir: &Path, state: &StateFile, claims: &Claims) -> Mark {
    let Claims::Intact(Some(claim)) = claims else {
        return state.recovery;
    };
    let path = dir.join(segment_file(claim.intended.segment, names::LOG));
    let Ok(file) = disk.open(&path, OpenOptions::READ).await else {
        return claim.confirmed;
    };
    let len = file.len().await.unwrap_or_default();
    match claim
        .has_missing_sector(&mut ForwardReader::<D>::new(Some(file), len, IoClass::Read))
        .await
    {
        Ok(true) => claim.confirmed,
        Ok(false) | Err(_) => claim.intended,
    }
}

async fn verify_claims<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &StateFile,
    out: &mut Verified,
) -> Claims {
    let seed = state.identity.seed();
    let bytes = files::read_whole(disk, &dir.join(names::CLAIMS))
        .await
        .ok()
        .flatten();
    let claims = Claims::decode(bytes.as_deref(), seed, state.claims_floor);
    if claims == Claims::Damaged {
        let what = "damaged: a torn tail could not be told from damage";
        out.add(Severity::Rebuildable, names::CLAIMS, what);
    }
    let clean = files::read_whole(disk, &dir.join(names::CLEAN))
        .await
        .ok()
        .flatten();
    match clean {
        Some(bytes) if CleanMarker::decode(&bytes).is_none() => {
            out.add(Severity::Rebuildable, names::CLEAN, "fails its checksum");
        }
        Some(_) => {}
        None => out.add(
            Severity::Note,
            names::CLEAN,
            "the log was not closed in order",
        ),
    }
    claims
}

async fn verify_segment<D: Disk>(
    disk: &D,
    dir: &Path,
    base: i64,
    last: bool,
    state: Option<&StateFile>,
    epoch: &mut LeaderEpoch,
    out: &mut Verified,
) -> Holes {
    let name = segment_file(base, names::LOG);
    let path = dir.join(&name);
    let mut holes = Holes::new();
    let opened = async {
        // The page cache can hide a bad sector, and can fail for its neighbours, too.
        let file = files::open_direct(disk, &path).await?;
        file.len().await.map(|len| (file, len))
    };
    let (file, len) = match opened.await {
        Ok(opened) => opened,
        Err(error) => {
            out.add(Severity::Damage, &name, error.to_string());
            return holes;
        }
    };
    let row = state.and_then(|state| state.segments.iter().find(|row| row.base == base));
    // A log of Kafka can have gaps anywhere, because Kafka may have compacted it.
    let gaps_to = state.map_or(NextOffset(i64::MAX), |state| state.gaps_to);
    let dense = NextOffset(base) >= gaps_to;
    let is_gap = base > out.log_end && base <= gaps_to.0;
    if out.segments > 0 && base != out.log_end && !is_gap {
        let severity = if dense {
            Severity::Damage
        } else {
            Severity::Note
        };
        let what = format!(
            "starts at {base}, the segment before ends at {}",
            out.log_end
        );
        out.add(severity, &name, what);
    }
    out.segments += 1;
    out.log_end = out.log_end.max(base);
    let seed = state.map_or(0, |state| state.identity.seed());
    let mut builder = IndexBuilder::new(base, seed, u32::MAX);
    let mut positions = Vec::new();
    let mut source = ForwardReader::<D>::new(Some(file), len, IoClass::Read);
    let size = row.map_or(len, |row| u64::from(row.size).min(len));
    let mut at = 0u64;
    let mut expected = Offset(base);
    let mut broken = false;
    while at < size {
        let header = source.header(at).await;
        let batch = match &header {
            Ok(Some(header)) if at + header.total_size() as u64 <= size => {
                source.valid_batch(at, header).await
            }
            _ => Ok(None),
        };
        let is_unreadable = header.is_err() || batch.is_err();
        let (header, whole) = (header.ok().flatten(), matches!(batch, Ok(Some(_))));
        let in_place = |header: &BatchHeader| {
            header.leader_epoch >= *epoch
                && if dense && !broken {
                    header.base_offset == expected
                } else {
                    header.base_offset >= expected
                }
        };
        if let Some(header) = header.filter(|header| whole && in_place(header)) {
            positions.push((at as u32, header.last_offset().0, header.max_timestamp.0));
            builder.note(&header, at as u32);
            *epoch = header.leader_epoch;
            out.batches += 1;
            out.bytes += header.total_size() as u64;
            at += header.total_size() as u64;
            expected = header.next_offset().position();
            broken = false;
            continue;
        }
        if source.is_zero(at, size).await.unwrap_or(false) {
            if !last {
                out.add(
                    Severity::Damage,
                    &name,
                    format!("zeros from position {at} on"),
                );
            }
            break;
        }
        if let Some(header) = header.filter(in_place) {
            // The indexes may still contain it.
            positions.push((at as u32, header.last_offset().0, header.max_timestamp.0));
        }
        let next = source.find_batch(at + 1, Offset(expected.0 - 1)).await;
        let next = next.filter(|(position, _)| *position < size);
        let what = match (&header, whole) {
            _ if is_unreadable => "a batch that the disk cannot read".to_owned(),
            (Some(header), true) => {
                format!("a batch of another place: offset {}", header.base_offset)
            }
            (Some(_), false) => "a batch that fails its checksum".to_owned(),
            (None, _) => "bytes that are not a batch".to_owned(),
        };
        match next {
            Some((position, header)) => {
                let what = format!(
                    "{what} at position {at}, offsets {expected} to {}",
                    header.base_offset.0.saturating_sub(1)
                );
                holes.push((out.findings.len(), expected.0..header.base_offset.0));
                out.add(Severity::Damage, &name, what);
                at = position;
                expected = header.base_offset;
                broken = true;
            }
            None => {
                let tail = last && row.is_none();
                let severity = if tail {
                    Severity::Note
                } else {
                    Severity::Damage
                };
                let what = format!("{what} at position {at}, up to the end");
                out.add(severity, &name, what);
                break;
            }
        }
    }
    out.log_end = out.log_end.max(expected.0);
    if let Some(row) = row {
        if len < u64::from(row.size) {
            out.add(
                Severity::Damage,
                &name,
                format!("{len} of {} bytes are there", row.size),
            );
        } else if builder.chain() != row.chain {
            out.add(
                Severity::Damage,
                &name,
                "the batches are not those that were written",
            );
        }
    }
    verify_indexes(disk, dir, base, &positions, out).await;
    holes
}

/// All entries must be correct. The interval between them does not matter.
async fn verify_indexes<D: Disk>(
    disk: &D,
    dir: &Path,
    base: i64,
    batches: &[(u32, i64, i64)],
    out: &mut Verified,
) {
    for suffix in [names::INDEX, names::TIME_INDEX, names::TXN_INDEX] {
        let name = segment_file(base, suffix);
        let problem = match files::read_whole(disk, &dir.join(&name)).await {
            Ok(None) => continue,
            Ok(Some(bytes)) => match wrong_entries(suffix, &bytes, base, batches) {
                Some(0) => continue,
                Some(wrong) => format!("{wrong} entries are wrong"),
                None => "not whole entries".to_owned(),
            },
            Err(error) => error.to_string(),
        };
        out.add(Severity::Rebuildable, &name, problem);
    }
}

/// `batches` has the position, the last offset and the timestamp of each batch.
fn wrong_entries(
    suffix: &str,
    index: &[u8],
    base: i64,
    batches: &[(u32, i64, i64)],
) -> Option<usize> {
    let ending_at = |offset: i64| {
        let at = batches.binary_search_by_key(&offset, |batch| batch.1);
        at.ok().map(|at| batches[at])
    };
    let batch_at = |relative_offset| ending_at(base + i64::from(relative_offset));
    let mut previous = -1;
    Some(match suffix {
        names::INDEX => (decode_offsets(index)?.iter())
            .filter(|it| batch_at(it.relative_offset).is_none_or(|batch| batch.0 != it.position))
            .count(),
        names::TIME_INDEX => (decode_times(index)?.iter())
            .filter(|it| batch_at(it.relative_offset).is_none_or(|batch| batch.2 != it.timestamp))
            .count(),
        _ => (decode_txns(index)?.iter())
            .filter(|it| {
                let before = std::mem::replace(&mut previous, it.last_offset).max(it.first_offset);
                before >= it.last_offset || ending_at(it.last_offset).is_none()
            })
            .count(),
    })
}
