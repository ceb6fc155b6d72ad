//! The disk operations of one round of [upkeep](crate::upkeep). They run without access to the log.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use env::Disk;
use partition::ProducerState;
use types::{Offset, sometimes};

use crate::format::checkpoint::{Unwritten, estimated_bytes};
use crate::format::index::SegmentIndex;
use crate::format::state::SegmentRow;
use crate::format::{files, names, producer_snapshot};
use crate::write::directory::Directory;
use crate::write::failure::{Failure, step};
use crate::write::job::{replace, sync_dir, write_tags_last};

/// What to do, in this order.
pub(crate) struct Round {
    /// The new file `log-start`, if the segments from compaction or new batches have gaps.
    pub(crate) gaps_copy: Option<Bytes>,
    pub(crate) snapshots: Vec<(PathBuf, ProducerState)>,
    /// Once a snapshot counts as written, closed segments may be deleted, and `log-state` may name it.
    /// If neither can happen, its name becomes durable when the first segment is closed.
    pub(crate) syncs_snapshots: bool,
    pub(crate) state: Option<Bytes>,
    /// The new start of the log, and its file `log-start`.
    pub(crate) start: Option<(Offset, Bytes)>,
    /// Segments from compaction.
    pub(crate) swaps: Vec<Swap>,
    pub(crate) indexes: Vec<(SegmentRow, SegmentIndex)>,
    pub(crate) removals: Vec<PathBuf>,
    pub(crate) checkpoint: Option<Arc<Unwritten>>,
}

/// How much of a [`Round`] is done.
#[derive(Clone, Copy, Default)]
pub(crate) struct Completed {
    pub(crate) snapshots: usize,
    pub(crate) start: Option<Offset>,
    pub(crate) swaps: usize,
    pub(crate) removals: usize,
}

/// A segment from compaction that must be put in place.
#[derive(Clone)]
pub(crate) struct Swap {
    pub(crate) row: SegmentRow,
    pub(crate) index: Arc<SegmentIndex>,
}

impl Round {
    pub(crate) fn replaces_state(&self) -> bool {
        self.state.is_some()
    }

    /// Tells recovery that new gaps are not damage. Before `log-state` names segments from
    /// compaction, their names must also be durable, and the old tags durably deleted.
    pub(crate) async fn prepare_gaps<D: Disk>(&self, dir: &Directory<D>) -> Result<(), Failure> {
        let Some(copy) = &self.gaps_copy else {
            return Ok(());
        };
        replace(dir, names::START, copy).await?;
        for swap in &self.swaps {
            let tags = dir.segment_file(swap.row.base, names::TAGS);
            let removed = files::remove(dir.disk(), &tags).await;
            removed.map_err(step("removing an index"))?;
        }
        sync_dir(dir).await
    }

    /// Does the steps after [`Round::prepare_gaps`].
    pub(crate) async fn run<D: Disk>(
        &self,
        dir: &Directory<D>,
        completed: &mut Completed,
    ) -> Result<(), Failure> {
        for (path, producers) in &self.snapshots {
            let (size, producers) = (
                producer_snapshot::estimated_bytes(producers),
                producers.clone(),
            );
            let bytes = dir
                .compute(size, move || producer_snapshot::encode(producers.rows()))
                .await;
            let written = files::replace(dir.disk(), path, bytes).await;
            written.map_err(step("writing a snapshot"))?;
            if self.syncs_snapshots {
                sync_dir(dir).await?;
            }
            completed.snapshots += 1;
        }
        if let Some(state) = &self.state {
            replace(dir, names::STATE, state).await?;
            sync_dir(dir).await?;
        }
        if let Some((start, copy)) = &self.start {
            if !dir.omits_start_copy().await {
                replace(dir, names::START, copy).await?;
                sync_dir(dir).await?;
            }
            completed.start = Some(*start);
        }
        for swap in &self.swaps {
            place(dir, swap).await?;
            completed.swaps += 1;
        }
        for (row, index) in &self.indexes {
            sometimes!(Rare: "upkeep writes an index that a read has rebuilt");
            // After an error, a read builds it again, and warns again.
            let _ = write_tags_last(dir, row.base, row.chain, index).await;
        }
        for path in &self.removals {
            let removed = files::remove(dir.disk(), path).await;
            removed.map_err(step("removing a file"))?;
            completed.removals += 1;
        }
        if let Some(checkpoint) = self.checkpoint.clone() {
            write_checkpoint(checkpoint, dir).await?;
        }
        Ok(())
    }
}

/// Moves a segment from compaction over the old one. `log-state` already names it, so recovery
/// would do the same.
async fn place<D: Disk>(dir: &Directory<D>, swap: &Swap) -> Result<(), Failure> {
    let row = &swap.row;
    let from = dir.file(&names::of_compacted(row));
    let to = dir.segment_file(row.base, names::LOG);
    match dir.disk().rename(&from, &to).await {
        // An earlier try has renamed it, and then ran out of file descriptors.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        renamed => renamed.map_err(step("placing a compacted segment"))?,
    }
    // Delete the other old segments only after this.
    sync_dir(dir).await?;
    if swap.index.txns.is_empty() {
        let stale = dir.segment_file(row.base, names::TXN_INDEX);
        let removed = files::remove(dir.disk(), &stale).await;
        removed.map_err(step("removing an index"))?;
    }
    let written = write_tags_last(dir, row.base, row.chain, &swap.index).await;
    match written.map_err(step("writing an index")) {
        // An index without tags is rebuilt from the segment.
        Err(failure) if !failure.fence => Ok(()),
        written => written,
    }
}

/// It is only a shortcut, so a lack of space is no error.
pub(crate) async fn write_checkpoint<D: Disk>(
    checkpoint: Arc<Unwritten>,
    dir: &Directory<D>,
) -> Result<(), Failure> {
    let size = estimated_bytes(&checkpoint.index, &checkpoint.note.producers);
    let bytes = dir.compute(size, move || checkpoint.encode()).await;
    let written = replace(dir, names::CHECKPOINT, &bytes).await;
    written.or_else(|failure| if failure.fence { Err(failure) } else { Ok(()) })
}
