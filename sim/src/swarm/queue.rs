//! Gives a scenario a share group.

use protocol::ApiKey;
use world::seed::{ChaCha8Rng, Draw};

use super::pipeline::{aim_faults, disturb_coordinators, lose_a_moment};
use super::storage::stall_an_append;
use super::text;
use crate::faults::kinds::PowerLoss;
use crate::scenario::Scenario;
use crate::workloads::queue::{Queue, Reset, TARGETS};

pub(super) fn add(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let resets = [
        Reset::Seek,
        Reset::Seek,
        Reset::DeleteOffsets,
        Reset::DeleteGroup,
    ];
    let latest = rng.chance(350_000);
    let queue = Queue {
        partitions: [1, 2, 2, 2, 3][rng.index(5)],
        workers: 2 + rng.below(2) as u32,
        greedy: rng.chance(700_000),
        delivery_limit: [2, 3, 3, 3, 4, 6][rng.index(6)],
        lock_ms: rng.between(1_000, 1_500),
        backoff_ms: [0, 0, 50, 50, 300][rng.index(5)],
        delay_ms: [0, 0, 300][rng.index(3)],
        latest,
        by_key: rng.chance(400_000),
        dead_letters: rng.chance(800_000),
        letters_wait: rng.chance(400_000),
        transactions: rng.chance(400_000),
        compacts: rng.chance(150_000),
        deletes: rng.chance(300_000),
        releases: rng.chance(200_000),
        grows: rng.chance(if latest { 800_000 } else { 200_000 }),
        reset: rng.chance(400_000).then(|| resets[rng.index(resets.len())]),
        pause_ms_max: rng.magnitude(100, 500),
        work_ms_max: [0, 0, 0, 0, 1_500][rng.index(5)],
        mischief_ppm: rng.magnitude(150_000, 600_000) as u32,
    };
    // Several locks must end, one after the other.
    scenario.storm_ms = scenario.storm_ms.max(4_000);
    if rng.chance(200_000) {
        // Most rules of a queue show only while one leader works for some seconds.
        scenario.faults.retain(|_| rng.chance(200_000));
        (scenario.world.network, scenario.world.disk_slow) = (false, false);
    }
    aim_faults(rng, scenario, &TARGETS);
    if queue.delay_ms > 0 {
        scenario.world.clocks = false;
        (scenario.faults).retain(|planned| !Queue::skews_clocks(&planned.fault));
    }
    let cluster = &mut scenario.cluster;
    let (replicas, min_isr) = (cluster.replicas() as u64, cluster.min_isr() as u64);
    let mut set = |key: &str, value: u64| cluster.configs.insert(key.to_owned(), text(value));
    set("group.share.min.record.lock.duration.ms", 1_000);
    // The partitions of a killed worker wait until its session ends.
    set("group.share.min.session.timeout.ms", 8_000);
    set("group.share.session.timeout.ms", 8_000);
    if queue.compacts {
        set("log.cleaner.backoff.ms", rng.magnitude(100, 500));
    }
    set("group.share.assignment.interval.ms", [0, 200][rng.index(2)]);
    for (key, value) in [
        ("state.topic.num.partitions", 1 + rng.below(2)),
        ("state.topic.replication.factor", replicas),
        ("state.topic.min.isr", min_isr),
        ("state.topic.prune.interval.ms", rng.magnitude(500, 20_000)),
        ("snapshot.update.records.per.snapshot", rng.magnitude(1, 50)),
    ] {
        set(&format!("share.coordinator.{key}"), value);
    }
    if scenario.cluster.nodes.len() > 1 {
        let apis = [
            ApiKey::WRITE_SHARE_GROUP_STATE,
            ApiKey::READ_SHARE_GROUP_STATE,
        ];
        disturb_coordinators(rng, scenario, apis);
    }
    for _ in 0..rng.below(3) {
        lose_a_moment(rng, scenario);
    }
    // A node must not act on an append that is not durable.
    let is_alone = scenario.cluster.nodes.len() == 1;
    for _ in 0..rng.below(if is_alone { 5 } else { 2 }) {
        stall_an_append(rng, scenario, PowerLoss { down_ms: 10 }.into());
    }
    if queue.delay_ms > 0 && rng.chance(300_000) {
        scenario.faults.push(Queue::sleep(rng.between(500, 3_000)));
    }
    scenario.queue = Some(queue);
}
