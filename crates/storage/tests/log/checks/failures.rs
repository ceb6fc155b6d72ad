//! Checks with a failed sync or a full disk.

use std::io::ErrorKind;

use bytes::Bytes;
use env::Wall;
use ottla_storage::{AppendError, Goal, Health, JobError, LogConfig, Reserve};
use records::{BatchBuilder, BatchHeader, Codec};
use types::{LeaderEpoch, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::fixtures::{five, large};
use crate::common::{Fail, Log, MemDisk, append, batch, config, create, dir, flush, now, open};

pub fn no_marker_after_a_failure() {
    let (disk, log, _) = failing_sync();
    assert!(now(log.close()).is_err());
    assert_eq!(disk.read(&dir().join("clean-shutdown")), None);
}

pub fn appends_to_a_failed_log() {
    let (_, mut log, _) = failing_sync();
    let bytes = batch(1, 1, 10, 0);
    let header = BatchHeader::parse(&bytes).unwrap();
    let base = log.log_end_offset().position();
    let refused = log.append(&bytes, &header, base, LeaderEpoch(9), Wall(0));
    assert_eq!(refused, Err(AppendError::Offline));
}

pub fn a_failed_sync_is_not_tried_again() {
    let (_, mut log, error) = failing_sync();
    assert!(matches!(error, JobError::Failed { .. }));
    assert_eq!(log.health(), Health::Offline);
    assert!(log.jobs().start_job(Goal::Sync).is_none());
    assert_eq!(log.durable_end(), NextOffset(5));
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

pub fn snapshots_of_appends_taken_back() {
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

pub fn indexes_after_appends_taken_back() {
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
            .reads()
            .read(Offset(offset as i64), NextOffset(8), 1, true)
            .unwrap();
        assert!(
            now(plan.run()).unwrap().chunks.concat() == *stored,
            "offset {offset}"
        );
    }
    let end = log.log_end_offset();
    let found = now(log
        .reads()
        .offset_for_timestamp(TimestampMs(3), end, 1 << 20)
        .unwrap()
        .run(&mut ()));
    assert_eq!(found, Ok(None));
}

pub fn refused_batches_do_not_come_back() {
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

/// Another program takes all that the reserve frees.
pub fn a_failed_write_gets_more_of_the_reserve() {
    let disk = MemDisk::default();
    drop(create(&disk, &config()));
    let mut reserve = now(Reserve::open(disk.clone(), "/data".as_ref(), 64 << 10));
    let freed_kib = [false, false, true, true, true, true].map(|ran_out| {
        disk.set_free(0);
        now(reserve.look(ran_out)).unwrap().free >> 10
    });
    assert_eq!(freed_kib, [32, 4, 4, 4, 4, 4]);
}
