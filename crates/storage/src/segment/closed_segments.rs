//! Checks closed segments at a start, and reads, rebuilds and writes their index files.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use env::{Disk, File, OpenOptions};
use partition::BatchMeta;
use records::BatchHeader;
use records::layout::verify_crc;
use types::{NextOffset, Offset, sometimes};

use crate::dirs::directory::Directory;
use crate::error::StorageError;
use crate::format::batch_meta;
use crate::format::files;
use crate::format::index::{IndexBuilder, SegmentIndex, Span, names_txns};
use crate::format::names;
use crate::format::proof::proven_len;
use crate::format::state::{FaultyRange, SegmentRow, StateFile};
use crate::log::Log;
use crate::recovery::listing::Listing;
use crate::recovery::scan::damage;
use crate::segment::aborts::{AbortSearch, confirm_aborts};
use crate::segment::forward_reader::ForwardReader;
use crate::write::failure::{is_full, is_starved};
use crate::write::job::write_side_file;

impl<D: Disk> Log<D> {
    /// Checks that the files exist and are long enough, and rebuilds missing indexes.
    ///
    /// It does not read the others, which have gigabytes on a large node. A new index is durable
    /// before `log-state` names its segment, or before its tags have a name. Reads find later damage,
    /// and a missing `.txnindex`.
    pub(crate) async fn check_closed_segments(
        &mut self,
        listing: &Listing,
        state: &StateFile,
        alarms: &mut Vec<String>,
    ) -> Result<(), StorageError> {
        let rows: Vec<SegmentRow> = self.segments.rows().copied().collect();
        let mut files = BTreeSet::new();
        files.extend(listing.side_files.iter().map(|(_, name)| name));
        for row in rows {
            let has_files = [names::LOG, names::INDEX, names::TIME_INDEX, names::TAGS]
                .iter()
                .all(|suffix| files.contains(&names::segment_file(row.base, suffix)));
            // Producers wait for a truncation. So the names are enough, as after a clean stop.
            if has_files && state.truncation.is_some() {
                continue;
            }
            let path = self.dir.segment_file(row.base, names::LOG);
            let len = match self.dir.disk().open(&path, OpenOptions::READ).await {
                Ok(file) => file.len().await.map_err(StorageError::io(&path))?,
                Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
                Err(error) => return Err(StorageError::io(&path)(error)),
            };
            if len < u64::from(row.size) {
                sometimes!(Rare: "a closed segment is too short");
                let from = Offset(row.base).max(self.start.offset());
                let range = FaultyRange {
                    from,
                    to: NextOffset(row.next),
                };
                if self.damage.add(range) {
                    let place =
                        format!("{}: {len} of {} bytes are there", path.display(), row.size);
                    alarms.push(damage(&range, &place));
                }
                continue;
            }
            if !has_files {
                self.check_index(&row, alarms).await?;
            }
        }
        self.delete_old_segments(listing, state.recovery.segment)
            .await
    }

    /// Reads all indexes, and rebuilds the damaged ones.
    pub(crate) async fn check_indexes(
        &mut self,
        alarms: &mut Vec<String>,
    ) -> Result<(), StorageError> {
        for row in Vec::from_iter(self.segments.rows().copied()) {
            self.check_index(&row, alarms).await?;
        }
        Ok(())
    }

    async fn check_index(
        &mut self,
        row: &SegmentRow,
        alarms: &mut Vec<String>,
    ) -> Result<(), StorageError> {
        let index = load_index(&self.dir, row.base, row.size, row.chain).await;
        if matches!(index, Ok(Some(index)) if index.has_all_tags())
            || self.rebuild_index(row).await?
            || self.damage.meets(row)
        {
            return Ok(());
        }
        sometimes!(Rare: "a closed segment has neither an index nor a proof");
        let alarm = format!(
            "{}: its index is lost, and its batches are not all as they were written. Fetches of them get \
             CORRUPT_MESSAGE. `ottla log repair` keeps the intact ones",
            self.dir.segment_file(row.base, names::LOG).display()
        );
        if !alarms.contains(&alarm) {
            alarms.push(alarm);
        }
        Ok(())
    }

    /// Deletes the files of segments that `log-state` does not name. They were deleted or compacted
    /// before.
    pub(crate) async fn delete_old_segments(
        &mut self,
        listing: &Listing,
        active: i64,
    ) -> Result<(), StorageError> {
        let is_old = |base| base < active && self.segments.get(base).is_none();
        let old = Vec::from_iter(listing.side_files.iter().filter(|(base, _)| is_old(*base)));
        if !old.is_empty() {
            // After a kill, `log-state` may not be durable yet. The old one needs these files.
            self.dir.sync().await?;
        }
        for (_, name) in old {
            sometimes!(Uncommon: "recovery deletes a file of a deleted segment");
            self.dir.remove(name).await?;
        }
        Ok(())
    }

    /// Rebuilds the indexes of a segment. Returns whether its batches are the ones that were
    /// written.
    async fn rebuild_index(&mut self, row: &SegmentRow) -> Result<bool, StorageError> {
        let mut source = self.source(row.base).await?;
        let path = self.dir.segment_file(row.base, names::LOG);
        let rows: Vec<SegmentRow> = self.segments.rows().copied().collect();
        let open = AbortSearch::at_start(&self.dir, &rows, row).await;
        let open = open.map_err(StorageError::io(&path))?;
        let index = build_index(
            &mut source,
            row,
            open,
            self.dir.seed(),
            self.config.index_interval_bytes,
        )
        .await;
        let mut index = index.map_err(StorageError::io(&path))?;
        if index.tags.is_empty() {
            return Ok(false);
        }
        if confirm_aborts(&self.dir, row, &mut index).await.is_err()
            || !index.unknown_outcomes.is_empty()
        {
            // The old files may be sound, or the disk may recover. The first read of the segment tries again.
            return Ok(true);
        }
        sometimes!(Uncommon: "recovery rebuilds an index");
        self.segments.set_index(row.base, index);
        let free = self.dir.disk().free_bytes(self.dir.path()).await;
        if !free.is_ok_and(|free| free < SPARE_BYTES) {
            self.write_index(row.base).await?;
        }
        Ok(true)
    }

    /// Calls `note` for each batch from the position `from` on that its tag proves: with the
    /// position, the header, and the batch's effect on the state unless its records are damaged.
    pub(crate) async fn each_proven_batch(
        &self,
        row: &SegmentRow,
        from: u32,
        mut note: impl FnMut(u32, &BatchHeader, Option<BatchMeta>),
    ) -> Result<(), StorageError> {
        let path = self.dir.segment_file(row.base, names::LOG);
        let mut source = self.source(row.base).await?;
        let span = self.intervals(row, &mut source).await;
        let mut start = 0;
        for (end, tag) in span.map_err(StorageError::io(&path))?.intervals {
            let mut at = std::mem::replace(&mut start, end);
            if end <= from {
                continue;
            }
            let mut bytes = match source.bytes(u64::from(at), (end - at) as usize).await {
                Err(error) if is_starved(&error) => return Err(StorageError::io(&path)(error)),
                read => read.unwrap_or_default(),
            };
            bytes.truncate(proven_len(&bytes, self.dir.seed(), tag));
            while let Ok(header) = BatchHeader::parse(&bytes) {
                let batch = bytes.split_to(header.total_size());
                if at >= from {
                    let is_valid = verify_crc(&batch).is_ok();
                    note(
                        at,
                        &header,
                        is_valid.then(|| batch_meta::of_batch(&header, &batch)),
                    );
                }
                at += batch.len() as u32;
            }
        }
        Ok(())
    }

    /// All intervals of a segment, which can be the active one.
    async fn intervals(&self, row: &SegmentRow, source: &mut ForwardReader<D>) -> io::Result<Span> {
        let all = |index: &SegmentIndex, tag| Ok(index.span(-1, usize::MAX, row.size, tag));
        let Some(segment) = self.segments.get(row.base) else {
            let builder = self.segments.active().builder();
            return all(builder.index(), Some(builder.mark().tag));
        };
        if let Some(index) = segment.index().get() {
            return all(index, None);
        }
        let index = match load_index(&self.dir, row.base, row.size, row.chain).await {
            Ok(Some(index)) if index.has_all_tags() => index,
            _ => {
                let (seed, interval) = (self.dir.seed(), self.config.index_interval_bytes);
                build_index(source, row, AbortSearch::default(), seed, interval).await?
            }
        };
        all(&index, None)
    }

    /// Writes the index files of a closed segment whose indexes are in memory.
    pub(crate) async fn write_index(&self, base: i64) -> Result<(), StorageError> {
        let Some(segment) = self.segments.get(base) else {
            return Ok(());
        };
        let Some(index) = segment.index().get() else {
            return Ok(());
        };
        write_index_files(&self.dir, base, segment.row().chain, index).await
    }
}

/// With less free space, rebuilt indexes are not written, because they can be rebuilt again.
const SPARE_BYTES: u64 = 16 << 20;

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

/// For a segment that `log-state` names already. Recovery takes an index with tags for complete.
pub(crate) async fn write_tags_last<D: Disk>(
    dir: &Directory<D>,
    base: i64,
    chain: u32,
    index: &SegmentIndex,
) -> io::Result<()> {
    for (suffix, bytes) in index.files(dir.index_seed(chain)) {
        let path = dir.segment_file(base, suffix);
        match suffix == names::TAGS {
            true => files::replace(dir.disk(), &path, bytes).await?,
            false => match write_side_file(dir.disk(), &path, bytes.clone()).await {
                // A write to a part of an unreadable block fails. A new file has other blocks.
                Err(error) if !is_full(&error) && !is_starved(&error) => {
                    files::replace(dir.disk(), &path, bytes).await?;
                }
                written => written?,
            },
        }
    }
    Ok(())
}
