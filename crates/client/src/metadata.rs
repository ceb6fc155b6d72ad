//! Brokers, topics and leaders, as far as the client knows them. No I/O.
//!
//! Invariants:
//! * A leader is never replaced by one with an older epoch of the same topic id. So late responses
//!   do not bring back an old leader.
//! * If a topic is deleted and created again, it has another id, and nothing is kept.

use std::collections::{BTreeMap, BTreeSet};

use protocol::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use protocol::{MetadataResponse, Str};
use types::{ErrorCode, Mono, Uuid};

use crate::{Error, Result};

/// A partition, identified by the name of its topic. (`types::TopicPartition` uses the id.)
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The name of the topic.
    pub topic: Str,
    /// The number of the partition.
    pub partition: i32,
}

impl TopicPartition {
    /// A partition of a topic.
    #[must_use]
    pub fn new(topic: impl Into<Str>, partition: i32) -> TopicPartition {
        TopicPartition {
            topic: topic.into(),
            partition,
        }
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic.as_str(), self.partition)
    }
}

/// Groups items by topic, because requests contain each topic once.
#[doc(hidden)]
pub fn by_topic<T>(
    items: impl IntoIterator<Item = (TopicPartition, T)>,
) -> Vec<(Str, Vec<(i32, T)>)> {
    let (places, items): (Vec<_>, Vec<_>) = items.into_iter().unzip();
    let names = topics_of(&places);
    let mut lists = Vec::from_iter(names.iter().map(|_| Vec::new()));
    for (at, item) in places.into_iter().zip(items) {
        lists[names.partition_point(|it| *it < at.topic)].push((at.partition, item));
    }
    names.into_iter().zip(lists).collect()
}

/// The topics of these partitions, in order and each once.
fn topics_of(places: &[TopicPartition]) -> Vec<Str> {
    let names = BTreeSet::from_iter(places.iter().map(|it| &it.topic));
    names.into_iter().cloned().collect()
}

/// Partitions by the broker that is asked for them.
#[derive(Default)]
pub(crate) struct ByBroker(BTreeMap<i32, Vec<TopicPartition>>);

impl ByBroker {
    pub fn add(&mut self, broker: i32, at: &TopicPartition) {
        self.0.entry(broker).or_default().push(at.clone());
    }

    pub fn into_vec(self) -> Vec<(i32, Vec<TopicPartition>)> {
        self.0.into_iter().collect()
    }
}

/// The address of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its id.
    pub id: i32,
    /// The host that clients connect to.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The rack, if it is set.
    pub rack: Option<String>,
}

/// The metadata of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: Str,
    /// The id. Zero if the broker is too old.
    pub id: Uuid,
    /// Whether it is an internal topic of Kafka.
    pub internal: bool,
    /// The partitions by number.
    pub partitions: BTreeMap<i32, Partition>,
}

/// The metadata of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The error of the partition, or none.
    pub error: ErrorCode,
    /// The leader, or -1.
    pub leader: i32,
    /// The leader's epoch, or -1.
    pub leader_epoch: i32,
    /// The replicas, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// The replicas that are offline.
    pub offline: Vec<i32>,
}

/// The metadata of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The id of the cluster, if it is known.
    pub cluster_id: Option<String>,
    /// The broker that accepts requests for the controller, or -1.
    pub controller_id: i32,
    nodes: BTreeMap<i32, Node>,
    topics: BTreeMap<Str, Topic>,
    /// Errors of topics in the last response.
    errors: BTreeMap<Str, ErrorCode>,
    names: BTreeMap<Uuid, Str>,
    updated: Option<Mono>,
}

impl Metadata {
    /// Applies a metadata response. With `all`, it describes all topics, so others no longer exist.
    ///
    /// # Errors
    /// The whole response is an error.
    pub fn apply(&mut self, response: &MetadataResponse, all: bool, now: Mono) -> Result<()> {
        Error::check(response.error_code, None)?;
        if let Some(id) = &response.cluster_id {
            self.cluster_id = Some(id.to_string());
        }
        self.controller_id = response.controller_id;
        // A broker that has just started may not know any brokers yet. Keep the old list.
        if !response.brokers.is_empty() {
            self.nodes.clear();
        }
        for broker in &response.brokers {
            if let Ok(port) = u16::try_from(broker.port) {
                self.set_node(broker.node_id, &broker.host, port, broker.rack.as_deref());
            }
        }
        if all {
            let named = BTreeSet::from_iter(response.topics.iter().flat_map(|it| &it.name));
            let gone: Vec<Str> = self
                .topics
                .keys()
                .filter(|n| !named.contains(n))
                .cloned()
                .collect();
            for name in gone {
                self.forget(&name);
            }
            self.errors.clear();
        }
        for topic in &response.topics {
            self.apply_topic(topic);
        }
        self.updated = Some(now);
        Ok(())
    }

    fn apply_topic(&mut self, topic: &MetadataResponseTopic) {
        let name = match &topic.name {
            Some(name) => name.detached(),
            None => match self.names.get(&topic.topic_id) {
                Some(name) => name.clone(),
                None => return,
            },
        };
        let error = ErrorCode(topic.error_code);
        if !error.is_none() {
            // During a leader election, the other metadata of the topic stay valid.
            if error != ErrorCode::LEADER_NOT_AVAILABLE {
                self.forget(&name);
            }
            self.errors.insert(name, error);
            return;
        }
        self.errors.remove(&name);
        let known = self.topics.get(&name);
        if known.is_some_and(|known| known.id != topic.topic_id) {
            self.forget(&name);
        }
        let known = self.topics.get(&name);
        let partitions = topic.partitions.iter().map(|partition| {
            let old = known.and_then(|t| t.partitions.get(&partition.partition_index));
            (partition.partition_index, merge(old, partition))
        });
        let fresh = Topic {
            id: topic.topic_id,
            internal: topic.is_internal,
            partitions: partitions.collect(),
            name: name.clone(),
        };
        if !fresh.id.is_zero() {
            self.names.insert(fresh.id, name.clone());
        }
        self.topics.insert(name, fresh);
    }

    fn forget(&mut self, name: &Str) {
        if let Some(topic) = self.topics.remove(name) {
            self.names.remove(&topic.id);
        }
    }

    /// Sets the address of a broker.
    pub fn set_node(&mut self, id: i32, host: &str, port: u16, rack: Option<&str>) {
        let node = Node {
            id,
            host: host.to_owned(),
            port,
            rack: rack.map(str::to_owned),
        };
        self.nodes.insert(id, node);
    }

    /// Sets a leader that a produce or fetch response reported (KIP-951). Returns whether it
    /// changed.
    pub fn set_leader(&mut self, at: &TopicPartition, leader: i32, leader_epoch: i32) -> bool {
        if leader < 0 || !self.nodes.contains_key(&leader) {
            return false;
        }
        let Some(partition) = self
            .topics
            .get_mut(&at.topic)
            .and_then(|t| t.partitions.get_mut(&at.partition))
        else {
            return false;
        };
        if leader_epoch <= partition.leader_epoch {
            return false;
        }
        partition.leader = leader;
        partition.leader_epoch = leader_epoch;
        partition.error = ErrorCode::NONE;
        true
    }

    /// Forgets the leader of a partition, but keeps its epoch. The client then asks for metadata.
    pub fn forget_leader(&mut self, at: &TopicPartition) {
        if let Some(topic) = self.topics.get_mut(&at.topic)
            && let Some(partition) = topic.partitions.get_mut(&at.partition)
        {
            partition.leader = -1;
        }
    }

    /// When metadata were last received.
    #[must_use]
    pub fn updated(&self) -> Option<Mono> {
        self.updated
    }

    /// The brokers, sorted by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values()
    }

    /// The broker with this id.
    #[must_use]
    pub fn node(&self, id: i32) -> Option<&Node> {
        self.nodes.get(&id)
    }

    /// The topics, sorted by name.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.values()
    }

    /// The topic with this name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.get(name)
    }

    /// The error of a topic in the last response.
    #[must_use]
    pub fn topic_error(&self, name: &str) -> Option<ErrorCode> {
        self.errors.get(name).copied()
    }

    /// The name of the topic with this id.
    #[must_use]
    pub fn name_of(&self, id: Uuid) -> Option<&Str> {
        self.names.get(&id)
    }

    /// The metadata of a partition.
    #[must_use]
    pub fn partition(&self, at: &TopicPartition) -> Option<&Partition> {
        self.topics.get(&at.topic)?.partitions.get(&at.partition)
    }

    /// The leader of a partition and its epoch.
    ///
    /// # Errors
    /// [`Error::Server`] if the topic, the partition or the leader is unknown.
    pub fn leader(&self, at: &TopicPartition) -> Result<(i32, i32)> {
        let Some(topic) = self.topics.get(&at.topic) else {
            let code = self.topic_error(&at.topic);
            return Err(Error::server(
                code.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            ));
        };
        let Some(partition) = topic.partitions.get(&at.partition) else {
            return Err(Error::server_with(
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                Some(&format!(
                    "The topic has {} partitions. Partition {} does not exist.",
                    topic.partitions.len(),
                    at.partition
                )),
            ));
        };
        if partition.leader < 0 || !self.nodes.contains_key(&partition.leader) {
            return Err(Error::server(ErrorCode::LEADER_NOT_AVAILABLE));
        }
        Ok((partition.leader, partition.leader_epoch))
    }
}

fn merge(old: Option<&Partition>, new: &MetadataResponsePartition) -> Partition {
    let mut partition = Partition {
        error: ErrorCode(new.error_code),
        leader: new.leader_id,
        leader_epoch: new.leader_epoch,
        replicas: new.replica_nodes.clone(),
        isr: new.isr_nodes.clone(),
        offline: new.offline_replicas.clone(),
    };
    if let Some(old) = old
        && new.leader_epoch >= 0
        && new.leader_epoch < old.leader_epoch
    {
        partition.leader = old.leader;
        partition.leader_epoch = old.leader_epoch;
    }
    partition
}

#[cfg(test)]
mod tests {
    use protocol::metadata_response::MetadataResponseBroker;

    use super::*;

    fn answer(id: u8, leader: i32, epoch: i32) -> MetadataResponse {
        MetadataResponse {
            brokers: [1, 2]
                .map(|node_id| MetadataResponseBroker {
                    node_id,
                    host: Str::from("h"),
                    port: 9000 + node_id,
                    rack: None,
                })
                .to_vec(),
            topics: vec![MetadataResponseTopic {
                name: Some(Str::from("t")),
                topic_id: Uuid([id; 16]),
                partitions: vec![MetadataResponsePartition {
                    leader_id: leader,
                    leader_epoch: epoch,
                    ..MetadataResponsePartition::default()
                }],
                ..MetadataResponseTopic::default()
            }],
            ..MetadataResponse::default()
        }
    }

    #[test]
    fn an_older_answer_does_not_bring_back_an_older_leader() {
        let mut metadata = Metadata::default();
        let at = TopicPartition::new("t", 0);
        metadata.apply(&answer(1, 2, 5), true, Mono(1)).unwrap();
        metadata.apply(&answer(1, 1, 4), true, Mono(2)).unwrap();
        assert_eq!(metadata.leader(&at), Ok((2, 5)));
        assert!(!metadata.set_leader(&at, 1, 5), "no change");
        assert!(!metadata.set_leader(&at, 9, 6), "no such broker");
        assert!(metadata.set_leader(&at, 1, 6));
        assert_eq!(metadata.leader(&at), Ok((1, 6)));
        // A new topic with the same name starts with its own epochs.
        metadata.apply(&answer(2, 2, 0), true, Mono(3)).unwrap();
        assert_eq!(metadata.leader(&at), Ok((2, 0)));
        assert_eq!(metadata.name_of(Uuid([1; 16])), None);
        assert_eq!(metadata.name_of(Uuid([2; 16])), Some(&Str::from("t")));
    }

    #[test]
    fn what_is_missing_has_a_code() {
        let mut metadata = Metadata::default();
        let code = |m: &Metadata, p| m.leader(&TopicPartition::new("t", p)).unwrap_err().code();
        assert_eq!(
            code(&metadata, 0),
            Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        );
        metadata.apply(&answer(1, -1, 1), true, Mono(1)).unwrap();
        assert_eq!(code(&metadata, 0), Some(ErrorCode::LEADER_NOT_AVAILABLE));
        assert_eq!(
            code(&metadata, 1),
            Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        );
        let mut refused = answer(1, 1, 1);
        refused.topics[0].error_code = ErrorCode::TOPIC_AUTHORIZATION_FAILED.0;
        metadata.apply(&refused, false, Mono(1)).unwrap();
        assert_eq!(
            code(&metadata, 0),
            Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        );
        let none = MetadataResponse::default();
        metadata.apply(&none, true, Mono(2)).unwrap();
        assert_eq!(
            code(&metadata, 0),
            Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        );
    }
}
