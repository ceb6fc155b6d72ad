//! Measures the explanations on planted bugs: is the faulty step on the first screen?
//!
//! The screen knows nothing of a planted bug. The trial finds the faulty step apart from it: it switches
//! the bug off after its place has been reached so many times, and bisects that number. Up to that
//! moment, the run stays the same.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use clap::Args;
use world::{Event, TraceOptions};

use super::Explained;
use crate::cli::{SimError, read_scenario};
use crate::failure::write;
use crate::planted::{self, activate, is_built_in, was_reached};
use crate::recording::What;
use crate::run::{Outcome, run_listened, run_scenario};
use crate::scenario::Scenario;
use crate::shrink::{Effort, shrink};

/// Of each of ten families, the rarest bug that 3 % of the seeds found on the scoreboard of `d00dbf84`.
/// The first name decides a tie.
const BUGS: [&str; 10] = [
    "replication-ignores-joining-replica",
    "quorum-counts-unchecked-fetch",
    "controller-assigns-producer-ids-twice",
    "storage-recovery-skips-checksum",
    "journal-drops-entries-before-sync",
    "compaction-drops-last-batch-of-producer",
    "group-offset-expires-during-transaction",
    "txn-failed-marker-is-not-repeated",
    "share-renewal-does-nothing",
    "security-throttled-connection-is-not-muted",
];

/// A line shows a step if it is on the same machine, and from so long before to so long after it.
/// A request arrives before the poll that decides, and an answer or a log line follows it.
const WINDOW_NS: std::ops::RangeInclusive<i64> = -2_000_000..=20_000_000;

/// A change of the code shifts the schedule, so a scenario that was kept gets so many.
const SCHEDULES: usize = 10;

/// The options of `screens`.
#[derive(Debug, Args)]
pub(crate) struct Screens {
    /// The planted bugs.
    #[arg(long, value_name = "BUGS", value_delimiter = ',', default_values = BUGS)]
    only: Vec<String>,
    /// The largest number of seeds for each bug.
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    seeds: u64,
    /// Directory for the scenarios. One that is there and still fails is used again.
    #[arg(long, value_name = "DIR", default_value = "failures")]
    failures: PathBuf,
    #[command(flatten)]
    effort: Effort,
}

/// The time and the machine of a poll that has reached the place of the bug.
type Moment = (u64, usize);

pub(crate) fn run(args: &Screens) -> Result<String, SimError> {
    if !is_built_in() {
        return Err(SimError::NotBuiltIn);
    }
    let is_known = |name: &&String| planted::BUGS.iter().any(|it| it.name == *name);
    if let Some(name) = args.only.iter().find(|it| !is_known(it)) {
        return Err(SimError::NoSuchBug(name.clone()));
    }
    crate::panics::quiet();
    // Writing to a String cannot fail.
    let (mut text, mut shown) = (String::new(), [0, 0]);
    for bug in &args.only {
        let file = args.failures.join(format!("{bug}.toml"));
        let kept = file.exists().then(|| read_scenario(&file)).transpose()?;
        let schedules = std::iter::successors(kept, |it| {
            let mut next = it.clone();
            next.next_schedule();
            Some(next)
        });
        let kept = schedules
            .take(SCHEDULES)
            .find(|it| failure(bug, it).is_some());
        let Some(scenario) = kept.or_else(|| find(bug, args)) else {
            let _ = writeln!(text, "{bug}: none of {} seeds finds it\n", args.seeds);
            continue;
        };
        write(&file, &scenario.to_toml())?;
        activate(&[bug]);
        let explained = Explained::of(&scenario, &file);
        let _ = write!(text, "{bug}: {}\n{}", file.display(), explained.history());
        let steps = ["first changes the run", "dooms the run"]
            .iter()
            .zip(&mut shown);
        for ((what, count), moment) in steps.zip(faulty_steps(bug, &scenario)) {
            let line = line_at(&explained, moment);
            *count += usize::from(line.is_some());
            let (seconds, machine) = (
                moment.0 as f64 / 1e9,
                &explained.view.recording.machines[moment.1],
            );
            let line = line.map_or("not shown".to_owned(), |it| format!("step {}", it + 1));
            let _ = writeln!(text, "It {what} at {seconds:.4}s on {machine}: {line}");
        }
        text.push('\n');
    }
    let ([first, decisive], all) = (shown, args.only.len());
    let _ = writeln!(
        text,
        "Of {all} screens, {first} show the first change, and {decisive} the step that dooms the run."
    );
    Ok(text)
}

/// The failure of a scenario that passes without the bug.
fn failure(bug: &str, scenario: &Scenario) -> Option<crate::run::RunFailure> {
    let run = |bugs: &[&str]| {
        activate(bugs);
        run_scenario(scenario, TraceOptions::default()).0.failure
    };
    run(&[bug]).filter(|_| run(&[]).is_none())
}

/// The first seed that finds the bug, shrunk.
fn find(bug: &str, args: &Screens) -> Option<Scenario> {
    (0..args.seeds)
        .map(crate::swarm::draw)
        .find_map(|scenario| {
            let failure = failure(bug, &scenario)?;
            activate(&[bug]);
            Some(shrink(&scenario, &failure, args.effort, &|| false).scenario)
        })
}

/// Where the bug first changes the run, and from where on the run fails even with the bug off.
fn faulty_steps(bug: &str, scenario: &Scenario) -> Vec<Moment> {
    let (whole, moments) = run_until(bug, scenario, usize::MAX);
    let (control, _) = run_until(bug, scenario, 0);
    let broken = |it: &Outcome| it.failure.as_ref().map(|it| it.violation.invariant);
    let counts = Vec::from_iter(1..moments.len());
    let first = |is_reached: &dyn Fn(&Outcome) -> bool| {
        let index = counts.partition_point(|it| !is_reached(&run_until(bug, scenario, *it).0));
        moments.get(index).copied()
    };
    let changes =
        first(&|it| it.fingerprint != control.fingerprint || broken(it) != broken(&control));
    let dooms = first(&|it| broken(it) == broken(&whole));
    changes.into_iter().chain(dooms).collect()
}

/// Runs with the bug on for the first `count` polls that reach its place.
fn run_until(bug: &str, scenario: &Scenario, count: usize) -> (Outcome, Vec<Moment>) {
    let moments = Arc::new(Mutex::new(Vec::new()));
    let (name, noted) = (bug.to_owned(), moments.clone());
    activate(&[bug][..count.min(1)]);
    let outcome = run_listened(scenario, move |heard| {
        if matches!(heard.event, Event::Polled { .. }) && was_reached(&name) {
            let mut noted = noted.lock().unwrap_or_else(PoisonError::into_inner);
            noted.extend(heard.node.map(|it| (heard.now_ns, it.index())));
            // This also forgets that the place was reached.
            activate(&[name.as_str()][..usize::from(noted.len() < count)]);
        }
    });
    let moments = moments.lock().unwrap_or_else(PoisonError::into_inner);
    (outcome, moments.clone())
}

/// The index of the nearest line that shows a moment. A message is on one machine when it is sent, and on
/// the other when it arrives.
fn line_at(explained: &Explained, (at_ns, machine): Moment) -> Option<usize> {
    let entries = &explained.view.recording.entries;
    let mut near = Vec::new();
    for (line, index) in explained.explanation.lines.keys().enumerate() {
        let mut next = Some(*index);
        while let Some(entry) = next.take().map(|it| &entries[it]) {
            let mut moments = vec![(Some(entry.at_ns), entry.machine)];
            if let What::Message(message) = &entry.what {
                moments.push((message.arrived_ns, Some(message.to)));
                next = message.request;
            }
            let here = moments.into_iter().filter(|it| it.1 == Some(machine));
            let delays = here.filter_map(|it| Some(it.0? as i64 - at_ns as i64));
            near.extend(
                delays
                    .filter(|it| WINDOW_NS.contains(it))
                    .map(|it| (it.abs(), line)),
            );
        }
    }
    near.into_iter().min().map(|it| it.1)
}
