//! `ottla txn abort`

use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Output, lines, rows, table, tell};
use admin::txn::producers::Search;
use admin::txn::show::described;
use anyhow::Result;
use clap::Args;
use client::{Admin, TopicPartition};
use env_tokio::TokioEnv;

/// Abort the open transaction of an id and fence its producer, or abort hanging transactions.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla txn abort billing-1
  ottla txn abort --hanging --topic orders --dry-run

Replaces: kafka-transactions.sh abort, kafka-transactions.sh forceTerminateTransaction")]
pub(super) struct Abort {
    /// The transactional id.
    #[arg(required_unless_present = "hanging", conflicts_with_all = ["hanging", "topic", "older_than"])]
    id: Option<String>,
    /// Abort the transactions that `ottla txn hanging` finds.
    #[arg(long)]
    hanging: bool,
    #[command(flatten)]
    search: Search,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// A partition of an aborted transaction.
    struct Aborted {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// The producer id.
        producer: i64 => "PRODUCER",
        /// Whether this is only a plan.
        dry_run: bool,
    }
}

pub(super) async fn abort(
    admin: &mut Admin<TokioEnv>,
    args: &Abort,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let row = |at: &TopicPartition, producer| Aborted {
        topic: at.topic.to_string(),
        partition: at.partition,
        producer,
        dry_run: args.consent.dry_run,
    };
    let (mut rows, mut hanging) = (Vec::new(), Vec::new());
    let mut tally = Tally::default();
    let what = if let Some(id) = &args.id {
        let txn = described(admin, id).await?;
        if *txn.state == *"Ongoing" {
            rows.extend(txn.partitions.iter().map(|at| row(at, txn.producer_id.0)));
        }
        lines!("The producer of {id} will be fenced, and its transaction aborted")
    } else {
        let verdict = args.search.run(admin).await?;
        verdict.doubt.iter().for_each(|it| tally.failed(it));
        hanging = verdict.hanging;
        rows.extend(hanging.iter().map(|(at, it)| row(at, it.producer_id)));
        "These hanging transactions will be aborted".to_owned()
    };
    if rows.is_empty() {
        tell!("there is nothing to abort");
    }
    let plan = format!("{what}:\n{}", table(output, &rows));
    if rows.is_empty() || !args.consent.to(&plan, deadline).await? {
        output::outcome(output, &rows)?;
        return Ok(tally.exit());
    }
    if let Some(id) = &args.id {
        let fenced = admin.fence_producer(&id.into()).await;
        fenced.map_err(|error| Failure::client(&format!("fencing {id}"), &error))?;
    } else {
        rows.clear();
        // While the user was reading, a producer may have begun a new transaction.
        let still = args.search.run(admin).await?.hanging;
        for (at, it) in hanging.iter().filter(|it| still.contains(it)) {
            let aborted = tally.take(
                &format!("aborting in {at}"),
                admin.abort_transaction(at, it).await,
            );
            rows.extend(aborted.map(|()| row(at, it.producer_id)));
        }
    }
    args.consent.report(output, &rows, &tally)?;
    Ok(tally.exit())
}
