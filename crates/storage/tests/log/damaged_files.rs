//! Damage to each kind of file of a log.

use std::io::ErrorKind;

use env::Wall;
use ottla_storage::{FaultyRange, LogConfig, LogIdentity, ReadError, StorageError};
use records::layout::LEADER_EPOCH_AT;
use types::{NextOffset, Offset, Uuid};

use crate::common::ten::{position, segment, ten};
use crate::common::{
    Fail, Log, MemDisk, append, batch, config, create, dir, flush, identity, now, open, read_all,
};
use crate::faults::small;

#[test]
fn damage_to_any_acknowledged_batch_is_damage_and_never_a_torn_tail() {
    let config = config();
    let (disk, all) = ten(&LogConfig {
        segment_bytes: 1 << 20,
        ..config.clone()
    });
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config
    };
    for number in 0..10 {
        for (what, at, len) in [
            ("a bit", 300, 0),
            ("the header", 0, 61),
            ("a sector of it", 100, 512),
            ("all", 0, 650),
        ] {
            let disk = disk.copy();
            disk.damage(&segment(0), |bytes| {
                let at = position(&all, number) + at;
                match len {
                    0 => bytes[at] ^= 0x10,
                    len => bytes[at..at + len].fill(0xa5),
                }
            });
            let (mut log, recovered) = open(&disk, &config).unwrap();
            let case = format!("{what} of batch {number}: {recovered:?}");
            assert_eq!(log.log_end_offset(), NextOffset(10), "{case}");
            assert_eq!(recovered.torn_bytes, 0, "{case}");
            let [range] = recovered.faulty[..] else {
                panic!("{case}")
            };
            assert_eq!(range.from, Offset(number as i64), "{case}");
            // The damage can reach into the next batch.
            assert!(range.to.0 <= number as i64 + 2, "{case}");
            // The alarm names the records, the place and the reason. It is repeated at each start
            // until the log is repaired.
            let [alarm] = &recovered.alarms[..] else {
                panic!("{case}")
            };
            let place = format!("{}.log at byte {}", "0".repeat(20), position(&all, number));
            for part in [format!("records {} up to {}", range.from, range.to), place] {
                assert!(alarm.contains(&part), "{part}: {case}");
            }
            let again = disk.copy();
            let (log_again, recovered) = open(&again, &config).unwrap();
            assert_eq!(recovered.alarms.len(), 1, "{recovered:?}");
            now(log_again.close()).unwrap();
            let (_, recovered) = open(&again, &config).unwrap();
            assert!(recovered.clean && recovered.alarms.len() == 1);
            assert!(recovered.alarms[0].contains("found by an earlier start"));
            for (base, _, stored) in &all {
                let read = log.reads().read(*base, NextOffset(10), 1, true);
                if range.from <= *base && base.is_before(range.to) {
                    assert!(matches!(read, Err(ReadError::Faulty { .. })), "{case}");
                } else {
                    assert_eq!(
                        now(read.unwrap().run()).unwrap().chunks.concat(),
                        *stored,
                        "{case}"
                    );
                }
            }
            // The log accepts appends, and a second start finds the same.
            let more = append(&mut log, &batch(77, 1, 600, 1), 0);
            assert_eq!(flush(&mut log, true).unwrap().durable, NextOffset(11));
            let (log, again) = open(&disk, &config).unwrap();
            assert_eq!(again.faulty, recovered.faulty, "{case}");
            let read = log.reads().read(more.0, NextOffset(11), 1, true).unwrap();
            assert_eq!(now(read.run()).unwrap().chunks.concat(), more.2);
        }
    }
}

#[test]
fn a_torn_tail_is_cut_whatever_of_it_arrived() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let (disk, all) = ten(&config);
    let size = position(&all, 10);
    // An unconfirmed write: any garbage after the end.
    for (junk, len) in [(0xa5, 700), (0x02, 61), (0x01, 5)] {
        let disk = disk.copy();
        disk.damage(&segment(0), |bytes| bytes[size..size + len].fill(junk));
        let (log, recovered) = open(&disk, &config).unwrap();
        assert_eq!(
            (log.log_end_offset(), &recovered.faulty[..]),
            (NextOffset(10), &[][..])
        );
        assert!(recovered.torn_bytes >= len as u64);
        let (_, again) = open(&disk, &config).unwrap();
        assert_eq!(again.torn_bytes, 0);
    }
}

#[test]
fn a_lost_write_below_the_claim_is_damage() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let (disk, all) = ten(&config);
    for number in [3, 7] {
        let disk = disk.copy();
        disk.damage(&segment(0), |bytes| {
            let at = position(&all, number);
            bytes[at..].fill(0);
        });
        let (log, recovered) = open(&disk, &config).unwrap();
        assert_eq!(log.log_end_offset(), NextOffset(10));
        let [range] = recovered.faulty[..] else {
            panic!("{recovered:?}")
        };
        assert_eq!(
            (range.from, range.to),
            (Offset(number as i64), NextOffset(10))
        );
    }
}

#[test]
fn a_lost_segment_is_a_hole_and_not_the_end() {
    let config = small();
    let (disk, _) = ten(&config);
    disk.remove(&segment(0));
    let (log, recovered) = open(&disk, &config).unwrap();
    assert_eq!(log.log_end_offset(), NextOffset(10));
    assert_eq!(recovered.faulty.len(), 1);
    assert_eq!(recovered.faulty[0].from, Offset(0));
    let to = recovered.faulty[0].to;
    assert!(matches!(
        log.reads().read(Offset(0), to, 1, true),
        Err(ReadError::Faulty { .. })
    ));
    assert!(!read_all(&log, to.position(), 900).unwrap().is_empty());
    // The active segment, too.
    let (disk, _) = ten(&config);
    let last = disk
        .names(&dir())
        .into_iter()
        .rfind(|name| name.ends_with(".log"))
        .unwrap();
    disk.remove(&dir().join(last));
    let (log, recovered) = open(&disk, &config).unwrap();
    assert_eq!(log.log_end_offset(), NextOffset(10));
    assert_eq!(recovered.faulty.len(), 1);
}

#[test]
fn side_files_are_rebuilt_when_they_are_wrong() {
    let config = small();
    for name in ["index", "timeindex", "tags"] {
        for gone in [false, true] {
            let (disk, all) = ten(&config);
            let path = dir().join(format!("00000000000000000000.{name}"));
            let good = disk.read(&path).unwrap();
            if gone {
                disk.remove(&path);
            } else {
                disk.damage(&path, |bytes| bytes[0] ^= 0xff);
            }
            let (repaired, options) = (disk.copy(), Default::default());
            now(ottla_storage::tools::repair(
                &repaired,
                &dir(),
                config.clone(),
                env::Wall(0),
                options,
            ))
            .unwrap();
            assert_eq!(repaired.read(&path).unwrap(), good, "{name}");
            // Recovery notices a missing file, and a read notices damage.
            let (mut log, recovered) = open(&disk, &config).unwrap();
            assert_eq!(recovered.faulty, []);
            let bytes = read_all(&log, Offset(0), 900).unwrap();
            assert_eq!(log.maintenance().save_rebuilt_indexes(), !gone);
            flush(&mut log, false);
            assert_eq!(disk.read(&path).unwrap(), good, "{name}");
            assert_eq!(
                bytes,
                all.iter()
                    .flat_map(|(_, _, bytes)| bytes.clone())
                    .collect::<Vec<_>>()
            );
        }
    }
}

/// A producer snapshot contains only what the batches say, too.
#[test]
fn a_snapshot_that_cannot_be_read_keeps_no_log_closed() {
    let (disk, _) = ten(&small());
    let is_snapshot = |name: &String| name.ends_with(".snapshot");
    let newest = disk.names(&dir()).into_iter().rfind(is_snapshot);
    let newest = dir().join(newest.expect("one is made where a segment ends"));
    let (_, expected) = open(&disk.copy(), &small()).unwrap();
    disk.unreadable(&newest, Some(0..1));
    let (_, recovered) = open(&disk, &small()).unwrap();
    assert_eq!(recovered, expected);
}

/// The checksum of a batch does not cover its leader epoch. The checksum chain of a closed segment
/// does, and it is checked when its index is rebuilt.
#[test]
fn an_index_made_from_other_batches_is_told() {
    let config = small();
    let (disk, _) = ten(&config);
    disk.remove(&segment(0).with_extension("tags"));
    let (_, recovered) = open(&disk.copy(), &config).unwrap();
    assert_eq!(recovered.alarms, [""; 0]);
    disk.damage(&segment(0), |bytes| bytes[LEADER_EPOCH_AT + 3] ^= 0x10);
    let (_, recovered) = open(&disk, &config).unwrap();
    let [alarm] = &recovered.alarms[..] else {
        panic!("{recovered:?}")
    };
    assert!(alarm.contains("not all as they were written"), "{alarm}");
    assert_eq!(recovered.log_end, NextOffset(10));
}

#[test]
fn a_segment_that_lost_its_bytes_is_a_loss_even_without_a_state() {
    let config = LogConfig {
        segment_bytes: 2048,
        ..config()
    };
    for lost in ["log-state", "durable-claims"] {
        for emptied in [false, true] {
            let (disk, _) = ten(&config);
            let mut segments = disk.names(&dir());
            segments.retain(|name| name.ends_with(".log"));
            segments.sort();
            let [first, middle, ..] = &segments[..] else {
                panic!("{segments:?}")
            };
            assert!(segments.len() > 2 && first.starts_with("00000000000000000000"));
            let from = Offset(middle.trim_end_matches(".log").parse().unwrap());
            let to = NextOffset(segments[2].trim_end_matches(".log").parse().unwrap());
            disk.damage(&dir().join("log-state"), |bytes| bytes.fill(0x5a));
            disk.remove(&dir().join(lost));
            match emptied {
                true => disk.damage(&dir().join(middle), Vec::clear),
                false => disk.remove(&dir().join(middle)),
            }
            let (log, recovered) = open(&disk, &config).unwrap();
            assert_eq!(recovered.log_end, NextOffset(10));
            assert_eq!(recovered.faulty, [FaultyRange { from, to }]);
            assert!(
                recovered
                    .alarms
                    .iter()
                    .any(|alarm| alarm.contains("damaged"))
            );
            assert!(matches!(
                log.reads().read(from, NextOffset(10), 900, true),
                Err(ReadError::Faulty { .. })
            ));
            read_all(&log, to.position(), 900).unwrap();
        }
    }
}

#[test]
fn claims_and_state_that_are_damaged_prove_nothing() {
    let config = small();
    for name in ["durable-claims", "log-state", "leader-epoch-checkpoint"] {
        let (disk, all) = ten(&config);
        disk.damage(&dir().join(name), |bytes| bytes.fill(0x5a));
        let (log, recovered) = open(&disk, &config).unwrap();
        assert_eq!(
            (log.log_end_offset(), &recovered.faulty[..]),
            (NextOffset(10), &[][..]),
            "{name}"
        );
        let bytes = read_all(&log, Offset(0), 900).unwrap();
        assert_eq!(
            bytes,
            all.iter()
                .flat_map(|(_, _, bytes)| bytes.clone())
                .collect::<Vec<_>>()
        );
        let checkpoint = disk.read(&dir().join("leader-epoch-checkpoint")).unwrap();
        assert_eq!(checkpoint, b"0\n1\n0 0\n");
        let (_, again) = open(&disk, &config).unwrap();
        assert_eq!(again.alarms, Vec::<String>::new(), "{name}: rebuilt");
    }
    // Deleted records stay deleted if one copy of the log's start is damaged or missing.
    for stop in [false, true] {
        for name in [
            "log-state",
            "log-start",
            "durable-claims",
            "leader-epoch-checkpoint",
        ] {
            for gone in [false, true] {
                let (disk, _) = ten(&config);
                let (mut log, _) = open(&disk, &config).unwrap();
                for start in [3, 8] {
                    assert!(log.maintenance().delete_records_before(Offset(start)));
                    assert_eq!(flush(&mut log, true).unwrap().log_start, Offset(start));
                }
                if stop {
                    now(log.close()).unwrap();
                }
                match gone {
                    true => disk.remove(&dir().join(name)),
                    false => disk.damage(&dir().join(name), |bytes| bytes.fill(0x5a)),
                }
                let case = format!("{name}, gone: {gone}, after a clean stop: {stop}");
                for again in 0..2 {
                    let (mut log, recovered) = open(&disk, &config).unwrap();
                    assert_eq!(recovered.log_start, Offset(8), "{case} {again}");
                    assert_eq!(recovered.log_end, NextOffset(10), "{case} {again}");
                    assert_eq!(recovered.faulty, [], "{case}");
                    assert!(matches!(
                        log.reads().read(Offset(7), NextOffset(10), 1, true),
                        Err(ReadError::OutOfRange { .. })
                    ));
                    read_all(&log, Offset(8), 900).unwrap();
                    flush(&mut log, true);
                    let segments = disk.names(&dir()).into_iter();
                    let first = segments.filter(|name| name.ends_with(".log")).min();
                    assert!(
                        first.unwrap().as_str() > "00000000000000000003.log",
                        "{case}: files went"
                    );
                }
            }
        }
    }
    // If both are missing, this is reported.
    let (disk, _) = ten(&config);
    let (mut log, _) = open(&disk, &config).unwrap();
    log.maintenance().delete_records_before(Offset(2));
    flush(&mut log, true).unwrap();
    for name in ["log-state", "log-start"] {
        disk.damage(&dir().join(name), |bytes| bytes.fill(0x5a));
    }
    let (_, recovered) = open(&disk, &config).unwrap();
    let told = |alarm: &String| alarm.contains("nothing says any more where the log starts");
    assert!(recovered.alarms.iter().any(told), "{recovered:?}");
    // An empty log keeps its start.
    let disk = MemDisk::default();
    let at = Offset(40);
    now(create(&disk, &config).restart_at(at, Vec::new())).unwrap();
    disk.damage(&dir().join("log-state"), |bytes| bytes.fill(0x5a));
    let (log, _) = open(&disk, &config).unwrap();
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset()),
        (at, NextOffset(40))
    );
    // Without claims, bytes with a wrong checksum count as damage even at the end.
    let (disk, all) = ten(&LogConfig {
        segment_bytes: 1 << 20,
        ..config.clone()
    });
    disk.damage(&dir().join("durable-claims"), |bytes| bytes.fill(0x5a));
    disk.damage(&segment(0), |bytes| bytes[position(&all, 9) + 200] ^= 1);
    let (log, recovered) = open(
        &disk,
        &LogConfig {
            segment_bytes: 1 << 20,
            ..config
        },
    )
    .unwrap();
    assert_eq!(
        (log.log_end_offset(), recovered.faulty.len()),
        (NextOffset(10), 1)
    );
}

#[test]
fn a_bit_lost_in_the_topics_id_loses_no_log() {
    let config = small();
    for (what, damage) in [("another id", 40), ("no id", 0), ("not a text", 2)] {
        let (disk, _) = ten(&config);
        let path = dir().join("partition.metadata");
        disk.damage(&path, |bytes| match damage {
            40 => {
                let id = Uuid([3; 16]);
                *bytes = format!("version: 0\ntopic_id: {id}").into_bytes();
            }
            0 => bytes.clear(),
            _ => bytes.fill(0xff),
        });
        let (log, recovered) = open(&disk, &config).unwrap();
        assert_eq!(log.log_end_offset(), NextOffset(10), "{what}");
        assert!(
            recovered.alarms[0].contains("partition.metadata is damaged"),
            "{what}"
        );
        drop(log);
        let (_, again) = open(&disk, &config).unwrap();
        assert_eq!(again.alarms, Vec::<String>::new(), "{what}: written anew");
        // If both are damaged, nothing is changed.
        disk.damage(&path, |bytes| bytes.clear());
        disk.damage(&dir().join("log-state"), |bytes| bytes.fill(0));
        assert!(open(&disk, &config).is_err(), "{what}");
    }
}

#[test]
fn another_topics_directory_is_refused() {
    let config = small();
    let (disk, _) = ten(&config);
    let before = disk.op_count();
    let other = LogIdentity {
        topic_id: Uuid([9; 16]),
        ..identity()
    };
    let refused = now(Log::open(disk.clone(), dir(), other, config, Wall(0)));
    assert!(matches!(refused, Err(StorageError::Identity { .. })));
    assert_eq!(disk.op_count(), before, "nothing was touched");
}

#[test]
fn unreadable_places_are_never_the_end() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let (disk, _) = ten(&config);
    let calls = {
        let disk = disk.copy();
        open(&disk, &config).unwrap();
        disk.calls()
    };
    for from in 1..=calls {
        for count in [1, 3, 1000] {
            let disk = disk.copy();
            let only = Some("read");
            disk.fail(Some(Fail {
                from,
                count,
                kind: ErrorKind::Other,
                partial: false,
                only,
            }));
            let opened = open(&disk, &config);
            disk.fail(None);
            if let Ok((log, _)) = opened {
                assert_eq!(
                    log.log_end_offset(),
                    NextOffset(10),
                    "read errors from call {from}"
                );
            }
        }
    }
}

/// Without claims, the number of records in an unreadable block at the end is unknown.
#[test]
fn an_unreadable_end_keeps_the_log_closed_until_somebody_gives_it_up() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let (disk, all) = ten(&config);
    disk.remove(&dir().join("durable-claims"));
    let end = position(&all, 10);
    let block = end / 4096 * 4096;
    disk.unreadable(&segment(0), Some(block..end));
    let before = disk.read(&segment(0));
    let told = open(&disk, &config).err().unwrap().to_string();
    assert!(
        told.contains("nothing tells whether records are there"),
        "{told}"
    );
    assert_eq!(disk.read(&segment(0)), before, "evidence stays");
    // The message asks for this.
    let given_up = crate::salvage::give_up(&disk, &config, false)
        .unwrap()
        .given_up;
    let (log, recovered) = open(&disk, &config).unwrap();
    let whole = (0..10).take_while(|number| position(&all, number + 1) <= block);
    let (from, to) = (whole.clone().count(), whole.count() + 1);
    // The damaged range has the batch that is partly there. Later ones are unknown.
    let (from, to) = (Offset(from as i64), NextOffset(to as i64));
    assert_eq!(given_up.records, [FaultyRange { from, to }]);
    assert_eq!((recovered.log_end, recovered.faulty), (to, vec![]));
    for (base, _, stored) in all.iter().take_while(|(base, ..)| *base < from) {
        let read = log.reads().read(*base, to, 1, true).unwrap();
        assert_eq!(now(read.run()).unwrap().chunks.concat(), *stored);
    }
}
