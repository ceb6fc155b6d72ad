//! `kafka-reassign-partitions.sh`

mod directories;
mod throttle;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::{ArgGroup, Parser};
use client::{Admin, TopicPartition};
use env_tokio::TokioEnv;
use serde::Deserialize;
use serde_json::json;

use self::directories::Directories;
use super::client::{Brokers, topic};
use super::java::{joined, message, on_lines, plural};
use super::{Ended, Script, plan, print, say};

/// Move replicas between brokers and between their directories.
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("action").required(true))]
#[command(group = ArgGroup::new("of_generate").multiple(true).conflicts_with_all(["execute", "verify", "cancel", "list"]))]
#[command(group = ArgGroup::new("of_execute").multiple(true).conflicts_with_all(["generate", "verify", "cancel", "list"]))]
pub(super) struct ReassignPartitions {
    #[command(flatten)]
    brokers: Brokers,
    /// Propose a plan. This changes nothing.
    #[arg(long, group = "action", requires_all = ["topics_to_move_json_file", "broker_list"])]
    generate: bool,
    /// Start the moves of a plan.
    #[arg(long, group = "action", requires = "reassignment_json_file")]
    execute: bool,
    /// Show how far a plan is. If nothing moves any more, remove the throttles.
    #[arg(long, group = "action", requires = "reassignment_json_file")]
    verify: bool,
    /// Stop the moves of a plan, and remove the throttles.
    #[arg(long, group = "action", requires = "reassignment_json_file")]
    cancel: bool,
    /// List the partitions that move.
    #[arg(long, group = "action")]
    list: bool,
    /// The plan: {"partitions": [{"topic": "orders", "partition": 0, "replicas": [1, 2]}]}
    #[arg(long, value_name = "FILE", conflicts_with_all = ["generate", "list"])]
    reassignment_json_file: Option<PathBuf>,
    /// {"topics": [{"topic": "orders"}]}
    #[arg(long, group = "of_generate", value_name = "FILE")]
    topics_to_move_json_file: Option<PathBuf>,
    /// The brokers that get the replicas.
    #[arg(
        long,
        group = "of_generate",
        value_name = "ID,...",
        value_delimiter = ','
    )]
    broker_list: Vec<i32>,
    /// Do not spread replicas over racks.
    #[arg(long, group = "of_generate")]
    disable_rack_aware: bool,
    /// Start even if other partitions move.
    #[arg(long, group = "of_execute")]
    additional: bool,
    /// Limit the moves between brokers.
    #[arg(long, group = "of_execute", value_name = "BYTES_PER_SECOND")]
    throttle: Option<i64>,
    /// Limit the moves between directories.
    #[arg(long, group = "of_execute", value_name = "BYTES_PER_SECOND")]
    replica_alter_log_dirs_throttle: Option<i64>,
    /// Refuse a plan that changes the number of replicas.
    #[arg(long, group = "of_execute")]
    disallow_replication_factor_change: bool,
    /// Leave the throttles as they are.
    #[arg(long, conflicts_with_all = ["generate", "execute", "list"])]
    preserve_throttles: bool,
    /// How long to wait until a move between directories can start.
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    timeout: u32,
}

/// The brokers of each partition.
type Assignment = BTreeMap<TopicPartition, Vec<i32>>;

struct Plan {
    replicas: Assignment,
    directories: Directories,
}

impl Script for ReassignPartitions {
    const UNSUPPORTED: &[(&str, &str)] = &[("--bootstrap-controller", "use --bootstrap-server")];
    const FAILURE_PREFIX: Option<&str> = Some("Error: ");

    fn run(self) -> Result<()> {
        let plan = self
            .reassignment_json_file
            .as_deref()
            .map(Plan::read)
            .transpose()?;
        self.brokers.ask(
            async |admin| match (&plan, &self.topics_to_move_json_file) {
                (Some(plan), _) if self.execute => self.execute(admin, plan).await,
                (Some(plan), _) if self.verify => self.verify(admin, plan).await,
                (Some(plan), _) => self.cancel(admin, plan).await,
                (None, Some(topics)) => self.generate(admin, topics).await,
                (None, None) => list(admin).await,
            },
        )
    }
}

impl Plan {
    fn read(path: &Path) -> Result<Plan> {
        #[derive(Deserialize)]
        struct Entry {
            replicas: Vec<i32>,
            log_dirs: Option<Vec<String>>,
        }
        let (mut replicas, mut directories) = (Assignment::new(), Directories::new());
        for (at, entry) in plan::partitions::<Entry>(path)? {
            let count = entry.replicas.len();
            ensure!(
                count > 0 && BTreeSet::from_iter(&entry.replicas).len() == count,
                "{at} needs different brokers"
            );
            ensure!(
                entry.log_dirs.as_ref().is_none_or(|it| it.len() == count),
                "{at} needs one of log_dirs for each replica"
            );
            let named = entry
                .replicas
                .iter()
                .zip(entry.log_dirs.unwrap_or_default());
            directories.extend(
                named
                    .filter(|it| it.1 != "any")
                    .map(|(id, dir)| ((*id, at.clone()), dir)),
            );
            replicas.insert(at, entry.replicas);
        }
        ensure!(
            !replicas.is_empty(),
            "Partition reassignment list cannot be empty"
        );
        Ok(Plan {
            replicas,
            directories,
        })
    }
}

impl ReassignPartitions {
    async fn generate(&self, admin: &mut Admin<TokioEnv>, path: &Path) -> Result<()> {
        #[derive(Deserialize)]
        struct File {
            topics: Vec<Entry>,
        }
        #[derive(Deserialize)]
        struct Entry {
            topic: String,
        }
        let mut now = Assignment::new();
        for entry in plan::read::<File>(path)?.topics {
            let partitions = topic(admin, &entry.topic).await?.partitions.into_iter();
            now.extend(
                partitions
                    .map(|(number, it)| (TopicPartition::new(&entry.topic, number), it.replicas)),
            );
        }
        let nodes = known_brokers(admin, &self.broker_list).await?;
        let (mut in_rack, mut ring) = (BTreeMap::<_, usize>::new(), Vec::new());
        for node in &nodes {
            let rack = node.rack.as_deref().filter(|_| !self.disable_rack_aware);
            let rank = in_rack.entry(rack).or_default();
            *rank += 1;
            ring.push((*rank, rack, node.id));
        }
        ring.sort_unstable();
        let mut proposed = Assignment::new();
        for (turn, (at, replicas)) in now.iter().enumerate() {
            let (count, brokers) = (replicas.len().max(1), ring.len());
            if count > brokers {
                bail!(
                    "{at}: {count} replicas need {count} brokers, but --broker-list has {brokers}"
                );
            }
            let chosen = controller::choose_replicas(&ring, &[], |it| it.1, turn, count);
            proposed.insert(at.clone(), chosen.iter().map(|it| it.2).collect());
        }
        let directories = directories::of(admin, &now).await?.0;
        say!(
            "Current partition replica assignment\n{}\n",
            as_json(&now, &directories)
        );
        say!(
            "Proposed partition reassignment configuration\n{}",
            as_json(&proposed, &Directories::new())
        );
        Ok(())
    }

    async fn execute(&self, admin: &mut Admin<TokioEnv>, plan: &Plan) -> Result<()> {
        let moving = admin.list_reassignments().await?;
        if !moving.is_empty() && !self.additional {
            say!(
                "Cannot execute because there is an existing partition assignment.  Use --additional to override this \
                 and create a new partition assignment in addition to the existing one. The --additional flag can also \
                 be used to change the throttle by resubmitting the current reassignment."
            );
            return Err(Ended(1).into());
        }
        known_brokers(
            admin,
            &Vec::from_iter(plan.replicas.values().flatten().copied()),
        )
        .await?;
        let now = assignment(admin, plan).await?;
        for (at, wanted) in &plan.replicas {
            let Some(replicas) = now.get(at) else {
                bail!("Unable to find partition: {at}");
            };
            let removing = moving
                .iter()
                .find(|it| it.partition == *at)
                .map_or(0, |it| it.removing.len());
            let is_same = replicas.len().saturating_sub(removing) == wanted.len();
            ensure!(
                is_same || !self.disallow_replication_factor_change,
                "the plan changes the replication factor of {at}"
            );
        }
        say!(
            "Current partition replica assignment\n\n{}\n",
            as_json(&now, &directories::of(admin, &now).await?.0)
        );
        say!("Save this to use as the --reassignment-json-file option during rollback");
        let rates = [self.throttle, self.replica_alter_log_dirs_throttle]
            .map(|it| it.filter(|rate| *rate >= 0));
        throttle::set(admin, plan, &now, &moving, rates).await?;
        let targets = plan
            .replicas
            .iter()
            .map(|(at, replicas)| (at.clone(), Some(replicas.clone())));
        reassign(admin, &targets.collect(), "Error reassigning partition(s):").await?;
        let (s, partitions) = (plural(now.len()), joined(now.keys(), ","));
        say!("Successfully started partition reassignment{s} for {partitions}");
        directories::start(admin, plan.directories.clone(), self.patience()).await
    }

    async fn verify(&self, admin: &mut Admin<TokioEnv>, plan: &Plan) -> Result<()> {
        let (moving, now) = (
            admin.list_reassignments().await?,
            assignment(admin, plan).await?,
        );
        say!("Status of partition reassignment:");
        for (at, wanted) in &plan.replicas {
            let [now, wanted] =
                [now.get(at), Some(wanted)].map(|ids| joined(ids.into_iter().flatten(), ","));
            if moving.iter().any(|it| it.partition == *at) {
                say!("Reassignment of partition {at} is still in progress.");
            } else if now == wanted {
                say!("Reassignment of partition {at} is completed.");
            } else {
                say!(
                    "There is no active reassignment of partition {at}, but replica set is {now} rather than {wanted}."
                );
            }
        }
        let is_copying = directories::verify(admin, plan).await?;
        if moving.is_empty() && !is_copying && !self.preserve_throttles {
            throttle::clear(admin, plan).await?;
        }
        Ok(())
    }

    async fn cancel(&self, admin: &mut Admin<TokioEnv>, plan: &Plan) -> Result<()> {
        let moving = admin
            .list_reassignments()
            .await?
            .into_iter()
            .map(|it| (it.partition, None));
        let active = BTreeMap::from_iter(moving.filter(|it| plan.replicas.contains_key(&it.0)));
        let s = plural(active.len());
        if active.is_empty() {
            say!("None of the specified partition reassignments are active.");
        } else {
            reassign(
                admin,
                &active,
                &format!("Error cancelling partition reassignment{s} for:"),
            )
            .await?;
            say!(
                "Successfully cancelled partition reassignment{s} for: {}",
                joined(active.keys(), ",")
            );
        }
        let (mut sources, targets) = directories::of(admin, &plan.replicas).await?;
        sources.retain(|replica, _| {
            targets.contains_key(replica) && plan.directories.contains_key(replica)
        });
        if sources.is_empty() {
            print("None of the specified partition moves are active.")?;
        }
        directories::start(admin, sources, self.patience()).await?;
        match self.preserve_throttles {
            true => Ok(()),
            false => throttle::clear(admin, plan).await,
        }
    }

    fn patience(&self) -> Duration {
        Duration::from_millis(self.timeout.into())
    }
}

async fn list(admin: &mut Admin<TokioEnv>) -> Result<()> {
    let mut moving = admin.list_reassignments().await?;
    moving.sort_by(|a, b| a.partition.cmp(&b.partition));
    match moving.is_empty() {
        true => say!("No partition reassignments found."),
        false => say!("Current partition reassignments:"),
    }
    for it in moving {
        let lists = [
            ("replicas", it.replicas),
            ("adding", it.adding),
            ("removing", it.removing),
        ];
        let lists = lists.iter().filter(|it| !it.1.is_empty());
        say!(
            "{}: {}",
            it.partition,
            joined(
                lists.map(|(word, ids)| format!("{word}: {}.", joined(ids, ","))),
                " "
            )
        );
    }
    Ok(())
}

async fn known_brokers(admin: &mut Admin<TokioEnv>, ids: &[i32]) -> Result<Vec<client::Node>> {
    let nodes = admin
        .describe_cluster(false)
        .await?
        .brokers
        .into_iter()
        .map(|it| it.0);
    let nodes = Vec::from_iter(nodes.filter(|node| ids.contains(&node.id)));
    match ids
        .iter()
        .find(|id| nodes.iter().all(|node| node.id != **id))
    {
        Some(unknown) => bail!("Unknown broker id {unknown}"),
        None => Ok(nodes),
    }
}

/// Where the partitions of the plan are now. Those that do not exist are left out.
async fn assignment(admin: &mut Admin<TokioEnv>, plan: &Plan) -> Result<Assignment> {
    let topics = BTreeSet::from_iter(plan.replicas.keys().map(|at| at.topic.clone()));
    admin.describe_topics(&Vec::from_iter(topics)).await?;
    let metadata = admin.cluster().metadata();
    let found = plan
        .replicas
        .keys()
        .filter_map(|at| Some((at.clone(), metadata.partition(at)?.replicas.clone())));
    Ok(found.collect())
}

async fn reassign(
    admin: &mut Admin<TokioEnv>,
    targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
    heading: &str,
) -> Result<()> {
    let results = admin.reassign_partitions(targets).await?;
    let errors = results
        .iter()
        .filter_map(|(at, it)| Some(format!("{at}: {}", message(it.as_ref().err()?))));
    let errors = on_lines(errors, "\n");
    if errors.0.is_empty() {
        return Ok(());
    }
    say!("{heading}\n{errors}");
    Err(Ended(1).into())
}

fn as_json(assignment: &Assignment, directories: &Directories) -> serde_json::Value {
    let partitions = assignment.iter().map(|(at, replicas)| {
        let dirs = replicas.iter().map(|id| directories.get(&(*id, at.clone())).map_or("any", String::as_str));
        json!({ "topic": at.topic.as_str(), "partition": at.partition, "replicas": replicas, "log_dirs": Vec::from_iter(dirs) })
    });
    json!({ "version": 1, "partitions": Vec::from_iter(partitions) })
}
