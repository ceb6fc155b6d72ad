//! Compaction and reads on a disk that fails for a while, and what new replicas need of compaction.

use std::sync::atomic::{AtomicUsize, Ordering};

use env::Wall;
use ottla_storage::upkeep::compaction::Pace;
use ottla_storage::{Health, ReadError};
use records::{Batches, Codec};
use types::{LeaderEpoch, NextOffset, Offset, TimestampMs};

use crate::common;
use crate::common::compaction::{Alone, Model, SETTINGS, small};
use crate::common::ten::segment;
use crate::common::{Fail, MemDisk, TOO_MANY_FILES, dir, flush, now, read_all};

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
        for _ in 0..2 {
            let mut pass = model.start(1 << 20).unwrap();
            model.step(&mut pass).unwrap_err();
        }
        model.disk.unreadable(&segment(base), None);
        let_tombstones_expire(&mut model);
        model.restart(true);
        let_tombstones_expire(&mut model);
        assert_eq!(batches(&model), 1, "segment {base}");
    }
}

#[test]
fn a_missing_segment_does_not_end_compaction() {
    let mut model = Model::new(small(), SETTINGS);
    for key in [1, 2, 2, 2] {
        write(&mut model, key, Some(10));
    }
    model.disk.remove(&segment(0));
    model.log = common::open(&model.disk, &small()).unwrap().0;
    let mut pass = model.start(1 << 20).unwrap();
    while model.step(&mut pass).unwrap() {}
    let left = read_all(&model.log, Offset(1), 1 << 20).unwrap();
    assert_eq!(Batches::new(left.into()).count(), 1);
}

#[test]
fn a_nearly_full_disk_has_room_for_small_segments() {
    let mut model = value_and_tombstone();
    write(&mut model, 2, Some(10));
    model.disk.set_free(200);
    let mut pass = model.start(1 << 20).unwrap();
    model.step(&mut pass).unwrap_err();
    model.disk.set_free(40 << 20);
    model.compact(1 << 20).unwrap();
    assert_eq!(batches(&model), 2);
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
                .maintenance()
                .replace_segments(now(pass.next(&Alone)).unwrap().unwrap())
        );
        let failing = model.disk.calls() + call;
        fail(&model, call);
        flush(&mut model.log, true);
        if model.disk.calls() < failing {
            break;
        }
        model.log.jobs().look_for_room();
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
            .reads()
            .read(Offset(from), NextOffset(2), 1, true)
            .unwrap()
    };
    let [starved, deleted, lost] = [0, 0, 1].map(plan);
    fail(&model, 1);
    assert_eq!(now(starved.run()), Err(ReadError::Starved));
    model.log.maintenance().delete_records_before(Offset(1));
    flush(&mut model.log, true);
    assert_eq!(now(deleted.run()), Err(ReadError::Gone));
    model.disk.remove(&segment(1));
    assert!(matches!(now(lost.run()), Err(ReadError::Io { .. })));
}

fn batches(model: &Model) -> usize {
    Batches::new(read_all(&model.log, Offset(0), 1 << 20).unwrap().into()).count()
}

#[test]
fn a_pass_that_fails_once_leaves_no_file_and_no_skipped_segment() {
    for call in 1.. {
        let mut model = value_and_tombstone();
        let mut pass = model.start(1 << 20).unwrap();
        let from = model.disk.calls() + call;
        model.disk.fail(Some(Fail {
            from,
            count: 1,
            kind: std::io::ErrorKind::Other,
            partial: false,
            only: None,
        }));
        match now(pass.next(&Alone)) {
            Err(error) => model.log.maintenance().finish_compaction(Err(&error)),
            Ok(_) if model.disk.calls() < from => break,
            Ok(_) => continue,
        }
        let names = model.disk.names(&dir());
        assert!(names.iter().all(|it| !it.ends_with(".tmp")), "{names:?}");
        let_tombstones_expire(&mut model);
        assert_eq!(batches(&model), 1, "call {call}");
    }
}

#[test]
fn a_tombstone_waits_for_a_replica_that_is_out_of_sync() {
    let mut model = value_and_tombstone();
    for (is_fully_replicated, left) in [(false, 2), (true, 1)] {
        model.is_fully_replicated = is_fully_replicated;
        let_tombstones_expire(&mut model);
        assert_eq!(batches(&model), left);
    }
}

#[test]
fn a_merge_keeps_no_record_from_retention() {
    let mut config = small();
    (config.retention_ms, config.segment_ms) = (3_000, 300);
    let mut model = Model::new(config, SETTINGS);
    for key in [1, 2, 2, 2, 2] {
        write(&mut model, key, Some(1));
        model.compact(1 << 20).unwrap();
        model.time += 1_000;
    }
    let retained = model.log.apply_retention(Wall(model.time), NextOffset(5));
    assert_eq!(retained.log_start, Offset(1));
}

#[test]
fn a_search_by_time_does_not_skip_damage() {
    let model = value_and_tombstone();
    model.disk.damage(&segment(0), |bytes| bytes[70] ^= 1);
    let plan = model
        .log
        .reads()
        .offset_for_timestamp(TimestampMs(0), NextOffset(2), 1 << 20);
    assert_eq!(
        now(plan.unwrap().run(&mut ())).unwrap().unwrap().offset,
        Offset(0)
    );
}

#[test]
fn the_largest_time_is_that_of_a_readable_record() {
    let latest = |model: &Model, end| {
        let plan = model
            .log
            .reads()
            .offset_of_max_timestamp(NextOffset(end), 1 << 20);
        now(plan.unwrap().run(&mut ()))
            .unwrap()
            .map(|it| it.offset.0)
    };
    let mut model = Model::new(small(), SETTINGS);
    (0..12).for_each(|key| model.write(1, Codec::None, &[(key, Some(10))]));
    for _ in 0..2 {
        (1..=12).for_each(|end| assert_eq!(latest(&model, end), Some(end - 1)));
        flush(&mut model.log, true);
    }
    // Compaction empties the batch with the largest timestamp.
    model.time -= 100;
    write(&mut model, 11, Some(10));
    model.compact(1 << 20).unwrap();
    assert_eq!(latest(&model, 13), Some(10));
}

/// Flips a bit in the first segment after the pass has read or written `after` pieces.
struct Flip {
    disk: MemDisk,
    after: usize,
    pieces: AtomicUsize,
}

impl Flip {
    fn flip(&self) {
        self.disk.damage(&segment(0), |bytes| bytes[70] ^= 1);
    }
}

impl Pace for Flip {
    async fn allow(&self, _bytes: usize) -> bool {
        if self.pieces.fetch_add(1, Ordering::Relaxed) + 1 == self.after {
            self.flip();
        }
        true
    }

    async fn offload<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        work()
    }
}

/// A pass reads an unchanged segment again when it merges it with the next one.
#[test]
fn a_wrong_read_does_not_get_into_the_new_segment() {
    let mut errors = Vec::new();
    for after in 1..=4 {
        let mut model = Model::new(small(), SETTINGS);
        write(&mut model, 1, Some(10));
        write(&mut model, 2, Some(10));
        let pace = Flip {
            disk: model.disk.clone(),
            after,
            pieces: AtomicUsize::new(0),
        };
        let reached = now(model.start(1 << 20).unwrap().next(&pace));
        pace.flip();
        match reached {
            Ok(merged) => assert!(model.log.maintenance().replace_segments(merged.unwrap())),
            Err(error) => errors.push(error.to_string()),
        }
        flush(&mut model.log, true);
        model.check().unwrap();
    }
    assert!(
        errors.iter().any(|it| it.contains("two reads")),
        "{errors:?}"
    );
}

/// An operator has lowered `max.decompressed.message.bytes`, and raises it again.
#[test]
fn a_deleted_key_stays_deleted_if_a_batch_could_not_be_decompressed() {
    let large = [(3, Some(200)), (4, Some(200))];
    for (unreadable, readable) in [(Some(10), None), (None, Some(10))] {
        let mut model = Model::new(small(), SETTINGS);
        if readable.is_some() {
            write(&mut model, 1, readable);
        }
        model.write(0, Codec::Gzip, &[(1, unreadable), large[0], large[1]]);
        if readable.is_none() {
            write(&mut model, 1, None);
        }
        model.unpacked_max = 100;
        let_tombstones_expire(&mut model);
        model.unpacked_max = 1 << 20;
        model.restart(true);
        let_tombstones_expire(&mut model);
        model.check().unwrap();
        let seen = common::compaction::read(&model.log, model.stable(), true).unwrap();
        let left = seen.records.values().filter(|it| it.key == 1).count();
        assert_eq!(left, 0);
    }
}
