//! M13: the schedule of one log's writes, syncs and upkeep.
//!
//! The real [`WriteSchedule`] decides for a log that only counts its batches. Appends, closed segments,
//! deletions, timers and the ends of operations come in any order, and the disk can be full. After
//! each event, the owner starts what the schedule allows, in the order of `LogDriver::start`.

use kit::Scenario;
use kit::run::{CORE_CHECKS, survives};
use stateright::{Model, Property};
use storage::Health;
use storage::format::state::Mark;
use storage::write::schedule::{AHEAD_BYTES_MAX, ClaimSpace, Facts, Job, Pace, WriteSchedule};
use types::{Mono, NextOffset};

const SMALL: u32 = 100;
const LARGE: u32 = AHEAD_BYTES_MAX;
/// A claim of the model describes so many writes.
const CLAIM_WRITES: usize = 3;
/// The model has no clock. Each timer is set to this time, and can fire at any moment.
const LATER: Mono = Mono(1);

const ALONE: &str = "nothing runs beside a job that does more than write";
const NOT_DEFERRED: &str = "a write that a producer waits for is not deferred";
const START_IS_DURABLE: &str = "log-state has no start after the durable end";
const NOT_FAR_AHEAD: &str = "writes stay within the next claim";
const NOT_HELD: &str = "a sync waits for two writes at most";

/// How often each event can happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Events {
    appends: u8,
    rolls: u8,
    deletions: u8,
    checkpoints: u8,
    full_disks: u8,
}

#[derive(Clone, Copy, Debug)]
pub struct Writes {
    bounds: Events,
    /// Whether the node has descriptors to keep the files of the log open.
    keeps_files: bool,
}

/// Positions are numbers of batches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    schedule: WriteSchedule,
    sizes: Vec<u32>,
    written: usize,
    durable: usize,
    /// The ends of the writes after `durable`.
    write_ends: Vec<usize>,
    /// Producers with `acks=1` wait until so much is written.
    write_awaited: usize,
    /// The log start that the next `log-state` gets.
    start: usize,
    is_open: bool,
    must_roll: bool,
    is_dir_changed: bool,
    is_upkeep_due: bool,
    is_full: bool,
    /// The running job, with the end of its batches.
    job: Option<(Job, usize)>,
    sync: Option<usize>,
    has_upkeep: bool,
    /// The writes that have ended while an awaited sync could have run.
    overtakes: u8,
    used: Events,
    broken: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A producer with `acks=all` sends a batch of this size.
    Append(u32),
    /// A producer with `acks=1` sends a small batch.
    AppendUnsynced,
    Roll,
    DeleteAll,
    Checkpoint,
    Timer,
    JobEnds,
    /// The job finds the disk full.
    JobLacksRoom,
    SyncEnds,
    UpkeepEnds,
}

fn offset(batches: usize) -> NextOffset {
    NextOffset(batches as i64)
}

impl State {
    fn mark(&self, batches: usize) -> Mark {
        Mark {
            offset: offset(batches),
            position: self.sizes[..batches].iter().sum(),
            ..Mark::default()
        }
    }

    fn facts(&self) -> Facts {
        Facts {
            health: match self.is_full {
                true => Health::Full,
                false => Health::Online,
            },
            pending_bytes: self.sizes[self.written..].iter().sum::<u32>() as usize,
            written: self.mark(self.written),
            durable: self.mark(self.durable),
            is_segment_open: self.is_open,
            is_write_plain: self.is_open && !self.must_roll && !self.is_full,
            is_dir_changed: self.is_dir_changed,
            is_upkeep_due: self.is_upkeep_due,
            is_start_ahead: self.is_upkeep_due && self.start > self.durable,
            claim: match self.write_ends.len() {
                CLAIM_WRITES.. => ClaimSpace::UsedUp,
                writes if writes == CLAIM_WRITES - 1 => ClaimSpace::Low,
                _ => ClaimSpace::Plenty,
            },
        }
    }

    fn pace(&self) -> Pace {
        match self.write_awaited > self.written {
            true => Pace::AtOnce,
            false => Pace::Gathered,
        }
    }

    fn require(&mut self, property: &'static str, holds: bool) {
        self.broken = self.broken.or((!holds).then_some(property));
    }

    fn start_operations(&mut self, keeps_files: bool) {
        if self.schedule.may_start_upkeep(&self.facts()) {
            self.require(START_IS_DURABLE, self.start <= self.durable);
            self.schedule.start_upkeep();
            (self.has_upkeep, self.is_upkeep_due) = (true, false);
        }
        let (pace, facts) = (self.pace(), self.facts());
        if let Some(goal) = self.schedule.next_goal(pace, &facts)
            && let Some(job) = self.schedule.plan_job(goal, &facts, || keeps_files)
        {
            self.start_job(job);
        }
        let facts = self.facts();
        if self.schedule.wants_sync(pace, &facts) && self.schedule.may_start_sync(&facts) {
            self.schedule.start_sync(facts.written);
            (self.sync, self.overtakes) = (Some(self.written), 0);
        }
        let is_alone = self.job.is_some_and(|(job, _)| job.is_alone);
        self.require(ALONE, !is_alone || self.sync.is_none() && !self.has_upkeep);
    }

    /// As the real log does, this skips a job that would find nothing to do.
    fn start_job(&mut self, job: Job) {
        let end = self.sizes.len();
        let has_sync = job.syncs && (end > self.durable || self.is_dir_changed);
        let has_upkeep = job.is_alone && self.is_upkeep_due;
        if end == self.written && !self.must_roll && !has_sync && !has_upkeep && !job.probes {
            return;
        }
        let is_awaited = self.write_awaited > self.written;
        self.require(NOT_DEFERRED, !(is_awaited && job.may_defer()));
        let ahead = (self.sync).map_or(0, |it| self.sizes[it..self.written].iter().sum());
        let has_room = job.syncs || self.write_ends.len() < CLAIM_WRITES;
        self.require(NOT_FAR_AHEAD, ahead < AHEAD_BYTES_MAX && has_room);
        if has_upkeep {
            self.require(START_IS_DURABLE, job.syncs || self.start <= self.durable);
            self.is_upkeep_due = false;
        }
        self.must_roll = false;
        self.schedule.start_job(job);
        self.job = Some((job, end));
    }

    fn finish_job(&mut self) {
        let (job, end) = self.job.take().expect("a job is running");
        self.schedule.finish_job();
        let is_awaited = self.schedule.awaited_end() > offset(self.durable);
        if is_awaited && !job.is_alone && self.sync.is_none() && self.written > self.durable {
            self.overtakes += 1;
            self.require(NOT_HELD, self.overtakes <= 2);
        }
        self.write_ends.extend((end > self.written).then_some(end));
        self.written = end;
        if job.is_alone {
            self.is_dir_changed = !job.syncs && (self.is_dir_changed || !self.is_open);
            (self.is_open, self.is_full) = (!job.closes_files, false);
        }
        if job.syncs {
            self.make_durable(end);
            self.overtakes = 0;
        }
    }

    fn make_durable(&mut self, end: usize) {
        self.durable = end;
        self.write_ends.retain(|it| *it > end);
    }

    fn apply(&mut self, action: Action) {
        match action {
            Action::Append(size) => {
                self.used.appends += 1;
                self.sizes.push(size);
                self.schedule.sync_now(offset(self.sizes.len()));
            }
            Action::AppendUnsynced => {
                self.used.appends += 1;
                self.sizes.push(SMALL);
                self.write_awaited = self.sizes.len();
                (self.schedule).sync_by(offset(self.sizes.len()), LATER, LARGE);
            }
            Action::Roll => {
                self.used.rolls += 1;
                self.must_roll = true;
            }
            Action::DeleteAll => {
                self.used.deletions += 1;
                (self.start, self.is_upkeep_due) = (self.sizes.len(), true);
            }
            Action::Checkpoint => {
                self.used.checkpoints += 1;
                self.is_upkeep_due = true;
            }
            Action::Timer => self.schedule.tick(LATER),
            Action::JobEnds => self.finish_job(),
            Action::JobLacksRoom => {
                self.used.full_disks += 1;
                self.schedule.finish_job();
                (self.job, self.is_full) = (None, true);
                self.schedule.retry(offset(self.sizes.len()), LATER);
            }
            Action::SyncEnds => {
                let end = self.sync.take().expect("a sync is running");
                self.schedule.finish_sync(self.mark(end));
                self.make_durable(end);
                self.is_dir_changed = false;
            }
            Action::UpkeepEnds => {
                self.schedule.finish_upkeep();
                self.has_upkeep = false;
            }
        }
    }

    fn is_at_rest(&self) -> bool {
        self.schedule.is_idle() && self.schedule.deadline().is_none()
    }
}

impl Model for Writes {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let (used, bounds) = (state.used, self.bounds);
        let may_append = !state.is_full && used.appends < bounds.appends;
        let may_roll = !state.is_full && !state.sizes.is_empty() && used.rolls < bounds.rolls;
        // If a failed job leaves batches to take back, the owner opens the log again, with a new schedule.
        let may_be_full = used.full_disks < bounds.full_disks && state.written == state.sizes.len();
        let possible = [
            (Action::Append(SMALL), may_append),
            (Action::Append(LARGE), may_append),
            (Action::AppendUnsynced, may_append),
            (Action::Roll, may_roll),
            (Action::DeleteAll, used.deletions < bounds.deletions),
            (Action::Checkpoint, used.checkpoints < bounds.checkpoints),
            (Action::Timer, state.schedule.deadline().is_some()),
            (Action::JobEnds, state.job.is_some()),
            (Action::JobLacksRoom, state.job.is_some() && may_be_full),
            (Action::SyncEnds, state.sync.is_some()),
            (Action::UpkeepEnds, state.has_upkeep),
        ];
        let possible = possible.into_iter();
        actions.extend(possible.filter_map(|(action, is)| is.then_some(action)));
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        let has_survived = survives(|| {
            state.apply(action);
            state.start_operations(self.keeps_files);
        });
        state.require(CORE_CHECKS, has_survived);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        macro_rules! not_broken {
            ($name:expr) => {
                Property::always($name, |_, state: &State| state.broken != Some($name))
            };
        }
        vec![
            not_broken!(CORE_CHECKS),
            not_broken!(ALONE),
            not_broken!(NOT_DEFERRED),
            not_broken!(START_IS_DURABLE),
            not_broken!(NOT_FAR_AHEAD),
            not_broken!(NOT_HELD),
            Property::always("a log rests only when all is done", |_, state: &State| {
                let has_work = state.is_upkeep_due || state.must_roll || state.is_full;
                !state.is_at_rest() || state.durable == state.sizes.len() && !has_work
            }),
            Property::sometimes("all events happen", |model: &Writes, state: &State| {
                state.used == model.bounds && state.is_at_rest()
            }),
            Property::sometimes(
                "a write, a sync and upkeep run together",
                |model: &Writes, state: &State| {
                    let are_all = state.job.is_some() && state.sync.is_some() && state.has_upkeep;
                    are_all || !model.keeps_files
                },
            ),
        ]
    }
}

impl std::fmt::Display for Writes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Events {
            appends,
            rolls,
            deletions,
            checkpoints,
            full_disks,
        } = self.bounds;
        let files = if self.keeps_files { "open" } else { "closed" };
        write!(
            f,
            "files stay {files}; {appends} Append, {rolls} Roll, {deletions} DeleteAll, \
             {checkpoints} Checkpoint, {full_disks} JobLacksRoom"
        )
    }
}

pub fn scenarios() -> Vec<Scenario> {
    let model = |appends, keeps_files| Writes {
        bounds: Events {
            appends,
            rolls: 1,
            deletions: 1,
            checkpoints: 1,
            full_disks: 1,
        },
        keeps_files,
    };
    let bugs = &[
        "deferred-write-counts-as-written",
        "storage-lone-job-runs-beside-upkeep",
        "storage-start-passes-durable-end",
        "storage-sync-runs-beside-lone-job",
    ];
    vec![
        Scenario::new("m13-schedule", model(4, true)).kills(bugs),
        Scenario::new("m13-few-files", model(3, false)),
    ]
}
