//! Links keep their invariants, and each planted bug breaks one.

#![allow(
    clippy::disallowed_macros,
    reason = "the tests print the seeds that they find"
)]

use ottla_links_sim::check;

/// Each planted bug, the invariant that it breaks, and a seed. `cargo test` tries every fourth, and with `OTTLA_TESTS=all` all.
const BUGS: &[(&str, &str, u64)] = &[
    ("link-never-compares-the-logs", "LK1", 28),
    ("link-compares-only-epochs", "LK1", 28),
    ("link-skips-deleted-records", "LK1", 9),
    ("link-acknowledges-what-only-the-source-has", "LK2", 16),
    ("link-keeps-the-producer-ids", "LK3", 3),
    ("link-switches-at-the-first-closed-partition", "LK4", 1),
    ("link-moves-a-group-with-old-offsets", "LK5", 1),
    ("link-moves-a-group-that-still-runs", "LK5", 12),
    ("link-applies-offsets-before-the-results", "LK5", 307),
    ("link-promotes-an-open-transaction", "LK6", 2),
    ("link-fails-over-with-an-open-transaction", "LK6", 7),
    ("link-fences-in-a-rehearsal", "LK7", 4),
    ("link-leaves-the-fence-of-a-group", "LK7", 34),
    ("link-fails-over-with-half-a-transaction", "LK8", 5),
    ("link-fails-over-with-older-offsets", "LK8", 5),
];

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
#[allow(clippy::disallowed_methods, reason = "reads the extent of the run")]
fn each_planted_bug_breaks_its_invariant() {
    let tries_all = std::env::var("OTTLA_TESTS").is_ok_and(|extent| extent == "all");
    for (bug, invariant, first) in BUGS.iter().step_by(if tries_all { 1 } else { 4 }) {
        assert_found(bug, invariant, *first);
    }
}
