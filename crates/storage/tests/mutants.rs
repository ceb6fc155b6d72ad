//! For each planted bug, one check must fail. Without a planted bug, all checks must pass. Run it
//! with `--features mutants`.
#![cfg(feature = "mutants")]
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod common;

use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use common::compaction::{self, Model};
use common::enumerator::{Run, enumerate};
use common::{
    Fail, Log, MemDisk, Op, append, batch, config, create, dir, flush, identity, now, open,
    read_all,
};
use common::{follower, journal, metadata_log};
use env::{Disk, File, OpenOptions, Wall};
use futures_util::FutureExt;
use ottla_storage::dir::LogDir;
use ottla_storage::placement::{Assignment, DataDir};
use ottla_storage::{
    AppendError, Health, JobError, LogConfig, LogIdentity, Logs, ReadAhead, ReadError, Reserve,
};
use partition::{EpochEnd, ProducerRow};
use proptest::test_runner::{Config as ProptestConfig, TestCaseError, TestRng, TestRunner};
use records::{BatchBuilder, BatchHeader, Codec, TransactionResult};
use types::{
    BrokerId, LeaderEpoch, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs,
    Uuid,
};

type Check = fn();

const MUTANTS: &[(&str, Check)] = &[
    ("CMP-01", markers_outlive_their_batches),
    ("CMP-02", compacted_histories),
    ("CMP-03", markers_outlive_their_batches),
    ("CMP-04", compacted_histories),
    ("CMP-05", tombstones_go_in_the_end),
    ("CMP-06", follower::records_after_a_truncation_are_dirty),
    ("CMP-08", compacted_histories),
    ("CMP-11", compacted_histories),
    ("CMP-13", compacted_histories),
    ("CMP-14", compacted_histories),
    ("CMP-16", retention_stops_at_the_high_watermark),
    ("CMP-18", what_was_deleted_is_not_replaced),
    ("CMP-19", compacted_histories),
    ("CMP-20", crashes_while_deleting),
    ("JRN-claim", journal::crashes_while_the_journal_refuses),
    (
        "JRN-copy",
        journal::each_block_of_the_journal_can_be_damaged,
    ),
    ("JRN-failed", journal::a_failed_sync_is_not_forgotten),
    ("JRN-floor", journal::truncated_batches_do_not_come_back),
    (
        "JRN-new-log",
        journal::a_new_log_does_not_get_the_batches_of_a_deleted_one,
    ),
    ("JRN-reuse", journal::crashes_while_the_ring_turns),
    (
        "JRN-settle",
        journal::a_log_settles_before_its_state_changes,
    ),
    ("JRN-skip", journal::entries_are_outdated_without_the_claims),
    ("OWN-19df9", a_log_in_a_failed_directory_gets_no_second_copy),
    (
        "OWN-1afff",
        a_batch_that_is_larger_than_a_segment_gets_its_own,
    ),
    ("OWN-256", a_deleted_topic_is_not_opened_late),
    ("OWN-4a8e4", a_failed_write_gets_more_of_the_reserve),
    ("OWN-4baa7", a_half_created_log_is_deleted),
    ("OWN-6637e", metadata_log::power_losses_are_no_damage),
    ("OWN-854", a_vote_that_is_being_written_stays),
    ("OWN-acae1", metadata_log::no_topic_serves_its_first_block),
    (
        "OWN-replay",
        a_transaction_whose_marker_is_skipped_is_not_served,
    ),
    ("REP-30/b", follower::crashes_while_truncating),
    ("STO-01", torn_tails_of_unsynced_writes),
    ("STO-01/b", garbage_in_the_last_acknowledged_batch),
    ("STO-01/c", a_flipped_bit_is_not_served),
    ("STO-01/d", a_damaged_last_sector_is_no_torn_tail),
    ("STO-03", a_flipped_bit_does_not_shorten_the_log),
    ("STO-05", a_damaged_state_is_not_an_empty_log),
    ("STO-06", the_marker_goes_before_the_first_write),
    ("STO-07", no_marker_after_a_failure),
    ("STO-08", crashes_of_synced_batches),
    ("STO-10", epoch_zero_comes_back),
    ("STO-11", snapshots_of_appends_taken_back),
    ("STO-13", appends_to_a_failed_log),
    ("STO-13/b", a_failed_sync_is_not_tried_again),
    ("STO-14", snapshots_of_the_future),
    ("STO-15", indexes_after_appends_taken_back),
    ("STO-17", offsets_far_from_the_base),
    ("STO-18", reads_stop_at_their_limit),
    ("STO-20", appends_continue_the_log),
    ("STO-22", another_topic_of_the_same_name),
    ("STO-22/b", a_batch_of_another_partition),
    ("STO-22/c", recovery_refuses_a_batch_that_fits),
    ("STO-22/d", a_block_of_another_partition_is_not_served),
    ("STO-22/e", a_batch_read_ahead_of_another_partition),
    ("STO-22/f", a_topic_made_anew_waits_for_the_old_one),
    ("STO-25/b", follower::crashes_while_truncating),
    ("STO-25/c", follower::reads_that_race_a_truncation),
    ("STO-27/b", follower::crashes_while_fetching_gaps),
    ("STO-28", no_offset_is_given_out_twice),
    ("STO-30", follower::a_compaction_that_races_a_truncation),
    ("STO-31", an_unreadable_place_is_not_the_end),
    ("STO-31/b", an_unreadable_snapshot_keeps_no_log_closed),
    ("STO-32", another_nodes_disk),
    ("STO-33", crashes_while_rolling),
    ("STO-33/b", follower::crashes_while_truncating),
    ("STO-35", crashes_of_unsynced_batches),
    ("STO-36", crashes_while_deleting),
    ("STO-40", refused_batches_do_not_come_back),
    ("STO-45", a_clean_stop_is_believed),
    ("STO-48", crashes_of_synced_batches),
    (
        "STO-checkpoint",
        common::checkpoints::crashes_around_checkpoints,
    ),
    (
        "STO-checkpoint/b",
        common::checkpoints::damage_in_the_block_of_a_checkpoint,
    ),
];

#[test]
fn every_planted_bug_is_found() {
    let fails = |check: &Check| catch_unwind(AssertUnwindSafe(check)).is_err();
    let (mut control, mut missed) = (Vec::new(), Vec::new());
    for (name, check) in MUTANTS {
        types::mutants::activate(None);
        if fails(check) {
            control.push(*name);
        }
        types::mutants::activate(Some(name));
        if !fails(check) {
            missed.push(*name);
        }
        types::mutants::activate(None);
    }
    assert!(
        control.is_empty(),
        "found where nothing was planted: {control:?}"
    );
    assert!(missed.is_empty(), "not found: {missed:?}");
}

fn compacted_histories() {
    let config = ProptestConfig {
        cases: 200,
        max_shrink_iters: 0,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let rng = TestRng::deterministic_rng(config.rng_algorithm);
    let histories = proptest::collection::vec(compaction::step(), 1..100);
    let judged = TestRunner::new_with_rng(config, rng).run(&histories, |steps| {
        compaction::run(&steps, compaction::small()).map_err(TestCaseError::fail)
    });
    judged.unwrap();
}

/// Without its marker, a committed transaction would still be open, and the next abort of its
/// producer would include it.
fn markers_outlive_their_batches() {
    let mut model = Model::new(compaction::small(), compaction::SETTINGS);
    let fill = |model: &mut Model, from: u8| {
        // These records stay, so the segments are not merged. One key is the same as a marker's.
        for key in from..from + 10 {
            model.write(0, Codec::None, &[(key, Some(250)), (5, Some(1))]);
        }
    };
    model.write(10, Codec::None, &[(1, Some(250))]);
    fill(&mut model, 10);
    model.end(10, TransactionResult::Commit);
    for from in [20, 30, 40] {
        fill(&mut model, from);
        model.compact(1 << 20).unwrap();
        model.time += 1_100;
    }
    model.write(10, Codec::None, &[(2, Some(250))]);
    model.end(10, TransactionResult::Abort);
    fill(&mut model, 50);
    model.compact(1 << 20).unwrap();
    model.check().unwrap();
}

fn tombstones_go_in_the_end() {
    let mut model = Model::new(compaction::small(), compaction::SETTINGS);
    model.write(0, Codec::None, &[(1, None)]);
    for _ in 0..4 {
        for _ in 0..20 {
            model.write(0, Codec::None, &[(2, Some(50))]);
        }
        model.compact(1 << 20).unwrap();
        model.time += 600;
    }
    let seen = compaction::read(&model.log, model.stable(), false).unwrap();
    assert!(!seen.records.contains_key(&0));
}

fn what_was_deleted_is_not_replaced() {
    let mut model = Model::new(compaction::small(), compaction::SETTINGS);
    for _ in 0..40 {
        model.write(0, Codec::None, &[(2, Some(50))]);
    }
    let mut pass = model.start(1 << 20).unwrap();
    let replacement = now(pass.next(&compaction::Alone)).unwrap().unwrap();
    assert!(model.log.delete_records_before(Offset(30)));
    flush(&mut model.log, true).unwrap();
    assert!(!model.log.replace_segments(replacement));
    flush(&mut model.log, true).unwrap();
    model.start = 30;
    model.check().unwrap();
}

fn retention_stops_at_the_high_watermark() {
    let mut log = create(
        &MemDisk::default(),
        &LogConfig {
            segment_bytes: 1000,
            retention_ms: 10,
            ..config()
        },
    );
    for i in 0..6 {
        append(&mut log, &batch(i, 1, 900, 100), 0);
    }
    flush(&mut log, true).unwrap();
    let kept = log.apply_retention(Wall(1_000), NextOffset(3));
    assert_eq!(kept.log_start, Offset(3));
}

fn large() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    }
}

fn judged(name: &str, run: Run) {
    enumerate(name, run).unwrap_or_else(|error| panic!("{error}"));
}

fn crashes_of_synced_batches() {
    let mut run = Run::new(config());
    for _ in 0..2 {
        run.append(1, 300, 0);
        run.flush(true);
    }
    judged("synced", run);
}

fn crashes_of_unsynced_batches() {
    let mut run = Run::new(config());
    run.append(1, 300, 0);
    run.flush(false);
    run.append(1, 300, 0);
    run.flush(false);
    judged("unsynced", run);
}

fn torn_tails_of_unsynced_writes() {
    let mut run = Run::new(config());
    run.append(1, 300, 0);
    run.flush(true);
    run.append(2, 900, 0);
    run.flush(false);
    judged("torn", run);
}

fn crashes_while_rolling() {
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

fn crashes_while_deleting() {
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

/// Five acknowledged batches in one segment.
fn five() -> (MemDisk, Vec<Vec<u8>>) {
    let disk = MemDisk::default();
    let mut log = create(&disk, &large());
    let mut all = Vec::new();
    for i in 0..5 {
        all.push(append(&mut log, &batch(i, 1, 600, 100), 0).2);
        assert_eq!(
            flush(&mut log, true).unwrap().durable,
            NextOffset(i as i64 + 1)
        );
    }
    (disk, all)
}

fn segment() -> std::path::PathBuf {
    dir().join("00000000000000000000.log")
}

fn garbage_in_the_last_acknowledged_batch() {
    let (disk, all) = five();
    let at = all[..4].concat().len();
    disk.damage(&segment(), |bytes| bytes[at + 100..at + 400].fill(0xee));
    let (log, recovered) = open(&disk, &large()).unwrap();
    assert_eq!(
        (log.log_end_offset(), recovered.torn_bytes),
        (NextOffset(5), 0)
    );
}

fn a_damaged_last_sector_is_no_torn_tail() {
    let (disk, mut all) = five();
    let (mut log, _) = open(&disk, &large()).unwrap();
    // Write first and sync separately, so that the claim is made after the write.
    for (number, sync) in [(5, true), (6, false)] {
        all.push(append(&mut log, &batch(number, 1, 300, 100), 0).2);
        flush(&mut log, sync).unwrap();
    }
    let sync = log.start_sync().unwrap();
    assert_eq!(log.finish_sync(now(sync)).durable, NextOffset(7));
    disk.damage(&segment(), |bytes| bytes[all.concat().len() - 1] ^= 1);
    let (log, recovered) = open(&disk, &large()).unwrap();
    assert_eq!(
        (log.log_end_offset(), recovered.faulty.len()),
        (NextOffset(7), 1)
    );
}

fn a_flipped_bit_does_not_shorten_the_log() {
    let (disk, all) = five();
    disk.damage(&segment(), |bytes| bytes[all[0].len() + 100] ^= 1);
    let (log, recovered) = open(&disk, &large()).unwrap();
    assert_eq!(
        (log.log_end_offset(), recovered.faulty.len()),
        (NextOffset(5), 1)
    );
}

fn a_flipped_bit_is_not_served() {
    let (disk, all) = five();
    let (log, _) = open(&disk, &large()).unwrap();
    disk.damage(&segment(), |bytes| bytes[all[0].len() + 100] ^= 1);
    let read = now(log.read(Offset(1), NextOffset(2), 1, true).unwrap().run());
    assert!(matches!(read, Err(ReadError::Faulty { .. })));
}

fn no_offset_is_given_out_twice() {
    let (disk, all) = five();
    let at = all[..4].concat().len();
    disk.damage(&segment(), |bytes| bytes[at + 100..at + 400].fill(0xee));
    let (mut log, _) = open(&disk, &large()).unwrap();
    let (base, _, _) = append(&mut log, &batch(9, 1, 10, 1), 1);
    assert_eq!(base, Offset(5));
}

fn a_damaged_state_is_not_an_empty_log() {
    let (disk, all) = five();
    disk.damage(&dir().join("log-state"), |bytes| bytes[30] ^= 1);
    let (log, _) = open(&disk, &large()).unwrap();
    assert_eq!(log.log_end_offset(), NextOffset(5));
    assert!(read_all(&log, Offset(0), 1000).unwrap() == all.concat());
    // Deleted records must not return.
    let disk = MemDisk::default();
    let small = LogConfig {
        segment_bytes: 2000,
        ..config()
    };
    let mut log = create(&disk, &small);
    for i in 0..6 {
        append(&mut log, &batch(i, 1, 900, 100), 0);
    }
    flush(&mut log, true).unwrap();
    log.delete_records_before(Offset(4));
    flush(&mut log, true).unwrap();
    disk.damage(&dir().join("log-state"), |bytes| bytes[30] ^= 1);
    let (log, _) = open(&disk, &small).unwrap();
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset()),
        (Offset(4), NextOffset(6))
    );
}

fn the_marker_goes_before_the_first_write() {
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

fn a_clean_stop_is_believed() {
    let (disk, _) = five();
    let (log, _) = open(&disk, &large()).unwrap();
    now(log.close()).unwrap();
    let (_, recovered) = open(&disk, &large()).unwrap();
    assert!(recovered.clean);
}

fn failing_sync() -> (MemDisk, Log<MemDisk>, JobError) {
    let (disk, _) = five();
    let (mut log, _) = open(&disk, &large()).unwrap();
    append(&mut log, &batch(9, 1, 600, 1), 1);
    disk.drop_on_failed_sync(true);
    let only = Some("sync");
    disk.fail(Some(Fail {
        from: 1,
        count: 1 << 40,
        kind: ErrorKind::Other,
        partial: false,
        only,
    }));
    let error = flush(&mut log, true).unwrap().error.unwrap();
    disk.fail(None);
    (disk, log, error)
}

fn no_marker_after_a_failure() {
    let (disk, log, _) = failing_sync();
    assert!(now(log.close()).is_err());
    assert_eq!(disk.read(&dir().join("clean-shutdown")), None);
}

fn appends_to_a_failed_log() {
    let (_, mut log, _) = failing_sync();
    let bytes = batch(1, 1, 10, 0);
    let header = BatchHeader::parse(&bytes).unwrap();
    let base = log.log_end_offset().position();
    let refused = log.append(&bytes, &header, base, LeaderEpoch(9), Wall(0));
    assert_eq!(refused, Err(AppendError::Offline));
}

fn a_failed_sync_is_not_tried_again() {
    let (_, mut log, error) = failing_sync();
    assert!(matches!(error, JobError::Failed { .. }));
    assert_eq!(log.health(), Health::Offline);
    assert!(log.start_job(true).is_none());
    assert_eq!(log.durable_end(), NextOffset(5));
}

fn epoch_zero_comes_back() {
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

fn snapshots_of_appends_taken_back() {
    let (disk, _) = five();
    let config = LogConfig {
        segment_bytes: 110_000,
        ..large()
    };
    let (mut log, _) = open(&disk, &config).unwrap();
    // A batch of a producer, and one that does not fit into the segment.
    let mut builder =
        BatchBuilder::new(Codec::None).producer(ProducerId(1), ProducerEpoch(0), Sequence(0));
    builder.append(TimestampMs(1), None, Some(&[7; 100_000]), &[]);
    append(&mut log, &builder.build(), 1);
    append(&mut log, &batch(8, 1, 10_000, 1), 1);
    assert_eq!(log.segments(), 2);
    disk.set_capacity(Some(0));
    assert_eq!(
        flush(&mut log, true).unwrap().rolled_back,
        Some(NextOffset(5))
    );
    disk.set_capacity(None);
    for i in 0..2 {
        // The first try makes the log check the free space.
        let bytes = batch(20 + i, 1, 50, 1);
        let header = BatchHeader::parse(&bytes).unwrap();
        let base = log.log_end_offset().position();
        let _ = log.append(&bytes, &header, base, LeaderEpoch(1), Wall(0));
        flush(&mut log, true);
    }
    assert_eq!(log.durable_end(), NextOffset(6));
    now(log.close()).unwrap();
    let (_, recovered) = open(&disk, &config).unwrap();
    assert!(
        recovered.state.producers.is_empty(),
        "no producer wrote what is in the log"
    );
}

fn a_topic_made_anew_waits_for_the_old_one() {
    let logs = Logs::new(MemDisk::default(), "/data".into(), 1000);
    let open = |topic: u8| {
        let topic_id = Uuid([topic; 16]);
        let identity = LogIdentity {
            topic_id,
            ..identity()
        };
        logs.open(identity, config(), Wall(0))
    };
    let _old = now(open(1)).unwrap();
    assert!(open(2).now_or_never().is_none());
}

fn snapshots_of_the_future() {
    let (disk, _) = five();
    let path = dir().join("00000000000000000009.snapshot");
    let file = now(disk.open(&path, OpenOptions::CREATE)).unwrap();
    let bytes = ottla_storage::producer_snapshot::encode(&[producer(8)]);
    now(file.write_at(0, vec![bytes])).unwrap();
    let (_, recovered) = open(&disk, &large()).unwrap();
    assert!(recovered.state.producers.is_empty());
}

fn indexes_after_appends_taken_back() {
    let disk = MemDisk::default();
    let config = LogConfig {
        index_interval_bytes: 0,
        ..large()
    };
    let mut log = create(&disk, &config);
    let mut all = Vec::new();
    for i in 0..3 {
        all.push(append(&mut log, &batch(i, 1, 300, 1), 0).2);
    }
    flush(&mut log, true).unwrap();
    for i in 0..5 {
        append(&mut log, &batch(10 + i, 1, 20_000, 500), 0);
    }
    disk.set_capacity(Some(0));
    assert_eq!(
        flush(&mut log, true).unwrap().rolled_back,
        Some(NextOffset(3))
    );
    disk.set_capacity(None);
    let bytes = batch(20, 1, 900, 2);
    let header = BatchHeader::parse(&bytes).unwrap();
    let refused = log.append(&bytes, &header, Offset(3), LeaderEpoch(0), Wall(0));
    assert_eq!(refused, Err(AppendError::Full));
    flush(&mut log, true);
    for i in 0..5 {
        all.push(append(&mut log, &batch(30 + i, 1, 900, 2), 0).2);
    }
    flush(&mut log, true).unwrap();
    for (offset, stored) in all.iter().enumerate() {
        let plan = log
            .read(Offset(offset as i64), NextOffset(8), 1, true)
            .unwrap();
        assert!(
            now(plan.run()).unwrap().chunks.concat() == *stored,
            "offset {offset}"
        );
    }
    let end = log.log_end_offset();
    let found = now(log
        .offset_for_timestamp(TimestampMs(3), end, 1 << 20)
        .unwrap()
        .run());
    assert_eq!(found, Ok(None));
}

fn offsets_far_from_the_base() {
    let disk = MemDisk::default();
    let config = LogConfig {
        index_interval_bytes: 0,
        ..large()
    };
    let mut log = create(&disk, &config);
    let mut many = BatchBuilder::new(Codec::None);
    for _ in 0..70_000 {
        many.append(TimestampMs(1), None, None, &[]);
    }
    append(&mut log, &many.build(), 0);
    let mut all = Vec::new();
    for i in 0..20 {
        all.push(append(&mut log, &batch(i, 1, 100, 1), 0).2);
    }
    flush(&mut log, true).unwrap();
    for (i, stored) in all.iter().enumerate() {
        let plan = log
            .read(Offset(70_000 + i as i64), NextOffset(70_020), 1, true)
            .unwrap();
        assert!(
            now(plan.run()).unwrap().chunks.concat() == *stored,
            "record {i}"
        );
    }
    let index = disk.read(&dir().join("00000000000000000000.index"));
    assert_eq!(index, None, "written when the segment is closed");
    now(log.close()).unwrap();
    let found = now(ottla_storage::tools::verify(&disk, &dir())).unwrap();
    assert_eq!(found.findings, []);
}

fn reads_stop_at_their_limit() {
    let (disk, all) = five();
    let (log, _) = open(&disk, &large()).unwrap();
    let plan = log.read(Offset(0), NextOffset(2), 1 << 20, true).unwrap();
    assert!(now(plan.run()).unwrap().chunks.concat() == all[..2].concat());
}

fn appends_continue_the_log() {
    let (disk, _) = five();
    let (mut log, _) = open(&disk, &large()).unwrap();
    let bytes = batch(1, 1, 10, 0);
    let header = BatchHeader::parse(&bytes).unwrap();
    let twice = log.append(&bytes, &header, Offset(4), LeaderEpoch(9), Wall(0));
    assert!(matches!(twice, Err(AppendError::OutOfOrder { .. })));
}

fn another_topic_of_the_same_name() {
    let (disk, _) = five();
    let other = LogIdentity {
        topic_id: Uuid([9; 16]),
        ..identity()
    };
    assert!(now(Log::open(disk, dir(), other, large(), Wall(0))).is_err());
}

fn a_batch_of_another_partition() {
    let config = LogConfig {
        index_interval_bytes: 0,
        ..large()
    };
    let disk = MemDisk::default();
    let mut log = create(&disk, &config);
    let first = append(&mut log, &batch(1, 1, 600, 100), 0).2;
    for i in 0..3 {
        append(&mut log, &batch(2 + i, 1, 600, 100), 0);
    }
    flush(&mut log, true).unwrap();
    let foreign = common::stored(&batch(77, 1, 600, 100), Offset(1), 0);
    disk.damage(&segment(), |bytes| {
        bytes[first.len()..first.len() + foreign.len()].copy_from_slice(&foreign);
    });
    let read = now(log.read(Offset(1), NextOffset(4), 1, true).unwrap().run());
    assert!(matches!(read, Err(ReadError::Faulty { .. })));
}

fn recovery_refuses_a_batch_that_fits() {
    let (disk, _) = five();
    let foreign = common::stored(&batch(77, 1, 600, 100), Offset(0), 0);
    disk.damage(&segment(), |bytes| {
        bytes[..foreign.len()].copy_from_slice(&foreign)
    });
    let (log, _) = open(&disk, &large()).unwrap();
    assert!(log.read(Offset(0), NextOffset(5), 1, true).is_err());
}

fn a_block_of_another_partition_is_not_served() {
    let (disk, all) = five();
    let stray: Vec<u8> = (0..20)
        .flat_map(|i| common::stored(&batch(77 + i, 1, 200, 100), Offset(i as i64), 0))
        .collect();
    disk.damage(&segment(), |bytes| {
        bytes[..2560].copy_from_slice(&stray[..2560]);
    });
    let (log, _) = open(&disk, &large()).unwrap();
    for (offset, stored) in (0..).map(Offset).zip(&all) {
        if let Ok(read) = log.read(offset, NextOffset(5), 1, true) {
            assert_eq!(now(read.run()).unwrap().chunks.concat(), *stored);
        }
    }
}

fn a_batch_read_ahead_of_another_partition() {
    let ahead = ReadAhead::new(1 << 20, 4096);
    for seed in [1, 2] {
        let mut log = create(&MemDisk::default(), &large());
        let stored = [0, 1].map(|_| append(&mut log, &batch(seed, 1, 600, 100), 0).2);
        flush(&mut log, true).unwrap();
        // More batches, so that the first piece is complete.
        for i in 0..20 {
            append(&mut log, &batch(i, 1, 600, 100), 0);
        }
        flush(&mut log, true).unwrap();
        for (at, stored) in (0..).zip(stored) {
            let plan = log.read(Offset(at), NextOffset(20), 700, true).unwrap();
            assert_eq!(now(plan.run_ahead(&ahead)).unwrap().chunks, [stored]);
        }
    }
}

fn an_unreadable_snapshot_keeps_no_log_closed() {
    let disk = MemDisk::default();
    let mut log = create(&disk, &config());
    for i in 0..20 {
        append(&mut log, &batch(i, 1, 600, 100), 0);
    }
    flush(&mut log, true).unwrap();
    let names = disk.names(&dir());
    let newest = names.iter().rfind(|name| name.ends_with(".snapshot"));
    disk.unreadable(&dir().join(newest.unwrap()), Some(0..1));
    assert!(open(&disk, &config()).is_ok());
}

fn an_unreadable_place_is_not_the_end() {
    // One acknowledged job without a later one that confirms it.
    let disk = MemDisk::default();
    let mut log = create(&disk, &large());
    append(&mut log, &batch(1, 1, 600, 100), 0);
    assert_eq!(flush(&mut log, true).unwrap().durable, NextOffset(1));
    let calls = {
        let disk = disk.copy();
        open(&disk, &large()).unwrap();
        disk.calls()
    };
    for from in 1..=calls {
        let disk = disk.copy();
        let only = Some("read");
        disk.fail(Some(Fail {
            from,
            count: 4,
            kind: ErrorKind::Other,
            partial: false,
            only,
        }));
        let opened = open(&disk, &large());
        disk.fail(None);
        if let Ok((log, recovered)) = opened {
            assert_eq!(
                (log.log_end_offset(), recovered.torn_bytes),
                (NextOffset(1), 0)
            );
        }
    }
}

fn another_nodes_disk() {
    let disk = MemDisk::default();
    let ids = [Uuid([3; 16]), Uuid([4; 16])];
    let path = std::path::PathBuf::from("/data");
    now(LogDir::open(&disk, path.clone(), BrokerId(1), None, ids)).unwrap();
    now(LogDir::open(&disk, path.clone(), BrokerId(1), None, ids)).unwrap();
    assert!(now(LogDir::open(&disk, path, BrokerId(2), None, ids)).is_err());
}

fn refused_batches_do_not_come_back() {
    let disk = MemDisk::default();
    let mut log = create(&disk, &large());
    append(&mut log, &batch(1, 1, 900, 1), 0);
    flush(&mut log, true).unwrap();
    // A batch that ends at a block boundary, one after it, and one that does not fit on the disk.
    let room = 4096 - log.size_bytes() as usize;
    let sized = |seed: u64, size: usize| -> Bytes {
        let fitting = |value: usize| Some(batch(seed, 1, value, 1)).filter(|b| b.len() == size);
        (size - 90..size)
            .find_map(fitting)
            .expect("a value of some length gives this size")
    };
    append(&mut log, &sized(2, room), 0);
    append(&mut log, &sized(3, 1000), 0);
    append(&mut log, &sized(4, 9000), 0);
    let only = Some("write");
    let from = disk.calls() + 1;
    disk.fail(Some(Fail {
        from,
        count: 9,
        kind: ErrorKind::StorageFull,
        partial: true,
        only,
    }));
    assert_eq!(
        flush(&mut log, true).unwrap().rolled_back,
        Some(NextOffset(1))
    );
    disk.fail(None);
    let again = sized(5, room);
    let header = BatchHeader::parse(&again).unwrap();
    let full = log.append(&again, &header, Offset(1), LeaderEpoch(0), Wall(0));
    assert_eq!(full, Err(AppendError::Full));
    flush(&mut log, true);
    append(&mut log, &again, 0);
    flush(&mut log, false).unwrap();
    let (log, _) = open(&disk, &large()).unwrap();
    assert_eq!(log.log_end_offset(), NextOffset(2));
}

fn a_deleted_topic_is_not_opened_late() {
    let disk = MemDisk::default();
    now(disk.create_dir_all("/data".as_ref())).unwrap();
    let logs = Logs::new(disk, "/data".into(), 1000);
    let successor = LogIdentity {
        topic_id: Uuid([99; 16]),
        ..identity()
    };
    logs.set_owner(&successor.topic, successor.topic_partition());
    assert!(now(logs.open(identity(), config(), Wall(0))).is_err());
}

fn a_vote_that_is_being_written_stays() {
    let disk = MemDisk::default();
    drop(create(&disk, &config()));
    let vote = dir().join("quorum-state.tmp");
    now(disk.open(&vote, OpenOptions::CREATE)).unwrap();
    open(&disk, &config()).unwrap();
    assert!(now(disk.open(&vote, OpenOptions::READ)).is_ok());
}

/// Another program takes all that the reserve frees.
fn a_failed_write_gets_more_of_the_reserve() {
    let disk = MemDisk::default();
    drop(create(&disk, &config()));
    let mut reserve = now(Reserve::open(disk.clone(), "/data".as_ref(), 64 << 10));
    let freed_kib = [false, false, true, true, true, true].map(|ran_out| {
        disk.set_free(0);
        now(reserve.look(ran_out)).unwrap().free >> 10
    });
    assert_eq!(freed_kib, [32, 0, 16, 8, 4, 0]);
}

fn a_half_created_log_is_deleted() {
    let disk = MemDisk::default();
    now(disk.create_dir_all(&dir())).unwrap();
    let logs = Logs::new(disk.clone(), "/data".into(), 1000);
    now(logs.delete_closed(&identity())).unwrap();
    assert!(now(disk.list("/data".as_ref())).unwrap().is_empty());
}

fn a_batch_that_is_larger_than_a_segment_gets_its_own() {
    let config = LogConfig {
        segment_bytes: 1000,
        ..config()
    };
    let mut log = create(&MemDisk::default(), &config);
    for size in [100, 2000, 100] {
        append(&mut log, &batch(1, 1, size, 5), 2);
    }
    assert_eq!(flush(&mut log, true).unwrap().durable, NextOffset(3));
    assert_eq!(log.segments(), 3);
}

fn a_log_in_a_failed_directory_gets_no_second_copy() {
    let dirs = [("/data", Some(Uuid([7; 16]))), ("/failed", None)];
    let dirs = dirs.map(|(path, id)| DataDir::new(path.into(), id));
    let logs = Logs::in_dirs(MemDisk::default(), dirs.into(), 1000);
    let place = |working_dirs| now(logs.place(&identity(), Assignment::Unknown { working_dirs }));
    assert!(place(2).is_err());
    // The controller knew of the failure when it assigned this replica, so it is new.
    place(1).unwrap();
}

/// Without snapshots, the producers are replayed from a segment with a damaged abort marker.
fn a_transaction_whose_marker_is_skipped_is_not_served() {
    let config = LogConfig {
        segment_bytes: 1200,
        index_interval_bytes: 0,
        ..config()
    };
    // In the header of the marker, and in its record.
    for (byte, is_clean) in [(17, false), (70, false), (17, true)] {
        let mut model = Model::new(config.clone(), compaction::SETTINGS);
        model.write(0, Codec::None, &[(0, Some(100))]);
        model.write(10, Codec::None, &[(1, Some(100))]);
        let at = model.log.size_bytes() as usize + byte;
        model.end(10, TransactionResult::Abort);
        for key in 2..12 {
            model.write(0, Codec::None, &[(key, Some(250))]);
        }
        flush(&mut model.log, true);
        if is_clean {
            now(model.log.take().close()).unwrap();
        }
        let disk = &model.disk;
        for name in disk
            .names(&dir())
            .iter()
            .filter(|it| it.ends_with(".snapshot"))
        {
            disk.remove(&dir().join(name));
        }
        disk.damage(&dir().join(format!("{:020}.log", 0)), |bytes| {
            bytes[at] ^= 1
        });
        let (_, found) = open(disk, &config).unwrap();
        let faulty: Vec<_> = found.faulty.iter().map(|it| (it.from.0, it.to.0)).collect();
        assert_eq!((faulty, found.alarms.len()), (vec![(1, 3)], 1));
    }
}
