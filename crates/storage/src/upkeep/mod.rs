//! Upkeep is the work on all files of a log but the active segment and its claims: snapshots,
//! checkpoints, retention, and the results of compaction.
//!
//! `Upkeep` collects what is due, and a *round* does it. A round runs beside plain writes and syncs,
//! if the owner calls [`crate::jobs::Jobs::start_upkeep`] before [`crate::jobs::Jobs::start_job`]. A [`crate::write::job`] that
//! must run alone waits for it, and does the upkeep that is due by then. So does the job of a log
//! whose files are closed.
//!
//! | Module | Contents |
//! |---|---|
//! | `snapshots` | which producer snapshots to write, and which to delete |
//! | [`ages`] | how old the batches are, for the expiry of producers |
//! | [`retention`] | deletes old segments |
//! | [`clock_jumps`] | lengthens time limits after the wall clock has jumped ahead |
//! | [`compaction`] | keeps the newest record of each key |
//! | `truncation` | plans the removal of the end of the log, or of all of it |
//! | `checkpoints` | when to note a checkpoint for recovery |
//!
//! # Why this is safe
//! * The new `log-state` has the durable mark and the last claim from when the upkeep was planned.
//!   Later claims and entries of the journal follow both the old file and the new one. So it does
//!   not matter which of the two a crash leaves.
//! * The new `log-state` outdates the earlier entries of the journal, so the log settles first.
//!   It does so for a checkpoint, too, which says that the segment itself is durable.
//! * No segment is closed meanwhile, because that replaces `log-state`, too.
//! * Only one sync of a directory learns of a failure. So upkeep does not start while a sync of
//!   batches would sync the directory, too.
//! * Its snapshots and its checkpoint are of durable batches, which no failed write rolls back.
//! * Files are deleted after the new `log-state`, which does not need them, is durable.

pub(crate) mod checkpoints;
pub(crate) mod snapshots;

pub mod ages;
pub mod clock_jumps;
pub mod compaction;
pub mod retention;
pub(crate) mod truncation;

use std::path::PathBuf;

use env::Disk;
use partition::EpochCache;
use types::NextOffset;

use crate::contents::Contents;
use crate::format::index::SegmentIndex;
use crate::format::state::{Mark, SegmentRow, StateFile};
use crate::format::{log_start, names};
use crate::upkeep::ages::Aging;
use crate::upkeep::checkpoints::Checkpoints;
use crate::upkeep::compaction::Compacted;
use crate::upkeep::snapshots::Snapshots;
use crate::write::job::JobDone;
use crate::write::round::{Completed, Round, Swap};
use crate::write::schedule::{Health, WriteSchedule};

/// The files of a segment, with its snapshot.
const FILES_OF_A_SEGMENT: usize = names::SEGMENT_FILES.len() + 1;

/// What a log keeps besides its batches, and what is due. A round or a job does that.
#[derive(Default)]
pub(crate) struct Upkeep {
    pub(crate) aging: Aging,
    pub(crate) snapshots: Snapshots,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) compacted: Compacted,
    pub(crate) high_watermark: Option<NextOffset>,
    /// The high watermark in `log-state` when the log was opened.
    pub(crate) high_watermark_at_open: Option<NextOffset>,
    /// The file `log-state` must be replaced.
    state_changed: bool,
    /// The file `log-start` must allow a gap before the next batches are written.
    new_gap: bool,
    /// The file `clean-shutdown` exists. It must be deleted before any other change.
    clean_marker: bool,
    /// The directory must be synced.
    dir_changed: bool,
    /// A failed write may have left bytes after this mark.
    cut: Option<Mark>,
    /// The active segment must give back the space after its records.
    gives_back: bool,
    /// A round has lacked space or descriptors. A job repeats it, and handles the error.
    round_failed: bool,
    removals: Vec<PathBuf>,
    /// The next round does at least so many of them.
    urgent_removals: usize,
    swaps: Vec<Swap>,
    /// Indexes that reads have rebuilt.
    indexes: Vec<(SegmentRow, SegmentIndex)>,
}

impl Upkeep {
    /// The content of `log-state` at `recovery`.
    pub(crate) fn state_at<D: Disk>(&self, contents: &Contents<D>, recovery: Mark) -> StateFile {
        let start = contents.segments.start_of(recovery.segment);
        self.state_file(contents, recovery, start.epochs.clone())
    }

    /// The content of `log-state` at `recovery`. `epochs` has the leader epochs up to the active
    /// segment or further.
    pub(crate) fn state_file<D: Disk>(
        &self,
        contents: &Contents<D>,
        recovery: Mark,
        mut epochs: EpochCache,
    ) -> StateFile {
        let log_start = contents.start.wanted();
        epochs.truncate_from_start(log_start);
        let needed_from = self.snapshots.needed_from(log_start);
        StateFile {
            identity: contents.dir.identity().clone(),
            log_start,
            recovery,
            waypoints: contents.progress.waypoints_before(recovery),
            claims_floor: contents.progress.last_claim(),
            segments: contents
                .segments
                .rows_for_state(recovery.segment, needed_from),
            epochs: epochs.entries().to_vec(),
            faulty: contents.damage.ranges().to_vec(),
            deleted_damage_end: contents.damage.deleted_end(log_start),
            losses: contents.damage.losses,
            snapshot: self.snapshots.newest_up_to(NextOffset(recovery.segment)),
            ages: self.aging.ages.clone(),
            compacted: self.compacted_for_state(contents),
            gaps_to: self.compacted.gaps_to(),
            high_watermark: self.high_watermark.map(|end| end.min(recovery.offset)),
            truncation: None,
            producers: Vec::new(),
        }
    }

    pub(crate) fn is_upkeep_due<D: Disk>(&self, contents: &Contents<D>) -> bool {
        self.needs_round()
            || !self.snapshots.is_empty()
            || self.checkpoints.is_due(contents.progress.durable())
    }

    /// Whether a sync must come before the next `log-state`. The durable start of a log is never
    /// after its durable end.
    pub(crate) fn starts_after_durable_end<D: Disk>(&self, contents: &Contents<D>) -> bool {
        self.state_changed && contents.start.wanted().end_before() > contents.durable_end()
    }

    /// Takes what is due when the log is written up to `end`. The job that does it closes
    /// `seals` segments, and each of these replaces `log-state`.
    pub(crate) fn plan_upkeep<D: Disk>(
        &mut self,
        contents: &Contents<D>,
        end: NextOffset,
        seals: usize,
    ) -> Option<Box<Round>> {
        let (durable, start) = (contents.progress.durable(), contents.start);
        let gaps_to = self.compacted.gaps_to();
        let is_state_changed = std::mem::take(&mut self.state_changed);
        let swaps = self.swaps.clone();
        let mut indexes = std::mem::take(&mut self.indexes);
        indexes.retain(|(row, _)| {
            contents
                .segments
                .get(row.base)
                .is_some_and(|it| it.row() == row)
        });
        let snapshots = self.snapshots.due(end);
        for (path, _) in &snapshots {
            // Recovery may have found a damaged snapshot with this name.
            (self.removals).retain(|it| it != path);
        }
        let removals_max = match contents.health {
            // A full log gets a job only twice a second.
            Health::Full => usize::MAX,
            // Producers may wait for this, so it is little. But it is more than the job creates.
            Health::Online | Health::Offline => (seals + 1) * FILES_OF_A_SEGMENT,
        };
        let removals_max = removals_max.max(self.urgent_removals);
        let removals = self.removals.iter().take(removals_max);
        let round = Round {
            gaps_copy: (std::mem::take(&mut self.new_gap) || !swaps.is_empty())
                .then(|| log_start::encode(start.offset(), gaps_to)),
            snapshots,
            syncs_snapshots: !contents.segments.closed().is_empty()
                || (self.snapshots).waits_for_state(NextOffset(contents.segments.active().base())),
            state: (is_state_changed && seals == 0)
                .then(|| self.state_at(contents, durable).encode().into()),
            start: (start.wanted() > start.offset())
                .then(|| (start.wanted(), log_start::encode(start.wanted(), gaps_to))),
            swaps,
            indexes,
            removals: removals.cloned().collect(),
            checkpoint: self.checkpoints.take_due(durable),
        };
        // A new gap or start is also a change of the state.
        let is_empty = !is_state_changed
            && round.snapshots.is_empty()
            && round.swaps.is_empty()
            && round.indexes.is_empty()
            && round.removals.is_empty()
            && round.checkpoint.is_none();
        (!is_empty).then(|| Box::new(round))
    }
}

/// Decides what upkeep has to do: for retention, compaction, checkpoints and the ages of batches.
pub struct Maintenance<'a, D: Disk> {
    pub(crate) contents: &'a mut Contents<D>,
    pub(crate) upkeep: &'a mut Upkeep,
    pub(crate) schedule: &'a mut WriteSchedule,
}

impl<D: Disk> Maintenance<'_, D> {
    /// If the log has preallocated more than its disk can spare, the next job gives that back. Returns
    /// whether it does.
    pub fn give_back_space(&mut self) -> bool {
        let gives_back =
            self.contents.health == Health::Online && self.contents.dir.grant().is_surplus();
        self.upkeep.gives_back |= gives_back;
        gives_back
    }

    /// Lets upkeep write the indexes that reads have rebuilt. Returns whether there are any.
    pub fn save_rebuilt_indexes(&mut self) -> bool {
        if self.contents.health != Health::Online {
            return false;
        }
        let closed = self.contents.segments.closed().iter();
        let rebuilt = closed.filter_map(|it| Some((*it.row(), it.take_rebuilt_index()?)));
        self.upkeep.indexes.extend(rebuilt);
        !self.upkeep.indexes.is_empty()
    }

    pub(crate) fn apply_upkeep(&mut self, completed: Completed) {
        for swap in &self.upkeep.swaps[..completed.swaps] {
            self.contents.segments.placed(swap.row.base);
        }
        let upkeep = &mut self.upkeep;
        upkeep.swaps.drain(..completed.swaps);
        upkeep.removals.drain(..completed.removals);
        upkeep.urgent_removals = upkeep.urgent_removals.saturating_sub(completed.removals);
        let active = NextOffset(self.contents.segments.active().base());
        let obsolete = self.upkeep.snapshots.written(completed.snapshots, active);
        let obsolete = obsolete.into_iter();
        let obsolete = obsolete.map(|at| self.contents.dir.segment_file(at.0, names::SNAPSHOT));
        self.upkeep.remove(obsolete);
        // This comes last, because segments wait for their snapshots.
        if let Some(start) = completed.start {
            self.move_start(start);
        }
    }
}

impl Upkeep {
    /// The log was closed cleanly, so the file `clean-shutdown` exists.
    pub(crate) fn opened_clean(&mut self) {
        self.clean_marker = true;
    }

    pub(crate) fn state_changed(&mut self) {
        self.state_changed = true;
    }

    pub(crate) fn round_failed(&mut self) {
        self.round_failed = true;
        self.state_changed = true;
    }

    pub(crate) fn new_gap(&mut self) {
        self.new_gap = true;
        self.state_changed = true;
    }

    pub(crate) fn remove(&mut self, files: impl IntoIterator<Item = PathBuf>) {
        self.removals.extend(files);
    }

    /// The next round deletes these files, however many wait. A later compaction pass can use their
    /// names again, or drop the tombstones of their records.
    pub(crate) fn remove_soon(&mut self, files: impl IntoIterator<Item = PathBuf>) {
        self.remove(files);
        self.urgent_removals = self.removals.len();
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

    pub(crate) fn is_dir_changed(&self) -> bool {
        self.dir_changed
    }

    pub(crate) fn pending_cut(&self) -> Option<Mark> {
        self.cut
    }

    pub(crate) fn gives_back(&self) -> bool {
        self.gives_back
    }

    /// Whether a job must do something before the next write.
    pub(crate) fn needs_job(&self) -> bool {
        self.clean_marker
            || self.cut.is_some()
            || self.new_gap
            || self.round_failed
            || self.gives_back
    }

    fn needs_round(&self) -> bool {
        self.state_changed
            || !self.removals.is_empty()
            || !self.swaps.is_empty()
            || !self.indexes.is_empty()
    }

    /// Applies the result of a job.
    pub(crate) fn finish<D: Disk>(&mut self, done: &JobDone<D>, worked_alone: bool) {
        if worked_alone {
            self.dir_changed = done.dir_dirty;
            self.round_failed = false;
            self.gives_back = false;
        }
        self.clean_marker &= !done.clean_marker_removed;
        if done.cut_done {
            self.cut = None;
        }
    }
}
