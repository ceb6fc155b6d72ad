//! Runs the whole simulator: a few dozen seeds, and one seed twice. The gate replays the seeds that have ever failed.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use ottla_sim::TraceOptions;
use ottla_sim::campaign::Report;
use ottla_sim::faults::ambush::{Ambush, Cue, Mark, Victim};
use ottla_sim::faults::kinds::{CrashLoop, Kill};
use ottla_sim::faults::{Fault, Planned, Target};
use ottla_sim::known::Known;
use ottla_sim::run::run_scenario;
use ottla_sim::scenario::{Ending, WorldFaults};
use ottla_sim::{Scenario, run, swarm};
use types::coverage::{self, POINTS};
use types::sometimes;

/// Seeds that fail because of a known bug.
fn known() -> Known {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("known.toml");
    Known::read(&path).expect("sim/known.toml is a list of bugs")
}

#[test]
fn a_few_seeds_pass() {
    let report = run(24, 0);
    let news = known().news(&report);
    assert!(news.is_empty(), "{news:#?}");
    assert_eq!(report.seeds, 24);
    for (what, least) in [
        ("record-delivered", 200),
        ("records-read", 10),
        ("kill", 5),
        ("pipeline-answered", 12),
    ] {
        let times = report.exercised.get(what).copied().unwrap_or(0);
        assert!(times >= least, "{what}: {times}");
    }
    for id in ["L1", "L6", "L9", "R8", "R9", "R10", "P1", "P3", "W2", "V1"] {
        assert!(report.evaluations.contains_key(id), "{id} was never judged");
    }
}

/// A run with one group, without any faults except these.
fn with_faults(faults: Vec<Planned>) -> Scenario {
    let one_node = swarm::Choices {
        nodes: Some(1),
        ..swarm::Choices::default()
    };
    let drawn = (0..).map(|seed| one_node.draw(seed));
    let found = drawn.into_iter().find(|scenario| {
        let mild = !scenario.world.damage && !scenario.world.disk_errors;
        let is_plain = scenario.pipeline.is_none()
            && scenario.queue.is_none()
            && scenario.bucket.is_none()
            && scenario.teams.is_empty();
        mild && is_plain && scenario.groups.len() == 1
    });
    let mut scenario = found.expect("there are enough seeds");
    scenario.world = WorldFaults::default();
    scenario.ending = Ending::Nothing;
    (scenario.storm_ms, scenario.last_jump_ms) = (3_000, 0);
    scenario.faults = faults;
    scenario
}

#[test]
fn a_crash_loop_crashes_what_has_come_up() {
    let scenario = with_faults(vec![Planned {
        at_ms: 500,
        on: Target::All,
        fault: CrashLoop {
            times: 5,
            up_ms: 20,
            power: true,
        }
        .into(),
    }]);
    let (outcome, _) = run_scenario(&scenario, TraceOptions::default());
    assert_eq!(outcome.failure, None);
    // The first crash does not count as a loop.
    assert_eq!(outcome.exercised.get("crash-loop"), Some(&4));
}

#[test]
fn a_fault_waits_for_a_named_point() {
    // Only the restart after the first kill reaches the point.
    let point = Mark::named("a broker registers again before it was fenced");
    let planned = |at_ms, fault| Planned {
        at_ms,
        on: Target::All,
        fault,
    };
    let ambush = Fault::Ambush(Ambush {
        cue: Cue::Point(point.unwrap()),
        skip: 0,
        hold_ms: 0,
        delay_ms: 0,
        victim: Victim::Actor,
        fault: Some(Box::new(Kill { down_ms: 10 }.into())),
    });
    let faults = [
        planned(0, ambush),
        planned(500, Kill { down_ms: 10 }.into()),
    ];
    for (count, kills) in [(1, None), (2, Some(&2))] {
        let scenario = with_faults(faults[..count].to_vec());
        let scenario = Scenario::from_toml(&scenario.to_toml()).unwrap();
        let (outcome, _) = run_scenario(&scenario, TraceOptions::default());
        assert_eq!(outcome.failure, None);
        assert_eq!(outcome.exercised.get("kill"), kills);
    }
}

#[test]
fn offsets_expire_after_their_time_and_not_before() {
    for (last_jump_ms, expires) in [(50_000, false), (61_000, true)] {
        let mut scenario = with_faults(Vec::new());
        let configs = &mut scenario.cluster.configs;
        configs.insert("offsets.retention.minutes".to_owned(), "1".to_owned());
        configs.insert(
            "offsets.retention.check.interval.ms".to_owned(),
            "100".to_owned(),
        );
        scenario.last_jump_ms = last_jump_ms;
        let (outcome, _) = run_scenario(&scenario, TraceOptions::default());
        assert_eq!(outcome.failure, None);
        let expired = outcome.exercised.contains_key("offset-expired");
        assert_eq!(expired, expires, "{last_jump_ms}");
    }
}

#[test]
fn a_seed_is_the_same_twice() {
    // A short run shows state that outlives it. The longer one runs in two processes.
    let scenario = swarm::draw(16);
    let one = || {
        run_scenario(&scenario, TraceOptions::default())
            .0
            .fingerprint
    };
    assert_eq!(one(), one());
    let output = Command::new(env!("CARGO_BIN_EXE_ottla-sim"))
        .args(["meta", "--seed", "3"])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}");
    assert!(text.contains("the same twice"), "{text}");
}

#[test]
fn points_are_known_without_a_run_and_counted_for_each_run() {
    let names: BTreeSet<_> = POINTS.iter().map(|point| point.name).collect();
    assert_eq!(names.len(), POINTS.len(), "two points have one name");
    assert!(names.len() >= 300, "the linker has dropped points");
    let reached = |faults| {
        let (outcome, _) = run_scenario(&with_faults(faults), TraceOptions::default());
        outcome.reached
    };
    let restarted = reached(vec![Planned {
        at_ms: 500,
        on: Target::All,
        fault: Kill { down_ms: 10 }.into(),
    }]);
    let calm = reached(Vec::new());
    let name = "a broker registers again before it was fenced";
    assert!(restarted.iter().any(|point| point.name == name));
    assert!(calm.iter().all(|point| point.name != name));
}

#[test]
fn a_common_point_is_a_hole_until_it_is_reached() {
    let holes_after = |condition: bool| {
        coverage::watch();
        sometimes!(Common: "a test reaches a common point" if condition);
        sometimes!(Rare: "a test reaches a rare point" if condition);
        let mut report = Report::default();
        report.sometimes.add(&coverage::reached());
        let holes = report.holes().into_iter();
        holes.filter(|it| it.contains("a test reaches")).count()
    };
    assert_eq!([true, false].map(holes_after), [0, 1]);
}
