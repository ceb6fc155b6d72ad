//! Chooses the next record of a task, and raises the time of each lane as far as its inputs allow.
//!
//! The time of a lane is the smallest time at which one of its inputs can still have a record. In a
//! strict lane, a record waits until the time has reached it.

use client::{ConsumerRecord, TimestampMs};

use super::Task;
use super::setup::Time;
use crate::formats::moment::Moment;
use crate::graph::Node;
use crate::graph::flow::{Lane, Overlap};
use crate::graph::plan::{Plan, Subtopology};
use crate::state::State;

/// The first record of an input. One without a valid time must not hold up those behind it, so it
/// comes before all others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    moment: Option<Moment>,
    input: usize,
}

impl Task {
    /// The input whose first record is next, unless the task has to wait.
    pub(super) fn next_input(&mut self, plan: &Plan, state: &dyn State) -> Option<usize> {
        let own = &plan.subtopologies()[self.id.subtopology];
        let has_lanes = self.time == Time::Waiting;
        let is_simple = !has_lanes || own.timeline.lanes.iter().all(|it| it.is_simple);
        let input = match &self.inputs[..] {
            [only] if is_simple => only.head().map(|_| 0),
            _ => {
                self.time_heads(plan, own, state);
                let rest = (0..self.inputs.len())
                    .filter(|it| !has_lanes || own.timeline.lane_of[*it].is_none());
                let mut next = self
                    .first_head(rest.clone())
                    .filter(|_| !self.lacks_records(rest));
                for (index, lane) in own.timeline.lanes.iter().enumerate().filter(|_| has_lanes) {
                    next = next
                        .into_iter()
                        .chain(self.next_of_lane(own, index, lane))
                        .min();
                }
                next.map(|it| it.input)
            }
        };
        input.filter(|input| match own.timeline.overlap {
            _ if self.time == Time::Java || self.calls.is_empty() => true,
            Overlap::Any => true,
            Overlap::SameInput => self.last_record.is_some_and(|(last, _)| last == *input),
            Overlap::Nothing => false,
        })
    }

    fn next_of_lane(&mut self, own: &Subtopology, index: usize, lane: &Lane) -> Option<Head> {
        let inputs = || lane.inputs.iter().copied();
        let head = self.first_head(inputs());
        if lane.is_simple {
            return head;
        }
        let place = head.and_then(|head| {
            let input = &self.inputs[head.input];
            let sorted = input.sorter().and_then(|it| Some(it.first()?.1));
            let offset = sorted.or(input.head().map(|it| it.offset));
            Some((head.input, offset?, head.moment?.time))
        });
        let mut time = i64::MAX;
        for number in inputs() {
            let first = self.head(number).and_then(|it| Some(it.moment?.time));
            let input = &mut self.inputs[number];
            input.keep_promises();
            if let Some((other, offset, time)) = place {
                input.follow(other, offset, time);
            }
            time = time.min(match first {
                Some(first) if input.is_sorted => input.bound.min(first),
                Some(first) if !own.timeline.is_fed[number] => first,
                _ if input.len() > 0 && !own.timeline.is_fed[number] => -1,
                _ => input.bound,
            });
        }
        self.raise_time(index, time);
        let is_ready = |head: &Head| {
            let has_time = head
                .moment
                .is_none_or(|it| it.time <= self.work.times[index]);
            (has_time || !lane.is_strict) && self.inputs[head.input].head().is_some()
        };
        head.filter(|it| is_ready(it) && !self.lacks_records(inputs()))
    }

    /// Whether an input has lag, and nothing that tells the time of its next record.
    fn lacks_records(&self, mut inputs: impl Iterator<Item = usize>) -> bool {
        inputs.any(
            |it| matches!(&self.inputs[it], it if it.has_lag && it.len() == 0 && !it.is_sorted),
        )
    }

    fn first_head(&self, inputs: impl Iterator<Item = usize>) -> Option<Head> {
        inputs.filter_map(|it| self.head(it)).min()
    }

    fn head(&self, input: usize) -> Option<Head> {
        let it = &self.inputs[input];
        let moment = match it.sorter() {
            Some(sorter) => Some(sorter.first()?.0),
            None => it.head().map(|_| it.head_time.map(Moment::of_record))?,
        };
        Some(Head { moment, input })
    }

    fn time_heads(&mut self, plan: &Plan, own: &Subtopology, state: &dyn State) {
        for (input, source) in own.sources.iter().enumerate() {
            if self.inputs[input].head_time.is_none() && !self.inputs[input].is_sorted {
                let time = self.time_of_head(state, input, &plan.graph().nodes[*source]);
                self.inputs[input].head_time = time;
                if let Some(time) = time.filter(|_| !own.timeline.is_fed[input]) {
                    self.note_newest(input, time);
                }
            }
        }
    }

    fn time_of_head(&mut self, state: &dyn State, input: usize, source: &Node) -> Option<i64> {
        let mut time = self.inputs[input].head()?.timestamp.0;
        if source.reading.as_ref().is_some_and(|it| it.has_own_time) {
            let record = self.inputs[input].pop()?;
            self.work.is_probing = true;
            let result = self.read(state, input, source, &record);
            self.work.is_probing = false;
            self.inputs[input].put_back(record);
            time = result.map_or(-1, |()| self.work.source_time);
        }
        (0..=self.work.trusted_max).contains(&time).then_some(time)
    }

    /// The time that a record has in the order of the inputs, unless the record is bad.
    pub fn time_of(&mut self, state: &dyn State, record: &ConsumerRecord) -> Option<TimestampMs> {
        let plan = self.plan.clone();
        let input = self.partitions.iter().position(|it| *it == record.at)?;
        let source = plan.graph().source(&record.at.topic)?;
        if !source.writers.is_empty() {
            return Some(TimestampMs(Moment::read(record).0.time));
        }
        self.inputs[input].put_back(record.clone());
        let time = self.time_of_head(state, input, source);
        self.inputs[input].pop();
        time.map(TimestampMs)
    }
}
