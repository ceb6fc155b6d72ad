//! The command tree.

use std::ffi::OsString;
use std::process::ExitCode;

use admin::arguments::connection_options_after_command;
use admin::completion;
use admin::exit::{self, Exit};
use admin::output::{self, Output, tell};
use anyhow::Result;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Parser, Subcommand};
#[cfg(feature = "simulator")]
use cli::simulator;
use cli::{
    acl, check, cluster, config, consume, doctor, explain, group, link, log, objects, produce,
    profile, quota, schema, shell, top, topic, txn, user, version,
};
use kafka_scripts::compat;
use node::logging::{self, LogFormat};
use node::serve::args::Serve;
use node::{format, serve};

use crate::shapes;

const GLOBAL: &str = "Global options";

const AFTER: &str = "\
Exit codes: 0 success, 1 failure, 2 wrong usage, 3 some items failed, 4 not found, 5 not authorised,
6 no response in time, 7 needs --yes or is not possible now, 130 interrupted.
Results go to stdout, everything else to stderr. `--output help` prints the JSON schema of a result.";

/// A Kafka-compatible distributed event log.
#[derive(Debug, Parser)]
#[command(name = "ottla", version, max_term_width = 100, after_help = AFTER)]
struct Cli {
    /// Format of the result: table, wide, json, jsonl, yaml, help.
    #[arg(
        long,
        global = true,
        value_enum,
        default_value_t,
        hide_possible_values = true,
        value_name = "FORMAT",
        help_heading = GLOBAL,
        display_order = 1001
    )]
    output: Output,
    /// Log level, or levels of modules [default: info for serve, else warn].
    #[arg(
        long,
        global = true,
        env = "OTTLA_LOG",
        hide_env_values = true,
        value_name = "LEVEL",
        help_heading = GLOBAL,
        display_order = 1002
    )]
    log: Option<String>,
    /// Format of log lines: text or json.
    #[arg(
        long,
        global = true,
        env = "OTTLA_LOG_FORMAT",
        hide_env_values = true,
        value_enum,
        default_value_t,
        hide_possible_values = true,
        value_name = "FORMAT",
        help_heading = GLOBAL,
        display_order = 1003
    )]
    log_format: LogFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Serve(Serve),
    Format(format::Format),
    Topic(topic::TopicArgs),
    Produce(produce::Produce),
    #[command(visible_alias = "tail")]
    Consume(consume::Consume),
    Schema(schema::SchemaArgs),
    Group(group::GroupArgs),
    Txn(txn::TxnArgs),
    Cluster(cluster::ClusterArgs),
    Top(top::Top),
    User(user::UserArgs),
    Acl(acl::AclArgs),
    Quota(quota::QuotaArgs),
    Config(config::Config),
    Profile(profile::ProfileArgs),
    Link(link::LinkArgs),
    Backup(backup::BackupArgs),
    Objects(objects::ObjectsArgs),
    Doctor(doctor::DoctorArgs),
    Explain(explain::Explain),
    Log(log::LogArgs),
    Check(check::Check),
    Bench(bench::BenchArgs),
    Compat(compat::CompatArgs),
    #[cfg(feature = "simulator")]
    Sim(simulator::SimArgs),
    /// This build has no simulator.
    #[cfg(not(feature = "simulator"))]
    #[command(hide = true, disable_help_flag = true)]
    Sim {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        _words: Vec<String>,
    },
    Completions(shell::Completions),
    Man(shell::Man),
    Version(version::Version),
}

/// Parses the command line and runs the command.
pub(crate) fn run(args: Vec<OsString>) -> ExitCode {
    if let Some(answered) = completion::answer(Cli::command, &args) {
        return end(answered);
    }
    if args.len() <= 1 {
        // If stdout is closed, there is nobody to tell.
        let _ = Cli::command().print_long_help();
        return Exit::Ok.into();
    }
    let args = connection_options_after_command(args);
    if let Some(schema) = requested_schema(&args) {
        return end(output::value(Output::Json, &schema, "").map(|()| Exit::Ok));
    }
    let cli = match parse(&args) {
        Ok(cli) => cli,
        Err(error) => {
            let is_error = error.use_stderr();
            let _ = with_plain_usage(with_tip(error, &args), &args).print();
            return if is_error {
                Exit::Usage.into()
            } else {
                Exit::Ok.into()
            };
        }
    };
    end(dispatch(cli))
}

/// Parses the command line. Kafka's tools take the topic as `--topic NAME`, so commands that have no such option take it
/// as if only the name were there.
fn parse(args: &[OsString]) -> Result<Cli, clap::Error> {
    const TOPIC: &str = "--topic";
    let is_about_topic = |error: &clap::Error| match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::String(arg)) => {
            error.kind() == ErrorKind::UnknownArgument && arg == TOPIC
        }
        _ => false,
    };
    match Cli::try_parse_from(args) {
        Err(error) if is_about_topic(&error) => {
            let plain = args.iter().filter(|arg| *arg != TOPIC).map(|arg| {
                let name = arg.to_str().and_then(|arg| arg.strip_prefix("--topic="));
                name.map_or_else(|| arg.clone(), OsString::from)
            });
            Cli::try_parse_from(plain)
        }
        parsed => parsed,
    }
}

/// Says what to write in the place of a common mistake, such as an option of Kafka's scripts.
fn with_tip(mut error: clap::Error, words: &[OsString]) -> clap::Error {
    const OWNERS: [&str; 6] = [
        "--topic",
        "--broker",
        "--all-brokers",
        "--loggers",
        "--group",
        "--client-metrics",
    ];
    let has = |word: &str| words.iter().any(|it| it == word);
    let is_owner = |word: &OsString| {
        OWNERS
            .iter()
            .any(|it| word.to_string_lossy().starts_with(it))
    };
    let lacks_owner = has("config")
        && ["get", "set", "unset"].into_iter().any(has)
        && !words.iter().any(is_owner);
    let wrong = error.get(ContextKind::InvalidArg);
    let wrong = wrong.or(error.get(ContextKind::InvalidSubcommand));
    let tip = match wrong.map(ToString::to_string).unwrap_or_default().as_str() {
        "--partitions" if has("alter") => "use `ottla topic add-partitions`",
        "--to-earliest" => "use `--to start`",
        "--to-latest" => "use `--to end`",
        "--shift-by" => "use `--to current+10` or `--to current-10`",
        "-K" | "--property" if has("produce") || has("consume") => {
            "use a format for keys, as in `-f '%k:%v\\n'`; `--help` shows the other fields"
        }
        "--data" if has("log") => "write the directory without `--data`",
        "reload" => config::RELOAD,
        // `set` takes the name of a topic for a setting without a value.
        arg if lacks_owner && (arg.contains("--topic") || arg.contains("KEY=VALUE")) => {
            "write `--topic` before the name of a topic, as in `ottla config get --topic orders`"
        }
        _ => return error,
    };
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![tip.into()]),
    );
    error
}

/// In the usage line of an error, clap shows an option that is set by a variable as if it were required. This puts
/// the usage line of the help in its place.
fn with_plain_usage(mut error: clap::Error, words: &[OsString]) -> clap::Error {
    if error.get(ContextKind::Usage).is_none() {
        return error;
    }
    let mut command = Cli::command();
    command.build();
    for word in words.iter().skip(1) {
        if let Some(sub) = command.find_subcommand(word) {
            command = sub.clone();
        }
    }
    let usage = command.render_usage();
    error.insert(ContextKind::Usage, ContextValue::StyledStr(usage));
    error
}

fn dispatch(cli: Cli) -> Result<Exit> {
    let output = cli.output;
    let level = match cli.command {
        Command::Serve(_) => Some("info"),
        // The simulator logs by itself, with simulated time.
        #[cfg(feature = "simulator")]
        Command::Sim(_) => {
            logging::check(cli.log.as_deref())?;
            None
        }
        // It first opens each log as a node does, and would report the damage that it then removes.
        Command::Log(ref args) if args.repairs() => Some("off"),
        _ => Some("warn"),
    };
    if let Some(level) = level {
        logging::start(cli.log.as_deref(), level, cli.log_format)?;
    }
    match &cli.command {
        Command::Serve(args) => {
            let log = logging::variables(&cli.log, cli.log_format);
            serve::run(
                args,
                output,
                &log,
                Box::pin(crate::allocator::keep_releasing()),
            )
        }
        Command::Format(args) => format::run(args, output),
        Command::Topic(args) => topic::run(args, output),
        Command::Produce(args) => produce::run(args, output),
        Command::Consume(args) => consume::run(args, output),
        Command::Schema(args) => schema::run(args, output),
        Command::Group(args) => group::run(args, output),
        Command::Top(args) => top::run(args, output),
        Command::Txn(args) => txn::run(args, output),
        Command::Cluster(args) => cluster::run(args, output),
        Command::User(args) => user::run(args, output),
        Command::Acl(args) => acl::run(args, output),
        Command::Quota(args) => quota::run(args, output),
        Command::Config(args) => config::run(args, output),
        Command::Profile(args) => profile::run(args, output),
        Command::Link(args) => link::run(args, output),
        Command::Backup(args) => backup::run(args, output),
        Command::Objects(args) => objects::run(args, output),
        Command::Doctor(args) => doctor::run(args, output),
        Command::Explain(args) => explain::run(args, output),
        Command::Log(args) => log::run(args, output),
        Command::Check(args) => check::run(args, output),
        Command::Bench(args) => bench::run(args, output),
        Command::Compat(args) => compat::run(args, output),
        #[cfg(feature = "simulator")]
        Command::Sim(args) => simulator::run(args, cli.log.as_deref(), output),
        #[cfg(not(feature = "simulator"))]
        Command::Sim { .. } => Err(exit::Failure::new(
            Exit::Precondition,
            "this build has no simulator",
        )
        .next("in a copy of the sources, run `cargo install --locked --path crates/server`")
        .into()),
        Command::Completions(args) => shell::completions(args),
        Command::Man(args) => shell::man(args, Cli::command()),
        Command::Version(_) => version::run(output),
    }
}

fn end(result: Result<Exit>) -> ExitCode {
    match result {
        Ok(exit) => exit.into(),
        Err(error) => match exit::of(&error) {
            Some(exit) => {
                tell!("ottla: {error:#}");
                exit.into()
            }
            // The reader of the output has closed it (`| head`).
            None => Exit::Ok.into(),
        },
    }
}

/// The schema of a command's result, if `--output help` is among the arguments. This comes before the command line is
/// parsed: `topic create --output help` needs no topic.
fn requested_schema(args: &[OsString]) -> Option<serde_json::Value> {
    let words: Vec<&str> = args.iter().skip(1).filter_map(|arg| arg.to_str()).collect();
    let is_requested = words.windows(2).any(|pair| pair == ["--output", "help"])
        || words.contains(&"--output=help");
    if !is_requested {
        return None;
    }
    let mut command = Cli::command();
    let mut path = Vec::new();
    for word in words {
        if let Some(sub) = command.find_subcommand(word) {
            path.push(sub.get_name().to_owned());
            command = sub.clone();
        }
    }
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    shapes::of(&path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaves(command: &clap::Command, path: &mut Vec<String>, found: &mut Vec<Vec<String>>) {
        let mut is_leaf = true;
        for sub in command
            .get_subcommands()
            .filter(|sub| sub.get_name() != "help")
        {
            is_leaf = false;
            path.push(sub.get_name().to_owned());
            leaves(sub, path, found);
            path.pop();
        }
        if is_leaf {
            found.push(path.clone());
        }
    }

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn clap_accepts_the_tree() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_has_examples_and_a_schema() {
        let mut found = Vec::new();
        leaves(&Cli::command(), &mut Vec::new(), &mut found);
        assert!(found.len() > 20, "{found:?}");
        for path in found {
            let words: Vec<&str> = path.iter().map(String::as_str).collect();
            let mut command = Cli::command();
            for word in &words {
                command = command.find_subcommand(word).unwrap().clone();
            }
            let help = command.render_long_help().to_string();
            assert!(help.contains("Examples:"), "{words:?} has no examples");
            assert!(command.get_about().is_some(), "{words:?} has no summary");
            if !matches!(words[..], ["completions" | "man"]) {
                let schema =
                    shapes::of(&words).unwrap_or_else(|| panic!("{words:?} has no schema"));
                assert!(schema.is_object());
            }
        }
    }

    #[test]
    fn the_schema_needs_no_complete_command_line() {
        let schema = |line: &str| requested_schema(&words(line));
        assert_eq!(
            schema("ottla topic create --output help").unwrap()["type"],
            "array"
        );
        assert_eq!(
            schema("ottla --output=help version").unwrap()["type"],
            "object"
        );
        assert_eq!(schema("ottla topic list --output json"), None);
        assert_eq!(schema("ottla completions --output help"), None);
    }
}
