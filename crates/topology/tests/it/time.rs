//! Time that is held back, that comes from the payload, and that is repaired.

use std::collections::BTreeSet;

use client::TimestampMs;
use ottla_topology::runtime::{MemoryState, Setup, Task};
use ottla_topology::{
    Dropped, Every, Long, MILLISECOND, Plan, SECOND, Session, Sliding, Source, TaskOptions,
    TestDriver, Tumbling, Utf8, Within,
};

use crate::order::{self, Dice, promise, waiting};
use crate::tasks::{NOW, record, start};
use crate::{numbers, plan, read, send};

/// Has each operator with a time. The outputs do not depend on the order of arrival.
fn timed(is_fed: bool) -> Plan {
    plan(|t| {
        let (mut input, ten) = (t.stream(numbers("in")), 10 * MILLISECOND);
        if is_fed {
            input = input.repartition("feed", Utf8, Long);
        }
        let grouped = input.group_by_key("by-key", Utf8, Long);
        let tables = [
            (
                "tumbling",
                grouped.window(Tumbling::of(ten)).count("tumbling"),
            ),
            ("sliding", grouped.window(Sliding::of(ten)).count("sliding")),
            (
                "sessions",
                grouped
                    .sessions(Session::with_gap(4 * MILLISECOND))
                    .count("sessions"),
            ),
        ];
        for (name, table) in tables {
            let results = table
                .on_close()
                .map(|it, count| (format!("{}@{}-{}", it.key, it.start, it.end), count));
            results.to(numbers(name));
        }
        let (even, odd) = input.branch(|_, value| value % 2 == 0);
        let (within, pair) = (
            Within::of(3 * MILLISECOND),
            |a: Option<&i64>, b: Option<&i64>| a.unwrap_or(&0) * 10_000 + b.unwrap_or(&0),
        );
        even.outer_join_stream("join", &odd, within, (Utf8, Long, Long), pair)
            .to(numbers("joined"));
    })
}

/// Processes all that is queued, and returns the outputs as text.
fn work(task: &mut Task, state: &MemoryState) -> Vec<String> {
    order::work(task, state);
    task.outputs()
        .map(|it| {
            format!(
                "{} {:?} {:?}",
                it.record.topic, it.record.key, it.record.value
            )
        })
        .collect()
}

#[test]
fn interleaved_writers_give_the_results_of_ordered_input() {
    let plan = timed(true);
    for seed in 1..40 {
        let mut dice = Dice(seed);
        let mut below = |end: usize| dice.below(end) as i64;
        let (mut records, mut time) = (Vec::new(), 0);
        for number in 1..120 {
            time += 1 + below(4);
            records.push((
                record("in", number, ["a", "b"][below(2) as usize], time),
                below(3) as usize,
            ));
        }
        let last = record("in", 1000, "z", 1000);
        let (mut ordered, mut state) = (start(&timed(false)), MemoryState::default());
        records
            .iter()
            .map(|(it, _)| it)
            .chain([&last])
            .for_each(|it| ordered.push(0, it.clone()));
        let mut expected = work(&mut ordered, &state);

        let (mut task, mut found) = (waiting(&plan, 1, &[], &state), Vec::new());
        while !records.is_empty() {
            // The first writer is the fastest.
            let writer = [0, 0, 0, 0, 1, 1, 2][below(7) as usize];
            if let Some(next) = records.iter().position(|(_, it)| *it == writer) {
                task.push(0, records.remove(next).0);
                found.extend(work(&mut task, &state));
            }
            if let Some((oldest, _)) = records.first().filter(|_| below(3) == 0) {
                task.promise(0, promise(0, oldest.timestamp.0 - 1));
            }
            if below(10) == 0 {
                let commit = task.take_commit(&state).unwrap();
                assert_eq!(task.take_counters().dropped_for(Dropped::Late), 0);
                state.apply(commit.changes);
                task = waiting(&plan, 1, &commit.offsets, &state);
            }
        }
        task.push(0, last);
        found.extend(work(&mut task, &state));
        assert!(task.held_time() < Some(task.newest()));
        task.promise(0, promise(0, 1000));
        found.extend(work(&mut task, &state));
        assert_eq!(task.held_time(), Some(task.newest()));
        expected.sort();
        found.sort();
        let wrong: Vec<_> = found.iter().filter(|it| !expected.contains(it)).collect();
        let missing: Vec<_> = expected.iter().filter(|it| !found.contains(it)).collect();
        assert!(
            found == expected,
            "seed {seed} has {wrong:?}, and lacks {missing:?}"
        );
    }
}

#[test]
fn a_promise_closes_many_windows_in_several_steps() {
    let (plan, state) = (timed(true), MemoryState::default());
    let mut task = waiting(&plan, 1, &[], &state);
    (0..2_500).for_each(|number| task.push(0, record("in", number, "a", 100 + number * 100)));
    assert_eq!(work(&mut task, &state), [""; 0]);
    task.promise(0, promise(0, task.newest().0));
    task.step(&state, NOW, 1, None).unwrap();
    let mut all = BTreeSet::new();
    while task.has_to_catch_up() {
        task.catch_up(&state).unwrap();
        let outputs = task.outputs();
        assert!(outputs.len() <= 1_024, "{}", outputs.len());
        all.extend(outputs.map(|it| (it.record.topic, it.record.timestamp)));
    }
    assert_eq!(all.len(), 4 * 2_499);
}

#[test]
fn a_punctuator_runs_at_each_multiple_and_pauses_in_a_long_gap() {
    let plan = plan(|t| {
        let passed = t
            .stream(numbers("in"))
            .process("pass", &[], |cx, key, it| cx.forward(key, it));
        let every = Every::stream_time(SECOND);
        let ticks = passed.punctuate(every, |cx, time| cx.forward(Some("tick".to_owned()), time));
        ticks.to(numbers("out"));
    });
    let mut driver = TestDriver::new(&plan);
    (0..2).for_each(|number| send(&mut driver, "in", "a", number, 500 + 2_500 * number));
    let expected = [
        "tick=500",
        "a=0",
        "tick=1000",
        "tick=2000",
        "tick=3000",
        "a=1",
    ];
    assert_eq!(read(&mut driver, "out"), expected);
    send(&mut driver, "in", "a", 2, 1 << 40);
    let later = read(&mut driver, "out");
    assert_eq!(
        later[10_000..],
        [format!("tick={}", 1_i64 << 40), "a=2".to_owned()]
    );
}

#[test]
fn a_window_waits_for_what_a_join_keeps_back() {
    let plan = plan(|t| {
        let (orders, payments) = (t.stream(numbers("in")), t.stream(numbers("payments")));
        let formats = (Utf8, Long, Long);
        let all = orders.left_join_stream(
            "paid",
            &payments,
            Within::of(10 * SECOND),
            formats,
            |_, _| 1,
        );
        let counts = all
            .group_by_key("by-key", Utf8, Long)
            .window(Tumbling::of(SECOND))
            .count("counts");
        counts
            .on_close()
            .map(|it, count| (it.key, count))
            .to(numbers("out"));
    });
    let mut driver = TestDriver::new(&plan);
    for (topic, key, time) in [("in", "a", 0), ("in", "b", 5_000), ("payments", "b", 5_001)] {
        send(&mut driver, topic, key, 0, time);
    }
    send(&mut driver, "in", "c", 0, 20_000);
    assert_eq!(read(&mut driver, "out"), ["a=1"]);
    assert_eq!(driver.counters().dropped_for(Dropped::Late), 0);
}

#[test]
fn the_time_of_the_payload_orders_the_inputs() {
    for has_source_option in [false, true] {
        let plan = plan(|t| {
            let events = t.stream(numbers("events")).filter(|_, at| *at > 0);
            let events = events.with_timestamp(|_, at| *at);
            let rows = match has_source_option {
                true => t.table(
                    "rows",
                    Source::new(numbers("rows")).with_timestamp(|_, at| *at),
                ),
                false => t
                    .stream(numbers("rows"))
                    .with_timestamp(|_, at| *at)
                    .to_table("rows", Utf8, Long),
            };
            events
                .join("joined", &rows, |_, row| row)
                .to(numbers("out"));
        });
        // The value of a record is its offset.
        let (mut task, state) = (start(&plan), MemoryState::default());
        task.push(0, record("events", 20, "a", -1));
        task.push(1, record("rows", 10, "a", 900));
        task.push(1, record("rows", 30, "a", 901));
        task.set_absent(0);
        assert_eq!(task.step(&state, NOW, 9, None), Ok(3));
        let outputs: Vec<_> = task
            .outputs()
            .map(|it| (it.record.value.unwrap()[7], it.record.timestamp.unwrap().0))
            .collect();
        assert_eq!(
            (outputs, task.stream_time()),
            (vec![(10, 20)], Some(TimestampMs(30)))
        );
    }
}

#[test]
fn a_source_with_other_readers_keeps_its_timestamps() {
    let plan = plan(|t| {
        let input = t.stream(numbers("in"));
        input.with_timestamp(|_, at| *at).to(numbers("changed"));
        input.to(numbers("kept"));
    });
    let mut driver = TestDriver::new(&plan);
    send(&mut driver, "in", "a", 5, 70);
    let times = ["changed", "kept"].map(|topic| driver.records(topic)[0].timestamp.unwrap().0);
    assert_eq!(times, [5, 70]);
}

#[test]
fn lost_and_wrong_times_follow_from_the_stores() {
    let plan = timed(false);
    let records = |times: &[i64]| {
        times
            .iter()
            .map(|time| record("in", *time, "a", *time))
            .collect::<Vec<_>>()
    };
    let run = |task: &mut Task, state: &MemoryState, times: &[i64]| {
        records(times).into_iter().for_each(|it| task.push(0, it));
        work(task, state)
    };
    for has_wrong_clock in [false, true] {
        let (mut task, mut state) = (start(&plan), MemoryState::default());
        run(&mut task, &state, &[100, 130]);
        if has_wrong_clock {
            run(&mut task, &state, &[9_000_000]);
        }
        let mut commit = task.take_commit(&state).unwrap();
        state.apply(commit.changes);
        if !has_wrong_clock {
            commit.offsets[0].metadata.clear();
        }
        let options = TaskOptions {
            future_max: Some(SECOND),
            ..TaskOptions::default()
        };
        let mut task = Task::new(&plan, task.id(), &options, &commit.offsets, NOW).unwrap();
        assert_eq!(task.had_wrong_time(), has_wrong_clock);
        task.set_up(&Setup::default(), &state).unwrap();
        assert_eq!(run(&mut task, &state, &[130]), [""; 0]);
        assert_eq!(task.take_counters().dropped_for(Dropped::Late), 0);
        let closed = run(&mut task, &state, &[200]);
        assert_eq!(
            closed
                .iter()
                .filter(|it| it.starts_with("tumbling"))
                .count(),
            1,
            "{closed:?}"
        );
        run(&mut task, &state, &[101]);
        assert_eq!(task.take_counters().dropped_for(Dropped::Late), 3);
    }
}
