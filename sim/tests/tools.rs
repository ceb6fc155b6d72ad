//! Tests the tools around a run: the recording, the viewer's text, shrinking, and the hunt.
//! `tests/viewer` tests the page in a browser.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    reason = "tests of a program: processes and files"
)]

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use broker::flight::FlightRecorder;
use ottla_sim::coverage::points;
use ottla_sim::recording::What;
use ottla_sim::run::{record, run_scenario};
use ottla_sim::{Scenario, TraceOptions, swarm};

const FAILING: &str = include_str!("lost-quorum.toml");
/// It passes, and its run is short.
const SHORT_SEED: u64 = 16;

/// An empty directory, but for the scenario that fails.
fn directory(name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("sim-{name}"));
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("failing.toml"), FAILING).unwrap();
    dir
}

fn command(dir: &Path, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla-sim"));
    command.args(line.split(' ')).current_dir(dir);
    command
}

/// Returns stdout and stderr.
fn sim(dir: &Path, line: &str, code: i32) -> String {
    let output = command(dir, line).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

/// Returns the exit code.
fn interrupt(mut process: Child) -> Option<i32> {
    let kill = format!("kill -INT {}", process.id());
    let status = Command::new("sh").args(["-c", &kill]).status();
    assert!(status.unwrap().success());
    process.wait().unwrap().code()
}

fn read(dir: &Path, name: &str) -> String {
    std::fs::read_to_string(dir.join(name)).unwrap()
}

#[test]
fn a_recording_changes_nothing_and_pairs_the_messages() {
    let mut families = BTreeSet::new();
    let draw = |(nodes, transactions, secure)| {
        let choices = swarm::Choices {
            nodes: Some(nodes),
            transactions,
            secure,
            ..swarm::Choices::default()
        };
        choices.draw(0)
    };
    for scenario in [(3, false, false), (1, true, false), (2, false, true)].map(draw) {
        let (plain, _) = run_scenario(&scenario, TraceOptions::default());
        let (recorded, recording) = record(&scenario);
        assert_eq!(recorded.fingerprint, plain.fingerprint);
        for entry in &recording.entries {
            let What::Message(response) = &entry.what else {
                continue;
            };
            let Some(asked) = response.request.map(|it| &recording.entries[it]) else {
                continue;
            };
            let What::Message(request) = &asked.what else {
                panic!("{asked:?}")
            };
            assert_eq!(
                (asked.machine, entry.machine),
                (Some(response.to), Some(request.to))
            );
            assert!((asked.at_ns..=entry.at_ns).contains(&request.arrived_ns.unwrap()));
            assert!(response.fields().is_some(), "{response:?}");
        }
        let points = points(&recorded, &recording).into_iter();
        families.extend(points.map(|it| it.split(' ').next().unwrap().to_owned()));
    }
    assert_eq!(
        Vec::from_iter(families),
        ["answer", "branch", "check", "event", "fault", "log", "step"]
    );
}

#[test]
fn a_failure_is_shrunk_to_its_fault_and_shown() {
    let dir = directory("shrink");
    let report = sim(&dir, "shrink failing.toml -o out/small.toml --runs 8", 0);
    assert!(report.contains("shrunk: 4 -> 1 faults"), "{report}");
    assert!(report.contains("The history of health:\n"), "{report}");
    let small = Scenario::from_toml(&read(&dir, "out/small.toml")).unwrap();
    assert_eq!(small.faults[0].fault.name(), "lose-node");
    assert!(read(&dir, "out/small.html").starts_with("<!doctype html>"));
    let text = sim(&dir, "view out/small.toml", 0);
    for part in [
        "FAIL V5",
        "FAULT node-2 is gone for good",
        "VIOLATION still waiting",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    std::fs::write(dir.join("typo.toml"), FAILING.replace("[1, 2]", "[1, 4]")).unwrap();
    let error = sim(&dir, "view typo.toml", 2);
    assert!(error.contains("of the nodes 1 to 3"), "{error}");
}

#[test]
fn the_gate_replays_the_kept_scenarios() {
    let dir = directory("gate");
    std::fs::write(dir.join("passing.toml"), swarm::draw(SHORT_SEED).to_toml()).unwrap();
    std::fs::write(dir.join("known"), "").unwrap();
    let text = sim(&dir, "gate --seeds 1 --kept . --known known", 1);
    assert!(text.contains("FAIL ./failing.toml"), "{text}");
    // No seed has run, so nothing else can have failed.
    assert_eq!(
        text.trim().lines().last(),
        Some("2 kept scenarios: 1 failed")
    );
}

#[test]
fn a_replay_tries_further_schedules() {
    let (dir, mut scenario) = (directory("schedules"), swarm::draw(SHORT_SEED));
    std::fs::write(dir.join("first.toml"), scenario.to_toml()).unwrap();
    scenario.schedule = scenario.schedule.wrapping_add(40);
    std::fs::write(dir.join("second.toml"), scenario.to_toml()).unwrap();
    // The report has the hash of the last run.
    let both = sim(&dir, "replay first.toml --schedules 2", 0);
    assert_eq!(both, sim(&dir, "replay second.toml", 0));
    assert_ne!(both, sim(&dir, "replay first.toml", 0));
}

#[test]
fn wrong_files_are_refused_and_no_scenario_is_lost() {
    let dir = directory("files");
    let recording = FlightRecorder::new(0, 1).file("\x1b[2J", types::Mono(0));
    std::fs::write(dir.join("last.flight"), recording.concat()).unwrap();
    std::fs::write(
        dir.join("planted"),
        "# Planted bug: replication-counts-diverging-fetch\n",
    )
    .unwrap();
    for (line, code, part) in [
        ("view failing.toml -o failing.toml", 2, "would replace"),
        ("view planted -o ./planted", 2, "would replace"),
        ("shrink failing.toml -o small.html", 2, "would replace"),
        ("view 0x27", 2, "draw --seed 0x27"),
        ("view last.flight", 2, "replay last.flight"),
        ("replay last.flight", 0, "\\u{1b}[2J"),
        ("replay last.flight --schedules 2", 2, "has no schedule"),
        (
            "replay planted",
            2,
            "--plant replication-counts-diverging-fetch",
        ),
        ("replay failing.toml --output json", 2, "only text"),
        ("draw --seed 7 --output json", 0, "\"seed\": 7,"),
        ("draw --seed 4e30", 2, "such as 491 or 0x1eb"),
    ] {
        let text = sim(&dir, line, code);
        assert!(text.contains(part), "{line}: {text}");
    }
    assert_eq!(read(&dir, "failing.toml"), FAILING);
}

#[test]
fn a_run_ends_in_time_or_at_a_signal_with_its_report() {
    let dir = directory("run");
    assert!(sim(&dir, "run --for 0s", 0).contains("passed: none of 0 seeds"));
    let mut run = command(&dir, "run --for 2h --nodes 1 --junit report.xml");
    let mut run = run.stdout(Stdio::null()).spawn().unwrap();
    // It makes the file when it listens for signals.
    while !dir.join("report.xml").exists() {
        assert_eq!(run.try_wait().unwrap(), None);
        std::thread::yield_now();
    }
    assert_eq!(interrupt(run), Some(130));
    assert!(read(&dir, "report.xml").contains("a signal ended the command"));
}

#[test]
fn a_hunt_ends_at_a_signal_and_goes_on() {
    let dir = directory("hunt");
    sim(&dir, "hunt --start 0 --runs 2 --nodes 1", 0);
    let state =
        || serde_json::from_str::<serde_json::Value>(&read(&dir, "failures/hunt.json")).unwrap();
    let mut hunt = command(&dir, "hunt --for 2h --nodes 1");
    let mut hunt = hunt
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(hunt.stderr.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "going on after 2 runs");
    assert_eq!(interrupt(hunt), Some(0));
    assert_eq!(state()["next"], state()["coverage"]["runs"]);
    assert!(read(&dir, "failures/coverage.txt").contains("  check L1\n"));

    // A failure of an earlier hunt counts until its file passes, wherever that hunt ran.
    let mut with_failure = state();
    let first = ottla_sim::failure::Failed {
        invariant: "V5".to_owned(),
        file: Some("elsewhere/failing.toml".to_owned()),
        ..Default::default()
    };
    with_failure["findings"]["V5"] = serde_json::json!({ "runs": 3, "first": first });
    std::fs::write(dir.join("failures/hunt.json"), with_failure.to_string()).unwrap();
    let file = dir.join("failures/failing.toml");
    std::fs::write(&file, FAILING.replace("drain_ms", "renamed_ms")).unwrap();
    let text = sim(&dir, "hunt --runs 0", 1);
    assert!(text.contains("correct or delete"), "{text}");
    std::fs::write(&file, FAILING).unwrap();
    let text = sim(&dir, "hunt --runs 0 --junit report.xml", 1);
    assert!(text.contains("3 x V5"), "{text}");
    assert!(read(&dir, "report.xml").contains("failures=\"1\""));
    let passing = swarm::draw(SHORT_SEED).to_toml();
    std::fs::write(
        &file,
        format!("# Planted bug: txn-fetch-reads-past-stable-offset\n{passing}"),
    )
    .unwrap();
    let text = sim(&dir, "hunt --runs 0", 1);
    assert!(
        text.contains("a hunt with `--plant txn-fetch-reads-past-stable-offset`"),
        "{text}"
    );
    std::fs::write(&file, passing).unwrap();
    let text = sim(&dir, "hunt --runs 0", 0);
    assert!(text.contains("failing.toml passes now"), "{text}");
}
