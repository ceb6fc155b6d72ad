//! A bad record stops its task, or goes to the dead letters and leaves no other trace.

use client::{Offset, ProducerRecord};
use ottla_topology::{
    Dropped, Int, Long, MILLISECOND, MINUTE, Plan, Store, TaskError, TaskOptions, TestDriver,
    Tumbling, TypedTopic, Utf8,
};

use crate::{header, numbers, plan, read, send, with_dead_letters};

/// It writes an output, two stores, a time and a counter, and then refuses negative numbers.
fn picky() -> Plan {
    plan(|t| {
        let input = t.stream(numbers("in"));
        input.to(numbers("echo"));
        let grouped = input.group_by_key("by-key", Utf8, Long);
        grouped.reduce("sums", |a, b| a + b).to(numbers("sums"));
        let windows = grouped
            .window(Tumbling::of(10 * MILLISECOND))
            .count("windows");
        windows
            .on_close()
            .map(|window, count| (window.key, count))
            .to(numbers("closed"));
        input
            .map_values(|_| None::<i64>)
            .drop_null_values()
            .to(numbers("never"));
        input
            .try_map_values(u32::try_from)
            .map_values(i64::from)
            .to(numbers("checked"));
    })
}

#[test]
fn a_bad_record_stops_with_its_place() {
    let mut driver = TestDriver::new(&picky());
    send(&mut driver, "in", "a", 1, 0);
    let error = driver.pipe(ProducerRecord::new("in", "abc")).unwrap_err();
    assert!(matches!(
        error,
        TaskError::Record {
            offset: Offset(1),
            ..
        }
    ));
    assert_eq!(
        error.to_string(),
        "`in` failed on the record at offset 1 of in-0: cannot read the value: it has 3 bytes instead of 8"
    );
}

#[test]
fn a_dead_letter_undoes_all_other_effects() {
    let mut driver = with_dead_letters(&picky());
    send(&mut driver, "in", "a", 1, 0);
    driver.commit().unwrap();
    send(&mut driver, "in", "b", 2, 1);
    for key in ["a", "b", "c"] {
        send(&mut driver, "in", key, -5, 1000);
    }
    assert_eq!(read(&mut driver, "closed"), [""; 0]);
    for (key, time) in [("a", 2), ("b", 3), ("c", 10)] {
        send(&mut driver, "in", key, 10, time);
    }
    assert_eq!(
        read(&mut driver, "echo"),
        ["a=1", "b=2", "a=10", "b=10", "c=10"]
    );
    assert_eq!(
        read(&mut driver, "sums"),
        ["a=1", "b=2", "a=11", "b=12", "c=10"]
    );
    assert_eq!(read(&mut driver, "closed"), ["a=2", "b=2"]);
    let counters = driver.counters();
    assert_eq!((counters.processed, counters.dead_letters), (8, 3));
    assert_eq!(counters.dropped_for(Dropped::NullValue), 5);
    let dead = driver.records("dead").remove(0);
    assert_eq!(dead.key.as_deref().unwrap(), b"a");
    assert_eq!(dead.value.as_deref().unwrap(), (-5_i64).to_be_bytes());
    let facts = ["topic", "partition", "offset", "exception"]
        .map(|name| header(&dead, &format!("__streams.errors.{name}")));
    assert_eq!(facts, ["in", "0", "2", "try_map_values-13"]);
    let cause = u32::try_from(-5_i64).unwrap_err().to_string();
    assert!(header(&dead, "__streams.errors.message").contains(&cause));
}

#[test]
fn a_bad_timestamp_leaves_the_time_alone() {
    let options = TaskOptions {
        dead_letters: Some("dead".into()),
        future_max: Some(MINUTE),
    };
    let mut driver = TestDriver::with(&picky(), 1, options);
    for time in [0, -1, 60_001, 5, 60_000] {
        send(&mut driver, "in", "a", 1, time);
    }
    assert_eq!(read(&mut driver, "closed"), ["a=2"]);
    let why: Vec<_> = driver
        .records("dead")
        .iter()
        .map(|it| header(it, "__streams.errors.message"))
        .collect();
    assert_eq!(
        why,
        [
            "the timestamp -1 is negative",
            "the timestamp 60001 is further ahead of the clock than `future_max` allows"
        ]
    );
}

#[test]
fn nulls_are_counted_where_they_are_dropped() {
    let mut driver = TestDriver::new(&picky());
    driver
        .send(&numbers("in"), None::<String>, 1_i64, 0)
        .unwrap();
    driver
        .send(&numbers("in"), "a".to_owned(), None::<i64>, 0)
        .unwrap();
    let dropped = driver.counters().dropped;
    assert_eq!(dropped[&("by-key".to_owned(), Dropped::NullKey)], 1);
    assert_eq!(dropped[&("in".to_owned(), Dropped::NullValue)], 1);
}

#[test]
fn an_unreadable_store_stops_although_there_are_dead_letters() {
    let mut driver = with_dead_letters(&picky());
    send(&mut driver, "in", "a", 1, 0);
    let narrow = plan(|t| {
        let grouped = t.stream(numbers("in")).group_by_key("by-key", Utf8, Long);
        grouped.aggregate("sums", Int, || 0, |_, _, sum| sum + 1);
    });
    driver.deploy(&narrow).unwrap();
    let error = driver
        .send(&numbers("in"), "a".to_owned(), 1_i64, 0)
        .unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("`sums` failed: cannot read a stored value"),
        "{error}"
    );
}

#[test]
fn a_processor_uses_only_its_own_stores_and_writes_no_global_one() {
    let plan = plan(|t| {
        let global = t.global_table("global", numbers("global")).store();
        let (own, unlisted) = (global.clone(), Store::named("unlisted", Utf8, Long));
        t.stream(numbers("in"))
            .process::<(), ()>("write", &[&global], move |cx, _, value| {
                cx.put(
                    if value == 0 { &own } else { &unlisted },
                    &String::new(),
                    &value,
                )
            });
    });
    for (value, why) in [(0_i64, "is global"), (1, "not in the list")] {
        let error = with_dead_letters(&plan)
            .send(&numbers("in"), None::<String>, value, 0)
            .unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
    let text = TypedTopic::new("global", Utf8, Utf8);
    let error = TestDriver::new(&plan)
        .send(&text, "a".to_owned(), "abc".to_owned(), 0)
        .unwrap_err();
    assert!(
        error.to_string().contains("offset 0 of global-0"),
        "{error}"
    );
}
