//! Valid batches at wrong places, because the disk misdirected a write.

use ottla_storage::{FaultyRange, LogConfig, ReadError};
use records::layout::{
    ATTRIBUTES_AT, BATCH_LENGTH_AT, CRC_AT, LAST_OFFSET_DELTA_AT, LEADER_EPOCH_AT, compute_crc,
};
use records::{Codec, TransactionResult};
use types::{NextOffset, Offset};

use crate::common;
use crate::common::compaction::{Model, SETTINGS};
use crate::common::ten::{position, segment, ten};
use crate::common::{append, batch, config, dir, flush, now, open, read_all};

/// Changes the number of offsets in a batch, and its checksum.
fn claim_offsets(batch: &mut [u8], count: i32) {
    batch[LAST_OFFSET_DELTA_AT..][..4].copy_from_slice(&(count - 1).to_be_bytes());
    let crc = compute_crc(batch);
    batch[CRC_AT..ATTRIBUTES_AT].copy_from_slice(&crc.to_be_bytes());
}

#[test]
fn a_batch_of_another_partition_is_never_served() {
    let config = LogConfig {
        segment_bytes: 4096,
        index_interval_bytes: 0,
        ..config()
    };
    let (disk, all) = ten(&config);
    // A batch of another partition with the same offset and length, and a correct checksum.
    let foreign = common::stored(&batch(1234, 1, 600, 103), Offset(1), 0);
    assert_eq!(foreign.len(), all[1].2.len());
    let at = position(&all, 1);
    let put = |bytes: &mut Vec<u8>| bytes[at..at + foreign.len()].copy_from_slice(&foreign);
    // In a closed segment, a read finds it.
    disk.damage(&segment(0), put);
    let (mut log, recovered) = open(&disk, &config).unwrap();
    assert_eq!(recovered.faulty, []);
    let plan = log
        .reads()
        .read(Offset(1), NextOffset(10), 1, true)
        .unwrap();
    let error = now(plan.run()).unwrap_err();
    let ReadError::Faulty { from, to, .. } = error else {
        panic!("{error}")
    };
    assert_eq!((from, to), (Offset(1), NextOffset(2)));
    log.mark_faulty(from, to);
    assert_eq!(flush(&mut log, true).unwrap().error, None);
    let (log, recovered) = open(&disk, &config).unwrap();
    assert_eq!(recovered.faulty.len(), 1);
    assert!(
        now(log
            .reads()
            .read(Offset(0), NextOffset(10), 1, true)
            .unwrap()
            .run())
        .is_ok()
    );
    // In the active segment, recovery finds it.
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config
    };
    let (disk, _) = ten(&config);
    disk.damage(&segment(0), put);
    let (log, recovered) = open(&disk, &config).unwrap();
    assert_eq!(log.log_end_offset(), NextOffset(10));
    assert_eq!(recovered.faulty.len(), 1);
    assert!(
        log.reads()
            .read(Offset(1), NextOffset(10), 1, true)
            .is_err()
    );
}

/// The alarm must say that the batch is valid but at a wrong place.
#[test]
fn a_misplaced_batch_is_told_as_such() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let (disk, all) = ten(&config);
    disk.damage(&segment(0), |bytes| {
        let (from, to) = (position(&all, 3), position(&all, 6));
        let len = all[3].2.len();
        bytes.copy_within(from..from + len, to);
    });
    let (_, recovered) = open(&disk, &config).unwrap();
    let [alarm] = &recovered.alarms[..] else {
        panic!("{recovered:?}")
    };
    assert!(alarm.starts_with("records 6 up to 7"), "{alarm}");
    assert!(alarm.contains("a whole batch of another place"), "{alarm}");
}

/// A batch of another log with the same base offset, or one with a changed header and a correct
/// checksum. It must not move the end of the log. (Found by fuzzing: `39 7e 40 00 85 5a 2f 00 07
/// 41`.)
#[test]
fn a_batch_that_claims_more_offsets_than_it_has_does_not_move_the_end() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    for number in 0..10 {
        let (disk, all) = ten(&config);
        disk.damage(&segment(0), |bytes| {
            let batch = &mut bytes[position(&all, number)..][..all[number].2.len()];
            claim_offsets(batch, 12_033);
        });
        let (mut log, recovered) = open(&disk, &config).unwrap();
        let (from, to) = (Offset(number as i64), NextOffset(number as i64 + 1));
        assert_eq!(recovered.log_end, NextOffset(10), "{recovered:?}");
        assert_eq!(recovered.faulty, [FaultyRange { from, to }]);
        assert_eq!(recovered.torn_bytes, 0);
        for (base, _, stored) in all.iter().filter(|(base, ..)| *base != from) {
            let read = log.reads().read(*base, NextOffset(10), 1, true).unwrap();
            assert_eq!(now(read.run()).unwrap().chunks.concat(), *stored);
        }
        // Appends continue at the old end, and a second start finds the same.
        append(&mut log, &batch(77, 1, 600, 1), 0);
        assert_eq!(flush(&mut log, true).unwrap().durable, NextOffset(11));
        let (_, again) = open(&disk, &config).unwrap();
        assert_eq!(
            (again.log_end, again.faulty),
            (NextOffset(11), recovered.faulty)
        );
    }
}

/// A batch of another log replaces one of ours. The marks and the batches around it must show this.
#[test]
fn a_batch_of_another_log_in_the_place_of_one_is_that_batch_lost() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let (disk, all) = ten(&config);
    for number in 0..10 {
        let base = Offset(number as i64);
        let (ours, size) = (&all[number].2, all[number].2.len());
        let mut of_epoch = ours.clone();
        of_epoch[LEADER_EPOCH_AT] ^= 0x10;
        let other = |count: usize, size| common::stored(&batch(1234, count, size, 103), base, 0);
        for (what, bytes, lost) in [
            ("fewer bytes", other(1, 500), 1),
            ("fewer bytes, more offsets", other(2, 200), 1),
            ("fewer bytes, many more offsets", other(20, 10), 1),
            ("more bytes and offsets", other(2, 400), 2),
            (
                "as many bytes, more offsets",
                {
                    let mut other = ours.clone();
                    claim_offsets(&mut other, 2);
                    other
                },
                1,
            ),
            ("another epoch", of_epoch, 1),
        ] {
            let case = format!("{what} at {number}, {} for {size} bytes", bytes.len());
            let disk = disk.copy();
            let at = position(&all, number);
            disk.damage(&segment(0), |log| {
                log[at..at + bytes.len()].copy_from_slice(&bytes);
            });
            let (log, recovered) = open(&disk, &config).unwrap();
            assert_eq!(recovered.log_end, NextOffset(10), "{case}: {recovered:?}");
            let to = NextOffset((base.0 + lost).min(10));
            let from = base;
            assert_eq!(recovered.faulty, [FaultyRange { from, to }], "{case}");
            assert_eq!(recovered.torn_bytes, 0, "{case}");
            for (at, _, stored) in &all {
                if *at < from || *at >= to.position() {
                    let read = log.reads().read(*at, NextOffset(10), 1, true).unwrap();
                    let read = now(read.run()).unwrap().chunks.concat();
                    assert_eq!(read, *stored, "{case}, {at}");
                }
            }
            // The next start does not have the same claims any more.
            drop(log);
            let (_, again) = open(&disk, &config).unwrap();
            assert_eq!(
                (again.log_end, again.faulty),
                (recovered.log_end, recovered.faulty)
            );
        }
    }
}

/// A misdirected write contains whole batches of another log with matching offsets. It also damages
/// our batches at its start and end.
#[test]
fn a_block_of_another_log_is_damaged_as_a_whole() {
    let stray: Vec<u8> = (0..30)
        .flat_map(|i| common::stored(&batch(1234 + i, 1, 300, 103), Offset(i as i64), 0))
        .collect();
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let (disk, all) = ten(&config);
    for at in (1..5).map(|sector| sector * 512) {
        let disk = disk.copy();
        disk.damage(&segment(0), |bytes| {
            bytes[at..at + 4096].copy_from_slice(&stray[at..at + 4096]);
        });
        for _ in 0..2 {
            let (log, recovered) = open(&disk, &config).unwrap();
            let case = format!("at {at}: {recovered:?}");
            assert_eq!(recovered.log_end, NextOffset(10), "{case}");
            assert_eq!(recovered.torn_bytes, 0, "{case}");
            assert_eq!(recovered.faulty.len(), 1, "{case}");
            for (number, (base, next, stored)) in all.iter().enumerate() {
                let (from, to) = (position(&all, number), position(&all, number + 1));
                let is_hit = from < at + 4096 && at < to;
                match log.reads().read(*base, *next, 1, true) {
                    Ok(read) => {
                        assert!(!is_hit, "{base} is read, {case}");
                        assert_eq!(now(read.run()).unwrap().chunks.concat(), *stored, "{case}");
                    }
                    Err(_) => assert!(is_hit, "{base} is not read, {case}"),
                }
            }
        }
    }
}

/// The same in a log without `log-state`. Only the whole segment has a proof then.
#[test]
fn a_batch_that_claims_offsets_of_the_next_segment_is_damage() {
    let config = LogConfig {
        segment_bytes: 2048,
        ..config()
    };
    let (disk, all) = ten(&config);
    disk.damage(&segment(0), |bytes| {
        claim_offsets(&mut bytes[..all[0].2.len()], 8)
    });
    disk.remove(&dir().join("log-state"));
    let (log, recovered) = open(&disk, &config).unwrap();
    assert_eq!(recovered.log_end, NextOffset(10), "{recovered:?}");
    let (from, to) = (Offset(0), NextOffset(3));
    assert_eq!(recovered.faulty, [FaultyRange { from, to }]);
    let rest: Vec<u8> = all[3..]
        .iter()
        .flat_map(|(.., bytes)| bytes.clone())
        .collect();
    assert_eq!(read_all(&log, Offset(3), 900).unwrap(), rest);
}

/// Touching damaged ranges must be joined, no matter if they are found together or not. (Found by
/// fuzzing: `d5 2f 0e 00 00 07 41 01 3a 56 ...`.)
#[test]
fn ranges_that_meet_are_found_again_as_one() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let (disk, all) = ten(&config);
    disk.damage(&segment(0), |bytes| {
        // The checksum chain shows the first damage at the next mark, and the checksum of the last
        // batch shows the second.
        bytes[position(&all, 8) + LEADER_EPOCH_AT + 3] ^= 0x10;
        bytes[position(&all, 9) + 100] ^= 1;
    });
    let (from, to) = (Offset(8), NextOffset(10));
    for _ in 0..2 {
        let (_, recovered) = open(&disk, &config).unwrap();
        assert_eq!(recovered.faulty, [FaultyRange { from, to }]);
        assert_eq!(recovered.log_end, NextOffset(10));
    }
}

/// A batch across a mark belongs to another log. The next start does not have this mark, but must
/// still know it. (Found by fuzzing: `f5 00 00 01 00 00 00 00 00 0a f4 13 01 02 16 00 03`.)
#[test]
fn what_a_mark_showed_is_remembered_without_it() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let (disk, all) = ten(&config);
    let size = all[8].2.len() + all[9].2.len() / 2;
    disk.damage(&segment(0), |bytes| {
        let batch = &mut bytes[position(&all, 8)..][..size];
        batch[BATCH_LENGTH_AT..][..4].copy_from_slice(&(size as i32 - 12).to_be_bytes());
        batch[LEADER_EPOCH_AT] ^= 0x10;
        claim_offsets(batch, 1);
    });
    let (from, to) = (Offset(8), NextOffset(9));
    for _ in 0..3 {
        let (log, recovered) = open(&disk, &config).unwrap();
        assert_eq!(recovered.faulty, [FaultyRange { from, to }]);
        assert_eq!(recovered.log_end, NextOffset(10));
        assert_eq!(read_all(&log, Offset(9), 900).unwrap(), all[9].2);
    }
}

/// Found by the simulator (`sim/seeds/45f.toml`).
#[test]
fn a_read_after_damage_starts_where_recovery_went_on() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let disk = common::MemDisk::default();
    let mut log = common::create(&disk, &config);
    let all: Vec<_> = (0..10)
        .map(|i| append(&mut log, &batch(i, 2, 300, 100), 0))
        .collect();
    flush(&mut log, true).unwrap();
    append(&mut log, &batch(10, 2, 300, 100), 0);
    flush(&mut log, true).unwrap();
    let (base, next, stored) = &all[4];
    let foreign = common::stored(&batch(1234, 2, 20, 100), *base, 0);
    disk.damage(&segment(0), |bytes| {
        bytes[position(&all, 3) + 100..][..foreign.len()].copy_from_slice(&foreign);
    });
    let (log, _) = open(&disk, &config).unwrap();
    let read = log.reads().read(*base, *next, 1, true).unwrap();
    assert_eq!(now(read.run()).unwrap().chunks.concat(), *stored);
}

#[test]
fn a_transaction_whose_marker_may_be_lost_is_not_served() {
    let mut model = Model::new(config(), SETTINGS);
    for producer in [0, 10] {
        model.write(producer, Codec::None, &[(1, Some(10))]);
    }
    flush(&mut model.log, true);
    let marker = model.log.size_bytes() as usize;
    model.end(10, TransactionResult::Abort);
    flush(&mut model.log, true);
    model.disk.damage(&segment(0), |bytes| bytes[marker] ^= 1);
    let (_, recovered) = open(&model.disk, &config()).unwrap();
    let (from, to) = (Offset(1), NextOffset(3));
    assert_eq!(recovered.faulty, [FaultyRange { from, to }]);
}

#[test]
fn a_truncation_keeps_the_bytes_that_it_cannot_prove() {
    let config = LogConfig {
        index_interval_bytes: 4096,
        ..config()
    };
    let (disk, all) = ten(&config);
    let (log, _) = open(&disk, &config).unwrap();
    disk.damage(&segment(0), |bytes| bytes[position(&all, 9)] ^= 1);
    let (_, recovered) = now(log.truncate(NextOffset(9))).unwrap();
    let (from, to) = (Offset(7), NextOffset(9));
    assert_eq!(recovered.faulty, [FaultyRange { from, to }]);
    assert!(disk.read(&segment(0)).unwrap()[position(&all, 8)..].starts_with(&all[8].2));
}

#[test]
fn damaged_records_cost_one_batch_also_after_the_state_is_lost() {
    let (disk, all) = ten(&config());
    disk.damage(&segment(0), |bytes| bytes[position(&all, 4) + 100] ^= 1);
    let (_, first) = open(&disk, &config()).unwrap();
    disk.remove(&dir().join("log-state"));
    assert_eq!(open(&disk, &config()).unwrap().1.faulty, first.faulty);
}

#[test]
fn no_topic_serves_the_first_block_of_the_metadata_log() {
    common::metadata_log::no_topic_serves_its_first_block();
}
