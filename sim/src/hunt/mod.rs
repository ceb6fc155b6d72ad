//! Looks for new failures for some time.
//!
//! After the first few, about half of the runs are new seeds. The others change the faults of runs
//! that have reached a new point of [`crate::coverage`] or a rare branch, and often aim one at that branch.
//! Of each kind of failure, the first is shrunk
//! and written down, and the others are counted.

mod state;
mod vary;

use std::collections::btree_map::Entry;
use std::fmt;
use std::io::ErrorKind;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use clap::Args;
use world::TraceOptions;

pub use self::state::{Finding, Tally};
use self::state::{Job, State};
use crate::cli::{SimError, planted, program, read_scenario, seed, unix_seconds};
use crate::coverage::{Coverage, points};
use crate::failure::{Failed, kind_of, planted_in, write};
use crate::panics::Uncaught;
use crate::progress::Progress;
use crate::run::{RunFailure, record, run_scenario};
use crate::shrink::{Effort, Shrunk, shrink};
use crate::{junit, stop, swarm};

/// How often the state is saved.
const SAVE_EVERY: Duration = Duration::from_secs(30);

/// The options of `hunt`.
#[derive(Debug, Args)]
pub struct Hunt {
    /// For how long: `90s`, `10m` or `2h`.
    #[arg(long = "for", value_name = "TIME", default_value = "10m", value_parser = stop::duration)]
    time: Duration,
    /// End after this number of runs, even if time is left.
    #[arg(long, value_name = "N")]
    runs: Option<u64>,
    /// The first seed. Without it, the hunt goes on where the last one ended, or starts where none has.
    #[arg(long, value_name = "SEED", value_parser = seed)]
    start: Option<u64>,
    /// Number of threads.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1024))]
    threads: u64,
    #[command(flatten)]
    choices: swarm::Choices,
    /// Directory for the files of failures, the coverage, and the state of the hunt.
    #[arg(long, value_name = "DIR", default_value = "failures")]
    failures: PathBuf,
    /// Also write the result to this file, as JUnit XML.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

/// The result of a hunt. All but `runs` and `seconds` include the hunts that it has resumed.
#[derive(Debug)]
pub struct Hunted {
    /// The number of runs.
    pub runs: u64,
    /// Real time in seconds.
    pub seconds: f64,
    /// The runs of seeds.
    pub drawn: Tally,
    /// The runs of variations.
    pub varied: Tally,
    /// What the runs have reached.
    pub coverage: Coverage,
    /// The kinds of failures.
    pub findings: Vec<Finding>,
}

struct Hunter<'a> {
    args: &'a Hunt,
    begun: Instant,
    shared: Mutex<Shared>,
}

struct Shared {
    state: State,
    progress: Progress,
    /// How many runs this hunt has started.
    runs: u64,
    saved: Instant,
}

/// Hunts until the time is over or a signal comes.
///
/// # Errors
/// The directory cannot be read or written.
pub fn hunt(args: &Hunt) -> Result<Hunted, SimError> {
    args.choices.check()?;
    stop::at_a_signal();
    let progress = Progress::new();
    let state = resume(args, &progress)?;
    // Find out before the runs whether the files can be written.
    state.save(&args.failures)?;
    args.junit.iter().try_for_each(|path| write(path, ""))?;
    let hunter = Hunter {
        args,
        begun: Instant::now(),
        shared: Mutex::new(Shared {
            state,
            progress,
            runs: 0,
            saved: Instant::now(),
        }),
    };
    let ended = std::thread::scope(|scope| {
        let work = || {
            let _uncaught = Uncaught(None);
            hunter.work().inspect_err(|_| stop::ask())
        };
        let threads: Vec<_> = (0..args.threads).map(|_| scope.spawn(work)).collect();
        (threads.into_iter())
            .try_for_each(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)))
    });
    let seconds = hunter.begun.elapsed().as_secs_f64();
    let Shared { state, runs, .. } = hunter.shared.into_inner().expect("no thread has panicked");
    state.save(&args.failures).and(ended)?;
    let findings: Vec<_> = state.findings.into_values().collect();
    if let Some(path) = &args.junit {
        let failed: Vec<_> = findings.iter().map(|it| it.first.clone()).collect();
        write(path, &junit::report("hunt", seconds, &failed, &[]))?;
    }
    Ok(Hunted {
        runs,
        seconds,
        drawn: state.drawn,
        varied: state.varied,
        coverage: state.coverage,
        findings,
    })
}

fn resume(args: &Hunt, progress: &Progress) -> Result<State, SimError> {
    let checksum = crate::program::checksum()?;
    let setup = format!("{} {checksum:08x}{}", program(), args.choices);
    let mut state = State::load(&args.failures)?.unwrap_or_else(|| {
        // A million seeds further on with each second.
        State::starting_at(unix_seconds() * 1_000_000)
    });
    state.next = args.start.unwrap_or(state.next);
    if state.setup == setup {
        progress.print(&format!("going on after {} runs\n", state.coverage.runs));
    } else {
        // Other code has other points. The failures are tried again in any case.
        let findings = std::mem::take(&mut state.findings);
        state = State::starting_at(state.next);
        (state.setup, state.findings) = (setup, findings);
    }
    (state.findings).retain(|_, finding| is_open(&mut finding.first, &args.failures, progress));
    Ok(state)
}

/// Whether a failure of an earlier hunt still counts. It does until its file is deleted, or passes
/// with the planted bug that it was found with.
fn is_open(failed: &mut Failed, dir: &Path, progress: &Progress) -> bool {
    // That hunt may have had another working directory, and the directory may have moved.
    for path in [&mut failed.file, &mut failed.page].into_iter().flatten() {
        let name = Path::new(path).file_name().unwrap_or_default();
        *path = dir.join(name).display().to_string();
    }
    let Some(file) = &failed.file else {
        return false;
    };
    let fails = |it| {
        run_scenario(&it, TraceOptions::default())
            .0
            .failure
            .is_some()
    };
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let bug = planted_in(&text);
    let (counts, news) = match read_scenario(Path::new(file)).map(fails) {
        Ok(true) => return true,
        Ok(false) if bug != planted() => {
            let bug = bug.map_or("no planted bug".to_owned(), |it| format!("`--plant {it}`"));
            let news = format!(
                "{file} counts until you delete it, or until it passes in a hunt with {bug}"
            );
            (true, news)
        }
        Ok(false) => (false, format!("{file} passes now")),
        Err(SimError::File(_, error)) if error.kind() == ErrorKind::NotFound => (
            false,
            format!("{file} was deleted, so its failure no longer counts"),
        ),
        Err(error) => (
            true,
            format!("{error}\nIts failure counts until you correct or delete the file."),
        ),
    };
    progress.print(&(news + "\n"));
    counts
}

impl Hunter<'_> {
    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().expect("no thread has panicked")
    }

    fn is_over(&self) -> bool {
        stop::is_asked() || self.begun.elapsed() >= self.args.time
    }

    fn next_job(&self) -> Option<Job> {
        let mut shared = self.shared();
        if self.is_over() || Some(shared.runs) == self.args.runs {
            return None;
        }
        shared.runs += 1;
        Some(shared.state.next_job(&self.args.choices))
    }

    fn work(&self) -> Result<(), SimError> {
        while let Some(job) = self.next_job() {
            let (outcome, recording) = record(&job.scenario);
            let points = points(&outcome, &recording);
            drop(recording);
            self.shared()
                .state
                .count(&job, points, outcome.failure.is_some());
            if let Some(failure) = outcome.failure {
                self.found(&job, failure)?;
            }
            self.report()?;
        }
        Ok(())
    }

    fn found(&self, job: &Job, failure: RunFailure) -> Result<(), SimError> {
        let (mut kind, scenario) = (kind_of(&failure.violation), &job.scenario);
        // The failure of a planted bug must not hide a real one of the same kind.
        kind.extend(planted().map(|bug| format!(" with {bug}")));
        let whole = Shrunk {
            scenario: scenario.clone(),
            failure,
            runs: 0,
        };
        let name = match job.is_varied {
            true => format!("{:#x}-varied-{:x}", scenario.seed, job.number),
            false => format!("{:#x}", scenario.seed),
        };
        // The entry comes first, so that no other thread shrinks the same kind meanwhile. It has a
        // file from the start, because the process can be killed while it shrinks.
        let file = match self.shared().state.findings.entry(kind.clone()) {
            Entry::Occupied(mut known) => {
                known.get_mut().runs += 1;
                return Ok(());
            }
            Entry::Vacant(place) => {
                let mut first = Failed::new(scenario, &whole);
                let file = first.write_in(&self.args.failures, &name, scenario)?;
                place.insert(Finding { runs: 1, first });
                file
            }
        };
        let shrunk = shrink(scenario, &whole.failure, Effort::default(), &|| {
            self.is_over()
        });
        let mut failed = Failed::new(scenario, &shrunk);
        let saved = failed.save_explained(&shrunk.scenario, &file);
        let mut shared = self.shared();
        shared
            .progress
            .print(&failed.report(saved.as_deref().unwrap_or_default()));
        (shared.state.findings.entry(kind)).and_modify(|it| it.first = failed);
        saved.and_then(|_| shared.state.save(&self.args.failures))
    }

    fn report(&self) -> Result<(), SimError> {
        let Shared {
            state,
            progress,
            runs,
            saved,
        } = &mut *self.shared();
        progress.update(|seconds| {
            format!(
                "{:.0} s left, {runs} runs, {:.1}/s, {} points, {:.1} % of runs new, {} failures",
                (self.args.time.as_secs_f64() - seconds).max(0.0),
                *runs as f64 / seconds,
                state.coverage.points.len(),
                100.0 * state.coverage.chance_of_news(),
                state.findings.len()
            )
        });
        if saved.elapsed() >= SAVE_EVERY {
            *saved = Instant::now();
            state.save(&self.args.failures)?;
        }
        Ok(())
    }
}

impl fmt::Display for Hunted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (runs, seconds) = (self.runs, self.seconds);
        let rate = runs as f64 / seconds.max(1e-3);
        writeln!(f, "{runs} runs in {seconds:.0} s ({rate:.1} runs/s)")?;
        writeln!(
            f,
            "all hunts in this directory (runs, with a new point, failed):"
        )?;
        for (name, it) in [("drawn", self.drawn), ("varied", self.varied)] {
            writeln!(
                f,
                "  {name:<7} {:>5} {:>5} {:>5}",
                it.runs, it.with_news, it.failed
            )?;
        }
        f.write_str(&self.coverage.summary())?;
        f.write_str(&self.coverage.branches().summary())?;
        writeln!(f, "kinds of failures: {}", self.findings.len())?;
        for Finding { runs, first } in &self.findings {
            let file = first.file.as_deref().unwrap_or("not saved");
            let name = crate::oracles::name_of(&first.invariant);
            writeln!(f, "  {runs:>5} x {} {name}: {file}", first.invariant)?;
        }
        Ok(())
    }
}
