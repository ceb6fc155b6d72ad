//! `ottla txn abort`

use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::effect::Effect;
use admin::exit::{Exit, Tally};
use admin::output::{self, Output, lines, rows, table, tell};
use admin::txn::abort::{effect, fence, is_open, records_at_most};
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
        /// The most records that the abort can discard: all from the transaction's first one on. Absent if the partition does not tell.
        records_max: Option<i64> => "RECORDS-AT-MOST",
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
    let (mut open, mut hanging) = (Vec::new(), Vec::new());
    let (mut tally, mut shown) = (Tally::default(), Effect::default());
    let what = if let Some(id) = &args.id {
        let txn = described(admin, id).await?;
        shown = effect(&txn);
        if is_open(&txn) {
            open.extend(
                txn.partitions
                    .iter()
                    .map(|at| (at.clone(), txn.producer_id.0)),
            );
        }
        lines!("The producer of {id} will be fenced, and its transaction aborted")
    } else {
        let verdict = args.search.run(admin).await?;
        verdict.doubt.iter().for_each(|it| tally.failed(it));
        hanging = verdict.hanging;
        open.extend(hanging.iter().map(|(at, it)| (at.clone(), it.producer_id)));
        "These hanging transactions will be aborted".to_owned()
    };
    let counts = records_at_most(admin, &open).await;
    let row = |at: &TopicPartition, producer| Aborted {
        topic: at.topic.to_string(),
        partition: at.partition,
        producer,
        records_max: counts.get(&(at.clone(), producer)).copied(),
        dry_run: args.consent.dry_run,
    };
    let mut rows = Vec::from_iter(open.iter().map(|(at, producer)| row(at, *producer)));
    if rows.is_empty() {
        tell!("there is nothing to abort");
    }
    let plan = format!("{what}:\n{}", table(output, &rows));
    if rows.is_empty() || !args.consent.to(&plan, deadline).await? {
        output::outcome(output, &rows)?;
        return Ok(tally.exit());
    }
    if let Some(id) = &args.id {
        if args.consent.was_asked() {
            let now = effect(&described(admin, id).await?);
            args.consent.again(&shown, &now, deadline).await?;
        }
        fence(admin, id).await?;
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
