//! What is known about the nodes and their replicas at one moment, and the health that follows from it.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{ClusterDescription, Quorum, Resource};
use client::{Admin, Topic};
use env_tokio::TokioEnv;
use protocol::Str;
use types::ErrorCode;

use super::{
    Finding, Health, Kind, OK, Part, RISK, Reports, bucket, client_state, disks, replicas,
};
use crate::cluster::{MIN_ISR, if_answered};
use crate::exit::Failure;
use crate::output::some;

/// A command asks for them. A node takes most of them from its own metadata.
pub struct Facts {
    pub cluster: ClusterDescription,
    /// Without the replicas that moves are adding: the brokers do not count them, either.
    pub topics: Vec<Topic>,
    /// It lacks the topics whose settings cannot be read.
    pub min_isr: BTreeMap<Str, usize>,
    /// `None` if no active controller answers.
    pub quorum: Option<Quorum>,
    pub reports: Reports,
}

impl Facts {
    pub async fn ask(admin: &mut Admin<TokioEnv>) -> Result<Facts, Failure> {
        let failed = |error: client::Error| Failure::client("looking at the cluster", &error);
        // A refusal is no outage.
        let quorum = if_answered(admin, async |admin| match admin.describe_quorum().await {
            Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
                Ok(Err(error))
            }
            other => other.map(Ok),
        });
        let quorum = quorum.await.transpose().map_err(failed)?;
        let cluster = admin.describe_cluster(true).await.map_err(failed)?;
        let mut topics = admin.list_topics().await.map_err(failed)?;
        if quorum.is_some() {
            leave_out_adding(admin, &mut topics).await;
        }
        Ok(Facts {
            min_isr: min_isr(admin, &topics).await.map_err(failed)?,
            reports: Reports::ask(admin, &cluster).await,
            cluster,
            topics,
            quorum,
        })
    }

    /// The brokers that are down, although the metadata say that they run. Only an active controller fences them.
    pub fn unfenced_dead(&self) -> &[i32] {
        match self.quorum {
            Some(_) => &[],
            None => &self.reports.silent,
        }
    }

    pub fn judge(&self) -> Health {
        let mut health = Health {
            status: OK.to_owned(),
            findings: Vec::new(),
            may_restart: replicas::may_restart(self),
        };
        // The others cannot count on these nodes.
        let mut unreliable = disks::unwritable(self);
        unreliable.extend(&self.reports.silent);
        (health.may_restart).retain(|id| unreliable.iter().all(|it| it == id));
        // Disks are the cause of most other findings.
        health.add(disks::findings(self));
        health.add(client_state::findings(self));
        health.add(replicas::findings(self));
        health.add(bucket::findings(self));
        health.add(self.drained());
        health.add(self.open_listeners());
        health.add(self.unreported());
        if let Some(finding) = self.unread_settings() {
            health.may_restart.clear();
            health.add([finding]);
        }
        health
    }

    /// How many replicas in sync a write with `acks=all` needs, in a partition with so many `replicas`.
    pub(super) fn needed_in_sync(&self, topic: &Topic, replicas: usize) -> usize {
        let min_isr = self.min_isr.get(&topic.name).copied().unwrap_or(1);
        min_isr.min(replicas).max(1)
    }

    fn drained(&self) -> impl Iterator<Item = Finding> {
        let drained = (self.reports.of_nodes.iter()).filter(|(_, it)| it.is_drained);
        drained.map(|(node, _)| {
            let what = format!("node {node} is drained, so the others do its work");
            let next = format!("when it is ready, run `ottla cluster undrain {node}`");
            Finding::new(Kind::NothingToSpare, RISK, what, next)
        })
    }

    fn open_listeners(&self) -> Option<Finding> {
        let items = (self.reports.of_nodes.values()).flat_map(|it| &it.open_listeners);
        let items = items.filter_map(|it| it.split_once('='));
        let open = items.map(|(node, listener)| format!("{listener} of node {node}"));
        let open = Vec::from_iter(BTreeSet::from_iter(open));
        let what = format!("open to the network without a login: {}", some(&open));
        let next = "follow docs/operating/security.md: it sets up certificates, users and the login between nodes";
        (!open.is_empty()).then(|| Finding::new(Kind::OpenListener, RISK, what, next))
    }

    fn unreported(&self) -> Vec<Finding> {
        let silent = self.reports.silent.iter().filter(|_| self.quorum.is_some());
        let mut findings = Vec::from_iter(silent.map(|node| {
            let what = format!("node {node} does not answer, but the controller has not fenced it");
            let next = "if it has just failed, it is fenced within seconds; otherwise `ottla doctor cluster` checks its address";
            Finding::unknown(Part::Cluster, what, next)
        }));
        if self.reports.is_refused {
            let what = "the disks, listeners and buckets of the nodes were not all checked";
            let next = "that needs the permission DescribeConfigs on the cluster";
            findings.push(Finding::unknown(Part::Cluster, what.to_owned(), next));
        }
        findings
    }

    fn unread_settings(&self) -> Option<Finding> {
        let unread = (self.topics.iter()).find(|it| !self.min_isr.contains_key(&it.name))?;
        let what = format!("the settings of topic {} cannot be read", unread.name);
        let next = "ask with DescribeConfigs on all topics: without min.insync.replicas, no restart is known to be safe";
        Some(Finding::unknown(Part::Cluster, what, next))
    }
}

/// Takes brokers that are `down` out of the leaders and ISRs, which a controller would do.
pub fn take_out(topics: &mut [Topic], down: &[i32]) {
    for partition in topics.iter_mut().flat_map(|it| it.partitions.values_mut()) {
        partition.isr.retain(|id| !down.contains(id));
        if down.contains(&partition.leader) {
            partition.leader = -1;
        }
    }
}

async fn min_isr(
    admin: &mut Admin<TokioEnv>,
    topics: &[Topic],
) -> client::Result<BTreeMap<Str, usize>> {
    let resources = Vec::from_iter(topics.iter().map(|it| Resource::topic(it.name.clone())));
    let keys = [Str::from_static(MIN_ISR)];
    let configs = admin.describe_configs(&resources, Some(&keys), false, false);
    let values = configs.await?.into_iter().filter_map(|(topic, entries)| {
        let value = match entries {
            Ok(entries) => (entries.first()).and_then(|it| it.value.as_ref()?.parse().ok()),
            // The topic has been deleted meanwhile.
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => None,
            Err(_) => return None,
        };
        Some((topic.name, value.unwrap_or(1)))
    });
    Ok(values.collect())
}

/// Takes the replicas that moves are adding out of `topics`.
async fn leave_out_adding(admin: &mut Admin<TokioEnv>, topics: &mut [Topic]) {
    let mut partitions = topics.iter().flat_map(|it| it.partitions.values());
    if partitions.all(|it| it.isr.len() == it.replicas.len()) {
        return;
    }
    let moves = if_answered(admin, Admin::list_reassignments).await;
    let mut topics: BTreeMap<_, _> = topics.iter_mut().map(|it| (it.name.clone(), it)).collect();
    for moving in moves.into_iter().flatten() {
        if let Some(topic) = topics.get_mut(&moving.partition.topic)
            && let Some(partition) = topic.partitions.get_mut(&moving.partition.partition)
        {
            partition.replicas.retain(|id| !moving.adding.contains(id));
        }
    }
}

#[cfg(test)]
mod tests {
    use client::admin::QuorumReplica;
    use client::{Node, Partition};
    use metadata::findings::{DirTrouble, DiskReport, Trouble};
    use types::Uuid;

    use super::super::{BROKEN, DEGRADED, Report, UNKNOWN};
    use super::*;

    /// Three nodes, and one partition on `replicas` with `min.insync.replicas=2`.
    fn facts(fenced: &[i32], leader: i32, replicas: &[i32], isr: &[i32]) -> Facts {
        let node = |id| Node {
            id,
            host: "h".to_owned(),
            port: 1,
            rack: None,
        };
        let partition = Partition {
            error: ErrorCode::NONE,
            leader,
            leader_epoch: 1,
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            offline: Vec::new(),
        };
        let voter = |replica_id| QuorumReplica {
            replica_id,
            ..Default::default()
        };
        Facts {
            cluster: ClusterDescription {
                cluster_id: None,
                controller_id: 1,
                brokers: (1..=3).map(|id| (node(id), fenced.contains(&id))).collect(),
            },
            topics: vec![Topic {
                name: "orders".into(),
                id: Uuid::ZERO,
                internal: false,
                partitions: BTreeMap::from([(0, partition)]),
            }],
            min_isr: BTreeMap::from([(Str::from("orders"), 2)]),
            quorum: Some(Quorum {
                leader: 1,
                epoch: 1,
                high_watermark: 9,
                voters: (1..=3).map(voter).collect(),
                observers: Vec::new(),
                listener: Str::default(),
            }),
            reports: Reports::default(),
        }
    }

    const ALL: &[i32] = &[1, 2, 3];

    /// The health if node 1 sends `disks`.
    fn with_disks(replicas: &[i32], disks: DiskReport) -> (String, Vec<i32>) {
        let mut facts = facts(&[], 1, replicas, replicas);
        let before = facts.judge().findings.len();
        facts.reports.of_nodes.entry(1).or_default().disks = disks;
        let health = facts.judge();
        assert_eq!(health.findings.len(), before + 1);
        (health.status, health.may_restart)
    }

    #[test]
    fn a_node_may_be_restarted_if_enough_replicas_remain() {
        let look = |fenced: &[i32], leader, isr: &[i32]| {
            let health = facts(fenced, leader, ALL, isr).judge();
            (health.status, health.findings.len(), health.may_restart)
        };
        assert_eq!(look(&[], 1, ALL), (OK.to_owned(), 0, vec![1, 2, 3]));
        assert_eq!(look(&[3], 1, &[1, 2]), (DEGRADED.to_owned(), 2, vec![]));
        assert_eq!(look(&[2, 3], 1, &[1]), (BROKEN.to_owned(), 3, vec![]));
        assert_eq!(look(&[], -1, &[3]), (BROKEN.to_owned(), 1, vec![1, 2]));
        let mut facts = facts(&[], 1, ALL, ALL);
        facts.min_isr.insert("orders".into(), 5);
        let what = &facts.judge().findings[0].what;
        assert!(what.ends_with(": orders has 3 replicas and min.insync.replicas=5"));
        let report = Report {
            damaged: vec![format!("{}:0", Uuid::ZERO)],
            ..Report::default()
        };
        facts.reports.of_nodes.insert(2, report);
        assert_eq!(facts.judge().status, DEGRADED);
    }

    #[test]
    fn a_silent_node_is_unknown_with_a_controller_and_down_without_one() {
        let mut facts = facts(&[], 2, ALL, ALL);
        facts.reports.silent = vec![2, 3];
        let health = facts.judge();
        let severities = Vec::from_iter(health.findings.iter().map(|it| &*it.severity));
        assert_eq!((&*health.status, severities), (OK, vec![UNKNOWN; 2]));
        assert!(health.may_restart.is_empty());
        facts.quorum = None;
        let health = facts.judge();
        assert_eq!((&*health.status, health.may_restart), (BROKEN, vec![]));
        assert_eq!(
            Vec::from_iter(health.findings[1..].iter().map(|it| &*it.what)),
            [
                "node 2 does not answer",
                "node 3 does not answer",
                "1 partition without a leader: orders-0"
            ]
        );
    }

    #[test]
    fn a_cluster_is_broken_if_a_partition_cannot_do_without_the_disk() {
        let with = |trouble, is_needed| DiskReport {
            dirs: vec![DirTrouble {
                dir: "/data".to_owned(),
                trouble,
                is_needed,
            }],
            ..DiskReport::default()
        };
        assert_eq!(with_disks(&[1], with(Trouble::Full, true)).0, BROKEN);
        assert_eq!(with_disks(&[1], with(Trouble::Failed, false)).0, DEGRADED);
        assert_eq!(with_disks(&[1], with(Trouble::Slow, true)).0, DEGRADED);
        let of_three = with_disks(ALL, with(Trouble::Hangs, true));
        assert_eq!(of_three, (DEGRADED.to_owned(), vec![1]));
    }

    #[test]
    fn logs_that_are_not_open_and_a_jump_of_the_clock_are_named() {
        let report = |opening_logs, opening_leaders, clock_lead_ms| DiskReport {
            dirs: Vec::new(),
            opening_logs,
            opening_leaders,
            clock_lead_ms,
        };
        assert_eq!(with_disks(&[1], report(2, 1, 0)).0, BROKEN);
        assert_eq!(with_disks(&[1], report(2, 0, 0)).0, DEGRADED);
        assert_eq!(with_disks(&[1], report(0, 0, 3_600_000)).0, OK);
    }
}
