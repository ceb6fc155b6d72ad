//! The controllers' quorum, and where the replicas of partitions are.

use std::collections::BTreeMap;

use env::Env;
use protocol::add_raft_voter_request::Listener;
use protocol::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::describe_quorum_request::{PartitionData, TopicData};
use protocol::update_features_request::FeatureUpdateKey;
use protocol::{
    AddRaftVoterRequest, AlterPartitionReassignmentsRequest, DescribeQuorumRequest,
    ListPartitionReassignmentsRequest, RemoveRaftVoterRequest, Str, UnregisterBrokerRequest,
    UpdateFeaturesRequest,
};

use super::Admin;
use crate::cluster::Repeat;
use crate::metadata::{TopicPartition, by_topic};
use crate::{Error, Result};

pub use protocol::describe_quorum_response::ReplicaState as QuorumReplica;

/// The state of the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    /// The active controller, or -1.
    pub leader: i32,
    /// The epoch of the leader.
    pub epoch: i32,
    /// The end of the committed records.
    pub high_watermark: i64,
    /// The replicas that vote.
    pub voters: Vec<QuorumReplica>,
    /// The other replicas.
    pub observers: Vec<QuorumReplica>,
    /// The name of the listener that the voters use. Empty if the broker is too old to say.
    pub listener: Str,
}

/// A partition that moves to other brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The partition.
    pub partition: TopicPartition,
    /// All its replicas, old and new.
    pub replicas: Vec<i32>,
    /// The new replicas.
    pub adding: Vec<i32>,
    /// The replicas that will be removed.
    pub removing: Vec<i32>,
}

impl<E: Env> Admin<E> {
    /// Describes the metadata quorum.
    ///
    /// # Errors
    /// No broker answers, or there is no active controller.
    pub async fn describe_quorum(&mut self) -> Result<Quorum> {
        let request = DescribeQuorumRequest {
            topics: vec![TopicData {
                topic_name: Str::from("__cluster_metadata"),
                partitions: vec![PartitionData { partition_index: 0 }],
            }],
        };
        let call = self.ask(Repeat::Always, request, |r| {
            Error::check(r.error_code, r.error_message.as_deref())?;
            let partition = r.topics.iter().flat_map(|topic| &topic.partitions).next();
            partition.map_or(Ok(()), |p| {
                Error::check(p.error_code, p.error_message.as_deref())
            })
        });
        let response = call.await?;
        let listener = response
            .nodes
            .iter()
            .flat_map(|node| &node.listeners)
            .next();
        let listener = listener.map(|it| it.name.detached()).unwrap_or_default();
        let partition = response
            .topics
            .into_iter()
            .flat_map(|topic| topic.partitions)
            .next();
        let partition =
            partition.ok_or_else(|| Error::protocol("the broker", "the response has no quorum"))?;
        Ok(Quorum {
            leader: partition.leader_id,
            epoch: partition.leader_epoch,
            high_watermark: partition.high_watermark,
            voters: partition.current_voters,
            observers: partition.observers,
            listener,
        })
    }

    /// Makes an observer a voter (KIP-853). The others reach it at `host` and `port`.
    ///
    /// # Errors
    /// No broker answers, or the active controller refuses.
    pub async fn add_voter(
        &mut self,
        observer: &QuorumReplica,
        listener: &Str,
        host: &str,
        port: u16,
    ) -> Result<()> {
        let request = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: self.timeout_ms(),
            voter_id: observer.replica_id,
            voter_directory_id: observer.replica_directory_id,
            listeners: vec![Listener {
                name: listener.clone(),
                host: host.into(),
                port,
            }],
            ack_when_committed: true,
        };
        let call = self.ask(Repeat::WhenNotDone, request, |r| {
            Error::check(r.error_code, r.error_message.as_deref())
        });
        call.await.map(|_| ())
    }

    /// Makes a voter an observer (KIP-853).
    ///
    /// # Errors
    /// No broker answers, or the active controller refuses.
    pub async fn remove_voter(&mut self, voter: &QuorumReplica) -> Result<()> {
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: voter.replica_id,
            voter_directory_id: voter.replica_directory_id,
        };
        let call = self.ask(Repeat::WhenNotDone, request, |r| {
            Error::check(r.error_code, r.error_message.as_deref())
        });
        call.await.map(|_| ())
    }

    /// Moves partitions to these brokers (KIP-455). `None` cancels a move. Returns when the moves
    /// have begun.
    ///
    /// # Errors
    /// No broker answers. Errors of single partitions are in the result.
    pub async fn reassign_partitions(
        &mut self,
        targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
    ) -> Result<BTreeMap<TopicPartition, Result<()>>> {
        let topics = by_topic(
            targets
                .iter()
                .map(|(at, replicas)| (at.clone(), replicas.clone())),
        );
        let partition = |(partition_index, replicas)| ReassignablePartition {
            partition_index,
            replicas,
        };
        let topics: Vec<ReassignableTopic> = (topics.into_iter())
            .map(|(name, partitions)| ReassignableTopic {
                name,
                partitions: partitions.into_iter().map(partition).collect(),
            })
            .collect();
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: self.timeout_ms(),
            topics,
            ..Default::default()
        };
        let call = self.ask(Repeat::Always, request, |r| {
            Error::check(r.error_code, r.error_message.as_deref())
        });
        let mut results = BTreeMap::new();
        for topic in call.await?.responses {
            for p in topic.partitions {
                let at = TopicPartition::new(topic.name.detached(), p.partition_index);
                results.insert(at, Error::check(p.error_code, p.error_message.as_deref()));
            }
        }
        Ok(results)
    }

    /// The partitions that are being moved.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn list_reassignments(&mut self) -> Result<Vec<Reassignment>> {
        let request = ListPartitionReassignmentsRequest {
            timeout_ms: self.timeout_ms(),
            topics: None,
        };
        let call = self.ask(Repeat::Always, request, |r| {
            Error::check(r.error_code, r.error_message.as_deref())
        });
        let mut moves = Vec::new();
        for topic in call.await?.topics {
            for p in topic.partitions {
                moves.push(Reassignment {
                    partition: TopicPartition::new(topic.name.detached(), p.partition_index),
                    replicas: p.replicas,
                    adding: p.adding_replicas,
                    removing: p.removing_replicas,
                });
            }
        }
        Ok(moves)
    }

    /// Raises the levels of features: all of them, or none.
    ///
    /// # Errors
    /// No broker answers, or a node does not support a level.
    pub async fn raise_features(
        &mut self,
        levels: &[(&str, i16)],
        validate_only: bool,
    ) -> Result<()> {
        let update = |(name, level): &(&str, i16)| FeatureUpdateKey {
            feature: Str::from(*name),
            max_version_level: *level,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: self.timeout_ms(),
            feature_updates: levels.iter().map(update).collect(),
            validate_only,
        };
        let call = self.ask(Repeat::Always, request, |r| {
            Error::check(r.error_code, r.error_message.as_deref())?;
            r.results
                .iter()
                .try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref()))
        });
        call.await.map(|_| ())
    }

    /// Ends the registration of a broker that is gone for good.
    ///
    /// # Errors
    /// No broker answers, or the broker is not registered.
    pub async fn unregister_broker(&mut self, broker_id: i32) -> Result<()> {
        let request = UnregisterBrokerRequest { broker_id };
        let call = self.ask(Repeat::WhenNotDone, request, |r| {
            Error::check(r.error_code, r.error_message.as_deref())
        });
        call.await.map(|_| ())
    }
}
