//! Lists, creates, grows and deletes topics.

use std::collections::BTreeMap;

use env::Env;
use protocol::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use protocol::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::delete_topics_request::DeleteTopicState;
use protocol::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, Str};
use types::{ErrorCode, Uuid};

use super::{Admin, controller_moved};
use crate::cluster::{Repeat, Topics};
use crate::metadata::Topic;
use crate::{Error, Result};

/// A topic to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: Str,
    /// The number of partitions; `None` for the cluster's default.
    pub partitions: Option<i32>,
    /// The number of replicas; `None` for the cluster's default.
    pub replication_factor: Option<i16>,
    /// The brokers of each partition, starting with partition 0, the preferred leader first. Empty
    /// lets the cluster choose. If you set it, do not set the two fields above.
    pub assignments: Vec<Vec<i32>>,
    /// Settings that differ from the defaults.
    pub configs: BTreeMap<String, String>,
}

impl NewTopic {
    /// Uses the cluster's defaults.
    #[must_use]
    pub fn new(name: impl Into<Str>) -> NewTopic {
        NewTopic {
            name: name.into(),
            partitions: None,
            replication_factor: None,
            assignments: Vec::new(),
            configs: BTreeMap::new(),
        }
    }

    /// Sets the number of partitions.
    #[must_use]
    pub fn partitions(mut self, partitions: i32) -> NewTopic {
        self.partitions = Some(partitions);
        self
    }

    /// Sets the number of replicas.
    #[must_use]
    pub fn replication_factor(mut self, factor: i16) -> NewTopic {
        self.replication_factor = Some(factor);
        self
    }

    /// Adds a setting.
    #[must_use]
    pub fn config(mut self, name: impl Into<String>, value: impl Into<String>) -> NewTopic {
        self.configs.insert(name.into(), value.into());
        self
    }
}

/// A created topic. Old brokers do not report all of these values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The id, or zero.
    pub id: Uuid,
    /// The number of partitions, or -1.
    pub partitions: i32,
    /// The number of replicas, or -1.
    pub replication_factor: i16,
}

/// Identifies a topic by name or id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicRef {
    /// By name.
    Name(Str),
    /// By id.
    Id(Uuid),
}

impl<E: Env> Admin<E> {
    /// All topics, sorted by name.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn list_topics(&mut self) -> Result<Vec<Topic>> {
        let deadline = self.deadline();
        self.cluster.refresh_until(Topics::All, deadline).await?;
        Ok(self.cluster.metadata().topics().cloned().collect())
    }

    /// Describes topics. Missing topics are not created.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn describe_topics(&mut self, names: &[Str]) -> Result<Vec<(Str, Result<Topic>)>> {
        let deadline = self.deadline();
        let topics = Topics::Named(names);
        self.cluster.refresh_until(topics, deadline).await?;
        let metadata = self.cluster.metadata();
        let describe = |name: &Str| {
            let topic = match (metadata.topic(name), metadata.topic_error(name)) {
                (Some(topic), None) => Ok(topic.clone()),
                (_, code) => Err(Error::server(
                    code.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
                )),
            };
            (name.clone(), topic)
        };
        Ok(names.iter().map(describe).collect())
    }

    /// Creates topics. With `validate_only`, only checks whether this is possible.
    ///
    /// # Errors
    /// No broker answers. Errors of single topics are in the result.
    pub async fn create_topics(
        &mut self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Vec<(Str, Result<CreatedTopic>)>> {
        let request = CreateTopicsRequest {
            topics: topics.iter().map(creatable).collect(),
            timeout_ms: self.timeout_ms(),
            validate_only,
        };
        let call = self.ask(Repeat::WhenNotDone, request, |r| {
            controller_moved(r.topics.iter().map(|t| t.error_code))
        });
        let answer = call.await?;
        let result = |t: &protocol::create_topics_response::CreatableTopicResult| {
            let created = CreatedTopic {
                id: t.topic_id,
                partitions: t.num_partitions,
                replication_factor: t.replication_factor,
            };
            let checked = Error::check(t.error_code, t.error_message.as_deref());
            (t.name.detached(), checked.map(|()| created))
        };
        Ok(answer.topics.iter().map(result).collect())
    }

    /// Deletes topics.
    ///
    /// # Errors
    /// No broker answers, or it is too old to delete by id. Errors of single topics are in the
    /// result.
    pub async fn delete_topics(
        &mut self,
        topics: &[TopicRef],
    ) -> Result<Vec<(TopicRef, Result<()>)>> {
        let deadline = self.deadline();
        let timeout_ms = self.timeout_ms();
        let state = |topic: &TopicRef| match topic {
            TopicRef::Name(name) => DeleteTopicState {
                name: Some(name.clone()),
                topic_id: Uuid::ZERO,
            },
            TopicRef::Id(topic_id) => DeleteTopicState {
                name: None,
                topic_id: *topic_id,
            },
        };
        let by_id = topics.iter().any(|t| matches!(t, TopicRef::Id(_)));
        if by_id {
            let connection = self.cluster.any(deadline).await?;
            connection.version::<DeleteTopicsRequest>(6, i16::MAX)?;
        }
        let names: Vec<Str> = topics
            .iter()
            .filter_map(|topic| match topic {
                TopicRef::Name(name) => Some(name.clone()),
                TopicRef::Id(_) => None,
            })
            .collect();
        let build = |version| {
            let mut request = DeleteTopicsRequest {
                timeout_ms,
                ..DeleteTopicsRequest::default()
            };
            if version >= 6 {
                request.topics = topics.iter().map(state).collect();
            } else {
                request.topic_names = names.clone();
            }
            request
        };
        let check = |r: &protocol::DeleteTopicsResponse| {
            controller_moved(r.responses.iter().map(|t| t.error_code))
        };
        let answer = self
            .cluster
            .call_any(Repeat::WhenNotDone, deadline, build, check)
            .await?;
        let result = |t: &protocol::delete_topics_response::DeletableTopicResult| {
            let asked_by_id = topics.contains(&TopicRef::Id(t.topic_id));
            let topic = match &t.name {
                Some(name) if !asked_by_id => TopicRef::Name(name.detached()),
                _ => TopicRef::Id(t.topic_id),
            };
            (
                topic,
                Error::check(t.error_code, t.error_message.as_deref()),
            )
        };
        Ok(answer.responses.iter().map(result).collect())
    }

    /// Increases the number of partitions of a topic to `count`. `assignments` lists the brokers of
    /// each new partition. If it is empty, the cluster chooses.
    ///
    /// # Errors
    /// No broker answers, or it refuses.
    pub async fn create_partitions(
        &mut self,
        topic: &Str,
        count: i32,
        assignments: &[Vec<i32>],
        validate_only: bool,
    ) -> Result<()> {
        let assignment = |brokers: &Vec<i32>| CreatePartitionsAssignment {
            broker_ids: brokers.clone(),
        };
        let request = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic {
                name: topic.clone(),
                count,
                assignments: (!assignments.is_empty())
                    .then(|| assignments.iter().map(assignment).collect()),
            }],
            timeout_ms: self.timeout_ms(),
            validate_only,
        };
        let call = self.ask(Repeat::WhenNotDone, request, |r| match r.results.first() {
            Some(result) => Error::check(result.error_code, result.error_message.as_deref()),
            None => Err(Error::protocol(
                "the broker",
                "the response does not contain the topic",
            )),
        });
        call.await.map(|_| ())
    }
}

fn creatable(topic: &NewTopic) -> CreatableTopic {
    let assignments = topic.assignments.iter().zip(0..);
    let manual = !topic.assignments.is_empty();
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.partitions.filter(|_| !manual).unwrap_or(-1),
        replication_factor: topic.replication_factor.filter(|_| !manual).unwrap_or(-1),
        assignments: assignments
            .map(|(brokers, partition_index)| CreatableReplicaAssignment {
                partition_index,
                broker_ids: brokers.clone(),
            })
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig {
                name: Str::from(name),
                value: Some(Str::from(value)),
            })
            .collect(),
    }
}
