//! `ottla topic redrive`

use admin::completion;
use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Output, table, tell};
use admin::topic::find;
use admin::topic::redrive::{Mover, Options};
use anyhow::Result;
use clap::Args;
use client::Admin;
use env_tokio::TokioEnv;

/// Move the dead letters of share groups back to the topics and partitions that they came from.
///
/// A record keeps its key, its value and its headers. It gets the current time, and the header `__dlq.redriven.from`,
/// which names its letter. If a letter has no copy of its record, the record is read from its topic. All groups that read
/// the topic get the record again. Moved letters are deleted.
///
/// If the command is killed, run it again: no letter is lost or moved twice. The consumer group `ottla-redrive-TOPIC`
/// stores how far it has come.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla topic redrive dlq.orders --dry-run
  ottla topic redrive dlq.orders --yes
  ottla topic redrive dlq.orders --to copy --keep")]
pub(super) struct Redrive {
    /// The dead-letter topic.
    #[arg(add = completion::topics())]
    topic: String,
    /// Move all letters to this topic instead. The key of a record chooses its partition.
    #[arg(long, value_name = "TOPIC", add = completion::topics())]
    to: Option<String>,
    /// Do not delete the letters. Later runs skip them until the group's offsets expire, by default after a week.
    #[arg(long)]
    keep: bool,
    /// Give up the letters whose record or topic is gone, instead of refusing to begin.
    #[arg(long)]
    discard_unmovable: bool,
    #[command(flatten)]
    consent: Consent,
}

pub(super) async fn run(
    admin: &mut Admin<TokioEnv>,
    args: &Redrive,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    if args.to.as_ref() == Some(&args.topic) {
        return Err(Failure::usage("--to must name another topic than that of the letters").into());
    }
    let mut topics = Vec::new();
    for name in [&args.topic].into_iter().chain(&args.to) {
        let mut tally = Tally::default();
        topics.extend(find(admin, std::slice::from_ref(name), &mut tally).await?);
        if tally.exit() != Exit::Ok {
            return Ok(tally.exit());
        }
    }
    let source = topics.remove(0);
    let options = Options {
        to: topics.pop(),
        keep: args.keep,
        discard_unmovable: args.discard_unmovable,
    };
    let mut mover = Mover::new(admin, source, options).await?;
    let plan = deadline.suspended(mover.plan()).await?;
    if mover.ends.values().all(|it| it.start >= it.end) || (args.keep && plan.counts.is_empty()) {
        tell!("{} has no letters to move: nothing was changed", args.topic);
        output::outcome(output, &plan.rows())?;
        return Ok(Exit::Ok);
    }
    if let Some(failure) = plan.unmovable() {
        if !args.discard_unmovable && !args.consent.dry_run {
            return Err(failure.into());
        }
        tell!("{}", failure.message);
    }
    let fate = if args.keep {
        "stay there, too"
    } else {
        "are then deleted"
    };
    let question = format!(
        "The letters of {} will be moved to these partitions, and {fate}:\n{}",
        args.topic,
        table(Output::Table, &plan.rows())
    );
    if !args.consent.to(&question, deadline).await? {
        output::list(output, &plan.rows())?;
        return Ok(Exit::Ok);
    }
    let moved = deadline.suspended(mover.move_all()).await?;
    args.consent
        .report(output, &moved.rows(), &Tally::default())?;
    Ok(Exit::Ok)
}
