//! Reading ahead must only change how often the disk is read.

use std::io::ErrorKind;

use ottla_storage::{LogConfig, ReadAhead, ReadError, Rest};
use proptest::prelude::*;
use types::{NextOffset, Offset};

use crate::common;
use crate::common::{
    Fail, Log, MemDisk, append, batch, config, create, dir, flush, indexed, now, read_all,
};

const PIECE: u32 = 4096;

fn ahead() -> ReadAhead<MemDisk> {
    ReadAhead::new(1 << 20, PIECE)
}

/// Batches of these sizes, completely written to files.
fn written(disk: &MemDisk, config: &LogConfig, sizes: &[usize]) -> Log<MemDisk> {
    let mut log = create(disk, config);
    for (seed, size) in (0..).zip(sizes) {
        append(&mut log, &batch(seed, 1 + size % 3, *size, 100), 0);
        flush(&mut log, false);
    }
    log
}

/// A read as a fetch does it. Returns the start of the next one, too.
fn read(
    log: &Log<MemDisk>,
    ahead: &ReadAhead<MemDisk>,
    from: Offset,
    max_bytes: usize,
) -> Result<(Vec<u8>, Offset), ReadError> {
    let plan = log
        .reads()
        .read(from, log.log_end_offset(), max_bytes, true)?;
    let bytes = now(plan.run_ahead(ahead))?.chunks.concat();
    let last = records::Batches::new(bytes.clone().into()).last();
    let next = last.map_or(from, |last| last.unwrap().header().next_offset().position());
    Ok((bytes, next))
}

fn read_to_end(log: &Log<MemDisk>, ahead: &ReadAhead<MemDisk>, max_bytes: usize) -> Vec<u8> {
    let (mut at, mut out) = (Offset(0), Vec::new());
    while at.is_before(log.log_end_offset()) {
        let (bytes, next) = read(log, ahead, at, max_bytes).unwrap();
        assert!(at < next, "a read before the end gives at least one batch");
        assert!(
            bytes.len() <= max_bytes || next.0 - at.0 <= 3,
            "{max_bytes}"
        );
        out.extend_from_slice(&bytes);
        at = next;
    }
    out
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn readers_get_what_they_would_get_without_it(
        sizes in prop::collection::vec(1usize..3000, 1..60),
        interval in 0u32..3000,
        readers in prop::collection::vec((0..2usize, 100usize..20_000), 1..5),
        bytes_max in prop::sample::select(vec![0, 10_000, 30_000, 1 << 20]),
    ) {
        let config = LogConfig {
            segment_bytes: 40_000,
            index_interval_bytes: interval,
            ..config()
        };
        // Two partitions whose segments have the same names.
        let reversed: Vec<usize> = sizes.iter().rev().copied().collect();
        let logs = [&sizes, &reversed].map(|sizes| written(&MemDisk::default(), &config, sizes));
        let ahead = ReadAhead::new(bytes_max, PIECE);
        let mut places = vec![(Offset(0), Vec::new()); readers.len()];
        while places.iter().zip(&readers).any(|((at, _), (log, _))| at.is_before(logs[*log].log_end_offset())) {
            for ((at, seen), (log, max_bytes)) in places.iter_mut().zip(&readers) {
                let (bytes, next) = read(&logs[*log], &ahead, *at, *max_bytes).unwrap();
                seen.extend(bytes);
                *at = next;
            }
        }
        for ((_, seen), (log, _)) in places.iter().zip(&readers) {
            prop_assert!(*seen == read_all(&logs[*log], Offset(0), 1000).unwrap());
        }
    }
}

#[test]
fn the_disk_is_asked_for_large_pieces_and_once() {
    let disk = MemDisk::default();
    let large = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let log = written(&disk, &large, &[250; 400]);
    let calls = |ahead: &ReadAhead<MemDisk>| {
        let before = disk.calls();
        read_to_end(&log, ahead, 600);
        disk.calls() - before
    };
    let pieces = log.size_bytes() / u64::from(PIECE) + 1;
    let alone = calls(&ReadAhead::new(0, PIECE));
    assert!(alone > 2 * pieces, "{alone} for {pieces}");
    let ahead = ahead();
    let first = calls(&ahead);
    assert!(first <= pieces + 3, "{first} for {pieces}");
    // A second reader uses the rest of a piece, until it is removed.
    let (_, at) = read(&log, &ahead, Offset(0), 600).unwrap();
    read(&log, &ahead, at, 600).unwrap();
    let before = disk.calls();
    read(&log, &ahead, at, 600).unwrap();
    assert_eq!(disk.calls(), before);
    ahead.forget_idle();
    ahead.forget_idle();
    read(&log, &ahead, at, 600).unwrap();
    assert!(disk.calls() > before);
}

#[test]
fn a_batch_that_cannot_fit_is_not_read() {
    let disk = MemDisk::default();
    let config = LogConfig {
        segment_bytes: 1 << 20,
        index_interval_bytes: 100,
        ..config()
    };
    let log = written(&disk, &config, &[30_000, 30_000, 3, 30_000]);
    let read = |from, max_bytes, min_one| {
        let plan = log
            .reads()
            .read(Offset(from), log.log_end_offset(), max_bytes, min_one);
        now(plan.unwrap().run()).ok().map(|read| read.bytes > 0)
    };
    assert_eq!(
        read(2, 1_000, false),
        Some(true),
        "it shares its interval with a large one"
    );
    // This is in the middle of the second batch.
    disk.unreadable(&common::ten::segment(0), Some(45_000..45_001));
    assert_eq!(read(0, 1_000, false), Some(false));
    assert_eq!(read(1, 1_000, false), Some(false));
    assert_eq!(read(1, 1_000, true), None);
    assert_eq!(read(1, 31_000, false), None);
}

#[test]
fn only_the_first_reader_bypasses_the_page_cache() {
    let disk = MemDisk::default();
    let direct = LogConfig {
        // As in production, even a wide interval is much smaller than a piece.
        index_interval_bytes: 64,
        segment_bytes: 1 << 20,
        mode: env::OpenMode::Direct,
        direct_bytes_min: 0,
        ..config()
    };
    let (log, ahead) = (written(&disk, &direct, &[250; 400]), ahead());
    let [first, second] = [(); 2].map(|()| {
        let before = disk.direct_reads();
        (read_to_end(&log, &ahead, 600), disk.direct_reads() - before)
    });
    assert!(first.0 == second.0);
    // A reader gets its first and last batches without a piece.
    assert!(first.1 > 50 && second.1 < 6, "{} {}", first.1, second.1);
}

#[test]
fn one_of_many_reads_takes_no_piece_and_still_spares_the_disk() {
    let disk = MemDisk::default();
    let direct = LogConfig {
        segment_bytes: 1 << 20,
        mode: env::OpenMode::Direct,
        direct_bytes_min: 0,
        ..config()
    };
    let (log, ahead) = (written(&disk, &direct, &[250; 400]), ahead());
    let [first, second] = [(); 2].map(|()| {
        let (before, mut at, mut reads) = (disk.direct_reads(), Offset(0), 0);
        while at.is_before(log.log_end_offset()) {
            let plan = log
                .reads()
                .read(at, log.log_end_offset(), 3_000, true)
                .unwrap();
            let bytes = now(plan.run_among_many(&ahead)).unwrap().chunks.concat();
            let last = records::Batches::new(bytes.into()).last().unwrap();
            at = last.unwrap().header().next_offset().position();
            reads += 1;
        }
        (reads, disk.direct_reads() - before)
    });
    assert_eq!(first.0, first.1);
    // The last piece is not complete.
    assert!(first.0 > 50 && second.1 < 3, "{first:?} {second:?}");
}

#[test]
fn large_batches_are_read_once_without_pieces() {
    let disk = MemDisk::default();
    let large = LogConfig {
        segment_bytes: 8 << 20,
        ..config()
    };
    let log = written(&disk, &large, &[90_000; 30]);
    let before = disk.read_bytes();
    let all = read_to_end(&log, &ReadAhead::new(0, PIECE), 100_000);
    let percent = (disk.read_bytes() - before) * 100 / all.len() as u64;
    assert!((100..115).contains(&percent), "{percent}");
}

#[test]
fn a_piece_that_failed_is_read_by_who_wants_it() {
    let disk = MemDisk::default();
    let log = written(&disk, &config(), &[500; 12]);
    let all = read_all(&log, Offset(0), 1000).unwrap();
    let reads = disk.calls();
    read_to_end(&log, &ahead(), 1500);
    for from in reads..disk.calls() {
        let ahead = ahead();
        let (mut at, mut seen, mut errors) = (Offset(0), Vec::new(), 0);
        disk.fail(Some(Fail {
            from: disk.calls() + from - reads,
            count: 1,
            kind: ErrorKind::Other,
            partial: false,
            only: Some("read"),
        }));
        while at.is_before(log.log_end_offset()) {
            match read(&log, &ahead, at, 1500) {
                Ok((bytes, next)) => {
                    seen.extend(bytes);
                    at = next;
                }
                Err(error) => {
                    assert!(matches!(error, ReadError::Io { .. }), "{error}");
                    errors += 1;
                }
            }
        }
        assert!(errors <= 1 && seen == all, "call {from}: {errors}");
    }
}

#[test]
fn damage_is_told_by_the_read_that_meets_it() {
    let disk = MemDisk::default();
    let log = written(&disk, &config(), &[500; 12]);
    let path = dir().join("00000000000000000000.log");
    disk.damage(&path, |file| file[5000] ^= 1);
    let ahead = ahead();
    let (mut at, told) = (Offset(0), |at| {
        let plan = log.reads().read(at, log.log_end_offset(), 1000, true);
        now(plan.unwrap().run())
    });
    let error = loop {
        match read(&log, &ahead, at, 1000) {
            Ok((_, next)) => at = next,
            Err(error) => break error,
        }
    };
    assert_eq!(Err(error), told(at));
}

#[test]
fn memory_is_counted_until_its_last_reader_is_done() {
    let disk = MemDisk::default();
    let log = written(&disk, &config(), &[500; 12]);
    // Memory for one piece.
    let ahead = ReadAhead::new(6_000, PIECE);
    let (_, at) = read(&log, &ahead, Offset(0), 600).unwrap();
    let plan = log
        .reads()
        .read(at, log.log_end_offset(), 600, true)
        .unwrap();
    let held = now(plan.run_ahead(&ahead)).unwrap();
    ahead.forget_idle();
    ahead.forget_idle();
    let calls = || {
        let before = disk.calls();
        read(&log, &ahead, at, 600).unwrap();
        disk.calls() - before
    };
    assert!(calls() > 0 && calls() > 0, "nothing is read ahead");
    drop(held);
    assert!(calls() > 0);
    assert_eq!(calls(), 0);
}

#[test]
fn nothing_is_read_ahead_until_a_reader_continues() {
    let disk = MemDisk::default();
    let large = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let (log, ahead) = (written(&disk, &large, &[250; 400]), ahead());
    let (_, mut next) = read(&log, &ahead, Offset(700), 3_000).unwrap();
    let before = disk.calls();
    for from in [100, 500, 300] {
        next = read(&log, &ahead, Offset(from), 3_000).unwrap().1;
    }
    assert_eq!(disk.calls(), before + 3);
    next = read(&log, &ahead, next, 3_000).unwrap().1;
    assert!(disk.calls() > before + 4);
    read(&log, &ahead, next, 3_000).unwrap();
    assert!(disk.calls() > before + 7);
}

#[test]
fn prepared_reads_leave_memory_for_pieces() {
    let large = LogConfig {
        segment_bytes: 1 << 20,
        index_interval_bytes: 100,
        ..config()
    };
    // Each read counts as 1 KiB.
    let ahead = ReadAhead::new(16 << 10, PIECE);
    let is_prepared = |_: &usize| {
        let disk = MemDisk::default();
        let log = written(&disk, &large, &[99; 3]);
        let plan = |from| {
            log.reads()
                .read(Offset(from), log.log_end_offset(), 250, false)
                .unwrap()
        };
        now(plan(0).run_among_many(&ahead)).unwrap();
        let before = disk.calls();
        plan(1).prepare(&ahead);
        disk.calls() > before
    };
    assert_eq!((0..20).filter(is_prepared).count(), 13);
}

/// Each fetch takes one piece, so it never goes on from one to the next.
#[test]
fn pieces_that_were_read_make_room() {
    let disk = MemDisk::default();
    let log = indexed(&disk, 41, 5_000);
    let ahead = ReadAhead::new(60_000, 4_096);
    let read = |from| {
        let plan = log
            .reads()
            .read(Offset(from), NextOffset(41), 6_000, true)
            .unwrap();
        now(plan.run_ahead(&ahead)).map(drop)
    };
    (0..30).try_for_each(read).unwrap();
    disk.unreadable(&common::ten::segment(0), Some(0..1 << 20));
    read(30).expect("it was read ahead");
}

#[test]
fn a_read_of_the_last_batch_expects_few_bytes() {
    let log = indexed(&MemDisk::default(), 40, 1_000);
    let plan = |from, bytes| {
        log.reads()
            .read(Offset(from), NextOffset(40), bytes, true)
            .unwrap()
    };
    assert_eq!(plan(0, 10_000).rest(), Some(Rest::BeyondLimit(10_000)));
    let last = plan(39, 10_000);
    assert!(last.end_max().is_some(), "it is read from the file");
    assert_eq!(last.rest(), None);
    assert_eq!(last.size_hint(), now(last.run()).unwrap().bytes);
}
