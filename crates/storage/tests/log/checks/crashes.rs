//! Checks of what a log has after a crash or a clean stop.

use env::{Disk, File, OpenOptions};
use ottla_storage::LogConfig;
use partition::{EpochEnd, ProducerRow};
use types::{LeaderEpoch, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::fixtures::{five, large};
use crate::common::enumerator::{Run, enumerate};
use crate::common::{MemDisk, Op, append, batch, config, create, dir, flush, now, open};

pub fn crashes_of_synced_batches() {
    let mut run = Run::new(config());
    for _ in 0..2 {
        run.append(1, 300, 0);
        run.flush(true);
    }
    judged("synced", run);
}

pub fn crashes_of_unsynced_batches() {
    let mut run = Run::new(config());
    run.append(1, 300, 0);
    run.flush(false);
    run.append(1, 300, 0);
    run.flush(false);
    judged("unsynced", run);
}

pub fn torn_tails_of_unsynced_writes() {
    let mut run = Run::new(config());
    run.append(1, 300, 0);
    run.flush(true);
    run.append(2, 900, 0);
    run.flush(false);
    judged("torn", run);
}

pub fn crashes_while_rolling() {
    let mut run = Run::new(LogConfig {
        segment_bytes: 4096,
        ..config()
    });
    for _ in 0..3 {
        run.append(1, 1500, 0);
        run.flush(false);
    }
    judged("rolling", run);
}

pub fn crashes_while_deleting() {
    let mut run = Run::new(LogConfig {
        segment_bytes: 4096,
        ..config()
    });
    for _ in 0..3 {
        run.append(1, 1500, 0);
    }
    run.flush(true);
    run.delete_before(1);
    judged("deleting", run);
}

fn judged(name: &str, run: Run) {
    enumerate(name, run).unwrap_or_else(|error| panic!("{error}"));
}

pub fn the_marker_goes_before_the_first_write() {
    let (disk, _) = five();
    let (log, _) = open(&disk, &large()).unwrap();
    now(log.close()).unwrap();
    let (mut log, recovered) = open(&disk, &large()).unwrap();
    assert!(recovered.clean);
    let before = disk.op_count();
    append(&mut log, &batch(9, 1, 10, 1), 1);
    flush(&mut log, false).unwrap();
    let ops = disk.ops();
    let marker = dir().join("clean-shutdown");
    let [Op::Remove { path }, Op::SyncDir { .. }, ..] = &ops[before..] else {
        panic!("the marker is not removed first");
    };
    assert_eq!(*path, marker);
}

pub fn a_clean_stop_is_believed() {
    let (disk, _) = five();
    let (log, _) = open(&disk, &large()).unwrap();
    now(log.close()).unwrap();
    let (_, recovered) = open(&disk, &large()).unwrap();
    assert!(recovered.clean);
}

pub fn epoch_zero_comes_back() {
    let (disk, _) = five();
    let (log, _) = open(&disk, &large()).unwrap();
    assert_eq!(
        log.epochs()
            .end_offset_for(LeaderEpoch(0), log.log_end_offset()),
        Some(EpochEnd {
            epoch: LeaderEpoch(0),
            end: NextOffset(5)
        })
    );
}

pub fn snapshots_of_the_future() {
    let (disk, _) = five();
    let path = dir().join("00000000000000000009.snapshot");
    let file = now(disk.open(&path, OpenOptions::CREATE)).unwrap();
    let bytes = ottla_storage::format::producer_snapshot::encode([producer(8)].into_iter());
    now(file.write_at(0, vec![bytes])).unwrap();
    let (_, recovered) = open(&disk, &large()).unwrap();
    assert!(recovered.state.producers.is_empty());
}

fn producer(last: i64) -> ProducerRow {
    ProducerRow {
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(0),
        last_sequence: Sequence(last as i32),
        last_offset: Offset(last),
        offset_delta: 0,
        timestamp: TimestampMs(1),
        coordinator_epoch: -1,
        current_txn_first_offset: None,
    }
}

pub fn a_vote_that_is_being_written_stays() {
    let disk = MemDisk::default();
    drop(create(&disk, &config()));
    let vote = dir().join("quorum-state.tmp");
    now(disk.open(&vote, OpenOptions::CREATE)).unwrap();
    open(&disk, &config()).unwrap();
    assert!(now(disk.open(&vote, OpenOptions::READ)).is_ok());
}
