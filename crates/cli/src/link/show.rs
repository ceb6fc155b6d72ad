//! `ottla link list` and `status`

use std::fmt::Write as _;
use std::time::Duration;

use admin::exit::Exit;
use admin::link::{LinkStatus, Survey};
use admin::output::{self, Cell as _, Output, lines, table};
use admin::progress::StatusLine;
use anyhow::Result;
use clap::Args;
use env::{Clock, Env};

use super::Session;

/// List the links.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link list")]
pub(super) struct List {}

/// Show how far a link is, and what remains to be moved.
///
/// The exit code is 1 if a partition is not copied or not forwarded, or the source has taken records after a promotion.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link status old
  ottla link status old --wait
  ottla link status old --output json")]
pub(super) struct Status {
    /// The link.
    name: String,
    /// First wait until all copies and offsets have caught up. It gives up if a partition has stopped, or if
    /// one obstacle remains for --timeout.
    #[arg(long)]
    wait: bool,
}

pub(super) async fn list(session: &mut Session<'_>) -> Result<Exit> {
    let survey = session.survey().await?;
    output::list(session.output, &survey.statuses())?;
    Ok(Exit::Ok)
}

pub(super) async fn status(session: &mut Session<'_>, args: &Status) -> Result<Exit> {
    let cluster = session.admin.cluster();
    let (clock, patience) = (*cluster.env().clock(), cluster.options().timeout);
    let (mut line, mut known) = (StatusLine::new(), (None, clock.mono()));
    // A failover keeps a transaction only when the recovery point has passed it.
    let (mut current_at, mut is_settled) = (None, false);
    let is_over = |survey: &Survey| {
        survey.link(&args.name).ok().is_none_or(|link| {
            let status = survey.status(link);
            let obstacle = obstacle(&status).cloned();
            let lag = format!("{} offsets to copy", status.lag.cell());
            line.show(|| obstacle.as_ref().unwrap_or(&lag).clone());
            if obstacle.is_none() || obstacle != known.0 {
                known = (obstacle, clock.mono());
            }
            let mut partitions = status.topics.iter().flat_map(|it| &it.partitions);
            if has_caught_up(&status) {
                let waited = clock.mono().since(*current_at.get_or_insert(clock.mono()));
                is_settled = status
                    .topics
                    .iter()
                    .all(|it| it.unsettled_ms < Some(waited.as_millis() as i64));
            }
            is_settled
                || partitions.any(|it| it.is_stopped)
                || clock.mono().since(known.1) > patience
        })
    };
    let survey = match args.wait {
        true => session.wait(Duration::MAX, is_over).await?.0,
        false => session.survey().await?,
    };
    drop(line);
    let status = survey.status(survey.link(&args.name)?);
    output::value(session.output, &status, &text(session.output, &status))?;
    let has_given_up = args.wait && !has_caught_up(&status);
    Ok(match status.problems.is_empty() && !has_given_up {
        true => Exit::Ok,
        false => Exit::Failed,
    })
}

fn has_all_records(status: &LinkStatus) -> bool {
    (status.topics.iter()).all(|it| it.is_switched() || it.is_current())
}

pub(super) fn has_caught_up(status: &LinkStatus) -> bool {
    has_all_records(status) && status.has_groups()
}

/// A warning can be harmless. It counts when only the offsets of groups are missing.
fn obstacle(status: &LinkStatus) -> Option<&String> {
    let warning = status.warnings.first().filter(|_| has_all_records(status));
    status.problems.first().or(warning)
}

fn text(output: Output, status: &LinkStatus) -> String {
    let mut text = lines!(
        "link {}: {}, from the cluster {}\n",
        status.name,
        status.state,
        status.source_cluster
    );
    for (key, value) in &status.settings {
        text += &lines!("  {key}={value}\n");
    }
    let _ = write!(text, "\n{}", table(output, &status.topics));
    if !status.groups.is_empty() {
        let _ = write!(text, "\n{}", table(output, &status.groups));
    }
    if !status.fences.is_empty() {
        let _ = write!(text, "\n{}", table(output, &status.fences));
    }
    if let Some(ms) = status.topics.iter().filter_map(|it| it.unsettled_ms).max() {
        let _ = writeln!(
            text,
            "a failover would discard the transactions of the last {ms} ms"
        );
    }
    if let Some(ms) = status.offsets_age_ms.filter(|_| status.held_groups > 0) {
        let _ = writeln!(text, "the offsets of held groups are {ms} ms old");
    }
    let mut failures = Vec::from_iter(status.topics.iter().filter_map(|it| it.failure.clone()));
    failures.dedup();
    let skipped = status.topics.iter().filter_map(|topic| {
        let count: i64 = topic.partitions.iter().map(|it| it.skipped).sum();
        (count > 0).then(|| {
            format!(
                "{} lacks {count} offsets that the source had deleted",
                topic.topic
            )
        })
    });
    let deleted = status.topics.iter().filter(|it| it.is_deleted_at_source);
    let deleted = deleted.map(|it| {
        format!(
            "the source has deleted {}; its records stay here until retention or you remove them",
            it.topic
        )
    });
    let doubt = status
        .doubt
        .iter()
        .map(|it| format!("a failover may not be exact: {it}"));
    let lines = [
        ("problem", &status.problems),
        ("warning", &status.warnings),
        ("not ready for a switch", &status.blockers),
        ("the last promotion failed", &failures),
        ("note", &skipped.chain(deleted).chain(doubt).collect()),
    ];
    for (kind, lines) in lines {
        lines
            .iter()
            .for_each(|it| text += &lines!("\n{kind}: {it}"));
    }
    text
}
