//! Tells each task how far its time may go, so that it passes no input that the application has not
//! processed.
//!
//! While a task waits, the instance reads the [`Progress`] of the tasks before it. Two rules give
//! promises for an input:
//!
//! * **Writers.** Each writer of a feed commits its time. Once the task has read all that they had
//!   written, no record is earlier than the smallest of these. So a backlog flows through.
//! * **Barriers.** The task marks its newest record. Then it waits until each topic before the input
//!   has been processed to its end, one after the other. That covers all that was written before the
//!   mark, so it also works if a writer is idle, or busy with older timestamps.
//!
//! Neither rule passes a timer that is due in a writer. A task with timers follows the newest record
//! of the related tasks once it has no records of its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use client::{Cluster, Offset, Str, TimestampMs, TopicPartition};
use env::{Env, Mono};
use topology::Plan;
use topology::runtime::{Promise, Task};

use super::Instance;
use crate::error::{Result, is_temporary};
use crate::job::Job;
use crate::lookup;
use crate::observer::{Event, Observer};
use crate::progress::{self, NEVER, Progress, Question, Stage};

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The pause while the tasks only look for a newer record.
const PAUSE_QUIET: Duration = Duration::from_millis(500);
/// A task follows the others after so long without a newer record. One whose producer is merely
/// behind the others must keep its own time, or its records would be late.
const QUIET: Duration = Duration::from_secs(2);
/// A longer wait is trouble.
const PATIENCE: Duration = Duration::from_secs(10);

/// What one task waits for.
pub(super) struct Watch {
    inputs: Vec<Held>,
    related: BTreeSet<Str>,
    /// The task's newest record before the requests in flight, and whether it follows the others.
    asked: Option<(TimestampMs, bool)>,
    /// The ends of the task's inputs in the last response.
    ends: Vec<Offset>,
    /// The newest record of the related tasks.
    others: TimestampMs,
    /// The task's newest record, and since when it has that.
    newest: (TimestampMs, Mono),
    /// The time at which the task waits, and since when.
    held: Option<(TimestampMs, Mono)>,
}

struct Held {
    index: usize,
    at: TopicPartition,
    stages: Vec<Stage>,
    barrier: Option<Barrier>,
    /// The input of the task that it has waited for in the last response.
    awaited: Option<TopicPartition>,
}

struct Barrier {
    /// It lacks its end, and the timers of the remaining stages.
    promise: Promise,
    passed: usize,
    /// Has the ends for the next stage, or for the input itself after the last one.
    ends: Arc<Progress>,
}

impl Watch {
    /// The task must be set up.
    pub fn new(plan: &Plan, task: &Task, now: Mono) -> Watch {
        let held = |index: usize| Held {
            index,
            at: task.inputs()[index].clone(),
            stages: progress::stages(plan, &task.inputs()[index].topic),
            barrier: None,
            awaited: None,
        };
        Watch {
            inputs: task.held_inputs().map(held).collect(),
            related: (plan.related_topics(task.id().subtopology).map(Str::from)).collect(),
            asked: None,
            ends: vec![Offset(0); task.inputs().len()],
            others: TimestampMs::NONE,
            newest: (task.newest(), now),
            held: None,
        }
    }

    pub fn held_for(&self, now: Mono) -> Duration {
        self.held
            .map_or(Duration::ZERO, |(_, since)| now.since(since))
    }

    pub fn trouble(&self, now: Mono) -> Option<String> {
        let waited = Some(self.held_for(now))
            .filter(|it| *it >= PATIENCE)?
            .as_secs();
        Some(
            match self.inputs.iter().find_map(|it| it.awaited.as_ref()) {
                Some(at) => format!(
                    "time has waited for {waited} s for the task that reads {at}; check that it runs, that no transaction is open there, and that the timestamps there are not behind"
                ),
                None => format!(
                    "time has waited for {waited} s for the end of an input; check that no transaction is open there"
                ),
            },
        )
    }

    fn follow(&mut self, task: &Task, now: Mono) {
        if self.newest.0 != task.newest() {
            self.newest = (task.newest(), now);
        }
        let wanted = task.newest().max(if task.wants_time() {
            self.others
        } else {
            TimestampMs::NONE
        });
        let time = task.held_time().filter(|it| *it < wanted);
        let since = self.held.filter(|(before, _)| Some(*before) == time);
        self.held = since.or(time.map(|it| (it, now)));
    }

    /// From when on the task wants to know the progress.
    fn asks_from(&self, task: &Task) -> Option<Mono> {
        match task.held_time()? < task.newest() {
            true => Some(
                self.held
                    .map_or(self.newest.1, |(_, since)| since.min(self.newest.1)),
            ),
            false => task.wants_time().then(|| self.newest.1.after(QUIET)),
        }
    }

    fn ask(&mut self, task: &Task, now: Mono, question: &mut Question) {
        let follows = task.wants_time() && now.since(self.newest.1) >= QUIET;
        self.asked =
            (self.asks_from(task).filter(|it| *it <= now)).map(|_| (task.newest(), follows));
        if self.asked.is_some() {
            let stages = self.inputs.iter().flat_map(|it| &it.stages);
            question.stages.extend(stages.map(|it| it.topic.clone()));
            question
                .own
                .extend(self.inputs.iter().map(|it| it.at.clone()));
            (question.related).extend(self.related.iter().filter(|_| follows).cloned());
        }
    }

    /// Returns whether it has made promises.
    pub fn learn(
        &mut self,
        plan: &Plan,
        task: &mut Task,
        progress: &Arc<Progress>,
        observer: Option<&dyn Observer>,
    ) -> bool {
        let Some((mut mark, follows)) = self.asked.take() else {
            return false;
        };
        if follows {
            self.others = progress.newest(&self.related);
            mark = mark.max(self.others);
        }
        if let Some(observer) = observer {
            let after = Vec::from_iter(task.inputs().iter().cloned().zip(self.ends.clone()));
            observer.observe(Event::Trusted(mark, &after, &progress.ends));
        }
        for input in &mut self.inputs {
            let promise = |time, after| Promise {
                end: progress.ends[&input.at],
                time,
                after,
                time_max: NEVER,
            };
            if !input.stages.is_empty() {
                let margin = i64::from(!task.sorts(input.index));
                let time = progress.time_of(plan, &input.at.topic, mark, margin);
                task.promise(input.index, promise(time, Vec::new()));
            }
            let barrier = input.barrier.take().unwrap_or_else(|| Barrier {
                promise: promise(mark, self.ends.clone()),
                passed: 0,
                ends: progress.clone(),
            });
            if let Some(promise) = input.advance(barrier, progress) {
                task.promise(input.index, promise);
            }
        }
        for input in &self.inputs {
            self.ends[input.index] = progress.ends[&input.at];
        }
        true
    }
}

impl Held {
    /// Keeps the barrier unless it has passed all stages.
    fn advance(&mut self, mut barrier: Barrier, progress: &Arc<Progress>) -> Option<Promise> {
        self.awaited = None;
        for stage in &self.stages[barrier.passed..] {
            if let Some(at) = progress.unfinished(stage, &barrier.ends) {
                (self.awaited, self.barrier) = (Some(at), Some(barrier));
                return None;
            }
            let (promise, (limit, partition)) = (&mut barrier.promise, progress.limit(stage));
            if limit < promise.time {
                self.awaited = Some(TopicPartition::new(stage.topic.clone(), partition));
            }
            (promise.time, promise.time_max) =
                (promise.time.min(limit), promise.time_max.min(limit));
            (barrier.passed, barrier.ends) = (barrier.passed + 1, progress.clone());
        }
        Some(Promise {
            end: barrier.ends.ends[&self.at],
            ..barrier.promise
        })
    }
}

/// The requests of an instance.
pub(super) struct Watching<E: Env> {
    job: Option<Job<E, (Cluster<E>, client::Result<Progress>)>>,
    /// `None` while the job has it.
    cluster: Option<Cluster<E>>,
    asked_at: Option<Mono>,
    pub trouble: Option<String>,
}

impl<E: Env> Watching<E> {
    pub fn new() -> Watching<E> {
        Watching {
            job: None,
            cluster: None,
            asked_at: None,
            trouble: None,
        }
    }
}

impl<E: Env> Instance<E> {
    pub(super) fn watch(&mut self) -> Result<()> {
        if let Some((cluster, result)) = Job::finish(&mut self.watching.job)? {
            self.watching.cluster = Some(cluster);
            match result.map(Arc::new) {
                Ok(progress) => {
                    self.watching.trouble = None;
                    (self.running.values_mut()).for_each(|it| it.learn(&self.plan, &progress));
                }
                Err(error) if is_temporary(&error) => {
                    self.watching.trouble = Some(format!(
                        "time waits, because the offsets cannot be read: {error}"
                    ));
                }
                Err(error) => return Err(error.into()),
            }
        }
        let now = self.now();
        for running in self.running.values_mut().filter(|it| it.is_set_up()) {
            let watch = || Watch::new(&self.plan, &running.task, now);
            (running.watch.get_or_insert_with(watch)).follow(&running.task, now);
        }
        match self.next_watch() {
            Some(at) if at <= now => self.ask_for_progress(now),
            None if self.watching.job.is_none() => self.watching.trouble = None,
            _ => {}
        }
        Ok(())
    }

    pub(super) fn next_watch(&self) -> Option<Mono> {
        if self.watching.job.is_some() || self.stop_by.is_some() {
            return None;
        }
        let next = |running: &super::Running| {
            let watch = running.watch.as_ref()?;
            let (from, asked_at) = (watch.asks_from(&running.task)?, self.watching.asked_at);
            // A task that has been down for long needs fewer requests.
            let pause = |at| match watch.held {
                Some(_) => (self.options.commit_interval.max(watch.held_for(at) / 8))
                    .clamp(PAUSE_MIN, PAUSE_MAX),
                None => PAUSE_QUIET,
            };
            Some(asked_at.map_or(from, |at| at.after(pause(at)).max(from)))
        };
        self.running.values().filter_map(next).min()
    }

    fn ask_for_progress(&mut self, now: Mono) {
        let mut question = Question::default();
        for running in self.running.values_mut() {
            if let Some(watch) = &mut running.watch {
                watch.ask(&running.task, now, &mut question);
            }
        }
        let (watching, plan) = (&mut self.watching, self.plan.clone());
        watching.asked_at = Some(now);
        let mut cluster =
            (watching.cluster.take()).unwrap_or_else(|| lookup::connect(&self.client));
        let read = async move {
            let result = Progress::read(&mut cluster, &plan, question).await;
            (cluster, result)
        };
        watching.job = Some(Job::start(
            &self.env,
            "streams progress",
            self.handle.wake(),
            read,
        ));
    }
}
