//! `ottla txn producers` and `hanging`: what the partitions know.

use admin::completion;
use admin::exit::Exit;
use admin::output::{self, Output, tell};
use admin::txn::producers::{Found, Search, Verdict, of_topics, rows};
use anyhow::Result;
use clap::Args;
use client::Admin;
use env_tokio::TokioEnv;

/// Show the idempotent and transactional producers of topics.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla txn producers orders
  ottla txn producers --open

Replaces: kafka-transactions.sh describe-producers")]
pub(super) struct Producers {
    /// Topics [default: all].
    #[arg(value_name = "TOPIC", add = completion::topics())]
    topics: Vec<String>,
    /// Only producers with an open transaction.
    #[arg(long)]
    open: bool,
}

/// Find open transactions that no coordinator will end.
///
/// Consumers with read_committed cannot read past such a transaction.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla txn hanging
  ottla txn hanging --topic orders --older-than 1m

Replaces: kafka-transactions.sh find-hanging")]
pub(super) struct Hanging {
    #[command(flatten)]
    search: Search,
}

pub(super) async fn producers(
    admin: &mut Admin<TokioEnv>,
    args: &Producers,
    output: Output,
) -> Result<Exit> {
    let mut found = of_topics(admin, &args.topics, |_| {}).await?;
    found.retain(|(_, it)| !args.open || it.current_txn_start_offset >= 0);
    print(&found, output)
}

pub(super) async fn hanging(
    admin: &mut Admin<TokioEnv>,
    args: &Hanging,
    output: Output,
) -> Result<Exit> {
    let Verdict { hanging, doubt } = args.search.run(admin).await?;
    if !hanging.is_empty() {
        tell!("`ottla txn abort --hanging` aborts these transactions");
    } else if doubt.is_none() && args.search.older_than > 0 {
        tell!("no transaction hangs; `--older-than 0s` checks recent ones, too");
    }
    print(&hanging, output)?;
    doubt.map_or(Ok(Exit::Ok), |it| Err(it.into()))
}

fn print(found: &Found, output: Output) -> Result<Exit> {
    output::list(output, &rows(found))?;
    Ok(Exit::Ok)
}
