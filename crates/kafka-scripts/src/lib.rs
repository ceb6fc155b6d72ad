//! Kafka's scripts. Called by the name of one of them, the program takes its options and prints its output.
//!
//! The texts on stdout and the exit codes are those of Kafka 4.3; `tests/scripts` compares them. Messages on stderr are our
//! own. docs/reference/kafka-scripts.md lists the differences.
//!
//! Each script has a file or folder. They share `client` (connections and settings), `java` (how Java prints things),
//! `plan` (JSON files) and `reading` (a consumer). `compat` is the command that makes the links with these names.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

mod client;
mod java;
mod plan;
mod reading;

mod acls;
mod broker_api_versions;
mod cluster;
mod configs;
mod console_consumer;
mod console_producer;
mod consumer_groups;
mod consumer_perf_test;
mod delete_records;
mod dump_log;
mod features;
mod get_offsets;
mod groups;
mod leader_election;
mod log_dirs;
mod metadata_quorum;
mod producer_perf_test;
mod reassign_partitions;
mod server_start;
mod server_stop;
mod storage;
mod topics;
mod transactions;

pub mod compat;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use admin::exit::{self, Exit, Failure};
use admin::output::{self, Lines, Output, lines, tell};
use anyhow::Result;
use clap::error::{ContextKind, ContextValue};
use clap::{ArgMatches, Command, Parser};
use env_tokio::Signal;
use node::logging::{self, LogFormat};

/// Runs a command line of `ottla` itself.
pub type Ottla = fn(Vec<OsString>) -> ExitCode;

/// The names without `.sh`.
pub(crate) const SCRIPTS: &[(&str, fn(&'static str, &[OsString], Ottla) -> ExitCode)] = &[
    ("kafka-acls", main::<acls::Acls>),
    (
        "kafka-broker-api-versions",
        main::<broker_api_versions::BrokerApiVersions>,
    ),
    ("kafka-cluster", main::<cluster::Cluster>),
    ("kafka-configs", main::<configs::Configs>),
    (
        "kafka-console-consumer",
        main::<console_consumer::ConsoleConsumer>,
    ),
    (
        "kafka-console-producer",
        main::<console_producer::ConsoleProducer>,
    ),
    (
        "kafka-consumer-groups",
        main::<consumer_groups::ConsumerGroups>,
    ),
    (
        "kafka-consumer-perf-test",
        main::<consumer_perf_test::ConsumerPerfTest>,
    ),
    (
        "kafka-delete-records",
        main::<delete_records::DeleteRecords>,
    ),
    ("kafka-dump-log", main::<dump_log::DumpLog>),
    ("kafka-features", main::<features::Features>),
    ("kafka-get-offsets", main::<get_offsets::GetOffsets>),
    ("kafka-groups", main::<groups::Groups>),
    (
        "kafka-leader-election",
        main::<leader_election::LeaderElection>,
    ),
    ("kafka-log-dirs", main::<log_dirs::LogDirs>),
    (
        "kafka-metadata-quorum",
        main::<metadata_quorum::MetadataQuorum>,
    ),
    (
        "kafka-producer-perf-test",
        main::<producer_perf_test::ProducerPerfTest>,
    ),
    (
        "kafka-reassign-partitions",
        main::<reassign_partitions::ReassignPartitions>,
    ),
    (server_start::NAME, server_start::main),
    ("kafka-server-stop", main::<server_stop::ServerStop>),
    ("kafka-storage", main::<storage::Storage>),
    ("kafka-topics", main::<topics::Topics>),
    ("kafka-transactions", main::<transactions::Transactions>),
];

/// Runs the script that the program was called as. `None` if its name is not that of a script.
pub fn run(args: &[OsString], ottla: Ottla) -> Option<ExitCode> {
    let called = called_as(args)?;
    let (name, main) = SCRIPTS.iter().find(|(name, _)| *name == called)?;
    Some(main(name, args, ottla))
}

/// The name of the program in a command line, without `.sh`.
fn called_as(args: &[OsString]) -> Option<&str> {
    let name = Path::new(args.first()?).file_name()?.to_str()?;
    Some(name.strip_suffix(".sh").unwrap_or(name))
}

trait Script: Parser {
    /// Options and commands of Kafka's script that this one refuses, and what to do instead.
    const UNSUPPORTED: &[(&str, &str)] = &[];
    /// Kafka's script prints a failure on stdout, behind this text. Otherwise it goes to stderr.
    const FAILURE_PREFIX: Option<&str> = None;

    /// For options whose order matters.
    fn read_order(&mut self, _: &ArgMatches) {}

    fn run(self) -> Result<()>;
}

/// The script ends with this exit code, and has said why.
#[derive(Debug)]
struct Ended(u8);

impl std::fmt::Display for Ended {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "exit code {}", self.0)
    }
}

impl std::error::Error for Ended {}

/// The exit code of a JVM that this signal has ended.
fn ended_by(signal: Signal) -> anyhow::Error {
    anyhow::Error::new(Ended(match signal {
        Signal::Hangup => 129,
        Signal::Interrupt => 130,
        Signal::Terminate => 143,
    }))
}

/// Prints a line on stdout, escaped by [`lines!`]. Returns from the function if that fails.
macro_rules! say {
    () => { say!("") };
    ($($text:tt)+) => { $crate::print(&(admin::output::lines!($($text)+) + "\n"))? };
}
use say;

/// Prints the exact text, unless stdout is a terminal.
fn print(text: &str) -> std::io::Result<()> {
    use std::io::Write as _;
    let mut out = output::stdout(Output::Table);
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// Wrong usage. Its message always goes to stderr.
fn usage(message: impl Into<String>) -> anyhow::Error {
    Failure::usage(message).into()
}

fn main<S: Script>(name: &'static str, args: &[OsString], _: Ottla) -> ExitCode {
    let Some(script) = parse::<S>(name, args).transpose() else {
        return ExitCode::SUCCESS;
    };
    let log = std::env::var("OTTLA_LOG");
    let logs = logging::start(log.as_deref().ok(), "warn", LogFormat::Text);
    let Err(error) = logs.and(script).and_then(S::run) else {
        return ExitCode::SUCCESS;
    };
    if let Some(Ended(code)) = error.downcast_ref() {
        return ExitCode::from(*code);
    }
    let refusal = error.downcast_ref::<::client::Error>();
    let text = refusal.map_or_else(|| Lines(lines!("{error:#}")), java::message);
    match (exit::of(&error), S::FAILURE_PREFIX) {
        // The reader of the output has closed it.
        (None, _) => return ExitCode::SUCCESS,
        (Some(Exit::Interrupted), _) => return Exit::Interrupted.into(),
        (Some(Exit::Usage), _) | (_, None) => tell!("{text}"),
        (_, Some(prefix)) => drop(print(&format!("{prefix}{text}\n"))),
    }
    ExitCode::FAILURE
}

/// `None` if the command line only asks for the help or the version.
fn parse<S: Script>(name: &'static str, args: &[OsString]) -> Result<Option<S>> {
    let refused: Vec<&str> = S::UNSUPPORTED.iter().map(|(option, _)| *option).collect();
    let mut command = as_in_kafka(S::command().name(name))
        .version(concat!("(Ottla) ", env!("CARGO_PKG_VERSION")))
        .max_term_width(100);
    if !refused.is_empty() {
        command = command.after_help(format!("Not supported: {}", refused.join(", ")));
    }
    let error = match command.try_get_matches_from(args) {
        Ok(matches) => {
            let mut script = S::from_arg_matches(&matches)?;
            script.read_order(&matches);
            return Ok(Some(script));
        }
        Err(error) => error,
    };
    let unknown = error.get(ContextKind::InvalidArg);
    if let Some(ContextValue::String(unknown)) =
        unknown.or(error.get(ContextKind::InvalidSubcommand))
        && let Some((option, why)) = S::UNSUPPORTED.iter().find(|it| it.0 == unknown)
    {
        return Err(usage(format!(
            "Ottla's {name} does not support {option}: {why}"
        )));
    }
    if matches!(unknown, Some(ContextValue::String(it)) if it == "--zookeeper") {
        return Err(usage(
            "Ottla has no ZooKeeper: use --bootstrap-server in place of --zookeeper".to_owned(),
        ));
    }
    error.print()?;
    match error.use_stderr() {
        true => Err(Ended(1).into()),
        false => Ok(None),
    }
}

/// Kafka's scripts accept negative numbers as values.
fn as_in_kafka(command: Command) -> Command {
    command
        .mut_args(|arg| {
            let has_value = arg.get_action().takes_values()
                && arg.get_num_args().is_none_or(|it| it.takes_values());
            arg.allow_negative_numbers(has_value)
        })
        .mut_subcommands(as_in_kafka)
}
