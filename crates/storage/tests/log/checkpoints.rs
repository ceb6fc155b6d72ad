//! A checkpoint shortens recovery, and never changes its result.

use ottla_storage::ReadError;
use types::{NextOffset, Offset};

use crate::common::checkpoints::{self, file, segment, twenty};
use crate::common::enumerator::Run;
use crate::common::{now, open, read_all};

/// Recovers a copy of the disk with damage in the second batch. Only a whole scan finds that.
fn reads_the_whole_segment(run: &Run) -> bool {
    let disk = run.disk.copy();
    disk.damage(&segment(), |bytes| bytes[1500] ^= 1);
    let (log, recovered) = open(&disk, &run.config).unwrap();
    assert_eq!(recovered.log_end, run.log.log_end_offset());
    let read = read_all(&log, Offset(0), 1 << 20);
    assert!(matches!(read, Err(ReadError::Faulty { .. })), "{read:?}");
    !recovered.faulty.is_empty()
}

#[test]
fn recovery_starts_at_the_checkpoint() {
    let mut run = twenty();
    assert!(!reads_the_whole_segment(&run));
    for sync in [true, false] {
        run.append(2, 700, 3);
        run.flush(sync);
        assert!(!reads_the_whole_segment(&run));
    }
    let state = run.log.state.clone();
    run.kill();
    assert_eq!(run.log.state, state);
    assert!(!reads_the_whole_segment(&run), "it serves the next start");
}

#[test]
fn a_checkpoint_keeps_its_distance() {
    let mut run = twenty();
    let first = run.disk.read(&file());
    for is_far in [false, true] {
        run.append(1, 1000, 3);
        run.log.checkpoint(2000);
        run.flush(true);
        assert_eq!(run.disk.read(&file()) != first, is_far);
    }
}

#[test]
fn a_damaged_checkpoint_is_not_used() {
    let run = twenty();
    for at in (0..run.disk.read(&file()).unwrap().len()).step_by(17) {
        run.disk.damage(&file(), |bytes| bytes[at] ^= 1);
        assert!(reads_the_whole_segment(&run), "byte {at}");
        run.disk.damage(&file(), |bytes| bytes[at] ^= 1);
    }
}

#[test]
fn a_truncation_keeps_only_an_earlier_checkpoint() {
    for (to, stays) in [(21, true), (20, true), (19, false), (0, false)] {
        let mut run = twenty();
        for _ in 0..3 {
            run.append(1, 1000, 3);
        }
        run.log = now(run.log.take().truncate(NextOffset(to))).unwrap().0;
        assert_eq!(run.log.log_end_offset(), NextOffset(to));
        assert_eq!(run.disk.read(&file()).is_some(), stays, "{to}");
    }
}

/// An older program knows nothing of the file, and leaves it when it truncates.
#[test]
fn a_checkpoint_of_other_batches_is_not_used() {
    let mut run = twenty();
    let stale = run.disk.read(&file()).unwrap();
    run.log = now(run.log.take().truncate(NextOffset(3))).unwrap().0;
    // Only one batch differs, so the block of the checkpoint is the same.
    run.append(1, 1000, 0);
    for (_, _, batch) in run.story.appended.drain(4..20) {
        run.log.append_replicated(&batch.into()).unwrap();
    }
    for _ in 0..2 {
        run.log.checkpoint(0);
        run.flush(true);
        run.disk.damage(&file(), |bytes| bytes.clone_from(&stale));
        assert!(reads_the_whole_segment(&run));
        let (_, recovered) = open(&run.disk.copy(), &run.config).unwrap();
        assert_eq!(recovered.faulty, []);
        run.append(1, 1000, 3);
    }
}

#[test]
fn a_lost_segment_is_noticed() {
    let run = twenty();
    run.disk.damage(&segment(), |bytes| bytes.truncate(5000));
    let (_, recovered) = open(&run.disk, &run.config).unwrap();
    assert_eq!(recovered.faulty.last().unwrap().to, NextOffset(20));
}

#[test]
fn crashes_around_checkpoints() {
    checkpoints::crashes_around_checkpoints();
}

#[test]
fn damage_in_the_block_of_a_checkpoint() {
    checkpoints::damage_in_the_block_of_a_checkpoint();
}

#[test]
fn a_truncation_reads_only_the_end_of_its_segment() {
    checkpoints::a_truncation_reads_only_the_end_of_its_segment();
}
