//! Checks of appends and reads on a sound disk.

use env::Wall;
use ottla_storage::{AppendError, LogConfig, ReadAhead};
use records::{BatchBuilder, BatchHeader, Codec};
use types::{LeaderEpoch, NextOffset, Offset, TimestampMs};

use super::fixtures::{five, large};
use crate::common::{Log, MemDisk, append, batch, config, create, dir, flush, indexed, now, open};

pub fn appends_continue_the_log() {
    let (disk, _) = five();
    let (mut log, _) = open(&disk, &large()).unwrap();
    let bytes = batch(1, 1, 10, 0);
    let header = BatchHeader::parse(&bytes).unwrap();
    let twice = log.append(&bytes, &header, Offset(4), LeaderEpoch(9), Wall(0));
    assert!(matches!(twice, Err(AppendError::OutOfOrder { .. })));
}

pub fn a_batch_that_is_larger_than_a_segment_gets_its_own() {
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

pub fn offsets_far_from_the_base() {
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
            .reads()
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

pub fn reads_stop_at_their_limit() {
    let (disk, all) = five();
    let (log, _) = open(&disk, &large()).unwrap();
    let plan = log
        .reads()
        .read(Offset(0), NextOffset(2), 1 << 20, true)
        .unwrap();
    assert!(now(plan.run()).unwrap().chunks.concat() == all[..2].concat());
}

pub fn a_batch_read_ahead_of_another_partition() {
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
            let plan = log
                .reads()
                .read(Offset(at), NextOffset(20), 700, true)
                .unwrap();
            assert_eq!(now(plan.run_ahead(&ahead)).unwrap().chunks, [stored]);
        }
    }
}

pub fn a_prepared_read_serves_only_a_plan_that_it_fits() {
    let disk = MemDisk::default();
    let (log, other) = (indexed(&disk, 9, 500), indexed(&MemDisk::default(), 9, 400));
    let plan = |log: &Log<MemDisk>, from, max, bytes| {
        log.reads()
            .read(Offset(from), NextOffset(max), bytes, false)
            .unwrap()
    };
    let fitting = (&log, 1, 9, 3_000);
    for ((read, from, max, bytes), room, idle, is_used) in [
        (fitting, 10_000, 1, true),
        (fitting, 10_000, 2, false),
        (fitting, 2_000, 0, false),
        ((&log, 2, 9, 3_000), 10_000, 0, false),
        ((&log, 1, 3, 3_000), 10_000, 0, false),
        ((&log, 1, 9, 2_000), 10_000, 0, false),
        ((&other, 1, 9, 3_000), 10_000, 0, false),
    ] {
        let expected = now(plan(read, from, max, bytes).run()).unwrap();
        let ahead = ReadAhead::new(room, 1 << 20);
        now(plan(&log, 0, 1, 3_000).run_among_many(&ahead)).unwrap();
        // No read has ended at offset 2, so that one is not prepared.
        (1..=2).for_each(|from| plan(&log, from, 9, 3_000).prepare(&ahead));
        (0..idle).for_each(|_| ahead.forget_idle());
        let calls = disk.calls();
        let got = now(plan(read, from, max, bytes).run_among_many(&ahead)).unwrap();
        assert!(got == expected && got.bytes > 0);
        assert_eq!(std::ptr::eq(read, &log) && disk.calls() == calls, is_used);
    }
}
