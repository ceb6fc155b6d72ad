//! A log of ten batches, for tests with damage.

use std::path::PathBuf;

use ottla_storage::LogConfig;
use types::{NextOffset, Offset};

use super::{MemDisk, append, batch, create, dir, flush};

/// The first offset, the end and the bytes of each batch.
pub type Batches = Vec<(Offset, NextOffset, Vec<u8>)>;

/// The file of the segment that starts at `base`.
pub fn segment(base: i64) -> PathBuf {
    dir().join(format!("{base:020}.log"))
}

/// Ten durable batches with one record of 600 bytes each. The log was not closed cleanly.
pub fn ten(config: &LogConfig) -> (MemDisk, Batches) {
    let disk = MemDisk::default();
    let mut log = create(&disk, config);
    let mut all = Vec::new();
    for i in 0..10 {
        all.push(append(&mut log, &batch(i, 1, 600, 100 + i as i64), 0));
        assert_eq!(flush(&mut log, true).unwrap().durable.0, i as i64 + 1);
    }
    (disk, all)
}

/// The position of a batch in the file, if all are in one segment.
pub fn position(all: &[(Offset, NextOffset, Vec<u8>)], number: usize) -> usize {
    all[..number].iter().map(|(_, _, bytes)| bytes.len()).sum()
}
