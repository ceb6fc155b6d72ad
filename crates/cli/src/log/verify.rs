//! `ottla log verify`

use std::io;
use std::path::{Path, PathBuf};

use admin::exit::Exit;
use admin::output::{self, Output, counted, rows, table, tell};
use anyhow::{Context as _, Result};
use clap::Args;
use env::{Disk, Env};
use env_tokio::TokioEnv;
use storage::format::names;
use storage::tools::verify::{Severity, Verified, verify, verify_journals};

use super::dirs::{data_dirs, logs};
use super::metadata;

/// A node locks this file while it uses the directory.
const LOCK: &str = ".lock";

/// Check every batch, index and checkpoint. Changes nothing.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla log verify data
  ottla log verify data/orders-0 data/orders-1
  ottla log verify data --output json | jq '.[] | select(.sound | not)'

The exit code is 1 if records are damaged or missing.

Replaces: kafka-dump-log.sh --index-sanity-check, --verify-index-only")]
pub(super) struct Verify {
    /// Directories of logs (`data/orders-0`), or a data directory, which means all its logs.
    #[arg(value_name = "DIR", required = true)]
    dirs: Vec<PathBuf>,
}

rows! {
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
}

pub(super) async fn run(env: &TokioEnv, args: &Verify, output: Output) -> Result<Exit> {
    let mut rows = Vec::new();
    let dirs = logs(env, &args.dirs).await?;
    for dir in &dirs {
        let mut verified = verify(env.disk(), dir)
            .await
            .with_context(|| dir.display().to_string())?;
        metadata::verify(env, dir, &mut verified).await?;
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

pub(super) fn findings(verified: &Verified) -> Vec<LogFinding> {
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
