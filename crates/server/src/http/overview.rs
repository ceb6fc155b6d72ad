//! The cluster as this node sees it, judged by the code of `ottla cluster health` and `ottla cluster nodes`.

use std::sync::Arc;

use broker::monitor::DirSample;
use client::admin::{ClusterDescription, Quorum};
use client::{Node, Partition, Topic};
use metadata::{BrokerRegistration, Image, PartitionRegistration, TopicImage};
use types::{BrokerId, ErrorCode};

use super::Monitor;
use crate::commands::cluster::{Health, NodeRow, health, nodes};

pub(super) struct Overview {
    pub image: Arc<Image>,
    pub health: Health,
    pub brokers: Vec<NodeRow>,
    /// `None` if no active controller answers.
    pub quorum: Option<Quorum>,
    /// Those of this node.
    pub dirs: Vec<DirSample>,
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
        let min_isr = image
            .topics()
            .map(|it| (it.name.clone(), it.config.min_insync_replicas as usize));
        let drained = image.brokers().filter(|it| image.is_drained(it.id));
        let drained: Vec<_> = drained.map(|it| it.id.0).collect();
        Arc::new(Overview {
            health: health::judge(&cluster, &topics, &min_isr.collect(), quorum.as_ref()),
            brokers: nodes::rows(&cluster, &topics, &drained),
            quorum,
            dirs: monitor.dirs().await,
            image,
        })
    }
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
