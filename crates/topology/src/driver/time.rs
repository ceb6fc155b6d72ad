//! The time of the test driver. Nothing is ever on its way, so all related tasks have the same time:
//! that of the newest record.

use std::time::Duration;

use client::{Offset, ProducerRecord, TimestampMs};

use super::{Stores, TestDriver, consumed};
use crate::error::TaskError;
use crate::task::setup::Time;

impl TestDriver {
    /// Gives the results of an application that calls `time_as_in_java`. Call it before the first
    /// record.
    ///
    /// # Panics
    /// If the driver has had a record.
    #[must_use]
    pub fn time_as_in_java(mut self) -> TestDriver {
        assert!(
            self.topics.is_empty(),
            "the time is chosen before the first record"
        );
        self.time = Time::Java;
        self.start().expect("a plan fits an empty state");
        self
    }

    /// Advances the time of windows and joins without a record, as `close_when_idle` does.
    ///
    /// # Errors
    /// A task has failed.
    pub fn advance_time(&mut self, by: Duration) -> Result<(), TaskError> {
        self.with_each_task(|task, state| task.advance_time(state, by))?;
        for index in 0..self.tasks.len() {
            self.pass_time(
                self.tasks[index].id().subtopology,
                self.tasks[index].newest(),
            )?;
        }
        Ok(())
    }

    /// Lets time pass up to a record that is about to be written.
    pub(super) fn pass_time_for(&mut self, record: &ProducerRecord) -> Result<(), TaskError> {
        let Some((subtopology, input)) = self.reader(&record.topic) else {
            return Ok(());
        };
        let timeline = &self.plan.subtopologies()[subtopology].timeline;
        let is_alone = timeline.related.len() == 1 && timeline.lanes.iter().all(|it| it.is_simple);
        if self.time == Time::Java || timeline.lane_of[input].is_none() || is_alone {
            return Ok(());
        }
        let state = Stores {
            plan: &self.plan,
            local: &self.local[0],
            global: &self.global,
        };
        let record = consumed(record.clone(), 0, Offset(0), self.now);
        match self.tasks[subtopology * self.partitions as usize].time_of(&state, &record) {
            Some(time) => self.pass_time(subtopology, time),
            None => Ok(()),
        }
    }

    /// Stops at each time at which a timer is due, so that its results arrive before time goes on.
    fn pass_time(&mut self, subtopology: usize, to: TimestampMs) -> Result<(), TaskError> {
        let related = &self.plan.subtopologies()[subtopology].timeline.related;
        let is_related = |it: &usize| related.contains(&self.tasks[*it].id().subtopology);
        let tasks = Vec::from_iter((0..self.tasks.len()).filter(is_related));
        let mut reached = TimestampMs::NONE;
        while reached < to {
            let dues = tasks.iter().filter_map(|it| self.tasks[*it].next_due());
            reached = dues.filter(|it| *it > reached).fold(to, TimestampMs::min);
            for &index in &tasks {
                self.with_task(index, |task, _| {
                    task.allow(std::iter::repeat(reached.0));
                    Ok(())
                })?;
            }
            self.run_ready()?;
        }
        Ok(())
    }
}
