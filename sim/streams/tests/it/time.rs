//! Time behind a repartition, after a wrong clock, and after a tool has set the offsets.

use std::collections::BTreeMap;

use client::{CommittedOffset, ProducerRecord, TimestampMs, TopicPartition};
use env::{Clock, Env};
use ottla_streams_sim::{Deployment, Rig, check, find};
use topology::{
    Dropped, Json, Long, MINUTE, Plan, SECOND, Stream, Tumbling, TypedTopic, Utf8, Windowed,
};

use crate::instance::{Instance, client, plan, results, story};

pub fn write(finals: &Stream<Windowed<String>, i64>) {
    finals
        .map(|it, count| (it.key, count))
        .to(TypedTopic::new("out", Utf8, Long));
}

/// Counts the words of each second, behind a repartition.
pub fn regrouped() -> Plan {
    plan(|_, words| {
        let words =
            words
                .filter(|_, word| word != "ignored")
                .group_by("words", Utf8, Utf8, |_, word| word.clone());
        write(
            &words
                .window(Tumbling::of(SECOND))
                .count("counts")
                .on_close(),
        );
    })
}

pub fn by_key() -> Plan {
    plan(|_, words| {
        write(
            &words
                .group_by_key("words", Utf8, Utf8)
                .window(Tumbling::of(SECOND))
                .count("counts")
                .on_close(),
        )
    })
}

pub fn at(word: &str, partition: i32, time: i64) -> ProducerRecord {
    ProducerRecord {
        timestamp: Some(TimestampMs(time)),
        ..ProducerRecord::new("in", word.to_owned())
            .key(word.to_owned())
            .partition(partition)
    }
}

pub fn produce(w: &mut Rig, records: impl IntoIterator<Item = ProducerRecord>) {
    let records = Vec::from_iter(records);
    w.run(|env| async move {
        client(&env)
            .producer()
            .unwrap()
            .send_all(records)
            .await
            .unwrap()
    });
}

pub fn late(instance: &Instance) -> u64 {
    instance
        .handle
        .metrics()
        .counters
        .dropped_for(Dropped::Late)
}

/// The first partition has a twentieth of the records, so its task is far ahead.
pub fn backlog() -> impl Iterator<Item = ProducerRecord> {
    (0..=2_000).map(|number| at("x", i32::from(number % 20 != 0), number * 10))
}

#[test]
fn a_backlog_is_counted_whole_and_a_late_record_is_still_late() {
    story(|w| {
        produce(w, backlog());
        let instance = Instance::start_with(w, "a", regrouped(), |it| it.buffer_bytes(16 << 10));
        assert_eq!((results(w, "x"), late(&instance)), (vec![100; 20], 0));
        produce(w, [at("x", 0, 5)]);
        w.run_for(SECOND);
        assert_eq!(late(&instance), 1);
    });
}

#[test]
fn with_javas_time_a_backlog_is_late() {
    story(|w| {
        produce(w, backlog());
        let instance = Instance::start_with(w, "a", regrouped(), |it| {
            it.buffer_bytes(16 << 10).time_as_in_java()
        });
        assert!(late(&instance) > 1_000);
    });
}

/// Each record takes 20 ms.
fn with_slow_calls(w: &mut Rig) -> Plan {
    let clock = w.run(|env| async move { env.clock().clone() });
    plan(|_, words| {
        let called = words.map_async(1, move |word: String| {
            let clock = clock.clone();
            async move {
                clock.sleep_until(clock.mono().after_ms(20)).await;
                Ok::<_, String>(word)
            }
        });
        let words = called.group_by("words", Utf8, Utf8, |_, word| word.clone());
        write(
            &words
                .window(Tumbling::of(SECOND))
                .count("counts")
                .on_close(),
        );
    })
}

#[test]
fn windows_close_while_a_backlog_is_processed() {
    story(|w| {
        produce(
            w,
            (0..=600).map(|number| at("x", i32::from(number % 20 != 0), number * 100)),
        );
        let plan = with_slow_calls(w);
        let instance = Instance::start(w, "a", plan);
        let closed = results(w, "x").len();
        assert!((5..40).contains(&closed), "{closed}");
        w.run_for(30 * SECOND);
        assert_eq!((results(w, "x"), late(&instance)), (vec![10; 60], 0));
    });
}

#[test]
fn a_busy_task_that_sends_nothing_does_not_stop_time() {
    story(|w| {
        let _instance = Instance::start(w, "a", regrouped());
        w.run(|env| async move {
            let (producer, clock) = (client(&env).producer().unwrap(), env.clock().clone());
            env::Spawner::spawn(env.spawner(), "noise", async move {
                loop {
                    drop(producer.send(at("ignored", 1, 0)).await.unwrap());
                    clock.sleep_until(clock.mono().after_ms(10)).await;
                }
            });
        });
        w.run_for(SECOND);
        produce(w, [at("x", 0, 0), at("x", 0, 1_000)]);
        w.run_for(2 * SECOND);
        assert_eq!(results(w, "x"), [1]);
    });
}

#[test]
fn windows_that_are_held_open_survive_a_restore() {
    story(|w| {
        let producer =
            w.run(|env| async move { client(&env).transactional_producer("open").await.unwrap() });
        let first = Instance::start(w, "a", regrouped());
        // An open transaction keeps the second task from its input.
        let _open = w.run(|_| async move {
            let mut producer = producer;
            let transaction = producer.begin().await.unwrap();
            transaction.send_all(vec![at("x", 1, 0)]).await.unwrap();
            transaction.flush().await;
            std::mem::forget(transaction);
            producer
        });
        w.produce_all(
            [at("x", 1, 1)]
                .into_iter()
                .chain((0..=40).map(|number| at("x", 0, number * 500))),
        );
        w.run_for(SECOND);
        assert!(first.handle.metrics().time_held > SECOND && results(w, "x").is_empty());
        first.stop(w);
        let second = Instance::start_with(w, "b", regrouped(), |it| it.buffer_bytes(1024));
        w.run_for(90 * SECOND);
        assert_eq!(
            (results(w, "x"), late(&second)),
            ([vec![3], vec![2; 19]].concat(), 0)
        );
    });
}

#[test]
fn a_long_wait_is_trouble() {
    story(|w| {
        let instance = Instance::start(w, "a", regrouped());
        let _open = w.run(|env| async move {
            let mut producer = client(&env).transactional_producer("open").await.unwrap();
            let transaction = producer.begin().await.unwrap();
            transaction.send_all(vec![at("x", 1, 0)]).await.unwrap();
            transaction.flush().await;
            std::mem::forget(transaction);
            producer
        });
        produce(w, [at("x", 0, 5_000)]);
        w.run_for(15 * SECOND);
        instance.assert_trouble("for the task that reads in");
    });
}

#[test]
fn a_timestamp_from_the_far_future_closes_no_window() {
    story(|w| {
        let now = w.run(|env| async move { env.clock().wall().0 }) / 1_000 * 1_000;
        produce(
            w,
            [now, now + 3_000_000, now + 1, now + 1_000].map(|time| at("x", 0, time)),
        );
        Instance::start(w, "a", regrouped()).assert_failed("ahead of the clock");
        assert_eq!(results(w, "x"), [0; 0]);
        let second = Instance::start_with(w, "a", regrouped(), |it| it.dead_letters("dead"));
        assert_eq!(
            (results(w, "x"), late(&second), w.read_all("dead").len()),
            (vec![2], 0, 1)
        );
    });
}

#[test]
fn a_producer_that_is_behind_the_others_loses_no_record() {
    story(|w| {
        let plan = plan(|_, words| {
            let windows = words
                .group_by_key("words", Utf8, Utf8)
                .window(Tumbling::of(SECOND));
            let all = windows
                .count("counts")
                .on_close()
                .group_by("all", Utf8, Long, |_, _| "all".to_owned());
            all.reduce("sums", |sum, it| sum + it)
                .to(TypedTopic::new("out", Utf8, Long));
        });
        let instance = Instance::start(w, "a", plan);
        for time in (0..20).map(|it| it * 500) {
            produce(w, [at("x", 0, time + 60_000), at("y", 1, time)]);
            w.run_for(SECOND / 2);
        }
        w.run_for(5 * SECOND);
        assert_eq!((results(w, "all").last(), late(&instance)), (Some(&38), 0));
    });
}

#[test]
fn future_max_repairs_the_time_after_a_wrong_clock() {
    story(|w| {
        let now = w.run(|env| async move { env.clock().wall().0 }) / 1_000 * 1_000;
        produce(
            w,
            [now - 1_000, now, now + 3_000_000, now + 1].map(|time| at("x", 0, time)),
        );
        let first = Instance::start_with(w, "a", by_key(), |it| it.future_max(60 * MINUTE));
        assert_eq!((results(w, "x"), late(&first)), (vec![1, 1], 1));
        first.stop(w);
        produce(w, [at("x", 0, now + 2)]);
        // The second repair must not repeat the first, and a restore must keep the open window.
        for name in ["a", "a", "b"] {
            Instance::start_with(w, name, by_key(), |it| {
                it.future_max(MINUTE).buffer_bytes(1024)
            })
            .stop(w);
        }
        produce(w, [at("x", 0, now + 3), at("x", 0, now + 1_000)]);
        let last = Instance::start_with(w, "b", by_key(), |it| it.future_max(MINUTE));
        assert_eq!((results(w, "x"), late(&last)), (vec![1, 1, 3], 0));
    });
}

#[test]
fn closed_windows_stay_closed_after_a_tool_has_skipped_a_record() {
    story(|w| {
        produce(w, (0..=5).map(|second| at("x", 0, second * 1_000)));
        Instance::start(w, "a", by_key()).stop(w);
        produce(w, [5_001, 5_002, 6_000].map(|time| at("x", 0, time)));
        w.run(|env| async move {
            let offset = |partition, offset| {
                (
                    TopicPartition::new("in", partition),
                    CommittedOffset::new(client::Offset(offset), None),
                )
            };
            let offsets = BTreeMap::from([offset(0, 7), offset(1, 0)]);
            let results = client(&env)
                .admin()
                .alter_group_offsets(&"app".into(), &offsets)
                .await;
            assert!(results.unwrap().values().all(Result::is_ok));
        });
        let _second = Instance::start(w, "b", by_key());
        assert_eq!(results(w, "x"), [1, 1, 1, 1, 1, 2]);
    });
}

#[test]
fn the_crash_test_fails_if_crashes_make_records_late() {
    let run = |w: &mut Rig, has_javas_time: bool| {
        let deployment = Deployment::of(&regrouped());
        let app = deployment
            .configure(move |it| {
                if has_javas_time {
                    it.time_as_in_java()
                } else {
                    it
                }
            })
            .start(w);
        w.run_for(3 * SECOND);
        app.crash_in_commits(3);
        w.produce_all((0..=40).map(|number| at("x", number as i32 % 2, number * 250)));
        app.heal_and_verify(w);
        assert_eq!(results(w, "x"), [4; 10]);
    };
    let found = find(0..40, |w| run(w, true)).unwrap();
    assert!(found.words.contains("late only because"), "{}", found.words);
    check(0..2, |w| run(w, false));
}

/// The test of a store whose entries expire, under all faults.
fn expiring_store() -> impl Fn(&mut Rig) {
    let plan = plan(|t, words| {
        let seen = t.expiring_store("seen", Utf8, Utf8, SECOND);
        let alarms = words
            .select_key(|_, it| it.clone())
            .with_formats(Utf8, Utf8);
        let first = alarms.process("first", &[&seen.clone()], move |cx, key, alarm| {
            if cx.get(&seen, &key)?.is_none() {
                cx.put(&seen, &key, &alarm)?;
                cx.forward(key, alarm)?;
            }
            Ok(())
        });
        first.to(TypedTopic::new("out", Utf8, Utf8));
    });
    move |w: &mut Rig| {
        let app = Deployment::of(&plan).start(w);
        app.all_faults(w);
        // Each alarm comes from both partitions in turn, every 2.1 seconds.
        w.produce_all((0..70).map(|it| at(&(it % 7).to_string(), it as i32 % 2, it * 300)));
        app.heal_and_verify(w);
        assert_eq!(w.read_all("out").len(), 70);
    }
}

#[test]
fn lag_hides_no_records_from_a_store() {
    check([0], expiring_store());
}

#[cfg(planted)]
#[test]
fn the_crash_test_finds_a_planted_bug_that_hides_them() {
    let found = switches::with("streams-records-run-ahead", || find(0..5, expiring_store()));
    let words = found.unwrap().words;
    assert!(words.contains("ST9: "), "{words}");
}

#[test]
#[allow(clippy::disallowed_types, reason = "it is the mistake under test")]
fn a_failure_without_faults_names_its_usual_causes() {
    use std::collections::HashMap;

    let format = Json::<HashMap<String, i64>>::default;
    let plan = plan(|_, words| {
        let add = |_: &String, word, mut all: HashMap<String, i64>| {
            all.insert(word, 1);
            all
        };
        let all =
            words
                .group_by_key("words", Utf8, Utf8)
                .aggregate("all", format(), HashMap::new, add);
        all.to(TypedTopic::new("out", Utf8, format()));
    });
    let found = find([0], |w| {
        let app = Deployment::of(&plan).start(w);
        w.produce_all((0..20).map(|number| ProducerRecord::new("in", number.to_string()).key("k")));
        app.heal_and_verify(w);
    });
    let words = found.unwrap().words;
    assert!(
        words.contains("not deterministic") && words.contains("`HashMap`"),
        "{words}"
    );
}
