//! Checks of deferred writes. `deferred.rs` runs them as they are, and `checks` with planted bugs.

use std::io::ErrorKind;

use env::OpenMode;
use futures_util::FutureExt;
use storage::{Goal, JobOutcome, LogConfig};
use types::NextOffset;

use super::enumerator::{Story, each_crash, empty, judge};
use super::journal::{Node, assert_complete};
use super::{Fail, Log, MemDisk, config, flush, now, read_all, storage};

/// This journal is busy above 8 KiB a second. A log is large above 32 KiB.
const JOURNAL_BYTES: u64 = 1 << 20;

/// Deferred writes use direct I/O from 16 KiB on.
pub fn settings() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        tail_cache_bytes: 1 << 20,
        mode: OpenMode::Direct,
        direct_bytes_min: 8 << 10,
        ..config()
    }
}

/// A log beside another one, which has made the journal busy.
pub struct Busy {
    pub node: Node,
    pub log: Log<MemDisk>,
    pub story: Story,
}

impl Busy {
    pub fn start() -> Busy {
        let (mut node, mut story) = (Node::start_with(empty(), JOURNAL_BYTES), Story::default());
        // The journal stores its position at the same time as it writes the segments.
        node.disk
            .spare(storage::format::names::JOURNAL_POSITION_PREFIX);
        let mut log = node.open(0, &mut story);
        log.set_config(settings());
        let mut other = node.open(1, &mut Story::default());
        other.set_config(LogConfig {
            mode: OpenMode::Buffered,
            ..settings()
        });
        node.commit(&mut other, 9_000, &mut Story::default());
        Busy { node, log, story }
    }

    /// Appends a batch, and runs a job for which nobody waits.
    pub fn prepare(&mut self, size: usize) -> JobOutcome {
        self.node.append(&mut self.log, size, &mut self.story);
        let job = self.log.jobs().start_job(Goal::Prepare).unwrap();
        self.log.finish_job(now(job))
    }

    pub fn commit(&mut self, size: usize) {
        assert_eq!(self.prepare(size).error, None);
        self.node.make_durable(&mut self.log, &mut self.story);
    }

    /// The number of batches in the segment's file, up to the first that it lacks.
    pub fn batches_in_file(&self) -> usize {
        let file = self.node.disk.read(&super::ten::segment(0)).unwrap();
        let mut rest = &file[..];
        let appended = self.story.appended.iter();
        appended
            .map_while(|(_, _, batch)| rest.strip_prefix(&batch[..]).map(|it| rest = it))
            .count()
    }

    pub fn assert_readable(&mut self) {
        self.log.shrink_cache(0);
        for (first, (from, _, _)) in self.story.appended.iter().enumerate() {
            let expected = self.story.appended[first..].iter().flat_map(|it| &it.2);
            let read = read_all(&self.log, *from, 3_000).unwrap();
            assert!(read.iter().eq(expected), "from offset {from}");
        }
    }
}

/// The log becomes large, so the journal lets it settle, and it goes on.
pub fn crashes_while_writes_are_deferred() {
    let mut busy = Busy::start();
    for _ in 0..6 {
        busy.commit(5_000);
    }
    assert_eq!(busy.batches_in_file(), 1);
    let from = busy.node.disk.op_count();
    for size in [3_000, 100, 700] {
        busy.commit(size);
    }
    assert_eq!(busy.batches_in_file(), 8);
    let Busy { node, story, .. } = busy;
    let disk = node.disk.clone();
    node.stop();
    let judge = |disk: &MemDisk, ops| judge(disk, &settings(), &story, ops);
    each_crash("deferred", &disk, from, judge).unwrap();
}

pub fn what_is_reported_as_written_survives_a_kill() {
    let mut busy = Busy::start();
    let survives = |busy: &Busy, outcome: JobOutcome| {
        let (log, _) = super::open(&busy.node.disk.copy(), &settings()).unwrap();
        assert_eq!(outcome.written, log.log_end_offset());
    };
    let outcome = busy.prepare(100);
    survives(&busy, outcome);
    let outcome = busy.node.sync(std::slice::from_mut(&mut busy.log));
    assert_eq!(outcome[0].written, NextOffset(2));
    survives(&busy, outcome[0].clone());
    busy.prepare(5_000);
    busy.node.append(&mut busy.log, 100, &mut busy.story);
    let outcome = flush(&mut busy.log, false).unwrap();
    assert_eq!(outcome.written, NextOffset(4));
    survives(&busy, outcome);
}

pub fn readers_get_deferred_batches() {
    let mut busy = Busy::start();
    for size in [100, 5_000, 2_900, 30, 9_000] {
        busy.commit(size);
    }
    assert_eq!(busy.batches_in_file(), 1);
    busy.assert_readable();
}

/// The journal has no entry of this log, so it would not write them.
pub fn a_sync_of_the_files_includes_deferred_batches() {
    let mut busy = Busy::start();
    busy.prepare(100);
    let outcome = flush(&mut busy.log, true).unwrap();
    busy.story.durable.push((0, outcome.durable));
    assert_eq!(outcome.durable, NextOffset(2));
    assert_complete(&busy.node.lose_power(), &busy.story);
}

/// The disk holds back a write of the last block, while the log adds to this block twice.
pub fn a_slow_write_does_not_replace_a_later_one() {
    let mut busy = Busy::start();
    busy.commit(100);
    let held = busy.node.disk.hold_next_write();
    busy.node.pass_ms(1_000);
    busy.commit(200);
    busy.assert_readable();
    busy.node.append(&mut busy.log, 300, &mut busy.story);
    let mut job = Box::pin(busy.log.jobs().start_job(Goal::Write).unwrap());
    let early = (&mut job).now_or_never();
    drop(held);
    busy.node.run_writer();
    let outcome = busy.log.finish_job(early.unwrap_or_else(|| now(job)));
    assert_eq!(outcome.written, NextOffset(4));
    assert_eq!(busy.batches_in_file(), 4);
}

pub fn a_log_learns_that_its_segment_cannot_be_written() {
    let mut busy = Busy::start();
    busy.commit(5_000);
    busy.node.disk.fail(Some(Fail {
        from: 0,
        count: u64::MAX,
        kind: ErrorKind::Other,
        partial: true,
        only: Some("write"),
    }));
    busy.node.pass_ms(1_000);
    busy.node.disk.fail(None);
    busy.assert_readable();
    busy.prepare(100);
    let outcome = busy.node.sync(std::slice::from_mut(&mut busy.log));
    assert!(outcome[0].error.is_some());
    assert_complete(&busy.node.disk.copy(), &busy.story);
}

/// The cancelled write can still land, and replace the last block. So the journal must stay.
pub fn nothing_follows_a_cancelled_write() {
    let mut busy = Busy::start();
    busy.commit(100);
    let _held = busy.node.disk.hold_next_write();
    busy.node.append(&mut busy.log, 100, &mut busy.story);
    let job = busy.log.jobs().start_job(Goal::Write).unwrap();
    assert!(job.now_or_never().is_none());
    let disk = busy.node.disk.clone();
    busy.node.stop();
    assert_eq!(super::journal::journals(&disk).len(), 1);
}

/// The journal has listed the logs to write, and waits for the disk. Meanwhile, a later one on
/// this list is opened again without its last batch.
pub fn a_batch_of_a_dropped_log_does_not_replace_a_later_one() {
    let mut busy = Busy::start();
    busy.commit(100);
    let story = &mut Story::default();
    let mut log = busy.node.open(2, story);
    busy.node.commit(&mut log, 100, story);
    let held = busy.node.disk.hold_next_write();
    busy.node.pass_ms(1_000);
    busy.node.append(&mut log, 100, story);
    flush(&mut log, true);
    busy.node.append(&mut log, 200, story);
    let job = log.jobs().start_job(Goal::Prepare).unwrap();
    assert_eq!(log.finish_job(now(job)).written, NextOffset(3));
    drop(log);

    let mut log = busy.node.try_open(2).unwrap();
    busy.node.append(&mut log, 300, story);
    flush(&mut log, true);
    drop(held);
    busy.node.run_writer();
    log.shrink_cache(0);
    let (from, _, batch) = story.appended.last().unwrap();
    assert_eq!(&read_all(&log, *from, 3_000).unwrap(), batch);
}
