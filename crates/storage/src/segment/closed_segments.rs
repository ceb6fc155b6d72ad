//! Reads, rebuilds and writes the index files of closed segments.

use std::io;

use bytes::Bytes;
use env::Disk;
use partition::BatchMeta;
use records::BatchHeader;
use types::{Offset, sometimes};

use crate::error::{StorageError, is_full, is_starved};
use crate::format::forward_reader::ForwardReader;
use crate::format::index::{IndexBuilder, SegmentIndex, names_txns};
use crate::format::state::SegmentRow;
use crate::format::{batch_meta, files, names};
use crate::segment::aborts::AbortSearch;
use crate::write::directory::Directory;
use crate::write::job::write_tags_last;

/// Loads the indexes of a closed segment. Returns `None` if they are missing or damaged, or belong to other batches.
pub(crate) async fn load_index<D: Disk>(
    dir: &Directory<D>,
    base: i64,
    size: u32,
    chain: u32,
) -> io::Result<Option<SegmentIndex>> {
    let read = async |suffix| files::read_whole(dir.disk(), &dir.segment_file(base, suffix)).await;
    let Some(offsets) = read(names::INDEX).await? else {
        return Ok(None);
    };
    let Some(times) = read(names::TIME_INDEX).await? else {
        return Ok(None);
    };
    let Some(tags) = read(names::TAGS).await? else {
        return Ok(None);
    };
    let mut txns = Bytes::new();
    if names_txns(&tags) {
        match read(names::TXN_INDEX).await? {
            Some(bytes) => txns = bytes,
            None => return Ok(None),
        }
    }
    Ok(SegmentIndex::decode(
        &offsets,
        &times,
        &txns,
        &tags,
        dir.index_seed(chain),
        size,
    ))
}

/// Builds the indexes of a closed segment from its batches. `open` has the transactions that are
/// open at its start. The result has no tags unless the batches are the ones that were written.
///
/// # Errors
/// The disk fails.
pub(crate) async fn build_index<D: Disk>(
    source: &mut ForwardReader<D>,
    row: &SegmentRow,
    mut open: AbortSearch,
    seed: u32,
    interval: u32,
) -> io::Result<SegmentIndex> {
    let mut builder = IndexBuilder::new(row.base, seed, interval);
    each_batch(source, row, |at, header, meta, behind_hole| {
        if behind_hole {
            builder.break_interval();
        }
        builder.note(header, at);
        if let Some(aborted) = open.add(header, meta) {
            builder.note_aborted(aborted.into());
        }
    })
    .await?;
    let proven = builder.chain() == row.chain;
    let mut index = builder.finish();
    index.unknown_outcomes = open.unknown_outcomes(row, proven);
    if !proven {
        index.tags.clear();
    }
    Ok(index)
}

/// Reads the headers of all batches of a closed segment. Calls `note` with the position, the
/// header, the batch's effect on the state, and whether it follows a damaged range.
///
/// # Errors
/// The disk fails.
pub(crate) async fn each_batch<D: Disk>(
    source: &mut ForwardReader<D>,
    row: &SegmentRow,
    mut note: impl FnMut(u32, &BatchHeader, &BatchMeta, bool),
) -> io::Result<()> {
    let mut at = 0u64;
    let mut expected = Offset(row.base);
    let mut behind_hole = false;
    while at < u64::from(row.size) {
        // An unreadable header and an impossible one are both damage.
        let header = match source.header(at).await {
            Err(error) if is_starved(&error) => return Err(error),
            header => header.ok().flatten(),
        };
        let fits = header
            .filter(|header| header.base_offset >= expected && header.next_offset().0 <= row.next);
        let Some(header) = fits else {
            match source.find_batch(at + 1, expected).await {
                Some((position, header)) if header.next_offset().0 <= row.next => {
                    sometimes!(Rare: "an index is built across damage");
                    behind_hole = true;
                    at = position;
                    expected = header.base_offset;
                    continue;
                }
                _ => break,
            }
        };
        // An unreadable control batch ends no transaction.
        let meta = match batch_meta::at(source, at, &header).await {
            Err(error) if is_starved(&error) => return Err(error),
            meta => meta.ok().flatten(),
        };
        let meta = meta.unwrap_or_else(|| batch_meta::of_header(&header));
        note(at as u32, &header, &meta, behind_hole);
        behind_hole = false;
        at += header.total_size() as u64;
        expected = header.next_offset().position();
    }
    Ok(())
}

pub(crate) async fn write_index_files<D: Disk>(
    dir: &Directory<D>,
    base: i64,
    chain: u32,
    index: &SegmentIndex,
) -> Result<(), StorageError> {
    let path = dir.segment_file(base, names::INDEX);
    match write_tags_last(dir, base, chain, index).await {
        Err(error) if is_full(&error) => {
            tracing::warn!(event = "disk_full",
                path = %path.display(), %error, "no room for an index: made again when it is needed");
            Ok(())
        }
        written => written.map_err(StorageError::io(&path)),
    }
}
