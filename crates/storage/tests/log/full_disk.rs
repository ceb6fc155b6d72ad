//! A full disk: the reserve allows deletions, which free space, and the log continues.

use std::path::Path;

use env::{Disk, Wall};
use ottla_storage::dirs::reserve::FILE;
use ottla_storage::{
    AppendError, Goal, Health, JobError, LogConfig, LogIdentity, Logs, Pressure, Reserve,
};
use records::BatchHeader;
use types::{LeaderEpoch, Offset, PartitionIndex};

use crate::common::{
    Log, MemDisk, append, batch, config, create, dir, flush, identity, now, open, read_all,
};

const RESERVE: u64 = 256 << 10;

fn small() -> LogConfig {
    LogConfig {
        segment_bytes: 8192,
        preallocate: false,
        ..config()
    }
}

fn logs() -> &'static Path {
    Path::new("/data")
}

fn reserve(disk: &MemDisk) -> Reserve<MemDisk> {
    now(disk.create_dir_all(logs())).unwrap();
    now(Reserve::open(disk.clone(), logs(), RESERVE))
}

/// A log of 40 batches in several segments, and a reserve, on a disk that another program has
/// filled. The log knows that it is full.
fn full() -> (MemDisk, Log<MemDisk>, Reserve<MemDisk>) {
    let disk = MemDisk::default();
    let reserve = reserve(&disk);
    assert!(reserve.is_held());
    let mut log = create(&disk, &small());
    for i in 0..40 {
        append(&mut log, &batch(i, 1, 600, 100), 0);
        flush(&mut log, true).unwrap();
    }
    disk.set_free(0);
    refused(&mut log);
    assert_eq!(log.health(), Health::Full);
    // Also use the space that closing a segment freed.
    disk.set_free(0);
    (disk, log, reserve)
}

/// An append that does not fit.
fn refused(log: &mut Log<MemDisk>) {
    append(log, &batch(99, 1, 6000, 100), 0);
    let outcome = flush(log, true).unwrap();
    assert!(matches!(outcome.error, Some(JobError::Full(_))));
}

/// Appends until it works. After a refusal, the next job checks the free space.
fn goes_on(log: &mut Log<MemDisk>) {
    let bytes = batch(77, 1, 600, 100);
    let header = BatchHeader::parse(&bytes).unwrap();
    let base = log.log_end_offset().position();
    let first = log.append(&bytes, &header, base, LeaderEpoch(0), Wall(0));
    if first == Err(AppendError::Full) {
        assert_eq!(flush(log, true).unwrap().error, None);
        append(log, &bytes, 0);
    }
    let outcome = flush(log, true).unwrap();
    assert_eq!(outcome.error, None);
    assert_eq!(outcome.durable, base.next());
    assert_eq!(log.health(), Health::Online);
}

fn free(disk: &MemDisk) -> u64 {
    now(disk.free_bytes(logs())).unwrap()
}

#[test]
fn without_what_is_kept_back_nothing_makes_room() {
    let (disk, mut log, _) = full();
    log.maintenance().delete_records_before(Offset(30));
    let outcome = flush(&mut log, true).unwrap();
    assert!(matches!(outcome.error, Some(JobError::Full(_))));
    assert_eq!(outcome.log_start, Offset(0), "nothing is claimed");
    assert_eq!(free(&disk), 0);
}

#[test]
fn delete_records_makes_room_on_a_full_disk() {
    let (disk, mut log, mut reserve) = full();
    let room = now(reserve.look(true)).unwrap();
    assert!(room.is_low(), "appends of clients are refused meanwhile");
    assert!(!reserve.is_held());
    log.maintenance().delete_records_before(Offset(30));
    let outcome = flush(&mut log, true).unwrap();
    assert_eq!((outcome.error, outcome.log_start), (None, Offset(30)));
    assert!(free(&disk) > RESERVE / 2, "segments went, too");
    goes_on(&mut log);
    // There is still not enough space for the reserve and the margin.
    assert_ne!(
        now(reserve.look(false)).unwrap().is_low(),
        reserve.is_held()
    );
    disk.set_free(2 * RESERVE as usize);
    assert!(!now(reserve.look(false)).unwrap().is_low());
    assert!(reserve.is_held(), "taken again when there is room");
    assert_eq!(free(&disk), RESERVE * 3 / 2);
    drop(log);
    let (log, recovered) = open(&disk, &small()).unwrap();
    assert_eq!(recovered.log_start, Offset(30));
    read_all(&log, Offset(30), 900).unwrap();
}

/// A job can write a part of a batch, and the next job finds no space for the rest.
#[test]
fn a_batch_that_is_half_written_when_room_ends_is_as_if_it_never_was() {
    // The last batch starts a segment.
    let large = LogConfig {
        segment_bytes: 15 * 701_000,
        tail_cache_bytes: 64 << 20,
        preallocate: false,
        ..config()
    };
    let disk = MemDisk::default();
    let mut log = create(&disk, &large);
    let mut written = Vec::new();
    for i in 0..16 {
        written.push(append(&mut log, &batch(i, 1, 700_000, 100), 0).2);
    }
    let job = log
        .jobs()
        .start_job(Goal::Write)
        .expect("there is much to write");
    let outcome = log.finish_job(now(job));
    assert_eq!(outcome.error, None);
    let kept = log.written_end();
    assert!(
        Offset(9) < kept.position() && kept.position() < Offset(16),
        "{kept}"
    );
    // The snapshot for the second segment waits until its batches are written.
    assert_eq!(log.segments(), 2);
    assert!(
        !disk
            .names(&dir())
            .iter()
            .any(|name| name.ends_with(".snapshot"))
    );
    disk.set_free(0);
    let outcome = flush(&mut log, false).unwrap();
    assert!(matches!(outcome.error, Some(JobError::Full(_))));
    assert_eq!(log.log_end_offset(), kept);
    disk.set_capacity(None);
    goes_on(&mut log);
    written.truncate(kept.0 as usize);
    let all = read_all(&log, Offset(0), 4 << 20).unwrap();
    assert!(all.starts_with(&written.concat()));
    assert!(all.len() - written.concat().len() < 1000, "and one more");
    assert!(
        !disk
            .names(&dir())
            .iter()
            .any(|name| name.ends_with(".snapshot"))
    );
    now(log.close()).unwrap();
    let (log, _) = open(&disk, &large).unwrap();
    assert_eq!(read_all(&log, Offset(0), 4 << 20).unwrap(), all);
}

#[test]
fn retention_by_size_makes_room_on_a_full_disk() {
    let (disk, mut log, mut reserve) = full();
    now(reserve.look(true)).unwrap();
    log.set_config(LogConfig {
        retention_bytes: 10_000,
        ..small()
    });
    let retained = log.apply_retention(Wall(200), log.durable_end());
    assert!(retained.segments_removed > 0);
    assert_eq!(flush(&mut log, true).unwrap().error, None);
    assert!(free(&disk) > RESERVE / 2);
    goes_on(&mut log);
}

#[test]
fn a_log_is_opened_and_closed_on_a_full_disk() {
    let (disk, log, mut reserve) = full();
    drop(log);
    let refused = open(&disk, &small()).err().unwrap();
    assert!(refused.is_full(), "the caller tries again: {refused}");
    now(reserve.look(true)).unwrap();
    let (mut log, recovered) = open(&disk, &small()).unwrap();
    assert!(!recovered.clean && recovered.faulty.is_empty());
    assert_eq!(recovered.log_end.0, 40);
    goes_on(&mut log);
    now(log.close()).unwrap();
    assert!(open(&disk, &small()).unwrap().1.clean);
}

#[test]
fn a_start_on_a_full_disk_gives_back_what_the_last_life_kept() {
    let (disk, log, held) = full();
    drop((log, held));
    let again = reserve(&disk);
    assert!(!again.is_held());
    assert_eq!(free(&disk), RESERVE / 2);
    let made = now(Log::create(
        disk.clone(),
        "/data/new-0".into(),
        identity(),
        small(),
        Wall(0),
    ));
    made.unwrap();
    assert_eq!(dir().parent(), Some(logs()));
}

#[test]
fn it_is_given_back_and_taken_without_going_to_and_fro() {
    let disk = MemDisk::default();
    disk.set_free(4 * RESERVE as usize);
    let mut held = reserve(&disk);
    assert!(held.is_held());
    let mut changes = 0;
    // The disk is filled slowly, and emptied slowly.
    let steps = || (0..3 * RESERVE as usize).step_by(512);
    for besides in steps().rev().chain(steps()) {
        let before = held.is_held();
        disk.set_free(if before {
            besides
        } else {
            besides + RESERVE as usize / 2
        });
        for _ in 0..3 {
            let room = now(held.look(false)).unwrap();
            assert_eq!(room.is_low(), !held.is_held());
            assert_eq!(room.free, free(&disk));
        }
        changes += u32::from(before != held.is_held());
        assert_eq!(
            disk.read(&logs().join(FILE)).map(|file| file.len() as u64),
            Some(if held.is_held() { RESERVE } else { RESERVE / 2 })
        );
    }
    assert_eq!(changes, 2);
}

#[test]
fn none_is_kept_when_none_is_asked_for_and_another_size_replaces_the_old() {
    let disk = MemDisk::default();
    disk.set_free(1 << 20);
    drop(reserve(&disk));
    let smaller = now(Reserve::open(disk.clone(), logs(), 4096));
    assert!(smaller.is_held());
    assert_eq!(disk.read(&logs().join(FILE)).unwrap().len(), 4096);
    let mut none = now(Reserve::open(disk.clone(), logs(), 0));
    assert_eq!(disk.read(&logs().join(FILE)), None);
    disk.set_free(0);
    assert!(!now(none.look(true)).unwrap().is_low());
}

#[test]
fn a_log_opens_although_another_program_takes_all_freed_space() {
    let (disk, _, mut held) = full();
    for _ in 0..20 {
        now(held.look(true)).unwrap();
        disk.set_free(0);
    }
    for _ in 0..3 {
        disk.set_free(0);
        assert!(open(&disk, &config()).is_err_and(|error| error.is_full()));
        reserve(&disk);
        open(&disk, &config()).unwrap();
    }
}

#[test]
fn writes_that_keep_failing_under_a_quota_get_more_of_the_reserve() {
    let disk = MemDisk::default();
    let mut held = reserve(&disk);
    for (failures, left) in [(5, RESERVE / 2), (100, RESERVE / 16)] {
        for _ in 0..failures {
            now(held.look(true)).unwrap();
        }
        assert_eq!(disk.read(&logs().join(FILE)).unwrap().len() as u64, left);
    }
}

#[test]
fn a_large_log_leaves_most_of_the_last_free_space_to_others() {
    let (disk, mut config) = (MemDisk::default(), config());
    (config.segment_bytes, config.preallocate) = (1 << 30, true);
    let mut log = create(&disk, &config);
    let mut write = |batches| {
        for _ in 0..batches {
            append(&mut log, &batch(1, 1, 50_000, 100), 0);
            assert_eq!(flush(&mut log, true).unwrap().error, None);
        }
    };
    write(40);
    disk.set_free(2_200_000);
    write(5);
    assert!(now(disk.free_bytes(logs())).unwrap() > 1_500_000);
}

#[test]
fn the_second_half_is_only_lent() {
    let (disk, _, mut reserve) = full();
    let mut look = |ran_out| now(reserve.look(ran_out)).unwrap().pressure;
    let held = || disk.read(&logs().join(FILE)).unwrap().len() as u64;
    assert_eq!(look(true), Pressure::Full);
    for _ in 0..100 {
        // A deletion needs much space for a moment.
        disk.set_free(0);
        assert_eq!([(); 4].map(|()| look(true)), [Pressure::Exhausted; 4]);
        assert_eq!(held(), RESERVE / 4);
        disk.set_free(RESERVE as usize * 3 / 8);
        assert_eq!((look(false), held()), (Pressure::Exhausted, RESERVE / 2));
    }
    disk.set_free(RESERVE as usize / 4);
    assert_eq!((look(false), held()), (Pressure::Full, RESERVE / 2));
}

#[test]
fn logs_preallocate_a_tenth_of_the_disk_together_and_give_it_back() {
    const DISK: u64 = 8 << 20;
    let (disk, mut config) = (MemDisk::default(), config());
    (config.segment_bytes, config.preallocate) = (1 << 30, true);
    now(disk.create_dir_all(logs())).unwrap();
    let node = Logs::new(disk.clone(), logs().into(), 1000);
    let space = node.placement().dirs()[0].space.clone();
    space.limit_preallocation(DISK, DISK);
    let open = |partition| {
        let identity = LogIdentity {
            partition: PartitionIndex(partition),
            ..identity()
        };
        let (log, found) = now(node.open(identity, config.clone(), Wall(0))).unwrap();
        Log::new(log, found.state)
    };
    let unused = |all: &[Log<MemDisk>]| -> u64 {
        let of_log = |log: &Log<MemDisk>| {
            let file = disk
                .read(&log.dir().join(format!("{:020}.log", 0)))
                .unwrap();
            file.len() as u64 - log.size_bytes().next_multiple_of(4096)
        };
        all.iter().map(of_log).sum()
    };
    let write = |all: &mut [Log<MemDisk>]| {
        for log in all {
            append(log, &batch(1, 1, 20_000, 100), 0);
            assert_eq!(flush(log, true).unwrap().error, None);
        }
    };
    let mut all = Vec::from_iter((0..20).map(open));
    for _ in 0..8 {
        write(&mut all);
        assert!((1..=DISK / 10).contains(&unused(&all)));
    }
    // What a crash leaves counts, too.
    drop(all);
    let mut all = Vec::from_iter((0..20).map(open));
    assert_eq!(space.preallocated_bytes(), unused(&all));
    write(&mut all[..10]);
    space.limit_preallocation(DISK, 0);
    for log in &mut all {
        if log.maintenance().give_back_space() {
            assert_eq!(flush(log, true).unwrap().error, None);
        }
    }
    assert_eq!((unused(&all), space.preallocated_bytes()), (0, 0));
    write(&mut all);
    assert_eq!(unused(&all), 0);
    let records = read_all(&all[0], Offset(0), 1 << 20).unwrap();
    drop(all);
    assert_eq!(read_all(&open(0), Offset(0), 1 << 20).unwrap(), records);
}
