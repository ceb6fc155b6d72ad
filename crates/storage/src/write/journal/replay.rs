//! Gives each log its entries back, from the journals that earlier processes have [left](super::left).

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use env::{Disk, File, SyncKind};
use records::BatchHeader;
use types::{Uuid, sometimes};

use super::reader::read_pieces;
use super::{Entry, Journal, follows};
use crate::dirs::log_dir::{read_state, set_aside};
use crate::dirs::logs::Logs;
use crate::error::StorageError;
use crate::format::claims::{Claim, Claims};
use crate::format::index::chain;
use crate::format::proof::{Waypoint, Waypoints};
use crate::format::state::{Mark, StateFile};
use crate::format::{files, names};
use crate::log::Log;
use crate::write::failure::is_starved;

impl<D: Disk> Log<D> {
    /// Writes the log's batches from the journal to its segment again. Returns the claims with what
    /// the entries prove. `state` is `None` if `log-state` is damaged.
    pub(crate) async fn replay_journal(
        &self,
        state: Option<&StateFile>,
        claims: Claims,
    ) -> Result<Claims, StorageError> {
        let Some(journal) = self.dir.journal() else {
            return Ok(claims);
        };
        let newest = match &claims {
            Claims::Intact(claim) => claim.clone(),
            Claims::Damaged if state.is_some() => None,
            Claims::Damaged => self.readable_claim().await?,
        };
        let newest = newest.as_ref();
        // A truncation writes both slots. So the entries after either claim are not outdated.
        let known = (state.map(|it| (it.claims_floor, it.recovery)))
            .or(newest.map(|it| (it.number, it.confirmed)));
        let mut entries = journal.old_entries(self.dir.disk(), self.dir()).await?;
        journal.check_not_held(self.dir())?;
        let topic_id = self.identity().topic_id;
        entries.retain(|(entry, _)| known.is_some_and(|it| is_needed(entry, topic_id, it)));
        let Some((last, _)) = entries.last() else {
            return Ok(claims);
        };
        let is_from_one_slot = state.is_none() && claims == Claims::Damaged;
        if is_from_one_slot && self.may_be_compacted(last.end).await? {
            return Ok(claims);
        }
        sometimes!(Common: "recovery replays the journal");
        write_again(self.dir.disk(), self.dir(), &entries).await?;
        // Damaged claims may have proved more than the entries do.
        if claims == Claims::Damaged || newest.is_some_and(|it| it.number > last.claim) {
            return Ok(claims);
        }
        let newest = newest.filter(|it| it.intended.segment == last.end.segment);
        let known = (newest.into_iter()).flat_map(|it| it.waypoints.iter().copied());
        let ends = entries.iter().map(|(entry, _)| Waypoint::from(entry.end));
        let waypoints: Waypoints = BTreeSet::from_iter(known.chain(ends)).into_iter().collect();
        let mut waypoints = waypoints.before(last.end.position);
        if journal.lock().has_holes {
            waypoints.extend(newest.map(|it| Waypoint::from(it.intended)));
            waypoints.extend(edges_of_holes(&entries));
        }
        Ok(Claims::Intact(Some(Claim::confirming(
            last.claim, last.end, waypoints,
        ))))
    }

    /// Whether the segment of `end` may have been closed, and replaced by one with the same name.
    async fn may_be_compacted(&self, end: Mark) -> Result<bool, StorageError> {
        match self.read_start().await {
            Ok(Some((_, gaps_to))) => Ok(end.offset <= gaps_to),
            Err(error) if error.is_starved() => Err(error),
            Ok(None) | Err(_) => Ok(false),
        }
    }

    /// A claim from a file that cannot be read as a whole. It need not be the newest.
    async fn readable_claim(&self) -> Result<Option<Claim>, StorageError> {
        let (path, mut bytes) = (self.dir.file(names::CLAIMS), Vec::new());
        match read_pieces(self.dir.disk(), &path, |it| bytes.extend_from_slice(it)).await {
            Ok(_) => Ok(Claim::newest(&bytes, self.dir.seed())),
            Err(error) if is_starved(&error) => Err(StorageError::io(&path)(error)),
            Err(_) => Ok(None),
        }
    }
}

impl<D: Disk> Logs<D> {
    /// Renames a log that is not open, as [`set_aside`] does. An operator may want its records, so
    /// it gets those of the journal first.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn set_aside(
        &self,
        dir: &Path,
        topic_id: Option<Uuid>,
    ) -> Result<PathBuf, StorageError> {
        let journal = self.journal_of(dir.parent().expect("a log has a parent"));
        let mut entries = journal.old_entries(&self.disk, dir).await?;
        if !entries.is_empty()
            && let Some(state) = read_state(&self.disk, dir).await?
        {
            let known = (state.claims_floor, state.recovery);
            entries.retain(|(entry, _)| is_needed(entry, state.identity.topic_id, known));
            write_again(&self.disk, dir, &entries).await?;
        }
        let to = set_aside(&self.disk, dir, topic_id).await?;
        journal.drop_old_entries(&dir.file_name().unwrap_or_default().to_string_lossy());
        Ok(to)
    }
}

/// The waypoints around each run of intact entries. With them, a hole costs no batch beside it.
fn edges_of_holes(entries: &[(Entry<String>, Bytes)]) -> Vec<Waypoint> {
    let intact = Vec::from_iter(entries.iter().filter(|(_, batches)| !batches.is_empty()));
    let mut edges = Vec::new();
    for run in intact.chunk_by(|a, b| a.0.end.position == start(b)) {
        let (first, batches) = run[0];
        let mut headers = Vec::new();
        let mut rest = &batches[..];
        while let Ok(header) = BatchHeader::parse(rest) {
            rest = rest.get(header.total_size()..).unwrap_or_default();
            headers.push(header);
        }
        edges.push(Waypoint {
            position: start(run[0]),
            chain: headers.iter().rfold(first.end.chain, chain_before),
        });
        edges.extend(run.last().map(|(last, _)| Waypoint::from(last.end)));
    }
    edges
}

/// The inverse of [`chain`]. That is a CRC-32C of 28 bytes, which begin with the earlier value.
fn chain_before(after: u32, header: &BatchHeader) -> u32 {
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    let step_back = |crc: u32, _| match crc >> 31 {
        0 => crc << 1,
        _ => (crc ^ POLYNOMIAL) << 1 | 1,
    };
    ((0..28 * 8).fold(after ^ chain(0, header), step_back)).swap_bytes()
}

/// Where the batches of an intact entry begin in their segment.
fn start((entry, batches): &(Entry<String>, Bytes)) -> u32 {
    entry.end.position - batches.len() as u32
}

/// Whether a log needs an entry. Its files have the claims up to `floor`, and batches up to `end`.
fn is_needed(entry: &Entry<String>, topic_id: Uuid, (floor, end): (u64, Mark)) -> bool {
    let is_current = follows(floor, entry.claim) && entry.end.offset > end.offset;
    entry.topic_id == topic_id && is_current
}

/// Writes even what the segment seems to have, because the page cache can be wrong after a failed
/// sync.
async fn write_again<D: Disk>(
    disk: &D,
    dir: &Path,
    entries: &[(Entry<String>, Bytes)],
) -> Result<(), StorageError> {
    let Some((last, _)) = entries.last() else {
        return Ok(());
    };
    let path = dir.join(names::segment_file(last.end.segment, names::LOG));
    let file = match disk.open(&path, files::WRITE).await {
        // The claim then shows that the records are missing.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened.map_err(StorageError::io(&path))?,
    };
    let intact = Vec::from_iter(entries.iter().filter(|(_, batches)| !batches.is_empty()));
    for run in intact.chunk_by(|a, b| a.0.end.position == start(b)) {
        let batches = run.iter().map(|(_, batches)| batches.clone());
        file.write_at(start(run[0]).into(), batches.collect())
            .await
            .map_err(StorageError::io(&path))?;
    }
    file.sync(SyncKind::Data)
        .await
        .map_err(StorageError::io(&path))
}

impl Journal {
    /// Whether a recovery of the log in `dir` would write all these offsets again.
    pub(crate) async fn restores<D: Disk>(
        &self,
        disk: &D,
        dir: &Path,
        state: &StateFile,
        mut offsets: Range<i64>,
    ) -> bool {
        let known = (state.claims_floor, state.recovery);
        for (entry, batches) in self.old_entries(disk, dir).await.unwrap_or_default() {
            if is_needed(&entry, state.identity.topic_id, known)
                && BatchHeader::parse(&batches).is_ok_and(|it| it.base_offset.0 <= offsets.start)
            {
                offsets.start = offsets.start.max(entry.end.offset.0);
            }
        }
        offsets.is_empty()
    }
}
