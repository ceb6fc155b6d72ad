//! Aims faults at the steps that make records durable. A crash at a random time mostly meets an idle disk.

use storage::format::names::JOURNAL_PREFIX;
use world::seed::{ChaCha8Rng, Draw};

use super::builders::at_cue;
use super::features::is_alone;
use super::{load, text};
use crate::faults::ambush::{Cue, FileKind};
use crate::faults::kinds::{
    AbsentDirectory, AfterSync, DamagedFile, DiskFullForGood, FailSync, Kill, LostSectors, NoSpace,
    NoSpaceIn, PowerLoss, StallDisk,
};
use crate::faults::{Fault, Planned, Target};
use crate::scenario::{Admin, Operation, Operator, Scenario};

/// Gives a single node busy logs, and many faults in the middle of their work. A crash costs little there.
pub(super) fn disturb_writes(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    keep_logs_busy(rng, scenario);
    for _ in 0..rng.between(4, 12) {
        ambush_a_write(rng, scenario);
    }
    if rng.coin() {
        // Appends pile up behind the write that fails.
        let topic = "load".to_owned();
        stall_an_append(rng, scenario, NoSpaceIn { topic }.into());
    }
}

pub(super) fn fill_the_disk(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    // The disk stays full until something is deleted. So there must be enough small segments to
    // delete, and no other fault may free space.
    scenario.faults.retain(|planned| {
        !matches!(
            planned.fault,
            Fault::DiskFull(_) | Fault::EmptyDisk(_) | Fault::ForeignDisk(_)
        )
    });
    scenario.cluster.segment_bytes_max = rng.magnitude(20_000, 60_000) as u32;
    scenario.storm_ms = scenario.storm_ms.max(5_000);
    for topic in &mut scenario.topics {
        topic.configs.remove("preallocate");
        if rng.coin() {
            topic
                .configs
                .insert("retention.bytes".to_owned(), text(100_000));
        }
    }
    for producer in &mut scenario.producers {
        producer.records = producer.records.max(rng.between(300, 600) as u32);
        producer.value_bytes_max = rng.magnitude(10_000, 40_000);
        producer.pause_ms_max = rng.magnitude(1, 10);
    }
    let mut at_ms = rng.below(scenario.storm_ms / 2);
    // The second takes the space that the node has freed from its reserve.
    for bytes_max in [200_000, 1_000].into_iter().take(1 + rng.index(2)) {
        let bytes_left = rng.magnitude(1, bytes_max) - 1;
        let (on, fault) = (Target::All, DiskFullForGood { bytes_left }.into());
        scenario.faults.push(Planned { at_ms, on, fault });
        at_ms += rng.between(15, 35);
    }
}

/// The faults that suit all kinds of clients.
pub(super) fn add_faults(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let (world, storm_ms) = (scenario.world, scenario.storm_ms);
    let (at_ms, down_ms) = (
        rng.between(storm_ms / 4, storm_ms - 1),
        rng.magnitude(1, 500),
    );
    let mut plan = |fault| {
        let on = Target::Fragile;
        scenario.faults.push(Planned { at_ms, on, fault });
    };
    if world.damage_hides {
        if !scenario.seed.is_multiple_of(3) {
            plan(Fault::MisplacedStart);
        }
    } else if world.damage && scenario.cluster.journal_bytes > 0 {
        // Only after a crash does the journal have the only copy of a record.
        plan(crash(down_ms));
        plan(
            DamagedFile {
                ending: JOURNAL_PREFIX.to_owned(),
                unreadable: rng.coin(),
                down_ms,
            }
            .into(),
        );
    } else if scenario.cluster.nodes.len() == 1 && scenario.seed.is_multiple_of(17) {
        plan(LostSectors { down_ms }.into());
    }
}

/// Mostly a power loss. A kill keeps the page cache, but takes the deferred writes. `down_ms` is random,
/// so it serves as the coin.
fn crash(down_ms: u64) -> Fault {
    match down_ms % 4 {
        0 => Kill { down_ms }.into(),
        _ => PowerLoss { down_ms }.into(),
    }
}

/// A node's disk stalls at an append, and `fault` comes before the stall ends.
pub(super) fn stall_an_append(rng: &mut ChaCha8Rng, scenario: &mut Scenario, fault: Fault) {
    let (at_ms, skip) = (rng.below(scenario.storm_ms), rng.below(4) as u32);
    for (delay_ms, fault) in [(0, StallDisk { ms: 300 }.into()), (250, fault)] {
        (scenario.faults).push(at_cue(at_ms, (Cue::Append, skip), delay_ms, fault));
    }
}

/// Logs defer their writes only while many of them use the journal at once.
pub(super) fn crowd_the_journal(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    load::widen(rng, scenario);
    let cluster = &mut scenario.cluster;
    cluster.journal_bytes = rng.magnitude(64 << 10, 256 << 10);
    cluster.journal_bytes_max = cluster.journal_bytes * rng.between(1, 4);
    cluster.direct |= rng.chance(750_000);
    scenario.world.quick_disk = false;
    scenario.topics[scenario.producers[0].topic].synced = true;
    let (records, pause_ms_max) = (
        if is_alone(scenario) { 120 } else { 50 },
        rng.magnitude(4, 20),
    );
    for producer in scenario.producers.iter_mut().take(2) {
        producer.records = producer.records.max(records);
        (producer.pause_ms_max, producer.linger_ms) = (pause_ms_max, 0);
    }
    let busy_ms = u64::from(records) * pause_ms_max / 2;
    for _ in 0..3 {
        // A log that finds no space is dropped, and opened again.
        let fault = match rng.below(3) {
            0 => crash(rng.magnitude(1, 50)),
            _ => NoSpace { calls: 1 }.into(),
        };
        let cue = (Cue::Append, rng.below(8) as u32);
        (scenario.faults).push(at_cue(rng.below(busy_ms), cue, rng.below(3), fault));
    }
}

fn keep_logs_busy(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let cluster = &mut scenario.cluster;
    if rng.chance(600_000) {
        // The smallest journal is full after a few syncs.
        cluster.journal_bytes = 64 << 10;
    }
    scenario.world.buggify |= rng.coin();
    scenario.world.quick_disk = true;
    for topic in &mut scenario.topics {
        topic.synced |= rng.coin();
    }
    // Tables and damage need small segments.
    let has_large_batches = rng.coin() && scenario.tables.is_empty() && !scenario.world.damage;
    if has_large_batches {
        cluster.segment_bytes_max = 200_000;
    }
    for producer in &mut scenario.producers {
        producer.records = producer.records.max(40);
        producer.pause_ms_max = 2 * scenario.storm_ms / u64::from(producer.records);
        if has_large_batches {
            // A sync has several blocks, or is too large for the journal.
            producer.value_bytes_max = rng.between(10_000, 30_000);
        }
    }
    if rng.coin() {
        operate(rng, scenario, Operation::DeleteRecords);
    }
}

fn ambush_a_write(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let cue = match rng.below(12) {
        0..6 => Cue::Sync(FileKind::Claims),
        6 => Cue::Sync(FileKind::Segment),
        7 => Cue::Sync(FileKind::Journal),
        8 | 9 => Cue::LogStart,
        10 => Cue::Rename,
        _ => Cue::Append,
    };
    let down_ms = rng.magnitude(1, 50);
    let fault = match (cue, rng.below(8)) {
        (Cue::Sync(_), 0..3) => FailSync {
            after: [AfterSync::Dropped, AfterSync::Kept][rng.index(2)],
        }
        .into(),
        (Cue::Sync(_), 3..7) => LostSectors { down_ms }.into(),
        (Cue::Append, 0..6) => NoSpace { calls: 1 }.into(),
        _ => crash(down_ms),
    };
    let skip = rng.below(if cue == Cue::LogStart { 1 } else { 4 }) as u32;
    let at_ms = rng.below(scenario.storm_ms);
    scenario.faults.push(at_cue(at_ms, (cue, skip), 0, fault));
}

/// Replicas leave nodes and return, and nodes crash while their new logs are young.
pub(super) fn move_replicas(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    // The journal remembers the earlier logs.
    scenario.cluster.journal_bytes = 1 << 20;
    operate(rng, scenario, Operation::Reassign);
    if rng.coin() {
        // Its topics get new leaders before it deletes them.
        scenario.admins = vec![Admin {
            operations: 20,
            pause_ms_max: scenario.storm_ms / 12,
            deletes_records: false,
        }];
    }
    for _ in 0..3 {
        let at_ms = rng.between(scenario.storm_ms / 4, scenario.storm_ms - 1);
        let (delay_ms, down_ms) = (rng.magnitude(1, 30) - 1, rng.magnitude(1, 300));
        let fault = match rng.coin() {
            true => Kill { down_ms }.into(),
            false => LostSectors { down_ms }.into(),
        };
        (scenario.faults).push(at_cue(at_ms, (Cue::EmptyLog, 0), delay_ms, fault));
    }
}

fn operate(rng: &mut ChaCha8Rng, scenario: &mut Scenario, operation: Operation) {
    let before = scenario.operator.take().into_iter();
    let mut operations: Vec<_> = before.flat_map(|it| it.operations).collect();
    operations.push(operation);
    scenario.operator = Some(Operator {
        operations,
        pause_ms_max: rng.between(300, 800),
    });
}

/// The fragile node is without the directory of a log, or without its second disk, once or twice.
pub(super) fn add_absent_directories(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    for _ in 0..1 + rng.below(2) {
        let is_disk = scenario.cluster.second_log_dir && rng.coin();
        let fault = AbsentDirectory {
            ms: rng.magnitude(100, 4_000),
            log: (!is_disk).then(|| rng.index(64)),
        };
        scenario.faults.push(Planned {
            at_ms: rng.below(scenario.storm_ms.max(1)),
            on: Target::Fragile,
            fault: fault.into(),
        });
    }
}
