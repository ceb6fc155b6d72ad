//! Makes the tiered topics of a scenario diskless. The clients stay as they are.

use world::seed::{ChaCha8Rng, Draw};

use super::text;
use crate::scenario::{DISKLESS, Scenario, TIERED};

pub(super) fn suits(scenario: &Scenario) -> bool {
    scenario.bucket.is_some()
}

pub(super) fn add(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    if let Some(bucket) = &mut scenario.bucket {
        bucket.diskless = true;
        bucket.switches |= rng.chance(200_000);
    }
    let configs = &mut scenario.cluster.configs;
    let mut set = |key: &str, value: u64| configs.insert(key.to_owned(), text(value));
    set("ottla.diskless.upload.interval.ms", rng.magnitude(2, 100));
    set("ottla.diskless.upload.bytes", rng.magnitude(200, 100_000));
    set("ottla.diskless.upload.timeout.ms", rng.between(500, 2_000));
    set("ottla.diskless.buffer.bytes", rng.magnitude(5_000, 1 << 20));
    let falls_back = text(rng.chance(300_000));
    configs.insert("ottla.diskless.fallback".to_owned(), falls_back);
    let topics = scenario.topics.iter_mut().map(|it| &mut it.configs);
    let tables = scenario.tables.iter_mut().map(|it| &mut it.configs);
    for (index, configs) in topics.chain(tables).enumerate() {
        if (index == 0 || rng.chance(800_000)) && configs.remove(TIERED).is_some() {
            configs.insert(DISKLESS.to_owned(), text(true));
        }
    }
}
