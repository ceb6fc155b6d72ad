//! Starts jobs for a log, and applies their results. [`crate::write::job`] runs them.
//!
//! | Module | Contents |
//! |---|---|
//! | [`sync`] | syncs written batches while the next job writes |
//! | [`upkeep`] | runs upkeep beside both |
//! | `write_files`, `write_sizes` | the files that stay open between jobs, and whether they use direct I/O |

pub mod sync;
pub mod upkeep;

pub(crate) mod write_files;
mod write_sizes;

use std::future::Future;

use bytes::Bytes;
use env::{Disk, OpenMode};
use types::{NextOffset, sometimes};

use crate::contents::Contents;
use crate::error::StorageError;
use crate::format::epoch_note::EpochNote;
use crate::format::epochs;
use crate::format::state::{Mark, Place};
use crate::jobs::write_files::WriteFiles;
use crate::upkeep::checkpoints::Checkpoints;
use crate::upkeep::{Maintenance, Upkeep};
use crate::write::failure::{Failure, JobError};
use crate::write::job::{self, JobDone, JobOutcome, Plan, Seal, Step};
use crate::write::journal::Announcer;
use crate::write::schedule::{ClaimSpace, Facts, Goal, Health, WriteSchedule};
use crate::write::tail::{Chunk, JOB_BYTES_MAX};

/// Starts the writes, syncs and rounds of upkeep of a log, and applies their results.
pub struct Jobs<'a, D: Disk> {
    pub(crate) contents: &'a mut Contents<D>,
    pub(crate) upkeep: &'a mut Upkeep,
    pub(crate) schedule: &'a mut WriteSchedule,
    pub(crate) write_files: &'a mut WriteFiles<D>,
    pub(crate) announcer: &'a mut Announcer,
    pub(crate) epoch_note: &'a mut EpochNote,
}

impl<D: Disk> Jobs<'_, D> {
    fn maintenance(&mut self) -> Maintenance<'_, D> {
        Maintenance {
            contents: self.contents,
            upkeep: self.upkeep,
            schedule: self.schedule,
        }
    }

    /// The next job checks the free space again.
    pub fn look_for_room(&mut self) {
        self.schedule.look_for_room();
    }

    /// Starts a job for everything that is waiting. Returns `None` if there is nothing to do, or if
    /// the job must wait for the running sync or upkeep.
    ///
    /// # Panics
    /// If a job is running.
    pub fn start_job(
        &mut self,
        goal: Goal,
    ) -> Option<impl Future<Output = JobDone<D>> + Send + 'static + use<D>> {
        let plan = self.plan_job(goal)?;
        // Any other job opens no file, so it need not wait for the jobs of other logs.
        let dir = plan.is_alone.then(|| self.contents.dir.clone());
        Some(async move {
            let _turn = match &dir {
                Some(dir) => Some(dir.turn().await),
                None => None,
            };
            job::run(plan).await
        })
    }

    /// Runs jobs until all appends are durable, or the log refuses writes. The caller has a turn.
    pub(crate) async fn flush(&mut self) -> Result<(), StorageError> {
        while let Some(plan) = self.plan_job(Goal::Sync) {
            let error = match self.finish_job(job::run(plan).await).error {
                None => continue,
                Some(JobError::Full(shortage)) => shortage.as_io_error(),
                Some(JobError::Failed { kind, .. }) => kind.into(),
            };
            return Err(StorageError::io(self.contents.dir.path())(error));
        }
        Ok(())
    }

    /// Plans the next job, which then counts as running.
    pub(crate) fn plan_job(&mut self, goal: Goal) -> Option<Box<Plan<D>>> {
        let facts = self.facts();
        let keep_files = || self.write_files.may_stay_open(self.contents.dir.budget());
        let job = self.schedule.plan_job(goal, &facts, keep_files)?;
        let (alone, probe) = (job.is_alone, job.probes);
        let chunks = if probe {
            Vec::new()
        } else {
            self.contents.tail.take()
        };
        let (steps, target, confirmed) = self.steps(&chunks);
        let seals = steps.iter().filter(|step| matches!(step, Step::Seal(_)));
        let is_dir_changed = self.upkeep.is_dir_changed();
        let needs_sync = job.syncs && (target.mark != confirmed || is_dir_changed);
        let upkeep = match alone {
            true => self
                .upkeep
                .plan_upkeep(self.contents, target.mark.offset, seals.count()),
            false => None,
        };
        let gives_back = alone && self.upkeep.gives_back();
        if steps.is_empty() && !needs_sync && upkeep.is_none() && !probe && !gives_back {
            return None;
        }
        let claim = (needs_sync && target.mark != confirmed).then(|| {
            (self.contents.progress).claim(confirmed, target.mark, &chunks, &self.contents.config)
        });
        sometimes!(Common: "a log writes during its upkeep" if self.schedule.has_upkeep());
        self.schedule.start_job(job);
        let defers = job.may_defer() && self.may_defer(target.mark);
        sometimes!(Common: "a log defers a write" if defers);
        let bytes = self.counted_size(chunks.iter().map(Chunk::len).sum());
        let write_files = &mut self.write_files;
        Some(Box::new(Plan {
            mode: write_files.mode_for_job(bytes, alone, &self.contents.config),
            dir: self.contents.dir.clone(),
            preallocate: self.contents.config.preallocate,
            segment_bytes: self.contents.config.segment_bytes,
            writer: write_files.writer().cloned(),
            claims_file: write_files.claims().cloned(),
            is_alone: alone,
            remove_clean_marker: self.upkeep.has_clean_marker(),
            cut: self.upkeep.pending_cut(),
            gives_back,
            start: self.contents.progress.written(),
            durable: self.contents.progress.durable(),
            dir_dirty: is_dir_changed,
            sync: needs_sync,
            claim,
            upkeep,
            probe,
            close_files: job.closes_files,
            epoch_note: self.epoch_note.take_due(self.contents.dir.seed()),
            steps,
            defer: defers.then_some(
                match write_files.mode_of_large_writes(&self.contents.config) {
                    // Such a write opens the file, so it must be larger than others.
                    OpenMode::Direct => self.contents.config.direct_bytes_min.saturating_mul(2),
                    OpenMode::Buffered => usize::MAX,
                },
            ),
        }))
    }

    /// Whether the journal will probably take the batches up to `end`, and is busy enough.
    fn may_defer(&self, end: Mark) -> bool {
        self.write_files.writer().is_some_and(|it| it.can_allocate)
            && self.fits_journal(self.start_of_next_sync(), end, true)
            && (self.contents.dir)
                .journal()
                .is_some_and(|journal| journal.is_busy())
    }

    /// The state of the log, for its schedule.
    pub(crate) fn facts(&self) -> Facts {
        let (written, unsynced) = (
            self.contents.progress.written().mark,
            self.contents.progress.unsynced(),
        );
        let writer = self.write_files.writer();
        Facts {
            health: self.contents.health,
            pending_bytes: self.contents.tail.pending_bytes(),
            written,
            durable: self.contents.progress.durable(),
            is_segment_open: writer.is_some_and(|it| it.segment == written.segment),
            is_write_plain: self.can_write_plainly(),
            is_dir_changed: self.upkeep.is_dir_changed(),
            is_upkeep_due: self.upkeep.is_upkeep_due(self.contents),
            is_start_ahead: self.upkeep.starts_after_durable_end(self.contents),
            claim: match unsynced.is_half_full() {
                false => ClaimSpace::Plenty,
                true if unsynced.is_full() => ClaimSpace::UsedUp,
                true => ClaimSpace::Low,
            },
        }
    }

    /// Whether the waiting batches need nothing but a write to the open file.
    pub(crate) fn can_write_plainly(&self) -> bool {
        let segment = self.contents.progress.written().mark.segment;
        let bytes = self.counted_size(self.contents.tail.pending_bytes().min(JOB_BYTES_MAX));
        self.write_files
            .is_open(segment, bytes, &self.contents.config)
            && self.contents.health == Health::Online
            && !self.upkeep.needs_job()
            && (!self.epoch_note.is_due() || self.write_files.claims().is_some())
            && self.contents.segments.waiting().next().is_none()
    }

    /// What a write of the waiting batches counts as, when the I/O mode is chosen.
    fn counted_size(&self, bytes: usize) -> usize {
        self.write_files.counted(
            bytes,
            self.contents.tail.batches_from(self.contents.written_end()),
        )
    }

    /// The writes and closed segments in order, the end of the writes, and the durable mark before
    /// the claim.
    fn steps(&self, chunks: &[Chunk]) -> (Vec<Step>, Place, Mark) {
        let (mut target, mut confirmed) = (
            self.contents.progress.written(),
            self.contents.progress.durable(),
        );
        let mut steps = Vec::new();
        let mut rest = chunks;
        for segment in self.contents.segments.waiting() {
            let row = *segment.row();
            write_step(&mut steps, &mut rest, &mut target, row.base);
            if target.mark.segment != row.base || target.mark.position != row.size {
                break;
            }
            let index = segment.index().get().cloned();
            let next = self
                .contents
                .segment_start(self.contents.segments.base_after(row.base));
            let epochs = &self.contents.segments.start_of(next.mark.segment).epochs;
            let is_new = *epochs != segment.start().epochs;
            steps.push(Step::Seal(Seal {
                row,
                index: index.expect("a segment that waits to be closed keeps its indexes"),
                next,
                state: Bytes::from(self.upkeep.state_at(self.contents, next.mark).encode()),
                epochs: is_new.then(|| Bytes::from(epochs::encode(epochs))),
            }));
            target = next;
            confirmed = next.mark;
        }
        let segment = target.mark.segment;
        write_step(&mut steps, &mut rest, &mut target, segment);
        assert!(
            rest.is_empty(),
            "chunks come in the order of their segments"
        );
        (steps, target, confirmed)
    }

    /// Applies the result of a job.
    ///
    /// # Panics
    /// If no job is running.
    pub fn finish_job(&mut self, done: JobDone<D>) -> JobOutcome {
        let worked_alone = self.schedule.finish_job().is_alone;
        self.upkeep.finish(&done, worked_alone);
        if (done.writer.as_ref()).is_some_and(|it| it.mode == OpenMode::Direct) {
            self.contents.dir.assume_direct(done.written.mark.offset);
        }
        self.write_files.set_writer(done.writer);
        if worked_alone {
            self.write_files.set_claims(done.claims_file);
        }
        self.contents.segments.closed_on_disk(done.seals);
        if done.seals > 0 {
            self.contents.progress.segment_closed();
        }
        if done.written != self.contents.progress.written() {
            let carry = match done.written.mark.position {
                0 => Some(Bytes::new()),
                _ => self.contents.tail.block_before(done.written.mark),
            };
            let carry = carry.expect("what was just written is in memory");
            self.contents.progress.set_written(done.written, carry);
            if !done.is_deferred {
                self.contents.progress.reached_file();
            }
        }
        let chunks = self.contents.tail.waiting().take(done.chunks);
        self.contents.progress.note_written(chunks);
        (self.contents.tail).written(done.chunks, self.contents.config.tail_cache_bytes);
        if let Some(mark) = done.durable {
            self.contents.progress.set_durable(mark);
            if done.synced {
                self.contents.progress.forget_digests_before(mark);
            }
        }
        if let Some(number) = done.claim {
            self.contents.progress.claimed(number);
        }
        if worked_alone {
            self.maintenance().apply_upkeep(done.upkeep);
        }
        let mut rolled_back = None;
        let error = match done.failure {
            None => {
                if done.probe && self.contents.health == Health::Full {
                    sometimes!(Uncommon: "a full log has room again");
                    self.contents.health = Health::Online;
                }
                None
            }
            Some(failure) if failure.fence => Some(self.go_offline(&failure)),
            Some(failure) => {
                rolled_back = self.handle_shortage(&failure);
                Some(failure.shortage())
            }
        };
        self.outcome(rolled_back, error)
    }

    pub(crate) fn outcome(
        &self,
        rolled_back: Option<NextOffset>,
        error: Option<JobError>,
    ) -> JobOutcome {
        JobOutcome {
            written: self.contents.progress.outlives_process(),
            durable: self.contents.durable_end(),
            log_start: self.contents.start.offset(),
            rolled_back,
            error,
        }
    }

    pub(crate) fn go_offline(&mut self, failure: &Failure) -> JobError {
        tracing::error!(event = "replica_offline",
            dir = %self.contents.dir.path().display(), what = failure.what, error = %failure.error,
            "the disk failed: log offline");
        self.contents.health = Health::Offline;
        JobError::Failed {
            what: failure.what,
            kind: failure.error.kind(),
        }
    }

    /// The disk is full. Refuses appends until there is space, and rolls back appends that are not
    /// written.
    pub(crate) fn handle_shortage(&mut self, failure: &Failure) -> Option<NextOffset> {
        tracing::warn!(event = "appends_refused",
            dir = %self.contents.dir.path().display(), error = %failure.error,
            "{}: appends are refused", failure.shortage());
        if self.contents.health != Health::Offline {
            self.contents.health = Health::Full;
        }
        // The job may not have replaced the file.
        self.upkeep.state_changed();
        if self.upkeep.compacted.gaps_to().0 > self.contents.progress.written().mark.segment {
            self.upkeep.new_gap();
        }
        self.roll_back()
    }

    /// Rolls back all appends that are not written. Returns the new end of the log if there were
    /// any.
    fn roll_back(&mut self) -> Option<NextOffset> {
        let target = self.contents.progress.written();
        if target == self.contents.tail.place() && !self.contents.tail.has_pending() {
            return None;
        }
        sometimes!(Common: "a full disk takes back appends");
        sometimes!(Uncommon: "a full disk takes back a new segment"
            if target.mark.segment != self.contents.tail.mark().segment);
        let changed = target.mark.offset != self.contents.tail.mark().offset;
        let interval = self.contents.config.index_interval_bytes;
        (self.contents.segments).roll_back(target, self.contents.dir.seed(), interval);
        let carry = self.contents.progress.written_carry().clone();
        self.contents.tail.roll_back(target, carry);
        self.upkeep.cut(target.mark);
        self.contents.progress.cut();
        self.upkeep.checkpoints = Checkpoints::default();
        *self.epoch_note = EpochNote::default();
        self.upkeep.snapshots.roll_back(target.mark.offset);
        changed.then_some(target.mark.offset)
    }
}

/// Adds a step that writes the next chunks of `segment`.
fn write_step(steps: &mut Vec<Step>, rest: &mut &[Chunk], target: &mut Place, segment: i64) {
    let count = rest
        .iter()
        .take_while(|chunk| chunk.segment == segment)
        .count();
    let (run, others) = rest.split_at(count);
    if let Some(last) = run.last() {
        *target = last.place;
        steps.push(Step::Write(run.to_vec()));
    }
    *rest = others;
}
