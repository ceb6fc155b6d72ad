//! What the comparison with Java cannot show of windows: idle time, expiry, queries and extremes.

use std::time::Duration;

use ottla_topology::{
    Dropped, Grouped, Hopping, Long, Plan, Session, Stream, TestDriver, Topology, Tumbling, Utf8,
    WindowStore, Windowed, Within,
};

use crate::{numbers, plan, read, send};

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn grouped(t: &Topology) -> Grouped<String, i64> {
    t.stream(numbers("in")).group_by_key("by-key", Utf8, Long)
}

fn write(results: &Stream<Windowed<String>, i64>, topic: &str) {
    results
        .map(|it, value| (format!("{}@{}-{}", it.key, it.start, it.end), value))
        .to(numbers(topic));
}

/// Has each kind of store with windows.
pub fn all_kinds() -> Plan {
    plan(|t| {
        let input = t.stream(numbers("in"));
        let grouped = input.group_by_key("by-key", Utf8, Long);
        let windows = Tumbling::of(ms(10)).grace(ms(5)).retention(ms(30));
        write(
            &grouped.window(windows).count("windows").on_close(),
            "windows",
        );
        write(
            &grouped
                .sessions(Session::with_gap(ms(10)))
                .count("sessions")
                .on_close(),
            "sessions",
        );
        let (other, formats) = (input.filter(|_, value| *value < 0), (Utf8, Long, Long));
        input
            .left_join_stream("join", &other, Within::of(ms(10)), formats, |left, _| *left)
            .to(numbers("joined"));
    })
}

#[test]
fn idle_time_closes_each_window_once() {
    let mut driver = TestDriver::new(&all_kinds());
    driver.advance_time(ms(1000)).unwrap();
    send(&mut driver, "in", "a", 7, 3);
    let mut seen = Vec::new();
    for time in 4..40 {
        driver.advance_time(ms(1)).unwrap();
        driver.restart().unwrap();
        for topic in ["windows", "sessions", "joined"] {
            seen.extend(
                read(&mut driver, topic)
                    .iter()
                    .map(|result| format!("{time}: {result}")),
            );
        }
    }
    assert_eq!(seen, ["13: a@3-3=1", "14: a=7", "15: a@0-10=1"]);
    send(&mut driver, "in", "a", 7, 4);
    assert_eq!(driver.counters().dropped_for(Dropped::Late), 2);
}

#[test]
fn a_session_at_the_close_time_has_one_final_result() {
    let mut driver = TestDriver::new(&all_kinds());
    for (key, time) in [("a", 0), ("b", 10), ("a", 0), ("c", 0), ("c", 0)] {
        send(&mut driver, "in", key, 0, time);
        driver.commit().unwrap();
    }
    assert_eq!(read(&mut driver, "sessions"), ["a@0-0=1", "c@0-0=1"]);
    assert_eq!(
        driver.counters().dropped[&("sessions".to_owned(), Dropped::Late)],
        2
    );
}

#[test]
fn queries_find_the_windows_within_the_retention() {
    let mut driver = TestDriver::new(&all_kinds());
    for (key, time) in [
        ("a", 1),
        ("ab", 2),
        ("a", 12),
        ("a", 13),
        ("b", 21),
        ("a", 22),
    ] {
        send(&mut driver, "in", key, 0, time);
    }
    let fetch = |driver: &mut TestDriver, name| {
        let found = driver
            .windows(&WindowStore::named(name, Utf8, Long), &"a".to_owned())
            .unwrap();
        Vec::from_iter(
            found
                .into_iter()
                .map(|(window, count)| (window.start, window.end, count)),
        )
    };
    assert_eq!(
        fetch(&mut driver, "windows"),
        [(0, 10, 1), (10, 20, 2), (20, 30, 1)]
    );
    assert_eq!(fetch(&mut driver, "sessions"), [(12, 22, 3)]);
    send(&mut driver, "in", "b", 0, 30);
    assert_eq!(fetch(&mut driver, "windows"), [(10, 20, 2), (20, 30, 1)]);
    let error = driver.get(
        &ottla_topology::Store::named("windows", Utf8, Long),
        &String::new(),
    );
    assert!(
        error
            .unwrap_err()
            .to_string()
            .contains("holds windows of 10 ms")
    );
}

#[test]
fn a_record_that_misses_some_windows_counts_in_the_others() {
    let mut driver = TestDriver::new(&plan(|t| {
        let windows = Hopping::of(ms(10), ms(5)).late_to("late");
        write(&grouped(t).window(windows).count("counts").updates(), "out");
    }));
    send(&mut driver, "in", "a", 1, 10);
    send(&mut driver, "in", "a", 2, 9);
    assert_eq!(
        read(&mut driver, "out"),
        ["a@5-15=1", "a@10-20=1", "a@5-15=2"]
    );
    assert_eq!(read(&mut driver, "late"), ["a=2"]);
}

#[test]
fn windowed_tables_join_by_key_and_window() {
    let mut driver = TestDriver::new(&plan(|t| {
        let input = t.stream(numbers("in")).with_timestamp(|_, value| *value);
        let windows = input
            .group_by_key("by-key", Utf8, Long)
            .window(Tumbling::of(ms(10)));
        let (counts, sums) = (
            windows.count("counts"),
            windows.reduce("sums", |a, b| a + b),
        );
        write(
            &sums.join(&counts, |sum, count| sum * 100 + count).updates(),
            "out",
        );
    }));
    for value in [2, 4, 11] {
        send(&mut driver, "in", "a", value, 0);
    }
    assert_eq!(
        read(&mut driver, "out"),
        ["a@0-10=201", "a@0-10=202", "a@0-10=602", "a@10-20=1101"]
    );
}

#[test]
fn the_largest_times_do_not_overflow() {
    let mut driver = TestDriver::new(&all_kinds());
    for time in [0, i64::MAX - 1, i64::MAX, 1] {
        send(&mut driver, "in", "a", 0, time);
        driver.restart().unwrap();
    }
    driver.advance_time(Duration::MAX).unwrap();
    driver.commit().unwrap();
    assert_eq!(read(&mut driver, "windows")[0], "a@0-10=1");

    let mut driver = TestDriver::new(&plan(|t| {
        let (input, within) = (
            t.stream(numbers("in")),
            Within::of(Duration::MAX).grace(Duration::MAX),
        );
        input
            .join_stream(
                "all",
                &t.stream(numbers("other")),
                within,
                (Utf8, Long, Long),
                |a, b| a + b,
            )
            .to(numbers("out"));
    }));
    send(&mut driver, "in", "a", 1, 0);
    send(&mut driver, "other", "a", 2, 1 << 59);
    assert_eq!(read(&mut driver, "out"), ["a=3"]);
}

#[test]
fn a_changed_topology_keeps_the_stores_that_fit() {
    let version = |size, has_total: bool| {
        plan(|t| {
            let grouped = grouped(t);
            if has_total {
                grouped.count("total").to(numbers("total"));
            }
            write(
                &grouped
                    .window(Tumbling::of(ms(size)))
                    .count("counts")
                    .on_close(),
                "out",
            );
        })
    };
    let mut driver = TestDriver::new(&version(10, false));
    send(&mut driver, "in", "a", 0, 1);
    driver.deploy(&version(10, true)).unwrap();
    send(&mut driver, "in", "a", 0, 2);
    send(&mut driver, "in", "a", 0, 10);
    assert_eq!(read(&mut driver, "out"), ["a@0-10=2"]);
    assert_eq!(read(&mut driver, "total"), ["a=1", "a=2"]);
    assert_eq!(
        driver.deploy(&version(20, true)).unwrap_err().to_string(),
        "the topology does not fit its state: the store `counts` was written with windows of 10 ms, \
         but this topology has windows of 20 ms. Rename the store and call `discard_store` with its old name, or reset the application"
    );
}
