//! Shows the oracles of `ottla-streams-sim` what an instance does. Applications do not need it.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{ConsumerRecord, Offset, ProducerRecord, Str, TimestampMs, TopicPartition};
use topology::TaskOptions;
use topology::runtime::{InputOffset, Setup, State, StoreSpec, TaskId, TopicFacts};

/// Watches one run of an instance.
pub trait Observer: Send + Sync + 'static {
    fn observe(&self, event: Event<'_>);

    /// The work of these tasks goes into a transaction. So does the record that this returns.
    /// Without `has_records`, the transaction has only offsets.
    fn receipt(&self, tasks: &[TaskId], has_records: bool) -> Option<ProducerRecord>;
}

pub enum Event<'a> {
    /// A task starts from its last commit.
    Started(TaskId, &'a TaskOptions, &'a [InputOffset], TimestampMs),
    /// The task that has just started has these surroundings and topics.
    SetUp(TaskId, &'a Setup, BTreeMap<Str, TopicFacts>),
    /// A task has processed a record of an input.
    Took(TaskId, usize, &'a ConsumerRecord, TimestampMs),
    /// A task relies on this: no record behind these ends is earlier than the time, or than a record
    /// before the listed offsets.
    Trusted(
        TimestampMs,
        &'a [(TopicPartition, Offset)],
        &'a BTreeMap<TopicPartition, Offset>,
    ),
    Punctuated(TaskId, TimestampMs),
    AdvancedTime(TaskId, Duration),
    /// The lanes of a task have these times.
    Allowed(TaskId, &'a [i64]),
    CaughtUp(TaskId),
    Flushed(TaskId),
    /// A store reads its topic from this offset.
    Reading(&'a TopicPartition, Offset),
    /// The backend has a store up to these positions. It has none if the store is empty.
    Stored(&'a StoreSpec, &'a BTreeMap<i32, i64>, &'a dyn State),
    /// The partition of a store was unused for long, and is deleted.
    Removed(&'a TopicPartition),
}
