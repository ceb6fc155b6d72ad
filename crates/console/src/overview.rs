//! The cluster as this node sees it, judged by the code of `ottla cluster health` and `ottla cluster nodes`.

use std::sync::Arc;

use admin::cluster::disks::add_reports;
use admin::cluster::health::{self, Health};
use admin::cluster::nodes::{self, NodeRow};
use broker_tokio::Monitor;
use client::admin::{ClusterDescription, Quorum};
use client::{Node, Partition, Topic};
use metadata::findings::DiskReport;
use metadata::{BrokerRegistration, Image, PartitionRegistration, TopicImage};
use types::ErrorCode;

pub struct Overview {
    pub image: Arc<Image>,
    pub health: Health,
    /// `None` if no active controller answers.
    pub quorum: Option<Quorum>,
    cluster: ClusterDescription,
    /// The damaged replicas of this node. It does not know those of the others.
    damaged: Vec<(i32, String)>,
    /// The log directories of this node that have kept committed records.
    kept: Vec<(i32, String)>,
    /// The same for its disks.
    disks: (i32, DiskReport),
}

impl Overview {
    pub async fn of(monitor: Arc<dyn Monitor>) -> Arc<Overview> {
        let quorum = monitor.quorum().await.map(|it| Quorum {
            leader: it.leader_id,
            epoch: it.leader_epoch,
            high_watermark: it.high_watermark,
            voters: it.current_voters,
            observers: it.observers,
            listener: monitor.config().controller_listener().to_owned().into(),
        });
        let damaged = damaged(&*monitor).await;
        let me = monitor.config().node_id.0;
        let damaged = Vec::from_iter(damaged.into_iter().map(|it| (me, it)));
        let dirs = monitor
            .dirs()
            .await
            .into_iter()
            .filter(|it| it.has_kept_records);
        let kept = Vec::from_iter(dirs.map(|it| (me, it.path.display().to_string())));
        let disks = (me, monitor.disk_report().await);
        let image = monitor.image();
        let cluster = ClusterDescription {
            cluster_id: Some(image.cluster_id().to_string()),
            controller_id: quorum.as_ref().map_or(-1, |it| it.leader),
            brokers: image.brokers().map(|it| (node(it), it.fenced)).collect(),
        };
        Arc::new(Overview {
            health: judge(
                image.topics().map(|it| &**it).collect(),
                &cluster,
                quorum.as_ref(),
                &damaged,
                &kept,
                &disks,
            ),
            disks,
            damaged,
            kept,
            quorum,
            cluster,
            image,
        })
    }

    /// The health for somebody who sees only these topics.
    pub fn health_of(&self, topics: &[Topic]) -> Health {
        let seen = topics.iter().filter_map(|it| self.image.topic_by_id(it.id));
        judge(
            seen.map(|it| &**it).collect(),
            &self.cluster,
            self.quorum.as_ref(),
            &self.damaged,
            &self.kept,
            &self.disks,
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
    topics: Vec<&TopicImage>,
    cluster: &ClusterDescription,
    quorum: Option<&Quorum>,
    damaged: &[(i32, String)],
    kept: &[(i32, String)],
    disks: &(i32, DiskReport),
) -> Health {
    let min_isr = |it: &&TopicImage| (it.name.clone(), it.config.min_insync_replicas as usize);
    let min_isr = topics.iter().map(min_isr).collect();
    let topics: Vec<_> = topics.into_iter().map(topic).collect();
    let mut health = health::judge(cluster, &topics, &min_isr, quorum);
    health::add_damage(&mut health, &topics, damaged);
    health::add_kept_records(&mut health, kept);
    add_reports(&mut health, &topics, &min_isr, std::slice::from_ref(disks));
    health
}

/// The damaged replicas of this node.
pub(super) async fn damaged(monitor: &dyn Monitor) -> Vec<String> {
    broker::monitor::findings::damaged(&monitor.replicas().await.unwrap_or_default())
}

/// A replica that a move is adding is not missed.
pub fn is_under_replicated(partition: &PartitionRegistration) -> bool {
    partition.isr.len() < partition.replication_factor()
}

/// How many partitions of the topic miss a replica.
pub(super) fn under_replicated(image: &Image, topic: &Topic) -> usize {
    let topic = image.topic_by_id(topic.id).into_iter();
    let partitions = topic.flat_map(|it| it.partitions.values());
    partitions.filter(|it| is_under_replicated(it)).count()
}

/// A broker with the address of its first listener.
pub fn node(broker: &BrokerRegistration) -> Node {
    let endpoint = broker.endpoints.first();
    Node {
        id: broker.id.0,
        host: endpoint.map(|it| it.host.to_string()).unwrap_or_default(),
        port: endpoint.map_or(0, |it| it.port),
        rack: broker.rack.as_ref().map(ToString::to_string),
    }
}

/// Has only what [`health::judge`] reads.
fn topic(topic: &TopicImage) -> Topic {
    let partition = |it: &PartitionRegistration| Partition {
        error: ErrorCode::NONE,
        leader: it.leader.0,
        leader_epoch: it.leader_epoch.0,
        replicas: (it
            .replicas
            .iter()
            .filter(|id| !it.adding_replicas.contains(id)))
        .map(|id| id.0)
        .collect(),
        isr: it.isr.iter().map(|id| id.0).collect(),
        offline: Vec::new(),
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
