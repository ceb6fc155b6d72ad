//! How much a large log reads from its disk, and keeps in memory.

use std::collections::BTreeMap;
use std::path::PathBuf;

use records::{BatchHeader, Codec};
use storage::dirs::placement::DataDir;
use storage::dirs::relocation::Relocation;
use storage::{LogConfig, Logs, ReadAhead, format::names};
use types::{NextOffset, Offset, TimestampMs, Uuid};

use super::compaction::{Model, SETTINGS};
use super::{
    Log, MemDisk, Op, append, batch, config, create, dir, flush, identity, now, open, storage,
};

fn settings(segment_bytes: u32) -> LogConfig {
    LogConfig {
        segment_bytes,
        preallocate: false,
        ..config()
    }
}

/// 2,000 batches of 1,000 bytes. The time of a record is its offset.
fn filled(config: &LogConfig) -> (MemDisk, Log<MemDisk>) {
    let disk = MemDisk::default();
    let mut log = create(&disk, config);
    for number in 0..2_000 {
        append(&mut log, &batch(1, 1, 930, number), 0);
    }
    flush(&mut log, true);
    (disk, log)
}

fn first_index() -> PathBuf {
    dir().join(names::segment_file(0, names::INDEX))
}

fn bytes_read<T>(disk: &MemDisk, work: impl FnOnce() -> T) -> u64 {
    let before = disk.read_bytes();
    work();
    disk.read_bytes() - before
}

pub fn recovery_reads_no_index_of_a_closed_segment() {
    let config = settings(100_000);
    let (disk, _log) = filled(&config);
    let larger = disk.copy();
    larger.damage(&first_index(), |bytes| bytes.push(0));
    let recover = |disk: &MemDisk| bytes_read(disk, || open(disk, &config).unwrap());
    assert_eq!(recover(&larger), recover(&disk));
}

pub fn a_large_segment_has_few_entries() {
    let (disk, log) = filled(&settings(4 << 20));
    for offset in (0..1_990).step_by(7).map(Offset) {
        let read = now(log
            .reads()
            .read(offset, NextOffset(2_000), 10_000, true)
            .unwrap()
            .run())
        .unwrap();
        let first = BatchHeader::parse(&read.chunks[0]).unwrap();
        assert_eq!((first.base_offset, read.bytes), (offset, 10_000));
    }
    now(log.close()).unwrap();
    // One for each batch in the first 128 KiB, and then one for five.
    assert_eq!(disk.read(&first_index()).unwrap().len() / 8, 131 + 373);
}

pub fn a_truncation_opens_no_earlier_segment() {
    let calls = [100_000, 10_000].map(|segment_bytes| {
        let (disk, log) = filled(&settings(segment_bytes));
        let before = disk.calls();
        now(log.truncate(NextOffset(1_999))).unwrap();
        disk.calls() - before
    });
    assert_eq!(calls[0], calls[1]);
}

pub fn a_search_by_time_reads_little() {
    let (disk, mut log) = filled(&settings(1_000_000));
    for time in [0, 400, 1_000, 1_400, 1_999] {
        let search =
            log.reads()
                .offset_for_timestamp(TimestampMs(time), log.log_end_offset(), 1 << 20);
        let bytes = bytes_read(&disk, || {
            let found = now(search.unwrap().run(&mut ())).unwrap();
            assert_eq!(found.unwrap().offset, Offset(time));
        });
        assert!(bytes < 50_000, "{bytes}");
    }
    for start in [1, 1_001] {
        log.maintenance().delete_records_before(Offset(start));
        flush(&mut log, true);
        let search = log
            .reads()
            .offset_of_max_timestamp(log.log_end_offset(), 1 << 20);
        let bytes = bytes_read(&disk, || {
            let found = now(search.unwrap().run(&mut ())).unwrap();
            assert_eq!(found.unwrap().offset, Offset(1_999));
        });
        assert!(bytes < 50_000, "{bytes}");
    }
}

/// Its batches lie across the windows in which it is read.
pub fn compaction_reads_a_dirty_segment_twice() {
    let mut model = Model::new(settings(4 << 20), SETTINGS);
    model.piece_bytes = 400_000;
    while model.log.segments() == 1 {
        let first = model.time as u8 % 100;
        let records = Vec::from_iter((first..first + 150).map(|key| (key, Some(250))));
        model.write(0, Codec::None, &records);
    }
    let bytes = bytes_read(&model.disk.clone(), || model.compact(1 << 20).unwrap());
    assert!(bytes <= 8 << 20, "{bytes}");
    model.check().unwrap();
}

pub fn a_huge_batch_above_the_limit_needs_no_memory() {
    let mut log = create(&MemDisk::default(), &settings(64 << 20));
    for _ in 0..4 {
        append(&mut log, &batch(1, 1, 2_000_000, 0), 0);
    }
    flush(&mut log, true);
    log.shrink_cache(0);
    let plan = |min_one| {
        log.reads()
            .read(Offset(1), NextOffset(4), 1, min_one)
            .unwrap()
    };
    assert_eq!(
        [false, true].map(|it| now(plan(it).excess_max()) / 1_000_000),
        [0, 2]
    );
}

pub fn a_batch_above_the_limit_is_looked_at_once() {
    for sizes in [[20_000, 20_000], [10, 20_000]] {
        let disk = MemDisk::default();
        let mut log = create(&disk, &settings(1 << 20));
        for bytes in sizes.repeat(10) {
            append(&mut log, &batch(1, 1, bytes, 0), 0);
        }
        flush(&mut log, true);
        let kb = |limit, min_one| {
            let plan = log.reads().read(Offset(3), NextOffset(20), limit, min_one);
            now(plan.unwrap().run()).unwrap().bytes / 1_000
        };
        let costs = [0, 1].map(|_| bytes_read(&disk, || assert_eq!(kb(5_000, false), 0)));
        assert!(costs[0] > 0 && costs[1] == 0, "{costs:?}");
        assert_eq!([kb(5_000, true), kb(21_000, false)], [20, 20]);
    }
}

/// Unused pieces expire at the second check. One reader comes after each check, and the other too late.
pub fn little_is_read_in_vain_for_a_slow_consumer() {
    for (checks, read_max) in [(1, 2_500_000), (2, 5_500_000)] {
        let (disk, log) = filled(&settings(4 << 20));
        let ahead = ReadAhead::new(8 << 20, 1 << 16);
        let read = bytes_read(&disk, || {
            let mut from = 0;
            while from < 1_600 {
                let plan = log
                    .reads()
                    .read(Offset(from), NextOffset(2_000), 100_000, true);
                from += now(plan.unwrap().run_ahead(&ahead)).unwrap().bytes as i64 / 1_000;
                (0..checks).for_each(|_| ahead.forget_idle());
            }
        });
        assert!(read < read_max, "{read}");
    }
}

fn copied_while_open(disk: &MemDisk) -> Relocation<MemDisk> {
    let dirs = ["/data", "/other"].map(|it| DataDir::new(it.into(), Some(Uuid::ZERO)));
    let logs = Logs::in_dirs(disk.clone(), dirs.into(), 100);
    let mut relocation = now(logs.relocate(identity(), 1)).unwrap();
    now(relocation.copy_closed_segments(|_| async {})).unwrap();
    now(relocation.lock()).unwrap();
    relocation
}

/// The damaged index is among the few.
pub fn a_move_copies_few_files_while_the_log_is_closed() {
    let (disk, _) = filled(&settings(20_000));
    disk.damage(&first_index(), |bytes| bytes[0] ^= 1);
    let mut relocation = copied_while_open(&disk);
    let before = disk.calls();
    now(relocation.switch()).unwrap();
    assert!(disk.calls() - before < 150, "{}", disk.calls() - before);
    let [old, new] = [dir(), "/other/orders-0".into()].map(|dir| {
        let files = disk.names(&dir).into_iter();
        Vec::from_iter(files.map(|name| (disk.read(&dir.join(&name)), name)))
    });
    assert!(old.len() > 300 && old == new);
}

pub fn a_move_syncs_in_small_steps() {
    let disk = MemDisk::default();
    let mut log = create(&disk, &settings(5 << 20));
    for _ in 0..18 {
        append(&mut log, &batch(1, 1, 500_000, 0), 0);
        flush(&mut log, true);
    }
    let (before, mut unsynced, mut most) = (disk.op_count(), BTreeMap::new(), 0);
    now(copied_while_open(&disk).switch()).unwrap();
    for op in &disk.ops()[before..] {
        match op {
            Op::Write { ino, data, .. } => *unsynced.entry(*ino).or_insert(0) += data.len(),
            Op::Sync { ino } => most = most.max(unsynced.remove(ino).unwrap_or(0)),
            _ => {}
        }
    }
    assert_eq!((most, unsynced.len()), (2 << 20, 0));
}
