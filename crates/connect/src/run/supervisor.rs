//! Starts and stops the tasks of this worker, and restarts those that fail.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use connect_data::settings::Note;
use env::{Clock, Either, Either3, Env, Spawner, race, race3, watch};
use futures_util::FutureExt;
use types::backoff_ms;

use super::placement::Slots;
use super::progress::Progress;
use super::{Stop, sink, source};
use crate::kind::Role;
use crate::plan::claims;
use crate::store::{State, Stored, Target, TaskId};
use crate::worker::Shared;
use crate::{Error, ErrorKind, Result};

/// How long a task may take to end in an orderly way.
const GRACE: Duration = Duration::from_secs(5);
/// The first pause after a temporary error. It doubles up to `errors.retry.delay.max.ms`.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The first and the longest pause after an error that needs an operator.
const FAILED_PAUSE: Duration = Duration::from_secs(10);
const FAILED_PAUSE_MAX: Duration = Duration::from_secs(300);
/// After a run of this length, the pauses start from the shortest again.
const STABLE: Duration = Duration::from_secs(60);

/// One task with one version of its connector.
pub(crate) struct Assigned<E: Env> {
    pub shared: Arc<Shared<E>>,
    pub id: TaskId,
    pub stored: Arc<Stored>,
    pub progress: Arc<Progress>,
    pub stop: Stop,
}

struct Handle {
    /// `None` once the task is told to stop.
    version: Option<i64>,
    stop: watch::Sender<bool>,
    /// Its sender is dropped when the task ends.
    is_alive: watch::Receiver<()>,
}

pub(super) async fn run<E: Env>(
    shared: &Arc<Shared<E>>,
    mut slots: watch::Receiver<Slots>,
    stop: Stop,
) {
    let mut position = shared.configs.position();
    let mut handles = BTreeMap::new();
    loop {
        drop(position.borrow_and_update());
        let mine = *slots.borrow_and_update();
        reconcile(shared, &mut handles, wanted(shared, mine));
        if let Either3::First(()) = race3(stop.due(), position.changed(), slots.changed()).await {
            break;
        }
    }
    reconcile(shared, &mut handles, BTreeMap::new());
    for handle in handles.into_values() {
        handle.ended().await;
    }
}

fn wanted<E: Env>(shared: &Shared<E>, slots: Slots) -> BTreeMap<TaskId, Arc<Stored>> {
    shared.configs.read(|configs| {
        (configs.connectors.iter())
            .flat_map(|(name, stored)| {
                stored
                    .tasks()
                    .map(move |task| (TaskId::new(name, task), stored.clone()))
            })
            .filter(|(id, _)| slots.has(id))
            .collect()
    })
}

fn reconcile<E: Env>(
    shared: &Arc<Shared<E>>,
    handles: &mut BTreeMap<TaskId, Handle>,
    wanted: BTreeMap<TaskId, Arc<Stored>>,
) {
    let mut local = shared.local.lock();
    handles.retain(|id, handle| {
        let version = wanted.get(id).map(|it| it.task_version(id.task));
        if handle.version.is_some() && handle.version != version {
            handle.version = None;
            handle.stop.send_replace(true);
            local.remove(id);
        }
        handle.is_alive.changed().now_or_never().is_none()
    });
    for (id, stored) in wanted {
        if handles.get(&id).is_some_and(|it| it.version.is_some()) {
            continue;
        }
        let version = stored.task_version(id.task);
        let progress = Arc::new(Progress::new(shared, &id, &stored));
        local.insert(id.clone(), progress.clone());
        let (stop, is_stopping) = watch::channel(false);
        let (alive, is_alive) = watch::channel(());
        let handle = Handle {
            version: Some(version),
            stop,
            is_alive,
        };
        let predecessor = handles.insert(id.clone(), handle);
        let task = Assigned {
            shared: shared.clone(),
            id,
            stored,
            progress,
            stop: Stop(is_stopping),
        };
        shared.env.spawner().spawn("connect-task", async move {
            if let Some(predecessor) = predecessor {
                predecessor.ended().await;
            }
            task.run().await;
            drop(alive);
        });
    }
    shared.status_changed.notify_one();
}

impl Handle {
    async fn ended(mut self) {
        while self.is_alive.changed().await.is_ok() {}
    }
}

impl<E: Env> Assigned<E> {
    async fn run(&self) {
        if self.stored.target == Target::Paused {
            self.progress.set_state(State::Paused);
            return self.stop.due().await;
        }
        let (clock, task) = (self.shared.env.clock(), &self.id);
        // The two kinds of errors count apart, so a wait for a server does not lengthen the other pauses.
        let (mut retries, mut failures) = (0, 0);
        while !self.stop.is_due() {
            let (start, records) = (clock.mono(), self.progress.records());
            let mut pause_max = FAILED_PAUSE;
            let error = match self.attempt(&mut pause_max).await {
                Err(error) if !self.stop.is_due() => self.progress.fail(&error, clock.wall()),
                _ => return,
            };
            let is_temporary = error.kind() == ErrorKind::Retriable;
            if clock.mono().since(start) > STABLE {
                (retries, failures) = (0, 0);
            } else if !is_temporary || self.progress.records() > records {
                retries = 0;
            }
            let count = if is_temporary {
                &mut retries
            } else {
                &mut failures
            };
            let [first_ms, max_ms] = match is_temporary {
                true => [RETRY_PAUSE, pause_max],
                false => [FAILED_PAUSE, FAILED_PAUSE_MAX],
            }
            .map(|it| it.as_millis().try_into().unwrap_or(i64::MAX));
            let pause = Duration::from_millis(backoff_ms(first_ms, *count, max_ms).cast_unsigned());
            *count += 1;
            match is_temporary {
                true => tracing::warn!(%task, %error, ?pause, "a task will be restarted"),
                false => {
                    tracing::error!(%task, %error, ?pause, "a task has failed, and will be tried again")
                }
            }
            race(self.stop.due(), self.shared.sleep(pause)).await;
        }
    }

    /// Runs the task once, until it fails or is told to stop.
    async fn attempt(&self, pause_max: &mut Duration) -> Result<()> {
        let work = async {
            let plan = self.shared.plan_task(&self.id, &self.stored).await;
            let mut plan = plan.map_err(|it| {
                Error::fatal(format!(
                    "the configuration is invalid on this worker:\n{it}"
                ))
            })?;
            *pause_max = Duration::from_millis(
                plan.context.settings().int("errors.retry.delay.max.ms") as u64,
            );
            (plan.context.task, plan.context.task_count) = (self.id.task, self.stored.task_count);
            super::notes::connect(&self.shared, &mut plan.context);
            self.progress
                .attach(plan.context.report.clone(), plan.redactor.clone());
            let conflicts = claims::conflicts(
                &self.shared,
                plan.kind,
                &plan.context,
                Some(self.stored.version),
            )
            .await;
            conflicts.or(()).map_err(Error::fatal)?;
            tracing::info!(task = %self.id, "starting a task");
            if self.id.task == 0 && self.progress.state() == State::Unassigned {
                for Note {
                    setting, message, ..
                } in &plan.notes
                {
                    tracing::warn!(connector = self.id.connector, setting, "{message}");
                }
            }
            let kind = plan.kind;
            match &kind.role {
                Role::Source(kind) => source::run(self, kind, plan).await,
                Role::Sink(kind) => sink::run(self, kind, plan).await,
            }
        };
        let too_late = async {
            self.stop.due().await;
            self.shared.sleep(GRACE).await;
        };
        match race(AssertUnwindSafe(work.boxed()).catch_unwind(), too_late).await {
            Either::First(Ok(result)) => result,
            Either::First(Err(panic)) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
                Err(Error::fatal(format!(
                    "a plugin has a bug: {}",
                    text.unwrap_or("it panicked")
                )))
            }
            Either::Second(()) => Ok(()),
        }
    }
}
