//! The cluster as this node sees it, judged by the code of `ottla cluster health` and `ottla cluster nodes`.

use std::sync::Arc;

use client::admin::{ClusterDescription, Quorum};
use client::{Node, Partition, Topic};
use metadata::{BrokerRegistration, Image, PartitionRegistration, TopicImage};
use types::{BrokerId, ErrorCode};

use super::Monitor;
use crate::commands::cluster::{Health, NodeRow, health, nodes};

pub(super) struct Overview {
    pub image: Arc<Image>,
    pub health: Health,
    /// `None` if no active controller answers.
    pub quorum: Option<Quorum>,
    cluster: ClusterDescription,
}

impl Overview {
    pub async fn of(monitor: Arc<Monitor>) -> Arc<Overview> {
        let quorum = monitor.quorum().await.map(|it| Quorum {
            leader: it.leader_id,
            epoch: it.leader_epoch,
            high_watermark: it.high_watermark,
            voters: it.current_voters,
            observers: it.observers,
            listener: monitor.config().controller_listener().to_owned().into(),
        });
        let image = monitor.image();
        let cluster = ClusterDescription {
            cluster_id: Some(image.cluster_id().to_string()),
            controller_id: quorum.as_ref().map_or(-1, |it| it.leader),
            brokers: image.brokers().map(|it| (node(it), it.fenced)).collect(),
        };
        let topics: Vec<_> = image.topics().map(|it| topic(&image, it)).collect();
        Arc::new(Overview {
            health: judge(&image, &cluster, topics, quorum.as_ref()),
            quorum,
            cluster,
            image,
        })
    }

    /// The health for somebody who sees only these topics.
    pub fn health_of(&self, topics: &[Topic]) -> Health {
        judge(
            &self.image,
            &self.cluster,
            topics.to_vec(),
            self.quorum.as_ref(),
        )
    }

    /// The brokers of `cluster`, with their parts of these topics.
    pub fn nodes(&self, cluster: &ClusterDescription, topics: &[Topic]) -> Vec<NodeRow> {
        let ids = self.image.brokers().map(|it| it.id);
        let drained = ids.filter(|id| self.image.is_drained(*id)).map(|id| id.0);
        nodes::rows(cluster, topics, &drained.collect::<Vec<_>>())
    }
}

fn judge(
    image: &Image,
    cluster: &ClusterDescription,
    mut topics: Vec<Topic>,
    quorum: Option<&Quorum>,
) -> Health {
    for topic in &mut topics {
        for (index, partition) in &mut topic.partitions {
            let adding = adding(image, &topic.name, *index);
            partition
                .replicas
                .retain(|id| !adding.contains(&BrokerId(*id)));
        }
    }
    let min_isr = image
        .topics()
        .map(|it| (it.name.clone(), it.config.min_insync_replicas as usize));
    health::judge(cluster, &topics, &min_isr.collect(), quorum)
}

/// How many partitions of the topic miss a replica. One that a move is adding is not missed.
pub(super) fn under_replicated(image: &Image, topic: &Topic) -> usize {
    let misses = |(index, it): &(&i32, &Partition)| {
        it.isr.len() + adding(image, &topic.name, **index).len() < it.replicas.len()
    };
    topic.partitions.iter().filter(misses).count()
}

fn adding<'a>(image: &'a Image, topic: &str, index: i32) -> &'a [BrokerId] {
    let partition = image.topic(topic).and_then(|it| it.partitions.get(&index));
    partition.map_or(&[], |it| &it.adding_replicas)
}

/// A broker with the address of its first listener.
pub(super) fn node(broker: &BrokerRegistration) -> Node {
    let endpoint = broker.endpoints.first();
    Node {
        id: broker.id.0,
        host: endpoint.map(|it| it.host.to_string()).unwrap_or_default(),
        port: endpoint.map_or(0, |it| it.port),
        rack: broker.rack.as_ref().map(ToString::to_string),
    }
}

fn topic(image: &Image, topic: &TopicImage) -> Topic {
    let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect();
    let partition = |it: &PartitionRegistration| Partition {
        error: ErrorCode::NONE,
        leader: it.leader.0,
        leader_epoch: it.leader_epoch.0,
        replicas: numbers(&it.replicas),
        isr: numbers(&it.isr),
        offline: numbers(&image.offline_replicas(it)),
    };
    Topic {
        name: topic.name.clone(),
        id: topic.id,
        internal: topic.is_internal(),
        partitions: topic
            .partitions
            .iter()
            .map(|(index, it)| (*index, partition(it)))
            .collect(),
    }
}
