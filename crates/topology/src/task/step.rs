//! Takes the records of a task's inputs in the order of their times.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{ConsumerRecord, TimestampMs};

use super::failure::Subject;
use super::setup::{Refusal, Time};
use super::{Task, check_timestamp};
use crate::dsl::millis;
use crate::error::{Fault, TaskError};
use crate::formats::moment::{HEADER, Moment};
use crate::graph::Node;
use crate::state::State;

impl Task {
    /// Processes up to `records_max` records in the order of their timestamps, and returns how many.
    /// Fewer means that the task waits for an input, for [`Task::poll_calls`] or for
    /// [`Task::catch_up`], or that `is_over` was set during the last record.
    ///
    /// # Errors
    /// A record is bad and there are no dead letters, or the state cannot be read.
    ///
    /// # Panics
    /// If an operator panics and there are no dead letters. The message names the record.
    pub fn step(
        &mut self,
        state: &dyn State,
        now: TimestampMs,
        records_max: usize,
        is_over: Option<&AtomicBool>,
    ) -> Result<usize, TaskError> {
        let plan = self.plan.clone();
        let sources = &plan.subtopologies()[self.id.subtopology].sources;
        self.set_now(now);
        let mut count = 0;
        loop {
            self.punctuate_as_in_java(&plan, state)?;
            let is_cut_short = count > 0 && is_over.is_some_and(|it| it.load(Ordering::Relaxed));
            let is_done = count == records_max || is_cut_short;
            if is_done || self.waiting.is_waiting() || self.calls.is_full() {
                return Ok(count);
            }
            let Some(input) = self.next_input(&plan, state) else {
                return Ok(count);
            };
            if self.time != Time::Java {
                if self.has_to_catch_up() {
                    return Ok(count);
                }
                self.start_ticking(&plan, state, input)?;
            }
            if self.waiting.is_waiting()
                || !self.process(state, input, &plan.graph().nodes[sources[input]])?
            {
                return Ok(count);
            }
            self.counters.processed += 1;
            self.needs_commit = true;
            count += 1;
        }
    }

    pub(super) fn set_now(&mut self, now: TimestampMs) {
        self.work.now = now.0;
        let limit =
            |ahead: Option<Duration>| ahead.map_or(i64::MAX, |it| now.0.saturating_add(millis(it)));
        self.work.time_max = limit(self.options.future_max);
        self.work.future_max = limit(self.options.future_max.or(self.future_default));
        self.work.trusted_max = match self.time {
            Time::Java => self.work.time_max,
            _ => self
                .work
                .future_max
                .min(now.0.saturating_add(self.ahead_ms_max)),
        };
    }

    /// Takes the first record of an input. Returns false if it has to wait for a format instead.
    fn process(
        &mut self,
        state: &dyn State,
        input: usize,
        source: &Node,
    ) -> Result<bool, TaskError> {
        let record = self.inputs[input].pop().expect("the input has a record");
        let result = match self.refusal(&record) {
            Some(refusal) => Err(Fault::new(format_args!(
                "a broker refuses its results: {}",
                refusal.why
            ))),
            None => (self.check_key(input, source, &record))
                .and_then(|()| self.read(state, input, source, &record)),
        };
        let is_good = match result {
            Ok(()) => true,
            Err(fault) => {
                self.fail(fault.at(&source.name), Subject::Input(input), Some(&record))?;
                if self.waiting.is_waiting() {
                    self.inputs[input].put_back(record);
                    return Ok(false);
                }
                false
            }
        };
        self.inputs[input].finish(&record);
        self.last_record = Some((input, record.offset));
        self.taken = self.keeps_taken.then(|| record.clone());
        if is_good {
            self.note_time(input, source);
            self.succeed(Subject::Input(input), || Some(record.into()));
        }
        Ok(true)
    }

    fn note_time(&mut self, input: usize, source: &Node) {
        // Timers write with the stream time. If a filter has dropped a record from the far future, its
        // time must not make each of them fail.
        let (time, work) = (self.work.source_time, &self.work);
        if time.saturating_sub(work.now) <= self.ahead_ms_max && time <= work.trusted_max {
            self.inputs[input].time = self.inputs[input].time.max(time);
            if source.writers.is_empty() {
                self.note_newest(input, time);
            }
        }
    }

    /// Gives a record to its source.
    pub(super) fn read(
        &mut self,
        state: &dyn State,
        input: usize,
        source: &Node,
        record: &ConsumerRecord,
    ) -> Result<(), Fault> {
        let (_, read) = source.source.as_ref().expect("an input has a source node");
        let has_own_time = source.reading.as_ref().is_some_and(|it| it.has_own_time);
        let timeline = &self.plan.subtopologies()[self.id.subtopology].timeline;
        let work = &mut self.work;
        (work.timestamp, work.source_time) = match has_own_time {
            // A tombstone has no payload, so it takes the time of its partition.
            true => (self.inputs[input].time.max(0), -1),
            false => (record.timestamp.0, record.timestamp.0),
        };
        work.origin = Some((input, record.offset));
        work.headers.clone_from(&record.headers);
        work.headers.retain(|it| it.key != HEADER);
        let lane = timeline.lane_of[input].filter(|_| !work.has_javas_time());
        work.simple_lane = lane.filter(|it| timeline.lanes[*it].is_simple);
        (work.rank, work.has_shift, work.written_time) = (Some(i64::MAX), false, None);
        if let Some(lane) = lane.filter(|_| timeline.is_fed[input]) {
            let (moment, has_shift) = Moment::read(record);
            (work.has_shift, work.written_time) = (has_shift, Some(record.timestamp.0));
            if moment.time == work.times[lane] {
                work.rank = Some(moment.rank);
            }
        }
        let read = work.atomically(state, |cx| {
            if !has_own_time {
                check_timestamp(cx.timestamp(), cx.work.time_max)?;
                cx.set_source_time(cx.timestamp());
            }
            read(cx, record)
        });
        read.map(drop)
    }

    pub(super) fn refusal(&self, record: &ConsumerRecord) -> Option<&Refusal> {
        (self.refused.iter()).find(|it| it.offset == record.offset && it.at == record.at)
    }
}
