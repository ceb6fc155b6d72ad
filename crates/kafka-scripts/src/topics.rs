//! `kafka-topics.sh`

use std::collections::{BTreeMap, BTreeSet};

use admin::arguments::whole_name;
use admin::output::tell;
use admin::stakes::needs;
use anyhow::{Context as _, Result, bail, ensure};
use clap::{ArgGroup, Parser};
use client::admin::{ConfigEntry, NewTopic, Reassignment, Resource, TopicRef};
use client::{Admin, Error, ErrorCode, Str, Topic, Uuid};
use env_tokio::TokioEnv;
use protocol::describe_topic_partitions_request::{Cursor, TopicRequest};
use protocol::{ApiKey, DescribeTopicPartitionsRequest};

use super::client::{Brokers, call};
use super::java::{joined, on_lines};
use super::{Script, say};

/// The source of a setting that has its default.
const DEFAULT_CONFIG: i8 = 5;

/// Create, list, describe, change and delete topics.
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("action").required(true))]
#[command(group = ArgGroup::new("filter").multiple(true).conflicts_with_all(["create", "list", "alter", "delete", "topics_with_overrides"]))]
pub(super) struct Topics {
    #[command(flatten)]
    brokers: Brokers,
    /// Create a topic.
    #[arg(long, group = "action", requires = "topic")]
    create: bool,
    /// List the names of topics.
    #[arg(long, group = "action")]
    list: bool,
    /// Show topics with their settings and partitions.
    #[arg(long, group = "action")]
    describe: bool,
    /// Add partitions.
    #[arg(long, group = "action", requires_all = ["topic", "partitions"])]
    alter: bool,
    /// Delete topics.
    #[arg(long, group = "action", requires = "topic")]
    delete: bool,
    /// The topic. Except with --create, this is a regular expression.
    #[arg(long)]
    topic: Option<String>,
    /// The topic to describe, by its id.
    #[arg(long, value_name = "ID", allow_hyphen_values = true, conflicts_with_all = ["create", "list", "alter", "delete"])]
    topic_id: Option<Uuid>,
    /// Number of partitions.
    #[arg(long, value_name = "N", conflicts_with_all = ["list", "describe", "delete"])]
    partitions: Option<i32>,
    /// Number of replicas.
    #[arg(long, value_name = "N", conflicts_with_all = ["list", "describe", "alter", "delete", "replica_assignment"])]
    replication_factor: Option<i16>,
    /// The brokers of each partition, such as 1:2,2:3.
    #[arg(long, value_name = "LIST", conflicts_with_all = ["list", "describe", "delete"])]
    replica_assignment: Option<String>,
    /// A setting of the new topic. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", conflicts_with_all = ["list", "describe", "alter", "delete"])]
    config: Vec<String>,
    /// Succeed if the topic does not exist.
    #[arg(long, conflicts_with_all = ["create", "list"])]
    if_exists: bool,
    /// Succeed if the topic exists.
    #[arg(long, conflicts_with_all = ["list", "describe", "alter", "delete"])]
    if_not_exists: bool,
    /// Leave out internal topics.
    #[arg(long, conflicts_with_all = ["create", "alter", "delete"])]
    exclude_internal: bool,
    /// Only describe topics with settings that are not the default.
    #[arg(long, conflicts_with_all = ["create", "list", "alter", "delete"])]
    topics_with_overrides: bool,
    /// Only describe partitions without a leader.
    #[arg(long, group = "filter")]
    unavailable_partitions: bool,
    /// Only describe partitions with replicas that are not in sync.
    #[arg(long, group = "filter")]
    under_replicated_partitions: bool,
    /// Only describe partitions with fewer than min.insync.replicas in sync.
    #[arg(long, group = "filter")]
    under_min_isr_partitions: bool,
    /// Only describe partitions with exactly min.insync.replicas in sync.
    #[arg(long, group = "filter")]
    at_min_isr_partitions: bool,
    /// How many partitions one response describes.
    #[arg(long, value_name = "N", default_value_t = 2000, value_parser = clap::value_parser!(i32).range(1..))]
    partition_size_limit_per_response: i32,
}

impl Script for Topics {
    const UNSUPPORTED: &[(&str, &str)] = &[("--delete-config", "use kafka-configs.sh")];
    const FAILURE_PREFIX: Option<&str> = Some("Error while executing topic command : ");

    fn run(self) -> Result<()> {
        self.brokers.ask(async |admin| {
            if self.create {
                return self.create(admin).await;
            }
            let topics = self.find(admin).await?;
            if self.list {
                say!("{}", on_lines(topics.iter().map(|it| &it.name), "\n"));
            } else if topics.is_empty() {
                self.miss()?;
            } else if self.describe {
                self.describe(admin, &topics).await?;
            } else if self.alter {
                for topic in &topics {
                    let all = self.assignment()?;
                    let new = all.get(topic.partitions.len()..).unwrap_or_default();
                    let count = self.partitions.unwrap_or_default();
                    admin
                        .create_partitions(&topic.name, count, new, false)
                        .await?;
                }
            } else {
                self.delete(admin, topics).await?;
            }
            Ok(())
        })
    }
}

impl Topics {
    async fn create(&self, admin: &mut Admin<TokioEnv>) -> Result<()> {
        let name = self.topic.as_deref().unwrap_or_default();
        let mut topic = NewTopic {
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            assignments: self.assignment()?,
            ..NewTopic::new(name)
        };
        if self.partitions.is_some() && self.replica_assignment.is_some() {
            return Err(super::usage(
                "--create takes --partitions or --replica-assignment, not both",
            ));
        }
        for config in &self.config {
            let (key, value) = config.split_once('=').context(
                "requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".",
            )?;
            topic = topic.config(key.trim(), value.trim());
        }
        if name.contains(['.', '_']) {
            say!(
                "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could \
                 collide. To avoid issues it is best to use either, but not both."
            );
        }
        let is_positive = |count: Option<i32>| count.is_none_or(|count| count > 0);
        ensure!(
            is_positive(self.replication_factor.map(i32::from)),
            "The replication factor must be between 1 and 32767 inclusive"
        );
        ensure!(
            is_positive(self.partitions),
            "The partitions must be greater than 0"
        );
        for (_, created) in admin.create_topics(&[topic], false).await? {
            match created {
                Ok(_) => say!("Created topic {name}."),
                Err(error)
                    if self.if_not_exists
                        && error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// A pattern passes over the topics that a part of the system needs. Their own names delete them, as in Kafka.
    async fn delete(&self, admin: &mut Admin<TokioEnv>, topics: Vec<Topic>) -> Result<()> {
        let mut names = BTreeSet::from_iter(topics.into_iter().map(|it| it.name));
        let mut matched = names.clone();
        matched.retain(|it| self.id().is_none() && self.topic.as_deref() != Some(it.as_str()));
        for need in needs::of_topics(admin, &matched).await {
            tell!("Not deleted: {need}. To delete it, give its exact name.");
            names.remove(&need.topic);
        }
        let names = Vec::from_iter(names.into_iter().map(TopicRef::Name));
        let results = admin.delete_topics(&names).await?;
        Ok(results.into_iter().try_for_each(|it| it.1)?)
    }

    fn assignment(&self) -> Result<Vec<Vec<i32>>> {
        let partitions = self.replica_assignment.iter().flat_map(|it| it.split(','));
        let brokers = |list: &str| list.split(':').map(|id| id.trim().parse()).collect();
        let parsed: Result<_, _> = partitions.map(brokers).collect();
        parsed.context("--replica-assignment must look like 1:2,2:3")
    }

    async fn find(&self, admin: &mut Admin<TokioEnv>) -> Result<Vec<Topic>> {
        let pattern = self.topic.as_deref().map(whole_name).transpose()?;
        let mut topics = admin.list_topics().await?;
        topics.retain(|topic| !(topic.internal && self.exclude_internal));
        topics.retain(|topic| match self.id() {
            Some(id) => topic.id == id,
            None => pattern.as_ref().is_none_or(|it| it.matches(&topic.name)),
        });
        Ok(topics)
    }

    fn id(&self) -> Option<Uuid> {
        self.topic_id.filter(|id| !id.is_zero())
    }

    /// No topic was found.
    fn miss(&self) -> Result<()> {
        match (self.id(), &self.topic) {
            _ if self.if_exists => Ok(()),
            (Some(id), _) => bail!("TopicId '{id}' does not exist as expected"),
            (None, Some(name)) => bail!("Topic '{name}' does not exist as expected"),
            (None, None) => Ok(()),
        }
    }

    async fn describe(&self, admin: &mut Admin<TokioEnv>, topics: &[Topic]) -> Result<()> {
        let resources = Vec::from_iter(topics.iter().map(|it| Resource::topic(it.name.clone())));
        let configs = admin
            .describe_configs(&resources, None, false, false)
            .await?;
        let mut configs = BTreeMap::from_iter(configs.into_iter().map(|(it, all)| (it.name, all)));
        let moves = match admin.list_reassignments().await {
            Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
                Vec::new()
            }
            Err(Error::Unsupported { .. }) => Vec::new(),
            moves => moves?,
        };
        let eligible = self.eligible_leaders(admin, topics).await?;
        for topic in topics {
            let configs = configs.remove(&topic.name).transpose()?.unwrap_or_default();
            self.print(topic, configs, &moves, &eligible)?;
        }
        Ok(())
    }

    /// The last two columns of each partition. Empty if the cluster cannot tell them.
    async fn eligible_leaders(
        &self,
        admin: &mut Admin<TokioEnv>,
        topics: &[Topic],
    ) -> Result<BTreeMap<(Str, i32), [String; 2]>> {
        let mut found = BTreeMap::new();
        let versions = admin.api_versions().await?;
        let mut has_more = versions.range(ApiKey::DESCRIBE_TOPIC_PARTITIONS).is_some();
        let mut cursor: Option<Cursor> = None;
        while has_more {
            let first = cursor.as_ref().map_or("", |it| &it.topic_name);
            let rest = topics.iter().filter(|it| it.name.as_str() >= first);
            let request = DescribeTopicPartitionsRequest {
                topics: rest
                    .map(|it| TopicRequest {
                        name: it.name.clone(),
                    })
                    .collect(),
                response_partition_limit: self.partition_size_limit_per_response,
                cursor,
            };
            let page = call(admin, request, |_| Ok(())).await?;
            for topic in page.topics {
                for it in topic.partitions {
                    let lists = [it.eligible_leader_replicas, it.last_known_elr];
                    let lists = lists.map(|list| joined(list.unwrap_or_default(), ","));
                    found.insert(
                        (topic.name.clone().unwrap_or_default(), it.partition_index),
                        lists,
                    );
                }
            }
            cursor = page.next_cursor.map(|next| Cursor {
                topic_name: next.topic_name,
                partition_index: next.partition_index,
            });
            has_more = cursor.is_some();
        }
        Ok(found)
    }

    fn print(
        &self,
        topic: &Topic,
        mut configs: Vec<ConfigEntry>,
        moves: &[Reassignment],
        eligible: &BTreeMap<(Str, i32), [String; 2]>,
    ) -> Result<()> {
        let name = &topic.name;
        let min_isr = configs.iter().find(|it| it.name == "min.insync.replicas");
        let min_isr = min_isr
            .and_then(|it| it.value.as_ref()?.parse().ok())
            .unwrap_or(1);
        configs.retain(|it| it.config_source != DEFAULT_CONFIG);
        configs.sort_by(|a, b| a.name.cmp(&b.name));
        for (place, (index, it)) in topic.partitions.iter().enumerate() {
            let moving = moves
                .iter()
                .find(|it| (&it.partition.topic, it.partition.partition) == (name, *index));
            let adding = |id: &&i32| moving.is_some_and(|it| it.adding.contains(id));
            let factor = it.replicas.iter().filter(|id| !adding(id)).count();
            let filters = [
                (self.unavailable_partitions, it.leader < 0),
                (self.under_replicated_partitions, it.isr.len() < factor),
                (
                    self.under_min_isr_partitions,
                    it.leader < 0 || it.isr.len() < min_isr,
                ),
                (self.at_min_isr_partitions, it.isr.len() == min_isr),
            ];
            let shows_all = filters.iter().all(|(is_asked, _)| !is_asked);
            if place == 0 && shows_all && !(self.topics_with_overrides && configs.is_empty()) {
                let value = |it: &ConfigEntry| {
                    format!("{}={}", it.name, it.value.as_deref().unwrap_or("null"))
                };
                say!(
                    "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}",
                    topic.id,
                    topic.partitions.len(),
                    joined(configs.iter().map(value), ",")
                );
            }
            if self.topics_with_overrides || !(shows_all || filters.contains(&(true, true))) {
                continue;
            }
            let leader = if it.leader < 0 {
                "none".to_owned()
            } else {
                it.leader.to_string()
            };
            let [replicas, isr] = [&it.replicas, &it.isr].map(|ids| joined(ids, ","));
            let moving = moving.map_or_else(String::new, |it| {
                let [adding, removing] = [&it.adding, &it.removing].map(|ids| joined(ids, ","));
                format!("\tAdding Replicas: {adding}\tRemoving Replicas: {removing}")
            });
            let lists = eligible.get(&(name.clone(), *index));
            let [elr, last] = lists.map_or(["N/A"; 2], |[elr, last]| [elr, last]);
            say!(
                "\tTopic: {name}\tPartition: {index}\tLeader: {leader}\tReplicas: {replicas}\tIsr: {isr}{moving}\t\
                 Elr: {elr}\tLastKnownElr: {last}"
            );
        }
        Ok(())
    }
}
