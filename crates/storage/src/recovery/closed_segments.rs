//! Checks the closed segments of a log, and rebuilds their indexes.

use std::collections::BTreeSet;
use std::io;

use env::{Disk, File, OpenOptions};
use types::{NextOffset, Offset, sometimes};

use crate::error::StorageError;
use crate::format::listing::Listing;
use crate::format::names;
use crate::format::state::{FaultyRange, SegmentRow, StateFile};
use crate::recovery::Recovery;
use crate::recovery::scan::damage;
use crate::segment::aborts::{AbortSearch, confirm_aborts};
use crate::segment::closed_segments::{build_index, load_index};

/// With less free space, rebuilt indexes are not written, because they can be rebuilt again.
const SPARE_BYTES: u64 = 16 << 20;

impl<D: Disk> Recovery<'_, D> {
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
        let rows: Vec<SegmentRow> = self.contents.segments.rows().copied().collect();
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
                let from = Offset(row.base).max(self.contents.start.offset());
                let range = FaultyRange {
                    from,
                    to: NextOffset(row.next),
                };
                if self.contents.damage.add(range) {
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
        for row in Vec::from_iter(self.contents.segments.rows().copied()) {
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
            || self.contents.damage.meets(row)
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
        let is_old = |base| base < active && self.contents.segments.get(base).is_none();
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
        let mut source = self.contents.source(row.base).await?;
        let path = self.dir.segment_file(row.base, names::LOG);
        let rows: Vec<SegmentRow> = self.contents.segments.rows().copied().collect();
        let open = AbortSearch::at_start(&self.dir, &rows, row).await;
        let open = open.map_err(StorageError::io(&path))?;
        let index = build_index(
            &mut source,
            row,
            open,
            self.dir.seed(),
            self.contents.config.index_interval_bytes,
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
        self.contents.segments.set_index(row.base, index);
        let free = self.dir.disk().free_bytes(self.dir.path()).await;
        if !free.is_ok_and(|free| free < SPARE_BYTES) {
            self.contents.write_index(row.base).await?;
        }
        Ok(true)
    }
}
