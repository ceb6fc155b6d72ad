//! Checks of upkeep beside appends. `upkeep.rs` runs them as they are, and `checks` with planted bugs.

use std::io::ErrorKind;

use futures_util::future::BoxFuture;
use records::Codec;
use storage::jobs::upkeep::UpkeepDone;
use types::Offset;

use super::compaction::{Alone, Model, SETTINGS};
use super::enumerator::{Story, each_crash, empty, judge};
use super::journal::{Node, assert_complete, settings};
use super::{Fail, Log, MemDisk, TOO_MANY_FILES, append, batch, config, flush, now, open, storage};

/// A log with a closed segment of two batches. The next two are in the active one, and the last is
/// durable only in the journal.
pub struct Busy {
    pub node: Node,
    pub log: Log<MemDisk>,
    pub story: Story,
}

impl Busy {
    pub fn new() -> Busy {
        let (mut node, mut story) = (Node::start(empty()), Story::default());
        let mut log = node.open(0, &mut story);
        for size in [7_800, 300, 100] {
            node.commit(&mut log, size, &mut story);
        }
        assert_eq!(log.segments(), 2);
        Busy { node, log, story }
    }

    pub fn commit(&mut self) {
        self.node.commit(&mut self.log, 100, &mut self.story);
    }

    /// Starts upkeep that deletes the records before `offset`.
    pub fn delete(&mut self, offset: i64) -> Option<BoxFuture<'static, UpkeepDone>> {
        assert!(self.log.maintenance().delete_records_before(Offset(offset)));
        (self.story.starts).push((self.node.disk.op_count(), usize::MAX, Offset(offset)));
        self.log.jobs().start_upkeep()
    }

    pub fn finish(&mut self, upkeep: BoxFuture<'static, UpkeepDone>) {
        let outcome = self.log.jobs().finish_upkeep(now(upkeep));
        assert_eq!(outcome.error, None);
        let at = self.node.disk.op_count();
        self.story.starts.push((at, at, outcome.log_start));
    }

    /// Lets one call of the disk fail, after `before` others.
    pub fn fail(&self, before: u64, kind: ErrorKind, only: Option<&'static str>) {
        self.node.disk.fail(Some(Fail {
            from: self.node.disk.calls() + 1 + before,
            count: 1,
            kind,
            partial: false,
            only,
        }));
    }

    pub fn crash_from(&self, from: usize) {
        let judge = |disk: &MemDisk, ops| judge(disk, &settings(), &self.story, ops);
        each_crash("upkeep", &self.node.disk, from, judge).unwrap();
    }
}

/// Each `log-state` is older than some claims and entries when it gets to the disk.
pub fn crashes_while_records_are_committed() {
    for commits in [0, 2] {
        let mut busy = Busy::new();
        let from = busy.node.disk.op_count();
        let mut next = busy.delete(2);
        while let Some(upkeep) = next {
            (0..commits).for_each(|_| busy.commit());
            busy.finish(upkeep);
            next = busy.log.jobs().start_upkeep();
        }
        let first = super::dir().join("00000000000000000000.log");
        assert_eq!(busy.node.disk.read(&first), None);
        busy.crash_from(from);
    }
}

/// Otherwise the older `log-state` could come last.
pub fn no_segment_is_closed_meanwhile() {
    let mut busy = Busy::new();
    let upkeep = busy.delete(1).unwrap();
    (busy.story.appended).push(append(&mut busy.log, &batch(99, 1, 7_800, 100), 0));
    assert_eq!(flush(&mut busy.log, true), None);
    busy.finish(upkeep);
    let durable = flush(&mut busy.log, true).unwrap().durable;
    assert_eq!(durable, busy.log.log_end_offset());
    busy.story.durable.push((0, durable));
    assert_complete(&busy.node.lose_power(), &busy.story);
}

pub fn the_start_is_never_after_the_durable_end() {
    let mut busy = Busy::new();
    busy.node.write(&mut busy.log, 100, &mut busy.story);
    let outcome = match busy.delete(5) {
        Some(upkeep) => busy.log.jobs().finish_upkeep(now(upkeep)),
        None => flush(&mut busy.log, false).unwrap(),
    };
    assert_eq!((outcome.log_start.0, outcome.durable.0), (5, 5));
}

pub fn a_job_repeats_what_has_failed() {
    let mut failures = 0;
    for (kind, call) in [
        (ErrorKind::StorageFull, "write"),
        (TOO_MANY_FILES, "create"),
    ] {
        for before in 0..20 {
            let mut busy = Busy::new();
            let upkeep = busy.delete(1).unwrap();
            busy.fail(before, kind, Some(call));
            busy.finish(upkeep);
            busy.node.disk.fail(None);
            failures += usize::from(busy.log.log_start_offset() == Offset(0));
            assert!(busy.log.jobs().start_upkeep().is_none());
            flush(&mut busy.log, false);
            busy.story.starts.push((0, 0, Offset(1)));
            assert_complete(&busy.node.lose_power(), &busy.story);
            assert!(busy.delete(2).is_some(), "upkeep runs beside appends again");
        }
    }
    assert!(failures >= 4, "{failures}");
}

/// Without it, the producers would be lost with the closed segment.
pub fn a_repaired_snapshot_stays() {
    let disk = Busy::new().node.disk.copy();
    let path = super::dir().join("00000000000000000002.snapshot");
    let intact = disk.read(&path).unwrap();
    disk.damage(&path, |bytes| bytes[3] ^= 1);
    flush(&mut open(&disk, &settings()).unwrap().0, true);
    assert_eq!(disk.read(&path), Some(intact));
}

pub fn a_kill_and_a_power_loss_during_a_deletion() {
    kill_then_lose_power(|model| {
        let end = model.log.log_end_offset().position();
        assert!(model.log.maintenance().delete_records_before(end));
    });
}

pub fn a_kill_and_a_power_loss_during_a_compaction() {
    kill_then_lose_power(|model| {
        let mut pass = model.start(1 << 20).unwrap();
        let replacement = now(pass.next(&Alone)).unwrap().unwrap();
        assert!(model.log.maintenance().replace_segments(replacement));
    });
}

/// The process ends after it has renamed `log-state`, and before it syncs the directory. The power
/// fails during the recovery, and the old file can return.
fn kill_then_lose_power(change: impl Fn(&mut Model)) {
    let state = super::dir().join(storage::format::names::STATE);
    let killed_after = |calls: u64| {
        let mut model = Model::new(config(), SETTINGS);
        while model.log.segments() < 2 {
            model.write(1, Codec::None, &[(1, Some(200)), (2, Some(200))]);
        }
        flush(&mut model.log, true);
        change(&mut model);
        let old = model.disk.read(&state);
        model.disk.fail(Some(Fail {
            from: model.disk.calls() + 1 + calls,
            count: 1_000,
            kind: ErrorKind::Other,
            partial: false,
            only: None,
        }));
        flush(&mut model.log, true);
        model.disk.fail(None);
        (model.disk.read(&state) != old).then_some(model.disk)
    };
    let disk = (0..100).find_map(killed_after).unwrap();
    let from = disk.op_count();
    let end = open(&disk, &config()).unwrap().1.log_end;
    let judge = |disk: &MemDisk, _| {
        let (log, found) = open(disk, &config()).unwrap();
        assert_eq!((found.log_end, found.alarms), (end, Vec::new()));
        super::read_all(&log, found.log_start, 1 << 20).unwrap();
        Ok(())
    };
    each_crash("killed", &disk, from, judge).unwrap();
}
