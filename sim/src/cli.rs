//! The command line of the simulator: `ottla sim` and `ottla-sim`.
//!
//! [`run`] runs a [`Command`] and returns its result, [`Done`], which the program prints.

use std::ffi::OsString;
use std::fmt::{self, Write as _};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, Parser, Subcommand, ValueEnum};
use text::escape::printable_lines;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::prelude::*;
use world::TraceOptions;
use world::meta::{self, Ask, MetaError, Verdict};

use crate::bench::{self, Bench};
use crate::failure::{Failed, planted_in, write};
use crate::flight::{self, Flight};
use crate::gate::{self, Gate};
use crate::hunt::{self, Hunt, Hunted};
use crate::oracles::Violation;
use crate::panics::{self, Uncaught};
use crate::range::{self, Ran, Run};
use crate::run::run_scenario;
use crate::scenario::Scenario;
use crate::scoreboard::{Board, Scoreboard};
use crate::shrink::Effort;
use crate::{scoreboard, swarm};

/// The commands of the simulator.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run the simulator with many seeds. Each seed is another combination of load and faults.
    #[command(after_help = "\
Examples:
  ottla sim run
  ottla sim run --seeds 2000 --threads 2 --no-holes
  ottla sim run --seed 0x1eb --no-shrink --output json
  ottla sim run --start today --for 10m --junit report.xml --coverage coverage.txt

Each failure is shrunk, and written to a file for `ottla sim view` and to a page for a browser. `ottla explain ID` \
explains the invariant that was broken, and `ottla explain invariants` lists all.
Ctrl-C ends the command with its report.
The exit code is 1 if a seed failed.")]
    Run(Run),
    /// Look for new failures for some time. Runs that reach something new are varied.
    #[command(after_help = "\
Examples:
  ottla sim hunt --for 60m
  ottla sim hunt --for 60m --threads 2 --transactions --junit report.xml

Failures of the same kind are reported once. Ctrl-C ends the hunt with its report. The next hunt with the same \
directory goes on from there.
The exit code is 1 if the directory has a failure that still fails, or one that was found with another planted bug.")]
    Hunt(Hunt),
    /// Show a run: what led to its failure, and the logs of the replicas.
    #[command(after_help = "\
Examples:
  ottla sim view failures/0x1eb.toml
  ottla sim view failures/0x1eb.toml -o run.html
  ottla sim view failures/0x1eb.toml --all > run.txt

The page is one file, and needs no network. It also has all messages and log lines.")]
    View(View),
    /// Remove what a failure does not need: faults, clients, nodes, partitions and time.
    #[command(after_help = "\
Examples:
  ottla sim shrink failures/0x1eb.toml -o small.toml
  ottla sim shrink failures/0x1eb.toml -o small.toml --runs 2000 --schedules 20

`run` and `hunt` shrink with the defaults. More runs and schedules help with a failure that depends on timing.
The exit code is 1 if the scenario does not fail.")]
    Shrink(Shrink),
    /// Run a failure again, from its file. Or replay the flight recording of a real node.
    #[command(after_help = "\
Examples:
  ottla sim replay failures/0x1eb.toml
  ottla sim replay failures/0x1eb.toml --trace
  ottla sim replay failures/0x1eb.toml --trace --tail 100 --log ottla_broker=debug

Any change of the code shifts the schedule, so a failure can hide. Check a fix with --schedules.
A node with ottla.flight.recorder.bytes writes failure.flight and last.flight into its data directory. With such a \
file, the replicas get the recorded inputs again, and must give the recorded effects.
The exit code is 1 if the scenario fails again, or if a recorded step fails or differs.")]
    Replay(Replay),
    /// Print the scenario of a seed: its load and its faults.
    #[command(after_help = "\
Examples:
  ottla sim draw --seed 7
  ottla sim draw --seed 0x1eb > scenario.toml
  ottla sim draw --seed 7 --output json | jq .faults")]
    Draw(Draw),
    /// Run a seed in two processes and compare all events. They must be the same.
    #[command(after_help = "\
Examples:
  ottla sim meta
  ottla sim meta --seed 7

The exit code is 1 if the runs differ.")]
    Meta(Meta),
    /// Plant known bugs one by one, and show how often the simulator finds each.
    #[command(after_help = "\
Examples:
  ottla sim scoreboard --only quorum-
  ottla sim scoreboard --sample 60 --for 1h
  ottla sim scoreboard --seeds 10000 --control 100000 --threads 2 --write scoreboard.md

Only the program that `cargo xtask plant sim` builds and runs has planted bugs.
Ctrl-C ends the command with its report.
The same command goes on from there, also with other --seeds, --control, --for or --threads.
The exit code is 1 if a seed fails with nothing planted, or if --no-misses is not met.")]
    Scoreboard(Scoreboard),
}

/// The options of `view`.
#[derive(Debug, Args)]
pub struct View {
    /// A scenario, from `run`, `hunt`, `shrink` or `draw`.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Write a page for a browser to this file, instead of text to the terminal.
    #[arg(short = 'o', long, value_name = "FILE")]
    page: Option<PathBuf>,
    /// Print every message, log line and event of a replica.
    #[arg(long, conflicts_with = "page")]
    all: bool,
}

/// The options of `shrink`.
#[derive(Debug, Args)]
pub struct Shrink {
    /// A scenario that fails.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The file for the smaller scenario. Its page is written beside it.
    #[arg(short = 'o', long, value_name = "FILE")]
    to: PathBuf,
    #[command(flatten)]
    effort: Effort,
}

/// The options of `replay`.
#[derive(Debug, Args)]
pub struct Replay {
    /// A scenario, or a flight recording.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Print the last events, and the broker's log on stderr.
    #[arg(long)]
    trace: bool,
    /// Number of events that `--trace` prints.
    #[arg(long, value_name = "N", default_value_t = 2_000, requires = "trace")]
    tail: usize,
    /// Print the steps of this partition of a flight recording, such as orders-0.
    #[arg(long, value_name = "NAME")]
    partition: Option<String>,
    /// Try up to so many schedules, until one fails.
    #[arg(long, value_name = "N", conflicts_with = "trace", value_parser = clap::value_parser!(u32).range(1..))]
    schedules: Option<u32>,
}

/// How many steps of a flight recording are printed without `--trace`.
const FLIGHT_STEPS: usize = 20;

/// The options of `draw`.
#[derive(Debug, Args)]
pub struct Draw {
    /// The seed: a number such as 491 or 0x1eb, or `today`.
    #[arg(long, value_name = "SEED", value_parser = seed)]
    seed: u64,
    #[command(flatten)]
    choices: swarm::Choices,
}

/// The options of `meta`.
#[derive(Debug, Args)]
pub struct Meta {
    /// The seed: a number such as 491 or 0x1eb, or `today`.
    #[arg(long, value_name = "SEED", default_value = "1", value_parser = seed)]
    seed: u64,
    /// What the child process reports to its parent.
    #[arg(long, hide = true)]
    child: Option<Ask>,
}

/// Parses a seed: `491`, `0x1eb` as in reports of failures, or `today`.
pub(crate) fn seed(text: &str) -> Result<u64, String> {
    let parsed = match text.strip_prefix("0x") {
        None if text == "today" => Ok(unix_seconds() / 86_400 * 1_000_000),
        Some(digits) => u64::from_str_radix(digits, 16),
        None => text.parse(),
    };
    parsed.map_err(|error| format!("{error}; write a number such as 491 or 0x1eb, or `today`"))
}

pub(crate) fn unix_seconds() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| now.as_secs())
}

/// The bug that `ottla-sim --plant` has switched on.
static PLANTED: OnceLock<String> = OnceLock::new();

pub(crate) fn planted() -> Option<&'static str> {
    PLANTED.get().map(String::as_str)
}

/// How the commands begin that reports suggest.
pub(crate) fn program() -> String {
    planted().map_or("ottla sim".to_owned(), |bug| {
        format!("cargo xtask plant sim --plant {bug}")
    })
}

/// The result of a command.
#[derive(Debug)]
pub enum Done {
    /// The result of `run`.
    Run(Box<Ran>),
    /// The result of `hunt`.
    Hunt(Box<Hunted>),
    /// The result of `view`.
    View {
        /// The broken invariant, and what happened.
        failure: Option<String>,
        /// The number of recorded events.
        events: usize,
        /// The page, if one was written.
        page: Option<PathBuf>,
        /// What to print.
        text: String,
    },
    /// The result of `shrink`. `None` if the scenario passes.
    Shrink(Option<Box<Failed>>),
    /// The result of `replay`.
    Replay(Replayed),
    /// The result of `replay` for a flight recording.
    Flight(Flight),
    /// The result of `draw`.
    Draw(Box<Scenario>),
    /// The result of `meta`.
    Meta {
        /// The seed.
        seed: u64,
        /// Whether both runs were the same.
        verdict: Verdict,
    },
    /// The result of `scoreboard`.
    Scoreboard(Board),
    /// The report of a child process to its parent.
    Child(String),
}

/// The result of `replay`.
#[derive(Clone, Debug)]
pub struct Replayed {
    /// The last events, with `--trace`.
    pub tail: Vec<String>,
    /// The broken invariant, and the simulated time in seconds.
    pub failure: Option<(String, f64)>,
    /// Number of events.
    pub events: u64,
    /// Hash of all events.
    pub hash: u64,
}

/// Why a command could not run.
#[derive(Debug)]
pub enum SimError {
    /// A file cannot be read or written.
    File(PathBuf, io::Error),
    /// A file is not a scenario.
    Scenario(PathBuf, String),
    /// A flight recording cannot be replayed.
    Recording(PathBuf, String),
    /// The last seed would be above the largest one.
    Seeds,
    /// The arguments make no sense. The text says what to do.
    Usage(String),
    /// The log filter is invalid.
    Log(String),
    /// The two processes cannot be compared.
    Meta(MetaError),
    /// The program has no planted bugs.
    NotBuiltIn,
    /// No planted bug has this name.
    NoSuchBug(String),
}

impl fmt::Display for SimError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SimError::File(path, error) => write!(f, "{}: {error}", path.display()),
            SimError::Scenario(path, error) => {
                write!(f, "{} is not a scenario: {error}", path.display())
            }
            SimError::Recording(path, error) => {
                write!(f, "{} cannot be replayed: {error}", path.display())
            }
            SimError::Seeds => f.write_str("the last seed would be above 2^64-1"),
            SimError::Usage(text) => f.write_str(text),
            SimError::Log(error) => write!(f, "--log: {error}"),
            SimError::Meta(error) => error.fmt(f),
            SimError::NoSuchBug(name) => {
                write!(
                    f,
                    "no planted bug is called {name}: sim/planted lists them"
                )
            }
            SimError::NotBuiltIn => f.write_str(
                "this program contains no planted bugs: in Ottla's repository, `cargo xtask plant sim` builds and runs one that does",
            ),
        }
    }
}

impl std::error::Error for SimError {}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Output {
    Text,
    Json,
}

/// Run brokers and clients in a simulation with faults.
#[derive(Debug, Parser)]
#[command(
    name = "ottla-sim",
    bin_name = "ottla-sim",
    version,
    no_binary_name = true,
    after_help = "\
Examples:
  ottla-sim run --for 1m
  cargo xtask plant sim --plant txn-end-keeps-epoch run --transactions --seeds 3
  cargo xtask plant sim --plant txn-end-keeps-epoch view failures/0x0.toml

`--help` after a command shows more. Those examples begin with `ottla sim`, which has the same commands."
)]
struct Alone {
    /// Format of the result of `run`, `draw` and `bench`. The other commands have only text.
    #[arg(long, global = true, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// Log level of `replay --trace`, or levels of modules.
    #[arg(long, global = true, value_name = "LEVEL", default_value = "info")]
    log: String,
    /// Switch on a bug of sim/planted. Only the program of `cargo xtask plant sim` has them.
    #[arg(long, global = true, value_name = "BUG")]
    plant: Option<String>,
    #[command(subcommand)]
    command: Own,
}

/// The commands of the project's own program.
#[derive(Debug, Subcommand)]
enum Own {
    #[command(flatten)]
    Shared(Command),
    /// Run the seeds that each change must pass. Known bugs are reported, and do not fail.
    Gate(Gate),
    /// Run the micro-benchmarks, and print their CPU time. `cargo xtask bench` counts their instructions.
    Bench(Bench),
    /// Plant bugs, and count the explanations that show the faulty step. This needs `cargo xtask plant sim`.
    Screens(crate::view::trial::Screens),
    /// List the forms of fields that real clients send, and the simulated clients do not.
    Fields(crate::fields::Fields),
}

impl Alone {
    /// Refuses a format that the command does not have.
    fn check_output(&self) -> Result<(), SimError> {
        let has_json = matches!(
            self.command,
            Own::Shared(Command::Run(_) | Command::Draw(_)) | Own::Bench(_)
        );
        if self.output == Output::Json && !has_json {
            let text = "this command prints only text, so leave `--output json` out; `run`, `draw` and `bench` have it";
            return Err(SimError::Usage(text.to_owned()));
        }
        Ok(())
    }
}

/// Runs the command line of `ottla-sim`. Returns the exit code: 0 for success, 1 for a failure that was found, 2 for wrong
/// usage, 130 for a `run` that a signal has cut short.
pub fn main(arguments: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> u8 {
    let alone = match Alone::try_parse_from(arguments) {
        Ok(alone) => alone,
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { 2 } else { 0 };
        }
    };
    let _uncaught = Uncaught(None);
    let checked = alone.check_output();
    let planted = checked.and_then(|()| alone.plant.as_deref().map_or(Ok(()), plant));
    let result = planted.and_then(|()| match &alone.command {
        Own::Shared(command) => run(command, &alone.log).map(|done| {
            let text = match (&done, alone.output) {
                (Done::Run(ran), Output::Json) => json(&ran.report),
                (Done::Draw(scenario), Output::Json) => json(scenario),
                _ => done.text(),
            };
            match &done {
                Done::Run(ran) if ran.is_only_interrupted() => (text, 130),
                _ => (text, u8::from(!done.is_good())),
            }
        }),
        Own::Gate(args) => gate::gate(args).map(|(text, is_good)| (text, u8::from(!is_good))),
        Own::Screens(args) => crate::view::trial::run(args).map(|text| (text, 0)),
        Own::Fields(args) => crate::fields::run(args).map(|text| (text, 0)),
        Own::Bench(args) => Ok((bench::run(args, alone.output == Output::Json), 0)),
    });
    match result {
        Ok((text, code)) => {
            // If the pipe is closed, there is nobody to tell.
            let _ = write!(io::stdout(), "{}", printable_lines(&text));
            code
        }
        Err(error) => {
            let _ = writeln!(io::stderr(), "{}", printable_lines(&error.to_string()));
            2
        }
    }
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string_pretty(value).expect("maps, lists and scalars") + "\n"
}

fn plant(name: &str) -> Result<(), SimError> {
    if !crate::planted::is_built_in() {
        return Err(SimError::NotBuiltIn);
    }
    if crate::planted::BUGS.iter().all(|bug| bug.name != name) {
        return Err(SimError::NoSuchBug(name.to_owned()));
    }
    crate::planted::activate(&[PLANTED.get_or_init(|| name.to_owned())]);
    Ok(())
}

/// Runs a command. Prints failures and progress on stderr. `log` filters the broker's log in a replay.
///
/// # Errors
/// The command could not run.
pub fn run(command: &Command, log: &str) -> Result<Done, SimError> {
    panics::quiet();
    let _uncaught = Uncaught(None);
    match command {
        Command::Run(args) => range::run(args).map(|it| Done::Run(Box::new(it))),
        Command::Hunt(args) => hunt::hunt(args).map(|it| Done::Hunt(Box::new(it))),
        Command::View(args) => view(args),
        Command::Shrink(args) => shrink(args),
        Command::Replay(args) => replay(args, log),
        Command::Draw(args) => {
            args.choices.check()?;
            Ok(Done::Draw(Box::new(args.choices.draw(args.seed))))
        }
        Command::Meta(args) => match &args.child {
            None => compare(args.seed),
            Some(ask) => {
                let (_, world) = run_scenario(&swarm::draw(args.seed), ask.trace_options());
                Ok(Done::Child(meta::report(&world, ask)))
            }
        },
        Command::Scoreboard(args) => scoreboard::run(args),
    }
}

/// Reads a scenario. Says on stderr if it was found with a planted bug that is off.
pub(crate) fn read_scenario(file: &Path) -> Result<Scenario, SimError> {
    let (content, name) = (read(file)?, file.display());
    if flight::is_recording(&content) {
        return Err(SimError::Usage(format!(
            "{name} is a flight recording, not a scenario; `{} replay {name}` shows its steps",
            program()
        )));
    }
    // Bytes that are not UTF-8 do no harm in a comment. Elsewhere the parser names their line.
    let text = text::decode(&content).unwrap_or_else(|_| String::from_utf8_lossy(&content).into());
    if let Some(bug) = planted_in(&text).filter(|bug| Some(*bug) != planted()) {
        let note = format!(
            "note: {name} was found with `cargo xtask plant sim --plant {bug}`, and that bug is off now"
        );
        let _ = writeln!(io::stderr(), "{}", printable_lines(&note));
    }
    Scenario::from_toml(&text).map_err(|error| SimError::Scenario(file.to_path_buf(), error))
}

fn read(file: &Path) -> Result<Vec<u8>, SimError> {
    std::fs::read(file).map_err(|error| match file.to_str() {
        Some(name) if error.kind() == io::ErrorKind::NotFound && seed(name).is_ok() => {
            SimError::Usage(format!(
                "{name} is a seed, not a file; `{} draw --seed {name} > {name}.toml` writes its scenario",
                program()
            ))
        }
        _ => SimError::File(file.to_path_buf(), error),
    })
}

/// Refuses a page that would replace a scenario.
fn check_page(page: &Path, scenario: &Path) -> Result<(), SimError> {
    let is_same = page == scenario
        || matches!((page.canonicalize(), scenario.canonicalize()), (Ok(a), Ok(b)) if a == b);
    if is_same || page.extension().is_some_and(|it| it == "toml") {
        return Err(SimError::Usage(format!(
            "the page {} would replace a scenario; end the name of a page with .html, and that of a scenario with .toml",
            page.display()
        )));
    }
    Ok(())
}

fn view(args: &View) -> Result<Done, SimError> {
    (args.page.iter()).try_for_each(|page| check_page(page, &args.file))?;
    let explained = crate::view::Explained::of(&read_scenario(&args.file)?, &args.file);
    let view = explained.view();
    let failure = (view.violation.as_ref()).map(|it| broken(it, view.recording.in_words(it)));
    let events = view.recording.entries.len();
    let text = match &args.page {
        None => explained.text(args.all),
        Some(page) => {
            write(page, &explained.page())?;
            let verdict = failure
                .as_ref()
                .map_or("passed".to_owned(), |it| format!("FAIL {it}"));
            format!("{verdict}\nwrote {} with {events} events\n", page.display())
        }
    };
    Ok(Done::View {
        failure,
        events,
        page: args.page.clone(),
        text,
    })
}

/// The id and the name of the invariant, and these words.
fn broken(violation: &Violation, detail: String) -> String {
    let invariant = violation.invariant;
    Violation { invariant, detail }.to_string()
}

fn shrink(args: &Shrink) -> Result<Done, SimError> {
    let page = args.to.with_extension("html");
    check_page(&page, &args.to).and_then(|()| check_page(&page, &args.file))?;
    let scenario = read_scenario(&args.file)?;
    let Some(failure) = run_scenario(&scenario, TraceOptions::default()).0.failure else {
        return Ok(Done::Shrink(None));
    };
    let shrunk = crate::shrink::shrink(&scenario, &failure, args.effort, &|| false);
    let mut failed = Failed::new(&scenario, &shrunk);
    let history = failed.save_explained(&shrunk.scenario, &args.to)?;
    let _ = write!(io::stderr(), "{}", printable_lines(&history));
    Ok(Done::Shrink(Some(Box::new(failed))))
}

impl Done {
    /// Whether the exit code is 0.
    #[must_use]
    pub fn is_good(&self) -> bool {
        match self {
            Done::Run(ran) => ran.is_good(),
            Done::Replay(replayed) => replayed.failure.is_none(),
            Done::Flight(flight) => flight.failure.is_none(),
            Done::Hunt(hunted) => hunted.findings.is_empty(),
            Done::Shrink(failed) => failed.is_some(),
            Done::View { .. } | Done::Draw(_) | Done::Child(_) => true,
            Done::Meta { verdict, .. } => matches!(verdict, Verdict::Same { .. }),
            Done::Scoreboard(board) => board.failure().is_none(),
        }
    }

    /// The result as text.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            Done::Run(ran) => ran.to_string(),
            Done::Replay(replayed) => replayed.text(),
            Done::Flight(flight) => flight.to_string(),
            Done::Draw(scenario) => scenario.to_toml(),
            Done::Meta { seed, verdict } => verdict_text(*seed, verdict),
            Done::Scoreboard(board) => board.to_string(),
            Done::Hunt(hunted) => hunted.to_string(),
            Done::Shrink(Some(failed)) => failed.to_string(),
            Done::Shrink(None) => "the scenario passes, so there is nothing to shrink\n".to_owned(),
            Done::View { text, .. } | Done::Child(text) => text.clone(),
        }
    }
}

/// Simulated time, the machine, and the number of the event. A node's machine has the node's id.
struct WorldTime;

impl FormatTime for WorldTime {
    fn format_time(&self, w: &mut Writer<'_>) -> std::fmt::Result {
        let (now, ordinal) = world::trace::moment();
        let (seconds, rest) = (now / 1_000_000_000, now % 1_000_000_000);
        let machine = world::trace::polled_node() + 1;
        write!(w, "{seconds:>4}.{rest:09} #{machine:<2} {ordinal:>8}")
    }
}

fn replay(args: &Replay, log: &str) -> Result<Done, SimError> {
    let (file, tail) = (&args.file, args.trace.then_some(args.tail));
    let content = read(file)?;
    let replayed = match (flight::is_recording(&content), args.partition.as_deref()) {
        (true, _) if args.schedules.is_some() => {
            Err("a flight recording has no schedule, so leave `--schedules` out".to_owned())
        }
        (true, only) => flight::replay(&content.into(), only, tail.unwrap_or(FLIGHT_STEPS)),
        (false, Some(_)) => Err("it is no flight recording, so leave `--partition` out".to_owned()),
        (false, None) => return replay_scenario(file, tail, args.schedules.unwrap_or(1), log),
    };
    (replayed.map(Done::Flight)).map_err(|error| SimError::Recording(file.clone(), error))
}

fn replay_scenario(
    file: &Path,
    tail: Option<usize>,
    schedules: u32,
    log: &str,
) -> Result<Done, SimError> {
    let mut scenario = read_scenario(file)?;
    let trace = TraceOptions {
        lines: None,
        tail: tail.unwrap_or(0),
    };
    if tail.is_some() {
        let filter = log
            .parse::<Targets>()
            .map_err(|error| SimError::Log(error.to_string()))?;
        let inherited = broker::program::inherited_levels(&filter);
        let filter = filter.with_targets(inherited);
        // The broker's log, with simulated time.
        let log = tracing_subscriber::fmt::layer()
            .with_timer(WorldTime)
            .with_writer(io::stderr)
            .log_internal_errors(false);
        tracing_subscriber::registry().with(filter).with(log).init();
    }
    let (mut outcome, _) = run_scenario(&scenario, trace);
    let mut other = String::new();
    for _ in 1..schedules {
        if outcome.failure.is_some() {
            break;
        }
        scenario.next_schedule();
        other = format!(" (with schedule = {})", scenario.schedule);
        (outcome, _) = run_scenario(&scenario, TraceOptions::default());
    }
    Ok(Done::Replay(Replayed {
        tail: outcome.tail,
        failure: (outcome.failure).map(|it| {
            (
                broken(&it.violation, it.words) + &other,
                it.at_ns as f64 / 1e9,
            )
        }),
        events: outcome.events,
        hash: outcome.fingerprint.hash,
    }))
}

impl Replayed {
    fn text(&self) -> String {
        let mut text: String = self.tail.iter().map(|line| format!("{line}\n")).collect();
        let _ = match &self.failure {
            Some((what, at)) => writeln!(text, "FAIL {what} at {at:.3}s"),
            None => writeln!(
                text,
                "passed: {} events, hash {:#x}",
                self.events, self.hash
            ),
        };
        text
    }
}

fn compare(seed: u64) -> Result<Done, SimError> {
    let program = crate::program::path()?;
    // `ottla sim` has words before `meta`, `ottla-sim` has none.
    let lead: Vec<OsString> = std::env::args_os()
        .skip(1)
        .take_while(|argument| argument != "meta")
        .collect();
    let verdict = meta::compare(|ask| {
        let mut command = std::process::Command::new(&program);
        command.args(&lead).arg("meta");
        command.arg("--seed").arg(seed.to_string());
        command.arg("--child").arg(ask.to_string());
        command
    });
    let verdict = verdict.map_err(SimError::Meta)?;
    Ok(Done::Meta { seed, verdict })
}

fn verdict_text(seed: u64, verdict: &Verdict) -> String {
    match verdict {
        Verdict::Same { events, hash } => {
            format!("seed {seed}: the same twice, {events} events, hash {hash:#x}\n")
        }
        Verdict::Different {
            window,
            before,
            first,
            second,
        } => {
            let mut text = format!("seed {seed}: the runs differ within events {window:?}\n");
            for line in before {
                let _ = writeln!(text, "  both   {line}");
            }
            for (which, line) in [("first", first), ("second", second)] {
                let line = line.as_deref().unwrap_or("(has ended)");
                let _ = writeln!(text, "  {which:<6} {line}");
            }
            text
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_line_is_sound_and_has_at_least_one_seed() {
        use clap::CommandFactory as _;
        Alone::command().debug_assert();
        let parsed = |line: &str| Alone::try_parse_from(line.split(' ')).is_ok();
        assert!(parsed("run --seeds 1 --start 0x1eb"));
        assert!(parsed("run --output json"));
        assert!(parsed("run --seed 5"));
        assert!(!parsed("run --seed 5 --seeds 2"));
        assert!(!parsed("run --seeds 0"));
        assert!(!parsed("run --threads 0"));
        assert!(!parsed("draw --seed x"));
        assert_eq!(seed("0x1eb"), Ok(491));
        assert!(seed("today").is_ok_and(|it| it > 0 && it.is_multiple_of(1_000_000)));
        assert_eq!(
            main(["run", "--seeds", "2", "--start", "18446744073709551615"]),
            2
        );
        assert_eq!(main(["replay", "/nowhere/at/all"]), 2);
    }

    #[test]
    fn logs_have_simulated_time() {
        let mut world = world::World::new(1, world::Profile::calm());
        let node = world.start_node("node", |_| std::future::pending());
        let text = world.block_on(node, async {
            let mut text = String::new();
            let written = WorldTime.format_time(&mut Writer::new(&mut text));
            (text, written.is_ok())
        });
        let (text, written) = text.expect("it only writes");
        assert!(written);
        // A start and a poll of the main task, or of this one, came before.
        assert!(text.starts_with("   0.0000"), "{text}");
        assert!(text.ends_with(" 2") || text.ends_with(" 3"), "{text}");
    }
}
