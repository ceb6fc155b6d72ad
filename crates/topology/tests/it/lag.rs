//! Topologies whose results lag could change: foreign-key joins, loops and changed timestamps.

use client::{ConsumerRecord, Offset, ProducerRecord, TimestampMs};
use ottla_topology::runtime::{MemoryState, State, Task};
use ottla_topology::{
    Long, Plan, SECOND, Stream, Table, TaskError, TaskOptions, TestDriver, Topology, Tumbling, Utf8,
};

use crate::order::{promise, waiting, work};
use crate::tasks::consumed;
use crate::{numbers, plan, send};

const SUBSCRIPTIONS: &str = "app-joined-subscription-registration-topic";
const RESPONSES: &str = "app-joined-subscription-response-topic";

/// The value of a left row is ten times its foreign key, plus a version. A negative one has no key.
fn joined(t: &Topology) -> Table<String, i64> {
    let (left, right) = (
        t.table("l", numbers("left")),
        t.table("r", numbers("right")),
    );
    let foreign = |value: &i64| (*value >= 0).then(|| (value / 10).to_string());
    left.join_foreign("joined", &right, foreign, Long, |left, right| left + right)
}

fn row(topic: &str, key: &str, value: Option<i64>, time: i64) -> ProducerRecord {
    let record = numbers(topic).record(Some(&key.to_owned()), value.as_ref());
    ProducerRecord {
        timestamp: Some(TimestampMs(time)),
        ..record.unwrap()
    }
}

/// Gives a task all records of one topic, and adds its outputs to the log.
fn drain(task: &mut Task, state: &mut MemoryState, topic: &str, log: &mut Vec<ProducerRecord>) {
    let Some(input) = task.inputs().iter().position(|it| it.topic == topic) else {
        return;
    };
    let records = log.iter().filter(|it| it.topic == topic).cloned();
    let records: Vec<ConsumerRecord> = records.zip(0..).map(|(it, at)| consumed(it, at)).collect();
    let end = records.len() as i64;
    records.into_iter().for_each(|it| task.push(input, it));
    task.set_position(input, Offset(end), false);
    task.promise(input, promise(end, 1_000));
    work(task, state);
    state.apply(task.take_commit(state).unwrap().changes);
    log.extend(task.outputs().map(|it| it.record));
}

/// The left table is at its end before the first response comes. Returns the values in `out`.
fn as_backlog(plan: &Plan, mut log: Vec<ProducerRecord>) -> (Vec<Option<i64>>, MemoryState) {
    let mut state = MemoryState::default();
    let mut tasks = [0, 1].map(|it| waiting(plan, it, &[], &state));
    for topic in ["left", "right", SUBSCRIPTIONS, "in", RESPONSES] {
        (tasks.iter_mut()).for_each(|task| drain(task, &mut state, topic, &mut log));
    }
    let out = log.iter().filter(|it| it.topic == "out");
    let number = |it: &[u8]| i64::from_be_bytes(it.try_into().unwrap());
    (
        out.map(|it| it.value.as_deref().map(number)).collect(),
        state,
    )
}

#[test]
fn a_stream_finds_the_results_of_a_foreign_key_join_as_they_were_at_its_time() {
    let plan = plan(|t| {
        let (rows, input) = (joined(t), t.stream(numbers("in")));
        (input.left_join("found", &rows, |_, row| row.unwrap_or(0))).to(numbers("out"));
    });
    let mut log = vec![row("right", "1", Some(100), 1)];
    let versions = [Some(11), Some(12), None, Some(21), Some(13), Some(-1)];
    for (version, time) in versions.into_iter().zip((10..).step_by(10)) {
        log.push(row("left", "a", version, time));
        log.push(row("in", "a", Some(0), time + 1));
    }
    let (found, state) = as_backlog(&plan, log);
    assert_eq!(found, [111, 112, 0, 0, 113, 0].map(Some));
    let history = plan.store("joined-history").unwrap().id;
    assert_eq!(state.range(history, &[], None, 9).unwrap(), []);
}

#[test]
fn only_a_join_whose_results_are_needed_in_order_has_a_history() {
    assert!(
        plan(|t| joined(t).to(numbers("out")))
            .store("joined-history")
            .is_none()
    );
}

#[test]
fn a_row_that_loses_its_partner_and_changes_again_leaves_the_result() {
    // With equal timestamps, only the last version gets its response.
    let plan = plan(|t| {
        let (rows, input) = (joined(t), t.stream(numbers("in")));
        (input.left_join("found", &rows, |_, row| row.unwrap_or(0))).to(numbers("out"));
    });
    for later in [[Some(21), Some(22)], [Some(-1), Some(-2)], [Some(-1), None]] {
        let mut log = vec![
            row("right", "1", Some(100), 1),
            row("left", "a", Some(11), 10),
        ];
        log.extend(later.map(|value| row("left", "a", value, 20)));
        log.extend([15, 30].map(|time| row("in", "a", Some(0), time)));
        assert_eq!(as_backlog(&plan, log).0, [Some(111), Some(0)], "{later:?}");
    }
}

fn counted(stream: &Stream<String, i64>, name: &str) -> Stream<String, i64> {
    let windows = stream
        .group_by_key(name, Utf8, Long)
        .window(Tumbling::of(SECOND));
    windows
        .count(name)
        .on_close()
        .map(|it, count| (it.key, count))
}

#[test]
fn a_plan_says_what_would_depend_on_lag() {
    let retry = |t: &Topology| {
        let input = t.stream(numbers("in")).drop_null_keys();
        let again = input.filter(|_, left| *left > 0);
        again.map_values(|left| left - 1).to(numbers("in"));
        input
    };
    assert_eq!(plan(|t| drop(retry(t))).why_lag_decides(), None);
    let counts_a_loop = plan(|t| drop(counted(&retry(t), "counts")));
    let why = counts_a_loop.why_lag_decides().unwrap();
    assert!(why.contains("`in` go round in a loop"), "{why}");

    let looks_up_both = |copies: bool| {
        plan(|t| {
            let (left, right) = (
                t.table("l", numbers("left")),
                t.table("r", numbers("right")),
            );
            let rows = left.join_foreign("joined", &right, i64::to_string, Long, |_, it| *it);
            let left = match copies {
                true => {
                    (left.to_stream().repartition("copy", Utf8, Long)).to_table("c", Utf8, Long)
                }
                false => left,
            };
            let found = t.stream(numbers("in")).join("first", &rows, |_, it| it);
            found.join("second", &left, |_, it| it).to(numbers("out"));
        })
    };
    let plan = looks_up_both(false);
    assert!(
        plan.why_lag_decides()
            .unwrap()
            .starts_with("`second` needs")
    );
    assert_eq!(looks_up_both(true).why_lag_decides(), None);
}

#[test]
fn a_result_that_a_quiet_partition_has_kept_too_long_is_not_dropped() {
    let plan = plan(|t| {
        let input = t.stream(numbers("in")).drop_null_keys();
        input.to(numbers("copy"));
        let first = counted(&input.with_timestamp(|_, time| *time), "first");
        counted(&first.select_key(|_, _| String::new()), "second").to(numbers("out"));
    });
    let run = |partitions| {
        let mut driver = TestDriver::with(&plan, partitions, TaskOptions::default());
        send(&mut driver, "in", "d", 100, 0);
        (1..9).for_each(|it| send(&mut driver, "in", "x", it * 1_000, it));
        driver.send(&numbers("in"), "d".to_owned(), 9_000, 9)?;
        Ok::<_, TaskError>(driver.records("out").len())
    };
    assert_eq!(run(1), Ok(7));
    let error = run(2).unwrap_err().to_string();
    assert!(error.contains("has kept back, and it is late"), "{error}");
}
