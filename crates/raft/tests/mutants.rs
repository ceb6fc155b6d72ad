//! Checks that the tests find the planted bugs of this crate.
//!
//! One test, because only one bug can be switched on in a process.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::script;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::cluster::{Faults, World};

/// The bugs, and how many seeds may be needed to find each.
const MUTANTS: [(&str, u64); 19] = [
    ("CON-02", 300),
    ("CON-06", 300),
    ("CON-06/b", 300),
    ("CON-07", 300),
    ("CON-07/b", 300),
    ("CON-08", 300),
    ("CON-12", 300),
    ("CON-18", 300),
    ("CON-20", 300),
    ("CON-27", 300),
    ("CON-32", 300),
    ("CON-39", 300),
    ("CON-40", 300),
    ("CON-44", 300),
    ("CON-46", 300),
    ("CON-51", 300),
    ("CON-51/b", 300),
    ("CON-51/c", 300),
    ("CON-52/b", 300),
];

/// The first seed that finds the bug.
fn first_failure(seeds: u64) -> Option<u64> {
    (0..seeds).find(|seed| {
        let run = || World::new(*seed, Faults::of(*seed)).run();
        catch_unwind(AssertUnwindSafe(run)).is_err()
    })
}

#[test]
fn every_planted_bug_is_caught() {
    std::panic::set_hook(Box::new(|_| {}));
    let mut missed = Vec::new();
    for (name, seeds) in MUTANTS {
        types::mutants::activate_in_thread(Some(name));
        let found = first_failure(seeds);
        types::mutants::activate_in_thread(None);
        if found.is_none() {
            missed.push(name);
        }
    }
    let name = "CON-shrunk-to-one";
    types::mutants::activate_in_thread(Some(name));
    let passes = catch_unwind(crate::quorum::a_removed_candidate_follows_the_last_voter).is_ok();
    types::mutants::activate_in_thread(None);
    missed.extend(passes.then_some(name));
    let _ = std::panic::take_hook();
    // These break no promise of safety, but change a transcript.
    for (name, story) in [
        ("CON-37", include_str!("transcripts/voter_changes.txt")),
        ("OWN-f83c0", include_str!("transcripts/observer_ahead.txt")),
    ] {
        let right = script::run(story);
        types::mutants::activate_in_thread(Some(name));
        missed.extend((script::run(story) == right).then_some(name));
        types::mutants::activate_in_thread(None);
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
