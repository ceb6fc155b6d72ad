//! Checks that the tests find the planted bugs of this crate.
#![cfg(feature = "mutants")]

mod common;

use common::{Request, World};
use types::mutants::activate;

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

/// One test, because only one bug can be switched on in a process.
#[test]
fn each_bug_breaks_its_promise() {
    let promises: [(&str, fn() -> bool); 4] = [
        ("GRP-04", a_new_epoch_loads_the_log_again),
        ("GRP-18", a_former_leader_decides_nothing),
        ("OTT-e", a_truncated_write_is_not_acknowledged),
        ("OTT-g", a_refused_write_is_not_acknowledged),
    ];
    for (bug, holds) in promises {
        assert!(holds(), "{bug}");
        activate(Some(bug));
        assert!(!holds(), "{bug}");
        activate(None);
    }
}
