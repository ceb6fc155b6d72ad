//! What the metadata of a committed offset has besides the slots of the operators.
//!
//! | Name | Value |
//! |---|---|
//! | `lane` | the time of the input's lane |
//! | `newest` | the latest time of the records that the task has got |
//! | `active` | the time of the lanes at the task's last record |
//! | `TOPIC:due` | when a timer is due whose results reach that topic |
//! | `end N`, `time N`, `rank N`, `offset N` | a step of the records behind the offset that are processed |
//! | `keys` | the partitioners that agree with the keys of a joined or grouped input |
//! | `first partitions` | see [`InputOffset::first_size`] |
//! | `STORE:logged` | the mark of the changelog, if that has records |

use std::collections::BTreeSet;

use client::{Offset, TimestampMs, TopicPartition};

use super::Task;
use super::sorter::Taken;
use crate::formats::metadata;
use crate::formats::moment::Moment;
use crate::graph::flow::Feed;

const LANE: &str = "lane";
const NEWEST: &str = "newest";
const ACTIVE: &str = "active";
const KEYS: &str = "keys";
const FIRST_SIZE: &str = "first partitions";
/// Each store has a slot whose name ends in this.
pub(crate) const SHAPE: &str = "shape";

/// The committed offset of an input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputOffset {
    /// The partition.
    pub at: TopicPartition,
    /// The first offset that is not processed.
    pub offset: Offset,
    /// The time of the partition, and the times of the operators.
    pub metadata: String,
}

impl InputOffset {
    /// The task writes no record with an earlier moment for this input, except for its timers.
    #[must_use]
    pub fn time(&self) -> Option<TimestampMs> {
        self.entry(LANE).map(TimestampMs)
    }

    /// When the next timer is due whose results reach this topic.
    #[must_use]
    pub fn due(&self, topic: &str) -> Option<TimestampMs> {
        self.entry(&due_entry(topic)).map(TimestampMs)
    }

    /// See [`Task::newest`].
    #[must_use]
    pub fn newest(&self) -> Option<TimestampMs> {
        self.entry(NEWEST).map(TimestampMs)
    }

    /// How many partitions the topic had when the application started at its end.
    #[must_use]
    pub fn first_size(&self) -> Option<i32> {
        self.entry(FIRST_SIZE)?.try_into().ok()
    }

    /// The mark of a store's changelog, if the task had written that.
    #[must_use]
    pub fn logged(&self, store: &str) -> Option<i64> {
        self.entry(&logged_entry(store))
    }

    /// The names of the stores of the tasks that have committed these offsets.
    #[must_use]
    pub fn stores(offsets: &[InputOffset]) -> BTreeSet<String> {
        let entries = offsets.iter().filter_map(|it| metadata::read(&it.metadata));
        let store = |(name, _): (String, i64)| {
            Some(name.strip_suffix(SHAPE)?.strip_suffix(':')?.to_owned())
        };
        entries.flat_map(|(_, it)| it).filter_map(store).collect()
    }

    /// Whether a stream application has written the metadata. Tools that set offsets clear it.
    #[must_use]
    pub fn has_times(&self) -> bool {
        metadata::read(&self.metadata).is_some()
    }

    fn entry(&self, name: &str) -> Option<i64> {
        let (_, entries) = metadata::read(&self.metadata)?;
        (entries.into_iter()).find_map(|(it, value)| (it == name).then_some(value))
    }
}

impl Task {
    /// The entries that the offset of an input must have.
    pub(super) fn entries_of(&self, index: usize) -> Vec<(String, i64)> {
        let input = &self.inputs[index];
        let time = self.timeline().lane_of[index].and_then(|it| self.work.times.get(it).copied());
        let fixed = [
            (LANE, time),
            (NEWEST, time.map(|_| self.newest)),
            (ACTIVE, time.map(|_| self.active)),
            (KEYS, input.placement.stored()),
            (FIRST_SIZE, input.first_size.map(i64::from)),
        ];
        let known =
            |(name, it): (&str, Option<i64>)| Some((name.to_owned(), it.filter(|it| *it >= 0)?));
        let mut entries = Vec::from_iter(fixed.into_iter().filter_map(known));
        for feed in (self.plan.feeds().iter()).filter(|it| it.writer == self.id.subtopology) {
            entries.extend(
                self.first_due(&feed.timers)
                    .map(|it| (due_entry(&feed.topic), it)),
            );
        }
        for (number, (end, (moment, offset))) in input.taken.0.iter().enumerate() {
            entries.extend(step_entries(number).into_iter().zip([
                end.0,
                moment.time,
                moment.rank,
                offset.0,
            ]));
        }
        entries
    }

    pub(super) fn logged_entries(&self) -> Vec<(String, i64)> {
        let written = self.changelogs.iter().filter(|it| it.has_records);
        written
            .map(|it| (logged_entry(&self.plan.stores()[it.store.0].name), it.mark))
            .collect()
    }

    pub(super) fn restore_entries(&mut self, index: usize, offset: &InputOffset) {
        let input = &mut self.inputs[index];
        let step = |number| {
            let [end, time, rank, last] = step_entries(number).map(|it| offset.entry(&it));
            let moment = Moment {
                time: time?,
                rank: rank?,
            };
            Some((Offset(end?), (moment, Offset(last?))))
        };
        input.taken = Taken((0..Taken::STEPS_MAX).map_while(step).collect());
        if let Some(number) = offset.entry(KEYS) {
            input.placement.restore(number);
        }
        input.bound = offset.entry(LANE).unwrap_or(-1);
        self.newest = self.newest.max(offset.entry(NEWEST).unwrap_or(-1));
        self.active = self.active.max(offset.entry(ACTIVE).unwrap_or(-1));
    }
}

/// The names of all entries that [`Task::entries_of`] can return for a writer of these feeds.
pub(crate) fn longest<'a>(feeds: impl Iterator<Item = &'a Feed>) -> Vec<String> {
    let mut names = Vec::from([LANE, NEWEST, ACTIVE, KEYS, FIRST_SIZE].map(str::to_owned));
    names.extend(
        feeds
            .filter(|it| !it.timers.is_empty())
            .map(|it| due_entry(&it.topic)),
    );
    names.extend((0..Taken::STEPS_MAX).flat_map(step_entries));
    names
}

fn step_entries(number: usize) -> [String; 4] {
    ["end", "time", "rank", "offset"].map(|it| format!("{it} {number}"))
}

fn due_entry(topic: &str) -> String {
    format!("{topic}:due")
}

fn logged_entry(store: &str) -> String {
    format!("{store}:logged")
}
