//! Links keep their invariants.

#[cfg(planted)]
mod planted;

use ottla_links_sim::check;

#[test]
fn each_ending_keeps_all_invariants() {
    // In 28, the source is restored. In 37, a group moves while a failover begins.
    // In 1354, the results of a group come before it is held. In 2067, a failover skips the offset of a forwarded batch.
    // In 41, faults wait for marked branches.
    for seed in [3, 8, 9, 28, 37, 41, 1354, 2067] {
        check(seed).unwrap_or_else(|it| panic!("{it}"));
    }
}

#[test]
fn a_seed_gives_the_same_run() {
    assert_eq!(check(1).unwrap(), check(1).unwrap());
}
