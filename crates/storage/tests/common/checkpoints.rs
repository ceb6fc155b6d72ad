//! Checks of recovery with checkpoints. They are here because planted bugs must break them, too.

use std::path::PathBuf;

use storage::LogConfig;
use types::NextOffset;

use super::enumerator::{Run, each_crash, judge};
use super::{Log, MemDisk, config, dir, now, open, storage};

pub fn segment() -> PathBuf {
    dir().join("00000000000000000000.log")
}

pub fn file() -> PathBuf {
    dir().join("recovery-checkpoint")
}

/// A log with 20 synced batches of about 1 KB, and a checkpoint after them.
pub fn twenty() -> Run {
    let mut run = Run::new(LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    });
    for i in 0..20 {
        run.append(1, 1000, i / 8);
        run.flush(true);
    }
    run.log.checkpoint(0);
    run.flush(true);
    run
}

/// After each crash, recovery finds the same with the checkpoint as without it.
pub fn crashes_around_checkpoints() {
    let mut run = Run::new(LogConfig {
        segment_bytes: 5000,
        ..config()
    });
    run.append(1, 3500, 0);
    run.flush(true);
    run.from = run.disk.op_count();
    // The first checkpoint is at the end of a block, so only the sync protects its batches.
    let overhead = super::batch(0, 1, 500, 100).len() - 500;
    run.append(1, 4096 - run.log.size_bytes() as usize - overhead, 0);
    assert_eq!(run.log.size_bytes(), 4096);
    for (i, size) in [300, 200, 100].into_iter().enumerate() {
        run.log.checkpoint(0);
        run.flush(false);
        run.flush(true);
        run.append(1, size, i as i32);
    }
    run.flush(true);
    let tried = each_crash("checkpoints", &run.disk, run.from, |disk, ops| {
        let (with, without) = (disk.copy(), disk.copy());
        if without.read(&file()).is_some() {
            without.remove(&file());
        }
        let found = [with, without].map(|disk| open(&disk, &run.config).unwrap().1);
        assert_eq!(found[0], found[1], "after {ops} operations");
        judge(disk, &run.config, &run.story, ops)
    });
    assert!(tried.unwrap().cases > 150);
}

/// A later write of the same block can destroy batches before the checkpoint.
pub fn damage_in_the_block_of_a_checkpoint() {
    let run = twenty();
    let last = run.log.size_bytes() as usize - 1;
    run.disk.damage(&segment(), |bytes| bytes[last] ^= 1);
    let (_, recovered) = open(&run.disk, &run.config).unwrap();
    let ends: Vec<_> = recovered.faulty.iter().map(|range| range.to).collect();
    assert_eq!(ends, [NextOffset(20)]);
}

/// Producers wait for a follower that truncates.
pub fn a_truncation_reads_only_the_end_of_its_segment() {
    truncate_after(|log| {
        if log.log_end_offset() == NextOffset(21) {
            log.checkpoint(0);
        }
    });
    // The file lies after the new end.
    truncate_after(|log| {
        log.checkpoint_in_memory(NextOffset(22));
        log.checkpoint(0);
    });
}

/// `checkpoint` follows each of 26 batches.
fn truncate_after(checkpoint: fn(&mut Log<MemDisk>)) {
    let mut run = Run::new(LogConfig {
        segment_bytes: 32 << 20,
        ..config()
    });
    for _ in 0..26 {
        run.append(1, 600_000, 0);
        checkpoint(&mut run.log);
        run.flush(true);
    }
    let before = run.disk.direct_reads();
    let (log, recovered) = now(run.log.take().truncate(NextOffset(23))).unwrap();
    assert_eq!(
        (log.log_end_offset(), recovered.faulty),
        (NextOffset(23), vec![])
    );
    let reads = run.disk.direct_reads() - before;
    assert!(reads < 10, "{reads} reads");
    // The new chain holds from the start of the segment.
    run.disk.remove(&file());
    assert_eq!(open(&run.disk.copy(), &run.config).unwrap().1.faulty, []);
}
