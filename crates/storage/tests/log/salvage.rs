//! Tests that a repair gives up only the damaged records, and shows no aborted ones.

use std::collections::BTreeSet;
use std::path::PathBuf;

use bytes::Bytes;
use env::Wall;
use ottla_storage::tools::{RepairOptions, Repaired, repair, verify};
use ottla_storage::{FaultyRange, LogConfig, StorageError, format::names};
use records::TransactionResult::{Abort, Commit};
use records::{Batches, Codec};
use types::{NextOffset, Offset};

use crate::common::compaction::{Model, SETTINGS, read};
use crate::common::enumerator::each_crash;
use crate::common::ten::{position, segment, ten};
use crate::common::{MemDisk, config, dir, flush, now, open, read_all};
use crate::verify_and_repair::write_meta_properties;

pub fn give_up(disk: &MemDisk, config: &LogConfig, reread: bool) -> Result<Repaired, StorageError> {
    let options = RepairOptions {
        dry_run: false,
        reread,
        give_up: true,
    };
    now(repair(disk, &dir(), config.clone(), Wall(0), options))
}

fn with_segments(segment_bytes: u32) -> LogConfig {
    LogConfig {
        segment_bytes,
        index_interval_bytes: 2048,
        ..config()
    }
}

fn range(from: i64, to: i64) -> FaultyRange {
    let (from, to) = (Offset(from), NextOffset(to));
    FaultyRange { from, to }
}

/// The file and the position of a stored batch.
fn place_of(disk: &MemDisk, offset: i64) -> (PathBuf, usize) {
    let logs = disk.names(&dir()).into_iter();
    for path in logs
        .filter(|it| it.ends_with(".log"))
        .map(|it| dir().join(it))
    {
        let mut at = 0;
        for batch in Batches::new(Bytes::from(disk.read(&path).unwrap())).map_while(Result::ok) {
            if batch.header().base_offset.0 == offset {
                return (path, at);
            }
            at += batch.bytes().len();
        }
    }
    panic!("no batch begins at {offset}");
}

fn flip(disk: &MemDisk, offset: i64, byte: usize) {
    let (path, at) = place_of(disk, offset);
    disk.damage(&path, |bytes| bytes[at + byte] ^= 4);
}

/// The batches with records of a log that opens without an alarm.
fn batches(disk: &MemDisk, config: &LogConfig) -> Vec<Vec<u8>> {
    let verified = now(verify(disk, &dir())).unwrap();
    assert!(verified.is_sound(), "{verified:?}");
    let (log, found) = open(disk, config).unwrap();
    assert_eq!((&found.alarms, found.log_end), (&vec![], NextOffset(10)));
    let all = Batches::new(read_all(&log, Offset(0), 900).unwrap().into()).map(Result::unwrap);
    let with_records = all.filter(|it| it.header().records_count > 0);
    with_records.map(|it| it.bytes().to_vec()).collect()
}

#[test]
fn one_bit_costs_one_batch() {
    // The offset, the length, the leader epoch, the checksum, the attributes and a record.
    for byte in [7, 9, 15, 18, 22, 100] {
        for (segment_bytes, number) in [(4096, 0), (4096, 1), (4096, 5), (4096, 9), (1 << 20, 4)] {
            for reread in [false, true] {
                let config = with_segments(segment_bytes);
                let (disk, mut all) = ten(&config);
                flip(&disk, number, byte);
                let case = format!("byte {byte} of {number}, {segment_bytes}, {reread}");
                let given_up = give_up(&disk, &config, reread).unwrap().given_up;
                // Nothing but the proof covers a leader epoch, and that option does without it.
                if reread && byte == 15 {
                    continue;
                }
                assert_eq!(given_up.records, [range(number, number + 1)], "{case}");
                all.remove(number as usize);
                let intact = Vec::from_iter(all.into_iter().map(|it| it.2));
                assert!(batches(&disk, &config) == intact, "{case}");
                let again = give_up(&disk, &config, reread).unwrap();
                assert_eq!(again.given_up, Default::default(), "{case}");
                let (log, _) = open(&disk, &config).unwrap();
                assert_eq!(log.first_loss(), Some(Offset(number)), "{case}");
            }
        }
    }
}

#[test]
fn an_unreadable_sector_costs_the_batches_in_its_block() {
    let config = with_segments(1 << 20);
    let (disk, all) = ten(&config);
    disk.unreadable(&segment(0), Some(512..1024));
    let given_up = give_up(&disk, &config, false).unwrap().given_up;
    let first = (0..10).find(|it| position(&all, *it) >= 4096).unwrap();
    assert_eq!(given_up.records, [range(0, first as i64)]);
    assert!(
        batches(&disk, &config)
            .iter()
            .eq(all[first..].iter().map(|it| &it.2))
    );
}

#[test]
fn a_missing_segment_costs_its_own_records() {
    let config = with_segments(2048);
    for (base, next) in [(0, 3), (3, 6), (9, 10)] {
        let (disk, _) = ten(&config);
        disk.remove(&segment(base));
        let given_up = give_up(&disk, &config, false).unwrap().given_up;
        assert_eq!(given_up.records, [range(base, next)]);
        assert_eq!(batches(&disk, &config).len() as i64, 10 - (next - base));
    }
}

#[test]
fn a_good_copy_is_not_given_up_for_lack_of_a_proof() {
    let config = with_segments(1 << 20);
    let (disk, _) = ten(&config);
    let good = disk.read(&segment(0)).unwrap();
    flip(&disk, 4, 18);
    drop(open(&disk, &config).unwrap());
    disk.damage(&segment(0), |bytes| *bytes = good);
    let given_up = give_up(&disk, &config, false).unwrap().given_up;
    assert_eq!(
        (given_up.undecided, given_up.records),
        (Some(range(4, 5)), vec![])
    );
    assert_eq!(give_up(&disk, &config, true).unwrap().given_up.records, []);
    assert_eq!(batches(&disk, &config).len(), 10);
}

#[test]
fn a_repair_can_be_repeated_after_a_crash() {
    let config = with_segments(4096);
    let (disk, mut all) = ten(&config);
    let (path, at) = place_of(&disk, 2);
    // A crash is rebuilt from the operations of the disk, so the damage must be one of them.
    now(async {
        use env::{Disk, File, OpenOptions, SyncKind};
        let file = disk.open(&path, OpenOptions::CREATE).await?;
        file.write_at(at as u64 + 17, vec![Bytes::from_static(b"harm")])
            .await?;
        file.sync(SyncKind::All).await
    })
    .unwrap();
    let from = disk.op_count();
    give_up(&disk, &config, false).unwrap();
    all.remove(2);
    let judge = |disk: &MemDisk, _| {
        give_up(disk, &config, false).map_err(|it| it.to_string())?;
        let is_whole = batches(disk, &config).iter().eq(all.iter().map(|it| &it.2));
        let first_loss = open(disk, &config).unwrap().0.first_loss();
        match is_whole && first_loss == Some(Offset(2)) {
            true => Ok(()),
            false => Err(format!(
                "records are missing, or the loss is at {first_loss:?}"
            )),
        }
    };
    each_crash("repair", &disk, from, judge).unwrap();
}

/// Each batch of two producers' transactions is damaged in turn, in its header or in its records.
#[test]
fn no_aborted_record_becomes_visible_and_no_transaction_stays_open() {
    for (segment_bytes, byte) in [(300, 18), (300, 70), (1 << 20, 18), (1 << 20, 70)] {
        let mut model = Model::new(with_segments(segment_bytes), SETTINGS);
        for (a, b) in [
            (Abort, Commit),
            (Commit, Abort),
            (Abort, Abort),
            (Commit, Commit),
        ] {
            model.write(10, Codec::None, &[(1, Some(20))]);
            model.write(11, Codec::None, &[(2, Some(20))]);
            model.end(10, a);
            model.write(0, Codec::None, &[(3, Some(20))]);
            model.end(11, b);
        }
        flush(&mut model.log, true);
        let end = model.log.log_end_offset();
        let committed =
            |log| BTreeSet::from_iter(read(log, end, true).unwrap().records.into_keys());
        let before = committed(&model.log);
        for hit in 0..end.0 {
            let (disk, case) = (
                model.disk.copy(),
                format!("{byte} of {hit}, {segment_bytes}"),
            );
            flip(&disk, hit, byte);
            let given_up = give_up(&disk, &model.config, false).unwrap().given_up;
            assert_eq!(given_up.records, [range(hit, hit + 1)], "{case}");
            let (log, found) = open(&disk, &model.config).unwrap();
            assert_eq!(
                found.state.producers.open_transactions().next(),
                None,
                "{case}"
            );
            let after = BTreeSet::from_iter(read(&log, end, true).unwrap().records.into_keys());
            assert!(after.is_subset(&before), "{case}: {after:?}");
            let is_told = |at: &i64| {
                *at == hit
                    || (given_up.transactions.iter()).any(|it| (it.from.0..it.to.0).contains(at))
            };
            assert!(before.difference(&after).all(is_told), "{case}: {after:?}");
            // The index of a closed segment knows the outcomes.
            if place_of(&model.disk, hit).0 != place_of(&model.disk, end.0 - 1).0 {
                assert_eq!(given_up.transactions, [], "{case}");
            }
        }
    }
}

#[test]
fn a_compacted_log_without_its_state_keeps_all_but_the_bad_batch() {
    let mut model = Model::new(with_segments(600), SETTINGS);
    for key in (0..30).map(|it| it % 10) {
        model.write(0, Codec::None, &[(key, Some(20))]);
    }
    model.compact(1 << 20).unwrap();
    let end = model.log.log_end_offset();
    let mut before = read(&model.log, end, false).unwrap().records;
    model.disk.remove(&dir().join(names::STATE));
    write_meta_properties(&model.disk);
    flip(&model.disk, 22, 18);
    give_up(&model.disk, &model.config, false).unwrap();
    before.remove(&22).unwrap();
    let (log, _) = open(&model.disk, &model.config).unwrap();
    assert_eq!(read(&log, end, false).unwrap().records, before);
}
