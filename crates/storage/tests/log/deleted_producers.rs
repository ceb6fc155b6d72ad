//! Tests that no crash loses the producers of deleted batches.

use std::path::Path;

use env::{Disk, Wall};
use ottla_storage::format::names;
use ottla_storage::tools::verify;
use records::{Codec, TransactionResult};
use types::{NextOffset, Offset};

use crate::common::compaction::{Model, SETTINGS};
use crate::common::ten::segment;
use crate::common::{MemDisk, config, deleted_producers, dir, flush, now, open};
use crate::salvage::give_up;

#[test]
fn crashes_while_an_emptied_segment_is_closed() {
    deleted_producers::crashes_while_an_emptied_segment_is_closed();
}

#[test]
fn crashes_while_a_snapshot_waits() {
    deleted_producers::crashes_while_a_snapshot_waits();
}

#[test]
fn crashes_while_a_segment_is_deleted_right_after_its_snapshot() {
    deleted_producers::crashes_while_a_segment_is_deleted_right_after_its_snapshot();
}

#[test]
fn a_damaged_segment_leaves_the_producers_of_its_sound_batches() {
    deleted_producers::a_damaged_segment_leaves_the_producers_of_its_sound_batches();
}

#[test]
fn a_deep_truncation_keeps_the_producers_of_deleted_segments() {
    deleted_producers::a_deep_truncation_keeps_the_producers_of_deleted_segments();
}

#[test]
fn a_repair_that_rereads_keeps_the_producers_of_deleted_segments() {
    deleted_producers::a_repair_that_rereads_keeps_the_producers_of_deleted_segments();
}

#[test]
fn a_segment_that_ends_before_the_log_start_leaves_no_transaction_open() {
    let mut model = Model::new(config(), SETTINGS);
    model.write(10, Codec::None, &[(0, Some(100))]);
    let before_marker = model.log.size_bytes() as usize;
    model.end(10, TransactionResult::Commit);
    flush(&mut model.log, true);
    assert!(model.log.maintenance().delete_records_before(Offset(2)));
    flush(&mut model.log, true);
    let disk = &model.disk;
    disk.damage(&segment(0), |bytes| bytes.truncate(before_marker));
    for name in [names::STATE, names::CLAIMS] {
        now(disk.remove_file(&dir().join(name))).unwrap();
    }
    let (_, found) = open(disk, &config()).unwrap();
    assert_eq!(found.log_end, NextOffset(2));
    assert_eq!(found.state.producers.open_transactions().next(), None);
}

/// Three segments with a batch of an idempotent producer each. The first `deleted` are deleted.
fn three_segments(deleted: i64) -> Model {
    let mut model = Model::new(config(), SETTINGS);
    for _ in 0..3 {
        model.write(1, Codec::None, &[(0, Some(100))]);
        let state = model.log.state.clone();
        model.log.roll(&state, Wall(0));
        flush(&mut model.log, true);
    }
    assert!(
        model
            .log
            .maintenance()
            .delete_records_before(Offset(deleted))
    );
    flush(&mut model.log, true);
    model
}

#[test]
fn the_loss_of_the_only_snapshot_of_deleted_batches_is_reported_until_a_repair() {
    let harms: [fn(&MemDisk, &Path); 3] = [
        |disk, path| disk.damage(path, |bytes| bytes[20] ^= 1),
        |disk, path| disk.unreadable(path, Some(0..512)),
        |disk, path| disk.remove(path),
    ];
    for (harm, is_clean) in harms.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut model = three_segments(3);
        model.restart(is_clean);
        let (disk, config) = (&model.disk, &model.config);
        harm(disk, &segment(3).with_extension(names::SNAPSHOT));
        for _ in 0..2 {
            assert!(!now(verify(disk, &dir())).unwrap().is_sound());
            let (log, found) = open(disk, config).unwrap();
            assert_eq!(log.lost_producers().map(|it| it.to), Some(NextOffset(3)));
            assert!(matches!(&found.alarms[..], [it] if it.contains("ottla log repair")));
            now(log.close()).unwrap();
        }
        assert!(give_up(disk, config, false).unwrap().given_up.producers);
        let (log, found) = open(disk, config).unwrap();
        assert_eq!((log.first_loss(), found.alarms), (None, vec![]));
    }
}

#[test]
fn a_damaged_snapshot_is_no_loss_while_its_batches_are_there() {
    let model = three_segments(2);
    (model.disk).damage(&segment(3).with_extension(names::SNAPSHOT), |it| {
        it[20] ^= 1
    });
    assert!(now(verify(&model.disk, &dir())).unwrap().is_sound());
    let (_, found) = open(&model.disk, &model.config).unwrap();
    assert_eq!(
        (found.alarms, found.state.producers.rows().count()),
        (vec![], 3)
    );
}

#[test]
fn a_log_without_its_state_keeps_the_producers_of_deleted_segments() {
    let model = three_segments(1);
    model.disk.remove(&dir().join(names::STATE));
    let (_, found) = open(&model.disk, &model.config).unwrap();
    assert_eq!(found.state.producers.rows().count(), 3);
}
