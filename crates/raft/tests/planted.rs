//! Checks that the tests find the planted bugs of this crate.

#![allow(clippy::unwrap_used, reason = "tests")]

use switches::{fails_with, with};

use crate::cluster::{Faults, World};
use crate::script;

/// One of 300 seeds must find each.
const BUGS: &[&str] = &[
    "quorum-commits-before-own-record",
    "quorum-candidate-keeps-epoch",
    "quorum-votes-twice",
    "quorum-commits-older-epoch-by-counting",
    "quorum-votes-for-shorter-log",
    "quorum-appends-proposal-in-later-epoch",
    "quorum-counts-sync-from-before-truncation",
    "quorum-voter-changes-overlap",
    "quorum-observer-stands-for-election",
    "quorum-high-watermark-goes-back",
    "quorum-older-snapshot-replaces-state",
    "quorum-follower-claims-unsynced-records",
    "quorum-takes-old-response-for-new",
    "quorum-counts-diverging-fetch",
    "quorum-counts-unchecked-fetch",
    "quorum-counts-own-vote-before-sync",
    "quorum-votes-before-sync",
    "quorum-new-disk-votes-as-old",
    "quorum-voter-change-survives-truncation",
];

#[test]
fn seeds_find_each_bug() {
    let finds = |bug, seed| fails_with(bug, || _ = World::new(seed, Faults::of(seed)).run());
    let missed = (BUGS.iter()).filter(|bug| !(0..300).any(|seed| finds(bug, seed)));
    assert_eq!(Vec::from_iter(missed.copied()), [""; 0]);
    let story = crate::quorum::a_removed_candidate_follows_the_last_voter;
    assert!(fails_with("quorum-last-voter-ignores-later-epoch", story));
}

/// These break no promise of safety.
#[test]
fn bugs_change_transcripts() {
    for (bug, story) in [
        (
            "quorum-leader-without-majority-stays",
            include_str!("transcripts/voter_changes.txt"),
        ),
        (
            "quorum-observer-ahead-finds-no-leader",
            include_str!("transcripts/observer_ahead.txt"),
        ),
    ] {
        assert!(
            with(bug, || script::run(story)) != script::run(story),
            "{bug}"
        );
    }
}
