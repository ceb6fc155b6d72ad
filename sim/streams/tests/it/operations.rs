//! What operators do to an application whose time waits for its tasks, and shapes of topologies in
//! which it could wait for ever.

use client::{Offset, TopicPartition};
use ottla_streams_sim::Rig;
use topology::{Long, SECOND, Session, Tumbling, TypedTopic, Utf8, Within};

use crate::instance::{Instance, client, plan, results, story};
use crate::time::{at, backlog, late, produce, regrouped, write};

fn delete_records(w: &mut Rig, topic: &'static str) {
    w.run(|env| async move {
        let all = [0, 1].map(|index| (TopicPartition::new(topic, index), None::<Offset>));
        assert!(
            client(&env)
                .admin()
                .delete_records(all.into())
                .await
                .values()
                .all(Result::is_ok)
        );
    });
}

#[test]
fn a_partition_that_retention_has_emptied_holds_nothing_back() {
    story(|w| {
        produce(w, [at("x", 1, 0)]);
        delete_records(w, "in");
        produce(w, [at("x", 0, 0), at("x", 0, 1_000)]);
        let _instance = Instance::start(w, "a", regrouped());
        assert_eq!(results(w, "x"), [1]);
    });
}

#[test]
fn a_source_can_grow_if_the_repartition_has_its_own_size() {
    story(|w| {
        let plan = plan(|t, words| {
            t.partitions("words", 3);
            let words = words.group_by("words", Utf8, Utf8, |_, word| word.clone());
            write(
                &words
                    .window(Tumbling::of(SECOND))
                    .count("counts")
                    .on_close(),
            );
        });
        let instance = Instance::start(w, "a", plan);
        produce(w, [at("x", 0, 0)]);
        w.run_for(SECOND);
        w.run(|env| async move {
            client(&env)
                .admin()
                .create_partitions(&"in".into(), 3, &[], false)
                .await
                .unwrap();
        });
        produce(w, [at("x", 2, 1)]);
        produce(w, [at("x", 0, 5_000)]);
        w.run_for(20 * SECOND);
        assert_eq!((results(w, "x"), late(&instance)), (vec![2], 0));
    });
}

#[test]
fn a_task_that_reads_its_own_repartition_does_not_wait_for_itself() {
    story(|w| {
        produce(w, backlog().filter(|it| it.timestamp.unwrap().0 % 100 == 0));
        let plan = plan(|_, words| {
            let (moved, formats) = (words.select_key(|_, word| word.clone()), (Utf8, Utf8, Utf8));
            let alone = moved.left_join_stream(
                "pairs",
                &words.filter(|_, _| false),
                Within::of(SECOND),
                formats,
                |_, _| 1,
            );
            alone.to(TypedTopic::new("out", Utf8, Long));
        });
        let _instance = Instance::start(w, "a", plan);
        assert_eq!(results(w, "x").len(), 190);
    });
}

#[test]
fn final_results_of_a_backlog_are_not_late_for_the_next_windows() {
    story(|w| {
        let word = |number: i64| ["a", "b", "c", "d", "e"][number as usize % 5];
        produce(
            w,
            (0..=1_209).map(|number| at(word(number), i32::from(number % 21 != 0), number * 10)),
        );
        let plan = plan(|_, words| {
            let words = words.group_by("words", Utf8, Utf8, |_, word| word.clone());
            let counts = words
                .window(Tumbling::of(SECOND))
                .count("counts")
                .on_close();
            let all = counts.group_by("all", Utf8, Long, |_, _| "x".to_owned());
            write(
                &all.window(Tumbling::of(SECOND))
                    .reduce("sums", |sum, it| sum + it)
                    .on_close(),
            );
        });
        let instances = ["a", "b"]
            .map(|name| Instance::start_with(w, name, plan.clone(), |it| it.buffer_bytes(4 << 10)));
        assert_eq!(
            (results(w, "x"), instances.each_ref().map(late)),
            (vec![100; 11], [0, 0])
        );
    });
}

#[test]
fn idle_time_closes_sessions_and_ends_suppression_behind_a_repartition() {
    story(|w| {
        let plan = plan(|_, words| {
            let words = words.group_by("words", Utf8, Utf8, |_, word| word.clone());
            write(
                &words
                    .sessions(Session::with_gap(5 * SECOND))
                    .count("visits")
                    .on_close(),
            );
            words
                .count("counts")
                .cached()
                .suppress("calm", 5 * SECOND)
                .to(TypedTopic::new("out", Utf8, Long));
        });
        produce(w, [at("x", 0, 0), at("x", 1, 5_000)]);
        let _instance = Instance::start_with(w, "a", plan, |it| it.close_when_idle(SECOND));
        w.run_for(10 * SECOND);
        assert_eq!(results(w, "x"), [2, 2]);
    });
}
