//! The time of a task, and the operators that follow it without a record.
//!
//! The clock of an operator is the largest timestamp that it has seen, but it stays behind the time
//! of its lanes by as long as the operators before it can keep a result back. A *timer* goes further:
//! it follows the lanes alone, and acts exactly when it is due. So the moment of its results does not
//! depend on which other keys are in the task.

use std::time::Duration;

use client::TimestampMs;

use super::Task;
use super::input::Promise;
use super::setup::Time;
use super::work::{Cx, Work};
use crate::dsl::millis;
use crate::error::{Fault, TaskError};
use crate::graph::flow::{Timeline, Timer, Timing};
use crate::graph::{Clock, ClockId};
use crate::state::State;

impl Task {
    /// Tells the task what can still come on an input. See [`Promise`].
    pub fn promise(&mut self, input: usize, promise: Promise) {
        self.inputs[input].promise(promise);
    }

    /// The inputs whose lanes need promises.
    pub fn held_inputs(&self) -> impl Iterator<Item = usize> {
        let lanes = self.timeline().lanes.iter();
        let lanes = lanes.filter(|it| self.time == Time::Waiting && !it.is_simple);
        let inputs = lanes.flat_map(|it| it.inputs.iter().copied());
        inputs.filter(|it| self.inputs[*it].bound < i64::MAX)
    }

    /// Whether the records of an input wait in the order of their moments.
    #[must_use]
    pub fn sorts(&self, input: usize) -> bool {
        self.inputs[input].is_sorted
    }

    /// The latest time of the records that the task has got, or -1.
    #[must_use]
    pub fn newest(&self) -> TimestampMs {
        TimestampMs(self.newest)
    }

    /// The smallest time of the lanes that need promises.
    #[must_use]
    pub fn held_time(&self) -> Option<TimestampMs> {
        let lanes = self
            .held_inputs()
            .filter_map(|it| self.timeline().lane_of[it]);
        lanes.map(|it| TimestampMs(self.work.times[it])).min()
    }

    /// Whether a later time would give results, even without another record.
    #[must_use]
    pub fn wants_time(&self) -> bool {
        let is_behind = |(index, clock): (usize, &Clock)| {
            !self.work.is_shifted(clock) && self.work.slots[clock.seen.0] > self.work.reach(index)
        };
        self.held_time().is_some() && (self.next_due().is_some() || self.clocks().any(is_behind))
    }

    /// The time of each lane.
    #[must_use]
    pub fn times(&self) -> &[i64] {
        &self.work.times
    }

    /// Raises the time of each lane, for [`Time::Given`].
    pub fn allow(&mut self, times: impl IntoIterator<Item = i64>) {
        for (lane, time) in (0..self.work.times.len()).zip(times) {
            self.raise_time(lane, time);
        }
    }

    pub(super) fn raise_time(&mut self, lane: usize, time: i64) {
        if time > self.work.times[lane] {
            self.work.times[lane] = time;
            self.needs_commit |= self.has_feeds;
        }
    }

    pub(super) fn note_newest(&mut self, input: usize, time: i64) {
        if time > self.newest && self.timeline().lane_of[input].is_some() {
            self.newest = time;
            // The timers before this task may have to follow it before it can take the record.
            self.needs_commit |= self.is_followed;
        }
    }

    /// Whether time has gone further than the operators have followed it. The task takes no record
    /// until [`Task::catch_up`] has ended that.
    #[must_use]
    pub fn has_to_catch_up(&self) -> bool {
        let has_work = match self.time {
            Time::Java => self.is_stream_timer_due(),
            _ => self.due_timer(|it| self.may_act(it)).is_some(),
        };
        !self.waiting.is_waiting() && (has_work || self.lagging_clock().is_some())
    }

    /// Advances one operator by a limited amount of work, and emits what closes.
    ///
    /// # Errors
    /// An operator has failed.
    pub fn catch_up(&mut self, state: &dyn State) -> Result<(), TaskError> {
        let plan = self.plan.clone();
        if let Some((due, timer)) = self.due_timer(|it| self.may_act(it)) {
            return self.fire(state, timer, due);
        }
        let Some((index, to)) = self.lagging_clock() else {
            return self.punctuate_as_in_java(&plan, state);
        };
        let clock = &plan.graph().clocks[index];
        let time = self.stream_time().map_or(0, |it| it.0);
        let advance = |cx: &mut Cx<'_>| {
            cx.work.has_shift = cx.work.is_shifted(clock);
            (clock.advance)(cx, to)
        };
        self.run_timer(state, clock.node, time, advance).map(drop)
    }

    /// Runs the timers behind a call that are due before its result.
    pub(super) fn catch_up_with_call(&mut self, state: &dyn State) -> Result<(), TaskError> {
        while !self.waiting.is_waiting()
            && let Some((due, timer)) = self.due_timer(|it| it.is_behind_call)
        {
            self.fire(state, timer, due)?;
        }
        Ok(())
    }

    /// Advances the time of each window and join that has seen a record, and emits what closes.
    ///
    /// # Errors
    /// An operator has failed.
    pub fn advance_time(&mut self, state: &dyn State, by: Duration) -> Result<(), TaskError> {
        let plan = self.plan.clone();
        let own = &plan.subtopologies()[self.id.subtopology];
        if self.newest >= 0 && self.time != Time::Java {
            (self.newest, self.needs_commit) = (self.newest.saturating_add(millis(by)), true);
            for (lane, _) in (own.timeline.lanes.iter().enumerate()).filter(|(_, it)| it.is_simple)
            {
                self.raise_time(lane, self.newest);
            }
        }
        for &index in &own.clocks {
            let (clock, slots) = (&plan.graph().clocks[index], &mut self.work.slots);
            let time = clock.time(slots).max(slots[clock.seen.0]);
            if clock.follows_idle && time >= 0 {
                slots[clock.seen.0] = time.saturating_add(millis(by));
                self.needs_commit = true;
            }
            // A later operator must get these results before its own time advances.
            while self.has_to_catch_up() {
                self.catch_up(state)?;
            }
        }
        Ok(())
    }

    /// The time of the lanes at which the next timer is due.
    #[must_use]
    pub fn next_due(&self) -> Option<TimestampMs> {
        self.first_due(&self.timeline().timers).map(TimestampMs)
    }

    pub(super) fn first_due(&self, timers: &[Timer]) -> Option<i64> {
        timers.iter().filter_map(|it| self.due(*it)).min()
    }

    fn due(&self, timer: Timer) -> Option<i64> {
        let graph = self.plan.graph();
        let due = match timer {
            _ if self.time == Time::Java => return None,
            Timer::Punctuator(index) => self.next_tick(index)?,
            Timer::Clock(index) if self.work.is_shifted(&graph.clocks[index]) => return None,
            Timer::Clock(index) => {
                self.work.dues[index].saturating_add(graph.clocks[index].margin())
            }
        };
        Some(due.saturating_add(graph.timing_of(timer).lag)).filter(|it| *it < i64::MAX)
    }

    fn due_timer(&self, is_wanted: impl Fn(&Timing) -> bool) -> Option<(i64, Timer)> {
        let due = |timer: &Timer| {
            let (due, timing) = (self.due(*timer)?, self.plan.graph().timing_of(*timer));
            (due <= self.work.time_of(&timing.lanes) && is_wanted(timing)).then_some((due, *timer))
        };
        (self.timeline().timers.iter().filter_map(due)).min_by_key(|(due, _)| *due)
    }

    /// An operator behind a call follows the results of the calls while some are unfinished.
    fn may_act(&self, timing: &Timing) -> bool {
        self.time == Time::Java || !timing.is_behind_call || self.calls.is_empty()
    }

    /// Runs a timer as if the lanes were at the time at which it is due.
    fn fire(&mut self, state: &dyn State, timer: Timer, due: i64) -> Result<(), TaskError> {
        let earlier = self.work.times.iter().map(|it| due.min(*it)).collect();
        let times = std::mem::replace(&mut self.work.times, earlier);
        let result = match timer {
            Timer::Clock(index) => self.close_due(state, index),
            Timer::Punctuator(index) => self.tick(state, index),
        };
        (self.work.times, self.needs_commit) = (times, true);
        result
    }

    fn close_due(&mut self, state: &dyn State, index: usize) -> Result<(), TaskError> {
        let (plan, to) = (self.plan.clone(), self.work.dues[index]);
        let clock = &plan.graph().clocks[index];
        let close = |cx: &mut Cx<'_>| {
            cx.work.rank = None;
            (clock.advance)(cx, to)
        };
        if self.run_timer(state, clock.node, to, close)? {
            self.look_up_due(state, index)?;
        }
        Ok(())
    }

    pub(super) fn look_up_due(&mut self, state: &dyn State, index: usize) -> Result<(), TaskError> {
        let plan = self.plan.clone();
        let keeper = plan.graph().clocks[index].keeper.as_ref();
        let work = &mut self.work;
        let due = (keeper.expect("a timer keeps results").first_due)(&Cx { state, work });
        self.work.dues[index] = due.map_err(Fault::into_error)?.unwrap_or(i64::MAX);
        Ok(())
    }

    /// The first clock that can advance without being a timer, and how far.
    fn lagging_clock(&self) -> Option<(usize, i64)> {
        self.clocks().find_map(|(index, clock)| {
            let is_timer =
                clock.is_timer && self.time != Time::Java && !self.work.is_shifted(clock);
            let to = self.work.reach(index);
            let lags = !is_timer && to > clock.time(&self.work.slots);
            (lags && self.may_act(&clock.timing)).then_some((index, to))
        })
    }

    pub(super) fn clocks(&self) -> impl Iterator<Item = (usize, &Clock)> {
        let own = self.plan.subtopologies()[self.id.subtopology].clocks.iter();
        own.map(|index| (*index, &self.plan.graph().clocks[*index]))
    }

    pub(super) fn timeline(&self) -> &Timeline {
        &self.plan.subtopologies()[self.id.subtopology].timeline
    }
}

impl Work {
    /// Whether each operator follows only its own records, as in Kafka Streams.
    pub fn has_javas_time(&self) -> bool {
        self.times.is_empty()
    }

    pub fn time_of(&self, lanes: &[usize]) -> i64 {
        (lanes.iter().map(|it| self.times[*it]).min()).unwrap_or(-1)
    }

    /// The time of the lane in which this task reads a topic.
    pub fn time_of_input(&self, topic: &str) -> i64 {
        let own = &self.plan.subtopologies()[self.subtopology];
        let input = own.inputs().position(|it| it == topic);
        self.time_of(input.and_then(|it| own.timeline.lane_of[it]).as_slice())
    }

    /// The time of the lanes whose records reach a feed.
    pub fn time_of_feed(&self, topic: &str) -> i64 {
        let feed = self.plan.feeds().iter().find(|it| it.topic == topic);
        feed.map_or(-1, |it| self.time_of(&it.lanes))
    }

    /// Whether a clock has seen a changed timestamp. The lanes say nothing about its time.
    fn is_shifted(&self, clock: &Clock) -> bool {
        self.slots[clock.shifted.0] == 1
    }

    /// How far the records that a clock has seen may take it.
    fn reach(&self, index: usize) -> i64 {
        let clock = &self.plan.graph().clocks[index];
        let (seen, Timing { lanes, lag, .. }) = (self.slots[clock.seen.0], &clock.timing);
        // A result that was kept back as long as possible can have exactly the time of the clock.
        let lag = if *lag > 0 {
            lag.saturating_add(clock.margin())
        } else {
            0
        };
        match self.is_shifted(clock) {
            _ if self.has_javas_time() => seen,
            true => seen.saturating_sub(lag),
            false => seen.min(self.time_of(lanes).saturating_sub(lag)),
        }
    }
}

impl Cx<'_> {
    /// Shows the current record to a clock. Returns the time to which its operator advances, unless
    /// it is further already.
    pub fn observe(&mut self, id: ClockId) -> Result<i64, Fault> {
        let (time, work) = (self.timestamp(), &mut *self.work);
        if work.has_javas_time() {
            return Ok(time);
        }
        if time > work.future_max {
            return Err(Fault::new(format_args!(
                "the timestamp {time} is {} seconds ahead of the clock, and would close all windows before it. Correct the producer's clock and skip the record, set `dead_letters`, or raise `future_max`",
                (time - work.now) / 1000
            )));
        }
        let clock = &work.plan.graph().clocks[id.index];
        if let Some(keeper) = clock.keeper.as_ref().filter(|_| clock.is_timer) {
            work.dues[id.index] = work.dues[id.index].min((keeper.due_of)(time));
        }
        if work.has_shift && clock.is_retimed {
            let slot = clock.shifted;
            self.set_slot(slot, 1);
        }
        self.raise_slot(id.seen, time);
        let clock = &self.work.plan.graph().clocks[id.index];
        // The results that this record releases have the timestamps of earlier ones.
        self.work.has_shift |= self.work.is_shifted(clock);
        Ok(self.work.reach(id.index))
    }
}
