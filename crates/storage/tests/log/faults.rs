//! Disk errors at each possible call.

use std::io::ErrorKind;

use env::{Disk, File, OpenMode, OpenOptions, Wall};
use ottla_storage::dirs::dir::LogDir;
use ottla_storage::{AppendError, Goal, Health, JobError, LogConfig, ReadError, StorageError};
use records::BatchHeader;
use types::{BrokerId, LeaderEpoch, NextOffset, Offset, Uuid};

use crate::common;
use crate::common::ten::{Batches, segment, ten};
use crate::common::{
    Fail, Log, MemDisk, append, batch, config, create, dir, flush, identity, now, open, read_all,
};

/// The results that a workload got.
#[derive(Default)]
struct Told {
    appended: Batches,
    durable: NextOffset,
    log_start: Offset,
    asked_start: Offset,
    failed: bool,
    full: bool,
}

pub fn small() -> LogConfig {
    LogConfig {
        segment_bytes: 4096,
        ..config()
    }
}

/// Appends, flushes, rolls, deletes, stops and starts, until the disk fails.
fn workload(disk: &MemDisk, config: &LogConfig, told: &mut Told) -> Result<(), StorageError> {
    let mut log = now(Log::create(
        disk.clone(),
        dir(),
        identity(),
        config.clone(),
        Wall(0),
    ))?;
    for i in 0..12u64 {
        let bytes = batch(i, 1 + i as usize % 3, 400, 100 + i as i64);
        let header = BatchHeader::parse(&bytes).unwrap();
        let base = log.log_end_offset().position();
        let epoch = LeaderEpoch(i as i32 / 4);
        match log.append(&bytes, &header, base, epoch, Wall(0)) {
            Ok(done) => {
                let stored = common::stored(&bytes, base, epoch.0);
                told.appended.push((base, done.next_offset, stored));
            }
            Err(AppendError::Full) => told.full = true,
            Err(error) => panic!("{error}"),
        }
        if i == 7 {
            told.asked_start = log.written_end().position().min(Offset(3));
            log.maintenance().delete_records_before(Offset(3));
        }
        if i % 3 == 1 {
            continue;
        }
        while let Some(job) =
            log.jobs()
                .start_job(if i % 2 == 0 { Goal::Sync } else { Goal::Write })
        {
            let done = now(job);
            let outcome = log.finish_job(done);
            assert!(outcome.durable >= told.durable, "what is durable stays");
            told.durable = outcome.durable;
            told.log_start = outcome.log_start;
            match outcome.error {
                None => {}
                Some(JobError::Full(_)) => {
                    told.full = true;
                    // Reads work while the disk is full.
                    let end = log.log_end_offset();
                    if log.log_start_offset().is_before(end) {
                        read_all(&log, log.log_start_offset(), 900).unwrap();
                    }
                    break;
                }
                Some(JobError::Failed { .. }) => {
                    told.failed = true;
                    fenced(&mut log);
                    return Ok(());
                }
            }
        }
        if i == 5 && log.health() == Health::Online {
            now(log.close())?;
            log = now(Log::open(
                disk.clone(),
                dir(),
                identity(),
                config.clone(),
                Wall(0),
            ))?
            .0;
            told.durable = told.durable.max(log.durable_end());
        }
    }
    // When there is space again, the log continues without a restart.
    disk.fail(None);
    let bytes = batch(99, 1, 100, 500);
    for _ in 0..3 {
        let header = BatchHeader::parse(&bytes).unwrap();
        let base = log.log_end_offset().position();
        if let Ok(done) = log.append(&bytes, &header, base, LeaderEpoch(7), Wall(0)) {
            told.appended
                .push((base, done.next_offset, common::stored(&bytes, base, 7)));
        }
        if let Some(outcome) = flush(&mut log, true) {
            assert_eq!(outcome.error, None);
            told.durable = outcome.durable;
            told.log_start = outcome.log_start;
        }
    }
    assert_eq!(log.health(), Health::Online);
    assert_eq!(log.durable_end(), log.log_end_offset());
    Ok(())
}

/// After a failed write or sync, the log refuses everything.
fn fenced(log: &mut Log<MemDisk>) {
    assert_eq!(log.health(), Health::Offline);
    let bytes = batch(1, 1, 10, 0);
    let header = BatchHeader::parse(&bytes).unwrap();
    let base = log.log_end_offset().position();
    let refused = log.append(&bytes, &header, base, LeaderEpoch(9), Wall(0));
    assert_eq!(refused, Err(AppendError::Offline));
    assert!(log.jobs().start_job(Goal::Sync).is_none());
    let start = log.log_start_offset();
    assert!(matches!(
        log.reads().read(start, NextOffset(99), 1, true),
        Err(ReadError::Offline)
    ));
}

/// The disk must contain all durable records, and only appended ones.
fn judge(disk: &MemDisk, config: &LogConfig, told: &Told, case: &str) {
    let opened = open(disk, config);
    let (log, recovered) = opened.unwrap_or_else(|error| panic!("{case}: {error}"));
    assert_eq!(recovered.faulty, [], "{case}");
    let end = log.log_end_offset();
    assert!(
        end >= told.durable,
        "{case}: ends at {end}, durable up to {}",
        told.durable
    );
    let start = log.log_start_offset();
    assert!(
        start >= told.log_start && start <= told.asked_start.max(told.log_start),
        "{case}"
    );
    if !start.is_before(end) {
        return;
    }
    let bytes = read_all(&log, start, 900).unwrap_or_else(|error| panic!("{case}: {error}"));
    let mut rest = bytes.as_slice();
    let holding = told
        .appended
        .iter()
        .find(|(_, next, _)| start.is_before(*next));
    let mut at = holding.map_or(start, |(base, _, _)| *base);
    while !rest.is_empty() {
        let known = |(base, _, stored): &&(Offset, NextOffset, Vec<u8>)| {
            *base == at && rest.starts_with(stored)
        };
        let found = told.appended.iter().rev().find(known);
        let (_, next, stored) = found.unwrap_or_else(|| panic!("{case}: unknown batch at {at}"));
        rest = &rest[stored.len()..];
        at = next.position();
    }
    assert_eq!(at.end_before(), end, "{case}");
}

fn every_call(
    kind: ErrorKind,
    only: Option<&'static str>,
    partial: bool,
    drop: bool,
    mode: OpenMode,
) {
    let config = LogConfig { mode, ..small() };
    let calls = {
        let disk = MemDisk::default();
        workload(&disk, &config, &mut Told::default()).unwrap();
        disk.calls()
    };
    let (mut failed, mut full) = (0, 0);
    for count in [1, 4, u64::MAX / 2] {
        for from in 1..=calls {
            let disk = MemDisk::default();
            disk.drop_on_failed_sync(drop);
            disk.fail(Some(Fail {
                from,
                count,
                kind,
                partial,
                only,
            }));
            let mut told = Told::default();
            let done = workload(&disk, &config, &mut told);
            disk.fail(None);
            failed += u32::from(told.failed);
            full += u32::from(told.full);
            let case = format!("{kind:?} {only:?} {mode:?}: {count} calls from {from} of {calls}");
            if done.is_err() && told.appended.is_empty() {
                // The log could not be created. Another try must work.
                let again = now(Log::create(
                    disk.clone(),
                    dir(),
                    identity(),
                    config.clone(),
                    Wall(0),
                ));
                assert!(again.is_ok() || open(&disk, &config).is_ok(), "{case}");
                continue;
            }
            judge(&disk, &config, &told, &case);
        }
    }
    assert!(
        kind == ErrorKind::StorageFull || failed > 0,
        "{kind:?}: no job failed"
    );
    assert!(
        kind != ErrorKind::StorageFull || full > 0,
        "{kind:?}: the disk was never full"
    );
}

#[test]
fn input_output_error_at_every_call() {
    every_call(ErrorKind::Other, None, false, false, OpenMode::Buffered);
}

#[test]
fn half_a_write_and_an_error_at_every_call() {
    every_call(
        ErrorKind::Other,
        Some("write"),
        true,
        false,
        OpenMode::Direct,
    );
}

#[test]
fn full_disk_at_every_call() {
    // If a sync finds no space, that is a failed sync, which the next test covers.
    for only in ["write", "allocate", "create", "rename", "set_len"] {
        every_call(
            ErrorKind::StorageFull,
            Some(only),
            true,
            false,
            OpenMode::Buffered,
        );
    }
}

#[test]
fn failed_sync_at_every_call() {
    for drop in [false, true] {
        every_call(
            ErrorKind::Other,
            Some("sync"),
            false,
            drop,
            OpenMode::Buffered,
        );
        every_call(
            ErrorKind::Other,
            Some("sync_dir"),
            false,
            drop,
            OpenMode::Buffered,
        );
    }
}

#[test]
fn refused_batches_leave_no_trace() {
    let disk = MemDisk::default();
    let config = LogConfig {
        segment_bytes: 1000,
        pending_bytes_max: 3000,
        ..small()
    };
    let mut log = create(&disk, &config);
    let bytes = batch(1, 1, 900, 5);
    let header = BatchHeader::parse(&bytes).unwrap();
    for _ in 0..3 {
        append(&mut log, &bytes, 2);
    }
    let base = log.log_end_offset().position();
    let busy = log.append(&bytes, &header, base, LeaderEpoch(2), Wall(0));
    assert_eq!(busy, Err(AppendError::Busy));
    assert_eq!(flush(&mut log, true).unwrap().durable, NextOffset(3));
    let done = log
        .append(&bytes, &header, base, LeaderEpoch(2), Wall(0))
        .unwrap();
    let read = log.reads().read(base, NextOffset(4), 1, true).unwrap();
    let stored = now(read.run()).unwrap().chunks.concat();
    records::layout::verify_crc(&stored).unwrap();
    let stored = BatchHeader::parse(&stored).unwrap();
    assert_eq!(
        (stored.crc, stored.max_timestamp),
        (done.crc, done.max_timestamp)
    );
}

#[test]
fn an_idle_log_gives_its_memory_back() {
    let disk = MemDisk::default();
    let config = LogConfig {
        segment_bytes: 1 << 20,
        tail_cache_bytes: 4 << 20,
        ..config()
    };
    let mut log = create(&disk, &config);
    for i in 0..2000 {
        append(&mut log, &batch(i, 1, 1000, 5), 0);
    }
    flush(&mut log, true).unwrap();
    assert!(log.contents().memory_bytes() > 2 << 20);
    log.release_idle();
    let memory = log.contents().memory_bytes();
    assert!(memory < 48 << 10, "{memory} bytes");
    assert_eq!(
        read_all(&log, Offset(0), 1 << 20).unwrap().len() as u64,
        log.size_bytes()
    );
}

#[test]
fn a_disk_that_forgets_is_found_by_reads() {
    // The segment becomes shorter while the log is open.
    let config = small();
    let (disk, _) = ten(&config);
    let (log, _) = open(&disk, &config).unwrap();
    disk.damage(&segment(0), |bytes| bytes.truncate(700));
    let plan = log
        .reads()
        .read(Offset(2), NextOffset(10), 1, true)
        .unwrap();
    assert!(matches!(now(plan.run()), Err(ReadError::Faulty { .. })));
    disk.remove(&segment(0));
    let (log, _) = open(&disk, &config).unwrap();
    let file = now(disk.open(&segment(0), OpenOptions::READ));
    assert!(
        file.is_err()
            && log
                .reads()
                .read(Offset(2), NextOffset(10), 1, true)
                .is_err()
    );
    let lengths = now(async {
        disk.open(&dir().join("log-state"), OpenOptions::READ)
            .await?
            .len()
            .await
    });
    assert!(lengths.unwrap() > 0);
}

#[test]
fn a_data_directory_may_have_a_parent_that_nobody_can_read() {
    let fails_at_the_parent = |kind| {
        (1..20).any(|from| {
            let (disk, only) = (MemDisk::default(), Some("sync_dir"));
            disk.fail(Some(Fail {
                from,
                count: 1,
                kind,
                partial: false,
                only,
            }));
            let opening = LogDir::open(
                &disk,
                "/mnt/data".into(),
                BrokerId(1),
                None,
                [Uuid([1; 16]); 2],
            );
            now(opening).is_err_and(|it| it.to_string().starts_with("/mnt:"))
        })
    };
    assert!(fails_at_the_parent(ErrorKind::Other));
    assert!(!fails_at_the_parent(ErrorKind::PermissionDenied));
}
