//! The command `run`: runs a range of seeds, and ends with the verdict.

use std::fmt::{self, Formatter};
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use clap::Args;

use crate::campaign::{Campaign, Report, merge, run_with};
use crate::cli::{SimError, planted, seed};
use crate::failure::write;
use crate::oracles::name_of;
use crate::panics::{self, Uncaught};
use crate::progress::Progress;
use crate::{junit, stop, swarm};

/// The number of seeds without `--seeds` and `--for`.
const SEEDS: u64 = 100;
/// So many seeds of the general swarm almost always exercise everything.
const CAMPAIGN_SEEDS: u64 = 10_000;
/// So many failures are listed again before the verdict.
const FAILURES_LISTED: usize = 10;

/// The options of `run`.
#[derive(Debug, Args)]
pub struct Run {
    /// Number of seeds. The default is 100, or no limit with --for.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// The first seed. `today` is the same all day (UTC), and a million seeds further each day.
    #[arg(long, value_name = "SEED", default_value = "0", value_parser = seed)]
    start: u64,
    /// Run only this seed.
    #[arg(long, value_name = "SEED", value_parser = seed, conflicts_with_all = ["seeds", "start"])]
    seed: Option<u64>,
    /// End after this time: `90s`, `10m` or `2h`.
    #[arg(long = "for", value_name = "TIME", value_parser = stop::duration)]
    time: Option<Duration>,
    /// Number of threads.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1024))]
    threads: u64,
    #[command(flatten)]
    choices: swarm::Choices,
    /// Directory for the files of failures.
    #[arg(long, value_name = "DIR", default_value = "failures")]
    failures: PathBuf,
    /// Do not remove what a failure does not need.
    #[arg(long)]
    no_shrink: bool,
    /// Fail if a kind of fault, an invariant or a common point was never exercised, and list them.
    /// A run of 10,000 seeds or more does that anyway, unless options change its scenarios or plant a bug.
    #[arg(long)]
    no_holes: bool,
    /// Print how often each fault occurred, and how often each invariant was checked.
    #[arg(long)]
    counts: bool,
    /// Count what the runs reach, and write all points to this file.
    #[arg(long, value_name = "FILE")]
    coverage: Option<PathBuf>,
    /// Also write the result to this file, as JUnit XML.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

/// The result of `run`.
#[derive(Debug, Default)]
pub struct Ran {
    /// The result of all seeds.
    pub report: Report,
    /// Real time in seconds.
    pub seconds: f64,
    /// What was never exercised, if that fails the run.
    holes: Vec<String>,
    is_interrupted: bool,
    shows_counts: bool,
}

pub(crate) fn run(args: &Run) -> Result<Ran, SimError> {
    let start = args.seed.unwrap_or(args.start);
    let seeds = (args.seed.map(|_| 1).or(args.seeds))
        .unwrap_or(args.time.map_or(SEEDS, |_| u64::MAX - start));
    if start.checked_add(seeds).is_none() {
        return Err(SimError::Seeds);
    }
    args.choices.check()?;
    stop::at_a_signal();
    // Find out before the runs whether the files can be written.
    for path in args.coverage.iter().chain(&args.junit) {
        write(path, "")?;
    }
    let begun = Instant::now();
    let campaign = Campaign {
        failures: Some(args.failures.clone()),
        shrink: !args.no_shrink,
        choices: args.choices.clone(),
        coverage: args.coverage.is_some(),
        until: args.time.and_then(|it| begun.checked_add(it)),
        ..Campaign::new(start, seeds)
    };
    let report = in_threads(&campaign, args.threads);
    let ran = Ran {
        seconds: begun.elapsed().as_secs_f64(),
        holes: match args.no_holes || must_be_whole(&report, &args.choices) {
            true => report.holes(),
            false => Vec::new(),
        },
        is_interrupted: stop::is_asked() && report.seeds < seeds,
        shows_counts: args.counts,
        report,
    };
    if let Some(path) = &args.coverage {
        write(path, &ran.report.coverage.table())?;
    }
    if let Some(path) = &args.junit {
        let mut holes = ran.holes.clone();
        let done = ran.report.seeds;
        let rest = format!("the seeds after the first {done}, because a signal ended the command");
        holes.extend(ran.is_interrupted.then_some(rest));
        let text = junit::report("run", ran.seconds, &ran.report.failed, &holes);
        write(path, &text)?;
    }
    Ok(ran)
}

/// A planted bug can end most runs early, or keep something from happening.
fn must_be_whole(report: &Report, choices: &swarm::Choices) -> bool {
    report.seeds >= CAMPAIGN_SEEDS && choices.is_general() && planted().is_none()
}

/// Runs a campaign in some threads, each of which takes every so many-th seed.
pub(crate) fn in_threads(campaign: &Campaign, threads: u64) -> Report {
    panics::quiet();
    let progress = Mutex::new((Progress::new(), 0_u64, 0_u64));
    let after_seed = |failure: Option<&str>| {
        let (progress, done, failed) = &mut *progress.lock().expect("printing does not panic");
        *done += 1;
        if let Some(failure) = failure {
            *failed += 1;
            progress.print(failure);
        }
        progress.update(|seconds| {
            let rate = *done as f64 / seconds;
            let seeds = match campaign
                .until
                .map(|it| it.saturating_duration_since(Instant::now()))
            {
                Some(left) => format!("{} s left, {done}", left.as_secs()),
                None => format!("{done} of {}", campaign.seeds),
            };
            format!("{seeds} seeds, {failed} failed, {rate:.1} seeds/s")
        });
    };
    let after_seed = &after_seed;
    let reports: Vec<Report> = std::thread::scope(|scope| {
        let parts = (0..threads.min(campaign.seeds)).map(|thread| {
            let part = Campaign {
                seeds: (campaign.seeds - thread).div_ceil(threads),
                start: campaign.start + thread,
                step: threads,
                ..campaign.clone()
            };
            scope.spawn(move || {
                let _uncaught = Uncaught(None);
                run_with(&part, after_seed)
            })
        });
        let parts: Vec<_> = parts.collect();
        let joined = parts.into_iter().map(|part| part.join());
        joined
            .map(|report| report.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    });
    let mut report = Report {
        start: campaign.start,
        ..Report::default()
    };
    for part in reports {
        merge(&mut report, part);
    }
    report
}

impl Ran {
    pub(crate) fn is_good(&self) -> bool {
        self.report.failed.is_empty() && self.holes.is_empty() && !self.is_interrupted
    }

    /// Whether a signal has ended the command before its last seed, and no seed has failed.
    #[must_use]
    pub fn is_only_interrupted(&self) -> bool {
        self.is_interrupted && self.report.failed.is_empty()
    }

    fn counts(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "faults and events (how often, in how many seeds):")?;
        for (what, times) in &self.report.exercised {
            let seeds = self.report.exercised_in.get(what).copied().unwrap_or(0);
            writeln!(f, "  {what:<24} {times:>9} {seeds:>7}")?;
        }
        writeln!(f, "invariants (how often checked):")?;
        for (id, times) in &self.report.evaluations {
            writeln!(f, "  {id:<4} {:<28} {times:>9}", name_of(id))?;
        }
        Ok(())
    }
}

impl fmt::Display for Ran {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (report, seconds) = (&self.report, self.seconds);
        if self.shows_counts {
            self.counts(f)?;
        }
        if report.coverage.runs > 0 {
            f.write_str(&report.coverage.summary())?;
        }
        f.write_str(&report.summary())?;
        for hole in &self.holes {
            writeln!(f, "never exercised: {hole}")?;
        }
        for failed in report.failed.iter().take(FAILURES_LISTED) {
            let (seed, id) = (failed.seed, &failed.invariant);
            let file = failed.file.as_deref().unwrap_or("not saved");
            writeln!(f, "seed {seed:#x} breaks {id} {}: {file}", name_of(id))?;
        }
        if let Some(bug) = planted().filter(|_| report.failed.is_empty()) {
            writeln!(
                f,
                "no seed found {bug}; `ottla-sim scoreboard --only {bug}` looks for one that does"
            )?;
        }
        let failed = match report.failed.len() {
            0 => "none".to_owned(),
            count => count.to_string(),
        };
        let verdict = match (report.failed.is_empty(), self.is_interrupted) {
            (true, true) => "stopped by a signal",
            (false, true) => "FAILED, and stopped by a signal",
            (false, false) => "FAILED",
            (true, false) if self.holes.is_empty() => "passed",
            (true, false) => "FAILED by holes in its coverage",
        };
        writeln!(
            f,
            "{verdict}: {failed} of {} seeds from {:#x} failed, in {seconds:.1} s ({:.1} seeds/s, {} events, {:.0} s simulated)",
            report.seeds,
            report.start,
            report.seeds as f64 / seconds.max(1e-3),
            report.events,
            report.simulated_s,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_run_of_the_general_swarm_must_have_no_holes() {
        let (mut report, mut choices) = (Report::default(), swarm::Choices::default());
        report.seeds = CAMPAIGN_SEEDS - 1;
        assert!(!must_be_whole(&report, &choices));
        report.seeds += 1;
        assert!(must_be_whole(&report, &choices));
        choices.nodes = Some(1);
        assert!(!must_be_whole(&report, &choices));
    }

    #[test]
    fn a_short_summary_ends_with_the_verdict() {
        let mut ran = Ran::default();
        (ran.report.seeds, ran.report.events) = (2, 12_345);
        ran.report.exercised.insert("kill".to_owned(), 7);
        let text = ran.to_string();
        let verdict = "passed: none of 2 seeds from 0x0 failed, in 0.0 s (2000.0 seeds/s, 12345 events, 0 s simulated)";
        assert!(text.starts_with("exercised: 1 of "), "{text}");
        assert_eq!(text.lines().skip(3).collect::<Vec<_>>(), [verdict]);
        ran.shows_counts = true;
        assert!(ran.to_string().contains("\n  kill "));
    }
}
