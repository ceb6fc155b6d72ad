//! Tests that an unreadable sector counts as corruption, and that a dead disk does not.

use std::io::ErrorKind;

use ottla_storage::tools::verify;
use ottla_storage::{LogConfig, ReadAhead, ReadError, format::names};
use types::{NextOffset, Offset};

use crate::common::Fail;
use crate::common::ten::{position, segment, ten};
use crate::common::{Log, MemDisk, append, batch, config, create, dir, flush, now, open, read_all};

fn large() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    }
}

/// Twenty batches, each a little larger than a block.
fn twenty(disk: &MemDisk) -> Log<MemDisk> {
    let mut log = create(disk, &large());
    for seed in 0..20 {
        append(&mut log, &batch(seed, 1, 4_200, 0), 0);
    }
    flush(&mut log, true);
    log
}

#[test]
fn readers_get_the_batches_before_and_after_a_bad_sector() {
    let disk = MemDisk::default();
    let log = twenty(&disk);
    disk.unreadable(&segment(0), Some(41_000..41_512));
    let (end, ahead) = (log.log_end_offset(), ReadAhead::new(1 << 20, 8 << 10));
    let mut at = Offset(0);
    let error = loop {
        match now(log
            .reads()
            .read(at, end, 10_000, true)
            .unwrap()
            .run_ahead(&ahead))
        {
            Ok(read) => at = read.headers().last().unwrap().next_offset().position(),
            Err(error) => break error,
        }
    };
    let (from, to, reason) = (
        Offset(9),
        NextOffset(10),
        "the disk cannot read a sector there",
    );
    assert_eq!((at, error), (from, ReadError::Faulty { from, to, reason }));
    read_all(&log, Offset(11), 10_000).unwrap();
    let found = now(verify(&disk, &dir())).unwrap();
    assert_eq!(found.batches, 18);
    assert!(
        (found.findings.iter())
            .any(|it| it.what.contains("cannot read") && it.what.ends_with("9 to 10"))
    );
}

#[test]
fn the_batches_between_two_bad_places_are_found() {
    let disk = MemDisk::default();
    drop(twenty(&disk));
    disk.damage(&segment(0), |bytes| bytes[100] ^= 1);
    disk.unreadable(&segment(0), Some(41_000..41_512));
    assert_eq!(now(verify(&disk, &dir())).unwrap().batches, 17);
}

#[test]
fn a_dead_disk_marks_no_record_as_damaged() {
    let disk = MemDisk::default();
    let log = twenty(&disk);
    read_all(&log, Offset(0), 10_000).unwrap();
    disk.fail(Some(Fail {
        from: disk.calls(),
        count: u64::MAX / 2,
        kind: ErrorKind::Other,
        partial: false,
        only: None,
    }));
    let read = read_all(&log, Offset(0), 10_000);
    assert!(matches!(read, Err(ReadError::Io { .. })), "{read:?}");
}

#[test]
fn a_bad_sector_in_any_side_file_costs_no_record() {
    let config = LogConfig {
        segment_bytes: 4096,
        ..config()
    };
    for is_clean in [false, true] {
        let (sound, all) = ten(&config);
        if is_clean {
            now(open(&sound, &config).unwrap().0.close()).unwrap();
        }
        for name in sound
            .names(&dir())
            .iter()
            .filter(|it| !it.ends_with(".log"))
        {
            let disk = sound.copy();
            disk.unreadable(&dir().join(name), Some(0..512));
            let (log, found) = open(&disk, &config).expect(name);
            assert_eq!(found.faulty, [], "{name}");
            assert_eq!(
                read_all(&log, Offset(0), 900).expect(name).len(),
                position(&all, 10)
            );
            drop(log);
            if [names::STATE, names::CLAIMS, names::PARTITION_METADATA].contains(&&**name) {
                assert!(!found.alarms.is_empty(), "{name}");
                assert_eq!(open(&disk, &config).unwrap().1.alarms, [""; 0], "{name}");
            }
        }
    }
}

#[test]
fn a_bad_sector_after_the_last_sync_is_cut_off() {
    let (disk, all) = ten(&large());
    disk.damage(&segment(0), |bytes| bytes.resize(16_384, 0));
    disk.unreadable(&segment(0), Some(12_288..12_800));
    let (log, found) = open(&disk, &large()).unwrap();
    assert_eq!(found.alarms, [""; 0]);
    assert_eq!(
        read_all(&log, Offset(0), 900).unwrap().len(),
        position(&all, 10)
    );
}

/// The second sync changes only one bit of the first sector: that of its base offset.
#[test]
fn a_flipped_bit_does_not_make_a_sync_look_torn() {
    let disk = MemDisk::default();
    let mut log = create(&disk, &large());
    let first = (400..)
        .map(|size| batch(0, 1, size, 0))
        .find(|it| it.len() == 504);
    for bytes in [first.unwrap(), batch(1, 1, 600, 0)] {
        append(&mut log, &bytes, 0);
        flush(&mut log, true);
    }
    let written = read_all(&log, Offset(0), 900).unwrap();
    disk.damage(&segment(0), |bytes| bytes[511] ^= 1);
    let (log, found) = open(&disk, &large()).unwrap();
    assert_eq!((found.alarms, found.torn_bytes), (vec![], 0));
    assert_eq!(read_all(&log, Offset(0), 900).unwrap(), written);
}
