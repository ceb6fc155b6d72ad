//! Notes what the instances do, in memory that survives their crashes.
//!
//! An instance does not always learn whether a transaction was committed. So each transaction also
//! writes a receipt with its number. The committed receipts tell which steps count, and their order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use client::{Bytes, ConsumerRecord, Offset, ProducerRecord, TimestampMs, TopicPartition};
use streams_runtime::Handle;
use streams_runtime::observer::{Event, Observer};
use tokio::sync::Notify;
use topology::runtime::{
    FixedTopics, InputOffset, Setup, State, StoreId, StoreSpec, TaskId, Time, TopicFacts,
};
use topology::{Plan, TaskError, TaskOptions};

pub(crate) const RECEIPTS: &str = "ottla-streams-receipts";

/// One in so many batches of a backend is followed by a copy of the store.
const COPY_EVERY: u64 = 3;
/// A query reads so many entries of each partition.
const QUERY_ENTRIES: usize = 100;

/// The offset of the next record that a store reads from each partition.
pub(crate) type Positions = BTreeMap<TopicPartition, Offset>;

#[derive(Default)]
pub(crate) struct Trace(Mutex<Log>);

#[derive(Default)]
pub(crate) struct Log {
    /// Counts starts and seals, to order them.
    clock: u64,
    pub trusts: BTreeSet<Trust>,
    /// How often each task has started.
    pub starts: BTreeMap<TaskId, usize>,
    /// By the number of the receipt.
    pub transactions: Vec<Vec<Work>>,
    pub copies: BTreeSet<StoreCopy>,
    /// What queries have shown: store, partition, key and value.
    pub answers: BTreeSet<(StoreId, i32, Bytes, Bytes)>,
    /// The instances that have read a record that they had stored, with the details.
    pub repeated_reads: Vec<(usize, String)>,
    batches: u64,
    stored: BTreeMap<(usize, TopicPartition), Offset>,
}

/// See [`Event::Trusted`].
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Trust {
    pub time: TimestampMs,
    pub after: Vec<(TopicPartition, Offset)>,
    pub ends: Positions,
}

/// What a task has done for one transaction.
#[derive(Clone)]
pub(crate) struct Work {
    pub task: TaskId,
    pub start: Arc<Start>,
    pub steps: Vec<(Step, Arc<Positions>)>,
    pub sealed: u64,
}

/// How a task began on an instance.
#[derive(Clone)]
pub(crate) struct Start {
    pub setup: Setup,
    pub clock: u64,
    pub options: TaskOptions,
    pub committed: Vec<InputOffset>,
    pub now: TimestampMs,
}

#[derive(Clone)]
pub(crate) enum Step {
    Record(usize, ConsumerRecord, TimestampMs),
    Punctuation(TimestampMs),
    Idle(Duration),
    Times(Vec<i64>),
    CatchUp,
    Flush,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StoreCopy {
    pub store: StoreId,
    pub positions: Positions,
    pub entries: Vec<(Bytes, Bytes)>,
}

impl Trace {
    pub fn take(&self) -> Log {
        std::mem::take(&mut lock(&self.0))
    }
}

/// Watches one run of an instance.
pub(crate) struct Watcher {
    instance: usize,
    plan: Plan,
    trace: Arc<Trace>,
    open: Mutex<Open>,
    sealed: Notify,
}

#[derive(Default)]
struct Open {
    work: BTreeMap<TaskId, Work>,
    globals: Arc<Positions>,
}

impl Open {
    fn note(&mut self, task: TaskId, step: Step) {
        let work = self.work.get_mut(&task).expect("the task has started");
        work.steps.push((step, self.globals.clone()));
    }
}

impl Watcher {
    pub fn new(instance: usize, plan: &Plan, trace: &Arc<Trace>) -> Watcher {
        Watcher {
            instance,
            plan: plan.clone(),
            trace: trace.clone(),
            open: Mutex::default(),
            sealed: Notify::new(),
        }
    }

    /// Waits until a transaction is about to begin.
    pub async fn next_commit(&self) {
        self.sealed.notified().await;
    }

    /// Queries all stores whenever a commit is in flight.
    pub async fn query(self: Arc<Self>, handle: Handle) {
        loop {
            self.next_commit().await;
            for store in self.plan.stores() {
                let found = handle.read_local(&store.name, |partition, state| {
                    let entries = state.range(store.id, &[], None, QUERY_ENTRIES);
                    Ok(partition.zip(Some(entries.map_err(TaskError::State)?)))
                });
                // A store that is being restored has no answer.
                for (partition, entries) in found.into_iter().flatten().flatten() {
                    let answer = |(key, value)| (store.id, partition, key, value);
                    (lock(&self.trace.0).answers).extend(entries.into_iter().map(answer));
                }
            }
        }
    }

    fn note_position(&self, at: &TopicPartition, position: Offset) -> Option<Offset> {
        let is_global = |it: &StoreSpec| it.subtopology.is_none() && it.topic == at.topic;
        if self.plan.stores().iter().any(is_global) {
            Arc::make_mut(&mut lock(&self.open).globals).insert(at.clone(), position);
        }
        (lock(&self.trace.0).stored).insert((self.instance, at.clone()), position)
    }

    fn on_stored(&self, store: &StoreSpec, positions: &BTreeMap<i32, i64>, state: &dyn State) {
        let at = |index: &i32| TopicPartition::new(store.topic.clone(), *index);
        let positions = positions.iter().map(|(index, it)| (at(index), Offset(*it)));
        let positions: Positions = positions.collect();
        for (at, position) in &positions {
            self.note_position(at, *position);
        }
        let mut log = lock(&self.trace.0);
        log.batches += 1;
        if log.batches.is_multiple_of(COPY_EVERY) {
            let entries = state.range(store.id, &[], None, usize::MAX);
            log.copies.insert(StoreCopy {
                store: store.id,
                positions,
                entries: entries.expect("the state is in memory"),
            });
        }
    }
}

impl Observer for Watcher {
    fn observe(&self, event: Event<'_>) {
        match event {
            Event::Started(task, options, committed, now) => {
                let (mut log, mut open) = (lock(&self.trace.0), lock(&self.open));
                log.clock += 1;
                *log.starts.entry(task).or_default() += 1;
                let start = Arc::new(Start {
                    setup: Setup::default(),
                    clock: log.clock,
                    options: options.clone(),
                    committed: committed.to_vec(),
                    now,
                });
                let work = Work {
                    task,
                    start,
                    steps: Vec::new(),
                    sealed: 0,
                };
                open.work.insert(task, work);
            }
            Event::SetUp(task, setup, named) => {
                let mut open = lock(&self.open);
                let work = open.work.get_mut(&task).expect("the task has started");
                let own = &mut Arc::make_mut(&mut work.start).setup;
                own.clone_from(setup);
                // A topic that a record names is taken to have the limits of the others.
                let mut others = named
                    .values()
                    .fold(TopicFacts::unlimited(1), TopicFacts::stricter);
                others.needs_key = false;
                own.topics = Some(Arc::new(FixedTopics { named, others }));
                // The steps have the order of the records, and all changes of the time.
                if own.time == Time::Waiting {
                    own.time = Time::Given;
                }
            }
            Event::Allowed(task, it) => lock(&self.open).note(task, Step::Times(it.to_vec())),
            Event::CaughtUp(task) => lock(&self.open).note(task, Step::CatchUp),
            Event::Flushed(task) => lock(&self.open).note(task, Step::Flush),
            Event::Took(task, input, record, now) => {
                lock(&self.open).note(task, Step::Record(input, record.clone(), now));
            }
            Event::Trusted(time, after, ends) => {
                let (after, ends) = (after.to_vec(), ends.clone());
                (lock(&self.trace.0).trusts).insert(Trust { time, after, ends });
            }
            Event::Punctuated(task, now) => lock(&self.open).note(task, Step::Punctuation(now)),
            Event::AdvancedTime(task, by) => lock(&self.open).note(task, Step::Idle(by)),
            Event::Reading(at, from) => {
                if let Some(stored) = self.note_position(at, from).filter(|it| from < *it) {
                    let detail = format!("reads {at} from {from}, but had it up to {stored}");
                    (lock(&self.trace.0).repeated_reads).push((self.instance, detail));
                }
            }
            Event::Stored(store, positions, state) => self.on_stored(store, positions, state),
            Event::Removed(at) => {
                (lock(&self.trace.0).stored).remove(&(self.instance, at.clone()));
            }
        }
    }

    fn receipt(&self, tasks: &[TaskId], has_records: bool) -> Option<ProducerRecord> {
        let (mut log, mut open) = (lock(&self.trace.0), lock(&self.open));
        let mut steps = tasks.iter().flat_map(|task| &open.work[task].steps);
        // An idle application that follows the clock must not keep a topic growing.
        if !has_records && !steps.any(|(step, _)| matches!(step, Step::Record(..))) {
            return None;
        }
        log.clock += 1;
        let sealed = log.clock;
        let seal = |task: &TaskId| {
            let work = open.work.get_mut(task).expect("the task has started");
            Work {
                steps: std::mem::take(&mut work.steps),
                sealed,
                ..work.clone()
            }
        };
        let number = log.transactions.len();
        log.transactions.push(tasks.iter().map(seal).collect());
        self.sealed.notify_waiters();
        Some(ProducerRecord::new(RECEIPTS, number.to_string()))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
