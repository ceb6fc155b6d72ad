//! Judges the quorum, the nodes and the replicas by the metadata.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::QuorumReplica;

use super::{BROKEN, DEGRADED, Facts, Finding, Kind, RISK, take_out};
use crate::cluster::{MIN_ISR, STALE, START_VOTERS};
use crate::output::{counted, some};

/// A controller that has not fetched for so long counts as silent.
const SILENT_MS: i64 = 10_000;
const START_IT: &str = "start it, or look at its log";

pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    [nodes(facts), partitions(facts), spares(facts)].concat()
}

fn nodes(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    if facts.quorum.is_none() {
        let what = STALE.to_owned();
        findings.push(Finding::new(Kind::NoController, BROKEN, what, START_VOTERS));
    }
    let mut down = |what, next| findings.push(Finding::new(Kind::NodeDown, DEGRADED, what, next));
    for id in facts.unfenced_dead() {
        down(format!("node {id} does not answer"), START_IT);
    }
    for id in silent_voters(facts).filter(|id| !is_fenced(facts, *id)) {
        down(format!("controller {id} does not answer"), START_IT);
    }
    for (node, _) in facts.cluster.brokers.iter().filter(|it| it.1) {
        down(
            format!("node {} does not answer, or is not ready yet", node.id),
            "start it, or look at its log; if it is gone for good, `ottla cluster remove` moves its replicas to others",
        );
    }
    findings
}

fn partitions(facts: &Facts) -> Vec<Finding> {
    let (down, mut corrected) = (facts.unfenced_dead(), None);
    if !down.is_empty() {
        take_out(corrected.insert(facts.topics.clone()), down);
    }
    let (mut leaderless, mut refused, mut behind) = (Vec::new(), Vec::new(), Vec::new());
    for topic in corrected.as_ref().unwrap_or(&facts.topics) {
        for (number, it) in &topic.partitions {
            let name = || format!("{}-{number}", topic.name.as_str());
            if it.leader < 0 {
                leaderless.push(name());
            } else if it.isr.len() < facts.needed_in_sync(topic, it.replicas.len()) {
                refused.push(name());
            } else if it.isr.len() < it.replicas.len() {
                behind.push(name());
            }
        }
    }
    let finding = |kind, severity, names: Vec<String>, state: &str, next| {
        let count = counted(names.len(), "partition");
        let what = format!("{count} {state}: {}", some(&names));
        // No election and no other remedy works without a controller.
        let next = match down {
            [] => next,
            _ => "start the nodes that do not answer",
        };
        (!names.is_empty()).then(|| Finding::new(kind, severity, what, next))
    };
    let findings = [
        finding(
            Kind::NoLeader,
            BROKEN,
            leaderless,
            "without a leader",
            "start the nodes that were in sync last (`ottla cluster partitions list --troubled`); if they run, bring \
             back the disk or directory that their logs miss, or accept the loss with \
             `ottla cluster partitions elect --unclean`",
        ),
        finding(
            Kind::TooFewInSync,
            BROKEN,
            refused,
            &format!(
                "with fewer replicas in sync than {MIN_ISR}, so writes with acks=all are refused"
            ),
            "start the nodes that are down; if all run, their logs say why they do not catch up",
        ),
        finding(
            Kind::NotInSync,
            DEGRADED,
            behind,
            "with replicas that are not in sync",
            "start nodes that are down and wait; if a running node does not catch up, its log says why",
        ),
    ];
    findings.into_iter().flatten().collect()
}

/// What one failure would stop.
fn spares(facts: &Facts) -> Vec<Finding> {
    let (mut fragile, mut strict) = (Vec::new(), Vec::new());
    for topic in &facts.topics {
        for (number, partition) in &topic.partitions {
            match partition.replicas.len() {
                count if count > facts.needed_in_sync(topic, count) => {}
                count @ 3.. => strict.push(format!(
                    "{} has {count} replicas and {MIN_ISR}={}",
                    topic.name, facts.min_isr[&topic.name]
                )),
                _ => fragile.push(format!("{}-{number}", topic.name.as_str())),
            }
        }
    }
    strict.dedup();
    let (brokers, voters) = (facts.cluster.brokers.len(), voters(facts).len());
    let mut findings = Vec::new();
    let mut risk = |what, next| findings.push(Finding::new(Kind::NothingToSpare, RISK, what, next));
    if !fragile.is_empty() && brokers > 1 {
        let count = counted(fragile.len(), "partition");
        risk(
            format!("{count} with no replica to spare: {}", some(&fragile)),
            "with three nodes or more, run `ottla cluster partitions reassign --replicas 3`",
        );
    }
    if !strict.is_empty() {
        risk(
            format!("writes with acks=all need all replicas: {}", some(&strict)),
            "lower the setting: `ottla config set --topic TOPIC min.insync.replicas=2`",
        );
    }
    if voters == 2 || (voters == 1 && brokers > 1) {
        let count = counted(voters, "voter");
        risk(
            format!("the cluster has {count} and cannot do without any"),
            "add voters until there are three: `ottla serve --join`",
        );
    }
    findings
}

pub(super) fn may_restart(facts: &Facts) -> Vec<i32> {
    // Without an active controller, no other node could take over.
    if facts.quorum.is_none() {
        return Vec::new();
    }
    // Nodes that some partition cannot do without.
    let mut needed = BTreeSet::<i32>::new();
    for topic in &facts.topics {
        for it in topic.partitions.values() {
            if it.isr.len() <= facts.needed_in_sync(topic, it.replicas.len()) {
                needed.extend(&it.isr);
            }
        }
    }
    let voters = Vec::from_iter(voters(facts).iter().map(|it| it.replica_id));
    let silent = Vec::from_iter(silent_voters(facts));
    // A majority of the controllers must remain.
    let has_spare = voters.len() - silent.len() > voters.len() / 2 + 1;
    let mut nodes = BTreeMap::from_iter(voters.iter().map(|id| (*id, silent.contains(id))));
    nodes.extend((facts.cluster.brokers.iter()).map(|(node, is_fenced)| (node.id, *is_fenced)));
    nodes.retain(|id, is_down| {
        !*is_down && !needed.contains(id) && (has_spare || !voters.contains(id))
    });
    nodes.into_keys().collect()
}

fn voters(facts: &Facts) -> &[QuorumReplica] {
    facts.quorum.as_ref().map_or(&[], |it| &it.voters)
}

fn silent_voters(facts: &Facts) -> impl Iterator<Item = i32> {
    let leader = facts.quorum.as_ref().map(|it| it.leader);
    let fetches = voters(facts).iter().map(|it| it.last_fetch_timestamp);
    let latest = fetches.max().unwrap_or(-1);
    let silent = voters(facts).iter().filter(move |it| {
        is_fenced(facts, it.replica_id)
            || (Some(it.replica_id) != leader && latest - it.last_fetch_timestamp > SILENT_MS)
    });
    silent.map(|it| it.replica_id)
}

fn is_fenced(facts: &Facts, id: i32) -> bool {
    (facts.cluster.brokers.iter()).any(|(node, is_fenced)| *is_fenced && node.id == id)
}
