//! Damage in a closed segment affects only reads of that segment, and other files are not read.

use std::io::ErrorKind;

use ottla_storage::{LogConfig, ReadResult, StorageError};
use records::layout::{self, compute_crc};
use records::{BatchBuilder, Codec};
use types::{LeaderEpoch, NextOffset, Offset, TimestampMs};

use crate::common::{
    Fail, Log, MemDisk, append, batch, config, create, dir, flush, now, open, read_all,
};

fn small() -> LogConfig {
    LogConfig {
        segment_bytes: 4096,
        preallocate: false,
        ..config()
    }
}

/// Twenty batches of one record in several closed segments, after a clean stop.
fn stopped() -> MemDisk {
    stopped_with(0)
}

/// The same with other records.
fn stopped_with(seed: u64) -> MemDisk {
    let disk = MemDisk::default();
    let mut log = create(&disk, &small());
    for i in 0..20 {
        append(&mut log, &batch(seed + i, 1, 900, 100 + i as i64), 0);
        flush(&mut log, true).unwrap();
    }
    now(log.close()).unwrap();
    disk
}

fn files(disk: &MemDisk, suffix: &str) -> Vec<std::path::PathBuf> {
    let names = disk.names(&dir()).into_iter();
    let names = names.filter(|name| name.ends_with(suffix));
    names.map(|name| dir().join(name)).collect()
}

#[test]
fn a_place_that_cannot_be_read_takes_no_other_records_along() {
    // The tags were not synced before the power loss, so all indexes are rebuilt.
    let disk = stopped();
    for tags in files(&disk, ".tags") {
        disk.remove(&tags);
    }
    disk.remove(&dir().join("clean-shutdown"));
    let reads = {
        let disk = disk.copy();
        let before = disk.calls();
        open(&disk, &small()).unwrap();
        before..disk.calls()
    };
    let active = files(&disk, ".log").pop().unwrap();
    let mut served = 0;
    for from in reads {
        let disk = disk.copy();
        disk.fail(Some(Fail {
            from,
            // A read of the window, then of the needed block in it.
            count: 3,
            kind: ErrorKind::Other,
            partial: false,
            only: Some("read"),
        }));
        let opened = open(&disk, &small());
        disk.fail(None);
        let (log, recovered) = match opened {
            Ok(opened) => opened,
            // The files with the identity, and the last block of the active segment, must be
            // readable.
            Err(StorageError::Io { path, .. }) => {
                let closed = path.extension() == Some("log".as_ref()) && path != active;
                assert!(!closed, "call {from}: {}", path.display());
                continue;
            }
            Err(error) => panic!("call {from}: {error}"),
        };
        served += 1;
        assert_eq!(log.log_end_offset(), NextOffset(20));
        let Some(range) = recovered.faulty.first() else {
            read_all(&log, Offset(0), 900).unwrap();
            continue;
        };
        // Later records can be read.
        if range.to < NextOffset(20) {
            read_all(&log, range.to.position(), 900).unwrap();
        }
    }
    assert!(served > 10, "{served}");
}

/// A segment was cut off after a crash and written again with batches of the same sizes. Its new index files were not
/// synced, so the next crash left the old ones.
#[test]
fn indexes_of_other_batches_are_rebuilt() {
    let (disk, before) = (stopped(), stopped_with(100));
    for suffix in [".index", ".timeindex", ".tags"] {
        for path in files(&disk, suffix) {
            let old = before.read(&path).unwrap();
            disk.damage(&path, |bytes| *bytes = old);
        }
    }
    disk.remove(&dir().join("clean-shutdown"));
    let (log, recovered) = open(&disk, &small()).unwrap();
    assert_eq!(recovered.faulty, []);
    assert!(read_all(&log, Offset(0), 900).is_ok());
}

#[test]
fn only_the_segment_that_is_read_is_asked_for_what_was_aborted() {
    let disk = stopped();
    let (log, recovered) = open(&disk, &small()).unwrap();
    assert!(recovered.clean);
    let end = log.log_end_offset();
    let calls = |upto: NextOffset, read: &ReadResult| {
        let before = disk.calls();
        let aborted = now(log.reads().aborted_between(Offset(0), upto).run(read));
        assert_eq!(aborted, Ok(Vec::new()));
        disk.calls() - before
    };
    let plan = log.reads().read(Offset(0), end, 1 << 20, true).unwrap();
    let (upto, read) = (plan.end_max().unwrap(), now(plan.run()).unwrap());
    assert!(NextOffset(0) < upto && upto < NextOffset(8), "{upto}");
    let unknown = ReadResult::default();
    assert_eq!(calls(upto, &unknown), 0, "the plan knows the end");
    assert_eq!(calls(end, &read), 0, "the read tells it");
    assert!(calls(end, &unknown) > 10, "other indexes are not in memory");
}

fn ranges(log: &mut Log<MemDisk>, disk: &MemDisk) -> Vec<(i64, i64)> {
    flush(log, true);
    let (_, recovered) = open(&disk.copy(), &small()).unwrap();
    let range = |range: &ottla_storage::FaultyRange| (range.from.0, range.to.0);
    recovered.faulty.iter().map(range).collect()
}

#[test]
fn damage_that_is_found_piece_by_piece_is_one_range() {
    let disk = stopped();
    let (mut log, _) = open(&disk, &small()).unwrap();
    log.mark_faulty(Offset(2), NextOffset(3));
    log.mark_faulty(Offset(9), NextOffset(10));
    assert_eq!(ranges(&mut log, &disk), [(2, 3), (9, 10)]);
    log.mark_faulty(Offset(1), NextOffset(4));
    log.mark_faulty(Offset(3), NextOffset(4));
    assert_eq!(ranges(&mut log, &disk), [(1, 4), (9, 10)]);
}

/// The header has another timestamp than the compressed records. Nobody decompresses them.
fn understated(times: &[i64]) -> bytes::Bytes {
    let mut builder = BatchBuilder::new(Codec::Gzip);
    for time in times {
        builder.append(TimestampMs(*time), None, Some(b"v"), &[]);
    }
    let mut bytes = builder.build().to_vec();
    layout::set_max_timestamp(&mut bytes, TimestampMs(1_000));
    let crc = compute_crc(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

#[test]
fn the_largest_time_is_found_in_one_pass_whatever_a_batch_says() {
    let disk = MemDisk::default();
    let mut log = create(&disk, &small());
    append(&mut log, &understated(&[5, i64::MAX, 7, i64::MAX]), 0);
    flush(&mut log, true).unwrap();
    // The log starts within its segment now.
    assert!(log.maintenance().delete_records_before(Offset(1)));
    flush(&mut log, true).unwrap();
    let plan = log.reads().offset_of_max_timestamp(NextOffset(4), 1 << 20);
    let found = now(plan.unwrap().run(&mut ())).unwrap().unwrap();
    let found = (found.timestamp.0, found.offset, found.leader_epoch);
    assert_eq!(found, (i64::MAX, Offset(1), LeaderEpoch(0)));
}
