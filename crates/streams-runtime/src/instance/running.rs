//! An active task with its inputs and its uncommitted outputs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use client::{Offset, ProducerRecord, TimestampMs, TopicPartition};
use env::{Env, Mono};
use tokio::sync::Notify;
use topology::runtime::{Setup, Task};
use topology::{Plan, TaskError};

use super::watch::Watch;
use crate::fetcher::Fetcher;
use crate::observer::{Event, Observer};
use crate::progress::Progress;
use crate::topics::Sizes;
use crate::view::{Spaces, View};

/// A task returns to the main loop after so many records.
const SLICE_RECORDS: usize = 4096;
/// A task checks the size of its buffers after so many records.
const STEP_RECORDS: usize = 64;
/// An input with a shorter queue gets more records.
const QUEUED_MIN: usize = 1024;
/// An idle task advances its stream time, and so commits, at most this often.
const IDLE_STEP: Duration = Duration::from_millis(250);

pub(super) struct Running {
    pub task: Task,
    pub spaces: Spaces,
    pub inputs: Vec<Input>,
    pub outputs: Vec<ProducerRecord>,
    pub output_bytes: usize,
    /// Input offsets that were deleted before the task started. The next commit passes them.
    pub skipped: u64,
    /// Whether the commit in flight has work of this task.
    pub is_in_flight: bool,
    /// `None` until the task is set up.
    pub watch: Option<Watch>,
    /// The last turn in which it has worked.
    pub last_turn: u64,
    /// Until the first slice, because it can read whole stores.
    setup: Option<Setup>,
    stall: Option<Stall>,
    /// What the observer has last heard.
    times: Vec<i64>,
    /// Whether a step may process a record.
    has_input: bool,
    idle: Option<Idle>,
    calls: Arc<Calls>,
    observer: Option<Arc<dyn Observer>>,
}

pub(super) struct Input {
    index: usize,
    pub at: TopicPartition,
    position: Offset,
    has_lag: bool,
    drained_at: Option<Mono>,
}

/// A period without input and lag. Only the responses of brokers count as its clock, so neither a
/// paused process nor a lost connection closes a window.
struct Idle {
    since: Mono,
    /// Stream time has followed the clock up to here.
    followed: Mono,
    /// How far the next slice advances stream time.
    due: Duration,
}

/// A format cannot fetch what it needs.
struct Stall {
    why: String,
    failures: u32,
    /// `None` during an attempt.
    retry_at: Option<Mono>,
}

/// Is woken by the futures of `map_async`.
struct Calls {
    is_woken: AtomicBool,
    wake: Arc<Notify>,
}

impl Wake for Calls {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.wake.notify_one();
    }
}

/// What a task may do before it returns to the main loop.
pub(super) struct Slice {
    pub view: View,
    pub sizes: Arc<Sizes>,
    pub now: TimestampMs,
    /// Otherwise it only finishes its calls.
    pub may_step: bool,
    /// Whether a commit waits for the caches.
    pub flushes: bool,
    pub bytes_max: usize,
    pub records_max: usize,
    /// Is set when the time of the slice is up.
    pub is_over: Arc<AtomicBool>,
}

impl Running {
    pub fn new(
        mut task: Task,
        setup: Setup,
        spaces: Spaces,
        wake: &Arc<Notify>,
        observer: Option<Arc<dyn Observer>>,
    ) -> Running {
        // A topic can lack this partition. `start_input` follows for the others.
        for index in 0..task.inputs().len() {
            task.set_absent(index);
        }
        Running {
            watch: None,
            setup: Some(setup),
            last_turn: 0,
            stall: None,
            times: Vec::new(),
            task,
            spaces,
            inputs: Vec::new(),
            outputs: Vec::new(),
            output_bytes: 0,
            skipped: 0,
            is_in_flight: false,
            has_input: false,
            idle: None,
            calls: Arc::new(Calls {
                is_woken: AtomicBool::new(false),
                wake: wake.clone(),
            }),
            observer,
        }
    }

    pub fn start_input(&mut self, at: &TopicPartition, position: Offset, skipped: u64) {
        let index = self.task.inputs().iter().position(|it| it == at);
        let index = index.expect("the task reads the topics of its subtopology");
        self.task.set_position(index, position, true);
        self.skipped += skipped;
        self.inputs.push(Input {
            index,
            at: at.clone(),
            position,
            has_lag: true,
            drained_at: None,
        });
    }

    pub fn is_set_up(&self) -> bool {
        self.setup.is_none()
    }

    pub fn learn(&mut self, plan: &Plan, progress: &Arc<Progress>) {
        if let Some(watch) = &mut self.watch {
            self.has_input |= watch.learn(plan, &mut self.task, progress, self.observer.as_deref());
        }
    }

    /// How many of its inputs are sorted.
    pub fn sorted_inputs(&self) -> usize {
        self.inputs
            .iter()
            .filter(|it| self.task.sorts(it.index))
            .count()
    }

    /// Moves fetched records to the task. Each sorted input may keep `sorted_bytes` of them.
    pub fn feed<E: Env>(
        &mut self,
        fetcher: &mut Fetcher<E>,
        sorted_bytes: usize,
        close_when_idle: Option<Duration>,
    ) {
        for input in self.inputs.iter_mut().filter(|_| self.setup.is_none()) {
            let wanted = self.task.seek(input.index, QUEUED_MIN, sorted_bytes);
            if let Some(offset) = wanted.filter(|it| *it != input.position) {
                fetcher.assign(input.at.clone(), offset);
                input.position = offset;
            }
            let (mut position, mut has_lag) = (input.position, fetcher.lag(&input.at) != Some(0));
            input.drained_at = None;
            if wanted.is_some() {
                let fetched = fetcher.take(&input.at);
                (position, has_lag) = (fetched.position, fetched.lag != Some(0));
                for record in fetched.records {
                    self.task.push(input.index, record);
                }
                let is_empty = self.task.queued(input.index) == 0;
                input.drained_at = fetched.drained_at.filter(|_| is_empty);
            }
            if (position, has_lag) != (input.position, input.has_lag) {
                (input.position, input.has_lag) = (position, has_lag);
                self.task.set_position(input.index, position, has_lag);
                self.has_input = true;
            }
        }
        if let Some(delay) = close_when_idle {
            self.follow_clock(delay);
        }
    }

    fn follow_clock(&mut self, delay: Duration) {
        let drained_at = self.inputs.iter().map(|it| it.drained_at).min().flatten();
        let Some(now) = drained_at.filter(|_| self.task.stream_time().is_some()) else {
            self.idle = None;
            return;
        };
        let idle = self.idle.get_or_insert(Idle {
            since: now,
            followed: now,
            due: Duration::ZERO,
        });
        if now.since(idle.since) >= delay && now.since(idle.followed) >= IDLE_STEP {
            idle.due += now.since(idle.followed);
            idle.followed = now;
        }
    }

    pub fn has_work(&self, may_step: bool, flushes: bool, now: TimestampMs) -> bool {
        let has_step = self.has_input
            || self.task.has_to_catch_up()
            || self.is_punctuation_due(now)
            || self.idle.as_ref().is_some_and(|it| !it.due.is_zero());
        self.setup.is_some()
            || self.calls.is_woken.load(Ordering::SeqCst)
            || (may_step && has_step)
            || (flushes && self.can_flush())
    }

    fn can_flush(&self) -> bool {
        self.task.has_cached() && !self.task.has_calls()
    }

    /// Plans the next attempt after a failed fetch.
    pub fn note_stall(&mut self, now: Mono) {
        let failures = self.stall.as_ref().map_or(0, |it| it.failures);
        match self.task.stall() {
            Some(why) if self.retry_at().is_none() => {
                if failures == 0 {
                    tracing::warn!(task = %self.task.id(), why, "the task tries again until it succeeds");
                }
                self.stall = Some(Stall {
                    why: why.to_owned(),
                    failures: failures.saturating_add(1),
                    retry_at: Some(now.after_ms(50 << failures.min(6))),
                });
            }
            None if !self.task.has_failed_fetch() => self.stall = None,
            _ => {}
        }
    }

    pub fn retry_at(&self) -> Option<Mono> {
        self.stall.as_ref()?.retry_at
    }

    pub fn retry_if_due(&mut self, now: Mono) {
        if (self.stall.as_mut()).is_some_and(|it| it.retry_at.take_if(|at| *at <= now).is_some()) {
            self.task.retry_fetch();
            self.has_input = true;
            self.calls.is_woken.store(true, Ordering::SeqCst);
        }
    }

    pub fn trouble(&self, now: Mono) -> Option<String> {
        let stall = self.stall.as_ref().map(|it| it.why.clone());
        let why = stall.or_else(|| self.watch.as_ref()?.trouble(now))?;
        Some(format!("in task {}, {why}", self.task.id()))
    }

    fn is_punctuation_due(&self, now: TimestampMs) -> bool {
        self.task.next_punctuation().is_some_and(|at| at <= now)
    }

    /// Work that a stall keeps unfinished does not count, so that the other tasks can commit and the
    /// instance can stop. Whoever has the task next repeats it.
    pub fn has_uncommitted(&self) -> bool {
        match self.task.has_unfinished() {
            true => self.stall.is_none(),
            false => self.setup.is_none() && (self.task.needs_commit() || !self.outputs.is_empty()),
        }
    }

    /// The memory that the uncommitted work takes.
    pub fn bytes(&self) -> usize {
        self.output_bytes + self.task.buffered_bytes()
    }

    pub fn lags<E: Env>(
        &self,
        fetcher: &Fetcher<E>,
    ) -> impl Iterator<Item = (TopicPartition, i64)> {
        self.inputs.iter().filter_map(|input| {
            let queued = self.task.queued(input.index) as i64;
            Some((input.at.clone(), fetcher.lag(&input.at)? + queued))
        })
    }

    /// Runs operators, which can block the thread.
    pub fn work(&mut self, slice: &Slice) -> Result<(), TaskError> {
        let (id, state) = (self.task.id(), &slice.view);
        self.calls.is_woken.store(false, Ordering::SeqCst);
        if let Some(setup) = self.setup.take() {
            self.task.set_up(&setup, state)?;
        }
        if slice.flushes && self.can_flush() {
            self.task.flush_caches(state)?;
            self.observe(Event::Flushed(id));
        }
        if slice.may_step {
            if self.is_punctuation_due(slice.now) {
                self.task.punctuate(state, slice.now)?;
                self.observe(Event::Punctuated(id, slice.now));
            }
            let due = self.idle.as_mut().map(|it| std::mem::take(&mut it.due));
            if let Some(by) = due.filter(|by| !by.is_zero()) {
                self.task.advance_time(state, by)?;
                self.observe(Event::AdvancedTime(id, by));
            }
        }
        let waker = Waker::from(self.calls.clone());
        let mut cx = Context::from_waker(&waker);
        let (mut left, mut is_first) = (SLICE_RECORDS.min(slice.records_max), true);
        loop {
            while let Poll::Ready(result) = self.task.poll_calls(state, &mut cx) {
                result?;
                self.has_input = true;
            }
            self.collect_outputs(&slice.sizes);
            let has_room = self.bytes() < slice.bytes_max && !slice.is_over.load(Ordering::Relaxed);
            if !slice.may_step || left == 0 || !(has_room || is_first) {
                return Ok(());
            }
            is_first = false;
            if self.task.has_to_catch_up() {
                self.task.catch_up(state)?;
                self.observe(Event::CaughtUp(id));
                left = left.saturating_sub(STEP_RECORDS);
            } else if self.has_input {
                let records_max = STEP_RECORDS.min(left);
                let count = self.step(slice, records_max)?;
                let is_cut = count > 0 && slice.is_over.load(Ordering::Relaxed);
                self.has_input = count == records_max || is_cut || self.task.has_to_catch_up();
                left -= count;
            } else {
                return Ok(());
            }
        }
    }

    fn step(&mut self, slice: &Slice, records_max: usize) -> Result<usize, TaskError> {
        if self.observer.is_none() {
            return self
                .task
                .step(&slice.view, slice.now, records_max, Some(&slice.is_over));
        }
        // An observer learns of each record.
        for count in 0..records_max {
            let stepped = self.task.step(&slice.view, slice.now, 1, None)?;
            self.observe_times();
            if let Some((input, record)) = self.task.take_taken() {
                self.observe(Event::Took(self.task.id(), input, &record, slice.now));
            }
            if stepped == 0 {
                return Ok(count);
            }
        }
        Ok(records_max)
    }

    fn observe_times(&mut self) {
        if self.times != self.task.times() {
            self.times = self.task.times().to_vec();
            self.observe(Event::Allowed(self.task.id(), &self.times));
        }
    }

    pub fn collect_outputs(&mut self, sizes: &Sizes) {
        for mut output in self.task.outputs() {
            if output.partition_key.is_some() {
                let size = sizes.get(&output.record.topic);
                output.record.partition = size.and_then(|size| output.partition(*size));
            }
            let record = output.record;
            let headers = record.headers.iter().flat_map(|it| &it.value);
            let fields = record.key.iter().chain(&record.value).chain(headers);
            self.output_bytes += size_of_val(&record) + fields.map(|it| it.len()).sum::<usize>();
            self.outputs.push(record);
        }
    }

    fn observe(&self, event: Event<'_>) {
        if let Some(observer) = &self.observer {
            observer.observe(event);
        }
    }
}
