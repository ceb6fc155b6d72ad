//! Links keep their invariants, and each planted bug breaks one.

#![allow(
    clippy::disallowed_macros,
    reason = "the tests print the seeds that they find"
)]

use ottla_links_sim::check;

/// Each search starts at a seed that has found its bug, and goes on with its kind of ending if the schedule has shifted.
fn assert_found(bug: &str, invariant: &str, first: u64) {
    types::mutants::activate_in_thread(Some(bug));
    let mut found = (first..)
        .step_by(10)
        .take(60)
        .filter_map(|seed| check(seed).err())
        .inspect(|it| println!("{it}"));
    assert!(
        found.any(|it| it.invariant == invariant),
        "no seed finds {bug}"
    );
}

#[test]
fn each_ending_keeps_all_invariants() {
    // In 28, the source is restored. In 37, a group moves while a failover begins.
    // In 1354, the results of a group come before it is held. In 2067, a failover skips the offset of a forwarded batch.
    for seed in [3, 8, 9, 28, 37, 1354, 2067] {
        check(seed).unwrap_or_else(|it| panic!("{it}"));
    }
}

#[test]
fn a_seed_gives_the_same_run() {
    assert_eq!(check(1).unwrap(), check(1).unwrap());
}

#[test]
fn a_copy_that_misses_a_loss_or_a_deletion_breaks_lk1() {
    assert_found("link-never-compares-the-logs", "LK1", 28);
    assert_found("link-compares-only-epochs", "LK1", 28);
    assert_found("link-skips-deleted-records", "LK1", 9);
}

#[test]
fn an_early_acknowledgement_breaks_lk2() {
    assert_found("link-acknowledges-what-only-the-source-has", "LK2", 16);
}

#[test]
fn colliding_producer_ids_break_lk3() {
    assert_found("link-keeps-the-producer-ids", "LK3", 3);
}

#[test]
fn an_early_switch_breaks_lk4() {
    assert_found("link-switches-at-the-first-closed-partition", "LK4", 1);
}

#[test]
fn wrong_offsets_break_lk5() {
    assert_found("link-moves-a-group-with-old-offsets", "LK5", 1);
    assert_found("link-moves-a-group-that-still-runs", "LK5", 12);
    assert_found("link-applies-offsets-before-the-results", "LK5", 307);
}

#[test]
fn an_open_transaction_breaks_lk6() {
    assert_found("link-promotes-an-open-transaction", "LK6", 2);
    assert_found("link-fails-over-with-an-open-transaction", "LK6", 7);
}

#[test]
fn a_fence_that_is_not_due_breaks_lk7() {
    assert_found("link-fences-in-a-rehearsal", "LK7", 4);
    assert_found("link-leaves-the-fence-of-a-group", "LK7", 34);
}

#[test]
fn a_failover_beyond_the_recovery_point_breaks_lk8() {
    assert_found("link-fails-over-with-half-a-transaction", "LK8", 5);
    assert_found("link-fails-over-with-older-offsets", "LK8", 5);
}
