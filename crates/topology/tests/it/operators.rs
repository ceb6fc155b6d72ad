//! Partitioners, scans, caches, expiring stores and settings. Java's driver cannot show these.

use std::sync::atomic::{AtomicUsize, Ordering};

use client::Bytes;
use ottla_topology::runtime::MemoryState;
use ottla_topology::{
    Json, Long, MILLISECOND, Partitioner, Serde, Sink, Source, TaskOptions, TestDriver, Topology,
    Utf8, Windowed,
};

use crate::tasks::{NOW, record, start};
use crate::{numbers, plan, read, send};

/// kcat has written these keys to seven partitions, with `consistent_random` and `fnv1a_random`.
#[test]
fn partitioners_equal_those_of_librdkafka() {
    let keys = ["a", "ada", "order-17", "kafka", "xyz", "12345678"];
    let partitions = |it: Partitioner| keys.map(|key| it.partition(key.as_bytes(), 7));
    assert_eq!(partitions(Partitioner::Crc32), [4, 1, 0, 6, 1, 4]);
    assert_eq!(partitions(Partitioner::Fnv1a), [6, 3, 6, 4, 0, 3]);
}

#[test]
fn repartitions_and_queries_follow_the_partitioner_of_a_joined_source() {
    let mut store = None;
    let plan = plan(|t| {
        let rows = t.table(
            "rows",
            Source::new(numbers("rows")).partitioner(Partitioner::Crc32),
        );
        let events = t
            .stream(numbers("events"))
            .select_key(|_, id| id.to_string());
        (events.join("joined", &rows, |_, row| row))
            .to(Sink::new(numbers("out")).partitioner(Partitioner::Fnv1a));
        let references = t.table("references", numbers("references"));
        (references.join_foreign("foreign", &rows, i64::to_string, Long, |_, row| *row))
            .to(numbers("referred"));
        store = rows.store();
    });
    let mut driver = TestDriver::with(&plan, 4, TaskOptions::default());
    for id in 0..40 {
        send(&mut driver, "rows", &id.to_string(), id, 0);
        send(&mut driver, "events", "any", id, 0);
        send(&mut driver, "references", &format!("r{id}"), id, 0);
        assert_eq!(
            driver.get(store.as_ref().unwrap(), &id.to_string()),
            Ok(Some(id))
        );
        assert_eq!(
            store.as_ref().unwrap().partition_of(&id.to_string(), 4),
            Ok(Partitioner::Crc32.partition(id.to_string().as_bytes(), 4))
        );
    }
    for (topic, partitioner) in [
        ("rows", Partitioner::Crc32),
        ("out", Partitioner::Fnv1a),
        ("referred", Partitioner::Murmur2),
    ] {
        let records = driver.records(topic);
        assert_eq!(records.len(), 40, "{topic}");
        assert!(
            records
                .iter()
                .all(|it| it.partition == Some(partitioner.partition(it.key.as_ref().unwrap(), 4))),
            "{topic}"
        );
    }
}

#[test]
fn settings_that_cannot_apply_are_refused() {
    let error = |add: fn(&Topology)| {
        let t = Topology::new("app");
        t.table("rows", numbers("rows"))
            .to_stream()
            .repartition("wide", Utf8, Long)
            .to(numbers("out"));
        add(&t);
        t.build().unwrap_err().why
    };
    assert!(error(|t| t.partitions("rows", 3)).contains("no repartition has this name"));
    assert!(error(|t| t.partitions("wide", 0)).contains("at least one partition"));
    assert!(
        error(|t| t.changelog_settings("wide", [("a", "b")])).contains("no store with a changelog")
    );
    assert!(
        error(|t| t.changelog_settings("rows", [("message.timestamp.type", "LogAppendTime")]))
            .contains("must be CreateTime")
    );
    let joined = error(|t| {
        let other = t.table(
            "other",
            Source::new(numbers("other")).partitioner(Partitioner::Crc32),
        );
        t.stream(numbers("in"))
            .join("joined", &other, |_, row| row)
            .to(numbers("out"));
    });
    assert!(
        joined.contains("are joined, but have the partitioners"),
        "{joined}"
    );
}

static READS: AtomicUsize = AtomicUsize::new(0);

struct Counted;

impl Serde for Counted {
    type Item = ();
    type Error = String;

    fn serialize(&self, (): &()) -> Result<Bytes, String> {
        Ok(Bytes::new())
    }

    fn deserialize(&self, _: &Bytes) -> Result<(), String> {
        READS.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

#[test]
fn a_scan_converts_only_what_it_returns() {
    let plan = plan(|t| {
        let seen = t.store("seen", Long, Counted);
        let sums =
            t.stream(numbers("in"))
                .process("sum", &[&seen.clone()], move |cx, key, count| {
                    (0..1_000).try_for_each(|id| cx.put(&seen, &id, &()))?;
                    let ids = cx
                        .scan(&seen, 1..)?
                        .take(count as usize)
                        .map(|entry| entry.map(|(id, ())| id));
                    let sum = ids.sum::<Result<i64, _>>()?;
                    cx.forward(key, sum)
                });
        sums.to(numbers("out"));
    });
    let mut driver = TestDriver::new(&plan);
    send(&mut driver, "in", "a", 3, 0);
    assert_eq!(READS.load(Ordering::Relaxed), 3);
    send(&mut driver, "in", "a", 5_000, 0);
    assert_eq!(read(&mut driver, "out"), ["a=6", "a=499500"]);
}

#[test]
fn a_cache_passes_on_the_last_value_with_the_first_old_one() {
    let plan = plan(|t| {
        let rows = t.table("rows", numbers("in")).cached();
        let _groups = rows.group_by("parity", Long, Long, |_, value| (value % 2, *value));
        rows.to(numbers("out"));
    });
    let (mut task, mut state) = (start(&plan), MemoryState::default());
    let mut commit = |records: &[(&str, i64)]| {
        records
            .iter()
            .for_each(|(key, value)| task.push(0, record("in", *value, key, 0)));
        task.step(&state, NOW, 9, None).unwrap();
        task.flush_caches(&state).unwrap();
        state.apply(task.take_commit(&state).unwrap().changes);
        task.outputs()
            .map(|it| it.record.value.unwrap()[7])
            .collect::<Vec<_>>()
    };
    assert_eq!(commit(&[("a", 1), ("b", 2), ("a", 3)]), [2, 2, 3, 3]);
    // The group of 3 loses the row, and that of 6 gets it.
    assert_eq!(commit(&[("a", 4), ("a", 6)]), [3, 6, 6]);
}

#[test]
fn a_suppressed_table_regroups_and_joins_with_what_it_has_passed_on() {
    let plan = plan(|t| {
        let calm = t
            .table("rows", numbers("in"))
            .suppress("calm", 10 * MILLISECOND);
        let all = calm.group_by("all", Utf8, Long, |_, value| ("sum".to_owned(), *value));
        all.reduce("sums", |sum, it| sum + it, |sum, it| sum - it)
            .to(numbers("sums"));
        t.stream(numbers("asks"))
            .join("ask", &calm, |_, row| row)
            .to(numbers("answers"));
    });
    let mut driver = TestDriver::new(&plan);
    for (value, time) in [(1, 0), (2, 10), (5, 20), (7, 21), (9, 30)] {
        send(&mut driver, "in", "a", value, time);
        send(&mut driver, "asks", "a", 0, time);
        driver.restart().unwrap();
    }
    assert_eq!(read(&mut driver, "sums"), ["sum=2", "sum=9"]);
    assert_eq!(read(&mut driver, "answers"), ["a=2", "a=2", "a=2", "a=9"]);
}

#[test]
fn entries_expire_after_their_newest_write() {
    let mut handle = None;
    let plan = plan(|t| {
        let seen = t.expiring_store("seen", Utf8, Long, 10 * MILLISECOND);
        handle = Some(seen.clone());
        let input = t.stream(numbers("in")).drop_null_keys();
        let sizes = input.process("keep", &[&seen.clone()], move |cx, key, count| {
            (0..count).try_for_each(|number| cx.put(&seen, &format!("{key}{number}"), &0))?;
            let size = cx.range(&seen, ..)?.len() as i64;
            cx.forward(key, size)
        });
        sizes.to(numbers("out"));
    });
    let mut driver = TestDriver::new(&plan);
    for (key, count, time) in [
        ("a", 1_500, 0),
        ("a", 1, 5),
        ("a", 1, 2),
        ("b", 0, 9),
        ("b", 0, 10),
        ("b", 0, 14),
        ("b", 0, 15),
    ] {
        send(&mut driver, "in", key, count, time);
        driver.restart().unwrap();
    }
    assert_eq!(
        read(&mut driver, "out")[3..],
        ["b=1500", "b=1", "b=1", "b=0"]
    );
    for key in ["a0", "a999"] {
        assert_eq!(
            driver.get(handle.as_ref().unwrap(), &key.to_owned()),
            Ok(None)
        );
    }
}

#[test]
fn a_windowed_key_can_be_json() {
    let (format, window) = (
        Json::<Windowed<u8>>::default(),
        Windowed {
            key: 1,
            start: 2,
            end: 3,
        },
    );
    let bytes = format.serialize(&window).unwrap();
    assert_eq!(bytes, r#"{"key":1,"start":2,"end":3}"#);
    assert_eq!(format.deserialize(&bytes).unwrap(), window);
}
