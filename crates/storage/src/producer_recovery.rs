//! Restores the state of a log (leader epochs and producers) when it is opened. Uses the newest
//! valid producer snapshot and the batches after it.

use env::Disk;
use partition::{EpochCache, LogState, ProducerRow, ProducerState};
use types::{Mono, NextOffset, mutant};

use crate::error::StorageError;
use crate::log::Log;
use crate::names::{self, segment_file};
use crate::producer_snapshot;
use crate::recovery::Listing;
use crate::snapshots::Snapshots;
use crate::state::SegmentRow;

impl<D: Disk> Log<D> {
    /// The state at `end`. `epochs` are the known leader epochs. `active` is the part of the active
    /// segment before `end`, if any.
    ///
    /// # Errors
    /// The disk fails, except for single unreadable places.
    pub(crate) async fn rebuild_state(
        &mut self,
        listing: &Listing,
        epochs: EpochCache,
        end: NextOffset,
        active: Option<SegmentRow>,
    ) -> Result<LogState, StorageError> {
        let (rows, from) = self.newest_snapshot(listing, end).await?;
        let mut state = LogState {
            epochs,
            producers: ProducerState::from_rows(Mono::default(), rows),
        };
        let closed = self.segments.rows().copied();
        let rows: Vec<SegmentRow> = closed
            .filter(|row| NextOffset(row.next) <= end)
            .chain(active)
            .filter(|row| NextOffset(row.next) > from)
            .collect();
        for row in rows {
            let path = self.dir.segment_file(row.base, names::LOG);
            let replayed = self.each_proven_batch(&row, |_, header, meta| {
                if let Some(meta) = meta.filter(|_| header.next_offset() > from) {
                    let (epoch, base) = (header.leader_epoch, header.base_offset);
                    state.apply(Mono::default(), epoch, base, &meta);
                }
            });
            replayed.await?;
            tracing::debug!(path = %path.display(), "replayed");
        }
        Ok(state)
    }

    /// The newest valid snapshot that is not after `end`, and its offset. Without one, the start of
    /// the log. The first job deletes useless snapshots.
    async fn newest_snapshot(
        &mut self,
        listing: &Listing,
        end: NextOffset,
    ) -> Result<(Vec<ProducerRow>, NextOffset), StorageError> {
        let mut found = None;
        let mut kept = Vec::new();
        for at in listing.snapshots.iter().rev().copied().map(NextOffset) {
            let name = segment_file(at.0, names::SNAPSHOT);
            if found.is_none() && (at <= end || mutant!("STO-14")) {
                let bytes = match self.dir.read(&name).await {
                    Err(error) if error.is_starved() || mutant!("STO-31/b") => return Err(error),
                    read => read.ok().flatten(),
                };
                let rows = bytes.and_then(|bytes| producer_snapshot::decode(&bytes));
                found = rows.map(|rows| (rows, at));
            }
            if found.is_some() {
                kept.push(at);
            } else {
                self.housekeeping.remove([self.dir.file(&name)]);
            }
        }
        self.snapshots = Snapshots::new(kept);
        Ok(found.unwrap_or_else(|| (Vec::new(), self.start.offset().end_before())))
    }
}
