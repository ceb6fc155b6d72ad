//! Upkeep is the work on all files of a log but the active segment and its claims: snapshots,
//! checkpoints, retention, and the results of compaction.
//!
//! `Upkeep` collects what is due, and a *round* does it. A round runs beside plain writes and syncs,
//! if the owner calls [`Log::start_upkeep`] before [`Log::start_job`]. A [`crate::write::job`] that
//! must run alone waits for it, and does the upkeep that is due by then. So does the job of a log
//! whose files are closed.
//!
//! | Module | Contents |
//! |---|---|
//! | `round` | the disk operations of a round, in their order |
//! | `snapshots` | which producer snapshots to write, and which to delete |
//! | [`ages`] | how old the batches are, for the expiry of producers |
//! | [`retention`] | deletes old segments |
//! | [`clock_jumps`] | lengthens time limits after the wall clock has jumped ahead |
//! | [`compaction`] | keeps the newest record of each key |
//! | `truncation` | removes the end of the log, or all of it |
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

pub(crate) mod round;
pub(crate) mod snapshots;

pub mod ages;
pub mod clock_jumps;
pub mod compaction;
pub mod retention;
pub(crate) mod truncation;

use std::path::PathBuf;

use env::Disk;
use futures_util::future::BoxFuture;
use types::{NextOffset, sometimes};

use crate::dirs::space::Pressure;
use crate::format::index::SegmentIndex;
use crate::format::state::{Mark, SegmentRow};
use crate::format::{log_start, names};
use crate::log::{Health, Log};
use crate::write::failure::Failure;
use crate::write::job::{JobDone, JobOutcome};

use round::{Completed, Round, Swap};

/// The files of a segment, with its snapshot.
const FILES_OF_A_SEGMENT: usize = names::SEGMENT_FILES.len() + 1;

/// What a log must do besides writing batches. A round or a job does it.
#[derive(Default)]
pub(crate) struct Upkeep {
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

/// The result of upkeep. Pass it to [`Log::finish_upkeep`].
pub struct UpkeepDone {
    completed: Completed,
    failure: Option<Failure>,
}

impl<D: Disk> Log<D> {
    /// Starts the upkeep that is due. Returns `None` if there is none, or if [`Log::start_job`]
    /// must do it.
    pub fn start_upkeep(&mut self) -> Option<BoxFuture<'static, UpkeepDone>> {
        if !self.is_upkeep_due() || !self.schedule.may_start_upkeep(&self.facts()) {
            return None;
        }
        let round = self.plan_upkeep(self.durable_end(), 0)?;
        self.schedule.start_upkeep();
        let dir = self.dir.clone();
        Some(Box::pin(async move {
            let _turn = dir.turn().await;
            let mut completed = Completed::default();
            let all = async {
                let names_durable_batches = round.replaces_state() || round.checkpoint.is_some();
                if names_durable_batches {
                    dir.settle().await?;
                }
                round.prepare_gaps(&dir).await?;
                round.run(&dir, &mut completed).await
            };
            let failure = all.await.err();
            UpkeepDone { completed, failure }
        }))
    }

    /// Applies the result of upkeep.
    ///
    /// # Panics
    /// If no upkeep is running.
    pub fn finish_upkeep(&mut self, done: UpkeepDone) -> JobOutcome {
        self.schedule.finish_upkeep();
        self.apply_upkeep(done.completed);
        let error = match done.failure {
            Some(failure) if failure.fence => Some(self.go_offline(&failure)),
            // A write may be running, so appends cannot be rolled back here.
            Some(_) if self.health != Health::Offline => {
                sometimes!(Uncommon: "a job repeats upkeep that has failed");
                self.upkeep.round_failed = true;
                self.upkeep.state_changed = true;
                None
            }
            Some(_) | None => None,
        };
        self.outcome(None, error)
    }

    /// If the log has preallocated more than its disk can spare, the next job gives that back. Returns
    /// whether it does.
    pub fn give_back_space(&mut self) -> bool {
        let gives_back = self.health == Health::Online && self.dir.grant().is_surplus();
        self.upkeep.gives_back |= gives_back;
        gives_back
    }

    /// What the disk of this log lacks.
    #[must_use]
    pub fn pressure(&self) -> Pressure {
        self.dir.grant().pressure()
    }

    /// Lets upkeep write the indexes that reads have rebuilt. Returns whether there are any.
    pub fn save_rebuilt_indexes(&mut self) -> bool {
        if self.health != Health::Online {
            return false;
        }
        let closed = self.segments.closed().iter();
        let rebuilt = closed.filter_map(|it| Some((*it.row(), it.take_rebuilt_index()?)));
        self.upkeep.indexes.extend(rebuilt);
        !self.upkeep.indexes.is_empty()
    }

    pub(crate) fn is_upkeep_due(&self) -> bool {
        self.upkeep.needs_round()
            || !self.snapshots.is_empty()
            || self.checkpoints.is_due(self.progress.durable())
    }

    /// Whether a sync must come before the next `log-state`. The durable start of a log is never
    /// after its durable end.
    pub(crate) fn starts_after_durable_end(&self) -> bool {
        self.upkeep.state_changed && self.start.wanted().end_before() > self.durable_end()
    }

    /// Takes what is due when the log is written up to `end`. The job that does it closes
    /// `seals` segments, and each of these replaces `log-state`.
    pub(crate) fn plan_upkeep(&mut self, end: NextOffset, seals: usize) -> Option<Box<Round>> {
        let (durable, start) = (self.progress.durable(), self.start);
        let gaps_to = self.compacted.gaps_to();
        let is_state_changed = std::mem::take(&mut self.upkeep.state_changed);
        let swaps = self.upkeep.swaps.clone();
        let mut indexes = std::mem::take(&mut self.upkeep.indexes);
        indexes.retain(|(row, _)| {
            self.segments
                .get(row.base)
                .is_some_and(|it| it.row() == row)
        });
        let snapshots = self.snapshots.due(end);
        for (path, _) in &snapshots {
            // Recovery may have found a damaged snapshot with this name.
            (self.upkeep.removals).retain(|it| it != path);
        }
        let removals_max = match self.health {
            // A full log gets a job only twice a second.
            Health::Full => usize::MAX,
            // Producers may wait for this, so it is little. But it is more than the job creates.
            Health::Online | Health::Offline => (seals + 1) * FILES_OF_A_SEGMENT,
        };
        let removals_max = removals_max.max(self.upkeep.urgent_removals);
        let removals = self.upkeep.removals.iter().take(removals_max);
        let round = Round {
            gaps_copy: (std::mem::take(&mut self.upkeep.new_gap) || !swaps.is_empty())
                .then(|| log_start::encode(start.offset(), gaps_to)),
            snapshots,
            syncs_snapshots: !self.segments.closed().is_empty()
                || (self.snapshots).waits_for_state(NextOffset(self.segments.active().base())),
            state: (is_state_changed && seals == 0).then(|| self.state_at(durable).encode().into()),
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

    pub(crate) fn apply_upkeep(&mut self, completed: Completed) {
        for swap in &self.upkeep.swaps[..completed.swaps] {
            self.segments.placed(swap.row.base);
        }
        let upkeep = &mut self.upkeep;
        upkeep.swaps.drain(..completed.swaps);
        upkeep.removals.drain(..completed.removals);
        upkeep.urgent_removals = upkeep.urgent_removals.saturating_sub(completed.removals);
        let active = NextOffset(self.segments.active().base());
        let obsolete = self.snapshots.written(completed.snapshots, active);
        let obsolete = obsolete.into_iter();
        let obsolete = obsolete.map(|at| self.dir.segment_file(at.0, names::SNAPSHOT));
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
