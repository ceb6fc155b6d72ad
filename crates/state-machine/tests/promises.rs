//! Promises of this crate, each with a planted bug that breaks it.

use crate::common;
use crate::common::{Request, World};
use records::TransactionResult::{Abort, Commit};

fn a_truncated_write_is_not_acknowledged() -> bool {
    let mut world = World::new();
    world.elect();
    world.ask(Request::Add(1));
    world.resign();
    world.log.batches.clear();
    world.elect();
    let second = world.ask(Request::Add(2));
    world.commit();
    world.answers() == [(second, Ok(2))]
}

fn a_refused_write_is_not_acknowledged() -> bool {
    let mut world = World::new();
    world.elect();
    world.log.refuses = true;
    world.ask(Request::Add(1));
    world.answers().is_empty()
}

fn a_new_epoch_loads_the_log_again() -> bool {
    let mut world = World::new();
    world.elect();
    world.ask(Request::Add(1));
    // Another replica has led in between, and has cut the log.
    world.log.batches.clear();
    world.elect();
    let second = world.ask(Request::Add(2));
    world.commit();
    world.answers() == [(second, Ok(2))]
}

fn a_former_leader_decides_nothing() -> bool {
    let mut world = World::new();
    world.elect();
    world.resign();
    world.runtime.core().is_none()
}

fn markers_count_live_and_during_a_load() -> bool {
    let mut world = World::new();
    let sum = |world: &World| world.runtime.core().map(|it| it.sum);
    world.elect();
    for (number, result) in [(1, Commit), (2, Abort)] {
        world.ask(Request::AddPending(number));
        world.mark(result);
    }
    world.ask(Request::AddPending(4));
    let live = sum(&world);
    world.elect();
    world.read(true);
    world.mark(Commit);
    while world.read(true) {}
    (live, sum(&world)) == (Some(1), Some(5))
}

fn an_order_waits_for_its_commit_and_ends_with_its_core() -> bool {
    let mut world = World::new();
    world.elect();
    world.ask(Request::AddPending(1));
    world.later(common::DAY_MS);
    world.commit();
    world.ask(Request::AddPending(2));
    world.elect();
    world.commit();
    world.log.orders == [1]
}

fn a_load_passes_a_batch_that_compaction_has_emptied() -> bool {
    let mut world = World::new();
    world.elect();
    world.ask(Request::Add(1));
    let header = records::BatchHeader::parse(&world.log.batches[0]).expect("a batch");
    world.log.batches[0] = records::filter::emptied(&header);
    world.elect();
    world.read(true);
    world.runtime.core().is_some()
}

/// Each promise, and the planted bug that breaks it.
const PROMISES: &[(&str, fn() -> bool)] = &[
    (
        "coordinator-load-sticks-at-emptied-batch",
        a_load_passes_a_batch_that_compaction_has_emptied,
    ),
    (
        "coordinator-keeps-state-in-new-epoch",
        a_new_epoch_loads_the_log_again,
    ),
    (
        "coordinator-keeps-state-after-step-down",
        a_former_leader_decides_nothing,
    ),
    (
        "txn-marker-misses-group-coordinator",
        markers_count_live_and_during_a_load,
    ),
    (
        "txn-markers-precede-commit",
        an_order_waits_for_its_commit_and_ends_with_its_core,
    ),
    (
        "coordinator-responses-survive-step-down",
        a_truncated_write_is_not_acknowledged,
    ),
    (
        "coordinator-replays-refused-proposal",
        a_refused_write_is_not_acknowledged,
    ),
];

#[test]
fn each_promise_holds() {
    for (bug, holds) in PROMISES {
        assert!(holds(), "the code behaves as with {bug}");
    }
}

#[cfg(planted)]
#[test]
fn each_planted_bug_breaks_its_promise() {
    for (bug, holds) in PROMISES {
        assert!(!switches::with(bug, holds), "{bug}");
    }
}
