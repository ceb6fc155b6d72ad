//! The oracles of time and order. They compare the run with the test driver, which processes the
//! same input in the order of its times, without any lag.
//!
//! * **ST8.** No record is late because of the application's own lag or crashes.
//! * **ST9.** If all input is timely, the final results are those of the test driver.
//!
//! A source record is *timely* if no earlier record of its partition is newer, and if it was in its
//! topic whenever an instance relied on that. Its producer is not to blame if it is late.

use std::collections::{BTreeMap, BTreeSet};

use client::{Bytes, ConsumerRecord, Offset, ProducerRecord, TimestampMs, TopicPartition};
use sim::SimEnv;
use sim::rig::Rig;
use topology::runtime::{LateRecord, MemoryState, Promised, Task, TaskId, Time};
use topology::{Plan, TaskError, TaskOptions, TestDriver};

use crate::Violations;
use crate::trace::{Log, Start, Step, Work};

type Timed = (TimestampMs, ConsumerRecord);

pub(crate) fn judge(
    w: &mut Rig,
    plan: &Plan,
    make_plan: &dyn Fn(&SimEnv) -> Plan,
    log: &Log,
    tasks: &BTreeMap<TaskId, Vec<Work>>,
    late: &[LateRecord],
    violations: &mut Violations,
) {
    let works = || tasks.values().flatten();
    // The user has asked for results that follow the wall clock.
    let follows_clock = |it: &Step| matches!(it, Step::Idle(_) | Step::Punctuation(_));
    let has_no_time = (plan.subtopologies().iter()).all(|it| it.timed_inputs().next().is_none());
    let Some(start) = works().next().map(|it| it.start.clone()) else {
        return;
    };
    if has_no_time
        || works()
            .flat_map(|it| &it.steps)
            .any(|(it, _)| follows_clock(it))
    {
        return;
    }
    let (mut input, is_whole) = timed_input(w, plan, &start);
    let untimely = untimely_times(&input, log);
    let globals = plan.stores().iter().filter(|it| it.subtopology.is_none());
    let mut records: Vec<_> = globals.flat_map(|it| w.read_all(&it.topic)).collect();
    input.sort_by_key(|(time, _)| *time);
    let has_ties = (input.array_windows()).any(|[a, b]| a.0 == b.0 && a.1.at != b.1.at);
    let times: BTreeSet<_> = input.iter().map(|(time, _)| *time).collect();
    records.extend(input.into_iter().map(|(_, record)| record));
    let partitions = records.iter().map(|it| it.at.partition + 1).max();
    let partitions = works()
        .map(|it| it.task.partition + 1)
        .chain(partitions)
        .max();
    let run = |env| {
        in_order(
            make_plan(&env),
            partitions.unwrap_or(1),
            (*start).clone(),
            records,
        )
    };
    let Ok(mut reference) = w.run(run) else {
        return;
    };
    // When a window closes depends on later records, and so does the lateness of its results.
    if untimely.is_empty() || !plan.has_chained_times() {
        let is_timely =
            |it: &&LateRecord| times.contains(&it.timestamp) && !untimely.contains(&it.timestamp);
        judge_late(late.iter().filter(is_timely), &reference, violations);
    }
    let has_refusals = works().any(|it| !it.start.setup.refused.is_empty());
    if untimely.is_empty() && is_whole && !has_refusals && reference.letters == 0 {
        for (topic, promised) in plan.promised_results(has_ties) {
            let found = w.read_all(topic).into_iter().map(|it| (it.key, it.value));
            let expected = reference.outputs.remove(topic).unwrap_or_default();
            if let Some(detail) = difference(promised, expected, found.collect()) {
                let why = "without lag and crashes, in the order of the timestamps";
                violations.note("ST9", format!("{topic} has {detail} {why}"));
            }
        }
    }
}

fn judge_late<'a>(
    late: impl Iterator<Item = &'a LateRecord>,
    reference: &Reference,
    violations: &mut Violations,
) {
    let is_excused = |it: &LateRecord| {
        reference
            .late
            .contains(&(it.operator.clone(), it.timestamp))
    };
    let suspects = Vec::from_iter(late.filter(|it| !is_excused(it)));
    if let Some(first) = suspects.first() {
        violations.note("ST8", format!(
            "{} records are late only because the application has lagged or crashed, such as the one with the timestamp {} in `{}`",
            suspects.len(),
            first.timestamp.0,
            first.operator
        ));
    }
}

type Row = (Option<Bytes>, Option<Bytes>);

fn difference(promised: Promised, expected: Vec<Row>, found: Vec<Row>) -> Option<String> {
    let [expected, found] = [expected, found].map(|mut rows| {
        if promised == Promised::LastValues {
            let last = BTreeMap::from_iter(rows).into_iter();
            rows = last.filter(|(_, value)| value.is_some()).collect();
        }
        rows.sort();
        rows
    });
    let index =
        (0..expected.len().max(found.len())).find(|it| expected.get(*it) != found.get(*it))?;
    let [expected, found] = [expected, found].map(|rows| match rows.get(index) {
        Some((key, value)) => format!(
            "{} results, such as {value:?} for the key {key:?}",
            rows.len()
        ),
        None => format!("{} results", rows.len()),
    });
    Some(format!("{found}, but it has {expected}"))
}

/// The records that others have written and that have a valid time, one partition after the other,
/// and whether that is all input.
fn timed_input(w: &mut Rig, plan: &Plan, start: &Start) -> (Vec<Timed>, bool) {
    let written = BTreeSet::from_iter(plan.subtopologies().iter().flat_map(|it| &it.sink_topics));
    let (mut input, mut is_whole) = (Vec::new(), true);
    let now = w.run(|env| async move { env::Clock::wall(env::Env::clock(&env)).0 });
    for (subtopology, it) in plan.subtopologies().iter().enumerate() {
        let topics = it.source_topics.iter().filter(|it| !written.contains(it));
        for record in topics.flat_map(|topic| w.read_all(topic)) {
            let id = TaskId {
                subtopology,
                partition: record.at.partition,
            };
            let task = Task::new(plan, id, &TaskOptions::default(), &[], start.now);
            let time =
                (task.expect("the task has no state")).time_of(&MemoryState::default(), &record);
            // Whether a record is too far in the future depends on when it is processed.
            is_whole &= time.is_none_or(|it| it.0 <= now);
            input.extend(time.map(|time| (time, record)));
        }
    }
    (input, is_whole)
}

/// The times of the records that are not timely.
fn untimely_times(input: &[Timed], log: &Log) -> BTreeSet<TimestampMs> {
    let mut partitions: BTreeMap<&TopicPartition, Vec<(Offset, TimestampMs)>> = BTreeMap::new();
    for (time, record) in input {
        partitions
            .entry(&record.at)
            .or_default()
            .push((record.offset, *time));
    }
    let mut untimely = BTreeSet::new();
    for records in partitions.values() {
        let mut newest = TimestampMs::NONE;
        for (_, time) in records {
            newest = newest.max(*time);
            untimely.extend((*time < newest).then_some(*time));
        }
    }
    let split = |at, offset| {
        let records = partitions.get(at)?;
        Some(records.split_at(records.partition_point(|(it, _)| *it < offset)))
    };
    for trust in &log.trusts {
        let before = |(at, offset): (_, &Offset)| Some(split(at, *offset)?.0.last()?.1);
        let time = (trust
            .after
            .iter()
            .map(|(at, it)| (at, it))
            .filter_map(before))
        .fold(trust.time, Ord::max);
        let later = trust
            .ends
            .iter()
            .filter_map(|(at, end)| Some(split(at, *end)?.1));
        let earlier = later.flat_map(|it| it.iter().take_while(|(_, it)| *it < time));
        untimely.extend(earlier.map(|(_, time)| *time));
    }
    untimely
}

/// What the test driver makes of the input.
struct Reference {
    /// The operators and timestamps of the late records.
    late: BTreeSet<(String, TimestampMs)>,
    outputs: BTreeMap<String, Vec<Row>>,
    letters: u64,
}

async fn in_order(
    plan: Plan,
    partitions: i32,
    Start {
        mut options, setup, ..
    }: Start,
    records: Vec<ConsumerRecord>,
) -> Result<Reference, TaskError> {
    // The clock of the driver stays at 0.
    options.future_max = None;
    let mut driver = TestDriver::with(&plan, partitions, options);
    if setup.time == Time::Java {
        driver = driver.time_as_in_java();
    }
    for record in records {
        driver.pipe(ProducerRecord {
            topic: record.at.topic,
            partition: Some(record.at.partition),
            timestamp: Some(record.timestamp),
            key: record.key,
            value: record.value,
            headers: record.headers,
        })?;
        driver.settle().await?;
    }
    let late = driver
        .late()
        .iter()
        .map(|it| (it.operator.clone(), it.timestamp))
        .collect();
    let rows = |topic: String| {
        let rows = driver
            .records(&topic)
            .into_iter()
            .map(|it| (it.key, it.value));
        (topic, rows.collect())
    };
    let sinks = plan
        .subtopologies()
        .iter()
        .flat_map(|it| &it.sink_topics)
        .cloned();
    Ok(Reference {
        late,
        outputs: BTreeSet::from_iter(sinks).into_iter().map(rows).collect(),
        letters: driver.counters().dead_letters,
    })
}
