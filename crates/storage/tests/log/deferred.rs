//! Tests writes that wait in memory while the journal is busy.

use std::io::ErrorKind;

use ottla_storage::{Goal, JobError};
use types::NextOffset;

use crate::common::deferred::{self, Busy};
use crate::common::enumerator::Story;
use crate::common::journal::assert_complete;
use crate::common::{Fail, Op, now};

fn writes_since(busy: &Busy, from: usize) -> usize {
    let ops = crate::common::journal::ops_since(&busy.node, from);
    (ops.iter().filter(|op| matches!(op, Op::Write { .. }))).count()
}

#[test]
fn crashes_while_writes_are_deferred() {
    deferred::crashes_while_writes_are_deferred();
}

#[test]
fn what_is_reported_as_written_survives_a_kill() {
    deferred::what_is_reported_as_written_survives_a_kill();
}

#[test]
fn readers_get_deferred_batches() {
    deferred::readers_get_deferred_batches();
}

#[test]
fn a_sync_of_the_files_includes_deferred_batches() {
    deferred::a_sync_of_the_files_includes_deferred_batches();
}

#[test]
fn a_slow_write_does_not_replace_a_later_one() {
    deferred::a_slow_write_does_not_replace_a_later_one();
}

#[test]
fn a_batch_of_a_dropped_log_does_not_replace_a_later_one() {
    deferred::a_batch_of_a_dropped_log_does_not_replace_a_later_one();
}

#[test]
fn the_segment_gets_its_batches_after_a_second_in_one_write() {
    let mut busy = Busy::start();
    for _ in 0..5 {
        busy.commit(4_000);
    }
    let from = busy.node.disk.op_count();
    busy.node.pass_ms(999);
    assert_eq!(busy.batches_in_file(), 1);
    busy.node.pass_ms(1);
    assert_eq!((busy.batches_in_file(), writes_since(&busy, from)), (6, 1));
    // That write has bypassed the page cache, so reads do, too.
    let direct_reads = busy.node.disk.direct_reads();
    busy.assert_readable();
    assert!(busy.node.disk.direct_reads() > direct_reads);
}

#[test]
fn nothing_is_deferred_when_the_load_has_become_light() {
    let mut busy = Busy::start();
    busy.node.pass_ms(1_000);
    assert_eq!(busy.prepare(100).written, NextOffset(1));
    busy.node.make_durable(&mut busy.log, &mut busy.story);
    busy.node.pass_ms(1_000);
    assert_eq!(busy.prepare(100).written, NextOffset(3));
    assert_eq!(busy.batches_in_file(), 3);
}

#[test]
fn deferred_writes_have_a_limit_of_memory() {
    let mut busy = Busy::start();
    let mut logs: Vec<_> = (2..82)
        .map(|it| busy.node.open(it, &mut Story::default()))
        .collect();
    let from = busy.node.disk.op_count();
    for log in &mut logs {
        busy.node.append(log, 100, &mut Story::default());
        let job = log.jobs().start_job(Goal::Prepare).unwrap();
        log.finish_job(now(job));
    }
    // Each has a buffer of 8 KiB, and half of a ring has 256 KiB.
    assert_eq!(writes_since(&busy, from), 80 - 32);
    drop(logs);
    assert_eq!(busy.prepare(100).error, None);
    assert_eq!(busy.batches_in_file(), 1, "the memory is free again");
}

#[test]
fn a_full_disk_refuses_a_batch_before_it_is_deferred() {
    let mut busy = Busy::start();
    while busy.log.size_bytes() < 68_000 {
        busy.commit(5_000);
    }
    let end = busy.log.log_end_offset();
    busy.node.disk.set_free(0);
    let outcome = busy.prepare(5_000);
    assert!(matches!(outcome.error, Some(JobError::Full(_))));
    assert_eq!(outcome.rolled_back, Some(end));
    busy.story.appended.pop();
    busy.node.pass_ms(1_000);
    assert_eq!(busy.batches_in_file(), busy.story.appended.len());
}

/// The log learns that only when it has used the space that the file had.
#[test]
fn nothing_is_deferred_beyond_the_end_of_a_file_that_cannot_be_allocated() {
    let mut busy = Busy::start();
    busy.node.disk.fail(Some(Fail {
        from: 0,
        count: u64::MAX,
        kind: ErrorKind::Unsupported,
        partial: false,
        only: Some("allocate"),
    }));
    busy.commit(9_000);
    busy.assert_readable();
    assert_eq!(busy.prepare(100).written, NextOffset(3));
}

#[test]
fn batches_wait_on_after_a_write_without_room() {
    let mut busy = Busy::start();
    busy.commit(5_000);
    busy.node.disk.fail(Some(Fail {
        from: 0,
        count: u64::MAX,
        kind: ErrorKind::StorageFull,
        partial: true,
        only: Some("write"),
    }));
    busy.node.pass_ms(1_000);
    busy.node.disk.fail(None);
    busy.assert_readable();
    busy.node.pass_ms(1_000);
    assert_eq!(busy.batches_in_file(), 2);
}

#[test]
fn a_log_learns_that_its_segment_cannot_be_written() {
    deferred::a_log_learns_that_its_segment_cannot_be_written();
}

#[test]
fn nothing_follows_a_cancelled_write() {
    deferred::nothing_follows_a_cancelled_write();
}

#[test]
fn a_truncation_keeps_the_deferred_batches_before_it() {
    let mut busy = Busy::start();
    busy.commit(300);
    busy.commit(400);
    let (log, found) = now(busy.log.truncate(NextOffset(2))).unwrap();
    assert_eq!(
        (log.log_end_offset(), found.faulty),
        (NextOffset(2), vec![])
    );
    busy.node.pass_ms(1_000);
    busy.story.durable = vec![(0, NextOffset(2))];
    busy.story.appended.pop();
    assert_complete(&busy.node.disk.copy(), &busy.story);
}

#[test]
fn a_log_that_opens_again_finds_its_deferred_batches() {
    let mut busy = Busy::start();
    busy.commit(300);
    drop(busy.log);
    let log = busy.node.try_open(0).unwrap();
    assert_eq!(log.log_end_offset(), NextOffset(2));
}
