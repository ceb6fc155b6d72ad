//! What the checks share.

use ottla_storage::LogConfig;
use types::NextOffset;

use crate::common::{MemDisk, append, batch, config, create, dir, flush};

pub fn large() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    }
}

/// Five acknowledged batches in one segment.
pub fn five() -> (MemDisk, Vec<Vec<u8>>) {
    let disk = MemDisk::default();
    let mut log = create(&disk, &large());
    let mut all = Vec::new();
    for i in 0..5 {
        all.push(append(&mut log, &batch(i, 1, 600, 100), 0).2);
        assert_eq!(
            flush(&mut log, true).unwrap().durable,
            NextOffset(i as i64 + 1)
        );
    }
    (disk, all)
}

pub fn segment() -> std::path::PathBuf {
    dir().join("00000000000000000000.log")
}
