//! Each planted bug of links breaks an invariant.

#![allow(
    clippy::disallowed_macros,
    reason = "the tests print the seeds that they find"
)]

use ottla_links_sim::check;

/// Each planted bug, the invariant that it breaks, and a seed.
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
    ("link-locks-out-in-a-rehearsal", "LK7", 4),
    ("link-leaves-the-lockout-of-a-group", "LK7", 34),
    ("link-fails-over-with-half-a-transaction", "LK8", 5),
    ("link-fails-over-with-older-offsets", "LK8", 5),
];

/// Each search starts at a seed that has found its bug, and goes on with its kind of ending if the schedule has shifted.
fn assert_found(bug: &str, invariant: &str, first: u64) {
    let mut found = (first..)
        .step_by(10)
        .take(60)
        .filter_map(|seed| check(seed).err())
        .inspect(|it| println!("{it}"));
    assert!(
        switches::with(bug, || found.any(|it| it.invariant == invariant)),
        "no seed finds {bug}"
    );
}

#[test]
fn each_planted_bug_breaks_its_invariant() {
    for (bug, invariant, first) in BUGS {
        assert_found(bug, invariant, *first);
    }
}
