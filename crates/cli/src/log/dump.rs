//! `ottla log dump`

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use admin::exit::{Exit, Failure};
use admin::formats::to_base64;
use admin::output::{self, Output, Time, counted, rows, tell};
use anyhow::{Context as _, Result};
use clap::Args;
use env::Env;
use env_tokio::TokioEnv;
use storage::format::names::{self, parse_segment_file};
use storage::tools::{Committed, DumpOptions, Row as DumpRow, dump};

use super::dirs::stat;

/// Print the contents of segments, indexes, snapshots and checkpoints, in the format of Kafka's own tool.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla log dump data/orders-0
  ottla log dump data/orders-0/00000000000000000000.log --records --payloads
  ottla log dump data/orders-0 --records --output jsonl | jq .offset

Replaces: kafka-dump-log.sh")]
pub(super) struct Dump {
    /// Files, or directories of logs: their segments are printed.
    #[arg(value_name = "FILE|DIR", required = true)]
    paths: Vec<PathBuf>,
    /// Also print the records of each batch.
    #[arg(long, alias = "deep-iteration")]
    records: bool,
    /// Also print the keys and values of the records.
    #[arg(long, alias = "print-data-log")]
    payloads: bool,
    /// Leave out the markers of transactions, and the records of those that these files do not show as committed.
    #[arg(long)]
    committed: bool,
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
        /// Headers of a record, with `--payloads`.
        headers: Option<Vec<DumpHeader>>,
    }
    /// A header of a record.
    struct DumpHeader {
        /// The key.
        key: String,
        /// The value in base64.
        value_base64: Option<String>,
    }
}

pub(super) async fn run(env: &TokioEnv, args: &Dump, output: Output) -> Result<Exit> {
    let mut files = Vec::new();
    for path in &args.paths {
        if stat(path)?.is_dir() {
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
    let mut outcomes = match args.committed {
        true => outcomes(env, &files).await?,
        false => BTreeMap::new(),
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
        let mut committed = outcomes.get_mut(&file.parent());
        let sink = |row: DumpRow| {
            if failed.is_some() || committed.as_mut().is_some_and(|it| !it.selects(&row)) {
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
    let undecided: u64 = outcomes.values().map(Committed::undecided).sum();
    if undecided > 0 {
        tell!(
            "left out: {} of transactions whose end these files do not show\n\
             next: without `--committed`, the dump has them, too",
            counted(undecided as usize, "record")
        );
    }
    Ok(Exit::Ok)
}

/// How the transactions in these files have ended, by the directory of their log.
async fn outcomes<'a>(
    env: &TokioEnv,
    files: &'a [PathBuf],
) -> Result<BTreeMap<Option<&'a Path>, Committed>> {
    let mut outcomes = BTreeMap::<_, Committed>::new();
    for file in BTreeSet::from_iter(files) {
        let committed = outcomes.entry(file.parent()).or_default();
        let reading = dump(env.disk(), file, DumpOptions::default(), |it| {
            committed.note(&it)
        });
        (reading.await).with_context(|| format!("cannot print {}", file.display()))?;
    }
    Ok(outcomes)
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
            names::META_PROPERTIES,
            "quorum-state",
            "recovery-point-offset-checkpoint",
            "replication-offset-checkpoint",
            "log-start-offset-checkpoint",
            "cleaner-offset-checkpoint",
        ]
        .contains(&name),
    }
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
    if files.is_empty() && !dir.join(names::PARTITION_METADATA).exists() {
        let text = format!("there are no segments in {}", dir.display());
        return Err(Failure::new(Exit::NotFound, text)
            .next("write the directory of a log: data/TOPIC-0")
            .into());
    }
    Ok(files)
}

fn header((key, value): &(String, Option<Vec<u8>>)) -> DumpHeader {
    DumpHeader {
        key: key.clone(),
        value_base64: value.as_deref().map(to_base64),
    }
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
        headers: None,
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
            headers: (record.payloads).then(|| record.headers.iter().map(header).collect()),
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
