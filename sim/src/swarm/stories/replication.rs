//! Stories about leaders, followers and the controller.

use world::seed::{ChaCha8Rng, Draw};

use super::{Story, calm_down, is_plain};
use crate::faults::{Fault, Planned, Target};
use crate::scenario::{Operation, Operator, Role, Scenario};
use crate::swarm::text;

pub(super) const STORIES: &[Story] = &[
    Story {
        name: "take-turns",
        about: "brokers run in turns, with unclean elections",
        nodes: 4,
        suits: |it| {
            is_plain(it)
                && it.cluster.founders().len() == 1
                && it.cluster.nodes[1].role == Role::Broker
        },
        tell: take_turns,
    },
    Story {
        name: "one-full-disk",
        about: "a leader's disk stays full",
        nodes: 3,
        suits: |it| is_plain(it) && it.cluster.replicas() > it.cluster.min_isr(),
        tell: fill_one_disk,
    },
];

/// The topics allow unclean elections, and most of the time only one broker runs. So offsets are lost
/// and used again, while records are deleted.
fn take_turns(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    let cluster = &mut scenario.cluster;
    // The voter must stay, and a broker that always runs would prevent every unclean election.
    cluster.nodes[0].role = Role::Controller;
    cluster.controller_listener = true;
    let brokers = cluster.brokers();
    let replicas = text(brokers.len().min(3));
    for (key, value) in [
        ("default.replication.factor", &replicas),
        ("offsets.topic.replication.factor", &replicas),
        ("transaction.state.log.replication.factor", &replicas),
        ("min.insync.replicas", &text(1)),
        ("transaction.state.log.min.isr", &text(1)),
    ] {
        cluster.configs.insert(key.to_owned(), value.clone());
    }
    for topic in &mut scenario.topics {
        let key = "unclean.leader.election.enable".to_owned();
        topic.configs.insert(key, text(true));
    }
    scenario.operator = Some(Operator {
        operations: vec![Operation::DeleteRecords],
        pause_ms_max: rng.magnitude(200, 3_000),
    });
    scenario.storm_ms = rng.between(5_000, 9_000);
    for producer in &mut scenario.producers {
        producer.pause_ms_max = 2 * scenario.storm_ms / u64::from(producer.records);
    }
    for id in brokers {
        let mut at_ms = rng.below(1_500);
        while at_ms < scenario.storm_ms {
            let down_ms = rng.between(500, 3_000);
            scenario.faults.push(Planned {
                at_ms,
                on: Target::Nodes(vec![id.0]),
                fault: Fault::Kill { down_ms },
            });
            at_ms += down_ms + rng.between(300, 2_000);
        }
    }
}

/// One disk is full for the whole time, and the other replicas must take the records.
fn fill_one_disk(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    scenario.storm_ms = 12_000;
    for topic in &mut scenario.topics {
        topic.configs.remove("preallocate");
    }
    scenario.faults.push(Planned {
        at_ms: rng.below(500),
        on: Target::Leader(rng.index(16)),
        fault: Fault::DiskFull {
            ms: scenario.storm_ms,
            bytes_left: rng.magnitude(1, 10_000) - 1,
        },
    });
}
