//! Secures the cluster of a scenario, and adds the users whose rights change.

use world::seed::{ChaCha8Rng, Draw};

use super::text;
use crate::cluster::has_full_disk;
use crate::faults::Fault;
use crate::scenario::Scenario;
use crate::workloads::tenants::Tenants;

/// The oracle needs all committed metadata, and the users need room for theirs.
pub(super) fn suits(scenario: &Scenario) -> bool {
    let may_lose_metadata = scenario.world.damage && !scenario.cluster.survives_a_disk();
    !may_lose_metadata && !has_full_disk(scenario)
}

pub(super) fn add(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    // A borrowed disk has other users, old nodes have none, and explorers cannot log in.
    scenario
        .faults
        .retain(|it| !matches!(it.fault, Fault::EmptyDisk(_) | Fault::ForeignDisk(_)));
    scenario.cluster.begins_old = false;
    scenario.explorers.clear();
    let configs = &mut scenario.cluster.configs;
    configs.insert("quota.window.num".to_owned(), text(1 + rng.below(2)));
    scenario.tenants = Some(Tenants {
        nodes_use_scram: rng.coin(),
        session_ms: rng.chance(700_000).then(|| rng.magnitude(1_500, 5_000)),
        pause_ms_max: rng.magnitude(30, 400),
        bytes_per_second: rng.magnitude(400, 10_000),
        load_bytes_per_second: rng.magnitude(200_000, 2_000_000),
    });
}
