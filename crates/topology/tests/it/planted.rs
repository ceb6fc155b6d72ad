//! Each planted bug changes the final results of a window.

use ottla_topology::{Long, MILLISECOND, TestDriver, Topology, Tumbling, TypedTopic, Utf8};

/// The starts and counts of the final results.
fn final_results() -> Vec<(Option<i64>, Option<i64>)> {
    let input = TypedTopic::new("in", Utf8, Long);
    let output = TypedTopic::new("out", Long, Long);
    let t = Topology::new("app");
    t.stream(input.clone())
        .group_by_key("by-key", Utf8, Long)
        .window(Tumbling::of(10 * MILLISECOND).retention(100 * MILLISECOND))
        .count("counts")
        .on_close()
        .map(|window, count| (window.start, count))
        .to(output.clone());
    let mut driver = TestDriver::new(&t.build().unwrap());
    for time in [1, 11, 2, 21] {
        driver.send(&input, "a".to_owned(), 0_i64, time).unwrap();
        driver.restart().unwrap();
    }
    driver.read(&output).unwrap()
}

#[test]
fn restarts_repeat_no_final_result() {
    assert_eq!(final_results(), [(Some(0), Some(1)), (Some(10), Some(1))]);
}

#[cfg(planted)]
#[test]
fn each_planted_bug_repeats_a_final_result() {
    for bug in ["streams-window-closes-twice", "streams-time-not-restored"] {
        let results = switches::with(bug, final_results);
        let of_first = results.iter().filter(|(start, _)| *start == Some(0));
        assert_eq!(of_first.count(), 2, "{bug}: {results:?}");
    }
}
