//! `kafka-transactions.sh`

use std::time::Duration;

use admin::txn::producers::Search;
use anyhow::{Context as _, Result};
use clap::{Args, Parser, Subcommand};
use client::admin::{ProducerState, TransactionFilter};
use client::{Admin, Str, TopicPartition};
use env_tokio::TokioEnv;

use super::Script;
use super::client::Brokers;
use super::java::{joined, print_tabbed};

/// List and describe transactions, and find and abort those that hang.
#[derive(Debug, Parser)]
pub(super) struct Transactions {
    #[command(flatten)]
    brokers: Brokers,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List transactional ids.
    List {
        /// Only transactions that have been open for longer than this.
        #[arg(long, value_name = "MS")]
        duration_filter: Option<i64>,
        /// Only ids that match this regular expression.
        #[arg(long, value_name = "REGEX")]
        transactional_id_pattern: Option<String>,
    },
    /// Describe a transactional id.
    Describe {
        /// The id.
        #[arg(long, value_name = "ID")]
        transactional_id: String,
    },
    /// List the producers that the leader of a partition knows.
    DescribeProducers(Partition),
    /// Find open transactions that no coordinator will end.
    FindHanging(FindHanging),
    /// Abort a hanging transaction in a partition.
    Abort {
        #[command(flatten)]
        partition: Partition,
        /// The first offset of the transaction.
        #[arg(long, value_name = "OFFSET")]
        start_offset: i64,
    },
    /// Abort the transaction of an id, and fence its producer.
    #[command(name = "forceTerminateTransaction")]
    ForceTerminate {
        /// The id.
        #[arg(long = "transactionalId", value_name = "ID")]
        transactional_id: String,
    },
}

#[derive(Debug, Args)]
struct Partition {
    /// The topic.
    #[arg(long)]
    topic: String,
    /// The number of the partition.
    #[arg(long, value_name = "N")]
    partition: i32,
}

#[derive(Debug, Args)]
struct FindHanging {
    /// Only partitions with a replica on this broker. Their leaders are asked.
    #[arg(long, value_name = "ID", required_unless_present = "topic")]
    broker_id: Option<i32>,
    /// Only this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Only this partition of it.
    #[arg(long, value_name = "N", requires = "topic")]
    partition: Option<i32>,
    /// Only transactions without a record for this long.
    #[arg(long, value_name = "MINUTES", default_value_t = 15)]
    max_transaction_timeout: u32,
}

impl Script for Transactions {
    const UNSUPPORTED: &[(&str, &str)] = &[
        ("--broker-id", "describe-producers asks the leader"),
        ("--producer-id", "use --start-offset"),
        ("--producer-epoch", "use --start-offset"),
        ("--coordinator-epoch", "use --start-offset"),
    ];

    fn run(self) -> Result<()> {
        self.brokers.ask(async |admin| match self.command {
            Command::List { duration_filter, transactional_id_pattern } => {
                let filter = TransactionFilter {
                    older_than: duration_filter.and_then(|ms| ms.try_into().ok()).map(Duration::from_millis),
                    pattern: transactional_id_pattern.map(Str::from),
                    ..TransactionFilter::default()
                };
                let rows = admin.list_transactions(&filter).await?.into_iter().map(|it| {
                    [it.id.to_string(), it.coordinator.to_string(), it.producer_id.0.to_string(), it.state.to_string()]
                });
                print_tabbed(["TransactionalId", "Coordinator", "ProducerId", "TransactionState"], &Vec::from_iter(rows))
            }
            Command::Describe { transactional_id } => describe(admin, &transactional_id).await,
            Command::DescribeProducers(partition) => print_producers(&partition.producers(admin).await?.1),
            Command::FindHanging(search) => search.run(admin).await,
            Command::Abort { partition, start_offset } => {
                let (at, producers) = partition.producers(admin).await?;
                let producer = producers.iter().find(|it| it.current_txn_start_offset == start_offset && start_offset >= 0);
                let producer = producer.with_context(|| {
                    format!("Could not find any open transactions starting at offset {start_offset} on partition {at}")
                })?;
                Ok(admin.abort_transaction(&at, producer).await?)
            }
            Command::ForceTerminate { transactional_id } => {
                admin.fence_producer(&Str::from(transactional_id)).await?;
                Ok(())
            }
        })
    }
}

impl Partition {
    async fn producers(
        &self,
        admin: &mut Admin<TokioEnv>,
    ) -> Result<(TopicPartition, Vec<ProducerState>)> {
        let at = TopicPartition::new(&self.topic, self.partition);
        let found = admin.describe_producers([at.clone()]).await.remove(&at);
        Ok((at, found.transpose()?.unwrap_or_default()))
    }
}

fn or_none(value: Option<i64>) -> String {
    value.map_or_else(|| "None".to_owned(), |it| it.to_string())
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

async fn describe(admin: &mut Admin<TokioEnv>, id: &str) -> Result<()> {
    let it = admin.describe_transaction(&Str::from(id)).await?;
    let started = it.started.map(|time| time.0);
    let cells = [
        ("CoordinatorId", it.coordinator.unwrap_or(-1).to_string()),
        ("TransactionalId", id.to_owned()),
        ("ProducerId", it.producer_id.0.to_string()),
        ("ProducerEpoch", it.producer_epoch.0.to_string()),
        ("TransactionState", it.state.to_string()),
        ("TransactionTimeoutMs", it.timeout.as_millis().to_string()),
        ("CurrentTransactionStartTimeMs", or_none(started)),
        (
            "TransactionDurationMs",
            or_none(started.map(|ms| now_ms() - ms)),
        ),
        ("TopicPartitions", joined(&it.partitions, ",")),
    ];
    print_tabbed(cells.each_ref().map(|it| it.0), &[cells.map(|it| it.1)])
}

fn print_producers(producers: &[ProducerState]) -> Result<()> {
    let rows = producers.iter().map(|it| {
        [
            it.producer_id.to_string(),
            it.producer_epoch.to_string(),
            it.coordinator_epoch.to_string(),
            it.last_sequence.to_string(),
            it.last_timestamp.to_string(),
            or_none(Some(it.current_txn_start_offset).filter(|it| *it >= 0)),
        ]
    });
    let headings = [
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ];
    print_tabbed(headings, &Vec::from_iter(rows))
}

impl FindHanging {
    async fn run(self, admin: &mut Admin<TokioEnv>) -> Result<()> {
        let search = Search {
            topic: Vec::from_iter(self.topic),
            older_than: i64::from(self.max_transaction_timeout) * 60_000,
        };
        let verdict = search.run(admin).await?;
        let mut found = verdict.hanging;
        let metadata = admin.cluster().metadata();
        found.retain(|(at, _)| {
            let replicas = metadata.partition(at).map_or(&[][..], |it| &it.replicas);
            self.partition.is_none_or(|it| it == at.partition)
                && self.broker_id.is_none_or(|it| replicas.contains(&it))
        });
        let rows = found.iter().map(|(at, it)| {
            [
                at.topic.to_string(),
                at.partition.to_string(),
                it.producer_id.to_string(),
                it.producer_epoch.to_string(),
                it.coordinator_epoch.to_string(),
                it.current_txn_start_offset.to_string(),
                it.last_timestamp.to_string(),
                (now_ms().saturating_sub(it.last_timestamp) / 60_000).to_string(),
            ]
        });
        let headings = [
            "Topic",
            "Partition",
            "ProducerId",
            "ProducerEpoch",
            "CoordinatorEpoch",
            "StartOffset",
            "LastTimestamp",
            "Duration(min)",
        ];
        print_tabbed(headings, &Vec::from_iter(rows))?;
        verdict.doubt.map_or(Ok(()), |it| Err(it.into()))
    }
}
