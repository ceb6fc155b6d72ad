//! Checks of compaction and retention.

use env::Wall;
use ottla_storage::LogConfig;
use proptest::strategy::Strategy;
use proptest::test_runner::{Config as ProptestConfig, TestCaseError, TestRng, TestRunner};
use records::{Codec, TransactionResult};
use types::{NextOffset, Offset};

use crate::common::compaction::{self, Model};
use crate::common::{Crash, MemDisk, append, batch, config, create, flush, now, open};

pub fn compacted_histories() {
    histories(compaction::step());
}

pub fn histories_with_a_lost_state() {
    histories(compaction::step_or_damage());
}

fn histories(step: impl Strategy<Value = compaction::Step>) {
    let config = ProptestConfig {
        cases: 200,
        max_shrink_iters: 0,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let rng = TestRng::deterministic_rng(config.rng_algorithm);
    let histories = proptest::collection::vec(step, 1..100);
    let judged = TestRunner::new_with_rng(config, rng).run(&histories, |steps| {
        compaction::run(&steps, compaction::small()).map_err(TestCaseError::fail)
    });
    judged.unwrap();
}

/// Without its marker, a committed transaction would still be open, and the next abort of its
/// producer would include it.
pub fn markers_outlive_their_batches() {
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

pub fn tombstones_go_in_the_end() {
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

pub fn what_was_deleted_is_not_replaced() {
    let mut model = Model::new(compaction::small(), compaction::SETTINGS);
    for _ in 0..40 {
        model.write(0, Codec::None, &[(2, Some(50))]);
    }
    let mut pass = model.start(1 << 20).unwrap();
    let replacement = now(pass.next(&compaction::Alone)).unwrap().unwrap();
    assert!(model.log.maintenance().delete_records_before(Offset(30)));
    flush(&mut model.log, true).unwrap();
    assert!(!model.log.maintenance().replace_segments(replacement));
    flush(&mut model.log, true).unwrap();
    model.start = 30;
    model.check().unwrap();
}

pub fn what_was_merged_with_deleted_records_stays() {
    let mut model = three_segments();
    let mut pass = model.start(1 << 20).unwrap();
    let replacement = now(pass.next(&compaction::Alone)).unwrap().unwrap();
    assert!(model.log.maintenance().delete_records_before(Offset(1)));
    assert!(model.log.maintenance().replace_segments(replacement));
    flush(&mut model.log, true).unwrap();
    model.start = 1;
    model.check().unwrap();
}

pub fn crashes_while_segments_are_replaced() {
    let mut model = three_segments();
    let (before, from) = (model.disk.copy(), model.disk.op_count());
    model.compact(1 << 20).unwrap();
    let ops = model.disk.ops().split_off(from);
    for crash_at in 0..=ops.len() {
        let disk = Crash::new(&before, &ops[..crash_at]).rebuild(|_| true);
        let (mut log, recovered) = open(&disk, &model.config).unwrap();
        assert_eq!(recovered.alarms, Vec::<String>::new());
        compaction::check(&log, &model).unwrap();
        assert!(
            !log.maintenance().save_rebuilt_indexes(),
            "recovery has left a torn index"
        );
    }
}

/// Each has one record, and a pass merges them.
fn three_segments() -> Model {
    let mut model = Model::new(compaction::small(), compaction::SETTINGS);
    for key in [1, 1, 2] {
        model.write(0, Codec::None, &[(key, Some(10))]);
        let state = model.log.state.clone();
        model.log.roll(&state, Wall(model.time));
        flush(&mut model.log, true);
    }
    model
}

pub fn retention_stops_at_the_high_watermark() {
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
