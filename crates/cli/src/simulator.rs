//! `ottla sim`: runs the simulator and prints its results.

use std::collections::BTreeMap;
use std::io::{self, Write};

use admin::exit::{Exit, Failure};
use admin::output::{self, Output, rows};
use anyhow::{Context as _, Result};
use clap::Args;
use sim::cli::{Done, SimError};
use sim::failure::Failed;
use sim::meta::Verdict;

/// Test the broker in a simulation with faults.
///
/// The real broker and real clients run with a simulated clock, network and disks. Load and faults are drawn from a
/// seed. The same seed always gives the same run.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla sim run
  ottla sim draw --seed 7 > scenario.toml
  ottla sim view scenario.toml")]
pub struct SimArgs {
    #[command(subcommand)]
    command: sim::cli::Command,
}

rows! {
    /// The result of many seeds.
    struct SimReport {
        /// The first seed.
        start: u64,
        /// Number of seeds.
        seeds: u64,
        /// The seeds that failed.
        failed: Vec<FailedSeed>,
        /// How often each fault or event occurred.
        exercised: BTreeMap<String, u64>,
        /// In how many seeds each fault or event occurred.
        exercised_in: BTreeMap<String, u64>,
        /// How often each invariant was checked.
        evaluations: BTreeMap<String, u64>,
        /// Faults that never occurred and invariants that were never checked.
        holes: Vec<String>,
        /// Number of events.
        events: u64,
        /// Simulated time in seconds.
        simulated_s: f64,
        /// Real time in milliseconds.
        took_ms: f64,
    }
    /// A seed that failed.
    struct FailedSeed {
        /// The seed.
        seed: u64,
        /// Id of the broken invariant.
        invariant: String,
        /// What happened.
        detail: String,
        /// Number of faults before those that the failure does not need were removed.
        faults_before: Option<usize>,
        /// The remaining faults.
        faults: Vec<String>,
        /// The file for `ottla sim replay`.
        file: Option<String>,
        /// The page for a browser.
        page: Option<String>,
    }
    /// The result of a hunt.
    struct SimHunt {
        /// Number of runs.
        runs: u64,
        /// Number of runs of all hunts in this directory.
        all_runs: u64,
        /// Number of points that they have reached.
        points: usize,
        /// Estimate of the chance that the next run reaches a new point.
        chance_of_news: f64,
        /// The kinds of failures.
        found: Vec<SimFinding>,
        /// Real time in milliseconds.
        took_ms: f64,
    }
    /// A kind of failure.
    struct SimFinding {
        /// How many runs have failed like this.
        runs: u64,
        /// The first of them.
        first: FailedSeed,
    }
    /// A run that was shown.
    struct SimView {
        /// The broken invariant, and what happened; null if the run passed.
        failure: Option<String>,
        /// Number of recorded events.
        events: usize,
        /// The page that was written.
        page: Option<String>,
        /// The run as text, or what was written.
        lines: Vec<String>,
    }
    /// The result of shrinking.
    struct SimShrink {
        /// The smaller failure; null if the scenario passes.
        failed: Option<FailedSeed>,
    }
    /// The result of a replay.
    struct SimReplay {
        /// Whether no invariant was broken.
        passed: bool,
        /// The broken invariant, and what happened.
        failure: Option<String>,
        /// Simulated time of the failure in seconds.
        failed_at_s: Option<f64>,
        /// Number of events.
        events: u64,
        /// Hash of all events, in hexadecimal.
        hash: String,
        /// The last events, with `--trace`.
        trace: Vec<String>,
    }
    /// The replay of a flight recording.
    struct SimFlight {
        /// Whether no step has failed or differed.
        passed: bool,
        /// What went wrong, and in which step.
        failure: Option<String>,
        /// Which node has written the recording, when, and why.
        description: String,
        /// Number of steps.
        steps: u64,
        /// Number of partitions that have steps.
        partitions: usize,
        /// What the recording lacks, and failures of the node that the replay does not repeat.
        notes: Vec<String>,
        /// The last steps.
        trace: Vec<String>,
    }
    /// The comparison of two runs of one seed.
    struct SimMeta {
        /// The seed.
        seed: u64,
        /// Whether both runs were the same.
        same: bool,
        /// Number of events, if both runs were the same.
        events: Option<u64>,
        /// Hash of all events in hexadecimal, if both runs were the same.
        hash: Option<String>,
        /// The first difference is between the event with the first number and that with the second.
        window: Vec<u64>,
        /// Some events before the difference.
        before: Vec<String>,
        /// The event of the first run at the difference; null if that run had ended.
        first: Option<String>,
        /// The event of the second run at the difference; null if that run had ended.
        second: Option<String>,
    }
    /// Which planted bugs are found.
    struct SimScoreboard {
        /// Largest number of seeds for each bug.
        seeds: u64,
        /// The first seed.
        start: u64,
        /// Seeds that failed although no bug was planted.
        control: Vec<u64>,
        /// The bugs.
        bugs: Vec<SimBug>,
    }
    /// A planted bug.
    struct SimBug {
        /// Name of the bug.
        bug: String,
        /// Description of the bug.
        what: String,
        /// Number of seeds that it got.
        seeds: u64,
        /// Number of seeds that found it.
        finds: u64,
        /// Number of seeds until it was found; null if it was not found.
        found_after: Option<u64>,
        /// Id of the invariant that it broke first.
        invariant: Option<String>,
        /// Whether it was expected to break this invariant.
        expected: Option<bool>,
    }
}

/// Runs the simulator. `log` filters the broker's log in a replay.
pub fn run(args: &SimArgs, log: Option<&str>, output: Output) -> Result<Exit> {
    sim::tripwire::switch_off();
    let done = sim::cli::run(&args.command, log.unwrap_or("info")).map_err(failure)?;
    match &done {
        Done::Run(ran) => {
            let report = &ran.report;
            let shown = SimReport {
                start: report.start,
                seeds: report.seeds,
                failed: report.failed.iter().map(failed_seed).collect(),
                exercised: report.exercised.clone(),
                exercised_in: report.exercised_in.clone(),
                evaluations: report.evaluations.clone(),
                holes: report.holes(),
                events: report.events,
                simulated_s: report.simulated_s,
                took_ms: (ran.seconds * 1000.0).round(),
            };
            output::value(output, &shown, &done.text())?;
        }
        Done::Hunt(hunted) => {
            let found = hunted.findings.iter().map(|finding| SimFinding {
                runs: finding.runs,
                first: failed_seed(&finding.first),
            });
            let shown = SimHunt {
                runs: hunted.runs,
                all_runs: hunted.coverage.runs,
                points: hunted.coverage.points.len(),
                chance_of_news: hunted.coverage.chance_of_news(),
                found: found.collect(),
                took_ms: (hunted.seconds * 1000.0).round(),
            };
            output::value(output, &shown, &done.text())?;
        }
        Done::View {
            failure,
            events,
            page,
            text,
        } => {
            let shown = SimView {
                failure: failure.clone(),
                events: *events,
                page: page.as_ref().map(|it| it.display().to_string()),
                lines: text.lines().map(str::to_owned).collect(),
            };
            output::value(output, &shown, text)?;
        }
        Done::Shrink(failed) => {
            let failed = failed.as_deref().map(failed_seed);
            output::value(output, &SimShrink { failed }, &done.text())?;
        }
        Done::Replay(replayed) => {
            let shown = SimReplay {
                passed: replayed.failure.is_none(),
                failure: replayed.failure.as_ref().map(|(what, _)| what.clone()),
                failed_at_s: replayed.failure.as_ref().map(|(_, at)| *at),
                events: replayed.events,
                hash: format!("{:#x}", replayed.hash),
                trace: replayed.tail.clone(),
            };
            output::value(output, &shown, &done.text())?;
        }
        Done::Flight(flight) => {
            let shown = SimFlight {
                passed: flight.failure.is_none(),
                failure: flight.failure.clone(),
                description: flight.description.clone(),
                steps: flight.steps,
                partitions: flight.partitions,
                notes: flight.notes.clone(),
                trace: flight.tail.clone(),
            };
            output::value(output, &shown, &done.text())?;
        }
        Done::Draw(scenario) => output::value(output, scenario, &done.text())?,
        Done::Meta { seed, verdict } => {
            output::value(output, &compared(*seed, verdict), &done.text())?;
        }
        Done::Scoreboard(board) => {
            let bugs = board.rows.iter().map(|(bug, tally)| {
                let first = tally.first.as_ref();
                SimBug {
                    bug: bug.name.to_owned(),
                    what: bug.what.to_owned(),
                    seeds: tally.seeds,
                    finds: tally.finds(),
                    found_after: first.map(|it| it.after),
                    invariant: first.map(|it| it.invariant.clone()),
                    expected: first.map(|it| bug.expected.contains(&it.invariant.as_str())),
                }
            });
            let shown = SimScoreboard {
                seeds: board.seeds,
                start: board.start,
                control: board.control.iter().map(|(seed, _)| *seed).collect(),
                bugs: bugs.collect(),
            };
            output::value(output, &shown, &done.text())?;
        }
        // The parent process reads this text.
        Done::Child(text) => io::stdout().lock().write_all(text.as_bytes())?,
    }
    Ok(match &done {
        Done::Run(ran) if ran.is_only_interrupted() => Exit::Interrupted,
        _ if done.is_good() => Exit::Ok,
        _ => Exit::Failed,
    })
}

fn failed_seed(failed: &Failed) -> FailedSeed {
    FailedSeed {
        seed: failed.seed,
        invariant: failed.invariant.clone(),
        detail: failed.detail.clone(),
        faults_before: failed.shrunk.map(|gain| gain.0.faults),
        faults: failed.faults.clone(),
        file: failed.file.clone(),
        page: failed.page.clone(),
    }
}

fn compared(seed: u64, verdict: &Verdict) -> SimMeta {
    let blank = SimMeta {
        seed,
        same: false,
        events: None,
        hash: None,
        window: Vec::new(),
        before: Vec::new(),
        first: None,
        second: None,
    };
    match verdict {
        Verdict::Same { events, hash } => SimMeta {
            same: true,
            events: Some(*events),
            hash: Some(format!("{hash:#x}")),
            ..blank
        },
        Verdict::Different {
            window,
            before,
            first,
            second,
        } => SimMeta {
            window: vec![window.start, window.end],
            before: before.clone(),
            first: first.clone(),
            second: second.clone(),
            ..blank
        },
    }
}

fn failure(error: SimError) -> anyhow::Error {
    let text = error.to_string();
    match error {
        SimError::File(path, error) => Err::<(), _>(error)
            .with_context(|| path.display().to_string())
            .expect_err("it is an error"),
        SimError::Scenario(..) => Failure::lines(Exit::Usage, text)
            .next("`ottla sim draw --seed 1` prints a valid scenario")
            .into(),
        SimError::Recording(..)
        | SimError::Seeds
        | SimError::Usage(_)
        | SimError::Log(_)
        | SimError::NoSuchBug(_) => Failure::usage(text).into(),
        SimError::NotBuiltIn => Failure::new(Exit::Precondition, text)
            .next("run `cargo xtask plant sim scoreboard` there")
            .into(),
        SimError::Meta(_) => Failure::lines(Exit::Failed, text).into(),
    }
}
