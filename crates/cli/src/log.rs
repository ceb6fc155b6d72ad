//! `ottla log`: reads and repairs log files without a broker.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use admin::confirm::Consent;
use admin::connect::{self, Deadline};
use admin::exit::{Exit, Failure};
use admin::formats::to_base64;
use admin::output::{self, Output, Time, counted, rows, table, tell};
use admin::owner::act_as_owner;
use admin::progress::bytes;
use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use env::{Clock, Disk, Env};
use env_tokio::TokioEnv;
use storage::log_dir::{parse_dir_name, partitions};
use storage::names::{self, parse_segment_file};
use storage::tools::verify::{Severity, Verified, verify_journals};
use storage::tools::{
    Action, DumpOptions, GivenUp, RepairOptions, Row as DumpRow, dump, repair, verify,
};
use storage::{LogConfig, journal};

use crate::log_metadata;

/// A data directory of a node has this file.
const META: &str = "meta.properties";

/// The directory of a log has this file.
const IDENTITY: &str = "partition.metadata";

/// A node locks this file while it uses the directory.
const LOCK: &str = ".lock";

/// Print, verify and repair log files. No broker is needed.
#[derive(Debug, Args)]
pub struct LogArgs {
    #[command(subcommand)]
    command: Command,
}

impl LogArgs {
    pub fn repairs(&self) -> bool {
        matches!(&self.command, Command::Repair(_))
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    Dump(Dump),
    Verify(Verify),
    Repair(Repair),
}

/// Print the contents of segments, indexes, snapshots and checkpoints, in the format of Kafka's own tool.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla log dump data/orders-0
  ottla log dump data/orders-0/00000000000000000000.log --records --payloads
  ottla log dump data/orders-0 --records --output jsonl | jq .offset

Replaces: kafka-dump-log.sh")]
struct Dump {
    /// Files, or directories of logs: their segments are printed.
    #[arg(value_name = "FILE|DIR", required = true)]
    paths: Vec<PathBuf>,
    /// Also print the records of each batch.
    #[arg(long, alias = "deep-iteration")]
    records: bool,
    /// Also print the keys and values of the records.
    #[arg(long, alias = "print-data-log")]
    payloads: bool,
}

/// Check every batch, index and checkpoint. Changes nothing.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla log verify data
  ottla log verify data/orders-0 data/orders-1
  ottla log verify data --output json | jq '.[] | select(.sound | not)'

The exit code is 1 if records are damaged or missing.

Replaces: kafka-dump-log.sh --index-sanity-check, --verify-index-only")]
struct Verify {
    /// Directories of logs (`data/orders-0`), or a data directory, which means all its logs.
    #[arg(value_name = "DIR", required = true)]
    dirs: Vec<PathBuf>,
}

/// Get the logs of a stopped node working again: give up damaged records, keep all intact ones, rebuild indexes.
///
/// No offset changes. A node that finds another replica in sync copies the lost records from there. If you have a good
/// copy of a damaged file, put it in its place first, and use --reread.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla log repair data/orders-0 --dry-run
  ottla log repair data/orders-0 --yes
  ottla log repair data --yes --output json
  ottla log repair data/orders-0 --reread --yes

Stop the node first.")]
struct Repair {
    /// Directories of logs (`data/orders-0`), or a data directory, which means all its logs.
    #[arg(value_name = "DIR", required = true)]
    dirs: Vec<PathBuf>,
    /// Check all records again, those marked as damaged, too. Use it after a file was replaced by a good copy.
    #[arg(long)]
    reread: bool,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// An entry of a dump. Its `kind` decides which fields it has.
    struct DumpEntry {
        /// Path of the file.
        file: String,
        /// `batch`, `record`, `index`, `timeindex`, `txnindex`, `producer`, `garbage` or `text`.
        kind: String,
        /// The entry as Kafka's own tool prints it.
        text: String,
        /// Offset of a record or an index entry, or first offset of a batch.
        offset: Option<i64>,
        /// Last offset of a batch.
        last_offset: Option<i64>,
        /// Number of records in a batch.
        count: Option<i32>,
        /// Position in the file, or the position that an index entry points to.
        position: Option<u64>,
        /// Size in bytes.
        size: Option<u64>,
        /// Timestamp of a record or an index entry, or largest timestamp of a batch.
        timestamp: Option<Time>,
        /// Whether the checksum of a batch is correct.
        valid: Option<bool>,
        /// Producer id.
        producer_id: Option<i64>,
        /// Producer epoch.
        producer_epoch: Option<i16>,
        /// Sequence number of a record, or first sequence number of a batch.
        sequence: Option<i32>,
        /// Leader epoch of a batch.
        leader_epoch: Option<i32>,
        /// Key of a record in base64, with `--payloads`.
        key_base64: Option<String>,
        /// Value of a record in base64, with `--payloads`.
        value_base64: Option<String>,
    }
    /// A log that was verified.
    struct VerifiedLog {
        /// Directory of the log.
        dir: String => "LOG",
        /// Number of segments.
        segments: usize => "SEGMENTS",
        /// Number of batches.
        batches: u64 => "BATCHES",
        /// Size of the batches in bytes.
        bytes: u64 => "BYTES",
        /// Log start offset.
        log_start: i64 => "START",
        /// Log end offset.
        log_end: i64 => "END",
        /// Whether no record is damaged or missing.
        sound: bool => "SOUND",
        /// The problems found.
        findings: Vec<LogFinding>,
    }
    /// A problem in a log.
    struct LogFinding {
        /// `damage` to records, `rebuildable` if only an index or checkpoint is wrong, or `note` for what a crash may
        /// leave behind.
        severity: String,
        /// Name of the file.
        file: String,
        /// Description of the problem.
        what: String,
    }
    /// A log that was repaired, or would be with `--dry-run`.
    struct RepairedLog {
        /// Directory of the log.
        dir: String => "LOG",
        /// The steps of the repair.
        actions: Vec<String> => "ACTIONS",
        /// Number of bytes cut off at the end: an incomplete batch.
        torn_bytes: Option<u64> => "TORN-BYTES",
        /// Ranges of offsets that remain damaged, each with its first and its last offset.
        damaged: Option<Vec<String>> => "DAMAGED",
        /// Ranges of offsets whose damaged records were given up.
        given_up: Option<Vec<String>> => "GIVEN-UP",
        /// Whether nothing was changed.
        dry_run: bool => "DRY-RUN",
        /// The problems found before the repair.
        findings: Vec<LogFinding>,
    }
}

pub fn run(args: &LogArgs, output: Output) -> Result<Exit> {
    connect::run(None, async |env, deadline| match &args.command {
        Command::Dump(args) => self::dump_all(&env, args, output).await,
        Command::Verify(args) => self::verify_all(&env, args, output).await,
        Command::Repair(args) => self::repair_all(&env, args, output, deadline).await,
    })
}

async fn dump_all(env: &TokioEnv, args: &Dump, output: Output) -> Result<Exit> {
    let mut files = Vec::new();
    for path in &args.paths {
        if metadata(path)?.is_dir() {
            files.extend(segments(path)?);
        } else if is_of_a_log(path) {
            files.push(path.clone());
        } else {
            let text = format!("{} is not a log file", path.display());
            return Err(Failure::usage(text)
                .next("log files are recognised by their names: 00000000000000000000.log, leader-epoch-checkpoint, ...")
                .into());
        }
    }
    let options = DumpOptions {
        records: args.records || args.payloads,
        payloads: args.payloads,
        ..DumpOptions::default()
    };
    let mut out = BufWriter::new(output::stdout(output));
    let mut failed = None;
    let mut is_first = true;
    for file in &files {
        let name = file.display().to_string();
        if output.is_text() {
            writeln!(out, "Dumping {name}")?;
            let base = file
                .file_stem()
                .and_then(|stem| stem.to_str())
                .and_then(|stem| stem.parse::<i64>().ok());
            if let (Some(base), Some("log")) = (base, file.extension().and_then(|e| e.to_str())) {
                writeln!(out, "Log starting offset: {base}")?;
            }
        }
        let sink = |row: DumpRow| {
            if failed.is_some() {
                return;
            }
            let written = if output.is_text() {
                writeln!(out, "{row}")
            } else {
                output::element(&mut out, output, is_first, &entry(&name, &row))
            };
            is_first = false;
            failed = written.err();
        };
        dump(env.disk(), file, options, sink)
            .await
            .with_context(|| format!("cannot print {name}"))?;
        if let Some(error) = failed.take() {
            return Err(error.into());
        }
    }
    if is_first && output.is_text() {
        writeln!(out, "this log is empty")?;
    }
    output::end_of_list(&mut out, output, is_first)?;
    out.flush()?;
    Ok(Exit::Ok)
}

fn metadata(path: &Path) -> Result<std::fs::Metadata> {
    std::fs::metadata(path).with_context(|| path.display().to_string())
}

/// Whether a file has the name of a log file of Kafka or Ottla.
fn is_of_a_log(path: &Path) -> bool {
    let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
        return false;
    };
    match parse_segment_file(name) {
        Some((_, suffix)) => [
            names::LOG,
            names::INDEX,
            names::TIME_INDEX,
            names::TXN_INDEX,
            names::SNAPSHOT,
            names::TAGS,
        ]
        .contains(&suffix),
        None => [
            names::PARTITION_METADATA,
            names::EPOCH_CHECKPOINT,
            names::STATE,
            names::START,
            names::CLAIMS,
            names::CHECKPOINT,
            names::CLEAN,
            META,
            "quorum-state",
            "recovery-point-offset-checkpoint",
            "replication-offset-checkpoint",
            "log-start-offset-checkpoint",
            "cleaner-offset-checkpoint",
        ]
        .contains(&name),
    }
}

/// Whether a directory contains a log. Its name alone, like `thing-1`, does not prove it.
fn holds_log(dir: &Path) -> Result<bool> {
    let failed = || format!("cannot read the directory {}", dir.display());
    for entry in std::fs::read_dir(dir).with_context(failed)? {
        let name = entry.with_context(failed)?.file_name();
        let name = name.to_str().unwrap_or_default();
        let is_segment = parse_segment_file(name).is_some_and(|(_, suffix)| suffix == names::LOG);
        if is_segment || name == names::STATE {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The segment files in a directory, sorted.
fn segments(dir: &Path) -> Result<Vec<PathBuf>> {
    let failed = || format!("cannot read the directory {}", dir.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).with_context(failed)? {
        let path = entry.with_context(failed)?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            files.push(path);
        }
    }
    files.sort();
    // A log that was never written to has no segments.
    if files.is_empty() && !dir.join(IDENTITY).exists() {
        let text = format!("there are no segments in {}", dir.display());
        return Err(Failure::new(Exit::NotFound, text)
            .next("write the directory of a log: data/TOPIC-0")
            .into());
    }
    Ok(files)
}

fn entry(file: &str, row: &DumpRow) -> DumpEntry {
    let blank = |kind: &str| DumpEntry {
        file: file.to_owned(),
        kind: kind.to_owned(),
        text: row.to_string(),
        offset: None,
        last_offset: None,
        count: None,
        position: None,
        size: None,
        timestamp: None,
        valid: None,
        producer_id: None,
        producer_epoch: None,
        sequence: None,
        leader_epoch: None,
        key_base64: None,
        value_base64: None,
    };
    match row {
        DumpRow::Batch(batch) => {
            let header = &batch.header;
            let is_produced = header.producer_id.0 >= 0;
            DumpEntry {
                offset: Some(header.base_offset.0),
                last_offset: Some(header.last_offset().0),
                count: Some(header.records_count),
                position: Some(batch.position),
                size: Some(header.total_size() as u64),
                timestamp: Some(Time(header.max_timestamp.0)),
                valid: Some(batch.is_valid),
                producer_id: is_produced.then_some(header.producer_id.0),
                producer_epoch: is_produced.then_some(header.producer_epoch.0),
                sequence: is_produced.then_some(header.base_sequence.0),
                leader_epoch: Some(header.leader_epoch.0),
                ..blank("batch")
            }
        }
        DumpRow::Record(record) => DumpEntry {
            offset: Some(record.offset),
            timestamp: Some(Time(record.timestamp)),
            sequence: (record.sequence >= 0).then_some(record.sequence),
            key_base64: record.key.as_deref().map(to_base64),
            value_base64: record.value.as_deref().map(to_base64),
            ..blank("record")
        },
        DumpRow::Garbage {
            position, bytes, ..
        } => DumpEntry {
            position: Some(*position),
            size: Some(*bytes),
            ..blank("garbage")
        },
        DumpRow::Index { offset, position } => DumpEntry {
            offset: Some(*offset),
            position: Some(u64::from(*position)),
            ..blank("index")
        },
        DumpRow::TimeIndex { timestamp, offset } => DumpEntry {
            offset: Some(*offset),
            timestamp: Some(Time(*timestamp)),
            ..blank("timeindex")
        },
        DumpRow::Transaction(_) => blank("txnindex"),
        DumpRow::Producer(producer) => DumpEntry {
            producer_id: Some(producer.producer_id.0),
            producer_epoch: Some(producer.producer_epoch.0),
            sequence: Some(producer.last_sequence.0),
            ..blank("producer")
        },
        DumpRow::Text(_) => blank("text"),
    }
}

/// The journal of a log is in its data directory. A link can lead into that directory, or out of it.
fn as_the_node_names_it(dir: &Path) -> io::Result<PathBuf> {
    let given = std::path::absolute(dir)?;
    match given.with_file_name(META).exists() {
        true => Ok(given),
        false => given.canonicalize(),
    }
}

/// The directories of logs. A data directory stands for all logs in it.
async fn logs(env: &TokioEnv, dirs: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut logs = Vec::new();
    for dir in dirs {
        let is_dir = metadata(dir)?.is_dir();
        let dir = as_the_node_names_it(dir).with_context(|| dir.display().to_string())?;
        if !is_dir {
            let text = format!("{} is not a directory", dir.display());
            return Err(Failure::usage(text)
                .next("write a data directory or the directory of a log (data/TOPIC-0); `ottla log dump` prints files")
                .into());
        }
        let is_data = dir.join(META).exists();
        let is_log = dir
            .file_name()
            .and_then(|name| name.to_str())
            .and_then(parse_dir_name)
            .is_some();
        if is_log && !is_data && holds_log(&dir)? {
            logs.push(dir);
            continue;
        }
        let before = logs.len();
        let found = partitions(env.disk(), &dir)
            .await
            .with_context(|| dir.display().to_string())?;
        for partition in found {
            // In a data directory, a log without files is one that a crash interrupted while it was created.
            if is_data || holds_log(&partition.path)? {
                logs.push(partition.path);
            }
        }
        logs[before..].sort_by_cached_key(|dir| {
            let name = dir.file_name().unwrap_or_default().to_string_lossy();
            let (topic, number) = name.rsplit_once('-').unwrap_or_default();
            (
                topic.starts_with("__"),
                topic.to_owned(),
                number.parse::<u32>().ok(),
            )
        });
        if logs.len() == before {
            let text = format!("there are no logs in {}", dir.display());
            return Err(Failure::new(Exit::NotFound, text)
                .next("write a data directory or the directory of a log (data/TOPIC-0)")
                .into());
        }
    }
    Ok(logs)
}

fn findings(verified: &Verified) -> Vec<LogFinding> {
    let finding = |finding: &storage::tools::Finding| LogFinding {
        severity: match finding.severity {
            Severity::Note => "note",
            Severity::Rebuildable => "rebuildable",
            Severity::Damage => "damage",
        }
        .to_owned(),
        file: finding.file.clone(),
        what: finding.what.clone(),
    };
    verified.findings.iter().map(finding).collect()
}

async fn verify_all(env: &TokioEnv, args: &Verify, output: Output) -> Result<Exit> {
    let mut rows = Vec::new();
    let dirs = logs(env, &args.dirs).await?;
    for dir in &dirs {
        let mut verified = verify(env.disk(), dir)
            .await
            .with_context(|| dir.display().to_string())?;
        log_metadata::verify(env, dir, &mut verified).await?;
        rows.push(VerifiedLog {
            dir: dir.display().to_string(),
            segments: verified.segments,
            batches: verified.batches,
            bytes: verified.bytes,
            log_start: verified.log_start,
            log_end: verified.log_end,
            sound: verified.is_sound(),
            findings: findings(&verified),
        });
    }
    // The sound logs of internal topics would bury the others.
    let is_internal = |dir: &str| {
        dir.rsplit('/')
            .next()
            .is_some_and(|it| it.starts_with("__"))
    };
    let shown = rows
        .iter()
        .rposition(|row| !row.sound || !is_internal(&row.dir));
    let (shown, left_out) = rows.split_at(shown.map_or(rows.len(), |last| last + 1));
    let mut text = table(output, shown);
    if !left_out.is_empty() {
        text.push_str(&format!(
            "also sound: {} of internal topics\n",
            counted(left_out.len(), "log")
        ));
    }
    let has_notes = rows
        .iter()
        .flat_map(|row| &row.findings)
        .any(|finding| finding.severity == "note");
    let stopped = unused_data_dirs(env, &dirs).await;
    let is_running = has_notes && stopped.len() < data_dirs(&dirs).len();
    if is_running {
        text.push_str(
            "the node is running, so its logs are still open: a note about that is normal\n",
        );
    } else if has_notes && has_journal(env, &dirs).await {
        text.push_str(
            "the node did not stop cleanly: its newest records may be only in its journal, until \
             it starts or `ottla log repair` runs\n",
        );
    }
    let mut notes = 0;
    for row in &rows {
        for finding in &row.findings {
            if finding.severity == "note" && rows.len() > 1 {
                notes += 1;
            } else {
                text.push_str(&format!(
                    "{}: {}/{}: {}\n",
                    finding.severity, row.dir, finding.file, finding.what
                ));
            }
        }
    }
    if notes > 0 {
        let about = match is_running {
            true => "",
            false => " about traces of a crash, which the next start removes",
        };
        text.push_str(&format!(
            "{notes} notes{about}: `--output json` lists them\n"
        ));
    }
    output::list_as(output, &rows, &text)?;
    for data_dir in stopped {
        verify_journals(env.disk(), data_dir).await?;
    }
    let unsound = rows.iter().filter(|row| !row.sound).count();
    if unsound > 0 {
        tell!(
            "ottla: {unsound} of {} logs have damaged or missing records\n\
             next: a node copies them from another replica in sync; without one, stop the node, and run \
             `ottla log repair DIR`, which gives them up; with a good copy of the file, put it back and add `--reread`",
            rows.len()
        );
        return Ok(Exit::Failed);
    }
    Ok(Exit::Ok)
}

async fn repair_all(
    env: &TokioEnv,
    args: &Repair,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let config = || LogConfig {
        // A repair appends nothing, so no disk space needs to be reserved.
        preallocate: false,
        ..LogConfig::default()
    };
    let now = env.clock().wall();
    let options = |dry_run| RepairOptions {
        dry_run,
        reread: args.reread,
        give_up: true,
    };
    let dirs = logs(env, &args.dirs).await?;
    let mut plan = String::from(
        "Each log will be opened as at a start (`recover`), also a sound one. Damaged records will be given up for good.\n",
    );
    let mut rows = Vec::new();
    let mut losses = Vec::new();
    act_as_owner(data_dirs(&dirs))?;
    for data_dir in data_dirs(&dirs) {
        lock(env, data_dir).await?;
        for loss in journal::find_losses(env.disk(), data_dir).await? {
            plan.push_str(&format!("  {loss}\n    -> accept the loss\n"));
            losses.push(loss);
        }
    }
    for dir in &dirs {
        let repaired = repair(env.disk(), dir, config(), now, options(true)).await;
        let mut repaired = repaired.with_context(|| dir.display().to_string())?;
        log_metadata::verify(env, dir, &mut repaired.before).await?;
        plan.push_str(&format!("  {}\n", dir.display()));
        for finding in &repaired.before.findings {
            plan.push_str(&format!("    {finding}\n"));
        }
        let actions: Vec<String> = repaired.actions.iter().map(action).collect();
        for action in &actions {
            plan.push_str(&format!("    -> {action}\n"));
        }
        rows.push(RepairedLog {
            dir: dir.display().to_string(),
            actions,
            torn_bytes: None,
            damaged: None,
            given_up: None,
            dry_run: args.consent.dry_run,
            findings: findings(&repaired.before),
        });
    }
    let with_metadata = log_metadata::covered(&args.dirs, &dirs);
    for data_dir in &with_metadata {
        plan.push_str(&format!(
            "  {}\n    -> {}\n",
            data_dir.display(),
            broker::METADATA_REPAIR
        ));
    }
    if !args.consent.to(&plan, deadline).await? {
        output::list_as(output, &rows, &plan)?;
        return Ok(Exit::Ok);
    }
    for data_dir in data_dirs(&dirs) {
        journal::accept_losses(env.disk(), data_dir, &dirs).await?;
    }
    for loss in losses {
        tell!("accepted: {loss}");
    }
    for (dir, row) in dirs.iter().zip(&mut rows) {
        let repaired = repair(env.disk(), dir, config(), now, options(false)).await;
        let repaired = repaired.with_context(|| dir.display().to_string())?;
        if let Some(recovered) = repaired.recovered {
            if recovered.torn_bytes > 0 {
                tell!(
                    "{}: {} of an incomplete batch cut off",
                    dir.display(),
                    bytes(recovered.torn_bytes)
                );
            }
            let given_up = &repaired.given_up;
            tell_losses(dir, given_up);
            if args.reread
                && !repaired.before.is_sound()
                && recovered.faulty.is_empty()
                && given_up.undecided.is_none()
            {
                tell!("{}: no damaged record is left", dir.display());
            }
            row.torn_bytes = Some(recovered.torn_bytes);
            let undecided = given_up.undecided.filter(|_| recovered.faulty.is_empty());
            row.damaged = Some(
                recovered
                    .faulty
                    .iter()
                    .chain(&undecided)
                    .map(range)
                    .collect(),
            );
            row.given_up = Some(given_up.records.iter().map(range).collect());
        }
    }
    for data_dir in &with_metadata {
        if log_metadata::repair(env, data_dir, &dirs).await? {
            let is_replaced =
                |dir: &Path| log_metadata::is_metadata(dir) && dir.starts_with(data_dir);
            for (_, row) in dirs
                .iter()
                .zip(&mut rows)
                .filter(|(dir, _)| is_replaced(dir))
            {
                row.damaged = Some(Vec::new());
            }
        }
    }
    output::list(output, &rows)?;
    let damaged = rows.iter().any(|row| {
        row.damaged
            .as_ref()
            .is_some_and(|ranges| !ranges.is_empty())
    });
    Ok(if damaged { Exit::Partial } else { Exit::Ok })
}

/// The first and the last offset.
fn range(range: &storage::FaultyRange) -> String {
    format!("{}-{}", range.from, range.to.0 - 1)
}

/// Says what the table of a repair does not show.
fn tell_losses(dir: &Path, given_up: &GivenUp) {
    let dir = dir.display();
    for offsets in given_up.transactions.iter().map(range) {
        tell!(
            "{dir}: the outcome of a transaction is lost, so its records among the offsets {offsets} are given up, too"
        );
    }
    if given_up.producers {
        tell!(
            "{dir}: the producers of deleted records are forgotten, so a late retry of such a record can be appended twice"
        );
    }
    if let Some(offsets) = given_up.undecided.as_ref().map(range) {
        tell!(
            "{dir}: nothing was given up, because the offsets {offsets} look intact, but may be those of another log\n\
             next: check them with `ottla log dump`; if they are right, run the repair again with `--reread`"
        );
    }
}

fn data_dirs(logs: &[PathBuf]) -> BTreeSet<&Path> {
    logs.iter().filter_map(|dir| dir.parent()).collect()
}

/// The marker of a journal on another disk counts, too.
async fn has_journal(env: &TokioEnv, logs: &[PathBuf]) -> bool {
    for data_dir in data_dirs(logs) {
        let entries = env.disk().list(data_dir).await.unwrap_or_default();
        if (entries.iter()).any(|it| it.name.contains(names::JOURNAL_PREFIX)) {
            return true;
        }
    }
    false
}

/// The data directories of these logs that no node uses.
async fn unused_data_dirs<'a>(env: &TokioEnv, logs: &'a [PathBuf]) -> Vec<&'a Path> {
    let mut unused = Vec::new();
    for data_dir in data_dirs(logs) {
        // A node has made the file. A directory without it must stay unchanged.
        let is_used = data_dir.join(LOCK).exists()
            && (env.disk().lock_dir(data_dir).await)
                .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        unused.extend((!is_used).then_some(data_dir));
    }
    unused
}

/// Locks a data directory, so that no broker starts on it.
async fn lock(env: &TokioEnv, data_dir: &Path) -> Result<()> {
    if !data_dir.join(META).exists() {
        return Ok(());
    }
    match env.disk().lock_dir(data_dir).await {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            let text = format!("a running node uses {}", data_dir.display());
            Err(Failure::new(Exit::Precondition, text)
                .next("stop the node first")
                .into())
        }
        Err(error) => Err(error).with_context(|| data_dir.display().to_string()),
    }
}

fn action(action: &Action) -> String {
    match action {
        Action::Rebuild(file) => format!("rebuild {file}"),
        Action::Recover => "recover".to_owned(),
        Action::GiveUp => "give up what stays damaged".to_owned(),
        Action::Reread => "read all records again".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_does_not_part_a_log_from_its_journal() {
        let temporary = std::env::temp_dir().canonicalize().unwrap();
        let root = temporary.join(format!("ottla-links-{}", std::process::id()));
        let at = |path| root.join(path);
        for dir in ["data/near-0", "other/far-0"] {
            std::fs::create_dir_all(at(dir)).unwrap();
        }
        std::fs::write(at("data").join(META), "").unwrap();
        for (real, link, named) in [
            ("data/near-0", "other/near-0", "data/near-0"),
            ("other/far-0", "data/far-0", "data/far-0"),
        ] {
            std::os::unix::fs::symlink(at(real), at(link)).unwrap();
            assert_eq!(as_the_node_names_it(&at(link)).unwrap(), at(named));
        }
        std::fs::remove_dir_all(&root).unwrap();
    }
}
