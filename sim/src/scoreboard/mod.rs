//! Runs the simulator with each planted bug, and reports which are found, how often, and by which
//! invariant. A seed counts only if it passes without the bug.
//!
//! | File | Contents |
//! |---|---|
//! | `trial` | runs one seed with each of some bugs |
//! | `worker` | a process that runs trials |
//! | `state` | the counts, the next trials, and the file that keeps them |
//! | `rounds` | gives trials to workers, and counts their results in the order of the seeds |
//! | `statistics`, `page` | probabilities; the report |
//! | `unplanted` | why a historic bug is not planted |

mod page;
mod rounds;
mod state;
mod statistics;
mod trial;
mod unplanted;
mod worker;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use world::seed::{Draw, Mixer};

use self::state::State;
pub use self::state::{Find, Tally};
use self::worker::Worker;
use crate::cli::{Done, SimError, seed};
use crate::failure::write;
use crate::planted::{BUGS, Bug, is_built_in};
use crate::progress::Progress;
use crate::stop;
use crate::swarm::Choices;

const FINDS: u64 = 10;

/// The options of `scoreboard`.
#[derive(Debug, Args)]
pub struct Scoreboard {
    /// Largest number of seeds for each bug.
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, value_name = "SEED", default_value = "0", value_parser = seed)]
    start: u64,
    /// A bug gets no more seeds after this number of finds.
    #[arg(long, value_name = "N", default_value_t = FINDS, value_parser = clap::value_parser!(u64).range(1..))]
    finds: u64,
    /// Go on with nothing planted, until so many seeds have run in all.
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    control: u64,
    /// Run each seed once with all bugs, and with single ones only if that fails. This is several times
    /// as fast, misses some finds, and counts the changed runs only of these seeds.
    #[arg(long)]
    screen: bool,
    /// Fail if a bug is not found.
    #[arg(long)]
    no_misses: bool,
    /// End after this time, even if seeds are left: `90s`, `10m` or `2h`.
    #[arg(long = "for", value_name = "TIME", value_parser = stop::duration)]
    time: Option<Duration>,
    /// Number of seeds that run at the same time.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1024))]
    threads: u64,
    #[command(flatten)]
    choices: Choices,
    /// Only bugs whose names contain this text, or one of several with commas between them.
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Only this number of bugs, chosen by a hash of their names.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    sample: Option<u16>,
    /// Only the bugs that this file names, one in each line.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["only", "sample"])]
    list: Option<PathBuf>,
    /// Directory for the counts so far.
    #[arg(long, value_name = "DIR", default_value = "failures")]
    state: PathBuf,
    /// Also write the report to this file.
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
    /// Run the trials that the parent process sends.
    #[arg(long, hide = true)]
    child: bool,
}

/// The results for the chosen bugs.
#[derive(Clone, Debug)]
pub struct Board {
    /// The commit at which the first seed ran.
    pub commit: String,
    /// The options that the results depend on, each after a space.
    pub options: String,
    /// Whether the options leave all choices to the seeds.
    pub is_general: bool,
    /// The first seed.
    pub start: u64,
    /// The number of seeds that have run.
    pub seeds: u64,
    /// A bug has got no more seeds after so many finds.
    pub finds_max: u64,
    /// Whether each bug must be found.
    pub no_misses: bool,
    /// The results.
    pub rows: Vec<(Bug, Tally)>,
    /// The number of further seeds that have run only with nothing planted.
    pub more_control: u64,
    /// Seeds that failed without a planted bug.
    pub control: Vec<(u64, String)>,
}

impl Board {
    /// Why the command has failed, if it has.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        let missed = self.rows.iter().filter(|(_, it)| it.first.is_none());
        let missed: Vec<_> = missed.map(|(bug, _)| bug.name).collect();
        if !self.control.is_empty() {
            return Some(format!(
                "{} seeds fail with nothing planted",
                self.control.len()
            ));
        }
        (self.no_misses && !missed.is_empty())
            .then(|| format!("no seed has found {}", missed.join(", ")))
    }
}

/// Runs seeds until each bug is found often enough, the seeds or the time are used up, or a signal comes.
pub(crate) fn run(args: &Scoreboard) -> Result<Done, SimError> {
    if (args.start.checked_add(args.seeds.max(args.control))).is_none() {
        return Err(SimError::Seeds);
    }
    if !is_built_in() {
        return Err(SimError::NotBuiltIn);
    }
    if args.child {
        worker::serve(&args.choices, args.screen);
        return Ok(Done::Child(String::new()));
    }
    args.choices.check()?;
    let bugs = match &args.list {
        Some(file) => listed(file)?,
        None => choose(args.only.as_deref(), args.sample)?,
    };
    let begun = Instant::now();
    stop::at_a_signal();
    let (mut state, path) = args.resume("scoreboard", args.start, &bugs)?;
    // Find out before the runs whether the files can be written.
    state.save(&path)?;
    args.report(&bugs, &state, None)?;
    let ended = args.go_on(&mut state, &path, args.seeds, begun);
    let board = args.report(&bugs, &state, None);
    let mut board = ended.and(board)?;
    if args.control > state.seeds && !args.is_over(begun) {
        let next = state.next_seed();
        let (mut control, path) = args.resume(&format!("control-{next}"), next, &[])?;
        let ended = args.go_on(&mut control, &path, args.control - state.seeds, begun);
        board = ended.and(args.report(&bugs, &state, Some(&control)))?;
    }
    Ok(Done::Scoreboard(board))
}

/// The bugs that a file names.
fn listed(file: &Path) -> Result<Vec<Bug>, SimError> {
    let text =
        std::fs::read_to_string(file).map_err(|error| SimError::File(file.to_owned(), error))?;
    let names: Vec<_> = text.split_whitespace().collect();
    if let Some(name) = (names.iter()).find(|name| BUGS.iter().all(|bug| bug.name != **name)) {
        return Err(SimError::NoSuchBug((*name).to_owned()));
    }
    if names.is_empty() {
        let text = format!(
            "{} names no bug; write one name in each line",
            file.display()
        );
        return Err(SimError::Usage(text));
    }
    Ok((BUGS.iter().filter(|bug| names.contains(&bug.name)))
        .copied()
        .collect())
}

/// The bugs of `--only` and `--sample`, in the order of their list.
fn choose(only: Option<&str>, sample: Option<u16>) -> Result<Vec<Bug>, SimError> {
    let mut bugs = BUGS.to_vec();
    if let Some(only) = only {
        let is_unknown = |part: &&str| bugs.iter().all(|bug| !bug.name.contains(part));
        if let Some(part) = only.split(',').find(is_unknown) {
            return Err(SimError::NoSuchBug(part.to_owned()));
        }
        bugs.retain(|bug| only.split(',').any(|part| bug.name.contains(part)));
    }
    if let Some(sample) = sample {
        let mut chosen = bugs.clone();
        chosen.sort_by_key(|bug| Mixer::new(0).with(bug.name).stream().index(1 << 30));
        chosen.truncate(sample.into());
        bugs.retain(|bug| chosen.contains(bug));
    }
    Ok(bugs)
}

impl Scoreboard {
    /// The counts so far for these bugs, and their file.
    fn resume(&self, name: &str, start: u64, bugs: &[Bug]) -> Result<(State, PathBuf), SimError> {
        // A short run with other options must not replace the counts of a night.
        let names: String = bugs.iter().map(|bug| bug.name).collect();
        let hash = types::fnv1a(&(self.options() + &names));
        let path = self.state.join(format!("{name}-{hash:016x}.json"));
        let new = State::new(
            crate::program::checksum()?,
            crate::program::commit(),
            start,
            self.finds,
            bugs.iter().map(|bug| bug.name),
        );
        let (state, news) = new.resume(&path)?;
        Progress::new().print(&news);
        Ok((state, path))
    }

    fn is_over(&self, begun: Instant) -> bool {
        stop::is_asked() || self.time.is_some_and(|it| begun.elapsed() >= it)
    }

    /// Runs until `state` has so many seeds, and saves it after each.
    fn go_on(
        &self,
        state: &mut State,
        path: &Path,
        seeds: u64,
        begun: Instant,
    ) -> Result<(), SimError> {
        let workers = (0..self.threads).map(|_| {
            let mut worker = Worker::start()?;
            Ok(move |job: &trial::Job| worker.run(job))
        });
        let mut workers = workers.collect::<Result<Vec<_>, SimError>>()?;
        let (before, mut progress) = (state.seeds, Progress::new());
        let after_seed = |state: &State, news: &str| {
            progress.print(news);
            progress.update(|seconds| {
                let rate = (state.seeds - before) as f64 / seconds;
                let found = state.tallies.values().filter(|it| it.first.is_some());
                let (found, open) = (found.count(), state.open().count());
                let results = match state.tallies.len() {
                    0 => format!("nothing planted, {} failed", state.control.len()),
                    all => format!("{found} of {all} bugs found, {open} still run"),
                };
                format!("{} of {seeds} seeds, {rate:.2}/s, {results}", state.seeds)
            });
            state.save(path)
        };
        let is_over = || self.is_over(begun);
        rounds::run(state, seeds, &mut workers, is_over, after_seed)
    }

    /// The options that change what a seed adds to the counts.
    fn options(&self) -> String {
        let options = [
            (self.start != 0).then(|| format!("start {}", self.start)),
            (self.finds != FINDS).then(|| format!("finds {}", self.finds)),
            self.screen.then(|| "screen".to_owned()),
            self.only.as_ref().map(|it| format!("only {it}")),
            self.sample.map(|it| format!("sample {it}")),
            self.list
                .as_ref()
                .map(|it| format!("list {}", it.display())),
        ];
        let mut text = String::new();
        for option in options.iter().flatten() {
            let _ = write!(text, " --{option}");
        }
        text + &self.choices.to_string()
    }

    /// Makes the board, and writes its page if the options ask for that.
    fn report(
        &self,
        bugs: &[Bug],
        state: &State,
        control: Option<&State>,
    ) -> Result<Board, SimError> {
        let row = |bug: &Bug| Some((*bug, state.tallies.get(bug.name)?.clone()));
        let failed = control.iter().flat_map(|it| &it.control);
        let board = Board {
            commit: state.commit.clone(),
            options: self.options(),
            is_general: self.choices.is_general() && !self.screen,
            start: state.start,
            seeds: state.seeds,
            finds_max: state.finds_max,
            no_misses: self.no_misses,
            rows: bugs.iter().filter_map(row).collect(),
            more_control: control.map_or(0, |it| it.seeds),
            control: state.control.iter().chain(failed).cloned().collect(),
        };
        if let Some(path) = &self.write {
            write(path, &board.to_string())?;
        }
        Ok(board)
    }
}

#[cfg(test)]
#[cfg(planted)]
mod planted_tests {
    use std::collections::BTreeSet;

    use super::*;

    fn names(only: Option<&str>, sample: Option<u16>) -> BTreeSet<&'static str> {
        let bugs = choose(only, sample).unwrap();
        bugs.iter().map(|bug| bug.name).collect()
    }

    #[test]
    fn a_sample_spreads_over_the_families_and_is_part_of_a_larger_one() {
        let (small, large) = (names(None, Some(30)), names(None, Some(60)));
        assert_eq!((small.len(), large.len()), (30, 60));
        assert!(small.is_subset(&large));
        let families: BTreeSet<_> = small.iter().map(|it| it.split('-').next()).collect();
        assert!(families.len() >= 7, "{small:?}");
    }

    #[test]
    fn the_fixed_sample_names_sixty_bugs() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("sample.txt");
        assert_eq!(listed(&file).unwrap().len(), 60);
    }

    #[test]
    fn each_part_of_only_must_name_a_bug() {
        let chosen = names(Some("votes-twice,counts-diverging-fetch"), None);
        assert_eq!(
            chosen,
            [
                "quorum-counts-diverging-fetch",
                "quorum-votes-twice",
                "replication-counts-diverging-fetch"
            ]
            .into()
        );
        let refused = choose(Some("votes-twice,no-such-bug"), None);
        assert!(matches!(refused, Err(SimError::NoSuchBug(name)) if name == "no-such-bug"));
    }
}
