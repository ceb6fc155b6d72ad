//! Decides which disk operation a log starts next.
//!
//! [`WriteSchedule`] does no I/O and reads no clock. The log describes itself with [`Facts`], starts
//! what the schedule allows, and reports when that ends. `specs/storage/src/writes.rs` checks every order of
//! these events.
//!
//! A log runs at most one *job*, one *sync* and one round of *upkeep* at a time:
//!
//! | Operation | Does | Runs beside |
//! |---|---|---|
//! | a plain job | writes the waiting batches to the open segment, or defers that write | a sync and upkeep |
//! | a job that runs alone | also opens, closes or cuts files, syncs, and does the upkeep | nothing |
//! | a sync | makes the written batches durable, in the journal or in the files of the log | a plain job and upkeep |
//! | upkeep | works on the other files of the log | a plain job and a sync |
//!
//! Group commit has no timer. Batches that arrive during a sync are written together when it ends,
//! and the next sync waits for that write (docs/internals/storage.md).
//!
//! | Module | Contents |
//! |---|---|
//! | `demand` | which records must be durable, and when |
//! | `route` | whether a sync uses the journal |

mod demand;
pub(crate) mod route;

use types::{Mono, NextOffset, sometimes};

use crate::format::claims::{DIGESTS_MAX, SECTOR};
use crate::format::state::Mark;
use crate::write::schedule::demand::Demand;
use crate::write::tail::JOB_BYTES_MAX;

/// So many bytes are worth a write or a sync of their own.
pub const ENOUGH_BYTES: usize = 1 << 20;
/// A sync is held for so many writes at most. The second has what producers have sent after their
/// last answers.
const WRITES_MAX: u8 = 2;
/// How many bytes can be written during a sync. After one more job, the next claim still has room
/// for the digests of all sectors.
pub const AHEAD_BYTES_MAX: u32 = 4 << 20;
/// A job can have one more chunk than [`JOB_BYTES_MAX`].
const _: () = assert!(
    AHEAD_BYTES_MAX as usize + JOB_BYTES_MAX + (2 << 20) <= DIGESTS_MAX * SECTOR,
    "a claim has room for what is written beside a sync"
);

/// The running operations of a log, and what its owner has asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct WriteSchedule {
    job: Option<Job>,
    /// The end of the running sync.
    sync: Option<Mark>,
    has_upkeep: bool,
    /// A job that runs alone waits for the running sync, so nothing else may start.
    is_alone_wanted: bool,
    /// The writes that have started since the last sync did, up to one more than [`WRITES_MAX`].
    writes: u8,
    demand: Demand,
    /// When to try again after the disk was full. There are no syncs until then.
    retry_at: Option<Mono>,
    /// The next job of a full log checks the free space.
    wants_probe: bool,
}

/// What the schedule knows about a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Facts {
    pub health: Health,
    /// The bytes that no finished job has written.
    pub pending_bytes: usize,
    pub written: Mark,
    pub durable: Mark,
    /// Whether the file of the segment of `written` is open.
    pub is_segment_open: bool,
    /// Whether the waiting batches need nothing but a write to that file.
    pub is_write_plain: bool,
    /// Whether the directory has new names, which the next sync makes durable.
    pub is_dir_changed: bool,
    pub is_upkeep_due: bool,
    /// Whether the next `log-state` has a log start after the durable end.
    pub is_start_ahead: bool,
    pub claim: ClaimSpace,
}

/// How many more writes the next claim can describe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ClaimSpace {
    Plenty,
    /// A sync should start.
    Low,
    /// The next write needs a sync.
    UsedUp,
}

/// When a log starts its writes and syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Pace {
    /// Each starts as soon as it can, also beside the other.
    AtOnce,
    /// Small ones take turns. This suits a log whose producers all wait for the sync.
    Gathered,
}

/// What the owner of a log needs from a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Goal {
    /// The batches are ready for [`crate::jobs::Jobs::start_sync`]. Nobody waits for less than that sync, so
    /// the job may defer its write.
    Prepare,
    /// The batches survive the end of the process.
    Write,
    /// The batches survive a power loss.
    Sync,
}

/// What a job does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Job {
    pub goal: Goal,
    /// It does more than write, and nothing runs beside it.
    pub is_alone: bool,
    /// It makes all that it has written durable.
    pub syncs: bool,
    /// The node has too many open files, so the job closes its own.
    pub closes_files: bool,
    /// It writes no batches, and checks whether the disk has free space again.
    pub probes: bool,
}

impl Job {
    /// Whether its batches may wait in memory, if the journal is busy and will take them.
    #[must_use]
    pub fn may_defer(self) -> bool {
        self.goal == Goal::Prepare && !self.is_alone
    }
}

impl Facts {
    /// The bytes of the active segment that are written but not durable.
    fn unsynced_bytes(&self) -> u32 {
        self.written.position.saturating_sub(self.durable.position)
    }
}

impl Pace {
    fn gathers(self, bytes: usize) -> bool {
        self == Pace::Gathered && bytes < ENOUGH_BYTES
    }
}

/// The decisions. The owner asks for upkeep first, then for a job, then for a sync.
impl WriteSchedule {
    /// Whether upkeep starts by itself. If it is due and does not, a job that runs alone does it.
    #[must_use]
    pub fn may_start_upkeep(&self, log: &Facts) -> bool {
        log.is_upkeep_due
            && !self.has_upkeep
            && !self.is_reserved()
            && log.is_write_plain
            && !log.is_start_ahead
// Only one sync of a directory learns of a failure.
&& !log.is_dir_changed
    }

    /// The goal for the next job. `None` if the waiting batches gather.
    #[must_use]
    pub fn next_goal(&self, pace: Pace, log: &Facts) -> Option<Goal> {
        let is_held = self.sync.is_some() && pace.gathers(log.pending_bytes);
        sometimes!(Common: "a write waits for the running sync" if is_held && log.pending_bytes > 0);
        if self.job.is_some() || is_held {
            return None;
        }
        // A job that runs alone also does the sync.
        let syncs = self.sync.is_none() && self.is_sync_due(log) && self.needs_all_files(log);
        Some(match pace {
            _ if syncs => Goal::Sync,
            Pace::AtOnce => Goal::Write,
            Pace::Gathered => Goal::Prepare,
        })
    }

    /// The job that can start for `goal`. `None` if there is nothing to write, or if the job must wait
    /// for the running sync or upkeep. `keep_files` asks whether the files may stay open after it.
    ///
    /// # Panics
    /// If a job is running.
    pub fn plan_job(
        &mut self,
        goal: Goal,
        log: &Facts,
        keep_files: impl FnOnce() -> bool,
    ) -> Option<Job> {
        assert!(self.job.is_none(), "one job of a log at a time");
        let (is_alone, is_claim_full) =
            (self.needs_all_files(log), log.claim == ClaimSpace::UsedUp);
        if self.has_upkeep && (is_alone || is_claim_full) {
            sometimes!(Common: "a job waits for upkeep");
            return None;
        }
        self.is_alone_wanted = self.sync.is_some() && is_alone;
        let is_far_ahead =
            |sync: Mark| log.written.position.saturating_sub(sync.position) >= AHEAD_BYTES_MAX;
        if (self.sync).is_some_and(|sync| is_alone || is_claim_full || is_far_ahead(sync)) {
            return None;
        }
        let probes = std::mem::take(&mut self.wants_probe) && log.health == Health::Full;
        if log.health != Health::Online && !probes {
            return None;
        }
        let (has_batches, is_beside) = (
            log.pending_bytes > 0,
            self.sync.is_some() || self.has_upkeep,
        );
        let closes_files = has_batches && !is_beside && !keep_files();
        let wants_sync = goal == Goal::Sync || log.is_start_ahead || is_claim_full;
        // An error of a write is reported to the handle that wrote, so it is synced before it is closed.
        let syncs = wants_sync && !is_beside || closes_files;
        let is_alone = is_alone || syncs;
        (is_alone || has_batches).then_some(Job {
            goal,
            is_alone,
            syncs,
            closes_files,
            probes,
        })
    }

    /// Whether a sync is due, and does not wait for the running write.
    #[must_use]
    pub fn wants_sync(&self, pace: Pace, log: &Facts) -> bool {
        if self.sync.is_some() || !self.is_sync_due(log) {
            return false;
        }
        let is_held = self.job.is_some()
            && pace.gathers(log.unsynced_bytes() as usize)
            && self.writes <= WRITES_MAX;
        sometimes!(Common: "a sync waits for the running write" if is_held && log.unsynced_bytes() > 0);
        !is_held
    }

    /// Whether a sync can start, and has something to do.
    #[must_use]
    pub fn may_start_sync(&self, log: &Facts) -> bool {
        self.sync.is_none()
            && !self.is_reserved()
            && log.health == Health::Online
            && log.is_segment_open
            && (log.written != log.durable || log.is_dir_changed)
    }

    /// Whether the next job does more than write to the open file.
    fn needs_all_files(&self, log: &Facts) -> bool {
        !log.is_write_plain || log.is_upkeep_due && !self.has_upkeep
    }

    /// Whether a job runs alone, or waits to do so.
    fn is_reserved(&self) -> bool {
        self.is_alone_wanted || self.job.is_some_and(|job| job.is_alone)
    }

    fn is_sync_due(&self, log: &Facts) -> bool {
        let is_asked_for = self.demand.is_due(log.durable.offset, log.unsynced_bytes());
        (is_asked_for || log.claim != ClaimSpace::Plenty) && self.retry_at.is_none()
    }
}

/// What has started and ended.
impl WriteSchedule {
    pub fn start_job(&mut self, job: Job) {
        self.job = Some(job);
        self.writes = match job.goal {
            Goal::Sync => 0,
            Goal::Prepare | Goal::Write => (self.writes + 1).min(WRITES_MAX + 1),
        };
    }

    /// # Panics
    /// If no job is running.
    pub fn finish_job(&mut self) -> Job {
        self.job.take().expect("a job was started")
    }

    pub fn start_sync(&mut self, upto: Mark) {
        (self.sync, self.writes) = (Some(upto), 0);
    }

    /// # Panics
    /// If this sync is not running.
    pub fn finish_sync(&mut self, upto: Mark) {
        assert_eq!(self.sync.take(), Some(upto), "a sync was started");
    }

    pub fn start_upkeep(&mut self) {
        self.has_upkeep = true;
    }

    /// # Panics
    /// If no upkeep is running.
    pub fn finish_upkeep(&mut self) {
        assert!(std::mem::take(&mut self.has_upkeep), "upkeep was started");
    }

    #[must_use]
    pub fn has_job(&self) -> bool {
        self.job.is_some()
    }

    #[must_use]
    pub fn has_upkeep(&self) -> bool {
        self.has_upkeep
    }

    /// The end of the running sync.
    #[must_use]
    pub fn running_sync(&self) -> Option<Mark> {
        self.sync
    }

    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.job.is_none() && self.sync.is_none() && !self.has_upkeep
    }
}

/// What the owner asks for, and its timers.
impl WriteSchedule {
    /// Somebody waits until the records before `upto` are durable.
    pub fn sync_now(&mut self, upto: NextOffset) {
        self.demand.urgent(upto);
    }

    /// The records before `upto` are synced at `at`, or when `bytes_max` bytes are not durable.
    pub fn sync_by(&mut self, upto: NextOffset, at: Mono, bytes_max: u32) {
        self.demand.later(upto, at, bytes_max);
    }

    /// Makes a delayed sync urgent. Returns whether there was one for records from `durable` on.
    pub fn hurry_sync(&mut self, durable: NextOffset) -> bool {
        self.demand.make_urgent(durable)
    }

    /// Somebody waits for the records before this offset.
    #[must_use]
    pub fn awaited_end(&self) -> NextOffset {
        self.demand.awaited_end()
    }

    /// The disk was full. The log checks the free space at `at`, and then syncs up to `upto`.
    pub fn retry(&mut self, upto: NextOffset, at: Mono) {
        self.demand.urgent(upto);
        self.retry_at = Some(at);
    }

    /// If the log is full, its next job checks the free space.
    pub fn look_for_room(&mut self) {
        self.wants_probe = true;
    }

    /// The next time to call [`WriteSchedule::tick`].
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let deadlines = [self.demand.deadline(), self.retry_at];
        deadlines.into_iter().flatten().min()
    }

    /// Runs the timers that are due.
    pub fn tick(&mut self, now: Mono) {
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            self.look_for_room();
        }
        self.demand.tick(now);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Online,
    /// The disk is full. Reads work, but appends are refused until there is space.
    Full,
    /// The disk failed. The log must be opened again.
    Offline,
}
