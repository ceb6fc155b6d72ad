//! Compaction and reads on a disk that fails for a while, and what new replicas need of compaction.

#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod common;

use common::compaction::{Alone, Model, SETTINGS, small};
use common::ten::segment;
use common::{Fail, TOO_MANY_FILES, flush, now, read_all};
use env::Wall;
use ottla_storage::{Health, ReadError};
use records::{Batches, Codec};
use types::{LeaderEpoch, NextOffset, Offset};

/// Writes a segment with one record.
fn write(model: &mut Model, key: u8, value: Option<u8>) {
    model.write(0, Codec::None, &[(key, value)]);
    let state = model.log.state.clone();
    model.log.roll(&state, Wall(model.time));
    flush(&mut model.log, true);
}

fn value_and_tombstone() -> Model {
    let mut model = Model::new(small(), SETTINGS);
    write(&mut model, 1, Some(10));
    write(&mut model, 1, None);
    model
}

fn let_tombstones_expire(model: &mut Model) {
    for _ in 0..3 {
        model.time += 2 * SETTINGS.delete_retention_ms;
        write(model, 2, Some(10));
        model.compact(1 << 20).unwrap();
    }
}

fn fail(model: &Model, call: u64) {
    let from = model.disk.calls() + call;
    model.disk.fail(Some(Fail {
        from,
        count: 1,
        kind: TOO_MANY_FILES,
        partial: false,
        only: None,
    }));
}

#[test]
fn a_deleted_key_stays_deleted_if_a_segment_was_skipped() {
    for base in [0, 1] {
        let mut model = value_and_tombstone();
        model.disk.unreadable(&segment(base), Some(0..1));
        let mut pass = model.start(1 << 20).unwrap();
        model.step(&mut pass).unwrap_err();
        model.disk.unreadable(&segment(base), None);
        let_tombstones_expire(&mut model);
        model.restart(true);
        let_tombstones_expire(&mut model);
        let all = read_all(&model.log, Offset(0), 1 << 20).unwrap();
        assert_eq!(Batches::new(all.into()).count(), 1, "segment {base}");
    }
}

#[test]
fn the_start_of_each_leader_epoch_stays() {
    let mut model = Model::new(small(), SETTINGS);
    for epoch in [0, 0, 4, 4, 5, 5, 5] {
        model.epoch = LeaderEpoch(epoch);
        write(&mut model, 1, Some(10));
    }
    model.compact(1 << 20).unwrap();
    let all = Batches::new(read_all(&model.log, Offset(0), 1 << 20).unwrap().into());
    let headers = all.map(|batch| *batch.unwrap().header());
    let left: Vec<_> = headers
        .map(|it| (it.base_offset.0, it.leader_epoch.0, it.records_count))
        .collect();
    assert_eq!(left, [(2, 4, 0), (4, 5, 0), (6, 5, 1)]);
}

#[test]
fn a_swap_continues_after_a_lack_of_file_descriptors() {
    for call in 1.. {
        let mut model = value_and_tombstone();
        let mut pass = model.start(1 << 20).unwrap();
        assert!(
            model
                .log
                .replace_segments(now(pass.next(&Alone)).unwrap().unwrap())
        );
        let failing = model.disk.calls() + call;
        fail(&model, call);
        flush(&mut model.log, true);
        if model.disk.calls() < failing {
            break;
        }
        model.log.look_for_room();
        flush(&mut model.log, true);
        assert_eq!(model.log.health(), Health::Online, "call {call}");
        model.restart(false);
    }
}

#[test]
fn a_read_tells_a_lost_file_from_a_deleted_one_and_from_a_lack_of_descriptors() {
    let mut model = value_and_tombstone();
    let plan = |from| {
        model
            .log
            .read(Offset(from), NextOffset(2), 1, true)
            .unwrap()
    };
    let [starved, deleted, lost] = [0, 0, 1].map(plan);
    fail(&model, 1);
    assert_eq!(now(starved.run()), Err(ReadError::Starved));
    model.log.delete_records_before(Offset(1));
    flush(&mut model.log, true);
    assert_eq!(now(deleted.run()), Err(ReadError::Gone));
    model.disk.remove(&segment(1));
    assert!(matches!(now(lost.run()), Err(ReadError::Io { .. })));
}
