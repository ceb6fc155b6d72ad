//! Stories about crashes, damage and the recovery of one node.

use storage::names;
use world::seed::{ChaCha8Rng, Draw};

use super::Story;
use super::steps::{calm_down, is_plain, plan, set_replicas, set_roles, steady_producer};
use crate::cluster::has_full_disk;
use crate::faults::ambush::{Cue, FileKind};
use crate::faults::kinds::{
    AfterSync, CleanRestart, DamagedEnd, DamagedEpoch, DamagedFile, DamagedReplay, DiskFullForGood,
    FailSync, Isolate, Kill, KillClient, LoseJournal, LostNames, LostSectors, NoSpaceIn, PowerLoss,
    SlowDisk,
};
use crate::faults::{Direction, Fault, Planned, Target};
use crate::scenario::{Consumer, Ending, Operation, Operator, Producer, Role, Scenario, Sending};
use crate::swarm::storage::{ambush, stall_an_append};
use crate::swarm::text;

pub(super) const STORIES: &[Story] = &[
    Story {
        name: "one-kind-of-damage",
        about: "only one kind of file is damaged, so little is excused",
        nodes: 1,
        suits: is_plain,
        tell: damage_one_kind,
    },
    Story {
        name: "twin-logs",
        about: "blocks land in logs whose batches have the same sizes",
        nodes: 1,
        suits: is_plain,
        tell: confuse_twins,
    },
    Story {
        name: "stale-recovery",
        about: "a node is killed, and its recovery reads old data",
        nodes: 1,
        suits: is_plain,
        tell: recover_from_stale_reads,
    },
    Story {
        name: "stop-then-crash",
        about: "clean stops and crashes alternate under transactions",
        nodes: 1,
        suits: |it| it.pipeline.is_some() && !it.world.damage && it.producers.is_empty(),
        tell: stop_then_crash,
    },
    Story {
        name: "busy-journal",
        about: "syncs fail while a small journal overflows",
        nodes: 1,
        suits: is_plain,
        tell: overflow_the_journal,
    },
    Story {
        name: "blocked-journal",
        about: "a log cannot settle, so the journal fills while old groups are needed",
        nodes: 1,
        suits: is_plain,
        tell: block_the_journal,
    },
    Story {
        name: "growing-journal",
        about: "bursts to many logs make the journal grow, beside one busy log",
        nodes: 1,
        suits: is_plain,
        tell: grow_the_journal,
    },
    Story {
        name: "far-behind",
        about: "consumers read many partitions from their files, which take turns",
        nodes: 1,
        suits: is_plain,
        tell: leave_consumers_behind,
    },
    Story {
        name: "deferred-writes",
        about: "many logs defer their writes, beside a producer with acks=1, and the node is killed",
        nodes: 1,
        suits: |it| is_plain(it) && it.producers.len() > 1,
        tell: kill_while_writes_wait,
    },
    Story {
        name: "lost-journal",
        about: "a busy node is killed, and its journal vanishes",
        nodes: 1,
        suits: |it| is_plain(it) && it.producers.len() > 1,
        tell: lose_the_journal,
    },
    Story {
        name: "many-records",
        about: "one segment has about 100,000 records",
        nodes: 1,
        suits: |it| is_plain(it) && !it.consumers.is_empty(),
        tell: fill_a_segment,
    },
    Story {
        name: "replicas-return",
        about: "replicas leave and return, and nodes crash while their logs are new",
        nodes: 2,
        suits: |it| is_plain(it) && it.cluster.brokers().len() == 2 && it.cluster.min_isr() == 1,
        tell: return_replicas,
    },
    Story {
        name: "torn-truncation",
        about: "replaced leaders lose power while they truncate",
        nodes: 3,
        suits: |it| {
            let cluster = &it.cluster;
            is_plain(it)
                && cluster.nodes[0].role == Role::Controller
                && cluster.replicas() > cluster.min_isr()
        },
        tell: tear_truncations,
    },
    Story {
        name: "slow-readers",
        about: "reads of a replaced leader are still under way when it truncates",
        nodes: 3,
        suits: |it| is_plain(it) && !it.consumers.is_empty(),
        tell: read_slowly,
    },
    Story {
        name: "unproven-damage",
        about: "recovery meets damage in what it replays, or in what was never synced",
        nodes: 1,
        suits: |it| is_plain(it) && !it.consumers.is_empty(),
        tell: damage_what_recovery_reads,
    },
    Story {
        name: "no-room",
        about: "a full disk takes back new segments, or loses the space that the reserve has freed",
        nodes: 1,
        suits: |it| is_plain(it) && has_full_disk(it),
        tell: |rng, scenario| match rng.below(4) {
            0 => take_back_segments(rng, scenario),
            _ => fill_twice(rng, scenario),
        },
    },
];

/// Leaves one synced topic that keeps its records, and producers that write to it all the time.
fn write_steadily(scenario: &mut Scenario, partitions: i32, storm_ms: u64) {
    calm_down(scenario);
    (scenario.storm_ms, scenario.last_jump_ms) = (storm_ms, 0);
    scenario.groups.clear();
    scenario.teams.clear();
    scenario.tables.clear();
    scenario.hostiles.clear();
    scenario.topics.truncate(1);
    let topic = &mut scenario.topics[0];
    (topic.partitions, topic.synced) = (partitions, true);
    topic.configs.retain(|key, _| key == "index.interval.bytes");
    for consumer in &mut scenario.consumers {
        (consumer.topic, consumer.version_max) = (0, consumer.version_max.max(11));
    }
    for producer in &mut scenario.producers {
        (producer.topic, producer.records) = (0, 60);
        producer.pause_ms_max = storm_ms / 30;
    }
}

fn allow_damage(scenario: &mut Scenario, hides: bool) {
    (scenario.world.damage, scenario.world.damage_hides) = (true, hides);
    // The journal would write the newest records again.
    (scenario.cluster.journal_bytes, scenario.drain_ms) = (0, 8_000);
}

fn damage_one_kind(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 2, 2_000);
    allow_damage(scenario, false);
    let cluster = &mut scenario.cluster;
    cluster.segment_bytes_max = rng.between(1_500, 4_000) as u32;
    let key = "metadata.log.max.record.bytes.between.snapshots".to_owned();
    cluster.configs.insert(key, text(rng.between(50, 400)));
    for producer in &mut scenario.producers {
        producer.value_bytes_max = u64::from(cluster.segment_bytes_max) / 5;
    }
    let (kind, at_ms) = (rng.index(5), rng.between(1_000, 1_900));
    if kind > 2 {
        // Only the end of the active segment can pass for a torn write.
        (cluster.segment_bytes_max, scenario.world.buggify) = (200_000, false);
    }
    if kind == 3 {
        // An unreadable sector takes its block along, so the last sync must begin in an earlier one.
        for producer in &mut scenario.producers {
            (producer.value_bytes_max, producer.codec) = (60_000, 0);
        }
        scenario.cluster.segment_bytes_max = 4 << 20;
    }
    let times = match kind {
        3 => vec![at_ms / 3, at_ms * 2 / 3, at_ms, at_ms],
        _ => vec![at_ms; 2],
    };
    for at_ms in times {
        let down_ms = rng.magnitude(1, 100);
        let fault = match [names::STATE, ".checkpoint", ".snapshot"].get(kind) {
            Some(ending) => DamagedFile {
                ending: text(ending),
                unreadable: rng.chance(if kind == 2 { 700_000 } else { 100_000 }),
                down_ms,
            }
            .into(),
            None => DamagedEnd {
                power: false,
                unreadable: kind == 3,
                down_ms,
                log: rng.index(64),
                back: rng.magnitude(1, 200) - 1,
            }
            .into(),
        };
        plan(scenario, at_ms, Target::All, fault);
    }
}

/// Only the checksum chain and the ids in the files tell such logs apart.
fn confuse_twins(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 2, 2_000);
    allow_damage(scenario, true);
    scenario.cluster.segment_bytes_max = 200_000;
    // Closed segments and checkpoints would spare recovery the scan.
    scenario.world.buggify = false;
    scenario.producers.truncate(1);
    let producer = &mut scenario.producers[0];
    (producer.sending, producer.codec, producer.keyed) = (Sending::All, 0, false);
    (producer.value_bytes_max, producer.linger_ms) = (1, 0);
    let (at_ms, down_ms) = (rng.between(1_000, 1_900), rng.between(5, 100));
    let (crash, fault) = match rng.below(4) {
        0 => {
            // Nothing proves records that were never synced.
            scenario.topics[0].synced = false;
            (LostSectors { down_ms }.into(), Fault::MisplacedStart)
        }
        2 => {
            let (mut topic, mut producer) = (scenario.topics[0].clone(), producer.clone());
            (topic.name, producer.topic) = (text("load-1"), 1);
            scenario.topics.push(topic);
            scenario.producers.push(producer);
            (Kill { down_ms }.into(), Fault::MisplacedState)
        }
        _ => (PowerLoss { down_ms }.into(), Fault::MisplacedStart),
    };
    plan(scenario, at_ms, Target::All, crash);
    plan(scenario, at_ms + 1, Target::All, fault);
}

/// A running node seldom reads what it has just written.
fn recover_from_stale_reads(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 2, 2_000);
    allow_damage(scenario, true);
    let at_ms = rng.between(500, 1_500);
    plan(scenario, at_ms, Target::All, Fault::StaleReads);
    let (cue, kill) = (
        (Cue::Sync(FileKind::Segment), 0),
        Kill { down_ms: 1 }.into(),
    );
    scenario.faults.push(ambush(at_ms, cue, rng.below(5), kill));
}

/// Recovery meets the files of an earlier clean stop, which describe a part of the active segment.
fn stop_then_crash(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    scenario.storm_ms = 5_000;
    scenario.world.quick_disk = true;
    let mut at_ms = rng.between(1_000, 2_000);
    while at_ms < scenario.storm_ms {
        let (down_ms, patience_ms) = (rng.magnitude(1, 30), 1_000);
        let stop = CleanRestart {
            down_ms,
            patience_ms,
        }
        .into();
        plan(scenario, at_ms, Target::All, stop);
        let crash = match rng.coin() {
            true => Kill { down_ms }.into(),
            false => PowerLoss { down_ms }.into(),
        };
        let cue = (Cue::Append, rng.between(2, 10) as u32);
        scenario.faults.push(ambush(at_ms + 50, cue, 0, crash));
        at_ms += rng.between(1_000, 2_000);
    }
}

/// Logs settle all the time, some because the journal refuses their large batches.
fn overflow_the_journal(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 1 + rng.below(2) as i32, 3_000);
    let cluster = &mut scenario.cluster;
    (cluster.journal_bytes, cluster.segment_bytes_max) = (64 << 10, 200_000);
    scenario.ending = Ending::PowerLoss;
    for producer in &mut scenario.producers {
        (producer.value_bytes_max, producer.codec) = (rng.between(5_000, 20_000), 0);
    }
    for _ in 0..rng.between(2, 5) {
        let after = [AfterSync::Dropped, AfterSync::Kept][rng.index(2)];
        let (at_ms, cue) = (rng.below(2_500), (Cue::Sync(FileKind::Segment), 1));
        (scenario.faults).push(ambush(at_ms, cue, 0, FailSync { after }.into()));
    }
}

/// A quiet log does not learn that it has failed, so nobody restarts the node.
fn block_the_journal(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 1, 3_000);
    let cluster = &mut scenario.cluster;
    (cluster.journal_bytes, cluster.segment_bytes_max) = (rng.between(1_950, 2_150) << 10, 200_000);
    (cluster.open_files_max, cluster.second_log_dir) = (None, false);
    (scenario.world.quick_disk, scenario.world.buggify) = (true, false);
    scenario.consumers.clear();
    let mut quiet = scenario.topics[0].clone();
    (quiet.name, quiet.partitions) = (text("load-1"), 3);
    scenario.topics.push(quiet);
    let early = Producer {
        topic: 1,
        ..steady_producer(15, 50, 150)
    };
    scenario.producers = vec![steady_producer(800, 20, 8), early];
    // The logs settle for the second time, after the last records of the quiet ones.
    let (after, cue) = (AfterSync::Dropped, (Cue::Sync(FileKind::Segment), 1));
    scenario
        .faults
        .push(ambush(1_000, cue, 0, FailSync { after }.into()));
}

/// Each process begins with one part, which is enough for the busy log.
fn grow_the_journal(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 1, 3_000);
    let cluster = &mut scenario.cluster;
    (cluster.journal_bytes, cluster.journal_bytes_max) = (64 << 10, rng.between(2, 6) << 16);
    (cluster.open_files_max, cluster.second_log_dir) = (None, false);
    cluster.segment_bytes_max = 200_000;
    scenario.consumers.clear();
    let mut wide = scenario.topics[0].clone();
    (wide.name, wide.partitions) = (text("load-1"), 12);
    scenario.topics.push(wide);
    let bursts = Producer {
        topic: 1,
        linger_ms: 250,
        ..steady_producer(300, 20, 20)
    };
    scenario.producers = vec![steady_producer(1_500, 20, 4), bursts];
    for at_ms in [700, 1_400, 2_100] {
        let (at_ms, down_ms) = (at_ms + rng.below(300), rng.magnitude(1, 50));
        plan(scenario, at_ms, Target::All, PowerLoss { down_ms }.into());
    }
}

/// The consumers start again from the first offset, and the node's new process has no batches in memory.
fn leave_consumers_behind(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 12, 4_500);
    let cluster = &mut scenario.cluster;
    (cluster.shards, cluster.open_files_max) = (2, None);
    (cluster.segment_bytes_max, cluster.queued_bytes_max) = (100_000, 20_000_000);
    scenario.world.buggify = true;
    scenario.producers = vec![steady_producer(1_500, 2_000, 2)];
    let consumers = [602, 6_000, 6_000].map(|bytes| Consumer {
        again_ppm: 500_000,
        ..Consumer::with_limit(rng, bytes)
    });
    scenario.consumers = consumers.into();
    for client in 1..=3 {
        let down_ms = rng.between(900, 1_100);
        plan(
            scenario,
            1_500,
            Target::All,
            KillClient { client, down_ms }.into(),
        );
    }
    plan(scenario, 2_000, Target::All, Kill { down_ms: 1 }.into());
}

/// Records with keys go to eight logs, fast enough to make the journal busy.
fn keep_the_journal_busy(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 8, 2_000);
    let cluster = &mut scenario.cluster;
    (cluster.journal_bytes, cluster.segment_bytes_max) = (256 << 10, 200_000);
    cluster.direct = true;
    scenario.producers.truncate(2);
    for (producer, sending) in (scenario.producers.iter_mut()).zip([Sending::All, Sending::Leader])
    {
        (producer.sending, producer.keyed, producer.codec) = (sending, true, 0);
        (producer.records, producer.pause_ms_max, producer.linger_ms) = (200, 20, 0);
        producer.value_bytes_max = rng.between(300, 1_500);
    }
}

/// No power is lost, so what was acknowledged with `acks=1` must stay, too.
fn kill_while_writes_wait(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    keep_the_journal_busy(rng, scenario);
    (scenario.world.disk_slow, scenario.world.quick_disk) = (rng.coin(), false);
    scenario.ending = Ending::Kill;
    // These fetch right after each acknowledgement. That starts a sync, so only some runs get them.
    if rng.coin() {
        (scenario.cluster.shards, scenario.cluster.fetch_sessions_max) = (2, 3);
        let consumers = [228, 228, 60_000].map(|bytes| Consumer {
            sessions: true,
            wait_ms: 0,
            ..Consumer::with_limit(rng, bytes)
        });
        scenario.consumers = consumers.into();
    }
    if rng.coin() {
        // Bursts have more entries than fit into a group, and some are too large for the journal.
        let producer = &mut scenario.producers[0];
        (producer.value_bytes_max, producer.linger_ms) = (rng.between(8_000, 20_000), 50);
    }
    for _ in 0..2 {
        let (at_ms, down_ms) = (rng.between(500, 1_900), rng.magnitude(1, 50));
        plan(scenario, at_ms, Target::All, Kill { down_ms }.into());
    }
}

fn lose_the_journal(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    keep_the_journal_busy(rng, scenario);
    (scenario.world.damage, scenario.drain_ms) = (true, 8_000);
    let (at_ms, down_ms) = (rng.between(300, 1_000), rng.magnitude(1, 50));
    plan(scenario, at_ms, Target::All, LoseJournal { down_ms }.into());
}

/// Offsets and positions in the indexes need more than 16 bits.
fn fill_a_segment(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 1, 3_000);
    (scenario.cluster.segment_bytes_max, scenario.world.buggify) = (16 << 20, false);
    scenario.ending = [Ending::CleanRestart, Ending::Kill][rng.index(2)];
    scenario.consumers.clear();
    scenario.producers.truncate(1);
    let producer = &mut scenario.producers[0];
    (producer.sending, producer.records) = (Sending::All, rng.between(90_000, 130_000) as u32);
    (producer.value_bytes_max, producer.pause_ms_max) = (1, 0);
}

/// The journal still has the entries of a node's earlier log of the partition.
fn return_replicas(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 1, 4_000);
    let cluster = &mut scenario.cluster;
    (cluster.journal_bytes, cluster.second_log_dir) = (4 << 20, false);
    scenario.world.quick_disk = true;
    scenario.operator = Some(Operator {
        operations: vec![Operation::Reassign],
        pause_ms_max: rng.between(200, 600),
    });
    for _ in 0..2 {
        let (at_ms, delay_ms) = (rng.between(1_000, 3_000), rng.magnitude(1, 10) - 1);
        let down_ms = rng.magnitude(1, 100);
        let crash = match rng.coin() {
            true => Kill { down_ms }.into(),
            false => PowerLoss { down_ms }.into(),
        };
        (scenario.faults).push(ambush(at_ms, (Cue::EmptyLog, 0), delay_ms, crash));
    }
}

/// A leader is cut off from the other nodes, takes more records, and must remove them when it returns.
fn tear_truncations(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let session_ms = scenario.cluster.number("broker.session.timeout.ms");
    let ms = session_ms.unwrap_or(0) as u64 + rng.between(1_000, 2_000);
    write_steadily(scenario, 1, ms + 2_500);
    scenario.producers[0].sending = Sending::Leader;
    // The next sync of a segment is mostly that of the truncation.
    (
        scenario.cluster.segment_bytes_max,
        scenario.world.quick_disk,
    ) = (200_000, true);
    let fault = Isolate {
        ms,
        direction: Direction::Both,
        from_clients: false,
    }
    .into();
    let (at_ms, on) = (rng.between(300, 800), Target::Leader(1));
    scenario.faults.push(Planned { at_ms, on, fault });
    let down_ms = rng.magnitude(1, 100);
    let crash = match rng.below(4) {
        0 => PowerLoss { down_ms }.into(),
        _ => LostNames { down_ms }.into(),
    };
    let skip = u32::from(scenario.cluster.journal_bytes > 0 && rng.coin());
    let at_a_sync = ambush(0, (Cue::Sync(FileKind::Segment), skip), 0, crash).fault;
    (scenario.faults).push(ambush(at_ms + ms, (Cue::Truncation, 0), 0, at_a_sync));
}

/// The disk of a leader that is cut off becomes very slow, just before the leader returns.
fn read_slowly(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let session_ms = scenario.cluster.number("broker.session.timeout.ms");
    let ms = session_ms.unwrap_or(0) as u64 + rng.between(1_000, 1_500);
    let at_ms = rng.between(1_500, 2_000);
    write_steadily(scenario, 1, at_ms + ms + 1_000);
    set_roles(scenario, Role::Controller, Role::Broker);
    set_replicas(scenario, 2, 1);
    (
        scenario.cluster.segment_bytes_max,
        scenario.world.quick_disk,
    ) = (200_000, true);
    // A read checks whole intervals, so it also covers records that are not committed.
    let interval = text(rng.magnitude(4_096, 100_000));
    (scenario.topics[0].configs).insert(text("index.interval.bytes"), interval);
    scenario.producers.truncate(1);
    let producer = &mut scenario.producers[0];
    (producer.sending, producer.value_bytes_max) = (Sending::Leader, 100);
    // It ends before the disk is slow, or the truncation would wait for a write.
    (producer.records, producer.pause_ms_max) = (40, (at_ms + 600) / 20);
    let reader = Consumer {
        again_ppm: 1_000_000,
        from_followers: false,
        ..scenario.consumers[0].clone()
    };
    scenario.consumers = vec![reader; 3];
    // Only the records from before a start are read from the files.
    let (brokers, down_ms) = (Target::Nodes(vec![2, 3]), 1);
    plan(
        scenario,
        rng.between(500, 800),
        brokers,
        Kill { down_ms }.into(),
    );
    let cut = Isolate {
        ms,
        direction: Direction::Both,
        from_clients: false,
    }
    .into();
    plan(scenario, at_ms, Target::Leader(1), cut);
    let slow = SlowDisk {
        factor: rng.magnitude(10_000, 1_000_000),
        ms: 300,
    }
    .into();
    plan(scenario, at_ms + ms - 300, Target::Nodes(vec![2, 3]), slow);
}

fn damage_what_recovery_reads(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 1, 3_000);
    allow_damage(scenario, false);
    (scenario.cluster.second_log_dir, scenario.world.quick_disk) = (false, true);
    scenario.producers.truncate(1);
    let (at_ms, down_ms) = (rng.between(800, 1_200), rng.magnitude(1, 100));
    let fault = if rng.chance(250_000) {
        read_again_after_a_start(rng, scenario);
        scenario.topics[0].synced = false;
        DamagedEpoch { down_ms }.into()
    } else {
        forget_slow_producers(rng, scenario);
        let unreadable = rng.chance(700_000);
        DamagedReplay {
            unreadable,
            down_ms,
        }
        .into()
    };
    plan(scenario, at_ms, Target::All, fault);
}

/// Closed segments of many pieces are read directly after a start, and then through the page cache.
fn read_again_after_a_start(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let cluster = &mut scenario.cluster;
    (cluster.direct, cluster.segment_bytes_max) = (true, rng.between(40_000, 60_000) as u32);
    let producer = &mut scenario.producers[0];
    (producer.value_bytes_max, producer.codec) = (8_000, 0);
    (producer.records, producer.pause_ms_max) = (200, 15);
    for consumer in &mut scenario.consumers {
        (consumer.again_ppm, consumer.fetch_bytes_max) = (500_000, 20_000);
    }
}

/// The last batches of many producers are in old segments, where no consumer finds the damage first.
fn forget_slow_producers(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    scenario.cluster.segment_bytes_max = rng.between(3_000, 5_000) as u32;
    scenario.world.buggify = false;
    scenario.consumers.clear();
    let fast = Producer {
        sending: Sending::All,
        codec: 0,
        value_bytes_max: 1_000,
        pause_ms_max: 30,
        ..scenario.producers[0].clone()
    };
    let slow = Producer {
        sending: Sending::Insistent,
        value_bytes_max: 20,
        pause_ms_max: 3_000,
        ..fast.clone()
    };
    scenario.producers = vec![slow; 8];
    scenario.producers.push(fast);
}

/// The disk is full again before any record is deleted.
fn fill_twice(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    calm_down(scenario);
    // Each fault looks every 50 ms whether there is enough to delete.
    for at_ms in [0, rng.between(15, 35)] {
        let bytes_left = rng.magnitude(1, 1_000) - 1;
        plan(
            scenario,
            at_ms,
            Target::All,
            DiskFullForGood { bytes_left }.into(),
        );
    }
}

/// The producers send their batches again in another order.
fn take_back_segments(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    write_steadily(scenario, 1, 4_000);
    scenario.cluster.segment_bytes_max = rng.between(1_500, 2_500) as u32;
    scenario.world.quick_disk = true;
    let producer = Producer {
        sending: Sending::Insistent,
        codec: 0,
        value_bytes_max: 300,
        pause_ms_max: 250,
        ..scenario.producers[0].clone()
    };
    scenario.producers = vec![producer; 8];
    for _ in 0..3 {
        let topic = text("load");
        stall_an_append(rng, scenario, NoSpaceIn { topic }.into());
    }
}
