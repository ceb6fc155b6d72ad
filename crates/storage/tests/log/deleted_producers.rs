//! Tests that no crash loses the producers of deleted batches.

use env::Disk;
use ottla_storage::names;
use records::{Codec, TransactionResult};
use types::{NextOffset, Offset};

use crate::common::compaction::{Model, SETTINGS};
use crate::common::ten::segment;
use crate::common::{config, deleted_producers, dir, flush, now, open};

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
    assert!(model.log.delete_records_before(Offset(2)));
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
