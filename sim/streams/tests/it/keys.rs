//! Keys of other partitioners, and the options of sources and internal topics.

use std::collections::BTreeSet;

use client::ProducerRecord;
use client::admin::NewTopic;
use ottla_streams_sim::Rig;
use topology::{Long, Partitioner, Plan, SECOND, Source, Topology, TypedTopic, Utf8};

use crate::instance::{Instance, client, count, counts, plan, results, send, setting, story};

fn counting(source: fn(Source<Utf8, Utf8>) -> Source<Utf8, Utf8>) -> Plan {
    let t = Topology::new("app");
    count(
        &t,
        &t.stream(source(Source::new(TypedTopic::new("in", Utf8, Utf8)))),
    );
    t.build().unwrap()
}

#[test]
fn keys_of_another_partitioner_are_found_and_reported() {
    story(|w| {
        let keys = || (0..20).map(|number| number.to_string());
        let partition = |key: &str| Partitioner::Crc32.partition(key.as_bytes(), 2);
        let misplaced = keys()
            .filter(|key| partition(key) != Partitioner::Murmur2.partition(key.as_bytes(), 2));
        let misplaced = Some(misplaced.count() as u64);
        for (total, plan, misplaced) in [
            (1, plan(count), misplaced),
            (2, counting(|it| it.partitioner(Partitioner::Crc32)), None),
        ] {
            w.produce_all(keys().map(|key| {
                ProducerRecord::new("in", "")
                    .partition(partition(&key))
                    .key(key)
            }));
            let instance = Instance::start(w, "a", plan);
            for key in keys() {
                assert_eq!(instance.handle.get(&counts(), &key).unwrap(), Some(total));
                assert_eq!(
                    instance.handle.owner_of(&counts(), &key).unwrap().partition,
                    partition(&key)
                );
            }
            let mut visited = 0;
            let visit = |_, _| {
                visited += 1;
                visited < 15
            };
            instance.handle.scan(&counts(), .., visit).unwrap();
            assert_eq!(
                (
                    visited,
                    instance.handle.metrics().misplaced.get("in").copied()
                ),
                (15, misplaced)
            );
            instance.stop(w);
        }
    });
}

/// Returns the instance that joins 20 keys with their rows. The topology declares no partitioner.
fn join_of(w: &mut Rig, of_rows: Partitioner, of_stream: Partitioner) -> Instance {
    w.run(|env| async move {
        let topics = [NewTopic::new("rows").partitions(2)];
        client(&env)
            .admin()
            .create_topics(&topics, false)
            .await
            .unwrap()
    });
    for (topic, partitioner) in [("rows", of_rows), ("in", of_stream)] {
        w.produce_all((0..20).map(|it| it.to_string()).map(|key| {
            let partition = partitioner.partition(key.as_bytes(), 2);
            ProducerRecord::new(topic, "").partition(partition).key(key)
        }));
    }
    let plan = plan(|t, words| {
        let rows = t.table("rows", TypedTopic::new("rows", Utf8, Utf8));
        (words.left_join("joined", &rows, |_, row| i64::from(row.is_some())))
            .to(TypedTopic::new("out", Utf8, Long));
    });
    Instance::start_with(w, "a", plan, |it| it.dead_letters("out"))
}

#[test]
fn a_join_stops_at_keys_of_another_partitioner() {
    story(|w| {
        join_of(w, Partitioner::Crc32, Partitioner::Murmur2).assert_failed("`Partitioner::Crc32`");
    });
}

#[test]
fn a_join_accepts_another_partitioner_that_all_its_inputs_have() {
    story(|w| {
        join_of(w, Partitioner::Crc32, Partitioner::Crc32).stop(w);
        let joined = w.read_all("out").into_iter().map(|it| it.value.unwrap()[7]);
        assert_eq!(Vec::from_iter(joined), [1; 20]);
    });
}

#[test]
fn an_aggregate_stops_at_keys_that_no_partitioner_explains() {
    story(|w| {
        // The topic had one partition when they were written.
        w.produce_all((0..60).map(|it| {
            ProducerRecord::new("in", "")
                .key(it.to_string())
                .partition(0)
        }));
        Instance::start(w, "a", plan(count)).assert_failed("call `repartition` on its stream");
        Instance::start(
            w,
            "a",
            plan(|t, words| count(t, &words.assume_partitioned())),
        )
        .stop(w);
        assert_eq!(w.read_all("out").len(), 60);
    });
}

#[test]
fn only_the_first_run_starts_at_the_end() {
    story(|w| {
        send(w, &["x", "x"]);
        Instance::start(w, "a", counting(Source::start_at_end)).stop(w);
        // The two words are in different partitions, and one of them was empty.
        send(w, &["x", "d"]);
        let _second = Instance::start(w, "b", counting(Source::start_at_end));
        assert_eq!((results(w, "x"), results(w, "d")), (vec![1], vec![1]));
        assert_eq!(
            BTreeSet::from_iter(w.read_all("in").iter().map(|it| it.at.partition)).len(),
            2
        );
    });
}

#[test]
fn a_partition_that_is_added_later_starts_at_its_start() {
    fn ones() -> Plan {
        let t = Topology::new("app");
        let words = t.stream(Source::new(TypedTopic::new("in", Utf8, Utf8)).start_at_end());
        words
            .map_values(|_| 1)
            .to(TypedTopic::new("out", Utf8, Long));
        t.build().unwrap()
    }
    story(|w| {
        let into = |partition, word: &'static str| {
            ProducerRecord::new("in", "").partition(partition).key(word)
        };
        w.produce_all([into(0, "old"), into(1, "old")]);
        for (added, word) in [(2, "x"), (3, "y")] {
            Instance::start(w, "a", ones()).stop(w);
            w.run(move |env| async move {
                let mut admin = client(&env).admin();
                (admin
                    .create_partitions(&"in".into(), added + 1, &[], false)
                    .await)
                    .unwrap();
            });
            w.produce_all([into(added, word)]);
        }
        let _last = Instance::start(w, "a", ones());
        assert_eq!(
            ["old", "x", "y"].map(|it| results(w, it)),
            [vec![], vec![1], vec![1]]
        );
    });
}

#[test]
fn internal_topics_get_the_chosen_partitions_and_settings() {
    story(|w| {
        let with = |partitions, segment_ms: &'static str| {
            plan(|t, words| {
                count(t, &words.repartition("wide", Utf8, Utf8));
                t.partitions("wide", partitions);
                t.changelog_settings("counts", [("segment.ms", segment_ms)]);
            })
        };
        let invalid = Instance::start(w, "a", with(5, "soon"));
        invalid.assert_trouble("segment.ms");
        invalid.stop(w);
        for value in ["600000", "700000"] {
            let instance = Instance::start(w, "a", with(5, value));
            w.run_for(10 * SECOND);
            send(w, &["x"]);
            assert_eq!(
                (
                    instance.handle.metrics().running_tasks,
                    setting(w, "app-counts-changelog", "segment.ms")
                ),
                (2 + 5, value.to_owned())
            );
            instance.stop(w);
        }
        assert_eq!(results(w, "x"), [1, 2]);
        Instance::start(w, "a", with(6, "700000")).assert_trouble("Reset the application");
    });
}
