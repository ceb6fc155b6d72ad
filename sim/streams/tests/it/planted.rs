//! Each invariant of a stream application has a planted bug that breaks it.
//!
//! The workload is small, and each bug gets the faults that show it. So most seeds find it.

use client::{ProducerRecord, TimestampMs};
use ottla_streams_sim::{Deployment, Rig, check, find};
use topology::{Long, MILLISECOND, SECOND, TimeWindowed, Tumbling, TypedTopic, Utf8};

use crate::instance::plan;

#[derive(Clone, Copy, PartialEq)]
enum Faults {
    Crashes,
    /// Only a pause that outlasts the session leaves a member with work for a task that it has lost.
    Pauses,
}

#[test]
fn each_planted_bug_breaks_its_invariant() {
    use Faults::{Crashes, Pauses};
    for (invariant, bug, faults) in [
        ("ST1", "streams-task-starts-before-it-is-restored", Crashes),
        ("ST2", "streams-restore-reads-aborted-records", Crashes),
        ("ST3", "streams-commit-names-no-member", Pauses),
        ("ST4", "streams-window-closes-twice", Crashes),
        ("ST5", "streams-state-changes-before-the-commit", Crashes),
        ("ST6", "streams-restore-ignores-the-position", Crashes),
        ("ST7", "streams-purge-deletes-unprocessed-records", Crashes),
    ] {
        let mut failures = (0..50).filter_map(|seed| find([seed], |w| run(w, faults)));
        let is_found = switches::with(bug, || {
            failures.any(|it| it.words.contains(&format!("{invariant}: ")))
        });
        assert!(is_found, "no seed finds {bug}");
    }
}

#[test]
fn time_that_passes_unprocessed_records_changes_the_results() {
    for (invariant, bug) in [
        ("ST8", "streams-time-passes-a-lagging-task"),
        ("ST9", "streams-time-passes-a-kept-result"),
    ] {
        let mut failures = (0..40).filter_map(|seed| find([seed], crate::rule::under_faults));
        let is_found = switches::with(bug, || {
            failures.any(|it| it.words.contains(&format!("{invariant}: ")))
        });
        assert!(is_found, "no seed finds {bug}");
    }
}

#[test]
fn without_a_planted_bug_the_workload_passes() {
    for faults in [Faults::Crashes, Faults::Pauses] {
        check([0], |w| run(w, faults));
    }
}

fn run(w: &mut Rig, faults: Faults) {
    let size = 500 * MILLISECOND;
    let plan = plan(|_, words| {
        let words = words.group_by("words", Utf8, Utf8, |_, word| word.clone());
        let finals = TypedTopic::new("final", TimeWindowed::new(Utf8, size), Long);
        let windows = words.window(Tumbling::of(size).retention(10 * SECOND));
        windows.count("recent").on_close().to(finals);
        words.count("counts").to(TypedTopic::new("out", Utf8, Long));
    });
    // With long intervals, a pause meets uncommitted work.
    let interval = if faults == Faults::Pauses { 1_000 } else { 100 } * MILLISECOND;
    let app = Deployment::of(&plan)
        .partitions(1)
        .final_results("final")
        .configure(move |it| it.commit_interval(interval).purge_interval(interval))
        .start(w);
    w.run_for(3 * SECOND);
    if faults == Faults::Crashes {
        app.crash_in_commits(3);
    }
    let record = |number: i64| ProducerRecord {
        timestamp: Some(TimestampMs(number * 100)),
        ..ProducerRecord::new("in", "x")
    };
    w.produce_all((0..5).map(record));
    if faults == Faults::Pauses {
        (w.faults().pause(app.instances()[0])).every(200 * MILLISECOND);
    }
    w.produce_all((5..30).map(record));
    app.heal_and_verify(w);
}
