//! Runs a plan without a broker, for tests.

mod order;
mod time;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use client::typed::{Serde, TypedTopic};
use client::{
    ConsumerRecord, LeaderEpoch, Offset, ProducerRecord, TimestampMs, TimestampType, TopicPartition,
};

use self::order::Pending;
use crate::counters::Counters;
use crate::data::{Data, OrNull};
use crate::dsl::millis;
use crate::error::TaskError;
use crate::formats::windowed::Windowed;
use crate::graph::plan::Plan;
use crate::state::handles::{Store, WindowStore};
use crate::state::{MemoryState, State, StateError, StoreId};
use crate::task::entries::InputOffset;
use crate::task::setup::{Setup, Time};
use crate::task::topics::{FixedTopics, TopicFacts};
use crate::task::work::Output;
use crate::task::{LateRecord, Task, TaskId, TaskOptions};

/// Runs all tasks of a plan in memory. Each record is processed at once, through all subtopologies.
///
/// All topics have the same number of partitions, and accept records of any size. The clock starts at 0, and only
/// [`TestDriver::advance_clock`] moves it. After an error, make a new driver.
pub struct TestDriver {
    plan: Plan,
    options: TaskOptions,
    partitions: i32,
    now: TimestampMs,
    time: Time,
    tasks: Vec<Task>,
    /// The stores of each partition.
    local: Vec<MemoryState>,
    global: MemoryState,
    topics: BTreeMap<String, Log>,
    committed: BTreeMap<TopicPartition, InputOffset>,
    pending: Pending,
    counters: Counters,
    late: Vec<LateRecord>,
}

#[derive(Default)]
struct Log {
    /// The records of all partitions, in the order in which they were written.
    records: Vec<ConsumerRecord>,
    ends: BTreeMap<i32, i64>,
    /// How many records the test has read.
    read: usize,
}

impl TestDriver {
    /// A driver with one partition, in which a bad record is an error.
    #[must_use]
    pub fn new(plan: &Plan) -> TestDriver {
        TestDriver::with(plan, 1, TaskOptions::default())
    }

    /// A driver with several partitions, which shows a missing repartition.
    ///
    /// # Panics
    /// If `partitions` is not positive.
    #[must_use]
    pub fn with(plan: &Plan, partitions: i32, options: TaskOptions) -> TestDriver {
        assert!(partitions > 0, "a topic has at least one partition");
        let mut driver = TestDriver {
            plan: plan.clone(),
            options,
            partitions,
            now: TimestampMs(0),
            time: Time::Given,
            tasks: Vec::new(),
            local: Vec::new(),
            global: MemoryState::default(),
            topics: BTreeMap::new(),
            committed: BTreeMap::new(),
            pending: Pending::default(),
            counters: Counters::default(),
            late: Vec::new(),
        };
        driver.start().expect("a plan fits an empty state");
        driver
    }

    /// Writes a record to an input, and processes it. The key and the value can be `Option`s.
    ///
    /// # Errors
    /// As [`TestDriver::pipe`], or the record cannot be serialized.
    pub fn send<K: Serde, V: Serde>(
        &mut self,
        topic: &TypedTopic<K, V>,
        key: impl OrNull<K::Item>,
        value: impl OrNull<V::Item>,
        timestamp: i64,
    ) -> Result<(), TaskError> {
        let record = topic.record(key.as_nullable(), value.as_nullable());
        let record = record.map_err(|why| misuse(topic.name(), why))?;
        self.pipe(ProducerRecord {
            timestamp: Some(TimestampMs(timestamp)),
            ..record
        })
    }

    /// Writes a record of bytes to an input, and processes it. Records without a key take the
    /// partitions in turn.
    ///
    /// # Errors
    /// A task has failed, or the topology does not read this topic or partition.
    pub fn pipe(&mut self, record: ProducerRecord) -> Result<(), TaskError> {
        let is_global = |store: &crate::runtime::StoreSpec| {
            store.subtopology.is_none() && store.topic == record.topic
        };
        if self.reader(&record.topic).is_none() && !self.plan.stores().iter().any(is_global) {
            return Err(misuse(
                &record.topic,
                "the topology does not read this topic",
            ));
        }
        let mut output = Output {
            record,
            partition_key: None,
        };
        let partitioner = self.plan.graph().partitioner(&output.record.topic);
        let placed = output.place(partitioner, self.partitions);
        placed.map_err(|why| misuse(&output.record.topic, why))?;
        self.pass_time_for(&output.record)?;
        self.append(output)?;
        self.run_ready()
    }

    /// Waits for the calls of `map_async` and the fetches of formats that did not finish at once.
    ///
    /// # Errors
    /// A task has failed.
    pub async fn settle(&mut self) -> Result<(), TaskError> {
        std::future::poll_fn(|cx| self.run(cx)).await
    }

    /// The keys and values that were written to a topic since it was last read.
    ///
    /// # Errors
    /// A record does not have the formats of `topic`.
    pub fn read<K: Serde, V: Serde>(
        &mut self,
        topic: &TypedTopic<K, V>,
    ) -> Result<Vec<(Option<K::Item>, Option<V::Item>)>, TaskError> {
        let read = |record| Ok((topic.key(record)?, topic.value(record)?));
        let records: client::Result<_> = self.unread(topic.name()).iter().map(read).collect();
        records.map_err(|why| misuse(topic.name(), why))
    }

    /// As [`TestDriver::read`], as bytes with partitions, timestamps and headers. A changelog gets
    /// its records with each commit.
    pub fn records(&mut self, topic: &str) -> Vec<ProducerRecord> {
        let written = |record: &ConsumerRecord| ProducerRecord {
            topic: record.at.topic.clone(),
            partition: Some(record.at.partition),
            timestamp: Some(record.timestamp),
            key: record.key.clone(),
            value: record.value.clone(),
            headers: record.headers.clone(),
        };
        self.unread(topic).iter().map(written).collect()
    }

    /// The names of the topics that have records.
    #[must_use]
    pub fn topics(&self) -> Vec<String> {
        self.topics.keys().cloned().collect()
    }

    /// Commits, and returns the value of a key.
    ///
    /// # Errors
    /// As [`TestDriver::commit`] and [`Store::get`].
    pub fn get<K: Data, V: Data>(
        &mut self,
        store: &Store<K, V>,
        key: &K,
    ) -> Result<Option<V>, TaskError> {
        self.commit()?;
        store.get(
            &self.plan,
            &self.state(store.partition_in(&self.plan, key, self.partitions)?),
            key,
        )
    }

    /// Commits, and returns the windows of a key.
    ///
    /// # Errors
    /// As [`TestDriver::get`].
    pub fn windows<K: Data, V: Data>(
        &mut self,
        store: &WindowStore<K, V>,
        key: &K,
    ) -> Result<Vec<(Windowed<K>, V)>, TaskError> {
        self.commit()?;
        store.fetch(
            &self.plan,
            &self.state(store.partition_in(&self.plan, key, self.partitions)?),
            key,
            ..,
        )
    }

    /// Moves the wall clock, and runs the punctuators that are due.
    ///
    /// # Errors
    /// A task has failed.
    pub fn advance_clock(&mut self, by: Duration) -> Result<(), TaskError> {
        self.now.0 = self.now.0.saturating_add(millis(by));
        let now = self.now;
        self.with_each_task(|task, state| task.punctuate(state, now))
    }

    /// Writes the changelogs and the offsets, and deletes expired windows.
    ///
    /// # Errors
    /// Calls are unfinished. See [`TestDriver::settle`].
    pub fn commit(&mut self) -> Result<(), TaskError> {
        if self.tasks.iter().any(Task::has_calls) {
            return Err(misuse(
                "commit",
                "calls are unfinished. Await `settle` first",
            ));
        }
        for index in 0..self.tasks.len() {
            let commit = self.with_task(index, |task, state| task.take_commit(state))?;
            self.local[self.tasks[index].id().partition as usize].apply(commit.changes);
            for (_, record) in commit.changelog {
                self.append(Output {
                    record,
                    partition_key: None,
                })?;
            }
            self.committed.extend(
                commit
                    .offsets
                    .into_iter()
                    .map(|offset| (offset.at.clone(), offset)),
            );
        }
        Ok(())
    }

    /// Commits, loses all memory and local state, and restores from the changelogs and offsets.
    ///
    /// # Errors
    /// As [`TestDriver::commit`].
    pub fn restart(&mut self) -> Result<(), TaskError> {
        self.deploy(&self.plan.clone())
    }

    /// As [`TestDriver::restart`], but goes on with another plan.
    ///
    /// # Errors
    /// As [`TestDriver::commit`], or the plan does not fit the state.
    pub fn deploy(&mut self, plan: &Plan) -> Result<(), TaskError> {
        self.commit()?;
        self.counters();
        let committed = Vec::from_iter(self.committed.values().cloned());
        if let Some(why) = plan.renamed_store(&InputOffset::stores(&committed)) {
            return Err(TaskError::Mismatch(why));
        }
        self.plan = plan.clone();
        self.start()
    }

    /// What all tasks have counted so far.
    pub fn counters(&mut self) -> Counters {
        for task in &mut self.tasks {
            self.counters.add(&task.take_counters());
        }
        self.counters.clone()
    }

    /// The late records so far. Of those that one step of a task drops, it has only the last.
    #[doc(hidden)]
    #[must_use]
    pub fn late(&self) -> &[LateRecord] {
        &self.late
    }

    fn start(&mut self) -> Result<(), TaskError> {
        let committed: Vec<_> = self.committed.values().cloned().collect();
        self.tasks.clear();
        for subtopology in 0..self.plan.subtopologies().len() {
            for partition in 0..self.partitions {
                let id = TaskId {
                    subtopology,
                    partition,
                };
                let mut task = Task::new(&self.plan, id, &self.options, &committed, self.now)?;
                (0..task.inputs().len())
                    .for_each(|input| task.set_position(input, Offset(0), false));
                self.tasks.push(task);
            }
        }
        self.local = vec![MemoryState::default(); self.partitions as usize];
        self.global = MemoryState::default();
        let mut changes = Vec::new();
        for store in self.plan.stores() {
            for record in self
                .topics
                .get(&*store.topic)
                .iter()
                .flat_map(|log| &log.records)
            {
                store.restore(record, &mut changes)?;
                let state = match store.subtopology {
                    Some(_) => &mut self.local[record.at.partition as usize],
                    None => &mut self.global,
                };
                state.apply(changes.drain(..));
            }
        }
        let topics = FixedTopics {
            named: BTreeMap::new(),
            others: TopicFacts::unlimited(self.partitions),
        };
        let setup = Setup {
            topics: Some(Arc::new(topics)),
            time: self.time,
            ..Setup::default()
        };
        (0..self.tasks.len())
            .try_for_each(|index| self.with_task(index, |task, state| task.set_up(&setup, state)))
    }

    fn append(&mut self, output: Output) -> Result<(), TaskError> {
        let log = self
            .topics
            .entry(output.record.topic.to_string())
            .or_default();
        let in_turn = (log.records.len() % self.partitions as usize) as i32;
        let partition = output.partition(self.partitions).unwrap_or(in_turn);
        if !(0..self.partitions).contains(&partition) {
            return Err(misuse(
                &output.record.topic,
                format_args!("the topic has no partition {partition}"),
            ));
        }
        let end = log.ends.entry(partition).or_default();
        let offset = Offset(std::mem::replace(end, *end + 1));
        let record = consumed(output.record, partition, offset, self.now);
        log.records.push(record.clone());
        let mut globals = self
            .plan
            .stores()
            .iter()
            .filter(|store| store.subtopology.is_none());
        if let Some(store) = globals.find(|store| store.topic == record.at.topic) {
            let mut changes = Vec::new();
            store.restore(&record, &mut changes)?;
            self.global.apply(changes);
        } else if self.reader(&record.at.topic).is_some() {
            self.pending.push(record);
        }
        Ok(())
    }

    /// The subtopology that reads a topic, and the number of that input.
    fn reader(&self, topic: &str) -> Option<(usize, usize)> {
        let mut subtopologies = self.plan.subtopologies().iter().enumerate();
        subtopologies
            .find_map(|(index, it)| Some((index, it.inputs().position(|input| input == topic)?)))
    }

    fn run_ready(&mut self) -> Result<(), TaskError> {
        match self.run(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result,
            Poll::Pending => Ok(()),
        }
    }

    /// Is ready when nothing is left to process.
    fn run(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), TaskError>> {
        let now = self.now;
        loop {
            while let Some(record) = self.pending.pop() {
                let (subtopology, input) = self
                    .reader(&record.at.topic)
                    .expect("only inputs are queued");
                let index = subtopology * self.partitions as usize + record.at.partition as usize;
                self.tasks[index].push(input, record);
                self.with_task(index, |task, state| task.step(state, now, usize::MAX, None))?;
            }
            let mut has_progress = false;
            for index in 0..self.tasks.len() {
                self.with_task(index, |task, state| {
                    if task.poll_calls(state, cx)?.is_ready() {
                        has_progress = true;
                        task.step(state, now, usize::MAX, None)?;
                    }
                    Ok(())
                })?;
            }
            if !has_progress {
                return match self.tasks.iter().any(Task::has_calls) {
                    true => Poll::Pending,
                    false => Poll::Ready(Ok(())),
                };
            }
        }
    }

    fn with_each_task(
        &mut self,
        run: impl Fn(&mut Task, &dyn State) -> Result<(), TaskError>,
    ) -> Result<(), TaskError> {
        for index in 0..self.tasks.len() {
            self.with_task(index, &run)?;
            self.run_ready()?;
        }
        Ok(())
    }

    /// Calls a task with its state, and writes its outputs.
    fn with_task<T>(
        &mut self,
        index: usize,
        run: impl FnOnce(&mut Task, &dyn State) -> Result<T, TaskError>,
    ) -> Result<T, TaskError> {
        let task = &mut self.tasks[index];
        let local = &self.local[task.id().partition as usize];
        let state = Stores {
            plan: &self.plan,
            local,
            global: &self.global,
        };
        let result = run(task, &state)?;
        while task.has_to_catch_up() {
            task.catch_up(&state)?;
            task.step(&state, self.now, usize::MAX, None)?;
        }
        task.flush_caches(&state)?;
        self.late.extend(task.take_late());
        for output in Vec::from_iter(task.outputs()) {
            self.append(output)?;
        }
        Ok(result)
    }

    fn state(&self, partition: i32) -> Stores<'_> {
        Stores {
            plan: &self.plan,
            local: &self.local[partition as usize],
            global: &self.global,
        }
    }

    fn unread(&mut self, topic: &str) -> &[ConsumerRecord] {
        let Some(log) = self.topics.get_mut(topic) else {
            return &[];
        };
        let from = std::mem::replace(&mut log.read, log.records.len());
        &log.records[from..]
    }
}

fn consumed(
    record: ProducerRecord,
    partition: i32,
    offset: Offset,
    now: TimestampMs,
) -> ConsumerRecord {
    ConsumerRecord {
        at: TopicPartition::new(record.topic, partition),
        offset,
        timestamp: record.timestamp.unwrap_or(now),
        timestamp_type: TimestampType::CreateTime,
        leader_epoch: LeaderEpoch(0),
        key: record.key,
        value: record.value,
        headers: record.headers,
    }
}

fn misuse(place: &str, why: impl ToString) -> TaskError {
    TaskError::Operator {
        operator: place.to_owned(),
        why: why.to_string(),
    }
}

/// The state of one partition.
struct Stores<'a> {
    plan: &'a Plan,
    local: &'a MemoryState,
    global: &'a MemoryState,
}

impl Stores<'_> {
    fn of(&self, store: StoreId) -> &MemoryState {
        match self.plan.stores()[store.0].subtopology {
            Some(_) => self.local,
            None => self.global,
        }
    }
}

impl State for Stores<'_> {
    fn get(&self, store: StoreId, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        self.of(store).get(store, key)
    }

    fn range(
        &self,
        store: StoreId,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StateError> {
        self.of(store).range(store, from, to, limit)
    }
}
