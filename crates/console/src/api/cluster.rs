//! The overview and the nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use admin::cluster::findings::Findings;
use admin::cluster::health::{Flow, Reports, take_out};
use admin::cluster::{if_answered, may};
use admin::{group, topic};
use broker::monitor::findings::Connections;
use client::admin::QuorumReplica;
use client::{Admin, Topic};
use env_tokio::TokioEnv;
use metadata::findings::bucket::BucketStatus;
use metadata::findings::{BUCKET, CONNECTIONS, VERSION};
use security::acl::Operation;
use serde_json::{Value, json};
use types::Uuid;

use super::{Answer, Call};
use crate::history::{Recorded, Series};
use crate::overview::Overview;
use crate::problem::{Attempt as _, Problem};
use crate::worker::Node;

const BUSIEST: usize = 5;

pub(super) async fn overview(Call { admin, node, .. }: Call<'_>) -> Answer {
    let has_rights = may_describe_cluster(admin).await?;
    let cluster = admin
        .describe_cluster(true)
        .await
        .when("listing the nodes")?;
    let mut topics = topic::list(admin).await?;
    let reports = Reports::ask(admin, &cluster).await;
    let overview = recent_overview(node).await;
    let mut facts = overview.facts(&topics, reports);
    let health = has_rights.then(|| facts.judge());
    let dead = facts.unfenced_dead().to_vec();
    take_out(&mut topics, &dead);
    take_out(&mut facts.topics, &dead);
    let quorum = overview
        .quorum
        .as_ref()
        .filter(|_| has_rights)
        .map(|quorum| {
            let replicas = |all: &[QuorumReplica]| {
                let behind =
                    |it: &QuorumReplica| (quorum.high_watermark - it.log_end_offset).max(0);
                Value::from_iter(
                    all.iter()
                        .map(|it| json!({ "node": it.replica_id, "behind": behind(it) })),
                )
            };
            json!({
                "leader": quorum.leader,
                "epoch": quorum.epoch,
                "voters": replicas(&quorum.voters),
                "observers": replicas(&quorum.observers),
            })
        });
    let partitions = || facts.topics.iter().flat_map(|it| it.partitions.values());
    let history = node.history.read().await;
    let mut busiest: Vec<_> = (topics.iter().filter(|it| !it.internal))
        .filter_map(|it| Some((it.name.as_str(), *history.last_rates.get(&it.id)?)))
        .filter(|(_, rate)| *rate > 0.0)
        .collect();
    busiest.sort_by(|a, b| b.1.total_cmp(&a.1));
    busiest.truncate(BUSIEST);
    Ok(json!({
        "cluster_id": cluster.cluster_id,
        "status": health.as_ref().unwrap_or(&overview.health).status,
        "findings": health.as_ref().map(|it| &it.findings),
        "restart_advice": health.as_ref().map(|it| it.restart_advice()),
        "nodes": overview.nodes(&cluster, &topics),
        "silent": facts.reports.silent,
        "quorum": quorum,
        "topics": topics.iter().filter(|it| !it.internal).count(),
        "partitions": partitions().count(),
        "under_replicated": partitions().filter(|it| it.isr.len() < it.replicas.len()).count(),
        "leaderless": partitions().filter(|it| it.leader < 0).count(),
        // The sum includes topics that were deleted, and nobody can tell whether the user could see those.
        "rate": total_rate(&history, &topics).filter(|_| has_rights),
        "busiest": busiest,
        "has_all_rates": history.has_all_rates,
    }))
}

/// The findings about links, connectors, transactions and groups. They take longer than the [`overview`].
pub(super) async fn flow(
    Call {
        admin, node, user, ..
    }: Call<'_>,
) -> Answer {
    let has_controller = recent_overview(node).await.quorum.is_some();
    let mut flow = Flow::ask(admin, has_controller).await;
    if let Some(workers) = &node.config.connect {
        flow.add_connectors(super::connectors::visible(workers, &user).await);
    }
    Ok(json!(flow.findings))
}

async fn recent_overview(node: &Node) -> Arc<Overview> {
    let recent = &node.host.overview;
    recent.get(Overview::of(node.monitor.clone())).await
}

/// The sum over all topics, unless it would include some that the user does not see.
fn total_rate<'a>(history: &'a Recorded, topics: &[Topic]) -> Option<&'a Series> {
    let seen: BTreeSet<Uuid> = topics.iter().map(|it| it.id).collect();
    history
        .rates
        .keys()
        .all(|id| seen.contains(id))
        .then_some(&history.total)
}

pub(super) async fn may_describe_cluster(admin: &mut Admin<TokioEnv>) -> Result<bool, Problem> {
    may_on_cluster(admin, Operation::Describe).await
}

async fn may_on_cluster(
    admin: &mut Admin<TokioEnv>,
    operation: Operation,
) -> Result<bool, Problem> {
    may(admin, operation).await.when("describing the cluster")
}

/// The version, the connections and the bucket of each running broker, if it answers. Null without the right to ask.
pub(super) async fn nodes(Call { admin, .. }: Call<'_>) -> Answer {
    if !may_on_cluster(admin, Operation::DescribeConfigs).await? {
        return Ok(Value::Null);
    }
    let mut nodes = Vec::new();
    for node in answering(admin).await? {
        let findings = Findings::ask(admin, node, &[VERSION, CONNECTIONS, BUCKET]).await;
        let findings = findings.and_then(Result::ok).unwrap_or_default();
        nodes.push(json!({
            "node": node,
            "version": findings.text(VERSION),
            "connections": findings.json::<Vec<Connections>>(CONNECTIONS),
            "bucket": findings.json::<BucketStatus>(BUCKET),
        }));
    }
    Ok(nodes.into())
}

/// The log directories of the brokers that answer.
pub(super) async fn disks(Call { admin, .. }: Call<'_>) -> Answer {
    let mut disks = Vec::new();
    let answering = answering(admin).await?;
    let brokers = if_answered(admin, async |admin| {
        admin.describe_log_dirs(&answering, None).await
    })
    .await;
    for (node, dirs) in brokers.unwrap_or_default() {
        for dir in dirs.unwrap_or_default() {
            let replicas = || dir.topics.iter().flat_map(|it| &it.partitions);
            let known = |bytes: i64| (bytes >= 0).then_some(bytes);
            disks.push(json!({
                "node": node,
                "path": dir.log_dir.as_str(),
                "online": dir.error_code == 0,
                "replicas": replicas().count(),
                "log_bytes": replicas().map(|it| it.partition_size).sum::<i64>(),
                "free_bytes": known(dir.usable_bytes),
                "total_bytes": known(dir.total_bytes),
            }));
        }
    }
    Ok(disks.into())
}

/// A broker that has died and is not fenced would take the time of the others.
async fn answering(admin: &mut Admin<TokioEnv>) -> Result<Vec<i32>, Problem> {
    let running = admin.describe_cluster(false).await;
    let running = running.when("listing the nodes")?;
    let silent = Reports::ask(admin, &running).await.silent;
    let ids = running.brokers.iter().map(|(node, _)| node.id);
    Ok(ids.filter(|id| !silent.contains(id)).collect())
}

/// What the user can jump to.
pub(super) async fn names(Call { admin, .. }: Call<'_>) -> Answer {
    let topics = topic::list(admin).await?;
    let groups = group::list::groups(admin, &[], &[])
        .await
        .unwrap_or_default();
    Ok(json!({
        "topics": Value::from_iter(topics.iter().map(|it| it.name.as_str())),
        "groups": Value::from_iter(groups.into_iter().map(|it| it.group)),
    }))
}

pub(super) async fn links(call: Call<'_>) -> Answer {
    Ok(json!(admin::link::statuses(call.admin).await?))
}
