//! Runs punctuators, and other work that has no record.

use client::TimestampMs;

use super::Task;
use super::failure::Subject;
use super::setup::Time;
use super::work::Cx;
use crate::error::{Flow, TaskError};
use crate::graph::NodeId;
use crate::graph::plan::Plan;
use crate::state::State;

/// A punctuator pauses after so many intervals without a record. A jump of the timestamps by years
/// would keep it busy for ever.
const QUIET_TICKS_MAX: i64 = 10_000;

impl Task {
    pub(super) fn start_timers(&mut self, now: TimestampMs) {
        let nodes = &self.plan.subtopologies()[self.id.subtopology].nodes;
        let punctuators = self.plan.graph().punctuators.iter().enumerate();
        for (index, punctuator) in punctuators.filter(|(_, it)| nodes.contains(&it.node)) {
            match punctuator.due {
                Some(_) => self.stream_timers.push(index),
                None => self
                    .clock_timers
                    .push((index, now.0.saturating_add(punctuator.interval))),
            }
        }
    }

    /// When the next punctuator that goes by the wall clock is due. None is due while the task
    /// waits for a format.
    #[must_use]
    pub fn next_punctuation(&self) -> Option<TimestampMs> {
        if self.waiting.is_waiting() {
            return None;
        }
        self.clock_timers
            .iter()
            .map(|(_, due)| TimestampMs(*due))
            .min()
    }

    /// Runs the punctuators that go by the wall clock and are due.
    ///
    /// # Errors
    /// An operator has failed.
    pub fn punctuate(&mut self, state: &dyn State, now: TimestampMs) -> Result<(), TaskError> {
        self.set_now(now);
        let plan = self.plan.clone();
        for timer in 0..self.clock_timers.len() {
            let (index, due) = self.clock_timers[timer];
            let punctuator = &plan.graph().punctuators[index];
            if due <= now.0
                && self.run_timer(state, punctuator.node, now.0, |cx| {
                    cx.work.has_shift = true;
                    (punctuator.run)(cx, now.0)
                })?
            {
                self.clock_timers[timer].1 = next_due(due, punctuator.interval, now.0);
            }
        }
        Ok(())
    }

    /// The stream time at which a punctuator runs next, unless it waits for a record.
    pub(super) fn next_tick(&self, index: usize) -> Option<i64> {
        let punctuator = &self.plan.graph().punctuators[index];
        let due = self.work.slots[punctuator.due?.0];
        // Offsets that Java has written do not say when the task was active.
        let active = if self.active < 0 {
            self.stream_time()?.0
        } else {
            self.active
        };
        let quiet = due
            .saturating_add(punctuator.timing.lag)
            .saturating_sub(active);
        (due > 0 && quiet / punctuator.interval <= QUIET_TICKS_MAX).then_some(due)
    }

    /// Runs the punctuators that wait for a record of this input.
    pub(super) fn start_ticking(
        &mut self,
        plan: &Plan,
        state: &dyn State,
        input: usize,
    ) -> Result<(), TaskError> {
        let lane = self.timeline().lane_of[input];
        let Some(lane) = lane.filter(|_| !self.stream_timers.is_empty()) else {
            return Ok(());
        };
        for index in self.stream_timers.clone() {
            let timing = &plan.graph().punctuators[index].timing;
            let time = self.work.time_of(&timing.lanes);
            if timing.lanes.contains(&lane) && time >= 0 && self.next_tick(index).is_none() {
                self.tick_at(
                    state,
                    index,
                    time.saturating_sub(timing.lag).max(0),
                    Some(i64::MAX),
                )?;
            }
        }
        if !self.waiting.is_waiting() {
            self.active = self.active.max(self.work.times[lane]);
        }
        Ok(())
    }

    pub(super) fn tick(&mut self, state: &dyn State, index: usize) -> Result<(), TaskError> {
        let due = self.next_tick(index).expect("the punctuator is due");
        self.tick_at(state, index, due, None)
    }

    fn tick_at(
        &mut self,
        state: &dyn State,
        index: usize,
        time: i64,
        rank: Option<i64>,
    ) -> Result<(), TaskError> {
        let plan = self.plan.clone();
        let punctuator = &plan.graph().punctuators[index];
        let slot = punctuator.due.expect("it goes by stream time");
        let run = |cx: &mut Cx<'_>| {
            cx.work.rank = rank;
            cx.set_slot(slot, next_due(0, punctuator.interval, time));
            (punctuator.run)(cx, time)
        };
        self.run_timer(state, punctuator.node, time, run).map(drop)
    }

    /// Runs each punctuator that is due once, with the largest timestamp of the task.
    pub(super) fn punctuate_as_in_java(
        &mut self,
        plan: &Plan,
        state: &dyn State,
    ) -> Result<(), TaskError> {
        if self.time != Time::Java {
            return Ok(());
        }
        for timer in 0..self.stream_timers.len() {
            let index = self.stream_timers[timer];
            let due = plan.graph().punctuators[index]
                .due
                .map(|it| self.work.slots[it.0]);
            if let (Some(due), Some(time)) = (due, self.stream_time())
                && due <= time.0
                && due < i64::MAX
            {
                self.tick_at(state, index, time.0, None)?;
            }
        }
        Ok(())
    }

    pub(super) fn is_stream_timer_due(&self) -> bool {
        let slots = self
            .stream_timers
            .iter()
            .filter_map(|it| self.plan.graph().punctuators[*it].due);
        let due = slots.map(|slot| self.work.slots[slot.0]).min();
        due.is_some_and(|due| due < i64::MAX && Some(TimestampMs(due)) <= self.stream_time())
    }

    /// Returns false if the task waits for a format, so that `run` has had no effect.
    pub(super) fn run_timer(
        &mut self,
        state: &dyn State,
        node: NodeId,
        time: i64,
        run: impl FnOnce(&mut Cx<'_>) -> Flow,
    ) -> Result<bool, TaskError> {
        if self.waiting.is_waiting() {
            return Ok(false);
        }
        (self.work.timestamp, self.work.origin) = (time, None);
        (self.work.rank, self.work.has_shift) = (Some(i64::MAX), false);
        self.work.headers.clear();
        match self.work.atomically(state, run) {
            Ok(has_changed) => {
                self.needs_commit |= has_changed;
                self.succeed(Subject::Timer, || None);
                Ok(true)
            }
            Err(fault) => {
                let fault = fault.at(&self.plan.graph().nodes[node].name);
                self.fail(fault, Subject::Timer, None).map(|()| false)
            }
        }
    }
}

/// The first time after `now` in the rhythm of `due`. Missed runs are skipped.
fn next_due(due: i64, interval: i64, now: i64) -> i64 {
    (now - (now - due) % interval).saturating_add(interval)
}
