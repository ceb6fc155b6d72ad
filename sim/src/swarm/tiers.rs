//! Gives a scenario a bucket, and makes its topics tiered. The clients stay as they are.

use world::seed::{ChaCha8Rng, Draw};

use super::faults::down;
use super::text;
use crate::cluster::has_full_disk;
use crate::faults::kinds::{
    BucketOutage, ExpireObject, HollowReads, HollowStore, LoseObject, Origin, PowerLoss,
    SecondCluster,
};
use crate::faults::{Fault, Planned, Target};
use crate::scenario::{Bucket, Scenario, TIERED};

/// An old node cannot have a bucket, and a disk that stays full needs deletions that do not wait for one.
pub(super) fn suits(scenario: &Scenario) -> bool {
    !scenario.cluster.begins_old && !has_full_disk(scenario)
}

pub(super) fn add(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    scenario.bucket = Some(Bucket {
        latency_ms: rng.magnitude(1, 60),
        faults: rng.coin(),
        switches: rng.chance(250_000),
        diskless: false,
    });
    let cluster = &mut scenario.cluster;
    cluster.segment_bytes_max = cluster
        .segment_bytes_max
        .min(rng.magnitude(1_000, 20_000) as u32);
    let mut set = |key: &str, value: u64| cluster.configs.insert(key.to_owned(), text(value));
    set("log.retention.check.interval.ms", rng.magnitude(200, 1_000));
    set("log.local.retention.bytes", rng.magnitude(1, 4_000) - 1);
    set("ottla.objects.chunk.bytes", rng.magnitude(300, 20_000));
    set("ottla.objects.chunk.ms", rng.magnitude(100, 1_500));
    set("ottla.objects.cache.bytes", rng.magnitude(2_000, 1 << 20));
    set("ottla.objects.request.timeout.ms", rng.between(300, 1_500));
    set(
        "ottla.objects.snapshot.interval.ms",
        rng.magnitude(300, 3_000),
    );
    set(
        "ottla.objects.snapshot.retention.ms",
        rng.magnitude(1, 2_000),
    );
    set("ottla.objects.sweep.interval.ms", rng.magnitude(200, 2_000));
    set("remote.fetch.max.wait.ms", rng.magnitude(20, 500));
    if rng.chance(300_000) {
        // Also the active segment goes.
        set("log.local.retention.ms", rng.magnitude(100, 1_000));
    }
    let backoff = cluster.configs.entry("log.cleaner.backoff.ms".to_owned());
    backoff.or_insert(text(rng.magnitude(200, 2_000)));
    for knob in ["chunks in a merge", "chunks in a page"] {
        if rng.chance(400_000) {
            scenario
                .knobs
                .insert(knob.to_owned(), rng.between(2, 4) as u32);
        }
    }
    // The archivist makes the other topics tiered when they already have records.
    let switches = scenario.bucket.is_some_and(|it| it.switches);
    for table in &mut scenario.tables {
        if !switches || scenario.cluster.nodes.len() > 1 || rng.coin() {
            table.configs.insert(TIERED.to_owned(), text(true));
        }
    }
    let busiest = scenario.producers.first().map_or(0, |it| it.topic);
    for (index, topic) in scenario.topics.iter_mut().enumerate() {
        if (index == busiest && !switches) || rng.coin() {
            topic.configs.insert(TIERED.to_owned(), text(true));
            if !topic.synced && rng.chance(700_000) {
                // The leader loses what it has uploaded, and must start anew after it.
                topic.configs.insert("segment.ms".to_owned(), text(100));
                let loss = PowerLoss { down_ms: down(rng) };
                scenario.faults.push(Planned {
                    at_ms: rng.between(scenario.storm_ms / 4, scenario.storm_ms),
                    on: Target::All,
                    fault: loss.into(),
                });
            }
        }
    }
    if rng.chance(200_000) {
        let loss = LoseObject {
            object: rng.index(1_000),
            ms: rng.magnitude(300, 4_000),
        };
        scenario.faults.push(Planned {
            at_ms: rng.between(scenario.storm_ms / 2, scenario.storm_ms),
            on: Target::All,
            fault: loss.into(),
        });
    }
    for _ in 0..rng.below(3) {
        let outage = BucketOutage {
            ms: rng.magnitude(100, 4_000),
            refuses: rng.chance(300_000),
        };
        scenario.faults.push(Planned {
            at_ms: rng.below(scenario.storm_ms),
            on: if rng.coin() {
                Target::All
            } else {
                Target::Leader(rng.index(8))
            },
            fault: outage.into(),
        });
    }
    add_mistake(rng, scenario);
}

/// Some seeds get one of the things that operators get wrong.
fn add_mistake(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let storm_ms = scenario.storm_ms;
    let mut plan = |at_ms, on, fault: Fault| scenario.faults.push(Planned { at_ms, on, fault });
    match rng.below(8) {
        0 => {
            let from = [Origin::Disks, Origin::Restore, Origin::Adoption][rng.index(3)];
            let (at_ms, age_ms) = (
                rng.between(storm_ms / 8, storm_ms / 3),
                rng.magnitude(1, 1_000),
            );
            let ms = rng.between(storm_ms / 3, storm_ms);
            plan(
                at_ms,
                Target::All,
                SecondCluster { from, age_ms, ms }.into(),
            );
            if rng.chance(300_000) {
                // The second cluster can take the first one for gone.
                let outage = BucketOutage { ms, refuses: false };
                plan(at_ms, Target::All, outage.into());
            }
            let key = "ottla.objects.snapshot.interval.ms".to_owned();
            (scenario.cluster.configs).insert(key, text(rng.between(150, 400)));
        }
        1 => {
            let object = rng.index(1_000);
            let at_ms = rng.between(storm_ms / 2, storm_ms);
            plan(at_ms, Target::All, ExpireObject { object }.into());
        }
        2 => {
            let reads = [HollowReads::Old, HollowReads::Missing, HollowReads::Empty][rng.index(3)];
            let ms = rng.magnitude(300, 6_000);
            let on = match rng.coin() {
                true => Target::All,
                false => Target::Leader(rng.index(8)),
            };
            plan(rng.below(storm_ms), on, HollowStore { ms, reads }.into());
        }
        _ => {}
    }
}
