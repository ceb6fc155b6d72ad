//! `kafka-consumer-groups.sh`

mod describe;
mod offsets_file;
mod reset;

use std::collections::BTreeMap;
use std::time::Duration;

use admin::output::Lines;
use anyhow::Result;
use clap::{ArgGroup, Parser};
use client::group::admin::ListedGroup;
use client::{Admin, Error, ErrorCode, Str, TopicPartition};
use env_tokio::TokioEnv;

use super::client::{Brokers, ask, topic};
use super::java::Width::{AtLeast, Fixed};
use super::java::{self, column, joined};
use super::{Script, say, usage};

/// List, describe and delete consumer groups, and change their offsets.
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("action").required(true))]
#[command(group = ArgGroup::new("groups").conflicts_with("list"))]
#[command(group = ArgGroup::new("view"))]
pub(super) struct ConsumerGroups {
    #[command(flatten)]
    brokers: Brokers,
    /// List the groups.
    #[arg(long, group = "action")]
    list: bool,
    /// Show the offsets, the members or the state of groups.
    #[arg(long, group = "action", requires = "groups")]
    describe: bool,
    /// Delete groups.
    #[arg(long, group = "action", requires = "groups")]
    delete: bool,
    /// Set the offsets of groups that have no members.
    #[arg(long, group = "action", requires_all = ["groups", "target"])]
    reset_offsets: bool,
    /// Delete offsets of a group.
    #[arg(long, group = "action", requires_all = ["group", "topic"], conflicts_with = "all_groups")]
    delete_offsets: bool,
    /// A group. Can be repeated.
    #[arg(long, group = "groups")]
    group: Vec<String>,
    /// All consumer groups.
    #[arg(long, group = "groups")]
    all_groups: bool,
    /// A topic, or some of its partitions. Can be repeated.
    #[arg(long, value_name = "TOPIC[:N,...]", conflicts_with_all = ["list", "describe", "delete"])]
    topic: Vec<String>,
    /// Describe the offsets. This is the default.
    #[arg(long, group = "view")]
    offsets: bool,
    /// Describe the members.
    #[arg(long, group = "view")]
    members: bool,
    /// Describe or list the state. With a value, list only groups in these states.
    #[arg(long, group = "view", value_name = "STATE,...", num_args = 0..=1, default_missing_value = "")]
    state: Option<String>,
    /// List the type. With a value, list only groups of these types.
    #[arg(long = "type", value_name = "TYPE,...", num_args = 0..=1, default_missing_value = "")]
    group_type: Option<String>,
    /// Describe epochs and assignments, too.
    #[arg(long)]
    verbose: bool,
    /// Time limit of each step.
    #[arg(long, value_name = "MS")]
    timeout: Option<u32>,
    #[command(flatten)]
    reset: reset::Reset,
}

impl Script for ConsumerGroups {
    const UNSUPPORTED: &[(&str, &str)] = &[(
        "--validate-regex",
        "the broker checks the pattern when a member subscribes",
    )];
    const FAILURE_PREFIX: Option<&str> =
        Some("\nError: Executing consumer group command failed due to ");

    fn run(self) -> Result<()> {
        let mut config = self.brokers.config()?;
        if let Some(ms) = self.timeout {
            config.client = config.client.timeout(Duration::from_millis(ms.into()));
        }
        let Err(error) = ask(config, async |admin| self.act(admin).await) else {
            return Ok(());
        };
        // Kafka's script ends with 0 if the cluster refuses something. It does so even if there is no cluster; we do not.
        match error.downcast_ref() {
            Some(refusal @ Error::Server { .. }) => {
                let prefix = Lines(Self::FAILURE_PREFIX.unwrap_or_default());
                say!("{prefix}{}", java::exception(refusal));
                Ok(())
            }
            _ => Err(error),
        }
    }
}

impl ConsumerGroups {
    async fn act(&self, admin: &mut Admin<TokioEnv>) -> Result<()> {
        if self.list {
            return self.list(admin).await;
        }
        let mut groups = Vec::from_iter(self.group.iter().map(Str::from));
        if self.all_groups {
            groups.extend(listed(admin).await?.into_iter().map(|it| it.group_id));
        }
        groups.sort();
        groups.dedup();
        if self.describe {
            describe::run(self, admin, &groups).await
        } else if self.reset_offsets {
            self.reset.run(self, admin, &groups).await
        } else if self.delete {
            delete(admin, &groups).await
        } else if let [group] = &groups[..] {
            self.delete_offsets(admin, group).await
        } else {
            Err(usage("--delete-offsets takes one --group"))
        }
    }

    async fn list(&self, admin: &mut Admin<TokioEnv>) -> Result<()> {
        const STATES: &str =
            "PreparingRebalance CompletingRebalance Stable Dead Empty Assigning Reconciling";
        let is_state = filter("--state", self.state.as_deref(), STATES)?;
        let is_type = filter("--type", self.group_type.as_deref(), "Classic Consumer")?;
        let mut groups = listed(admin).await?;
        groups.retain(|it| is_state(&it.group_state) && is_type(&it.group_type));
        if self.state.is_none() && self.group_type.is_none() {
            for group in groups {
                say!("{}", group.group_id);
            }
            return Ok(());
        }
        let longest = groups
            .iter()
            .map(|it| it.group_id.chars().count())
            .fold(15, usize::max);
        let mut columns = vec![column(&groups, "GROUP", Fixed(longest + 10), |it| {
            &it.group_id
        })];
        if self.group_type.is_some() {
            columns.push(column(&groups, "TYPE", Fixed(20), |it| {
                java::capitalised(&it.group_type)
            }));
        }
        if self.state.is_some() {
            columns.push(column(&groups, "STATE", Fixed(20), |it| &it.group_state));
        }
        say!("{}", java::lines(&columns));
        Ok(())
    }

    async fn delete_offsets(&self, admin: &mut Admin<TokioEnv>, group: &Str) -> Result<()> {
        let partitions = self.partitions(admin).await?;
        let results = match admin.delete_group_offsets(group, &partitions).await {
            Ok(results) if results.values().all(Result::is_ok) => {
                say!("Request succeeded for deleting offsets from group {group}.");
                results
            }
            Ok(results) => {
                say!("\nError: Encountered some partition-level error, see the follow-up details.");
                results
            }
            Err(error @ Error::Server { code, .. }) => {
                say!("\nError: {}", code.message());
                BTreeMap::from_iter(partitions.into_iter().map(|at| (at, Err(error.clone()))))
            }
            Err(error) => return Err(error.into()),
        };
        let rows = Vec::from_iter(results);
        print_table(&[
            column(&rows, "TOPIC", AtLeast(15), |it| &it.0.topic),
            column(&rows, "PARTITION", Fixed(10), |it| it.0.partition),
            column(&rows, "STATUS", Fixed(15), |it| match &it.1 {
                Ok(()) => "Successful".to_owned(),
                Err(error) => format!("Error: {}", java::exception(error)),
            }),
        ])
    }

    /// The partitions of `--topic`.
    async fn partitions(&self, admin: &mut Admin<TokioEnv>) -> Result<Vec<TopicPartition>> {
        let mut all = Vec::new();
        for option in &self.topic {
            let (name, numbers) = match option.split_once(':') {
                Some((name, list)) => {
                    let numbers: Result<Vec<i32>, _> = list.split(',').map(str::parse).collect();
                    (
                        name,
                        numbers.map_err(|_| {
                            usage(format!("--topic {option}: write TOPIC or TOPIC:0,1,2"))
                        })?,
                    )
                }
                None => (
                    &**option,
                    topic(admin, option).await?.partitions.into_keys().collect(),
                ),
            };
            all.extend(
                numbers
                    .into_iter()
                    .map(|number| TopicPartition::new(name, number)),
            );
        }
        all.sort();
        all.dedup();
        Ok(all)
    }
}

/// Whether a group is one of consumers, or has only offsets.
pub(super) fn is_of_consumers(group: &ListedGroup) -> bool {
    ["", "consumer"].contains(&group.protocol_type.as_str())
}

async fn listed(admin: &mut Admin<TokioEnv>) -> Result<Vec<ListedGroup>> {
    let mut groups = admin.list_groups(&[], &[]).await?;
    groups.retain(is_of_consumers);
    Ok(groups)
}

/// Tells whether a value is in the list of an option. An empty list has all values.
fn filter<'a>(
    option: &str,
    list: Option<&'a str>,
    valid: &str,
) -> Result<impl Fn(&str) -> bool + use<'a>> {
    let wanted: Vec<&str> = list
        .iter()
        .flat_map(|it| it.split_terminator(','))
        .map(str::trim)
        .collect();
    if !wanted
        .iter()
        .all(|word| valid.split(' ').any(|it| it.eq_ignore_ascii_case(word)))
    {
        return Err(usage(format!(
            "{option} takes {}",
            valid.replace(' ', ", ")
        )));
    }
    Ok(move |value: &str| {
        wanted.is_empty() || wanted.iter().any(|it| it.eq_ignore_ascii_case(value))
    })
}

async fn delete(admin: &mut Admin<TokioEnv>, groups: &[Str]) -> Result<()> {
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for (group, result) in admin.delete_groups(groups).await {
        match result {
            Ok(()) => deleted.push(format!("'{group}'")),
            Err(error @ Error::Server { .. }) => failed.push((group, error)),
            Err(error) => return Err(error.into()),
        }
    }
    if failed.is_empty() {
        say!(
            "Deletion of requested consumer groups ({}) was successful.",
            joined(deleted, ", ")
        );
        return Ok(());
    }
    say!("\nError: Deletion of some consumer groups failed:");
    for (group, error) in failed {
        say!(
            "* Group '{group}' could not be deleted due to: {}",
            java::exception(&error)
        );
    }
    if !deleted.is_empty() {
        say!(
            "\nThese consumer groups were deleted successfully: {}",
            joined(deleted, ", ")
        );
    }
    Ok(())
}

fn is_missing(error: &Error) -> bool {
    error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND)
}

fn print_table(columns: &[java::Column<'_>]) -> Result<()> {
    say!("\n{}", java::lines(columns));
    Ok(())
}
