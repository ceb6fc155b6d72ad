//! `ottla-connect verify`: compares a source with its copy, and prints the differences.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use admin::exit::{Exit, Failure};
use admin::output::{self, Lines, Output, Shape, counted, lines, rows};
use admin::progress::StatusLine;
use anyhow::Result;
use connect::verify::{self, Given, Kind, Outcome, Progress, Refusal};
use connect::{ErrorKind, Worker};
use env_tokio::TokioEnv;
use tracing::Level;

use crate::arguments::Verify;
use crate::connector_file::ConnectorFile;

/// People see this many characters of a key.
const KEY_CHARS_MAX: usize = 200;
/// The default time limit of `ottla`'s commands.
const BROKERS_LIMIT: Duration = Duration::from_secs(10);

rows! {
    /// A table of the copy, or a table of the source that has no copy.
    struct Table {
        /// The source's tables whose rows go there.
        tables: Vec<String> => "TABLE",
        /// The table of the copy.
        copy: Option<String> => "COPY",
        /// equal, different, repaired, unconfirmed, leftover, failed or skipped.
        state: String => "STATE",
        /// The rows that the source has.
        rows: u64 => "ROWS",
        /// The rows that only the source has.
        missing: u64 => "MISSING",
        /// The rows that only the copy has.
        extra: u64 => "EXTRA",
        /// The rows with other values.
        different: u64 => "DIFFERENT",
        /// The differences that the connectors may still remove, because they have not caught up.
        unconfirmed: u64,
        /// The rows that were written during each attempt to compare them.
        changing: u64,
        /// The first differences.
        differences: Vec<Difference>,
        /// What was left out, and why.
        notes: Vec<String>,
        /// Why the table was not compared or repaired to its end.
        error: Option<String>,
    }

    /// A way in which a copy differs.
    struct Difference {
        /// missing_row, extra_row, different_row, missing_table, leftover_table or leftover_column.
        kind: String,
        /// The key of the row, or the position of a row without a key.
        key: BTreeMap<String, String>,
        /// The columns that differ, or that are left over.
        columns: Vec<String>,
        /// Whether the connectors had caught up.
        confirmed: bool,
    }
}

pub(crate) fn run(worker: Worker<TokioEnv>, arguments: &Verify) -> Result<()> {
    if arguments.output == Output::Help {
        return output::value(Output::Json, &Vec::<Table>::shape(), "");
    }
    arguments.common.start_logging(Level::WARN);
    arguments.common.keys().check()?;
    let worker = worker.access(arguments.common.access());
    let connectors = [given(&arguments.source)?, given(&arguments.sink)?];
    let mut cluster = arguments.common.options("verify")?;
    cluster.client.timeout = cluster.client.timeout.min(BROKERS_LIMIT);
    let mut options = verify::Options::default();
    options.tables.clone_from(&arguments.table);
    (options.rate, options.wait) = (arguments.rate, arguments.wait);
    (options.named_max, options.repairs) = (arguments.max_named, arguments.repair);
    let outcomes = admin::connect::run(None, async |env, _| {
        let mut line = StatusLine::new();
        let mut show = |it: &Progress| {
            let (done, all, rows) = (it.tables_done, it.tables, it.rows);
            line.show(|| format!("{done} of {all} tables, {rows} rows: {}", it.activity));
        };
        let outcomes = worker.verify(&env, &cluster, connectors, options, &mut show);
        Ok(outcomes.await.map_err(refusal)?)
    })?;
    let tables = Vec::from_iter(outcomes.iter().map(table));
    if arguments.output.is_text() {
        output::value(
            arguments.output,
            &(),
            &text(arguments.output, &outcomes, &tables),
        )?;
    } else {
        output::list(arguments.output, &tables)?;
    }
    Ok(conclude(&tables, arguments)?)
}

fn given(argument: &str) -> Result<Given> {
    let path = Path::new(argument);
    Ok(match path.exists() && !path.is_dir() {
        true => Given::Config(ConnectorFile::read(path)?.config),
        false => Given::Name(argument.to_owned()),
    })
}

/// The exit code 1 is kept for tables that differ.
fn refusal(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::Invalid(name, mistakes) => {
            let mistakes = Lines(mistakes.to_string());
            Failure::lines(Exit::Usage, lines!("{name} is invalid:\n{mistakes}"))
        }
        Refusal::NotFound(message) => Failure::new(Exit::NotFound, message),
        Refusal::Unfit(message) => Failure::usage(message),
        Refusal::Failed(error) if error.kind() == ErrorKind::Retriable => {
            Failure::new(Exit::Unreachable, error.message())
        }
        Refusal::Failed(error) => Failure::usage(error.message()),
    }
}

fn table(outcome: &Outcome) -> Table {
    let count = |kind| outcome.counts.get(&kind).copied().unwrap_or_default();
    let state = match outcome {
        _ if outcome.wrong() > 0 && !outcome.is_repaired => "different",
        Outcome { error: Some(_), .. } => "failed",
        Outcome { copy: None, .. } => "skipped",
        Outcome {
            unconfirmed: 1..,
            is_repaired: false,
            ..
        } => "unconfirmed",
        _ if outcome.counts.keys().any(|it| it.is_leftover()) => "leftover",
        Outcome {
            is_repaired: true, ..
        } => "repaired",
        _ => "equal",
    };
    let difference = |it: &verify::Difference| Difference {
        kind: words(it.kind).replace(' ', "_"),
        key: it.key.iter().cloned().collect(),
        columns: it.columns.clone(),
        confirmed: it.is_confirmed,
    };
    Table {
        tables: outcome.tables.clone(),
        copy: outcome.copy.clone(),
        state: state.to_owned(),
        rows: outcome.rows,
        missing: count(Kind::MissingRow),
        extra: count(Kind::ExtraRow),
        different: count(Kind::DifferentRow),
        unconfirmed: outcome.unconfirmed,
        changing: outcome.changing,
        differences: outcome.differences.iter().map(difference).collect(),
        notes: outcome.notes.clone(),
        error: outcome.error.clone(),
    }
}

fn words(kind: Kind) -> &'static str {
    match kind {
        Kind::MissingRow => "missing row",
        Kind::ExtraRow => "extra row",
        Kind::DifferentRow => "different row",
        Kind::MissingTable => "missing table",
        Kind::LeftoverTable => "leftover table",
        Kind::LeftoverColumn => "leftover column",
    }
}

/// The table, and then a line for each difference and note.
fn text(output: Output, outcomes: &[Outcome], tables: &[Table]) -> String {
    let mut details = String::new();
    for outcome in outcomes {
        let name = outcome.copy.iter().chain(&outcome.tables).next();
        let mut add =
            |line: String| details += &lines!("{}: {line}\n", name.map_or("", String::as_str));
        for it in &outcome.differences {
            let key = it
                .key
                .iter()
                .map(|(name, value)| format!(" {name}={value:.KEY_CHARS_MAX$}"));
            let link = if it.columns.is_empty() || it.key.is_empty() {
                ""
            } else {
                " in"
            };
            let columns = Vec::from_iter(it.columns.iter().map(|it| format!(" {it}"))).join(",");
            let doubt = if it.is_confirmed {
                ""
            } else {
                " (unconfirmed)"
            };
            add(format!(
                "{}{}{link}{columns}{doubt}",
                words(it.kind),
                String::from_iter(key)
            ));
        }
        let found = outcome.counts.values().sum::<u64>() + outcome.unconfirmed;
        if let more @ 1.. = found.saturating_sub(outcome.differences.len() as u64) {
            add(format!(
                "{} not named; --max-named shows more",
                counted(more, "further difference")
            ));
        }
        if outcome.changing > 0 {
            add(format!(
                "{} changed too often to be compared",
                counted(outcome.changing, "row")
            ));
        }
        (outcome.notes.iter().chain(&outcome.error).cloned()).for_each(add);
    }
    let gap = if details.is_empty() { "" } else { "\n" };
    format!("{}{gap}{details}", output::table(output, tables))
}

fn conclude(tables: &[Table], arguments: &Verify) -> Result<(), Failure> {
    let failure = |state: &str, exit, what: &str| {
        let count = tables.iter().filter(|it| it.state == state).count();
        (count > 0).then(|| Failure::new(exit, format!("{what} {}", counted(count, "table"))))
    };
    let repair = match arguments.repair {
        true => "the notes say what the repair has left",
        false => "add --repair to have the rows copied again",
    };
    let leftovers = "drop them in the copy, or add --allow-leftovers";
    let wait = "start the connectors, or give them more time with --wait";
    let failures = [
        failure("different", Exit::Failed, "the copy differs in").map(|it| it.next(repair)),
        (failure("leftover", Exit::Failed, "the copy has leftovers in")
            .map(|it| it.next(leftovers)))
        .filter(|_| !arguments.allow_leftovers),
        failure(
            "failed",
            Exit::Partial,
            "an error has ended the comparison of",
        ),
        failure(
            "unconfirmed",
            Exit::Unreachable,
            "the connectors have not caught up with",
        )
        .map(|it| it.next(wait)),
    ];
    failures.into_iter().flatten().next().map_or(Ok(()), Err)
}
