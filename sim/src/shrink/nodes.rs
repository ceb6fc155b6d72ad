//! Removes a node from a scenario, if the checks can demand the same of the smaller cluster.

use crate::faults::Target;
use crate::scenario::{Ending, Role, Scenario, node_id};

/// Settings that cannot be above the number of brokers.
const COPIES: [&str; 5] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "min.insync.replicas",
    "transaction.state.log.min.isr",
];

/// Changes nothing if the node is needed.
pub(super) fn remove(scenario: &mut Scenario, index: usize) {
    if let Some(smaller) = without(scenario, index) {
        *scenario = smaller;
    }
}

fn without(scenario: &Scenario, index: usize) -> Option<Scenario> {
    let mut smaller = scenario.clone();
    let cluster = &mut smaller.cluster;
    cluster.nodes.remove(index);
    let brokers = cluster.brokers().len();
    if brokers == 0 || cluster.founders().is_empty() {
        return None;
    }
    let was_fragile = cluster.fragile == index;
    cluster.fragile = cluster
        .fragile
        .saturating_sub(usize::from(cluster.fragile >= index));
    let loses_data = scenario.world.damage
        || scenario.ending == Ending::AllDisksButOne
        || scenario.plans(|fault| !fault.keeps_data());
    if loses_data && (was_fragile || brokers < cluster.replicas() || !cluster.survives_a_disk()) {
        return None;
    }
    if cluster.nodes.len() == 1 {
        let needs_others =
            scenario.operator.is_some() || cluster.second_log_dir || cluster.begins_old;
        if needs_others || cluster.nodes[0].role != Role::Combined {
            return None;
        }
        cluster.controller_listener = false;
    }
    for key in COPIES {
        if cluster.number(key).is_some_and(|copies| copies > brokers) {
            cluster.configs.insert(key.to_owned(), brokers.to_string());
        }
    }
    let gone = node_id(index).0;
    smaller.faults.retain_mut(|planned| {
        let Target::Nodes(ids) = &mut planned.on else {
            return true;
        };
        ids.retain(|id| *id != gone);
        ids.iter_mut().for_each(|id| *id -= i32::from(*id > gone));
        !ids.is_empty()
    });
    Some(smaller)
}
