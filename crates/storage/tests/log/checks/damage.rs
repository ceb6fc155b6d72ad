//! Checks with files that are damaged or cannot be read.

use std::io::ErrorKind;
use std::path::PathBuf;

use ottla_storage::{LogConfig, ReadError};
use records::{Codec, TransactionResult};
use types::{LeaderEpoch, NextOffset, Offset};

use super::fixtures::{five, large, segment};
use crate::common::compaction::{self, Model};
use crate::common::{
    Fail, Log, MemDisk, append, batch, config, create, dir, flush, identity, journal, now, open,
    read_all,
};

pub fn garbage_in_the_last_acknowledged_batch() {
    let (disk, all) = five();
    let at = all[..4].concat().len();
    disk.damage(&segment(), |bytes| bytes[at + 100..at + 400].fill(0xee));
    let (log, recovered) = open(&disk, &large()).unwrap();
    assert_eq!(
        (log.log_end_offset(), recovered.torn_bytes),
        (NextOffset(5), 0)
    );
}

pub fn a_damaged_last_sector_is_no_torn_tail() {
    let (disk, mut all) = five();
    let (mut log, _) = open(&disk, &large()).unwrap();
    // Write first and sync separately, so that the claim is made after the write.
    for (number, sync) in [(5, true), (6, false)] {
        all.push(append(&mut log, &batch(number, 1, 300, 100), 0).2);
        flush(&mut log, sync).unwrap();
    }
    let sync = log.jobs().start_sync(true).unwrap();
    assert_eq!(log.finish_sync(now(sync)).durable, NextOffset(7));
    disk.damage(&segment(), |bytes| bytes[all.concat().len() - 1] ^= 1);
    let (log, recovered) = open(&disk, &large()).unwrap();
    assert_eq!(
        (log.log_end_offset(), recovered.faulty.len()),
        (NextOffset(7), 1)
    );
}

pub fn zeros_in_a_huge_sync_are_no_torn_tail() {
    damage_a_huge_sync(0);
}

pub fn zeros_are_no_torn_tail_after_a_log_has_settled() {
    damage_a_huge_sync(1);
}

fn damage_a_huge_sync(journal_entries: usize) {
    let (mut node, mut config, story) = (
        journal::Node::start(MemDisk::default()),
        config(),
        &mut Default::default(),
    );
    (config.segment_bytes, config.pending_bytes_max) = (32 << 20, 32 << 20);
    let (log, found) = now(node.logs.open(identity(), config.clone(), env::Wall(0))).unwrap();
    let mut log = Log::new(log, found.state);
    node.write(&mut log, 100, story);
    flush(&mut log, true);
    (0..journal_entries).for_each(|_| node.commit(&mut log, 100, story));
    let mut builder = records::BatchBuilder::new(Codec::None);
    builder.append(
        types::TimestampMs(100),
        None,
        Some(&vec![0; 16_000_000]),
        &[],
    );
    let end = append(&mut log, &builder.build(), 0).1;
    flush(&mut log, false);
    node.make_durable(&mut log, story);
    node.disk.damage(&segment(), |bytes| bytes[15_000_000] ^= 1);
    let (_, found) = open(&node.disk, &config).unwrap();
    assert_eq!((found.log_end, found.faulty.len()), (end, 1));
}

pub fn a_flipped_bit_does_not_shorten_the_log() {
    let (disk, all) = five();
    disk.damage(&segment(), |bytes| bytes[all[0].len() + 100] ^= 1);
    let (log, recovered) = open(&disk, &large()).unwrap();
    assert_eq!(
        (log.log_end_offset(), recovered.faulty.len()),
        (NextOffset(5), 1)
    );
}

pub fn a_flipped_epoch_is_not_believed() {
    // The first five batches have epoch 0. Only a batch without a proof must fit the metadata.
    for (sync, epoch_max, flip, end) in [
        (false, 3, 0, 6),
        (false, 3, 1, 5),
        (false, 2, 0, 5),
        (true, 2, 0, 6),
    ] {
        let (disk, all) = five();
        let (mut log, _) = open(&disk, &large()).unwrap();
        append(&mut log, &batch(5, 1, 300, 100), 3);
        flush(&mut log, sync).unwrap();
        disk.damage(&segment(), |bytes| bytes[all.concat().len() + 14] ^= flip);
        let config = LogConfig {
            leader_epoch_max: Some(LeaderEpoch(epoch_max)),
            ..large()
        };
        let (_, found) = open(&disk, &config).unwrap();
        assert_eq!((found.log_end, found.faulty.len()), (NextOffset(end), 0));
    }
}

pub fn a_flipped_epoch_without_claims_is_damage() {
    let (disk, all) = five();
    disk.damage(&segment(), |bytes| bytes[all[..4].concat().len() + 14] ^= 1);
    disk.damage(&segment().with_file_name("durable-claims"), |bytes| {
        bytes.fill(0xff)
    });
    let config = LogConfig {
        leader_epoch_max: Some(LeaderEpoch(0)),
        ..large()
    };
    let (_, found) = open(&disk, &config).unwrap();
    assert_eq!((found.log_end, found.faulty.len()), (NextOffset(5), 1));
}

pub fn a_flipped_bit_is_not_served() {
    let (disk, all) = five();
    let (log, _) = open(&disk, &large()).unwrap();
    disk.damage(&segment(), |bytes| bytes[all[0].len() + 100] ^= 1);
    let read = now(log
        .reads()
        .read(Offset(1), NextOffset(2), 1, true)
        .unwrap()
        .run());
    assert!(matches!(read, Err(ReadError::Faulty { .. })));
}

pub fn no_offset_is_given_out_twice() {
    let (disk, all) = five();
    let at = all[..4].concat().len();
    disk.damage(&segment(), |bytes| bytes[at + 100..at + 400].fill(0xee));
    let (mut log, _) = open(&disk, &large()).unwrap();
    let (base, _, _) = append(&mut log, &batch(9, 1, 10, 1), 1);
    assert_eq!(base, Offset(5));
}

pub fn a_damaged_state_is_not_an_empty_log() {
    let (disk, all) = five();
    disk.damage(&dir().join("log-state"), |bytes| bytes[30] ^= 1);
    let (log, _) = open(&disk, &large()).unwrap();
    assert_eq!(log.log_end_offset(), NextOffset(5));
    assert!(read_all(&log, Offset(0), 1000).unwrap() == all.concat());
    // Deleted records must not return.
    let disk = MemDisk::default();
    let small = LogConfig {
        segment_bytes: 2000,
        ..config()
    };
    let mut log = create(&disk, &small);
    for i in 0..6 {
        append(&mut log, &batch(i, 1, 900, 100), 0);
    }
    flush(&mut log, true).unwrap();
    log.maintenance().delete_records_before(Offset(4));
    flush(&mut log, true).unwrap();
    disk.damage(&dir().join("log-state"), |bytes| bytes[30] ^= 1);
    let (log, _) = open(&disk, &small).unwrap();
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset()),
        (Offset(4), NextOffset(6))
    );
}

pub fn an_unreadable_snapshot_keeps_no_log_closed() {
    let disk = MemDisk::default();
    let mut log = create(&disk, &config());
    for i in 0..20 {
        append(&mut log, &batch(i, 1, 600, 100), 0);
    }
    flush(&mut log, true).unwrap();
    let names = disk.names(&dir());
    let newest = names.iter().rfind(|name| name.ends_with(".snapshot"));
    disk.unreadable(&dir().join(newest.unwrap()), Some(0..1));
    assert!(open(&disk, &config()).is_ok());
}

pub fn an_unreadable_place_is_not_the_end() {
    // One acknowledged job without a later one that confirms it.
    let disk = MemDisk::default();
    let mut log = create(&disk, &large());
    // The first sync of a segment confirms itself.
    for end in 1..=2 {
        append(&mut log, &batch(1, 1, 600, 100), 0);
        assert_eq!(flush(&mut log, true).unwrap().durable, NextOffset(end));
    }
    let calls = {
        let disk = disk.copy();
        open(&disk, &large()).unwrap();
        disk.calls()
    };
    // Few failed reads end within the first job, which is proven.
    for (from, count) in (1..=calls).flat_map(|from| [4, 8, 16].map(|count| (from, count))) {
        let disk = disk.copy();
        let only = Some("read");
        disk.fail(Some(Fail {
            from,
            count,
            kind: ErrorKind::Other,
            partial: false,
            only,
        }));
        let opened = open(&disk, &large());
        disk.fail(None);
        if let Ok((log, recovered)) = opened {
            assert_eq!(
                (log.log_end_offset(), recovered.torn_bytes),
                (NextOffset(2), 0)
            );
        }
    }
}

/// Without snapshots, the producers are replayed from a segment with a damaged abort marker.
pub fn a_transaction_whose_marker_is_skipped_is_not_served() {
    let config = LogConfig {
        segment_bytes: 1200,
        index_interval_bytes: 0,
        ..config()
    };
    // In the header of the marker, and in its record.
    for (byte, is_clean) in [(17, false), (70, false), (17, true)] {
        let mut model = Model::new(config.clone(), compaction::SETTINGS);
        model.write(0, Codec::None, &[(0, Some(100))]);
        model.write(10, Codec::None, &[(1, Some(100))]);
        let at = model.log.size_bytes() as usize + byte;
        model.end(10, TransactionResult::Abort);
        for key in 2..12 {
            model.write(0, Codec::None, &[(key, Some(250))]);
        }
        flush(&mut model.log, true);
        if is_clean {
            now(model.log.take().close()).unwrap();
        }
        let disk = &model.disk;
        snapshots(disk).iter().for_each(|it| disk.remove(it));
        disk.damage(&dir().join(format!("{:020}.log", 0)), |bytes| {
            bytes[at] ^= 1
        });
        let (_, found) = open(disk, &config).unwrap();
        let faulty: Vec<_> = found.faulty.iter().map(|it| (it.from.0, it.to.0)).collect();
        assert_eq!((faulty, found.alarms.len()), (vec![(1, 3)], 1));
    }
}

fn snapshots(disk: &MemDisk) -> Vec<PathBuf> {
    let names = disk.names(&dir()).into_iter();
    let names = names.filter(|it| it.ends_with(".snapshot"));
    names.map(|it| dir().join(it)).collect()
}

/// Producer 10 has committed before the start of the log. The transaction of producer 11 goes on at 3.
pub fn a_deleted_transaction_does_not_stay_open() {
    // The marker is damaged in the active segment, or in a closed one. Or its segment is gone.
    let open_after = [&[][..], &[4], &[2, 3]].map(|rolls: &[i64]| {
        let mut model = Model::new(large(), compaction::SETTINGS);
        let mut in_marker = 0;
        for offset in 0..5 {
            if rolls.contains(&offset) {
                let state = model.log.state.clone();
                model.log.roll(&state, env::Wall(0));
            }
            match offset {
                0 => model.write(10, Codec::None, &[(0, Some(100))]),
                2 => {
                    in_marker = model.log.size_bytes() as usize + 70;
                    model.end(10, TransactionResult::Commit);
                }
                _ => model.write(11, Codec::None, &[(1, Some(100))]),
            }
            flush(&mut model.log, true);
        }
        model.log.maintenance().delete_records_before(Offset(3));
        flush(&mut model.log, true);
        let disk = &model.disk;
        if let Some(newest) = snapshots(disk).last() {
            disk.damage(newest, |bytes| bytes[20] ^= 1);
        }
        match rolls.len() {
            2 => assert_eq!(model.log.segments(), 1),
            _ => disk.damage(&segment(), |bytes| bytes[in_marker] ^= 1),
        }
        let (_, found) = open(disk, &large()).unwrap();
        assert_eq!(found.faulty, []);
        let open = found.state.producers.open_transactions();
        Vec::from_iter(open.map(|(first, id)| (first.0, id.0)))
    });
    assert_eq!(open_after, [[(3, 11)]; 3]);
}

pub fn a_batch_of_another_partition() {
    let config = LogConfig {
        index_interval_bytes: 0,
        ..large()
    };
    let disk = MemDisk::default();
    let mut log = create(&disk, &config);
    let first = append(&mut log, &batch(1, 1, 600, 100), 0).2;
    for i in 0..3 {
        append(&mut log, &batch(2 + i, 1, 600, 100), 0);
    }
    flush(&mut log, true).unwrap();
    let foreign = crate::common::stored(&batch(77, 1, 600, 100), Offset(1), 0);
    disk.damage(&segment(), |bytes| {
        bytes[first.len()..first.len() + foreign.len()].copy_from_slice(&foreign);
    });
    let read = now(log
        .reads()
        .read(Offset(1), NextOffset(4), 1, true)
        .unwrap()
        .run());
    assert!(matches!(read, Err(ReadError::Faulty { .. })));
}

pub fn recovery_refuses_a_batch_that_fits() {
    let (disk, _) = five();
    let foreign = crate::common::stored(&batch(77, 1, 600, 100), Offset(0), 0);
    disk.damage(&segment(), |bytes| {
        bytes[..foreign.len()].copy_from_slice(&foreign)
    });
    let (log, _) = open(&disk, &large()).unwrap();
    assert!(log.reads().read(Offset(0), NextOffset(5), 1, true).is_err());
}

pub fn a_block_of_another_partition_is_not_served() {
    let (disk, all) = five();
    let stray: Vec<u8> = (0..20)
        .flat_map(|i| crate::common::stored(&batch(77 + i, 1, 200, 100), Offset(i as i64), 0))
        .collect();
    disk.damage(&segment(), |bytes| {
        bytes[..2560].copy_from_slice(&stray[..2560]);
    });
    let (log, _) = open(&disk, &large()).unwrap();
    for (offset, stored) in (0..).map(Offset).zip(&all) {
        if let Ok(read) = log.reads().read(offset, NextOffset(5), 1, true) {
            assert_eq!(now(read.run()).unwrap().chunks.concat(), *stored);
        }
    }
}

pub fn a_read_that_rebuilds_an_index_keeps_the_aborts() {
    a_rebuilt_index_keeps_the_aborts(|model, at| drop(read_all(&model.log, at, 1 << 20).unwrap()));
}

pub fn a_recovery_that_rebuilds_an_index_keeps_the_aborts() {
    fn crash(model: &mut Model) {
        model.write(0, Codec::None, &[(1, Some(9))]);
        model.restart(false);
    }
    a_rebuilt_index_keeps_the_aborts(|model, _| crash(model));
    a_rebuilt_index_keeps_the_aborts(|model, Offset(base)| {
        let list = dir().join(format!("{base:020}.txnindex"));
        model.disk.unreadable(&list, Some(0..1));
        crash(model);
        model.disk.unreadable(&list, None);
    });
}

/// The transaction has its batch in the first segment, which cannot be read for a while.
fn a_rebuilt_index_keeps_the_aborts(rebuild: fn(&mut Model, Offset)) {
    let mut model = Model::new(config(), compaction::SETTINGS);
    let fill_segment = |model: &mut Model| {
        let segments = model.log.segments();
        while model.log.segments() == segments {
            model.write(0, Codec::None, &[(1, Some(250))]);
        }
    };
    model.write(10, Codec::None, &[(2, Some(9))]);
    fill_segment(&mut model);
    let second = model.log.log_end_offset().0 - 1;
    model.end(10, TransactionResult::Abort);
    fill_segment(&mut model);
    model.restart(true);
    let file = |base, suffix| dir().join(format!("{base:020}.{suffix}"));
    model.disk.remove(&file(second, "index"));
    model.disk.unreadable(&file(0, "log"), Some(0..8));
    rebuild(&mut model, Offset(second));
    model.disk.unreadable(&file(0, "log"), None);
    model.check().unwrap();
    model.restart(true);
    model.check().unwrap();
}
