//! What a task learns from its runtime before its first record, and how it regains the times that
//! its offsets lack or have wrong.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::{Offset, Str, TimestampMs, TopicPartition};

use super::Task;
use super::topics::Topics;
use crate::dsl::{DAY, millis};
use crate::error::{Fault, TaskError};
use crate::formats::moment::Moment;
use crate::graph::flow::Timer;
use crate::state::buffer::View;
use crate::state::{State, StoreId};

/// The surroundings of a task. The default has no limits, and the time of Kafka Streams.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Setup {
    /// The sizes and limits of topics.
    pub topics: Option<Arc<dyn Topics>>,
    /// What time follows.
    pub time: Time,
    /// Without `future_max`, an operator with a time refuses a record that is further ahead of the clock.
    pub future_default: Option<Duration>,
    /// Whether the task keeps its last record for [`Task::take_taken`].
    pub keeps_taken: bool,
    /// The changelogs of its stores.
    pub changelogs: Vec<Changelog>,
    /// The records whose results a broker has refused.
    pub refused: Vec<Refusal>,
    /// Whether a fetch that fails stalls the task, instead of ending it. See [`Task::stall`].
    pub retries_fetches: bool,
    /// Whether a time that the offsets lack starts again, instead of following from the stores.
    pub restarts_times: bool,
    /// What the task commits as [`InputOffset::first_size`](super::entries::InputOffset::first_size), by topic.
    pub first_sizes: BTreeMap<Str, i32>,
}

/// What a task commits about a changelog, so that a later run notices its loss.
#[derive(Clone, Copy, Debug)]
pub struct Changelog {
    /// Its store.
    pub store: StoreId,
    /// Tells the topic from another one with its name.
    pub mark: i64,
    /// Whether the task's partition has ever had a record.
    pub has_records: bool,
}

/// What the time of a task follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Time {
    /// Each operator follows the largest timestamp that it has seen.
    #[default]
    Java,
    /// Time and records wait for each [`Promise`](super::input::Promise).
    Waiting,
    /// The records come in their order, and [`Task::allow`] gives the time.
    Given,
}

/// An input record that is bad, because a broker has refused a transaction with only its results.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The partition of the record.
    pub at: TopicPartition,
    /// The offset of the record.
    pub offset: Offset,
    /// The error of the broker.
    pub why: String,
    /// Whether the broker has refused its dead letter too.
    pub is_repeated: bool,
}

impl Task {
    /// Prepares the task for its first record. It reads whole stores if their times are unknown.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn set_up(&mut self, setup: &Setup, state: &dyn State) -> Result<(), TaskError> {
        self.work.topics.clone_from(&setup.topics);
        self.work.strictest = setup
            .topics
            .as_ref()
            .map_or(self.work.strictest, |it| it.strictest());
        self.refused.clone_from(&setup.refused);
        for (at, input) in self.partitions.iter().zip(&mut self.inputs) {
            input.first_size = setup.first_sizes.get(&at.topic).copied();
        }
        self.waiting.retries = setup.retries_fetches;
        (self.keeps_taken, self.future_default) = (setup.keeps_taken, setup.future_default);
        self.changelogs.clone_from(&setup.changelogs);
        self.set_up_placements();
        let plan = self.plan.clone();
        let stores = plan.subtopologies()[self.id.subtopology].stores.iter();
        let changelogs = stores.filter_map(|it| self.work.facts(&plan.stores()[it.0].topic));
        self.ahead_ms_max = changelogs
            .map(|it| it.after_ms_max)
            .min()
            .unwrap_or(i64::MAX);
        let mut slots = self.wrong_times.clone();
        slots.extend(self.unknown_times.iter().filter(|_| !setup.restarts_times));
        for index in slots {
            let slot = &plan.graph().slots[index];
            if let Some((lag, stores)) = slot.time.as_ref().filter(|_| !slot.is_optional)
                && let Some(time) = self
                    .newest_stored(state, stores)
                    .map_err(Fault::into_error)?
            {
                self.work.slots[index] = time - lag;
            }
        }
        self.time = setup.time;
        self.set_now(TimestampMs(self.work.now));
        match self.time {
            Time::Java => Ok(()),
            _ => self.set_up_lanes(state),
        }
    }

    fn set_up_lanes(&mut self, state: &dyn State) -> Result<(), TaskError> {
        let plan = self.plan.clone();
        let timeline = &plan.subtopologies()[self.id.subtopology].timeline;
        for lane in &timeline.lanes {
            let times = lane.inputs.iter().map(|it| self.inputs[*it].bound);
            self.work.times.push(times.max().unwrap_or(-1));
            for &index in lane.inputs.iter().filter(|_| self.time == Time::Waiting) {
                let input = &mut self.inputs[index];
                if input.next_offset().is_none() {
                    // The topic lacks this partition.
                    input.bound = i64::MAX;
                } else if lane.is_strict && timeline.is_fed[index] {
                    input.start_sorting();
                }
            }
        }
        let feeds = plan.feeds().iter().enumerate();
        for (index, feed) in feeds.filter(|(_, it)| it.writer == self.id.subtopology) {
            self.has_feeds = true;
            (self.work.sorted_feeds).extend(feed.is_sorted.then_some((index, Moment::FIRST)));
        }
        let mut related = timeline.related.iter().map(|it| &plan.subtopologies()[*it]);
        self.is_followed = related.any(|it| !it.timeline.timers.is_empty());
        for timer in &timeline.timers {
            if let Timer::Clock(index) = timer {
                self.look_up_due(state, *index)?;
            }
        }
        // Other tasks wait for the deadlines in the offsets. Those of a tool or of Java have none, and the
        // task's own can have one of a record that has found its partner since.
        self.needs_commit |= self.has_feeds && !timeline.timers.is_empty();
        Ok(())
    }

    /// Whether a committed time was beyond `future_max`. The task has dropped it, and takes the
    /// largest valid timestamp of its stores instead.
    #[must_use]
    pub fn had_wrong_time(&self) -> bool {
        !self.wrong_times.is_empty()
    }

    /// The time by which the entries of a store expire, if it is known.
    #[must_use]
    pub fn expiry_time(&self, store: StoreId) -> Option<TimestampMs> {
        let (slot, lag) = self.plan.stores()[store.0].clock?;
        let time = self.work.slots[slot.0].saturating_add(lag);
        (time >= 0).then_some(TimestampMs(time))
    }

    /// The changelogs with windows, each with the timestamp before which its records have expired.
    ///
    /// They stay a day longer, for standby tasks that lag and for the repair of a wrong time.
    pub fn changelogs_needed_since(&self) -> impl Iterator<Item = (TopicPartition, TimestampMs)> {
        let stores = self.plan.subtopologies()[self.id.subtopology].stores.iter();
        stores.filter_map(|store| {
            let spec = &self.plan.stores()[store.0];
            let kept = spec.layout.retention()?.saturating_add(millis(DAY));
            let since = self.expiry_time(*store)?.0.min(self.work.now) - kept;
            let at = TopicPartition::new(spec.topic.clone(), self.id.partition);
            (since > 0).then_some((at, TimestampMs(since)))
        })
    }

    /// Drops the committed times that are beyond `future_max`.
    pub(super) fn drop_wrong_times(&mut self) {
        let time_max = self.work.time_max;
        for &index in &self.plan.subtopologies()[self.id.subtopology].slots {
            let slot = &self.plan.graph().slots[index];
            if let Some((lag, _)) = slot.time
                && self.work.slots[index].saturating_add(lag) > time_max
            {
                self.work.slots[index] = slot.initial;
                self.wrong_times.push(index);
            }
        }
        for input in self.inputs.iter_mut().filter(|it| it.time > time_max) {
            (input.time, self.needs_commit) = (-1, true);
        }
        let bounds = self.inputs.iter_mut().map(|it| &mut it.bound);
        for time in bounds
            .chain([&mut self.newest, &mut self.active])
            .filter(|it| **it > time_max)
        {
            (*time, self.needs_commit) = (-1, true);
        }
        self.needs_commit |= self.had_wrong_time();
    }

    /// The largest timestamp in these stores that is not beyond `future_max`.
    fn newest_stored(&self, state: &dyn State, stores: &[StoreId]) -> Result<Option<i64>, Fault> {
        let (view, mut newest) = (
            View {
                state,
                buffers: &[],
            },
            None,
        );
        for store in stores {
            view.scan(*store, &[], None, &mut |entry| {
                newest = newest.max(Some(entry.timestamp).filter(|it| *it <= self.work.time_max));
                Ok(true)
            })?;
        }
        Ok(newest)
    }
}
