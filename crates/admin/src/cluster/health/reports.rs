//! Asks each running broker what it knows about itself.

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::{ClusterDescription, ResourceKind};
use client::{Admin, Repeat, Topic, Topics};
use env_tokio::TokioEnv;
use metadata::findings::bucket::BucketStatus;
use metadata::findings::client_state::ClientState;
use metadata::findings::{
    BUCKET, CLIENT_STATE, DAMAGED_REPLICAS, DISKS, DiskReport, JOURNAL_TROUBLES, KEPT_RECORDS,
    OPEN_LISTENERS,
};
use protocol::describe_configs_request::DescribeConfigsResource;
use protocol::{DescribeConfigsRequest, Str};
use security::acl::Operation;
use types::Mono;

use crate::cluster::findings::Findings;
use crate::cluster::{DRAINED, if_answered_within, may};

/// A node that has just failed must not hold up a list of partitions.
const DAMAGE_PATIENCE: Duration = Duration::from_secs(1);
const KEYS: [&str; 8] = [
    DAMAGED_REPLICAS,
    KEPT_RECORDS,
    DISKS,
    JOURNAL_TROUBLES,
    OPEN_LISTENERS,
    DRAINED,
    CLIENT_STATE,
    BUCKET,
];

#[derive(Clone, Default)]
pub struct Reports {
    pub of_nodes: BTreeMap<i32, Report>,
    /// The brokers that do not answer, although the metadata say that they run.
    pub silent: Vec<i32>,
    /// Whether the user lacks the permission to read reports.
    pub is_refused: bool,
}

/// The keys in [`metadata::findings`] describe the fields.
#[derive(Clone, Default)]
pub struct Report {
    pub damaged: Vec<String>,
    pub kept_records: Vec<String>,
    pub disks: DiskReport,
    pub journal_troubles: Vec<(String, String)>,
    pub open_listeners: Vec<String>,
    pub is_drained: bool,
    pub client_state: Option<ClientState>,
    pub bucket: Option<BucketStatus>,
}

impl Reports {
    /// Tries each broker once. All that hang take at most half of the client's timeout together.
    pub async fn ask(admin: &mut Admin<TokioEnv>, cluster: &ClusterDescription) -> Reports {
        Reports::ask_within(admin, cluster, Duration::MAX).await
    }

    async fn ask_within(
        admin: &mut Admin<TokioEnv>,
        cluster: &ClusterDescription,
        patience: Duration,
    ) -> Reports {
        let mut patience = patience.min(admin.cluster().options().timeout / 4);
        let may_read = if_answered_within(admin, patience, async |admin| {
            let deadline = admin.cluster().deadline();
            (admin.cluster().refresh_until(Topics::None, deadline)).await?;
            may(admin, Operation::DescribeConfigs).await
        });
        let mut reports = Reports {
            is_refused: may_read.await == Some(false),
            ..Reports::default()
        };
        for (node, _) in cluster.brokers.iter().filter(|(_, is_fenced)| !is_fenced) {
            let deadline = admin.cluster().now().after(patience);
            match ask_one(admin, node.id, !reports.is_refused, deadline).await {
                Ok(Some(report)) => drop(reports.of_nodes.insert(node.id, report)),
                Ok(None) => reports.is_refused = true,
                Err(_) => reports.silent.push(node.id),
            }
            if admin.cluster().now() >= deadline {
                patience /= 2;
            }
        }
        reports
    }
}

/// A request without a resource needs no permission, and still shows whether the broker answers.
async fn ask_one(
    admin: &mut Admin<TokioEnv>,
    node: i32,
    may_read: bool,
    deadline: Mono,
) -> client::Result<Option<Report>> {
    let build = |_| DescribeConfigsRequest {
        resources: Vec::from_iter(may_read.then(|| DescribeConfigsResource {
            resource_type: ResourceKind::Broker as i8,
            resource_name: node.to_string().into(),
            configuration_keys: Some(KEYS.map(Str::from_static).into()),
        })),
        ..DescribeConfigsRequest::default()
    };
    let call = (admin.cluster()).call_node(node, Repeat::Never, deadline, build, |_| Ok(()));
    let result = call.await?.results.pop().filter(|it| it.error_code == 0);
    Ok(result.map(|it| Report::of(&Findings::of(it.configs))))
}

impl Report {
    fn of(found: &Findings) -> Report {
        let list = |key| {
            let items = found.text(key).unwrap_or_default().split_terminator(',');
            items.map(str::to_owned).collect()
        };
        Report {
            damaged: list(DAMAGED_REPLICAS),
            kept_records: list(KEPT_RECORDS),
            disks: found.json(DISKS).unwrap_or_default(),
            journal_troubles: found.json(JOURNAL_TROUBLES).unwrap_or_default(),
            open_listeners: list(OPEN_LISTENERS),
            is_drained: found.text(DRAINED) == Some("true"),
            client_state: found.json(CLIENT_STATE),
            bucket: found.json(BUCKET),
        }
    }
}

/// The items of [`DAMAGED_REPLICAS`] of all brokers, for commands that only add them to their result.
/// It lacks those of a slow broker, and is empty if the user may not ask.
pub async fn damaged(admin: &mut Admin<TokioEnv>) -> Vec<String> {
    let describe = async |it: &mut Admin<TokioEnv>| it.describe_cluster(true).await;
    let Some(cluster) = if_answered_within(admin, DAMAGE_PATIENCE, describe).await else {
        return Vec::new();
    };
    let reports = Reports::ask_within(admin, &cluster, DAMAGE_PATIENCE).await;
    let reports = reports.of_nodes.into_values();
    reports.flat_map(|it| it.damaged).collect()
}

/// `damaged` has items of [`DAMAGED_REPLICAS`].
pub fn is_damaged(damaged: &[String], topic: &Topic, partition: i32) -> bool {
    !damaged.is_empty() && damaged.contains(&format!("{}:{partition}", topic.id))
}
