//! `ottla cluster partitions`

use std::collections::BTreeMap;

use anyhow::Result;
use clap::{Args, Subcommand};
use client::admin::Reassignment;
use client::{Admin, Partition, Topic, TopicPartition};
use env_tokio::TokioEnv;
use types::ErrorCode;

use super::placement::{Broker, Wish, place};
use crate::completion;
use crate::confirm::Consent;
use crate::connect::Deadline;
use crate::exit::{Exit, Failure, Tally};
use crate::output::{self, Output, counted, rows, table, tell};

/// Show the replicas of partitions, move them, and elect leaders.
#[derive(Debug, Args)]
pub(super) struct Partitions {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    List(List),
    Move(Move),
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

/// Move replicas to other nodes, or change their number.
///
/// Nothing is lost and clients go on: new replicas copy all records before old ones are removed. `ottla cluster
/// partitions list --troubled` shows the moves that are not done.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla cluster partitions move --replicas 3 --dry-run
  ottla cluster partitions move --from 3 --dry-run
  ottla cluster partitions move orders --to 1,2 --yes
  ottla cluster partitions move orders --cancel --yes

Replaces: kafka-reassign-partitions.sh")]
#[command(group = clap::ArgGroup::new("wish").required(true).args(["from", "to", "replicas", "cancel"]))]
struct Move {
    /// Topics [default: all, including internal ones].
    #[arg(value_name = "TOPIC", add = completion::topics())]
    topics: Vec<String>,
    /// Move all replicas away from this node.
    #[arg(long, value_name = "NODE")]
    from: Option<i32>,
    /// Put the replicas on exactly these nodes.
    #[arg(
        long,
        value_name = "NODE,...",
        value_delimiter = ',',
        requires = "topics"
    )]
    to: Vec<i32>,
    /// Give each partition this number of replicas.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replicas: Option<u16>,
    /// Cancel moves that are not done.
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    consent: Consent,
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
        /// `ok`, `under-replicated`, `moving` or `no-leader`.
        state: String => "STATE",
    }
    /// A partition that moves.
    struct Moved {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// Ids of the nodes with a replica before the move.
        from: Vec<i32> => "FROM",
        /// Ids of the nodes with a replica after the move.
        to: Vec<i32> => "TO",
    }
    /// A partition that has another leader.
    struct Elected {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
    }
}

/// The partitions with a replica on `node`.
pub(super) fn on(topics: &[Topic], node: i32) -> impl Iterator<Item = &Partition> {
    let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
    partitions.filter(move |partition| partition.replicas.contains(&node))
}

pub(super) async fn run(
    admin: &mut Admin<TokioEnv>,
    args: &Partitions,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    match &args.command {
        Command::List(args) => list(admin, args, output).await,
        Command::Move(args) => move_partitions(admin, args, output, deadline).await,
        Command::Elect(args) => elect(admin, args, output, deadline).await,
    }
}

/// The named topics, or all.
async fn find(admin: &mut Admin<TokioEnv>, names: &[String]) -> Result<Vec<Topic>> {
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
    let moves = admin.list_reassignments().await;
    let moves = moves.map_err(|error| Failure::client("listing moves", &error))?;
    let mut rows = Vec::new();
    for topic in &topics {
        for (number, partition) in &topic.partitions {
            let is_it = |it: &Reassignment| {
                it.partition.topic == topic.name && it.partition.partition == *number
            };
            let state = if partition.leader < 0 {
                "no-leader"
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

async fn move_partitions(
    admin: &mut Admin<TokioEnv>,
    args: &Move,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let failed = |error: client::Error| Failure::client("moving partitions", &error);
    let topics = find(admin, &args.topics).await?;
    let under_way = admin.list_reassignments().await.map_err(failed)?;
    let mut targets = BTreeMap::new();
    let mut rows = Vec::new();
    let mut plan_move =
        |at: TopicPartition, from: Vec<i32>, to: Option<Vec<i32>>, after: Vec<i32>| {
            rows.push(Moved {
                topic: at.topic.to_string(),
                partition: at.partition,
                from,
                to: after,
            });
            targets.insert(at, to);
        };
    if args.cancel {
        for it in under_way {
            if topics.iter().any(|topic| topic.name == it.partition.topic) {
                let before = it
                    .replicas
                    .iter()
                    .copied()
                    .filter(|id| !it.adding.contains(id))
                    .collect();
                plan_move(it.partition, it.replicas, None, before);
            }
        }
    } else {
        let described = admin.describe_cluster(true).await.map_err(failed)?;
        let mut brokers: Vec<Broker> = (described.brokers.iter())
            .map(|(node, is_fenced)| Broker {
                id: node.id,
                rack: node.rack.clone(),
                is_able: !is_fenced,
                replicas: 0,
            })
            .collect();
        let all = admin.list_topics().await.map_err(failed)?;
        for broker in &mut brokers {
            broker.replicas = on(&all, broker.id).count();
        }
        let wish = match (args.from, args.replicas) {
            (Some(node), _) => Wish::Leave(node),
            (None, Some(count)) => Wish::Count(count.into()),
            (None, None) => Wish::Exactly(args.to.clone()),
        };
        for topic in &topics {
            for (number, partition) in &topic.partitions {
                let to = place(&partition.replicas, &wish, *number, &mut brokers)
                    .map_err(|reason| Failure::new(Exit::Precondition, reason))?;
                if to != partition.replicas {
                    let at = TopicPartition::new(topic.name.clone(), *number);
                    plan_move(at, partition.replicas.clone(), Some(to.clone()), to);
                }
            }
        }
    }
    if targets.is_empty() {
        tell!("nothing to do: all replicas are where they belong");
        output::outcome(output, &rows)?;
        return Ok(Exit::Ok);
    }
    let plan = format!(
        "{} will change:\n{}",
        counted(rows.len(), "partition"),
        table(output, &rows)
    );
    if !args.consent.to(&plan, deadline).await? {
        output::list(output, &rows)?;
        return Ok(Exit::Ok);
    }
    let results = admin.reassign_partitions(&targets).await.map_err(failed)?;
    let mut tally = Tally::default();
    for (at, result) in results {
        if tally.take(&format!("moving {at}"), result).is_none() {
            rows.retain(|row| row.topic != *at.topic || row.partition != at.partition);
        }
    }
    args.consent.report(output, &rows, &tally)?;
    if !args.cancel && !rows.is_empty() {
        tell!(
            "the moves have begun: `ottla cluster partitions list --troubled` shows those that are not done"
        );
    }
    Ok(tally.exit())
}

async fn elect(
    admin: &mut Admin<TokioEnv>,
    args: &Elect,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let topics = find(admin, &args.topics).await?;
    let is_wanted = |partition: &Partition| match args.unclean {
        true => partition.leader < 0,
        false => partition.replicas.first() != Some(&partition.leader),
    };
    let mut wanted = Vec::new();
    for topic in &topics {
        let partitions = topic
            .partitions
            .iter()
            .filter(|(_, partition)| is_wanted(partition));
        wanted
            .extend(partitions.map(|(number, _)| TopicPartition::new(topic.name.clone(), *number)));
    }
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
        let loss = if args.unclean {
            "; committed records can be lost"
        } else {
            ""
        };
        let plan = format!(
            "{} will get a leader{loss}:\n{}",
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
