//! Each planted bug of the worker breaks an invariant.

#![allow(
    clippy::disallowed_macros,
    reason = "the tests print the seeds that they find"
)]

use ottla_connect_kit::samples;

/// Each search starts at a seed that has found its bug, and goes on if the schedule has shifted.
fn assert_found(bug: &str, invariant: &str, mut seeds: impl Iterator<Item = u64>) {
    let found = switches::with(bug, || seeds.find_map(|seed| samples::check(seed).err()));
    let found = found.unwrap_or_else(|| panic!("no seed finds {bug}"));
    println!("{found}");
    assert_eq!(found.invariant, invariant, "{found}");
}

#[test]
fn offsets_that_are_read_too_early_break_co1() {
    assert_found(
        "connect-source-reads-offsets-before-it-fences",
        "CO1",
        (2..60).step_by(2),
    );
}

#[test]
fn tasks_that_are_not_fenced_break_co1() {
    assert_found(
        "connect-source-does-not-fence-the-previous-tasks",
        "CO1",
        (4..60).step_by(2),
    );
}

#[test]
fn an_early_call_of_committed_breaks_co2() {
    assert_found(
        "connect-source-is-told-of-offsets-before-their-commit",
        "CO2",
        (0..60).step_by(2),
    );
}

#[test]
fn a_commit_before_the_flush_breaks_co3() {
    assert_found(
        "connect-sink-commits-before-it-flushes",
        "CO3",
        (1..60).step_by(6),
    );
}

#[test]
fn a_lost_change_breaks_co4() {
    assert_found("connect-change-overwrites-a-concurrent-one", "CO4", 5..60);
}

#[test]
fn a_stale_read_breaks_co4() {
    assert_found("connect-responds-with-a-stale-config", "CO4", 1..60);
}

#[test]
fn a_task_on_two_workers_breaks_co5() {
    assert_found("connect-worker-keeps-revoked-slots", "CO5", 1..60);
}
