//! Checks of the journal. `journal.rs` runs them as they are, and `checks` with planted bugs.

use std::future::Future;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use env::{Clock, Disk, EntryKind, OpenMode, Wall, watch};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use storage::write::journal::Size;
use storage::{JobOutcome, LogConfig, LogIdentity, Logs, StorageError};
use types::{Mono, NextOffset, Offset, PartitionIndex, Uuid};

use super::compaction::{Model, SETTINGS};
use super::enumerator::{Story, each_crash, empty, judge};
use super::{
    Crash, Fail, Log, MemDisk, Op, append, batch, config, flush, identity, now, open, read_all,
    storage,
};

pub const BLOCK: usize = 4096;
/// A ring of eight small groups.
const JOURNAL_BYTES: u64 = 16 * BLOCK as u64;
/// The size of a part.
const STRIDE: usize = 20 * BLOCK;
const FAILED_SYNCS: Fail = Fail {
    from: 0,
    count: u64::MAX,
    kind: ErrorKind::StorageFull,
    partial: false,
    only: Some("sync"),
};

/// Its time stands still until a test moves it, so no log settles because of its age.
#[derive(Clone)]
struct Stopped {
    time: watch::Receiver<Mono>,
    /// Each call of this disk takes a millisecond.
    slow_disk: Option<MemDisk>,
}

impl Clock for Stopped {
    fn mono(&self) -> Mono {
        let calls = self.slow_disk.as_ref().map_or(0, MemDisk::calls);
        self.time.borrow().after_ms(calls as i64)
    }

    fn wall(&self) -> Wall {
        Wall(0)
    }

    fn sleep_until(&self, at: Mono) -> impl Future<Output = ()> + Send + 'static {
        let (mut time, wait) = (self.time.clone(), at.since(self.mono()));
        let at = time.borrow().after(wait);
        async move { time.wait_for(|now| at <= *now).map(drop).await }
    }
}

/// A log directory with its journal.
pub struct Node {
    pub disk: MemDisk,
    pub logs: Logs<MemDisk>,
    time: watch::Sender<Mono>,
    writer: BoxFuture<'static, ()>,
    stop: watch::Sender<()>,
    batches: u64,
}

impl Node {
    pub fn start(disk: MemDisk) -> Node {
        Node::start_with(disk, JOURNAL_BYTES)
    }

    pub fn start_with(disk: MemDisk, journal_bytes: u64) -> Node {
        Node::new(disk, Size::new(journal_bytes, 0, 1), false)
    }

    pub fn new(disk: MemDisk, size: Size, is_slow: bool) -> Node {
        let logs = Logs::new(disk.clone(), "/data".into(), 1000);
        Node::of(disk, logs, size, is_slow)
    }

    pub fn of(disk: MemDisk, logs: Logs<MemDisk>, size: Size, is_slow: bool) -> Node {
        let id = Uuid(u128::from(disk.calls()).to_be_bytes());
        let (stop, mut stopped) = watch::channel(());
        let (time, clock) = watch::channel(Mono(0));
        let clock = Stopped {
            time: clock,
            slow_disk: is_slow.then(|| disk.clone()),
        };
        let writer = logs.journal_writer(0, clock, id, size, OpenMode::Direct);
        let writer = writer
            .run(async move { stopped.changed().map(drop).await })
            .boxed();
        let mut node = Node {
            disk,
            logs,
            time,
            writer,
            stop,
            batches: 0,
        };
        node.run_writer();
        node
    }

    pub fn run_writer(&mut self) {
        for _ in 0..4 {
            assert!((&mut self.writer).now_or_never().is_none());
        }
    }

    pub fn pass_ms(&mut self, ms: i64) {
        let later = self.time.borrow().after_ms(ms);
        self.time.send_replace(later);
        self.run_writer();
    }

    pub fn stop(self) {
        drop(self.stop);
        now(self.writer);
    }

    pub fn try_open(&self, partition: i32) -> Result<Log<MemDisk>, StorageError> {
        let identity = LogIdentity {
            partition: PartitionIndex(partition),
            ..identity()
        };
        // The clock runs backwards.
        let wall = Wall(1_000_000 - self.disk.calls() as i64);
        let (log, recovered) = now(self.logs.open(identity, settings(), wall))?;
        assert_eq!(recovered.alarms, [""; 0]);
        Ok(Log::new(log, recovered.state))
    }

    /// A log with one synced batch. So its files are open, and it can use the journal.
    pub fn open(&mut self, partition: i32, story: &mut Story) -> Log<MemDisk> {
        let mut log = self.try_open(partition).unwrap();
        self.write(&mut log, 100, story);
        flush(&mut log, true);
        log
    }

    pub fn append(&mut self, log: &mut Log<MemDisk>, size: usize, story: &mut Story) {
        self.batches += 1;
        (story.appended).push(append(log, &batch(self.batches, 1, size, 100), 0));
    }

    pub fn write(&mut self, log: &mut Log<MemDisk>, size: usize, story: &mut Story) {
        self.append(log, size, story);
        assert_eq!(flush(log, false).unwrap().error, None);
    }

    /// Syncs the logs at the same time.
    pub fn sync(&mut self, logs: &mut [Log<MemDisk>]) -> Vec<JobOutcome> {
        let mut syncs = join_all(
            logs.iter_mut()
                .map(|log| log.jobs().start_sync(true).unwrap()),
        );
        let done = (&mut syncs).now_or_never().unwrap_or_else(|| {
            self.run_writer();
            now(syncs)
        });
        let done = logs.iter_mut().zip(done);
        done.map(|(log, done)| log.finish_sync(done)).collect()
    }

    /// Writes and syncs one batch.
    pub fn commit(&mut self, log: &mut Log<MemDisk>, size: usize, story: &mut Story) {
        self.write(log, size, story);
        self.make_durable(log, story);
    }

    pub fn make_durable(&mut self, log: &mut Log<MemDisk>, story: &mut Story) {
        let outcome = self.sync(std::slice::from_mut(log)).remove(0);
        assert_eq!(
            (outcome.error, outcome.durable),
            (None, log.log_end_offset())
        );
        story.durable.push((self.disk.op_count(), outcome.durable));
    }

    /// The disk after a power loss that keeps nothing unsynced.
    pub fn lose_power(&self) -> MemDisk {
        let base = empty();
        for entry in now(self.disk.list(Path::new("/data"))).unwrap() {
            if entry.kind == EntryKind::Directory {
                now(base.create_dir_all(&Path::new("/data").join(entry.name))).unwrap();
            }
        }
        Crash::new(&base, &self.disk.ops()).rebuild(|_| false)
    }
}

pub fn settings() -> LogConfig {
    LogConfig {
        tail_cache_bytes: 1 << 20,
        ..config()
    }
}

pub fn journals(disk: &MemDisk) -> Vec<PathBuf> {
    let names = disk.names(Path::new("/data")).into_iter();
    let names = names.filter(|name| name.starts_with(storage::format::names::JOURNAL_PREFIX));
    names.map(|name| Path::new("/data").join(name)).collect()
}

/// Without those on the file with the journal's position.
pub fn ops_since(node: &Node, from: usize) -> Vec<Op> {
    let mut ops = node.disk.ops();
    let is_position = |path: &Path| {
        path.to_string_lossy()
            .contains(storage::format::names::JOURNAL_POSITION_PREFIX)
    };
    let positions = Vec::from_iter(ops.iter().filter_map(|op| match op {
        Op::Create { path, ino } if is_position(path) => Some(*ino),
        _ => None,
    }));
    ops.drain(..from);
    ops.retain(
        |op| !matches!(op, Op::Write { ino, .. } | Op::Sync { ino } if positions.contains(ino)),
    );
    ops
}

/// Without those of blanks.
pub fn syncs_since(node: &Node, from: usize) -> usize {
    let ops = ops_since(node, from);
    let is_blank = |data: &[u8]| data.len() >= BLOCK && data[..508] == [0; 508];
    let blanks = (ops.iter()).filter(|op| matches!(op, Op::Write { data, .. } if is_blank(data)));
    let syncs = ops.iter().filter(|op| matches!(op, Op::Sync { .. }));
    syncs.count() - blanks.count()
}

/// A log whose last two batches are durable only in the journal, in its first two groups.
pub fn unsettled() -> (Node, Log<MemDisk>, Story) {
    let (mut node, mut story) = (Node::start(empty()), Story::default());
    let mut log = node.open(0, &mut story);
    node.commit(&mut log, 300, &mut story);
    node.commit(&mut log, 400, &mut story);
    (node, log, story)
}

pub fn assert_complete(disk: &MemDisk, story: &Story) {
    judge(disk, &settings(), story, usize::MAX).unwrap();
}

/// The ring is used more than once, beside another log, a write too large for it, and a roll.
pub fn crashes_while_the_ring_turns() {
    let (mut node, mut story) = (Node::start(empty()), Story::default());
    let (mut log, mut other) = (
        node.open(0, &mut story),
        node.open(1, &mut Story::default()),
    );
    let from = node.disk.op_count();
    node.commit(&mut log, 100, &mut story);
    for _ in 0..9 {
        node.commit(&mut other, 50, &mut Story::default());
    }
    for size in [300, 9_000, 200] {
        node.commit(&mut log, size, &mut story);
    }
    let disk = node.disk.clone();
    node.stop();
    let judge = |disk: &MemDisk, ops| judge(disk, &settings(), &story, ops);
    each_crash("ring", &disk, from, judge).unwrap();
}

/// In this journal, a log is large above 16 KiB. All entries take less than half of the ring.
pub fn a_busy_log_settles_before_the_others() {
    let (mut node, mut story) = (Node::start_with(empty(), 512 << 10), Story::default());
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..settings()
    };
    let mut busy = node.open(0, &mut story);
    busy.set_config(config.clone());
    let mut quiet = node.open(1, &mut Story::default());
    node.commit(&mut quiet, 100, &mut Story::default());
    let from = node.disk.op_count();
    let syncs = [(); 6].map(|()| {
        let before = node.disk.op_count();
        node.commit(&mut busy, 6_000, &mut story);
        syncs_since(&node, before)
    });
    assert_eq!(
        syncs,
        [1, 1, 3, 1, 1, 3],
        "the journal, and twice a segment with its claims"
    );
    let judge = |disk: &MemDisk, ops| judge(disk, &config, &story, ops);
    each_crash("busy", &node.disk, from, judge).unwrap();
}

/// The entry is too large for a group.
pub fn crashes_while_the_journal_refuses() {
    let (mut node, mut story) = (Node::start(empty()), Story::default());
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..settings()
    };
    let mut log = node.open(0, &mut story);
    log.set_config(config.clone());
    node.write(&mut log, 9_000, &mut story);
    let from = node.disk.op_count();
    assert_eq!(node.sync(&mut [log])[0].error, None);
    let judge = |disk: &MemDisk, ops| judge(disk, &config, &story, ops);
    each_crash("refused", &node.disk, from, judge).unwrap();
}

pub fn a_log_settles_before_its_state_changes() {
    let (node, mut log, mut story) = unsettled();
    assert!(log.maintenance().delete_records_before(Offset(1)));
    flush(&mut log, false);
    story.starts.push((0, 0, Offset(1)));
    assert_complete(&node.lose_power(), &story);
}

/// Syncs other batches at the places of the two in the journal, without the journal.
fn is_not_overwritten(mut node: Node, mut log: Log<MemDisk>) {
    node.write(&mut log, 900, &mut Story::default());
    flush(&mut log, true);
    let expected = read_all(&log, Offset(0), 1 << 20).unwrap();
    let (log, _) = open(&node.lose_power(), &settings()).unwrap();
    assert_eq!(read_all(&log, Offset(0), 1 << 20).unwrap(), expected);
}

pub fn truncated_batches_do_not_come_back() {
    let (node, log, _) = unsettled();
    let (log, _) = now(log.truncate(NextOffset(1))).unwrap();
    is_not_overwritten(node, log);
}

/// A reopening cannot read the claims, and so does not know the numbers of the entries.
pub fn entries_are_outdated_without_the_claims() {
    let (mut node, mut story) = (
        Node::start_with(empty(), 4 * JOURNAL_BYTES),
        Story::default(),
    );
    let mut log = node.open(0, &mut story);
    for _ in 0..12 {
        node.commit(&mut log, 100, &mut story);
    }
    drop(log);
    node.disk.unreadable(
        &super::dir().join(storage::format::names::CLAIMS),
        Some(0..512),
    );
    let (log, found) = now(node.logs.open(identity(), settings(), Wall(0))).unwrap();
    node.disk
        .unreadable(&super::dir().join(storage::format::names::CLAIMS), None);
    let (mut log, _) = now(Log::new(log, found.state).truncate(NextOffset(1))).unwrap();
    node.write(&mut log, 2_000, &mut story);
    is_not_overwritten(node, log);
}

/// The claim that can be read may be the older one, and from a closed segment.
pub fn one_claim_is_enough_without_the_state() {
    for (size, batches) in [700, 780]
        .into_iter()
        .flat_map(|size| (1..16).map(move |it| (size, it)))
    {
        let mut node = Node::start_with(empty(), 8 * JOURNAL_BYTES);
        let story = &mut Story::default();
        let (mut log, mut other) = (node.open(0, story), node.open(1, story));
        // It does not settle, so the journal keeps all later entries.
        node.commit(&mut other, 100, story);
        for _ in 0..batches {
            node.commit(&mut log, size, story);
        }
        assert_equal_with_either_claim(&node, &log);
    }
}

pub fn a_compacted_segment_gets_no_entries() {
    let (node, mut log, _) = unsettled();
    log.roll(&Default::default(), Wall(0));
    let mut model = Model::new(settings(), SETTINGS);
    model.log = log;
    model.compact(1 << 20).unwrap();
    assert_equal_with_either_claim(&node, &model.log);
}

fn assert_equal_with_either_claim(node: &Node, log: &Log<MemDisk>) {
    let all = |log: &Log<_>| {
        (
            log.log_end_offset(),
            read_all(log, Offset(0), 1 << 20).unwrap(),
        )
    };
    for slot in [0, 64 << 10] {
        let (disk, file) = (node.lose_power(), |name| super::dir().join(name));
        disk.damage(&file(storage::format::names::STATE), |bytes| bytes[20] ^= 1);
        disk.unreadable(
            &file(storage::format::names::CLAIMS),
            Some(slot..slot + 512),
        );
        let (opened, recovered) = open(&disk, &settings()).unwrap();
        assert_eq!(recovered.faulty, []);
        assert!(all(&opened) == all(log), "slot {slot}");
    }
}

pub fn a_new_log_does_not_get_the_batches_of_a_deleted_one() {
    let (node, log, _) = unsettled();
    now(node.logs.delete(log.into_inner())).unwrap();
    let log = node.try_open(0).unwrap();
    is_not_overwritten(node, log);
}

/// The next sync of the segment would succeed, although its data is lost.
pub fn a_failed_sync_is_not_forgotten() {
    let (mut node, mut log, mut story) = unsettled();
    node.write(&mut log, 100, &mut story);
    node.disk.drop_on_failed_sync(true);
    node.disk.fail(Some(FAILED_SYNCS));
    assert!(flush(&mut log, true).unwrap().error.is_some());
    node.disk.fail(None);
    drop(log);
    // The node would wait for space, which does not help.
    assert!(node.try_open(0).is_err_and(|error| !error.is_full()));
    let disk = node.disk.clone();
    node.stop();
    assert_complete(&disk, &story);
}

/// No crash leaves a marker without its journal.
pub fn crashes_while_the_journal_comes_and_goes() {
    let (mut node, mut story) = (Node::start(empty()), Story::default());
    let mut log = node.open(0, &mut story);
    let (disk, from) = (node.disk.clone(), node.disk.op_count());
    node.commit(&mut log, 300, &mut story);
    node.stop();
    let check = |disk: &MemDisk, at| judge(disk, &settings(), &story, at).map(drop);
    each_crash("marker", &disk, from, check).unwrap();
}

/// The log gets an entry, and then cannot settle.
fn block(node: &mut Node, log: &mut Log<MemDisk>) {
    node.commit(log, 100, &mut Story::default());
    node.write(log, 100, &mut Story::default());
    node.disk.fail(Some(FAILED_SYNCS));
    assert!(flush(log, true).unwrap().error.is_some());
    node.disk.fail(None);
}

/// The second file begins at a later position, and its first lap is needed during its second.
pub fn blanks_replace_no_group() {
    let (mut node, mut story) = (Node::start_with(empty(), 1 << 20), Story::default());
    let mut log = node.open(0, &mut story);
    log.set_config(LogConfig::default());
    node.commit(&mut log, 100, &mut story);
    node.commit(&mut log, 100, &mut story);
    let len = |node: &Node| node.disk.read(&journals(&node.disk)[0]).unwrap().len();
    let first_len = len(&node);
    node.commit(&mut log, 100, &mut story);
    assert_eq!(len(&node), first_len, "most groups find their blanks");
    for is_full in [true, false] {
        node.logs.pause_journal(0, is_full);
        node.pass_ms(5_000);
    }
    (0..20).for_each(|_| node.commit(&mut log, 100, &mut story));
    node.pass_ms(30_000);
    // A log that cannot settle needs a group in the middle, while the other one fills the ring.
    let mut failed = node.open(1, &mut Story::default());
    block(&mut node, &mut failed);
    for _ in 0..130 {
        node.commit(&mut log, 100, &mut story);
    }
    assert_complete(&node.lose_power(), &story);
}

/// A journal of up to three parts, and three logs. The story is that of the first.
fn growing() -> (Node, [Log<MemDisk>; 3], Story) {
    let size = Size::new(JOURNAL_BYTES, 3 * JOURNAL_BYTES, 1);
    let (mut node, mut story) = (Node::new(empty(), size, false), Story::default());
    let first = node.open(0, &mut story);
    let [second, third] = [1, 2].map(|it| node.open(it, &mut Story::default()));
    let mut logs = [first, second, third];
    for log in &mut logs {
        log.set_config(LogConfig {
            segment_bytes: 1 << 20,
            ..settings()
        });
    }
    (node, logs, story)
}

/// Each log gets a small group in each round.
fn take_turns(node: &mut Node, logs: &mut [Log<MemDisk>], rounds: usize, story: &mut Story) {
    for _ in 0..rounds {
        node.commit(&mut logs[0], 10, story);
        for log in &mut logs[1..] {
            node.commit(log, 10, &mut Story::default());
        }
    }
}

fn parts(node: &Node) -> usize {
    let file = node.disk.read(&journals(&node.disk)[0]).unwrap();
    file.len().div_ceil(STRIDE)
}

pub fn the_journal_grows_if_many_logs_are_slow_to_settle() {
    let (mut node, mut logs, mut story) = growing();
    take_turns(&mut node, &mut logs[..1], 20, &mut story);
    assert_eq!(parts(&node), 1);
    take_turns(&mut node, &mut logs, 12, &mut story);
    assert_eq!(parts(&node), 2);
    block(&mut node, &mut logs[2]);
    for _ in 0..20 {
        take_turns(&mut node, &mut logs[..2], 1, &mut story);
        assert_complete(&node.lose_power(), &story);
    }
    assert_eq!(parts(&node), 3);
}

pub fn crashes_while_the_journal_grows() {
    let (mut node, mut logs, mut story) = growing();
    take_turns(&mut node, &mut logs, 2, &mut story);
    let from = node.disk.op_count();
    take_turns(&mut node, &mut logs[..1], 3, &mut story);
    let judge = |disk: &MemDisk, ops| judge(disk, &settings(), &story, ops);
    each_crash("growth", &node.disk, from, judge).unwrap();

    let disk = node.lose_power();
    disk.damage(&journals(&disk)[0], |bytes| bytes.truncate(STRIDE));
    assert!(Node::start(disk).try_open(0).is_err(), "a part is cut off");
}

/// More logs come at any point of a lap, while the groups of the lap before are still needed.
pub fn a_journal_grows_only_at_the_end_of_a_lap() {
    for earlier in 2..10 {
        let (mut node, mut logs, mut story) = growing();
        // So the logs do not settle just when a lap ends.
        take_turns(&mut node, &mut logs[..1], 3, &mut story);
        node.pass_ms(30_000);
        take_turns(&mut node, &mut logs[..1], earlier, &mut story);
        block(&mut node, &mut logs[2]);
        for _ in 0..5 {
            take_turns(&mut node, &mut logs[..2], 1, &mut story);
            assert_complete(&node.lose_power(), &story);
        }
    }
}
