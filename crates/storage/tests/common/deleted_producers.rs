//! Checks that no crash loses the producers of deleted batches. `deleted_producers.rs` runs them as
//! they are, and `checks` with planted bugs.

use env::{Disk, Wall};
use storage::LogConfig;
use storage::tools::repair::{RepairOptions, repair};
use types::{NextOffset, Offset};

use super::disk::MemDisk;
use super::enumerator::{Run, each_crash, enumerate};
use super::{config, dir, now, open, storage};

const FIRST_SEGMENT: &str = "00000000000000000000.log";

fn one_batch() -> Run {
    let mut run = Run::new(LogConfig {
        segment_bytes: 4096,
        ..config()
    });
    run.append(1, 100, 0);
    run.flush(true);
    run.from = run.disk.op_count();
    run
}

fn roll(run: &mut Run) {
    let state = run.log.state.clone();
    run.log.roll(&state, Wall(0));
}

/// The judge recovers each disk twice. Seed `0xb100176` lost its producer in the second recovery.
pub fn crashes_while_an_emptied_segment_is_closed() {
    let mut run = one_batch();
    run.delete_before(1);
    roll(&mut run);
    run.flush(true);
    enumerate("emptied", run).unwrap();
}

/// A job that closes a segment replaces `log-state` before it writes any snapshot.
pub fn crashes_while_a_snapshot_waits() {
    let mut run = one_batch();
    run.delete_before(1);
    roll(&mut run);
    run.flush(true);
    // A crash came before the snapshot.
    now((run.disk).remove_file(&dir().join("00000000000000000001.snapshot"))).unwrap();
    run.kill();
    run.from = run.disk.op_count();
    run.log.apply_retention(Wall(0), NextOffset(1));
    run.append(1, 100, 0);
    roll(&mut run);
    run.flush(true);
    run.log.apply_retention(Wall(0), NextOffset(2));
    run.flush(true);
    assert_eq!(run.disk.read(&dir().join(FIRST_SEGMENT)), None);
    enumerate("waiting", run).unwrap();
}

/// A power loss can keep the later of two new names, and lose the earlier one.
pub fn crashes_while_a_segment_is_deleted_right_after_its_snapshot() {
    let mut run = one_batch();
    roll(&mut run);
    run.flush(true);
    run.delete_before(1);
    enumerate("deleted at once", run).unwrap();
}

/// Recovery closes a damaged segment, and an operator deletes its records.
pub fn a_damaged_segment_leaves_the_producers_of_its_sound_batches() {
    let mut run = one_batch();
    for _ in 0..2 {
        run.append(1, 600, 0);
        run.flush(true);
    }
    let path = dir().join(FIRST_SEGMENT);
    run.disk.damage(&path, |bytes| bytes[100] ^= 1);
    run.kill();
    let known = Vec::from_iter(run.log.state.producers.rows());
    assert_eq!(known.last().unwrap().last_offset, Offset(2));
    run.delete_before(3);
    assert_eq!(run.disk.read(&path), None);
    let (_, found) = open(&run.disk, &run.config).unwrap();
    assert_eq!(Vec::from_iter(found.state.producers.rows()), known);
}

/// The first of five segments is deleted, and both snapshots are after the second.
fn deleted_before_all_snapshots() -> Run {
    let mut run = one_batch();
    for _ in 0..4 {
        roll(&mut run);
        run.append(1, 100, 0);
        run.flush(true);
    }
    run.delete_before(1);
    assert_eq!(run.disk.read(&dir().join(FIRST_SEGMENT)), None);
    run
}

fn knows_the_first_batch(disk: &MemDisk, config: &LogConfig) -> Result<(), String> {
    let (_, found) = open(disk, config).map_err(|error| error.to_string())?;
    let rows = Vec::from_iter(found.state.producers.rows().map(|it| it.last_offset.0));
    match rows.iter().copied().eq(0..found.log_end.0) {
        true => Ok(()),
        false => Err(format!("the producers have the batches {rows:?}")),
    }
}

pub fn a_deep_truncation_keeps_the_producers_of_deleted_segments() {
    for end in [1, 2] {
        let run = deleted_before_all_snapshots();
        let from = run.disk.op_count();
        now(run.log.truncate(NextOffset(end))).unwrap();
        let judge = |disk: &MemDisk, _| knows_the_first_batch(disk, &run.config);
        each_crash("deep truncation", &run.disk, from, judge).unwrap();
    }
}

pub fn a_repair_that_rereads_keeps_the_producers_of_deleted_segments() {
    let Run { disk, config, .. } = deleted_before_all_snapshots();
    let options = RepairOptions {
        reread: true,
        ..RepairOptions::default()
    };
    now(repair(&disk, &dir(), config.clone(), Wall(0), options)).unwrap();
    knows_the_first_batch(&disk, &config).unwrap();
}
