//! What a task on this worker has done, for its status and the metrics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Env, Mono, Mutex, Wall};
use tokio::sync::Notify;

use super::notes::skipped_troubles;
use crate::api::context::TROUBLES_MAX;
use crate::plan::secrets::Redactor;
use crate::store::{Notes, State, Status, Stored, TaskId};
use crate::worker::Shared;
use crate::{Error, ErrorKind, Report, Str, Trouble};

/// A failed task that is tried again stays failed until it moves a record, or has run for this long. So
/// its state does not flicker while the cause remains.
const RECOVERY: Duration = Duration::from_secs(5);
const ERROR_BYTES_MAX: usize = 4096;

pub(crate) struct Progress {
    id: TaskId,
    task_count: usize,
    inner: Mutex<Inner>,
    changed: Arc<Notify>,
}

#[derive(Default)]
struct Inner {
    status: Status,
    counts: Counts,
    opened_at: Option<Mono>,
    /// The topics that were used since the publisher last took them.
    topics: BTreeSet<Str>,
    report: Arc<Mutex<Report>>,
    redactor: Redactor,
    /// The lasting troubles that this task has inherited.
    losses: Vec<Trouble>,
    has_inherited: bool,
    /// The warnings about bad records, which only a user ends.
    skipped: Vec<Trouble>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Counts {
    /// The records that a source has committed, or that a sink has been given.
    pub records: u64,
    pub bad_records: u64,
}

impl Progress {
    pub fn new<E: Env>(shared: &Shared<E>, id: &TaskId, stored: &Stored) -> Progress {
        let status = Status {
            worker_id: shared.options.worker_id.clone(),
            task_version: stored.task_version(id.task),
            ..Status::default()
        };
        let task_count = stored.task_count;
        Progress {
            id: id.clone(),
            task_count,
            inner: Mutex::new(Inner {
                status,
                skipped: (shared.statuses).read(|it| skipped_troubles(&it.notes, id, task_count)),
                ..Inner::default()
            }),
            changed: shared.status_changed.clone(),
        }
    }

    /// Follows the reports of a new run of the task.
    pub fn attach(&self, report: Arc<Mutex<Report>>, redactor: Redactor) {
        let mut inner = self.inner.lock();
        (inner.report, inner.redactor) = (report, redactor);
    }

    pub fn state(&self) -> State {
        self.inner.lock().status.state
    }

    pub fn set_state(&self, state: State) {
        if std::mem::replace(&mut self.inner.lock().status.state, state) != state {
            self.changed.notify_one();
        }
    }

    pub fn opened(&self, now: Mono) {
        self.inner.lock().opened_at.get_or_insert(now);
        if self.state() != State::Failed {
            self.set_state(State::Running);
        }
    }

    pub fn advance(&self, counts: Counts, topics: impl IntoIterator<Item = Str>) {
        let mut inner = self.inner.lock();
        inner.counts.records += counts.records;
        inner.counts.bad_records += counts.bad_records;
        inner.topics.extend(topics);
        drop(inner);
        if counts.records > 0 {
            self.set_state(State::Running);
        }
    }

    pub fn set_lag(&self, lag: Option<i64>) {
        self.inner.lock().status.lag = lag;
    }

    /// Notes the end of a run, and returns its error without secrets.
    pub fn fail(&self, error: &Error, now: Wall) -> Error {
        let mut inner = self.inner.lock();
        let report = inner.report.clone();
        let mut report = report.lock();
        report.problem = None;
        inner.keep_losses(std::mem::take(&mut report.troubles).into_values());
        drop(report);
        inner.note_error(error.message(), now);
        inner.status.restarts += 1;
        (inner.opened_at, inner.status.lag) = (None, None);
        inner.status.state = match error.kind() {
            ErrorKind::Retriable => State::Restarting,
            ErrorKind::BadRecord | ErrorKind::Fatal => State::Failed,
        };
        self.changed.notify_one();
        inner.redactor.error(error)
    }

    /// Takes over the lasting troubles from the status that the task's previous worker has stored.
    pub fn inherit(&self, stored: Option<&Status>) {
        let mut inner = self.inner.lock();
        if !std::mem::replace(&mut inner.has_inherited, true)
            && let Some(stored) = stored.filter(|it| it.task_version == inner.status.task_version)
        {
            inner.keep_losses(stored.troubles.iter().cloned());
        }
    }

    pub fn follow(&self, notes: &Notes) {
        self.inner.lock().skipped = skipped_troubles(notes, &self.id, self.task_count);
    }

    pub fn records(&self) -> u64 {
        self.counts().records
    }

    pub fn counts(&self) -> Counts {
        self.inner.lock().counts
    }

    pub fn take_topics(&self) -> BTreeSet<Str> {
        std::mem::take(&mut self.inner.lock().topics)
    }

    pub fn status(&self, clock: &impl Clock) -> Status {
        let mut inner = self.inner.lock();
        let report = inner.report.clone();
        let mut report = report.lock();
        if let Some(problem) = report.problem.take() {
            inner.note_error(&problem, clock.wall());
        }
        for trouble in std::mem::take(&mut report.unlogged) {
            let trouble = inner.redacted(&trouble.to_string());
            tracing::warn!(task = %self.id, %trouble, "a task has trouble");
        }
        let (stalls, warnings): (Vec<_>, Vec<_>) =
            report.troubles.values().partition(|it| it.is_stall);
        let redacted = |it: &Trouble| Trouble {
            is_stall: it.is_stall,
            is_lasting: it.is_lasting,
            subject: inner.redacted(&it.subject),
            cause: inner.redacted(&it.cause),
            remedy: inner.redacted(&it.remedy),
        };
        let losses = (inner.losses.iter()).filter(|it| !warnings.contains(it));
        let shown = stalls
            .into_iter()
            .chain(&inner.skipped)
            .chain(warnings.iter().copied())
            .chain(losses)
            .take(TROUBLES_MAX);
        inner.status.troubles = shown.map(redacted).collect();
        if inner
            .opened_at
            .is_some_and(|at| clock.mono().since(at) > RECOVERY)
        {
            inner.status.state = State::Running;
        }
        inner.status.lag_ms = report.lag.map(|it| it.as_millis() as u64);
        inner.status.gauges = report
            .gauges
            .iter()
            .map(|(name, value)| ((*name).to_owned(), *value))
            .collect();
        inner.status.clone()
    }
}

impl Inner {
    fn keep_losses(&mut self, troubles: impl Iterator<Item = Trouble>) {
        for trouble in troubles.filter(|it| it.is_lasting) {
            if self.losses.len() < TROUBLES_MAX && !self.losses.contains(&trouble) {
                self.losses.push(trouble);
            }
        }
    }

    fn redacted(&self, text: &str) -> String {
        let mut text = self.redactor.text(text);
        text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
        text
    }

    fn note_error(&mut self, message: &str, now: Wall) {
        let message = self.redacted(message);
        (self.status.last_error, self.status.last_error_ms) = (Some(message), Some(now.0));
    }
}
