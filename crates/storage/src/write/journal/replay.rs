//! Gives each log its entries back, from the journals that earlier processes have [left](super::left).

use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use env::{Disk, File, SyncKind};
use records::BatchHeader;
use types::Uuid;

use crate::error::StorageError;
use crate::format::index::chain;
use crate::format::proof::Waypoint;
use crate::format::state::{Mark, StateFile};
use crate::format::{files, names};
use crate::write::journal::{Entry, Journal, follows};

/// The waypoints around each run of intact entries. With them, a hole costs no batch beside it.
pub(crate) fn edges_of_holes(entries: &[(Entry<String>, Bytes)]) -> Vec<Waypoint> {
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
pub(crate) fn is_needed(entry: &Entry<String>, topic_id: Uuid, (floor, end): (u64, Mark)) -> bool {
    let is_current = follows(floor, entry.claim) && entry.end.offset > end.offset;
    entry.topic_id == topic_id && is_current
}

/// Writes even what the segment seems to have, because the page cache can be wrong after a failed
/// sync.
pub(crate) async fn write_again<D: Disk>(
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
