//! A task: the operators of one subtopology for one partition, as a core without I/O.
//!
//! The runtime pushes fetched records, steps the task, sends its outputs, and commits. After an
//! error or an aborted transaction it drops the task, and makes a new one from the committed
//! offsets.

pub(crate) mod cache;
pub(crate) mod calls;
pub(crate) mod commit;
pub(crate) mod entries;
mod failure;
pub(crate) mod input;
mod keys;
mod letters;
mod order;
pub(crate) mod setup;
mod sorter;
mod step;
mod time;
mod timers;
pub(crate) mod topics;
pub(crate) mod work;

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use client::{ConsumerRecord, Offset, Str, TimestampMs, TopicPartition};

use self::calls::Calls;
use self::entries::InputOffset;
use self::failure::Waiting;
use self::input::Input;
use self::setup::{Changelog, Refusal, Time};
use self::work::{Output, Work};
use crate::counters::{Counters, Dropped};
use crate::error::{Fault, TaskError};
use crate::formats::moment::Moment;
use crate::graph::plan::Plan;

/// Identifies a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId {
    /// The index of the subtopology.
    pub subtopology: usize,
    /// The partition of its inputs and changelogs.
    pub partition: i32,
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.subtopology, self.partition)
    }
}

/// What a task does with bad records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskOptions {
    /// The topic for bad records. Without it, a bad record stops the task.
    pub dead_letters: Option<Str>,
    /// A record is bad if its timestamp is further ahead of the clock than this.
    pub future_max: Option<Duration>,
}

/// Runs one subtopology for one partition.
pub struct Task {
    plan: Plan,
    id: TaskId,
    options: TaskOptions,
    partitions: Vec<TopicPartition>,
    inputs: Vec<Input>,
    work: Work,
    calls: Calls,
    waiting: Waiting,
    /// The punctuators that go by stream time.
    stream_timers: Vec<usize>,
    /// The punctuators that go by the wall clock, and when each runs next.
    clock_timers: Vec<(usize, i64)>,
    /// For each store, the key below which all expired entries are deleted.
    expiry_cursors: Vec<Bytes>,
    time: Time,
    /// See [`Task::newest`].
    newest: i64,
    /// The time of the lanes at the last record.
    active: i64,
    /// Whether later tasks wait for its time, and whether timers follow its newest record.
    has_feeds: bool,
    is_followed: bool,
    /// The limit for `future_max` that only operators with a time apply.
    future_default: Option<Duration>,
    changelogs: Vec<Changelog>,
    /// The last record, if an observer wants it.
    taken: Option<ConsumerRecord>,
    keeps_taken: bool,
    /// The slots that the committed offsets lacked, and those that were beyond `future_max`.
    unknown_times: Vec<usize>,
    wrong_times: Vec<usize>,
    refused: Vec<Refusal>,
    /// How far ahead of the clock its changelogs accept a timestamp.
    ahead_ms_max: i64,
    last_record: Option<(usize, Offset)>,
    counters: Counters,
    needs_commit: bool,
}

/// A record that has missed a window.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LateRecord {
    /// The operator that has dropped it.
    pub operator: String,
    /// Its timestamp there.
    pub timestamp: TimestampMs,
    /// The input record that it stems from.
    pub origin: Option<(TopicPartition, Offset)>,
}

impl Task {
    /// Starts a task. `committed` has those of its inputs that have a committed offset.
    ///
    /// # Errors
    /// The plan lacks the subtopology, or a store was committed with other windows or as another
    /// kind.
    pub fn new(
        plan: &Plan,
        id: TaskId,
        options: &TaskOptions,
        committed: &[InputOffset],
        now: TimestampMs,
    ) -> Result<Task, TaskError> {
        let Some(subtopology) = plan.subtopologies().get(id.subtopology) else {
            return Err(TaskError::Mismatch(format!(
                "it has no subtopology for the task {id}"
            )));
        };
        let at = |topic: &str| TopicPartition {
            topic: topic.into(),
            partition: id.partition,
        };
        let graph = plan.graph();
        let mut task = Task {
            plan: plan.clone(),
            id,
            options: options.clone(),
            partitions: subtopology.inputs().map(at).collect(),
            inputs: subtopology.inputs().map(|_| Input::new()).collect(),
            work: Work::new(
                plan,
                id.subtopology,
                id.partition,
                options.dead_letters.clone(),
                now.0,
            ),
            time: Time::Java,
            newest: -1,
            active: -1,
            has_feeds: false,
            is_followed: false,
            future_default: None,
            changelogs: Vec::new(),
            taken: None,
            keeps_taken: false,
            unknown_times: Vec::new(),
            wrong_times: Vec::new(),
            refused: Vec::new(),
            ahead_ms_max: i64::MAX,
            last_record: None,
            calls: Calls::new(&graph.call_limits),
            waiting: Waiting::default(),
            stream_timers: Vec::new(),
            clock_timers: Vec::new(),
            expiry_cursors: vec![Bytes::new(); graph.stores.len()],
            counters: Counters::default(),
            needs_commit: false,
        };
        task.start_timers(now);
        task.resume_from(committed)?;
        task.set_now(now);
        task.drop_wrong_times();
        Ok(task)
    }

    /// The id.
    #[must_use]
    pub fn id(&self) -> TaskId {
        self.id
    }

    /// The partitions that it reads. Other methods take an index into this list.
    #[must_use]
    pub fn inputs(&self) -> &[TopicPartition] {
        &self.partitions
    }

    /// The offset from which an input wants records, if it wants any. It is the end of the pushed
    /// records, unless the input is sorted. A sorted input keeps about `bytes_max` in memory, and
    /// another one wants no more above `records_max`.
    pub fn seek(&mut self, input: usize, records_max: usize, bytes_max: usize) -> Option<Offset> {
        self.inputs[input].seek(records_max, bytes_max)
    }

    /// Queues the next record of an input.
    pub fn push(&mut self, input: usize, record: ConsumerRecord) {
        if self.time == Time::Waiting {
            let source = self.plan.subtopologies()[self.id.subtopology].sources[input];
            let (source, time) = (
                &self.plan.graph().nodes[source],
                Moment::read(&record).0.time,
            );
            let has_own_time = source.reading.as_ref().is_some_and(|it| it.has_own_time);
            let time = match source.writers.is_empty() {
                true => (!has_own_time).then_some(record.timestamp.0),
                false => Some(time),
            };
            if let Some(time) = time.filter(|it| *it <= self.work.trusted_max || self.sorts(input))
            {
                self.note_newest(input, time);
            }
        }
        self.inputs[input].push(record);
    }

    /// Sets the position of the consumer after all pushed records, and whether the broker has more.
    ///
    /// The task waits for an input that has lag and no queued record. Each input starts with lag.
    pub fn set_position(&mut self, input: usize, position: Offset, has_lag: bool) {
        let input = &mut self.inputs[input];
        self.needs_commit |= input.set_position(position);
        input.has_lag = has_lag;
    }

    /// Declares that the topic of an input lacks this partition, so the task does not wait for it.
    pub fn set_absent(&mut self, input: usize) {
        self.inputs[input].has_lag = false;
    }

    /// Makes the next commit write the offsets, even if no record comes.
    pub fn request_commit(&mut self) {
        self.needs_commit = true;
    }

    /// The offset before which the task has taken all records of an input.
    #[must_use]
    pub fn next_offset(&self, input: usize) -> Option<Offset> {
        self.inputs[input].next_offset()
    }

    /// How many records the task has processed since [`Task::take_counters`].
    #[must_use]
    pub fn processed(&self) -> u64 {
        self.counters.processed
    }

    /// The last record that the task has processed.
    #[must_use]
    pub fn last_record(&self) -> Option<(TopicPartition, Offset)> {
        self.last_record
            .map(|(input, offset)| (self.partitions[input].clone(), offset))
    }

    /// How many records of an input wait.
    #[must_use]
    pub fn queued(&self, input: usize) -> usize {
        self.inputs[input].len()
    }

    /// Takes the records to send, in their order.
    pub fn outputs(&mut self) -> std::vec::Drain<'_, Output> {
        self.work.outputs.drain(..)
    }

    /// The last record that the task has processed since the last call, if [`Setup`](setup::Setup)
    /// asks for it.
    pub fn take_taken(&mut self) -> Option<(usize, ConsumerRecord)> {
        Some((self.last_record?.0, self.taken.take()?))
    }

    /// The last late record since the last call.
    pub fn take_late(&mut self) -> Option<LateRecord> {
        let (node, timestamp, origin) = self.work.late.take()?;
        Some(LateRecord {
            operator: self.plan.graph().nodes[node].name.to_string(),
            timestamp: TimestampMs(timestamp),
            origin: origin.map(|(input, offset)| (self.partitions[input].clone(), offset)),
        })
    }

    /// The memory of the writes since the last commit.
    #[must_use]
    pub fn buffered_bytes(&self) -> usize {
        self.work.buffered_bytes
    }

    /// The largest timestamp that the task has processed.
    #[must_use]
    pub fn stream_time(&self) -> Option<TimestampMs> {
        let time = self.inputs.iter().map(|input| input.time).max();
        time.filter(|time| *time >= 0).map(TimestampMs)
    }

    /// Takes the counts since the last call.
    pub fn take_counters(&mut self) -> Counters {
        let mut counters = std::mem::take(&mut self.counters);
        counters.dead_letters = std::mem::take(&mut self.work.letters);
        for &node in &self.plan.subtopologies()[self.id.subtopology].nodes {
            let counts = std::mem::take(&mut self.work.dropped[node]);
            for (why, count) in Dropped::ALL
                .into_iter()
                .zip(counts)
                .filter(|(_, count)| *count > 0)
            {
                let operator = self.plan.graph().nodes[node].name.to_string();
                *counters.dropped.entry((operator, why)).or_default() += count;
            }
        }
        counters
    }
}

pub(crate) fn check_timestamp(time: i64, time_max: i64) -> Result<(), Fault> {
    if time < 0 {
        return Err(Fault::new(format_args!("the timestamp {time} is negative")));
    }
    if time > time_max {
        return Err(Fault::new(format_args!(
            "the timestamp {time} is further ahead of the clock than `future_max` allows"
        )));
    }
    Ok(())
}

/// A runtime moves tasks between threads, and shares their plan.
const _: fn(Task, &Plan) -> (Box<dyn Send>, &dyn Sync) = |task, plan| (Box::new(task), plan);
