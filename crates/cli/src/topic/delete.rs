//! `ottla topic delete` and `trim`

use std::collections::BTreeMap;

use admin::completion;
use admin::confirm::Forcible;
use admin::connect::Deadline;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Cell, Output, Size, Time, counted, rows, tell};
use admin::range::{self, Point};
use admin::stakes::{Action, Stakes, at_stake};
use admin::topic::trim::{self, Trimmed};
use admin::topic::{find, find_again, list, partitions_of};
use anyhow::Result;
use clap::Args;
use client::admin::TopicRef;
use client::{Admin, Topic, TopicPartition};
use env_tokio::TokioEnv;
use jiff::Timestamp;

/// Delete topics with all their records. Shows what will be lost, and asks.
///
/// It refuses a topic that the cluster, Connect, a stream application, a share group or a link needs.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla topic delete orders
  ottla topic delete orders payments --yes
  ottla topic delete orders --dry-run

Replaces: kafka-topics.sh --delete")]
pub(super) struct Delete {
    #[arg(value_name = "TOPIC", required = true, add = completion::topics())]
    topics: Vec<String>,
    /// Succeed if a topic does not exist.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    approval: Forcible,
}

/// Delete the records of a topic that come before an offset or a time.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla topic trim orders --before @-7d
  ottla topic trim orders --partition 0,1 --before 1000 --yes
  ottla topic trim orders --before end --dry-run

Replaces: kafka-delete-records.sh")]
pub(super) struct Trim {
    #[arg(add = completion::topics())]
    topic: String,
    /// The first offset to keep: `1000`, `@2026-01-31`, `@-7d`, `+10`, `-10`, or `end` to keep nothing.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    before: String,
    /// Only these partitions.
    #[arg(short, long, value_name = "N", value_delimiter = ',')]
    partition: Vec<i32>,
    #[command(flatten)]
    approval: Forcible,
}

rows! {
    /// A topic that was deleted, or would be with `--dry-run`.
    struct Deleted {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Id of the topic.
        id: String => "ID",
        /// Number of partitions.
        partitions: usize => "PARTITIONS",
        /// Size of all replicas on disk; null if the size of a partition is unknown.
        bytes: Option<Size> => "SIZE",
        /// Number of offsets; null if those of a partition are unknown.
        records: Option<i64> => "RECORDS",
        /// Largest timestamp of a record; null if that of a partition is unknown.
        last_timestamp: Option<Time> => "LAST-TIMESTAMP",
        /// Whether nothing was changed.
        dry_run: bool,
    }
}

pub(super) async fn delete(
    admin: &mut Admin<TokioEnv>,
    args: &Delete,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let mut tally = Tally::default();
    let names: Vec<String> = match args.if_exists {
        false => args.topics.clone(),
        true => {
            let known = list(admin).await?;
            let exists = |name: &&String| known.iter().any(|topic| topic.name == name.as_str());
            args.topics.iter().filter(exists).cloned().collect()
        }
    };
    let topics = match names.is_empty() {
        true => Vec::new(),
        false => find(admin, &names, &mut tally).await?,
    };
    if topics.is_empty() {
        output::outcome::<Deleted>(output, &[])?;
        return Ok(tally.exit());
    }
    let stakes = deadline
        .suspended(at_stake(admin, Action::Delete(&topics)))
        .await;
    args.approval.check(&stakes)?;
    let rows = contents(admin, &topics, &stakes, args.approval.consent.dry_run).await?;
    if !args.approval.consent.to(&plan(&rows), deadline).await? {
        output::list(output, &rows)?;
        return Ok(tally.exit());
    }
    if args.approval.consent.was_asked() {
        let mut same = Vec::new();
        for topic in &topics {
            same.push(find_again(admin, &topic.name, topic.id).await?);
        }
        let now = deadline
            .suspended(at_stake(admin, Action::Delete(&same)))
            .await;
        args.approval.again(&stakes, &now, deadline).await?;
    }
    // By id, if the broker gives ids: a topic that was created again in the meantime must stay.
    let reference = |topic: &Topic| match topic.id.is_zero() {
        true => TopicRef::Name(topic.name.clone()),
        false => TopicRef::Id(topic.id),
    };
    let references: Vec<TopicRef> = topics.iter().map(reference).collect();
    let results = admin
        .delete_topics(&references)
        .await
        .map_err(|error| Failure::client("deleting topics", &error))?;
    let mut deleted = Vec::new();
    for (reference, result) in results {
        let found = rows.iter().find(|row| match &reference {
            TopicRef::Name(name) => *name == row.topic,
            TopicRef::Id(id) => id.to_string() == row.id,
        });
        let Some(row) = found else { continue };
        if tally
            .take(&format!("deleting topic {}", row.topic), result)
            .is_some()
        {
            deleted.push(row.clone());
        }
    }
    args.approval.consent.report(output, &deleted, &tally)?;
    if args.approval.consent.yes && output.is_text() && !deleted.is_empty() {
        tell!("deleted {}", counted(deleted.len(), "topic"));
    }
    Ok(tally.exit())
}

/// What topics contain. A topic can be deleted even if a partition does not answer: its contents are unknown then, and
/// a message says so.
async fn contents(
    admin: &mut Admin<TokioEnv>,
    topics: &[Topic],
    stakes: &Stakes,
    dry_run: bool,
) -> Result<Vec<Deleted>> {
    let mut partitions = Vec::new();
    for topic in topics {
        partitions.extend(partitions_of(topic, &[])?);
    }
    let has_answered = |at: &TopicPartition| !stakes.unanswered.contains_key(at);
    let answered = Vec::from_iter(partitions.iter().filter(|at| has_answered(at)).cloned());
    let newest = range::newest(admin, &answered).await;
    let sizes = sizes(admin, &partitions).await?;
    for (at, error) in &stakes.unanswered {
        tell!("ottla: the contents of {at} are unknown: {error}");
    }
    let mut rows = Vec::new();
    for topic in topics {
        let all = || partitions.iter().filter(|at| at.topic == topic.name);
        let is_known = |at: &TopicPartition| has_answered(at) && !newest.errors.contains_key(at);
        let last = all().filter_map(|at| newest.found.get(at)).copied().max();
        rows.push(Deleted {
            topic: topic.name.to_string(),
            id: topic.id.to_string(),
            partitions: topic.partitions.len(),
            bytes: all()
                .map(|at| sizes.get(at).copied())
                .sum::<Option<u64>>()
                .map(Size),
            records: stakes.records_of(&topic.name),
            last_timestamp: last.filter(|_| all().all(is_known)).map(Time),
            dry_run,
        });
    }
    Ok(rows)
}

fn plan(rows: &[Deleted]) -> String {
    let mut plan = String::from("These topics will be deleted with all their records:\n");
    for row in rows {
        let mut parts = vec![counted(row.partitions, "partition")];
        parts.extend(row.records.map(|records| counted(records, "record")));
        parts.extend(row.bytes.map(|size| size.cell()));
        parts.extend(
            row.last_timestamp
                .map(|at| format!("last record {}", at.cell())),
        );
        plan.push_str(&format!("  {}: {}\n", row.topic, parts.join(", ")));
    }
    plan
}

/// The size of partitions on disk, all replicas together.
async fn sizes(
    admin: &mut Admin<TokioEnv>,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, u64>> {
    let dirs = admin
        .describe_log_dirs(&[], Some(partitions))
        .await
        .map_err(|error| Failure::client("reading the size of topics", &error))?;
    let mut sizes = BTreeMap::new();
    // A broker that does not answer is left out: the size is only for information.
    for dir in dirs.into_values().flat_map(Result::unwrap_or_default) {
        for topic in &dir.topics {
            for partition in &topic.partitions {
                let at = TopicPartition::new(topic.name.detached(), partition.partition_index);
                *sizes.entry(at).or_default() +=
                    u64::try_from(partition.partition_size).unwrap_or(0);
            }
        }
    }
    Ok(sizes)
}

pub(super) async fn trim(
    admin: &mut Admin<TokioEnv>,
    args: &Trim,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let point = Point::parse(&args.before, Timestamp::now()).map_err(Failure::usage)?;
    let mut tally = Tally::default();
    let topics = find(admin, std::slice::from_ref(&args.topic), &mut tally).await?;
    let Some(topic) = topics.first() else {
        output::outcome::<Trimmed>(output, &[])?;
        return Ok(tally.exit());
    };
    let partitions = partitions_of(topic, &args.partition)?;
    let rows = trim::plan(admin, &partitions, point, &mut tally).await;
    if rows.is_empty() {
        output::outcome::<Trimmed>(output, &[])?;
        return Ok(tally.exit());
    }
    let before = trim::starts(&rows);
    let stakes = deadline
        .suspended(at_stake(admin, Action::Trim(&before)))
        .await;
    args.approval.check(&stakes)?;
    let total: i64 = rows.iter().map(|row| row.removed).sum();
    let plan = format!(
        "{} of topic {} will be deleted:\n{}",
        counted(total, "record"),
        args.topic,
        output::table(Output::Table, &rows)
    );
    let is_harmless = stakes.losses.is_empty() && !args.approval.consent.dry_run;
    if !is_harmless && !args.approval.consent.to(&plan, deadline).await? {
        output::list(output, &rows)?;
        rows.iter().for_each(|_| tally.done());
        return Ok(tally.exit());
    }
    if args.approval.consent.was_asked() {
        find_again(admin, &topic.name, topic.id).await?;
        let now = deadline
            .suspended(at_stake(admin, Action::Trim(&before)))
            .await;
        args.approval.again(&stakes, &now, deadline).await?;
    }
    let rows = trim::apply(admin, rows, &mut tally).await;
    args.approval.consent.report(output, &rows, &tally)?;
    Ok(tally.exit())
}
