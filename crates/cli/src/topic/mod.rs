//! `ottla topic`

mod delete;
mod redrive;
pub(crate) mod show;

use std::collections::BTreeMap;

use admin::arguments::key_value;
use admin::completion;
use admin::confirm::Forcible;
use admin::connect::{Connect, Deadline};
use admin::exit::{self, Exit, Failure, Tally};
use admin::output::{self, Output, rows};
use admin::topic::{find, list};
use anyhow::Result;
use clap::{Args, Subcommand};
use client::admin::{NewTopic, Resource, ResourceKind};
use client::{Admin, Topic};
use env_tokio::TokioEnv;
use protocol::Str;
use types::ErrorCode;

use crate::config;

pub use delete::Deleted;
pub use show::{Described, Listed, Offsets};

/// Create, list, describe, change and delete topics.
#[derive(Debug, Args)]
pub struct TopicArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Create(Create),
    List(show::List),
    Describe(show::Describe),
    Alter(Alter),
    Delete(delete::Delete),
    AddPartitions(AddPartitions),
    Trim(delete::Trim),
    Redrive(redrive::Redrive),
    Offsets(show::ShowOffsets),
}

/// Create topics.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla topic create orders
  ottla topic create orders payments --partitions 12 --config retention.ms=7d
  ottla topic create orders --if-not-exists --output json

Replaces: kafka-topics.sh --create")]
struct Create {
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// Number of partitions of each topic [default: the broker's `num.partitions`].
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas of each partition [default: the broker's `default.replication.factor`].
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A topic setting. Can be given several times.
    #[arg(
        short,
        long,
        value_name = "KEY=VALUE",
        value_parser = key_value,
        add = completion::settings("=")
    )]
    config: Vec<(String, String)>,
    /// Succeed if a topic already exists. It is not changed.
    #[arg(long)]
    if_not_exists: bool,
    /// Only let the broker check the request.
    #[arg(long)]
    dry_run: bool,
}

/// Change the settings of a topic. If that deletes records, it shows how many, and asks.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla topic alter orders --set retention.ms=7d
  ottla topic alter orders --set cleanup.policy=delete --unset retention.bytes
  ottla topic alter orders --set max.message.bytes=10485760 --dry-run

Replaces: kafka-configs.sh --alter --topic")]
struct Alter {
    #[arg(add = completion::topics())]
    topic: String,
    /// Set a key. Can be given several times.
    #[arg(
        short = 'c',
        long,
        visible_alias = "config",
        value_name = "KEY=VALUE",
        value_parser = key_value,
        required_unless_present = "unset",
        add = completion::settings("=")
    )]
    set: Vec<(String, String)>,
    /// Reset a key to its default. Can be given several times.
    #[arg(long, value_name = "KEY", add = completion::settings(""))]
    unset: Vec<String>,
    #[command(flatten)]
    approval: Forcible,
}

/// Add partitions to a topic. New records of a key may then go to another partition than its old ones.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla topic add-partitions orders --to 24
  ottla topic add-partitions orders --to 24 --dry-run
  ottla topic add-partitions orders --to 24 --output json

Replaces: kafka-topics.sh --alter --partitions")]
struct AddPartitions {
    #[arg(add = completion::topics())]
    topic: String,
    /// The new number of partitions.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    to: i32,
    /// Only let the broker check the request.
    #[arg(long)]
    dry_run: bool,
}

rows! {
    /// The outcome for one topic.
    struct Created {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Id of the topic.
        id: Option<String> => "ID",
        /// Number of partitions.
        partitions: Option<i32> => "PARTITIONS",
        /// Number of replicas of each partition.
        replication_factor: Option<i16> => "REPLICATION",
        /// `created`, `exists`, `failed`, or `valid` with `--dry-run`.
        status: String => "STATUS",
        /// Name of the broker's error code.
        error: Option<String>,
        /// Error message.
        message: Option<String>,
    }
    /// A topic whose settings were changed.
    struct Altered {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// New value of each changed key; null if it was reset to its default.
        changes: BTreeMap<String, Option<String>> => "CHANGES",
        /// Whether the request was only checked.
        dry_run: bool => "DRY-RUN",
    }
    /// A topic that was given more partitions.
    struct Grown {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// New number of partitions.
        partitions: i32 => "PARTITIONS",
        /// Whether the request was only checked.
        dry_run: bool => "DRY-RUN",
    }
}

pub fn run(args: &TopicArgs, output: Output) -> Result<Exit> {
    args.connect
        .ask(async |admin, deadline| match &args.command {
            Command::Create(create) => self::create(admin, create, output).await,
            Command::List(list) => show::list(admin, list, output).await,
            Command::Describe(describe) => show::describe(admin, describe, output).await,
            Command::Alter(alter) => self::alter(admin, alter, output, deadline).await,
            Command::Delete(delete) => delete::delete(admin, delete, output, deadline).await,
            Command::AddPartitions(add) => add_partitions(admin, add, output).await,
            Command::Trim(trim) => delete::trim(admin, trim, output, deadline).await,
            Command::Redrive(it) => redrive::run(admin, it, output, deadline).await,
            Command::Offsets(offsets) => show::offsets(admin, offsets, output).await,
        })
}

async fn create(admin: &mut Admin<TokioEnv>, args: &Create, output: Output) -> Result<Exit> {
    let configs: BTreeMap<String, String> = admin::config::changes(&args.config, &[])?
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .collect();
    let new = |name: &String| NewTopic {
        partitions: args.partitions,
        replication_factor: args.replication_factor,
        configs: configs.clone(),
        ..NewTopic::new(name.as_str())
    };
    let topics: Vec<NewTopic> = args.topics.iter().map(new).collect();
    let results = admin
        .create_topics(&topics, args.dry_run)
        .await
        .map_err(|error| Failure::client("creating topics", &error))?;
    let mut tally = Tally::default();
    let mut rows = Vec::new();
    for (name, result) in results {
        let row = |status: &str| Created {
            topic: name.to_string(),
            id: None,
            partitions: None,
            replication_factor: None,
            status: status.to_owned(),
            error: None,
            message: None,
        };
        match result {
            Ok(created) => {
                if let Ok(replicas) = created.replication_factor.try_into() {
                    config::warn_of_replicas(
                        &name,
                        |key| configs.get(key).map(String::as_str),
                        replicas,
                    );
                }
                tally.done();
                rows.push(Created {
                    id: (!created.id.is_zero()).then(|| created.id.to_string()),
                    partitions: (created.partitions >= 0).then_some(created.partitions),
                    replication_factor: (created.replication_factor >= 0)
                        .then_some(created.replication_factor),
                    ..row(if args.dry_run { "valid" } else { "created" })
                });
            }
            Err(error)
                if args.if_not_exists && error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) =>
            {
                tally.done();
                rows.push(row("exists"));
            }
            Err(error) => {
                let mut failure = Failure::client(&format!("creating topic {name}"), &error);
                let keys = args.config.iter().map(|(key, _)| key.as_str());
                if error.code() == Some(ErrorCode::INVALID_CONFIG) {
                    admin::config::suggest(&mut failure, ResourceKind::Topic, keys);
                }
                tally.failed(&failure);
                // People have just read the error.
                if !output.is_text() {
                    rows.push(Created {
                        error: error.code().map(|code| code.name().to_owned()),
                        message: Some(error.to_string()),
                        ..row("failed")
                    });
                }
            }
        }
    }
    output::outcome(output, &rows)?;
    Ok(tally.exit())
}

async fn alter(
    admin: &mut Admin<TokioEnv>,
    args: &Alter,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let changes = admin::config::changes(&args.set, &args.unset)?;
    let resource = Resource::topic(args.topic.as_str());
    let what = format!("topic {}", args.topic);
    let applied =
        config::apply_and_tell(admin, resource, &changes, &what, &args.approval, deadline);
    if let Err(error) = applied.await {
        return Err(match exit::of(&error) {
            // This prints a similar name.
            Some(Exit::NotFound) => {
                let mut tally = Tally::default();
                let name = std::slice::from_ref(&args.topic);
                match find(admin, name, &mut tally).await?.is_empty() {
                    true => return Ok(tally.exit()),
                    false => error,
                }
            }
            _ => error,
        });
    }
    let altered = Altered {
        topic: args.topic.clone(),
        changes,
        dry_run: args.approval.consent.dry_run,
    };
    output::list(output, &[altered])?;
    Ok(Exit::Ok)
}

async fn add_partitions(
    admin: &mut Admin<TokioEnv>,
    args: &AddPartitions,
    output: Output,
) -> Result<Exit> {
    let topic = Str::from(&args.topic);
    admin
        .create_partitions(&topic, args.to, &[], args.dry_run)
        .await
        .map_err(|error| Failure::client(&format!("adding partitions to topic {topic}"), &error))?;
    let grown = Grown {
        topic: args.topic.clone(),
        partitions: args.to,
        dry_run: args.dry_run,
    };
    output::list(output, &[grown])?;
    Ok(Exit::Ok)
}

/// The named topics; without a name all but the internal ones.
pub(crate) async fn find_or_all(
    admin: &mut Admin<TokioEnv>,
    names: &[String],
    tally: &mut Tally,
) -> Result<Vec<Topic>> {
    if !names.is_empty() {
        return find(admin, names, tally).await;
    }
    let mut topics = list(admin).await?;
    topics.retain(|topic| !topic.internal);
    Ok(topics)
}
