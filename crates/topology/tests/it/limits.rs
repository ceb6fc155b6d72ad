//! Results that a topic would refuse, and operators that panic.

use std::sync::Arc;

use client::{Bytes, ProducerRecord};
use ottla_topology::runtime::{FixedTopics, MemoryState, Setup, Task, TaskId, TopicFacts};
use ottla_topology::{
    Every, Long, MILLISECOND, Partitioner, Plan, SECOND, Sink, Sliding, TaskOptions, TestDriver,
    Tumbling, TypedTopic, Utf8, Within,
};

use crate::tasks::{NOW, record};
use crate::{header, numbers, plan, read, send, with_dead_letters};

/// Runs one record through topics that take 1,000 bytes and a second of the future, and are compacted.
fn letters(plan: &Plan, value_bytes: usize) -> Vec<ProducerRecord> {
    let mut others = TopicFacts::unlimited(2);
    (
        others.record_bytes_max,
        others.after_ms_max,
        others.needs_key,
    ) = (1_000, 1_000, true);
    let (mut setup, state) = (Setup::default(), MemoryState::default());
    setup.topics = Some(Arc::new(FixedTopics {
        named: [].into(),
        others,
    }));
    let options = TaskOptions {
        dead_letters: Some("dead".into()),
        ..TaskOptions::default()
    };
    let mut task = Task::new(
        plan,
        TaskId {
            subtopology: 0,
            partition: 0,
        },
        &options,
        &[],
        NOW,
    )
    .unwrap();
    task.set_up(&setup, &state).unwrap();
    let mut input = record("in", 7, "a", 0);
    input.value = Some(Bytes::from("x".repeat(value_bytes)));
    task.push(0, input);
    assert_eq!(task.step(&state, NOW, 1, None), Ok(1));
    assert_eq!(task.take_commit(&state).unwrap().changelog, []);
    task.outputs().map(|it| it.record).collect()
}

#[test]
fn a_result_that_its_topic_refuses_makes_a_dead_letter() {
    let text = |name: &str| TypedTopic::new(name, Utf8, Utf8);
    let wild = Partitioner::custom(|_, partitions| partitions);
    for (case, words) in [
        "bytes for topic out is too large",
        "bytes for topic app-rows-changelog is too large",
        "message.timestamp.after.max.ms of topic out",
        "message.timestamp.after.max.ms of topic app-rows-changelog",
        "the compacted topic out has no key",
        "has chosen partition 2",
        "`a b` cannot be the name",
        "bytes for topic routed is too large",
    ]
    .into_iter()
    .enumerate()
    {
        let plan = plan(|t| {
            let input = t.stream(text("in"));
            let large = || input.map_values(|it| it.repeat(1_000));
            match case {
                0 => large().to(text("out")),
                1 => drop(large().to_table("rows", Utf8, Utf8)),
                2 => input.with_timestamp(|_, _| 1_001).to(text("out")),
                3 => drop(
                    input
                        .with_timestamp(|_, _| i64::MAX)
                        .to_table("rows", Utf8, Utf8),
                ),
                4 => input.select_key(|_, _| None::<String>).to(text("out")),
                5 => input.to(Sink::new(text("out")).partitioner(wild.clone())),
                6 => input.to_each(text("route"), |_, _| "a b"),
                _ => large().to_each(text("route"), |_, _| "routed"),
            }
        });
        let [letter] = &letters(&plan, 1)[..] else {
            panic!("case {case} has another number of outputs");
        };
        assert!(
            header(letter, "__streams.errors.message").contains(words),
            "{letter:?}"
        );
        assert_eq!(
            (&*letter.topic, header(letter, "__streams.errors.offset")),
            ("dead", "7".to_owned())
        );
    }
}

#[test]
fn a_time_that_the_changelogs_refuse_does_not_reach_a_punctuator() {
    let plan = plan(|t| {
        let ticks = t.store("ticks", Long, Long);
        let input = t
            .stream(TypedTopic::new("in", Utf8, Utf8))
            .with_timestamp(|_, _| 5_000);
        let silent = input.process("tick", &[&ticks], |_, _, _| Ok(()));
        let ticking = silent.punctuate(Every::stream_time(SECOND), move |cx, time| {
            cx.put(&ticks, &0, &time)?;
            cx.forward(String::new(), time)
        });
        ticking.to(numbers("out"));
    });
    assert_eq!(letters(&plan, 1), []);
}

#[test]
fn a_dead_letter_that_is_too_large_leaves_out_its_value() {
    let plan = plan(|t| t.stream(numbers("in")).to(numbers("out")));
    let letter = letters(&plan, 890).remove(0);
    assert_eq!(header(&letter, "__streams.errors.omitted"), "value");
    assert_eq!(
        (letter.key.as_deref(), letter.value),
        (Some(&b"a"[..]), None)
    );
    assert!(letters(&plan, 90)[0].value.is_some());
}

#[test]
fn a_panic_makes_a_dead_letter_or_names_its_record() {
    let plan = plan(|t| {
        let input = t.stream(numbers("in"));
        input
            .group_by_key("by-key", Utf8, Long)
            .count("counts")
            .to(numbers("counts"));
        input
            .map_values(|value| 100 / value)
            .map_async(1, |value| async move { Ok::<_, String>(100 / value) })
            .to(numbers("out"));
    });
    let mut driver = with_dead_letters(&plan);
    for value in [0, 101, 5] {
        send(&mut driver, "in", "a", value, 0);
    }
    let letters = driver.records("dead");
    let operators: Vec<_> = letters
        .iter()
        .map(|it| header(it, "__streams.errors.exception"))
        .collect();
    assert_eq!(operators, ["map_values-5", "map_async-6"]);
    assert_eq!(
        header(&letters[0], "__streams.errors.message"),
        "it panicked: attempt to divide by zero"
    );
    assert_eq!(
        (read(&mut driver, "out"), read(&mut driver, "counts").len()),
        (vec!["a=5".to_owned()], 2)
    );

    let strict =
        std::panic::AssertUnwindSafe(|| send(&mut TestDriver::new(&plan), "in", "a", 0, 0));
    let message = std::panic::catch_unwind(strict)
        .unwrap_err()
        .downcast::<String>()
        .unwrap();
    assert!(
        message.contains("on the record at offset 0 of in-0"),
        "{message}"
    );
}

#[test]
fn a_bad_result_that_was_kept_back_takes_no_other_record_with_it() {
    for case in 0..6 {
        let plan = plan(|t| {
            let (input, ten) = (t.stream(numbers("in")), 10 * MILLISECOND);
            let grouped = || input.group_by_key("by-key", Utf8, Long);
            let finals = |windows| {
                grouped()
                    .window(windows)
                    .reduce("last", |_, it| it)
                    .on_close()
                    .map(|it, value| (Some(it.key), value))
            };
            let rows = || input.to_table("rows", Utf8, Long);
            let results = match case {
                0 => finals(Tumbling::of(ten)),
                1 => finals(Sliding::of(ten)),
                2 => input.left_join_stream(
                    "join",
                    &input.filter(|_, _| false),
                    Within::of(ten),
                    (Utf8, Long, Long),
                    |it, _| *it,
                ),
                3 => rows()
                    .suppress("calm", ten)
                    .updates()
                    .select_key(|key, _| Some(key.clone())),
                4 => rows()
                    .cached()
                    .updates()
                    .select_key(|key, _| Some(key.clone())),
                _ => {
                    let silent = input.process("tick", &[], |_, _, _| Ok(()));
                    let both = silent.punctuate(Every::stream_time(SECOND), |cx, _| {
                        cx.forward(Some("bad".to_owned()), 0)?;
                        cx.forward(Some("good".to_owned()), 5)
                    });
                    both.filter(|_, _| true)
                }
            };
            results.map_values(|value| 100 / value).to(numbers("out"));
        });
        let mut driver = with_dead_letters(&plan);
        for (key, value, time) in [("bad", 0, 100), ("good", 5, 100), ("later", 1, 200)] {
            send(&mut driver, "in", key, value, time);
        }
        assert_eq!(read(&mut driver, "out")[0], "good=20", "case {case}");
        assert_eq!(
            (driver.records("dead").len(), driver.counters().dead_letters),
            (1, 1),
            "case {case}"
        );
    }
}
