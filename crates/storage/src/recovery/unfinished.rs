//! Finishes a compaction or a truncation that `log-state` names.

use env::Disk;
use types::sometimes;

use crate::error::StorageError;
use crate::format::listing::Listing;
use crate::format::state::{SegmentRow, StateFile, Truncation};
use crate::format::{names, producer_snapshot};
use crate::recovery::Recovery;

impl<D: Disk> Recovery<'_, D> {
    /// At a start: continues after a crash. New segments that `log-state` names are put in place,
    /// others are deleted.
    pub(crate) async fn place_compacted(
        &self,
        listing: &Listing,
        state: Option<&StateFile>,
    ) -> Result<(), StorageError> {
        if listing.compacted.is_empty() {
            return Ok(());
        }
        // After a kill, `log-state` may not be durable yet. The old one needs the old segments.
        self.dir.sync().await?;
        let rows = state.map_or(&[][..], |state| &state.segments);
        for name in &listing.compacted {
            let row = rows.iter().find(|row| names::of_compacted(row) == *name);
            let Some(SegmentRow { base, .. }) = row else {
                sometimes!(Uncommon: "recovery deletes an unfinished compacted segment");
                self.dir.remove(name).await?;
                continue;
            };
            sometimes!(Rare: "recovery moves a compacted segment into place");
            let (from, to) = (
                self.dir.file(name),
                self.dir.segment_file(*base, names::LOG),
            );
            let renamed = self.dir.disk().rename(&from, &to).await;
            renamed.map_err(StorageError::io(&from))?;
        }
        self.dir.sync().await
    }

    /// Durably deletes everything after the recovery point of `state`.
    pub(crate) async fn finish_truncation(
        &self,
        listing: &Listing,
        state: &StateFile,
    ) -> Result<(), StorageError> {
        // The new `log-state` must be durable before any record is gone.
        self.dir.sync().await?;
        let (end, is_all) = (state.recovery, state.truncation == Some(Truncation::All));
        self.dir.remove(names::CLEAN).await?;
        let last = names::segment_file(end.segment, names::LOG);
        for (base, name) in listing.side_files.iter().rev() {
            if *name == last && end.position > 0 {
                self.trim(&self.dir.file(name), end.position).await?;
            } else if is_all || *base >= end.segment {
                self.dir.remove(name).await?;
            }
        }
        for at in &listing.snapshots {
            if is_all || *at > end.offset.0 {
                sometimes!(Common: "a truncation deletes a snapshot of producers");
                let name = names::segment_file(*at, names::SNAPSHOT);
                self.dir.remove(&name).await?;
            }
        }
        if !state.producers.is_empty() {
            sometimes!(Uncommon: "a log starts anew with its leader's producers");
            let name = names::segment_file(end.offset.0, names::SNAPSHOT);
            let snapshot = producer_snapshot::encode(state.producers.iter().copied());
            self.dir.replace(&name, snapshot).await?;
        }
        self.dir.sync().await
    }
}
