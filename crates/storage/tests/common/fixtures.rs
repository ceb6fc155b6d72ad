//! The log that most tests use: its settings, its batches, and how to write and read it.

use std::path::PathBuf;

use bytes::Bytes;
use env::{OpenMode, Wall};
use records::{BatchBuilder, BatchHeader, Codec};
use storage::{Goal, JobOutcome, LogConfig, LogIdentity};
use types::{LeaderEpoch, NextOffset, Offset, PartitionIndex, TimestampMs, Uuid};

use super::{Log, MemDisk, now, storage};

pub fn identity() -> LogIdentity {
    LogIdentity {
        cluster_id: Some(Uuid([1; 16])),
        topic_id: Uuid([2; 16]),
        topic: "orders".to_owned(),
        partition: PartitionIndex(0),
    }
}

pub fn dir() -> PathBuf {
    PathBuf::from("/data/orders-0")
}

pub fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 8192,
        index_interval_bytes: 512,
        mode: OpenMode::Buffered,
        direct_bytes_min: 0,
        tail_cache_bytes: 0,
        ..LogConfig::default()
    }
}

/// A batch with `count` different records of about `size` bytes.
pub fn batch(seed: u64, count: usize, size: usize, timestamp: i64) -> Bytes {
    batch_builder(seed, count, size, timestamp).build()
}

/// The records of [`batch`].
pub fn batch_builder(seed: u64, count: usize, size: usize, timestamp: i64) -> BatchBuilder {
    let mut builder = BatchBuilder::new(Codec::None);
    for i in 0..count {
        let mut x = seed
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .wrapping_add(i as u64 + 1);
        let value: Vec<u8> = (0..size)
            .map(|_| {
                x ^= x << 13;
                x ^= x >> 7;
                x ^= x << 17;
                x as u8
            })
            .collect();
        builder.append(TimestampMs(timestamp + i as i64), None, Some(&value), &[]);
    }
    builder
}

/// Appends a batch and returns it as stored.
pub fn append(log: &mut Log<MemDisk>, bytes: &Bytes, epoch: i32) -> (Offset, NextOffset, Vec<u8>) {
    let header = BatchHeader::parse(bytes).unwrap();
    let base = log.log_end_offset().position();
    let done = log
        .append(bytes, &header, base, LeaderEpoch(epoch), Wall(1_000))
        .unwrap();
    (base, done.next_offset, stored(bytes, base, epoch))
}

/// A batch as the log stores it.
pub fn stored(bytes: &Bytes, base: Offset, epoch: i32) -> Vec<u8> {
    let mut stored = bytes.to_vec();
    records::layout::set_base_offset(&mut stored, base);
    records::layout::set_leader_epoch(&mut stored, LeaderEpoch(epoch));
    stored
}

/// Runs jobs until nothing is left to do. Returns the result of the last one.
pub fn flush(log: &mut Log<MemDisk>, sync: bool) -> Option<JobOutcome> {
    let mut last = None;
    let mut jobs = 0;
    while let Some(job) = log
        .jobs()
        .start_job(if sync { Goal::Sync } else { Goal::Write })
    {
        jobs += 1;
        assert!(jobs < 10_000, "the log never comes to rest");
        let done = now(job);
        let outcome = log.finish_job(done);
        let failed = outcome.error.is_some();
        last = Some(outcome);
        if failed {
            break;
        }
    }
    last
}

/// Reads all batches from `from` on, at most `max_bytes` at a time.
pub fn read_all(
    log: &Log<MemDisk>,
    from: Offset,
    max_bytes: usize,
) -> Result<Vec<u8>, storage::ReadError> {
    let (mut at, mut out) = (from, Vec::new());
    let end = log.log_end_offset();
    while at.is_before(end) {
        let result = now(log.reads().read(at, end, max_bytes, true)?.run())?;
        let bytes = result.chunks.concat();
        assert!(
            !bytes.is_empty(),
            "a read before the end gives at least one batch"
        );
        let last = records::Batches::new(Bytes::from(bytes.clone()))
            .last()
            .unwrap()
            .unwrap();
        at = last.header().next_offset().position();
        out.extend_from_slice(&bytes);
    }
    Ok(out)
}

pub fn create(disk: &MemDisk, config: &LogConfig) -> Log<MemDisk> {
    now(Log::create(
        disk.clone(),
        dir(),
        identity(),
        config.clone(),
        Wall(0),
    ))
    .unwrap()
}

pub fn open(
    disk: &MemDisk,
    config: &LogConfig,
) -> Result<(Log<MemDisk>, storage::Recovered), storage::StorageError> {
    now(Log::open(
        disk.clone(),
        dir(),
        identity(),
        config.clone(),
        Wall(1_000),
    ))
}

/// Pseudorandom numbers from a seed.
pub struct Draw(pub u64);

impl Draw {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut x = self.0;
        x = (x ^ x >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ x >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((x ^ x >> 31) % end as u64) as usize
    }

    /// Changes every byte.
    pub fn garble(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            *byte ^= 1 + self.below(255) as u8;
        }
    }
}

/// One segment with so many batches of one record. Each has an entry in the index.
pub fn indexed(disk: &MemDisk, batches: u64, bytes: usize) -> Log<MemDisk> {
    let mut config = config();
    (config.segment_bytes, config.index_interval_bytes) = (1 << 20, 100);
    let mut log = create(disk, &config);
    for seed in 0..batches {
        append(&mut log, &batch(seed, 1, bytes, 0), 0);
        flush(&mut log, false);
    }
    log
}
