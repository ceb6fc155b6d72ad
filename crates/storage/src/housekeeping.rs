//! The tasks of the next job besides writing batches: checkpoints, deletions, and cutting off the
//! rest of a failed write.

use std::path::PathBuf;
use std::sync::Arc;

use crate::index::SegmentIndex;
use crate::job::JobDone;
use crate::state::{Mark, SegmentRow};

#[derive(Default)]
pub(crate) struct Housekeeping {
    state_changed: bool,
    /// The file `log-start` must allow a gap before the next batches are written.
    new_gap: bool,
    /// The file `clean-shutdown` exists. It must be deleted before any other change.
    clean_marker: bool,
    /// The directory must be synced.
    dir_changed: bool,
    /// A failed write may have left bytes after this mark.
    cut: Option<Mark>,
    /// Check whether the disk has free space again.
    look_for_room: bool,
    removals: Vec<PathBuf>,
    swaps: Vec<Swap>,
}

/// A segment from compaction that must be put in place.
#[derive(Clone)]
pub(crate) struct Swap {
    pub(crate) row: SegmentRow,
    pub(crate) index: Arc<SegmentIndex>,
}

impl Housekeeping {
    /// The log was closed cleanly, so the file `clean-shutdown` exists.
    pub(crate) fn opened_clean(&mut self) {
        self.clean_marker = true;
    }

    pub(crate) fn state_changed(&mut self) {
        self.state_changed = true;
    }

    pub(crate) fn new_gap(&mut self) {
        self.new_gap = true;
        self.state_changed = true;
    }

    /// Called by the job that replaces `log-start`.
    pub(crate) fn take_new_gap(&mut self) -> bool {
        std::mem::take(&mut self.new_gap)
    }

    pub(crate) fn look_for_room(&mut self) {
        self.look_for_room = true;
    }

    pub(crate) fn remove(&mut self, files: impl IntoIterator<Item = PathBuf>) {
        self.removals.extend(files);
    }

    /// Puts this segment in place after `log-state` names it.
    pub(crate) fn place(&mut self, swap: Swap) {
        self.swaps.push(swap);
        self.state_changed = true;
    }

    pub(crate) fn swaps(&self) -> &[Swap] {
        &self.swaps
    }

    /// A write after `mark` failed or was rolled back. The next job cuts off its bytes.
    pub(crate) fn cut(&mut self, mark: Mark) {
        self.cut = Some(mark);
    }

    /// The directory was synced.
    pub(crate) fn dir_synced(&mut self) {
        self.dir_changed = false;
    }

    pub(crate) fn has_clean_marker(&self) -> bool {
        self.clean_marker
    }

    pub(crate) fn is_state_changed(&self) -> bool {
        self.state_changed
    }

    pub(crate) fn is_dir_changed(&self) -> bool {
        self.dir_changed
    }

    pub(crate) fn pending_cut(&self) -> Option<Mark> {
        self.cut
    }

    pub(crate) fn removals(&self) -> &[PathBuf] {
        &self.removals
    }

    /// Whether the next job must do more than write, sync, and check the free space.
    pub(crate) fn is_due(&self) -> bool {
        self.clean_marker
            || self.cut.is_some()
            || self.state_changed
            || !self.removals.is_empty()
            || !self.swaps.is_empty()
    }

    /// Called by the job that checks the free space.
    pub(crate) fn take_look_for_room(&mut self) -> bool {
        std::mem::take(&mut self.look_for_room)
    }

    /// Called by the job that replaces `log-state`.
    pub(crate) fn take_state_changed(&mut self) -> bool {
        std::mem::take(&mut self.state_changed)
    }

    /// Applies the result of a job.
    pub(crate) fn finish<D: env::Disk>(&mut self, done: &JobDone<D>, worked_alone: bool) {
        if worked_alone {
            self.dir_changed = done.dir_dirty;
        }
        self.clean_marker &= !done.clean_marker_removed;
        if done.cut_done {
            self.cut = None;
        }
        self.removals.drain(..done.removals);
        self.swaps.drain(..done.swaps);
    }
}
