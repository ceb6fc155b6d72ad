//! A planted bug of the broker fails a scenario, or the test of a user, with an invariant.

use std::time::Duration;

use ottla_sim::planted::BUGS;
use ottla_sim::rig::Rig;
use ottla_sim::run::run_scenario;
use ottla_sim::scenario::{Operation, WorldFaults};
use ottla_sim::swarm::Choices;
use ottla_sim::{Scenario, TraceOptions};

/// It asserts nothing itself.
fn test(w: &mut Rig) {
    w.broker().topic("orders", 2).start_nodes(3);
    w.faults().all().every(Duration::from_millis(500));
    w.produce("orders", 100);
    w.heal_and_drain();
}

#[test]
fn a_bug_of_the_broker_breaks_an_invariant() {
    for name in [
        "storage-durable-without-sync",
        "replication-truncates-to-high-watermark",
        "producer-duplicate-gets-offset-zero",
    ] {
        let found = switches::with(name, || ottla_sim::find(0..20, test)).expect(name);
        let bug = BUGS.iter().find(|it| it.name == name).expect(name);
        let is_expected = |id| bug.expected.contains(&id);
        assert!(found.invariant().is_some_and(is_expected), "{found}");
        assert!(found.to_string().contains("a bug of Ottla"), "{found}");
        ottla_sim::check([found.seed], test);
    }
}

/// Only what clients are told shows these bugs. Each is searched in the calm scenarios that have its client.
#[test]
fn a_broken_promise_to_a_client_breaks_its_invariant() {
    let has_clerk: fn(&Scenario) -> bool = |it| it.groups.iter().any(|it| it.members == 0);
    let deletes = |it: &Scenario| {
        let mut operations = it.operator.iter().flat_map(|it| &it.operations);
        operations.any(|it| *it == Operation::DeleteRecords) && !it.consumers.is_empty()
    };
    let expires = |it: &Scenario| {
        let configs = it
            .producers
            .first()
            .map(|first| &it.topics[first.topic].configs);
        let is_timed = |key| configs.is_some_and(|it| it.contains_key(key));
        is_timed("retention.ms") && is_timed("segment.ms") && !it.consumers.is_empty()
    };
    let one_node = Choices {
        nodes: Some(1),
        ..Choices::default()
    };
    for (name, invariant, suits) in [
        ("group-commit-drops-leader-epoch", "G19", has_clerk),
        ("group-keeps-deleted-offset", "G20", has_clerk),
        ("fetch-earliest-offset-is-zero", "X15", deletes),
        ("retention-deletes-one-too-many", "X16", expires),
    ] {
        let drawn = (0..20_000).map(|seed| one_node.draw(seed));
        let calm = drawn
            .filter(|it| suits(it) && it.bucket.is_none())
            .map(|it| Scenario {
                faults: Vec::new(),
                world: WorldFaults::default(),
                ..it
            });
        let mut failures =
            (calm.take(40)).filter_map(|it| run_scenario(&it, TraceOptions::default()).0.failure);
        assert!(
            switches::with(name, || failures
                .any(|it| it.violation.invariant == invariant)),
            "{name}"
        );
    }
}

/// The scenario breaks `invariant` with the planted `bug`, and nothing without it.
fn assert_finds(scenario: &str, bug: &'static str, invariant: &str) {
    let scenario = Scenario::from_toml(scenario).unwrap();
    let broken = || {
        let failure = run_scenario(&scenario, TraceOptions::default()).0.failure;
        failure.map(|it| it.violation)
    };
    let found = switches::with(bug, broken).expect(bug);
    assert_eq!(found.invariant, invariant, "{found}");
    assert_eq!(broken(), None);
}

#[test]
fn an_absent_directory_that_starts_empty_breaks_its_invariant() {
    for scenario in [
        include_str!("../seeds/absent-disk.toml"),
        include_str!("../seeds/absent-log.toml"),
    ] {
        assert_finds(scenario, "storage-absent-directory-starts-empty", "L17");
    }
}

#[test]
fn an_old_disk_that_is_trusted_breaks_its_invariant() {
    let scenario = include_str!("../seeds/old-disk-with-a-fuller.toml");
    assert_finds(scenario, "replication-trusts-old-disk", "R24");
}

#[test]
fn a_committed_tail_that_is_deleted_breaks_its_invariant() {
    let scenario = include_str!("../seeds/old-disk-leads-alone.toml");
    assert_finds(scenario, "replication-deletes-committed-tail", "R26");
}
