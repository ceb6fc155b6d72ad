//! The worker keeps its invariants.

#[cfg(planted)]
mod planted;

use ottla_connect_kit::samples;

#[test]
fn the_samples_keep_all_invariants() {
    for seed in [0, 1, 3, 5] {
        assert_eq!(samples::check(seed), Ok(()));
    }
}
