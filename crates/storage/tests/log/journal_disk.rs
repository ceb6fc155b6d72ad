//! Tests a journal on a disk of its own: one that is outdated, absent, foreign or slow.

use std::future::{pending, ready};
use std::path::{Path, PathBuf};

use env::{Disk, OpenOptions};
use futures_util::FutureExt;
use ottla_storage::dirs::placement::DataDir;
use ottla_storage::write::journal::{OwnDisk, Owner, Size, accept_losses};
use ottla_storage::{Logs, format::names};
use types::{BrokerId, NextOffset, Uuid};

use crate::common::enumerator::{Story, empty};
use crate::common::journal::{Node, syncs_since};
use crate::common::{self, Log, MemDisk, now};

const MOUNT_POINT: &str = "/journals";

fn folder() -> PathBuf {
    Path::new(MOUNT_POINT).join(format!("{}.journals", Uuid([1; 16])))
}

fn owner(node: i32) -> Owner {
    Owner {
        node_id: BrokerId(node),
        cluster_id: Uuid([2; 16]).into(),
        fresh_id: Uuid([3; 16]),
    }
}

fn start_as(disk: &MemDisk, node: i32) -> Node {
    let mut dirs = vec![DataDir::new("/data".into(), Some(Uuid([1; 16])))];
    let path = MOUNT_POINT.as_ref();
    now(OwnDisk::attach(
        disk,
        path,
        owner(node),
        &mut dirs,
        pending(),
    ));
    let logs = Logs::in_dirs(disk.clone(), dirs, 1000);
    Node::of(disk.clone(), logs, Size::new(1 << 20, 0, 1), false)
}

fn start(disk: &MemDisk) -> Node {
    start_as(disk, 1)
}

/// A node whose log has an entry in the journal.
fn running() -> (Node, Log<MemDisk>) {
    let mut node = start(&empty());
    let mut log = node.open(0, &mut Story::default());
    commit(&mut node, &mut log);
    (node, log)
}

/// Returns whether one sync was enough, which only the journal achieves.
fn commit(node: &mut Node, log: &mut Log<MemDisk>) -> bool {
    let before = node.disk.op_count();
    node.commit(log, 100, &mut Story::default());
    syncs_since(node, before) == 1
}

/// Gives these directories of `disk` the files that they have in `snapshot`.
fn restore(disk: &MemDisk, snapshot: &MemDisk, dirs: &[PathBuf]) {
    for dir in dirs {
        (disk.names(dir).iter()).for_each(|name| disk.remove(&dir.join(name)));
        for path in snapshot.names(dir).iter().map(|name| dir.join(name)) {
            now(disk.open(&path, OpenOptions::CREATE)).unwrap();
            disk.damage(&path, |bytes| *bytes = snapshot.read(&path).unwrap());
        }
    }
}

fn unmount(disk: &MemDisk) {
    restore(disk, &empty(), &[folder(), MOUNT_POINT.into()]);
    now(disk.remove_dir(&folder())).unwrap();
}

fn mount(disk: &MemDisk, snapshot: &MemDisk) {
    now(disk.create_dir_all(&folder())).unwrap();
    restore(disk, snapshot, &[folder(), MOUNT_POINT.into()]);
}

fn troubles(node: &Node) -> String {
    let troubles = node.logs.journal_troubles().into_iter();
    String::from_iter(troubles.map(|it| format!("{}: {}\n", it.what, it.next)))
}

/// The log stays closed in each start, until an operator accepts the loss.
fn assert_held(disk: &MemDisk, cause: &str) {
    for _ in 0..2 {
        let mut node = start(disk);
        let error = node.try_open(0).err().expect("it is held").to_string();
        assert!(error.contains(cause), "{error}");
        assert!(troubles(&node).contains("`ottla log repair /data --yes`"));
        node.run_writer();
    }
    now(accept_losses(disk, "/data".as_ref(), &[common::dir()])).unwrap();
    for _ in 0..2 {
        let mut node = start(disk);
        assert!(now(node.logs.has_uncertain_ends()));
        let mut log = node.try_open(0).unwrap();
        (0..2).for_each(|_| _ = commit(&mut node, &mut log));
        assert!(!troubles(&node).contains("stay closed"));
    }
}

#[test]
fn a_journal_that_went_back_to_a_snapshot_is_noticed() {
    let (mut node, mut log) = running();
    let snapshot = node.disk.copy();
    commit(&mut node, &mut log);
    node.pass_ms(100);
    let disk = node.disk.copy();
    restore(&disk, &snapshot, &[folder()]);
    assert_held(&disk, "is older than its log directory");
}

#[test]
fn logs_that_went_back_to_a_snapshot_are_noticed() {
    let data = ["/data".into(), common::dir()];
    let (mut node, mut log) = running();
    let while_running = node.disk.copy();
    node.pass_ms(30_000);
    commit(&mut node, &mut log);
    let disk = node.disk.copy();
    restore(&disk, &while_running, &data);
    assert_held(&disk, "the log directory is older");

    let disk = node.disk.clone();
    now(log.close()).unwrap();
    node.stop();
    let after_stop = disk.copy();
    let mut node = start(&disk);
    let mut log = node.open(0, &mut Story::default());
    commit(&mut node, &mut log);
    now(log.close()).unwrap();
    node.stop();
    restore(&disk, &after_stop, &data);
    assert_held(&disk, "the log directory is older");
}

#[test]
fn no_crash_makes_either_disk_look_outdated() {
    let (mut node, mut log) = running();
    for ms in [0, 50, 100, 30_000, 0, 100, 30_000] {
        node.pass_ms(ms);
        for _ in 0..2 {
            let again = start(&node.disk.copy());
            assert!(
                !now(again.logs.has_uncertain_ends()),
                "{}",
                troubles(&again)
            );
            commit(&mut node, &mut log);
        }
    }
}

#[test]
fn held_logs_get_all_records_when_the_disk_is_back() {
    let (node, log) = running();
    let disk = node.disk.copy();
    unmount(&disk);
    assert!(start(&disk).try_open(0).is_err());
    assert_eq!(now(disk.list(MOUNT_POINT.as_ref())).unwrap(), []);
    assert_held(&disk.copy(), "is missing");

    mount(&disk, &node.disk);
    disk.damage(&common::ten::segment(0), |bytes| bytes[200..].fill(0));
    let mut node = start(&disk);
    assert_eq!(
        node.try_open(0).unwrap().log_end_offset(),
        log.durable_end()
    );
    node.run_writer();
    assert_eq!(troubles(&node), "");
    assert_eq!(
        disk.read(&common::dir().join(names::MAY_LACK_RECORDS)),
        None
    );
    let left = disk.names("/data".as_ref());
    assert_eq!(left, [names::ENDS_IN_DOUBT, names::JOURNAL_DISK]);
}

#[test]
fn a_node_runs_without_a_disk_that_no_log_needs() {
    let (node, log) = running();
    let stopped = node.disk.clone();
    now(log.close()).unwrap();
    node.stop();
    let runs_without = |disk: &MemDisk, id, advice: &str| {
        let before = disk.names(MOUNT_POINT.as_ref());
        let mut node = start_as(disk, id);
        let mut log = node.open(0, &mut Story::default());
        assert!(!commit(&mut node, &mut log));
        assert!(troubles(&node).contains(advice), "{}", troubles(&node));
        assert!(!now(node.logs.has_uncertain_ends()));
        assert_eq!(disk.names(MOUNT_POINT.as_ref()), before);
    };
    runs_without(&stopped.copy(), 2, "mount the right disk");

    let dead = stopped.copy();
    dead.unreadable(
        &Path::new(MOUNT_POINT).join("meta.properties"),
        Some(0..512),
    );
    runs_without(&dead, 1, "repair or replace the disk");

    let disk = stopped.copy();
    unmount(&disk);
    runs_without(
        &disk,
        1,
        &format!("create the folder {}", folder().display()),
    );
    now(disk.create_dir_all(&folder())).unwrap();
    let mut node = start(&disk);
    let mut log = node.open(0, &mut Story::default());
    commit(&mut node, &mut log);
    assert!(commit(&mut node, &mut log) && troubles(&node).is_empty());
}

#[test]
fn a_start_does_not_wait_for_a_hung_disk_that_no_log_needs() {
    let disk = empty();
    let _held = disk.hold_next_write();
    let mut dirs = vec![DataDir::new("/data".into(), Some(Uuid([1; 16])))];
    let path = MOUNT_POINT.as_ref();
    now(OwnDisk::attach(&disk, path, owner(1), &mut dirs, ready(())));
    let logs = Logs::in_dirs(disk.clone(), dirs, 1000);
    assert!(logs.journal_troubles()[0].what.contains("does not respond"));
}

#[test]
fn logs_settle_if_the_disk_is_unmounted_under_the_node() {
    let (mut node, mut log) = running();
    let mounted = node.disk.copy();
    unmount(&node.disk);
    for ms in [1_000, 5_000, 5_000] {
        node.pass_ms(ms);
        assert!(troubles(&node).contains("cannot be written"));
        assert!(!commit(&mut node, &mut log));
    }
    assert_eq!(now(node.disk.list(MOUNT_POINT.as_ref())).unwrap(), []);
    let again = start(&node.disk.copy());
    assert_eq!(again.try_open(0).unwrap().log_end_offset(), NextOffset(5));

    mount(&node.disk, &mounted);
    node.pass_ms(5_000);
    commit(&mut node, &mut log);
    assert!(commit(&mut node, &mut log) && troubles(&node).is_empty());
}

#[test]
fn logs_bypass_a_slow_disk_until_it_recovers() {
    let (mut node, mut log) = running();
    for _ in 0..3 {
        assert_eq!(troubles(&node), "");
        node.write(&mut log, 100, &mut Story::default());
        let mut sync = log.jobs().start_sync(true).unwrap();
        assert!((&mut sync).now_or_never().is_none());
        let held = node.disk.hold_next_write();
        node.run_writer();
        node.pass_ms(1_000);
        drop(held);
        node.run_writer();
        log.finish_sync(now(sync));
    }
    let dir = &node.logs.placement().dirs()[0];
    assert!(node.logs.journal_sample(dir).is_slow && troubles(&node).contains("is slow"));
    assert!(!commit(&mut node, &mut log));

    // Each write of the first probe is slow, too.
    node.pass_ms(1_000);
    let mut held = node.disk.hold_next_write();
    node.pass_ms(4_000);
    for is_last in [false, false, false, true] {
        node.pass_ms(1_000);
        held = match is_last {
            true => env::watch::channel(()).0,
            false => node.disk.hold_next_write(),
        };
        node.run_writer();
    }
    drop(held);
    assert!(troubles(&node).contains("is slow") && !commit(&mut node, &mut log));

    node.pass_ms(5_000);
    commit(&mut node, &mut log);
    assert!(commit(&mut node, &mut log) && troubles(&node).is_empty());
}
