//! `ottla log repair`

use std::io;
use std::path::{Path, PathBuf};

use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::exit::{Exit, Failure};
use admin::output::{self, Output, rows, tell};
use admin::owner::act_as_owner;
use admin::progress::bytes;
use anyhow::{Context as _, Result};
use clap::Args;
use env::{Clock, Disk, Env};
use env_tokio::TokioEnv;
use storage::format::names::META_PROPERTIES;
use storage::tools::{Action, GivenUp, RepairOptions, repair};
use storage::{LogConfig, write::journal};

use super::dirs::{data_dirs, logs};
use super::metadata;
use super::verify::{LogFinding, findings};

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
pub(super) struct Repair {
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

pub(super) async fn run(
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
        metadata::verify(env, dir, &mut repaired.before).await?;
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
    let with_metadata = metadata::covered(&args.dirs, &dirs);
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
        if metadata::repair(env, data_dir, &dirs).await? {
            let is_replaced = |dir: &Path| metadata::is_metadata(dir) && dir.starts_with(data_dir);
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

/// Locks a data directory, so that no broker starts on it.
async fn lock(env: &TokioEnv, data_dir: &Path) -> Result<()> {
    if !data_dir.join(META_PROPERTIES).exists() {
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
