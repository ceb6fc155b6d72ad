//! An operator who moves leaders, replicas and voters and changes settings, under load and faults.
//!
//! Nothing that it does weakens a promise, so no check makes an exception for it.

use std::collections::BTreeMap;

use client::admin::{ConfigChange, Resource};
use client::{Admin, Error, Repeat, Result, TopicPartition as Place};
use env::entropy::ChaCha8Rng;
use env::{Entropy, Env};
use protocol::add_raft_voter_request::Listener;
use protocol::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use protocol::{AddRaftVoterRequest, AlterReplicaLogDirsRequest, RemoveRaftVoterRequest};
use serde::{Deserialize, Serialize};
use types::{BrokerId, Uuid};
use world::SimEnv;
use world::seed::Draw;

use super::start::Clients;
use super::{Client, Workload};
use crate::cluster::{CLUSTER, LOG_DIRS, host_of, quorum_listener};
use crate::history::{Needs, partition_of};
use crate::scenario::Scenario;
use crate::shrink::Search;

/// A client that changes the cluster under load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operator {
    /// What it does, in random order, until the faults end.
    pub operations: Vec<Operation>,
    /// The longest pause between operations, in ms.
    pub pause_ms_max: u64,
}

/// What an operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operation {
    /// Moves a partition to other brokers, or cancels a move.
    Reassign,
    /// Hands the leadership of a partition around quickly. Most epochs get no record.
    PingPong,
    /// Hands each partition of the clients' topics to its next replica.
    RotateLeaders,
    /// Does the same with an internal topic.
    RotateCoordinators,
    /// Drains a broker, or ends that.
    Drain,
    /// Removes a voter, or adds it again.
    ChangeVoters,
    /// Removes the voter with the shortest log, but never the first founder.
    ShrinkQuorum,
    /// Changes `min.insync.replicas` or a throttle.
    ChangeSettings,
    /// Moves a replica to the other log directory of its broker.
    ChangeLogDir,
    /// Deletes most committed records of a partition, so that followers fall behind the log start.
    DeleteRecords,
    /// Deletes a topic of its own and creates it again, when a broker has just registered.
    RenewTopic,
    /// Raises all feature levels. The controller must refuse while a node is old.
    Upgrade,
}

pub(super) const WORKLOAD: Workload = Workload {
    start,
    remove: |search| search.remove(|it| &mut it.operator),
    reduce,
    ..Workload::NOTHING
};

fn start(clients: &mut Clients<'_>, scenario: &Scenario) {
    if let Some(spec) = scenario.operator.clone() {
        clients.add("operator".to_owned(), Needs::Metadata, move |client, _| {
            run(client, spec.clone())
        });
    }
}

fn reduce(search: &mut Search<'_>) {
    let operator = search.scenario().operator.as_ref();
    for index in (0..operator.map_or(0, |it| it.operations.len())).rev() {
        search.attempt(|it| {
            if let Some(operator) = it.operator.as_mut().filter(|it| it.operations.len() > 1) {
                operator.operations.remove(index);
            }
        });
    }
}

struct Process {
    client: Client,
    admin: Admin<SimEnv>,
    dice: ChaCha8Rng,
}

/// Operates until the faults end.
pub async fn run(client: Client, spec: Operator) {
    let mut operator = Process {
        admin: Admin::new(&client.env, client.options()),
        dice: client.dice(),
        client: client.clone(),
    };
    while !client.history.is_draining() && !spec.operations.is_empty() {
        let (name, result) = match spec.operations[operator.dice.index(spec.operations.len())] {
            Operation::Reassign => ("reassigned", operator.reassign().await),
            Operation::PingPong => ("leadership-passed-around", operator.ping_pong().await),
            Operation::RotateLeaders => ("leaders-rotated", operator.rotate(false).await),
            Operation::RotateCoordinators => ("coordinators-rotated", operator.rotate(true).await),
            Operation::ChangeLogDir => ("log-dir-changed", operator.change_log_dir().await),
            Operation::DeleteRecords => ("log-start-moved", operator.delete_records().await),
            Operation::RenewTopic => {
                super::admin::renew_at_starts(&client, &mut operator.admin, &mut operator.dice)
                    .await;
                ("topic-renewed-at-a-start", Ok(()))
            }
            Operation::Upgrade => ("upgraded", operator.upgrade().await),
            Operation::Drain => ("drained", operator.drain().await),
            Operation::ChangeVoters => ("voters-changed", operator.change_voters_twice().await),
            Operation::ShrinkQuorum => ("quorum-shrunk", operator.shrink_quorum().await),
            Operation::ChangeSettings => (
                "replication-setting-changed",
                operator.change_settings().await,
            ),
        };
        match result {
            Ok(()) => client.history.exercised(name),
            Err(error) => client.judge(&error),
        }
        client.pause(&mut operator.dice, spec.pause_ms_max).await;
    }
    client.history.finish(&client.name);
}

impl Process {
    /// Chooses a partition. Returns it with its replicas. If it moves, nodes may delete theirs.
    async fn choose(&mut self, moves: bool) -> Result<(Place, Vec<i32>)> {
        let topics = self.admin.list_topics().await?;
        let all = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let chosen = all.cycle().nth(self.dice.index(64));
        let (topic, (index, partition)) =
            chosen.ok_or(Error::server(types::ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))?;
        if moves {
            self.client
                .history
                .moving(&topic.name, partition_of(topic.id, *index));
        }
        Ok((
            Place::new(topic.name.clone(), *index),
            partition.replicas.clone(),
        ))
    }

    async fn assign(&mut self, place: &Place, target: Option<Vec<i32>>) -> Result<()> {
        tracing::info!(%place, ?target, "reassigning");
        let targets = BTreeMap::from([(place.clone(), target)]);
        self.admin
            .reassign_partitions(&targets)
            .await?
            .into_values()
            .collect()
    }

    async fn reassign(&mut self) -> Result<()> {
        let (place, _) = self.choose(true).await?;
        let mut brokers = self.client.scenario.surviving_brokers();
        let least = self.client.scenario.cluster.min_isr().min(brokers.len());
        let count = least + self.dice.index(brokers.len() - least + 1);
        let target = (0..count)
            .map(|_| brokers.swap_remove(self.dice.index(brokers.len())).0)
            .collect();
        self.assign(&place, Some(target)).await?;
        if self.dice.chance(200_000) {
            self.assign(&place, None).await?;
        }
        Ok(())
    }

    async fn ping_pong(&mut self) -> Result<()> {
        let (place, mut replicas) = self.choose(false).await?;
        for _ in 0..1 + self.dice.below(4) {
            replicas.rotate_left(1);
            self.assign(&place, Some(replicas.clone())).await?;
            self.admin
                .elect_leaders(Some(std::slice::from_ref(&place)), false)
                .await?;
            self.client.pause(&mut self.dice, 30).await;
        }
        Ok(())
    }

    async fn rotate(&mut self, is_internal: bool) -> Result<()> {
        let mut topics = self.admin.list_topics().await?;
        topics.retain(|it| it.name.starts_with("__") == is_internal);
        if is_internal && !topics.is_empty() {
            topics = vec![topics.swap_remove(self.dice.index(topics.len()))];
        }
        let mut targets = BTreeMap::new();
        for topic in &topics {
            for (index, partition) in &topic.partitions {
                let mut replicas = partition.replicas.clone();
                replicas.rotate_left(1);
                targets.insert(Place::new(topic.name.clone(), *index), Some(replicas));
            }
        }
        self.admin.reassign_partitions(&targets).await?;
        let places = Vec::from_iter(targets.into_keys());
        self.admin
            .elect_leaders(Some(&places), false)
            .await
            .map(drop)
    }

    async fn change_log_dir(&mut self) -> Result<()> {
        let (place, replicas) = self.choose(true).await?;
        let (broker, path) = (
            replicas[self.dice.index(replicas.len())],
            LOG_DIRS[self.dice.index(2)],
        );
        tracing::info!(%place, broker, path, "moving to a log directory");
        let build = |_| AlterReplicaLogDirsRequest {
            dirs: vec![AlterReplicaLogDir {
                path: path.into(),
                topics: vec![AlterReplicaLogDirTopic {
                    name: place.topic.clone(),
                    partitions: vec![place.partition],
                }],
            }],
        };
        let nodes = self.admin.cluster();
        let deadline = nodes.deadline();
        let answer = nodes
            .call_node(broker, Repeat::Always, deadline, build, |_| Ok(()))
            .await?;
        let mut partitions = answer.results.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|it| Error::check(it.error_code, None))
    }

    /// Two operators do not wait for each other.
    async fn change_voters_twice(&mut self) -> Result<()> {
        let client = self.client.clone();
        let mut other = Process {
            admin: Admin::new(&client.env, client.options()),
            dice: client.env.entropy().stream("other", self.dice.word()),
            client: client.clone(),
        };
        let delay_ms = self.dice.magnitude(1, 300) - 1;
        let second = async {
            client.sleep_ms(delay_ms).await;
            other.change_voters().await
        };
        let (first, second) = futures_util::future::join(self.change_voters(), second).await;
        first.or(second)
    }

    async fn delete_records(&mut self) -> Result<()> {
        for topic in self.client.history.topics() {
            let partition = self.dice.below(topic.partitions as u64) as i32;
            let end = self
                .client
                .history
                .committed_end(partition_of(topic.id, partition));
            let before = (end - self.dice.below(4) as i64).max(0);
            super::admin::delete_before(&self.client, &mut self.admin, &topic, partition, before)
                .await;
        }
        Ok(())
    }

    async fn upgrade(&mut self) -> Result<()> {
        let update = |it: &metadata::features::SupportedFeature| FeatureUpdateKey {
            feature: it.name.into(),
            max_version_level: it.level_max,
            ..Default::default()
        };
        let build = |_| UpdateFeaturesRequest {
            timeout_ms: 1_000,
            feature_updates: metadata::features::SUPPORTED.iter().map(update).collect(),
            validate_only: false,
        };
        let nodes = self.admin.cluster();
        let deadline = nodes.deadline();
        let answer = nodes
            .call_any(Repeat::Always, deadline, build, |_| Ok(()))
            .await?;
        Error::check(answer.error_code, answer.error_message.as_deref())
    }

    async fn drain(&mut self) -> Result<()> {
        let broker = Resource::broker(self.client.some_broker(&mut self.dice).0);
        let is_drained = self.dice.coin();
        self.set(broker, "ottla.drained", is_drained.to_string())
            .await
    }

    async fn change_settings(&mut self) -> Result<()> {
        let scenario = self.client.scenario.clone();
        let topic = Resource::topic(
            scenario.topics[self.dice.index(scenario.topics.len())]
                .name
                .as_str(),
        );
        // With a node less, a higher minimum could stop a partition for good.
        if self.dice.coin() && scenario.surviving_brokers() == scenario.cluster.brokers() {
            let min_isr = scenario.cluster.min_isr() + self.dice.index(2);
            return self
                .set(topic, "min.insync.replicas", min_isr.to_string())
                .await;
        }
        let side = ["leader", "follower"][self.dice.index(2)];
        let broker = Resource::broker(self.client.some_broker(&mut self.dice).0);
        let rate = self.dice.magnitude(50_000, 500_000).to_string();
        self.set(broker, &format!("{side}.replication.throttled.rate"), rate)
            .await?;
        self.set(
            topic,
            &format!("{side}.replication.throttled.replicas"),
            "*".to_owned(),
        )
        .await
    }

    async fn set(&mut self, resource: Resource, key: &str, value: String) -> Result<()> {
        tracing::info!(?resource, key, value, "setting");
        let changes = [(resource, vec![(key.to_owned(), ConfigChange::Set(value))])];
        let answers = self.admin.alter_configs(&changes, false).await?;
        answers.into_iter().try_for_each(|(_, answer)| answer)
    }

    /// Removes a founder from the voters, or adds it again. The first one stays, so that a node
    /// that was away always knows somebody to ask.
    async fn change_voters(&mut self) -> Result<()> {
        let cluster = &self.client.scenario.cluster;
        let founders = cluster.founders();
        let quorum = self.admin.describe_quorum().await?;
        let all = quorum.voters.iter().chain(&quorum.observers);
        let all = all.filter(|it| founders[1..].contains(&BrokerId(it.replica_id)));
        let chosen = all.cycle().nth(self.dice.index(12));
        let chosen = chosen.ok_or(Error::server(types::ErrorCode::VOTER_NOT_FOUND))?;
        let (voter_id, voter_directory_id) = (chosen.replica_id, chosen.replica_directory_id);
        let is_voter = quorum.voters.contains(chosen);
        tracing::info!(voter_id, is_voter, "changing the voters");
        if is_voter {
            return self.remove_voter(voter_id, voter_directory_id).await;
        }
        let (name, port) = quorum_listener(cluster);
        let nodes = self.admin.cluster();
        let deadline = nodes.deadline();
        let build = |_| AddRaftVoterRequest {
            cluster_id: Some(CLUSTER.into()),
            timeout_ms: 1_000,
            voter_id,
            voter_directory_id,
            listeners: vec![Listener {
                name: name.into(),
                host: host_of(BrokerId(voter_id)).into(),
                port,
            }],
            ..AddRaftVoterRequest::default()
        };
        let answer = nodes
            .call_any(Repeat::WhenNotDone, deadline, build, |_| Ok(()))
            .await?;
        Error::check(answer.error_code, answer.error_message.as_deref())
    }

    async fn shrink_quorum(&mut self) -> Result<()> {
        let scenario = self.client.scenario.clone();
        // The faults begin when the topics exist.
        self.client.topic(&scenario.topics[0].name).await;
        self.client.sleep_ms(100).await;
        let first = scenario.cluster.founders()[0];
        let quorum = self.admin.describe_quorum().await?;
        let voter = (quorum.voters.iter())
            .filter(|it| it.replica_id != first.0)
            // The one that is away goes first, or the change could not be committed.
            .min_by_key(|it| (it.log_end_offset, it.last_fetch_timestamp))
            .ok_or(Error::server(types::ErrorCode::VOTER_NOT_FOUND))?;
        self.remove_voter(voter.replica_id, voter.replica_directory_id)
            .await
    }

    async fn remove_voter(&mut self, voter_id: i32, voter_directory_id: Uuid) -> Result<()> {
        let build = |_| RemoveRaftVoterRequest {
            cluster_id: Some(CLUSTER.into()),
            voter_id,
            voter_directory_id,
        };
        let nodes = self.admin.cluster();
        let deadline = nodes.deadline();
        let answer = nodes
            .call_any(Repeat::WhenNotDone, deadline, build, |_| Ok(()))
            .await?;
        Error::check(answer.error_code, answer.error_message.as_deref())
    }
}
