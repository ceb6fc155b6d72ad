//! The facts about the cluster that this node knows without asking the other brokers. `admin` judges them.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::cluster::health::{Facts, Health, Report, Reports};
use admin::cluster::nodes::{self, NodeRow};
use broker_tokio::Monitor;
use client::admin::{ClusterDescription, Quorum};
use client::{Node, Partition, Topic};
use metadata::{BrokerRegistration, Image, PartitionRegistration, TopicImage};
use types::ErrorCode;

pub struct Overview {
    pub image: Arc<Image>,
    /// It has the report of only this node.
    pub health: Health,
    /// `None` if no active controller answers.
    pub quorum: Option<Quorum>,
    report: Report,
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
        let dirs = monitor.dirs().await.into_iter();
        let kept = dirs.filter(|it| it.has_kept_records);
        let report = Report {
            kept_records: kept.map(|it| it.path.display().to_string()).collect(),
            damaged: damaged(&*monitor).await,
            disks: monitor.disk_report().await,
            ..Report::default()
        };
        let image = monitor.image();
        let mut facts = facts(&image, image.topics().map(|it| &**it), quorum.clone());
        facts.reports.of_nodes = BTreeMap::from([(image.node_id().0, report.clone())]);
        Arc::new(Overview {
            health: facts.judge(),
            report,
            quorum,
            image,
        })
    }

    /// The facts for somebody who sees only these topics, and has asked the brokers for `reports`.
    pub fn facts(&self, topics: &[Topic], mut reports: Reports) -> Facts {
        let own = reports.of_nodes.entry(self.image.node_id().0);
        own.or_insert_with(|| self.report.clone());
        let seen = topics.iter().filter_map(|it| self.image.topic_by_id(it.id));
        Facts {
            reports,
            ..facts(&self.image, seen.map(|it| &**it), self.quorum.clone())
        }
    }

    /// The brokers of `cluster`, with their parts of these topics.
    pub fn nodes(&self, cluster: &ClusterDescription, topics: &[Topic]) -> Vec<NodeRow> {
        let ids = self.image.brokers().map(|it| it.id);
        let drained = ids.filter(|id| self.image.is_drained(*id)).map(|id| id.0);
        nodes::rows(cluster, topics, &drained.collect::<Vec<_>>())
    }
}

fn facts<'a>(
    image: &Image,
    topics: impl Iterator<Item = &'a TopicImage>,
    quorum: Option<Quorum>,
) -> Facts {
    let with_min_isr = |it: &TopicImage| {
        let min_isr = it.config.min_insync_replicas as usize;
        (topic(it), (it.name.clone(), min_isr))
    };
    let (topics, min_isr) = topics.map(with_min_isr).unzip();
    Facts {
        cluster: ClusterDescription {
            cluster_id: Some(image.cluster_id().to_string()),
            controller_id: quorum.as_ref().map_or(-1, |it| it.leader),
            brokers: image.brokers().map(|it| (node(it), it.fenced)).collect(),
        },
        topics,
        min_isr,
        quorum,
        reports: Reports::default(),
    }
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

/// Has only what [`Facts::judge`] reads.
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
