//! Judges the health of a cluster from its metadata and its quorum.

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::{ClusterDescription, Quorum, Resource};
use client::{Admin, Topic};
use env_tokio::TokioEnv;
use metadata::findings::{DAMAGED_REPLICAS, DISKS, JOURNAL_TROUBLES, KEPT_RECORDS, OPEN_LISTENERS};
use protocol::Str;

use super::{MIN_ISR, STALE, START_VOTERS, if_answered};
use crate::output::{counted, rows, some, tell};

/// A controller that has not fetched for so long counts as silent.
const SILENT_MS: i64 = 10_000;
/// A node that has just failed must not hold up a list of partitions. A request gets a third of this.
const DAMAGE_TIMEOUT: Duration = Duration::from_secs(3);
pub const RISK: &str = "risk";
pub const DEGRADED: &str = "degraded";
pub const BROKEN: &str = "broken";
pub const OK: &str = "ok";

rows! {
    /// The state of a cluster.
    struct Health {
        /// `ok`; `degraded`: everything works, but less can fail; or `broken`: some partitions cannot be used.
        status: String,
        /// What is wrong.
        findings: Vec<Finding>,
        /// Ids of the nodes of which any one can be restarted now without an interruption.
        may_restart: Vec<i32>,
    }
    /// Something that is wrong.
    struct Finding {
        /// `degraded`, `broken`, or `risk`: nothing has failed, but a failure or a stranger could do needless harm.
        severity: String,
        /// What is wrong.
        what: String,
        /// What to do.
        next: String,
    }
}

/// The items of [`DAMAGED_REPLICAS`] of all brokers, for commands that only add them to their result.
/// Empty if the user may not ask, or if a broker is slow.
pub async fn damaged(admin: &mut Admin<TokioEnv>) -> Vec<String> {
    let cluster = admin.cluster();
    let timeout = cluster.options().timeout.min(DAMAGE_TIMEOUT);
    let mut options = cluster.options().clone().timeout(timeout);
    // No second try: a dead node refuses it, too, and is listed until the controller has fenced it.
    (options.backoff, options.backoff_max) = (2 * timeout, 2 * timeout);
    let admin = &mut Admin::new(cluster.env(), options);
    let Some(described) = if_answered(admin, async |it| it.describe_cluster(true).await).await
    else {
        return Vec::new();
    };
    let mut told = ask_brokers(admin, &described, false).await;
    told.retain(|(_, key, _)| key == DAMAGED_REPLICAS);
    told.into_iter().map(|(_, _, item)| item).collect()
}

/// `damaged` has items of [`DAMAGED_REPLICAS`].
pub fn is_damaged(damaged: &[String], topic: &Topic, partition: i32) -> bool {
    !damaged.is_empty() && damaged.contains(&format!("{}:{partition}", topic.id))
}

/// What the brokers say about themselves: the node, the key and one item of its list.
pub async fn ask_brokers(
    admin: &mut Admin<TokioEnv>,
    cluster: &ClusterDescription,
    tells_errors: bool,
) -> Vec<(Str, Str, String)> {
    let running = cluster.brokers.iter().filter(|(_, is_fenced)| !is_fenced);
    let brokers: Vec<_> = running.map(|(node, _)| Resource::broker(node.id)).collect();
    let keys = [
        OPEN_LISTENERS,
        DISKS,
        DAMAGED_REPLICAS,
        KEPT_RECORDS,
        JOURNAL_TROUBLES,
    ]
    .map(Str::from_static);
    let described = if_answered(admin, async |admin| {
        admin
            .describe_configs(&brokers, Some(&keys), false, false)
            .await
    });
    let mut items = Vec::new();
    for (broker, entries) in described.await.into_iter().flatten() {
        if tells_errors && let Err(error) = &entries {
            tell!(
                "cannot check the listeners and disks of node {}: {error}",
                broker.name
            );
        }
        for entry in entries.into_iter().flatten() {
            // A value in JSON is one item.
            let ends_item = |it| it == ',' && ![JOURNAL_TROUBLES, DISKS].contains(&&*entry.name);
            let list = entry
                .value
                .iter()
                .flat_map(|it| it.split_terminator(ends_item));
            items.extend(list.map(|it| (broker.name.clone(), entry.name.clone(), it.to_owned())));
        }
    }
    items
}

/// `damaged` has nodes, each with an item of [`DAMAGED_REPLICAS`].
pub fn add_damage(health: &mut Health, topics: &[Topic], damaged: &[(i32, String)]) {
    let (mut replicas, mut is_unreadable) = (Vec::new(), false);
    for (node, item) in damaged {
        if let Some((id, number)) = item.split_once(':')
            && let Ok(id) = id.parse::<types::Uuid>()
            && let Some(topic) = topics.iter().find(|it| it.id == id)
            && let Some(partition) = number.parse().ok().and_then(|it| topic.partitions.get(&it))
        {
            replicas.push(format!("{}-{number} on node {node}", topic.name));
            is_unreadable |= partition.isr.iter().all(|it| it == node);
        }
    }
    let (severity, what, next) = match is_unreadable {
        _ if replicas.is_empty() => return,
        true => (
            BROKEN,
            "damaged records or unusable logs, and a partition has no other copy in sync",
            "check that disk and the node's log; if a directory is missing, bring it back and restart the node, or \
             accept its loss with `ottla cluster partitions elect --unclean`; if records are damaged, stop the node, \
             and run `ottla log repair DIR`, which gives up those records and keeps the rest; \
             docs/operating/troubleshooting.md says how to get them back",
        ),
        false => (
            DEGRADED,
            "damaged records or unusable logs",
            "check that disk and the node's log; the node copies damaged records from the leader again",
        ),
    };
    if health.status != BROKEN {
        severity.clone_into(&mut health.status);
    }
    let finding = Finding {
        severity: severity.to_owned(),
        what: format!("{what}: {}", some(&replicas)),
        next: next.to_owned(),
    };
    health.findings.insert(0, finding);
}

/// `dirs` has nodes, each with an item of [`KEPT_RECORDS`].
pub fn add_kept_records(health: &mut Health, dirs: &[(i32, String)]) {
    if dirs.is_empty() {
        return;
    }
    let places = Vec::from_iter(
        dirs.iter()
            .map(|(node, dir)| format!("{dir}/*-kept on node {node}")),
    );
    if health.status == OK {
        DEGRADED.clone_into(&mut health.status);
    }
    let finding = Finding {
        severity: DEGRADED.to_owned(),
        what: format!(
            "a leader lacks committed records, which other replicas have kept: {}",
            some(&places)
        ),
        next:
            "write them to their topic again, or give them up, and then remove those directories; \
               docs/operating/snapshots.md has the steps"
                .to_owned(),
    };
    health.findings.insert(0, finding);
}

/// `topics` must not have the replicas that moves are adding: the brokers do not count them, either.
pub fn judge(
    cluster: &ClusterDescription,
    topics: &[Topic],
    min_isr: &BTreeMap<Str, usize>,
    quorum: Option<&Quorum>,
) -> Health {
    let mut findings = Vec::new();
    let mut find = |severity: &str, what: String, next: &str| {
        findings.push(Finding {
            severity: severity.to_owned(),
            what,
            next: next.to_owned(),
        });
    };
    let mut silent = Vec::new();
    match quorum {
        None => find(BROKEN, STALE.to_owned(), START_VOTERS),
        Some(quorum) => {
            let latest = quorum
                .voters
                .iter()
                .map(|voter| voter.last_fetch_timestamp)
                .max()
                .unwrap_or(-1);
            let is_silent = |voter: &&client::admin::QuorumReplica| {
                let is_fenced = cluster
                    .brokers
                    .iter()
                    .any(|(node, is_fenced)| *is_fenced && node.id == voter.replica_id);
                is_fenced
                    || (voter.replica_id != quorum.leader
                        && latest - voter.last_fetch_timestamp > SILENT_MS)
            };
            silent.extend(
                quorum
                    .voters
                    .iter()
                    .filter(is_silent)
                    .map(|voter| voter.replica_id),
            );
            for id in silent.iter().filter(|id| {
                !cluster
                    .brokers
                    .iter()
                    .any(|(node, is_fenced)| *is_fenced && node.id == **id)
            }) {
                find(
                    DEGRADED,
                    format!("controller {id} does not answer"),
                    "start it, or look at its log",
                );
            }
        }
    }
    for (node, _) in cluster.brokers.iter().filter(|(_, is_fenced)| *is_fenced) {
        find(
            DEGRADED,
            format!("node {} does not answer, or is not ready yet", node.id),
            "start it, or look at its log; if it is gone for good, `ottla cluster remove` moves its replicas to others",
        );
    }
    let (mut leaderless, mut refused, mut behind) = (Vec::new(), Vec::new(), Vec::new());
    // Nodes that some partition cannot do without.
    let mut needed = Vec::new();
    let (mut fragile, mut strict) = (Vec::new(), Vec::new());
    for topic in topics {
        let min_isr = min_isr.get(&topic.name).copied().unwrap_or(1);
        for (number, partition) in &topic.partitions {
            let name = || format!("{}-{number}", topic.name.as_str());
            let wanted = min_isr.min(partition.replicas.len()).max(1);
            if partition.leader < 0 {
                leaderless.push(name());
            } else if partition.isr.len() < wanted {
                refused.push(name());
            } else if partition.isr.len() < partition.replicas.len() {
                behind.push(name());
            }
            match partition.replicas.len() {
                count if count > wanted => {}
                count @ 3.. => {
                    strict.push(format!(
                        "{} has {count} replicas and {MIN_ISR}={min_isr}",
                        topic.name
                    ));
                }
                _ => fragile.push(name()),
            }
            if partition.isr.len() <= wanted {
                needed.extend(&partition.isr);
            }
        }
    }
    if !leaderless.is_empty() {
        find(
            BROKEN,
            format!(
                "{} without a leader: {}",
                counted(leaderless.len(), "partition"),
                some(&leaderless)
            ),
            "start the nodes that were in sync last (`ottla cluster partitions list --troubled`); if they run, bring \
             back the disk or directory that their logs miss, or accept the loss with \
             `ottla cluster partitions elect --unclean`",
        );
    }
    if !refused.is_empty() {
        find(
            BROKEN,
            format!(
                "{} with fewer replicas in sync than {MIN_ISR}, so writes with acks=all are refused: {}",
                counted(refused.len(), "partition"),
                some(&refused)
            ),
            "start the nodes that are down; if all run, their logs say why they do not catch up",
        );
    }
    if !behind.is_empty() {
        find(
            DEGRADED,
            format!(
                "{} with replicas that are not in sync: {}",
                counted(behind.len(), "partition"),
                some(&behind)
            ),
            "start nodes that are down and wait; if a running node does not catch up, its log says why",
        );
    }
    // A majority of the controllers must remain.
    let voters = quorum.map_or(0, |quorum| quorum.voters.len());
    if !fragile.is_empty() && cluster.brokers.len() > 1 {
        find(
            RISK,
            format!(
                "{} with no replica to spare: {}",
                counted(fragile.len(), "partition"),
                some(&fragile)
            ),
            "with three nodes or more, run `ottla cluster partitions reassign --replicas 3`",
        );
    }
    strict.dedup();
    if !strict.is_empty() {
        find(
            RISK,
            format!("writes with acks=all need all replicas: {}", some(&strict)),
            "lower the setting: `ottla config set --topic TOPIC min.insync.replicas=2`",
        );
    }
    if voters == 2 || (voters == 1 && cluster.brokers.len() > 1) {
        find(
            RISK,
            format!(
                "the cluster has {} and cannot do without any",
                counted(voters, "voter")
            ),
            "add voters until there are three: `ottla serve --join`",
        );
    }
    let spare = (voters - silent.len().min(voters)).saturating_sub(voters / 2 + 1);
    let is_voter = |id: i32| {
        quorum.is_some_and(|quorum| quorum.voters.iter().any(|voter| voter.replica_id == id))
    };
    let mut nodes: BTreeMap<i32, bool> = (quorum.iter().flat_map(|quorum| &quorum.voters))
        .map(|voter| (voter.replica_id, silent.contains(&voter.replica_id)))
        .collect();
    nodes.extend(
        cluster
            .brokers
            .iter()
            .map(|(node, is_fenced)| (node.id, *is_fenced)),
    );
    // Without an active controller, no other node could take over.
    nodes.retain(|id, is_down| {
        quorum.is_some() && !*is_down && !needed.contains(id) && (!is_voter(*id) || spare > 0)
    });
    let may_restart = nodes.into_keys().collect();
    let has = |severity: &str| {
        findings
            .iter()
            .any(|finding: &Finding| finding.severity == severity)
    };
    let status = match (has(BROKEN), has(DEGRADED)) {
        (true, _) => BROKEN,
        (false, true) => DEGRADED,
        (false, false) => OK,
    };
    Health {
        status: status.to_owned(),
        findings,
        may_restart,
    }
}

pub fn restart_advice(health: &Health) -> String {
    let nodes: Vec<String> = health.may_restart.iter().map(i32::to_string).collect();
    match nodes.len() {
        0 => "a restart of a node would interrupt clients: the cluster has no node to spare"
            .to_owned(),
        1 => format!(
            "node {} can be restarted now without an interruption",
            nodes[0]
        ),
        _ => format!(
            "any one of the nodes {} can be restarted now without an interruption",
            nodes.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use client::{Node, Partition};
    use types::{ErrorCode, Uuid};

    use super::*;

    fn cluster(fenced: &[i32]) -> ClusterDescription {
        let node = |id| Node {
            id,
            host: "h".to_owned(),
            port: 1,
            rack: None,
        };
        ClusterDescription {
            cluster_id: None,
            controller_id: 1,
            brokers: (1..=3).map(|id| (node(id), fenced.contains(&id))).collect(),
        }
    }

    fn topic(leader: i32, isr: &[i32]) -> Topic {
        let partition = Partition {
            error: ErrorCode::NONE,
            leader,
            leader_epoch: 1,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            offline: Vec::new(),
        };
        Topic {
            name: "orders".into(),
            id: Uuid::ZERO,
            internal: false,
            partitions: BTreeMap::from([(0, partition)]),
        }
    }

    fn quorum() -> Quorum {
        let voter = |replica_id| client::admin::QuorumReplica {
            replica_id,
            ..Default::default()
        };
        Quorum {
            leader: 1,
            epoch: 1,
            high_watermark: 9,
            voters: (1..=3).map(voter).collect(),
            observers: Vec::new(),
            listener: Str::default(),
        }
    }

    #[test]
    fn a_node_may_be_restarted_if_enough_replicas_remain() {
        let min_isr = BTreeMap::from([(Str::from("orders"), 2)]);
        let look = |fenced: &[i32], leader, isr: &[i32]| {
            let health = judge(
                &cluster(fenced),
                &[topic(leader, isr)],
                &min_isr,
                Some(&quorum()),
            );
            (health.status, health.findings.len(), health.may_restart)
        };
        assert_eq!(
            look(&[], 1, &[1, 2, 3]),
            ("ok".to_owned(), 0, vec![1, 2, 3])
        );
        assert_eq!(look(&[3], 1, &[1, 2]), (DEGRADED.to_owned(), 2, vec![]));
        assert_eq!(look(&[2, 3], 1, &[1]), (BROKEN.to_owned(), 3, vec![]));
        assert_eq!(look(&[], -1, &[3]), (BROKEN.to_owned(), 1, vec![1, 2]));
        let five = BTreeMap::from([(Str::from("orders"), 5)]);
        let topics = [topic(1, &[1, 2, 3])];
        let mut health = judge(&cluster(&[]), &topics, &five, Some(&quorum()));
        assert!(
            health.findings[0]
                .what
                .ends_with(": orders has 3 replicas and min.insync.replicas=5")
        );
        add_damage(&mut health, &topics, &[(2, format!("{}:0", Uuid::ZERO))]);
        assert_eq!(health.status, DEGRADED);
        let health = judge(&cluster(&[]), &[], &min_isr, None);
        assert_eq!((&*health.status, health.may_restart), (BROKEN, vec![]));
    }
}
