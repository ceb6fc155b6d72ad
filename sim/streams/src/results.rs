//! The oracles of results. They run each task again without faults, on the records that it has
//! committed, in the order in which it took them.
//!
//! * **ST1.** The committed outputs equal those of that run, and no record is taken twice.
//! * **ST3.** A member that has lost a task commits nothing for it.
//! * **ST7.** After healing, all input is processed. Purging removes no unprocessed record.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;

use client::{Bytes, ConsumerRecord, Offset, ProducerRecord, Str, TimestampMs, TopicPartition};
use sim::SimEnv;
use sim::rig::Rig;
use topology::runtime::{LateRecord, MemoryState, State, StateError, StoreId, Task, TaskId};
use topology::{Dropped, Plan, TaskError};

use crate::stores::{Changelogs, changes_before};
use crate::trace::{Log, Positions, RECEIPTS, Start, Step, Work};
use crate::{Violations, time};

const NOT_DETERMINISTIC: &str = "No fault is needed for this, so an operator or a format is not deterministic. \
    The usual causes are the order of a `HashMap` or a `HashSet` (use `BTreeMap` and `BTreeSet`), state outside a store, \
    a clock, and random numbers";

pub(crate) fn judge(
    w: &mut Rig,
    plan: &Plan,
    make_plan: &dyn Fn(&SimEnv) -> Plan,
    log: &Log,
    changelogs: &Changelogs,
    violations: &mut Violations,
) {
    let mut tasks: BTreeMap<TaskId, Vec<Work>> = BTreeMap::new();
    for receipt in w.read_all(RECEIPTS) {
        let number = receipt
            .value
            .as_deref()
            .and_then(|it| str::from_utf8(it).ok()?.parse().ok());
        let number: usize = number.expect("a receipt has a number");
        for work in &log.transactions[number] {
            tasks.entry(work.task).or_default().push(work.clone());
        }
    }
    judge_owners(&tasks, violations);
    let mut taken: BTreeMap<Str, Vec<ConsumerRecord>> = BTreeMap::new();
    for (step, _) in tasks.values().flatten().flat_map(|work| &work.steps) {
        if let Step::Record(_, record, _) = step {
            (taken.entry(record.at.topic.clone()).or_default()).push(record.clone());
        }
    }
    for topic in plan.subtopologies().iter().flat_map(|it| &it.source_topics) {
        let taken = taken.remove(topic.as_str()).unwrap_or_default();
        judge_input(&w.read_all(topic), &taken, violations);
    }
    let mut run = || {
        let (tasks, changelogs) = (tasks.clone(), changelogs.clone());
        w.run(|env| replay(make_plan(&env), tasks, changelogs))
    };
    let (first, second) = match run().and_then(|first| Ok((first, run()?))) {
        Ok(runs) => runs,
        Err(error) => {
            return violations.note("ST1", format!("the run without faults fails: {error}"));
        }
    };
    // If no task has started twice, no fault has touched the results.
    let needs_no_fault = first.outputs != second.outputs || log.starts.values().all(|it| *it == 1);
    let explain = |detail: String| match needs_no_fault {
        true => format!("{detail}. {NOT_DETERMINISTIC}"),
        false => detail,
    };
    time::judge(w, plan, make_plan, log, &tasks, &first.late, violations);
    let mut expected = first.outputs;
    // Repartition topics are purged, so the records that the tasks took stand for them.
    for topic in (plan.subtopologies().iter()).flat_map(|it| &it.repartition_source_topics) {
        let name = topic.name.as_str();
        let (expected, taken) = (expected.remove(name), taken.remove(name));
        let (expected, taken) = (expected.unwrap_or_default(), taken.unwrap_or_default());
        let invariant = if taken.len() < expected.len() {
            "ST7"
        } else {
            "ST1"
        };
        if let Some(detail) = difference(name, &expected, &taken) {
            violations.note(invariant, explain(detail));
        }
    }
    for topic in plan.subtopologies().iter().flat_map(|it| &it.sink_topics) {
        expected.entry(topic.into()).or_default();
    }
    for (topic, expected) in expected {
        if let Some(detail) = difference(&topic, &expected, &w.read_all(&topic)) {
            violations.note("ST1", explain(detail));
        }
    }
}

/// A task that commits must have started after all earlier commits of other members were sealed.
fn judge_owners(tasks: &BTreeMap<TaskId, Vec<Work>>, violations: &mut Violations) {
    for (task, commits) in tasks {
        for (first, second) in commits.iter().zip(&commits[1..]) {
            if first.start.clock != second.start.clock && second.start.clock < first.sealed {
                let detail =
                    format!("two members had task {task} at the same time, and both committed");
                violations.note("ST3", detail);
            }
        }
    }
}

fn judge_input(written: &[ConsumerRecord], taken: &[ConsumerRecord], violations: &mut Violations) {
    let mut seen = BTreeSet::new();
    if let Some(record) = taken.iter().find(|it| !seen.insert((&it.at, it.offset))) {
        let (at, offset) = (&record.at, record.offset);
        violations.note(
            "ST1",
            format!("offset {offset} of {at} was committed twice"),
        );
    }
    let places = |records: &[ConsumerRecord]| -> BTreeSet<(TopicPartition, Offset)> {
        records
            .iter()
            .map(|it| (it.at.clone(), it.offset))
            .collect()
    };
    let (written, taken) = (places(written), places(taken));
    if let Some((at, offset)) = written.difference(&taken).next() {
        violations.note(
            "ST7",
            format!("offset {offset} of {at} was never processed"),
        );
    }
    if let Some((at, offset)) = taken.difference(&written).next() {
        violations.note(
            "ST1",
            format!("offset {offset} of {at} was processed, but is aborted"),
        );
    }
}

type Outputs = Vec<(TaskId, ProducerRecord)>;

/// Compares the records of each key. Their order counts if one task has written them all.
fn difference(topic: &str, expected: &Outputs, found: &[ConsumerRecord]) -> Option<String> {
    let has_times = expected.iter().all(|(_, it)| it.timestamp.is_some());
    let row = |value: &Option<Bytes>, time: Option<TimestampMs>, headers: &[client::Header]| {
        let time = time.filter(|_| has_times).map(|it| it.0);
        format!("{value:?} at {time:?} {headers:?}")
    };
    let mut keys: BTreeMap<&Option<Bytes>, (BTreeSet<TaskId>, [Vec<String>; 2])> = BTreeMap::new();
    for (task, record) in expected {
        let (writers, [rows, _]) = keys.entry(&record.key).or_default();
        writers.insert(*task);
        rows.push(row(&record.value, record.timestamp, &record.headers));
    }
    for record in found {
        let (_, [_, rows]) = keys.entry(&record.key).or_default();
        rows.push(row(&record.value, Some(record.timestamp), &record.headers));
    }
    keys.into_iter().find_map(|(key, (writers, mut rows))| {
        if key.is_none() || writers.len() > 1 {
            rows.iter_mut().for_each(|rows| rows.sort());
        }
        let [expected, found] = rows;
        let index = (0..expected.len().max(found.len())).find(|it| expected.get(*it) != found.get(*it))?;
        let [expected, found] = [&expected, &found].map(|it| it.get(index).map_or("nothing", String::as_str));
        Some(format!(
            "result {index} of key {key:?} in {topic} is {found}, but without faults it is {expected}"
        ))
    })
}

#[derive(Default)]
struct Replayed {
    /// By topic.
    outputs: BTreeMap<Str, Outputs>,
    late: Vec<LateRecord>,
}

async fn replay(
    plan: Plan,
    tasks: BTreeMap<TaskId, Vec<Work>>,
    changelogs: Changelogs,
) -> Result<Replayed, TaskError> {
    let mut replayed = Replayed::default();
    for (id, commits) in tasks {
        let mut stores = Stores {
            plan: plan.clone(),
            own: MemoryState::default(),
            global: MemoryState::default(),
            positions: Arc::default(),
        };
        let mut start = commits[0].start.clone();
        let mut task = new_task(&plan, id, &start, &stores)?;
        let mut steps = commits.iter().flat_map(|work| &work.steps);
        let notices_starts = task.next_punctuation().is_some()
            || steps.any(|(it, _)| matches!(it, Step::Idle(_) | Step::Times(_)))
            || commits.iter().any(|it| !it.start.setup.refused.is_empty());
        for work in commits {
            // What follows the wall clock or the brokers begins anew with each start. Nothing else
            // may notice one.
            if notices_starts && work.start.clock != start.clock {
                start = work.start.clone();
                task = new_task(&plan, id, &start, &stores)?;
            }
            for (step, positions) in work.steps {
                stores.follow(positions, &changelogs);
                repeat(&mut task, &stores, step).await?;
                let is_late = task.take_counters().dropped_for(Dropped::Late) > 0;
                replayed.late.extend(task.take_late().filter(|_| is_late));
            }
            while task.has_cached() {
                repeat(&mut task, &stores, Step::Flush).await?;
            }
            let commit = task.take_commit(&stores)?;
            stores.own.apply(commit.changes);
            for output in task.outputs() {
                let topic = output.record.topic.clone();
                replayed
                    .outputs
                    .entry(topic)
                    .or_default()
                    .push((id, output.record));
            }
        }
    }
    Ok(replayed)
}

fn new_task(plan: &Plan, id: TaskId, start: &Start, stores: &Stores) -> Result<Task, TaskError> {
    let mut task = Task::new(plan, id, &start.options, &start.committed, start.now)?;
    for input in 0..task.inputs().len() {
        task.set_absent(input);
    }
    task.set_up(&start.setup, stores)?;
    Ok(task)
}

async fn repeat(task: &mut Task, stores: &Stores, step: Step) -> Result<(), TaskError> {
    match step {
        Step::Record(input, record, now) => {
            let position = record.offset.plus(1);
            task.push(input, record);
            task.set_position(input, position, false);
            // A format may have to fetch something before it can read the record.
            while task.step(stores, now, 1, None)? == 0
                && (task.has_calls() || task.has_to_catch_up())
            {
                match task.has_calls() {
                    true => finish_calls(task, stores).await?,
                    false => task.catch_up(stores)?,
                }
            }
        }
        Step::Punctuation(now) => task.punctuate(stores, now)?,
        Step::Idle(by) => task.advance_time(stores, by)?,
        Step::Times(times) => task.allow(times),
        Step::CatchUp => task.catch_up(stores)?,
        Step::Flush => task.flush_caches(stores)?,
    }
    finish_calls(task, stores).await
}

async fn finish_calls(task: &mut Task, stores: &Stores) -> Result<(), TaskError> {
    while task.has_calls() {
        poll_fn(|cx| task.poll_calls(stores, cx)).await?;
        task.retry_fetch();
    }
    Ok(())
}

/// The stores of a task, and the global stores as its instance had them.
struct Stores {
    plan: Plan,
    own: MemoryState,
    global: MemoryState,
    positions: Arc<Positions>,
}

impl Stores {
    fn follow(&mut self, positions: Arc<Positions>, changelogs: &Changelogs) {
        if positions == self.positions {
            return;
        }
        self.global = MemoryState::default();
        for store in self
            .plan
            .stores()
            .iter()
            .filter(|it| it.subtopology.is_none())
        {
            self.global
                .apply(changes_before(store, changelogs, &positions));
        }
        self.positions = positions;
    }

    fn of(&self, store: StoreId) -> &MemoryState {
        match self.plan.stores()[store.0].subtopology {
            Some(_) => &self.own,
            None => &self.global,
        }
    }
}

impl State for Stores {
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
