//! `ottla topic list`, `describe` and `offsets`

use std::collections::BTreeMap;

use admin::completion;
use admin::config::entries;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Output, Size, Time, rows, table};
use admin::progress::bytes;
use admin::range::{self, Ends, Point};
use admin::topic::partitions_of;
use admin::topic::show::{DescribedPartition, partitions, replication};
use admin::topic::sizes::sizes;
use admin::topic::tiers::Tiers;
use anyhow::Result;
use clap::Args;
use client::admin::Resource;
use client::{Admin, Isolation, Topic, TopicPartition};
use env_tokio::TokioEnv;
use jiff::Timestamp;

use super::find_or_all;

/// List topics.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla topic list
  ottla topic list --internal
  ottla topic list --output jsonl | jq -r .topic

Replaces: kafka-topics.sh --list")]
pub(super) struct List {
    /// Include internal topics.
    #[arg(short, long)]
    internal: bool,
}

/// Show the partitions of topics, with leaders and replicas, and the settings that differ from the defaults.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla topic describe
  ottla topic describe orders payments --output json
  ottla topic describe orders --bootstrap broker-1:9092

Replaces: kafka-topics.sh --describe")]
pub(super) struct Describe {
    /// Topics [default: all].
    #[arg(value_name = "TOPIC", add = completion::topics())]
    topics: Vec<String>,
}

/// Show the start and end offsets of partitions, and the offset at a given time.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla topic offsets orders
  ottla topic offsets orders --partition 3
  ottla topic offsets orders --at @-1h

Replaces: kafka-get-offsets.sh")]
pub(super) struct ShowOffsets {
    /// Topics [default: all].
    #[arg(value_name = "TOPIC", add = completion::topics())]
    topics: Vec<String>,
    /// Only these partitions.
    #[arg(short, long, value_name = "N", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Also look up this offset: `@2026-01-31`, `@-1h`, `-10`.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    at: Option<String>,
    /// Show the last stable offset as the end: consumers with read_committed read up to it.
    #[arg(long)]
    read_committed: bool,
}

rows! {
    /// A topic of the list.
    struct Listed {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of partitions.
        partitions: usize => "PARTITIONS",
        /// Number of replicas of each partition.
        replication_factor: usize => "REPLICATION",
        /// Id of the topic.
        id: String,
        /// Whether the topic is internal to the brokers.
        internal: bool,
    }
    /// A topic.
    struct Described {
        /// Name of the topic.
        topic: String,
        /// Id of the topic.
        id: String,
        /// Whether the topic is internal to the brokers.
        internal: bool,
        /// Number of replicas of each partition.
        replication_factor: usize,
        /// Settings that differ from the defaults.
        configs: BTreeMap<String, Option<String>>,
        /// The partitions.
        partitions: Vec<DescribedPartition>,
        /// Where the records are, if the topic is tiered or diskless.
        tiers: Option<Tiers>,
    }
    /// The offsets of a partition.
    struct Offsets {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// Log start offset.
        start: i64 => "START",
        /// End offset: that of the next record.
        end: i64 => "END",
        /// Number of offsets from start to end.
        records: i64 => "RECORDS",
        /// The offset that `--at` names.
        at: Option<i64> => "AT",
        /// Largest timestamp of a record.
        max_timestamp: Option<Time> => "LAST-TIMESTAMP",
    }
}

pub(super) async fn list(admin: &mut Admin<TokioEnv>, args: &List, output: Output) -> Result<Exit> {
    let topics = admin::topic::list(admin).await?;
    let rows: Vec<Listed> = topics
        .iter()
        .filter(|topic| args.internal || !topic.internal)
        .map(|topic| Listed {
            topic: topic.name.to_string(),
            partitions: topic.partitions.len(),
            replication_factor: replication(topic),
            id: topic.id.to_string(),
            internal: topic.internal,
        })
        .collect();
    output::list(output, &rows)?;
    Ok(Exit::Ok)
}

pub(super) async fn describe(
    admin: &mut Admin<TokioEnv>,
    args: &Describe,
    output: Output,
) -> Result<Exit> {
    let mut tally = Tally::about(&args.topics);
    let mut described = Vec::new();
    let topics = find_or_all(admin, &args.topics, &mut tally).await?;
    let damaged = admin::cluster::health::damaged(admin).await;
    for topic in topics {
        described.extend(tally.unless_deleted(describe_one(admin, &topic, &damaged).await)?);
        tally.done();
    }
    let text: Vec<String> = described.iter().map(|topic| text(topic, output)).collect();
    output::list_as(output, &described, &text.join("\n"))?;
    Ok(tally.exit())
}

async fn describe_one(
    admin: &mut Admin<TokioEnv>,
    topic: &Topic,
    damaged: &[String],
) -> Result<Described> {
    let settings = entries(
        admin,
        Resource::topic(topic.name.clone()),
        None,
        &format!("topic {}", topic.name),
    )
    .await;
    let settings = match settings {
        Err(error) if admin::exit::of(&error) == Some(Exit::NotAuthorised) => {
            output::tell!(
                "the settings of {} are left out: they need the right DescribeConfigs",
                topic.name
            );
            Vec::new()
        }
        other => other?,
    };
    let partitions = partitions(admin, topic, damaged).await;
    let mut tiers = None;
    let switches = ["remote.storage.enable", "diskless.enable"];
    if (settings.iter()).any(|it| switches.contains(&&*it.key) && it.source == "topic") {
        tiers = admin::topic::tiers::of(admin, topic, &partitions).await;
    }
    if let Some(tiers) = &mut tiers {
        let sizes = sizes(admin, Some(&partitions_of(topic, &[])?)).await;
        let sum = sizes
            .get(topic.name.as_str())
            .map(|it| it.values().sum::<i64>());
        tiers.local_bytes = sum.map(|it| Size(it.cast_unsigned()));
    }
    Ok(Described {
        topic: topic.name.to_string(),
        id: topic.id.to_string(),
        internal: topic.internal,
        replication_factor: replication(topic),
        configs: settings
            .into_iter()
            .filter(|setting| setting.source == "topic")
            .map(|setting| (setting.key, setting.value))
            .collect(),
        partitions,
        tiers,
    })
}

fn text(topic: &Described, output: Output) -> String {
    let mut text = format!(
        "topic:        {}\nid:           {}\npartitions:   {}\nreplication:  {}\n",
        topic.topic,
        topic.id,
        topic.partitions.len(),
        topic.replication_factor
    );
    if topic.internal {
        text.push_str("internal:     yes\n");
    }
    if let Some(tiers) = &topic.tiers {
        let unknown = || "unknown".to_owned();
        text.push_str(&format!(
            "local:        {}\nremote:       {}\nupload lag:   {}\n",
            tiers.local_bytes.map_or_else(unknown, |it| bytes(it.0)),
            bytes(tiers.remote_bytes.0),
            tiers
                .upload_lag
                .map_or_else(unknown, |it| output::counted(it, "record")),
        ));
    }
    for (i, (key, value)) in topic.configs.iter().enumerate() {
        let name = if i == 0 { "configs:" } else { "" };
        text.push_str(&output::lines!(
            "{name:<14}{key}={}\n",
            value.as_deref().unwrap_or_default()
        ));
    }
    text.push('\n');
    text.push_str(&table(output, &topic.partitions));
    text
}

pub(super) async fn offsets(
    admin: &mut Admin<TokioEnv>,
    args: &ShowOffsets,
    output: Output,
) -> Result<Exit> {
    let isolation = match args.read_committed {
        true => Isolation::ReadCommitted,
        false => Isolation::ReadUncommitted,
    };
    let point = match &args.at {
        Some(text) => Some(Point::parse(text, Timestamp::now()).map_err(Failure::usage)?),
        None => None,
    };
    let mut tally = Tally::about(&args.topics);
    let mut partitions = Vec::new();
    for topic in find_or_all(admin, &args.topics, &mut tally).await? {
        partitions.extend(partitions_of(&topic, &args.partition)?);
    }
    let ends = range::ends_of_each(admin, &partitions, isolation).await;
    let ends = ends.count_errors(&mut tally);
    let answered: Vec<TopicPartition> = ends.keys().cloned().collect();
    // A partition that does not know its largest timestamp is shown without it.
    let newest = range::newest(admin, &answered).await.found;
    let at = match point {
        Some(point) => range::resolve_in_each(admin, &ends, point, isolation)
            .await
            .count_errors(&mut tally),
        None => BTreeMap::new(),
    };
    let row = |(partition, Ends { start, end }): (&TopicPartition, &Ends)| Offsets {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        start: *start,
        end: *end,
        records: end - start,
        at: at.get(partition).copied(),
        max_timestamp: newest.get(partition).copied().map(Time),
    };
    let rows: Vec<Offsets> = ends.iter().map(row).collect();
    rows.iter().for_each(|_| tally.done());
    output::outcome(output, &rows)?;
    Ok(tally.exit())
}
