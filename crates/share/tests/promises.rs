//! Promises of this crate, each with a planted bug that breaks it.

use crate::queue::{ACCEPT, RELEASE, demand, queue_of};
use ottla_share::Notes;
use ottla_share::partition::{Demand, Input, Settings, SharePartition};
use types::{ErrorCode, Now, Offset};

/// Each promise, and the planted bug that breaks it.
const PROMISES: &[(&str, fn())] = &[
    (
        "share-delay-ignores-clock-jump",
        a_delay_follows_the_wall_clock,
    ),
    (
        "share-delivers-while-writes-fail",
        no_record_is_begun_while_writes_fail,
    ),
    (
        "share-last-delivery-is-not-alone",
        a_last_delivery_does_not_join_records_of_another_partition,
    ),
];

#[test]
fn each_promise_holds() {
    PROMISES.iter().for_each(|(_, story)| story());
}

#[cfg(planted)]
#[test]
fn each_planted_bug_breaks_its_promise() {
    for (bug, story) in PROMISES {
        assert!(switches::fails_with(bug, story), "{bug}");
    }
}

fn no_record_is_begun_while_writes_fail() {
    let mut q = queue_of(3, |_| {});
    q.take("a", 1);
    q.stores_at_once = false;
    q.ack("a", (0, 0), &[ACCEPT]);
    q.step(Input::Written(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)));
    assert_eq!(q.take("a", 1), "");
    q.step(Input::Written(Ok(())));
    assert_eq!(q.take("a", 1), "1-1#1");
}

#[test]
fn a_start_that_is_not_stored_is_not_chosen_again() {
    let loaded = SharePartition::load(
        Now::default(),
        Settings::default(),
        Offset(100),
        &[],
        &Notes::default(),
    );
    assert!(!loaded.is_at_rest());
}

fn a_last_delivery_does_not_join_records_of_another_partition() {
    let mut q = queue_of(1, |it| it.delivery_limit = 3);
    for _ in 0..2 {
        q.take("a", 1);
        q.ack("a", (0, 0), &[RELEASE]);
    }
    let beside_others = Demand {
        min_one: false,
        ..demand("a", 9)
    };
    assert_eq!(q.demand(beside_others), "");
    assert_eq!(q.take("a", 9), "0-0#3");
}

fn a_delay_follows_the_wall_clock() {
    for (jump_ms, due_ms) in [(900, 100), (-900, 1_900)] {
        let mut q = queue_of(1, |it| it.rules.delay_ms = 1_000);
        assert_eq!(q.take("a", 1), "");
        q.jump_ms = jump_ms;
        q.at(due_ms - 1);
        assert_eq!(q.take("a", 1), "");
        q.at(due_ms);
        assert_eq!(q.take("a", 1), "0-0#1");
    }
}
