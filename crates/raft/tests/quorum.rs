//! Tests quorums of one to five replicas with faults.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::cluster::{Faults, World};

#[test]
fn what_is_committed_stays_and_records_are_committed_again() {
    let (mut truncations, mut changes, mut snapshots, mut disks_lost) = (0, 0, 0, 0);
    for seed in 0..150 {
        let mut world = World::new(seed, Faults::of(seed));
        world.run();
        truncations += world.truncations;
        changes += world.changes;
        snapshots += world.snapshots;
        disks_lost += world.disks_lost;
    }
    // Without enough of these events, the test proves little.
    for (happened, times) in [
        (truncations, 50),
        (changes, 50),
        (snapshots, 500),
        (disks_lost, 10),
    ] {
        assert!(
            happened > times,
            "{truncations} {changes} {snapshots} {disks_lost}"
        );
    }
}

#[test]
pub fn a_removed_candidate_follows_the_last_voter() {
    let faults = Faults {
        replicas: 3,
        faults_ms: 0,
        voters_change: false,
        fast_elections: false,
    };
    for seed in 0..5 {
        World::new(seed, faults).shrink_behind_a_candidate();
    }
}
