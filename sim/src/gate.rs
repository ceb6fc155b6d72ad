//! The gate that each change must pass.
//!
//! It always runs the same seeds, so that a change is judged by nothing but itself. [`crate::hunt`] runs seeds that
//! nobody has run before.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::TraceOptions;
use crate::campaign::{Campaign, Report, merge, run_with};
use crate::cli::{SimError, read_scenario};
use crate::faults::Fault;
use crate::known::Known;
use crate::range::in_threads;
use crate::run::run_scenario;

/// The options of `gate`.
#[derive(Debug, Args)]
pub struct Gate {
    /// Number of seeds, from 0 on.
    #[arg(long, value_name = "N", default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Number of threads.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1024))]
    threads: u64,
    /// Directory for the files of failures.
    #[arg(long, value_name = "DIR", default_value = "failures")]
    failures: PathBuf,
    /// The list of seeds that fail because of a known bug.
    #[arg(long, value_name = "FILE", default_value = "sim/known.toml")]
    known: PathBuf,
    /// Directory of the scenarios that have failed once.
    #[arg(long, value_name = "DIR", default_value = "sim/seeds")]
    kept: PathBuf,
}

/// Runs the gate: the kept scenarios, the first seeds, and all that are on the list. Everything must have been
/// exercised. Returns the result as text, and whether the change may pass.
///
/// # Errors
/// The list or a kept scenario cannot be read, or none is kept.
pub fn gate(args: &Gate) -> Result<(String, bool), SimError> {
    let known =
        Known::read(&args.known).map_err(|error| SimError::File(args.known.clone(), error))?;
    let mut report = Report::default();
    let (replayed, kept_pass) = replay_kept(&args.kept, &known, &mut report)?;
    if !kept_pass {
        return Ok((replayed, false));
    }
    let campaign = Campaign {
        failures: Some(args.failures.clone()),
        shrink: true,
        ..Campaign::new(0, args.seeds)
    };
    merge(&mut report, in_threads(&campaign, args.threads));
    for seed in known.seeds().filter(|seed| *seed >= args.seeds) {
        merge(&mut report, run_with(&Campaign::new(seed, 1), |_| {}));
    }
    let (verdict, mut is_good) = verdict(&report, &known);
    let mut text = report.summary();
    for seed in known.pass_again(&report) {
        let _ = writeln!(
            text,
            "seed {seed:#x} passes again: take it off {}",
            args.known.display()
        );
    }
    for hole in report.holes() {
        let _ = writeln!(text, "never exercised: {hole}");
        is_good = false;
    }
    Ok((text + &replayed + &verdict, is_good))
}

/// Returns the result as text, and whether only known bugs showed. Their faults count in `report`: a story
/// has only a few of the first seeds, and each new story gives it others.
fn replay_kept(dir: &Path, known: &Known, report: &mut Report) -> Result<(String, bool), SimError> {
    let listed: std::io::Result<Vec<PathBuf>> =
        std::fs::read_dir(dir).and_then(|all| all.map(|it| Ok(it?.path())).collect());
    let mut files = listed.map_err(|error| SimError::File(dir.to_owned(), error))?;
    files.retain(|file| file.extension().is_some_and(|it| it == "toml"));
    files.sort();
    if files.is_empty() {
        let text = format!(
            "{} has no scenario: name another directory with --kept",
            dir.display()
        );
        return Err(SimError::Usage(text));
    }
    let (mut text, mut failed) = (String::new(), 0);
    for file in &files {
        let scenario = read_scenario(file)?;
        let (outcome, _) = run_scenario(&scenario, TraceOptions::default());
        for fault in Fault::effects() {
            if let Some(times) = outcome.exercised.get(fault) {
                *report.exercised.entry(fault.to_owned()).or_default() += times;
            }
        }
        if let Some(violation) = outcome.failure.map(|it| it.violation)
            && known.bug(scenario.seed, violation.invariant).is_none()
        {
            failed += 1;
            let _ = writeln!(text, "FAIL {}: {violation}", file.display());
        }
    }
    let _ = writeln!(text, "{} kept scenarios: {failed} failed", files.len());
    Ok((text, failed == 0))
}

fn verdict(report: &Report, known: &Known) -> (String, bool) {
    let news = known.news(report).len();
    let mut text = format!(
        "{} seeds from {:#x}: {} failed, {news} of them new\n",
        report.seeds,
        report.start,
        report.failed.len()
    );
    for failed in &report.failed {
        if let Some(bug) = known.bug(failed.seed, &failed.invariant) {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "known: seed {:#x}: {}", failed.seed, bug.found);
        }
    }
    (text, news == 0)
}
