//! `ottla cluster partitions`

use admin::cluster::{STALE, if_answered};
use admin::completion;
use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Output, counted, rows, table, tell};
use admin::stakes::{Action, at_stake};
use anyhow::Result;
use clap::{Args, Subcommand};
use client::admin::Reassignment;
use client::{Admin, Partition, Topic, TopicPartition};
use env_tokio::TokioEnv;
use types::ErrorCode;

use super::moves;

/// Show the replicas of partitions, move them, and elect leaders.
#[derive(Debug, Args)]
pub(super) struct Partitions {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    List(List),
    Reassign(moves::Reassign),
    Move(moves::Move),
    Elect(Elect),
}

/// List partitions with their leader and replicas.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla cluster partitions list
  ottla cluster partitions list --troubled
  ottla cluster partitions list orders --output jsonl | jq .leader

Replaces: kafka-topics.sh --describe --under-replicated-partitions, --unavailable-partitions,
kafka-reassign-partitions.sh --list")]
struct List {
    /// Topics [default: all].
    #[arg(value_name = "TOPIC", add = completion::topics())]
    topics: Vec<String>,
    /// Only partitions that are not ok.
    #[arg(long)]
    troubled: bool,
}

/// Give the lead back to the first replica of each partition.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla cluster partitions elect
  ottla cluster partitions elect orders --output json
  ottla cluster partitions elect orders --unclean --dry-run

Replaces: kafka-leader-election.sh")]
struct Elect {
    /// Topics [default: all].
    #[arg(value_name = "TOPIC", add = completion::topics())]
    topics: Vec<String>,
    /// Let replicas that miss records lead partitions that have no leader. Committed records can be lost.
    #[arg(long)]
    unclean: bool,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// A partition with its replicas.
    struct PartitionRow {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// Id of the leader.
        leader: Option<i32> => "LEADER",
        /// Ids of the nodes with a replica, the preferred leader first.
        replicas: Vec<i32> => "REPLICAS",
        /// Ids of the in-sync replicas.
        in_sync: Vec<i32> => "IN-SYNC",
        /// `ok`, `under-replicated`, `moving`, `damaged` or `no-leader`.
        state: String => "STATE",
    }
    /// A partition that has another leader.
    struct Elected {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
    }
}

/// All partitions of these topics.
pub(super) fn each(topics: &[Topic]) -> impl Iterator<Item = (TopicPartition, &Partition)> {
    topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|(number, it)| (TopicPartition::new(topic.name.clone(), *number), it))
    })
}

pub(super) async fn run(
    admin: &mut Admin<TokioEnv>,
    args: &Partitions,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    match &args.command {
        Command::List(args) => list(admin, args, output).await,
        Command::Reassign(args) => moves::reassign(admin, args, output, deadline).await,
        Command::Move(args) => moves::move_topic(admin, args, output, deadline).await,
        Command::Elect(args) => elect(admin, args, output, deadline).await,
    }
}

/// The named topics, or all.
pub(super) async fn find(admin: &mut Admin<TokioEnv>, names: &[String]) -> Result<Vec<Topic>> {
    let failed = |error: client::Error| Failure::client("listing partitions", &error);
    let mut topics = admin.list_topics().await.map_err(failed)?;
    for name in names {
        if !topics.iter().any(|topic| &*topic.name == name.as_str()) {
            let next = "`ottla topic list --internal` lists all topics";
            let text = format!("there is no topic {name}");
            return Err(Failure::new(Exit::NotFound, text).next(next).into());
        }
    }
    topics
        .retain(|topic| names.is_empty() || names.iter().any(|name| &*topic.name == name.as_str()));
    Ok(topics)
}

async fn list(admin: &mut Admin<TokioEnv>, args: &List, output: Output) -> Result<Exit> {
    let topics = find(admin, &args.topics).await?;
    let moves = if_answered(admin, Admin::list_reassignments).await;
    // Without a controller, a dead broker is not fenced, and the question would wait for it.
    let damaged = match moves {
        Some(_) => admin::cluster::health::damaged(admin).await,
        None => Vec::new(),
    };
    let moves = moves.unwrap_or_else(|| {
        tell!("{STALE}");
        Vec::new()
    });
    let mut rows = Vec::new();
    for topic in &topics {
        for (number, partition) in &topic.partitions {
            let is_it = |it: &Reassignment| {
                it.partition.topic == topic.name && it.partition.partition == *number
            };
            let state = if partition.leader < 0 {
                "no-leader"
            } else if admin::cluster::health::is_damaged(&damaged, topic, *number) {
                "damaged"
            } else if moves.iter().any(is_it) {
                "moving"
            } else if partition.isr.len() < partition.replicas.len() {
                "under-replicated"
            } else {
                "ok"
            };
            if args.troubled && state == "ok" {
                continue;
            }
            rows.push(PartitionRow {
                topic: topic.name.to_string(),
                partition: *number,
                leader: (partition.leader >= 0).then_some(partition.leader),
                replicas: partition.replicas.clone(),
                in_sync: partition.isr.clone(),
                state: state.to_owned(),
            });
        }
    }
    output::list(output, &rows)?;
    Ok(Exit::Ok)
}

/// Partitions whose preferred replica cannot lead keep their leader.
pub(super) async fn elect_preferred(
    admin: &mut Admin<TokioEnv>,
    partitions: &[TopicPartition],
) -> Result<()> {
    let results = admin.elect_leaders(Some(partitions), false).await;
    results.map_err(|error| Failure::client("electing leaders", &error))?;
    Ok(())
}

async fn elect(
    admin: &mut Admin<TokioEnv>,
    args: &Elect,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let topics = find(admin, &args.topics).await?;
    let drained = admin::cluster::nodes::drained(admin).await?;
    for node in &drained {
        tell!("node {node} is drained: `ottla cluster undrain {node}` lets it lead again");
    }
    let is_wanted = |partition: &Partition| match args.unclean {
        true => partition.leader < 0,
        false => (partition.replicas.first())
            .is_some_and(|id| *id != partition.leader && !drained.contains(id)),
    };
    let wanted = each(&topics).filter(|(_, partition)| is_wanted(partition));
    let wanted: Vec<TopicPartition> = wanted.map(|(at, _)| at).collect();
    let row = |at: &TopicPartition| Elected {
        topic: at.topic.to_string(),
        partition: at.partition,
    };
    let mut rows: Vec<Elected> = wanted.iter().map(row).collect();
    if wanted.is_empty() {
        tell!("nothing to do: all partitions have the leader that they should have");
        output::outcome(output, &rows)?;
        return Ok(Exit::Ok);
    }
    // Only an unclean election can lose something.
    if args.unclean || args.consent.dry_run {
        let (loss, losses) = match args.unclean {
            true => (
                "; committed records can be lost",
                at_stake(admin, Action::ElectUnclean(&wanted)).await.plan(),
            ),
            false => ("", String::new()),
        };
        let plan = format!(
            "{} will get a leader{loss}:\n{}{losses}",
            counted(rows.len(), "partition"),
            table(output, &rows)
        );
        if !args.consent.to(&plan, deadline).await? {
            output::list(output, &rows)?;
            return Ok(Exit::Ok);
        }
    }
    let results = admin.elect_leaders(Some(&wanted), args.unclean).await;
    let results = results.map_err(|error| Failure::client("electing leaders", &error))?;
    let mut tally = Tally::default();
    for (at, result) in results {
        let is_done =
            matches!(&result, Err(error) if error.code() == Some(ErrorCode::ELECTION_NOT_NEEDED));
        let result = if is_done { Ok(()) } else { result };
        if tally
            .take(&format!("electing a leader of {at}"), result)
            .is_none()
        {
            rows.retain(|row| row.topic != *at.topic || row.partition != at.partition);
        }
    }
    args.consent.report(output, &rows, &tally)?;
    Ok(tally.exit())
}
