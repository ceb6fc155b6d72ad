//! Tests upkeep that runs beside writes and syncs.

use std::io::ErrorKind;

use env::Wall;
use ottla_storage::Goal;
use ottla_storage::Health;
use records::Codec;
use types::{NextOffset, Offset};

use crate::common;
use crate::common::compaction::{self, Alone, Model, SETTINGS};
use crate::common::enumerator::each_crash;
use crate::common::upkeep::{self, Busy};
use crate::common::{MemDisk, append, batch, config, create, dir, flush, now, open};

#[test]
fn crashes_while_records_are_committed() {
    upkeep::crashes_while_records_are_committed();
}

#[test]
fn no_segment_is_closed_meanwhile() {
    upkeep::no_segment_is_closed_meanwhile();
}

#[test]
fn the_start_is_never_after_the_durable_end() {
    upkeep::the_start_is_never_after_the_durable_end();
}

#[test]
fn a_job_repeats_what_has_failed() {
    upkeep::a_job_repeats_what_has_failed();
}

#[test]
fn a_disk_error_takes_the_log_offline() {
    let mut busy = Busy::new();
    let upkeep = busy.delete(1).unwrap();
    busy.fail(0, ErrorKind::Other, None);
    assert!(busy.log.jobs().finish_upkeep(now(upkeep)).error.is_some());
    assert_eq!(busy.log.health(), Health::Offline);
}

#[test]
fn a_checkpoint_comes_after_the_sync_of_its_segment() {
    let active = dir().join("00000000000000000002.log");
    let is_synced = |it: &Busy| it.node.lose_power().read(&active) == it.node.disk.read(&active);
    // More commits can make the journal sync the segment.
    for commits in [0, 1] {
        let mut busy = Busy::new();
        busy.log.checkpoint(0);
        let (from, upkeep) = (
            busy.node.disk.op_count(),
            busy.log.jobs().start_upkeep().unwrap(),
        );
        assert!(!is_synced(&busy));
        (0..commits).for_each(|_| busy.commit());
        busy.finish(upkeep);
        assert!(is_synced(&busy));
        busy.crash_from(from);
    }
}

#[test]
fn crashes_while_a_compacted_segment_is_placed_after_later_commits() {
    let mut model = Model::new(config(), SETTINGS);
    while model.log.segments() < 5 {
        model.write(1, Codec::None, &[(1, Some(200)), (2, Some(200))]);
    }
    let mut pass = model.start(1 << 20).unwrap();
    let replacement = now(pass.next(&Alone)).unwrap().unwrap();
    assert!(model.log.maintenance().replace_segments(replacement));
    let upkeep = model.log.jobs().start_upkeep().unwrap();
    model.write(1, Codec::None, &[(3, Some(100))]);
    flush(&mut model.log, false);
    let sync = model.log.jobs().start_sync(true).unwrap();
    let end = model.log.finish_sync(now(sync)).durable;
    assert_eq!(end, model.log.log_end_offset());
    let from = model.disk.op_count();
    assert_eq!(model.log.jobs().finish_upkeep(now(upkeep)).error, None);
    assert_eq!(segment_files(&model.disk), model.log.segments());
    let judge = |disk: &MemDisk, _| {
        let (log, recovered) = open(disk, &config()).unwrap();
        assert_eq!((recovered.log_end, recovered.alarms), (end, Vec::new()));
        compaction::check(&log, &model)
    };
    each_crash("compacted", &model.disk, from, judge).unwrap();
}

#[test]
fn a_kill_and_a_power_loss_during_a_deletion() {
    upkeep::a_kill_and_a_power_loss_during_a_deletion();
}

#[test]
fn a_kill_and_a_power_loss_during_a_compaction() {
    upkeep::a_kill_and_a_power_loss_during_a_compaction();
}

#[test]
fn a_repaired_snapshot_stays() {
    upkeep::a_repaired_snapshot_stays();
}

#[test]
fn deletion_keeps_up_if_each_job_closes_segments() {
    let disk = MemDisk::default();
    let mut log = create(&disk, &config());
    for _ in 0..20 {
        for seed in 0..3 {
            append(&mut log, &batch(seed, 1, 5_000, 100), 0);
        }
        let end = log.durable_end().position();
        log.maintenance().delete_records_before(end);
        let job = log.jobs().start_job(Goal::Sync).unwrap();
        assert_eq!(log.finish_job(now(job)).error, None);
    }
    assert!(segment_files(&disk) <= 7);
}

/// The records of the first segment were deleted while it was active.
fn with_an_emptied_segment() -> (MemDisk, common::Log<MemDisk>) {
    let disk = MemDisk::default();
    let mut log = create(&disk, &config());
    append(&mut log, &batch(1, 1, 5_000, 100), 0);
    flush(&mut log, true);
    assert!(log.maintenance().delete_records_before(Offset(1)));
    flush(&mut log, true);
    append(&mut log, &batch(2, 1, 5_000, 100), 0);
    flush(&mut log, true);
    assert_eq!(segment_files(&disk), 2);
    (disk, log)
}

#[test]
fn a_start_after_a_clean_stop_deletes_an_emptied_segment() {
    let (disk, log) = with_an_emptied_segment();
    now(log.close()).unwrap();
    assert!(open(&disk, &config()).unwrap().1.clean);
    assert_eq!(segment_files(&disk), 1);
}

#[test]
fn retention_deletes_an_emptied_segment() {
    let (disk, mut log) = with_an_emptied_segment();
    log.apply_retention(Wall(100), NextOffset(2));
    flush(&mut log, true);
    assert_eq!(segment_files(&disk), 1);
    assert_eq!(open(&disk, &config()).unwrap().1.log_end, NextOffset(2));
}

fn segment_files(disk: &MemDisk) -> usize {
    let names = disk.names(&dir());
    names.iter().filter(|it| it.ends_with(".log")).count()
}
