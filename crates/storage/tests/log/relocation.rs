//! Moves a log between two directories, with a failure or a kill at each call of the disk.

use std::io::ErrorKind;
use std::path::Path;

use env::{Disk, Wall};
use ottla_storage::Logs;
use ottla_storage::dirs::placement::{Assignment, DataDir};
use ottla_storage::dirs::relocation::Relocation;
use types::Uuid;

use crate::common::follower::{FETCH, Follower, Step, three_segments};
use crate::common::{Fail, Log, MemDisk, config, identity, now};

const PATHS: [&str; 2] = ["/data", "/other"];
const IDS: [Uuid; 2] = [Uuid([7; 16]), Uuid([8; 16])];
const UNKNOWN: Assignment = Assignment::Unknown { working_dirs: 2 };

fn start(disk: &MemDisk) -> Logs<MemDisk> {
    now(disk.create_dir_all(Path::new(PATHS[1]))).unwrap();
    let dirs = [0, 1].map(|dir| DataDir::new(PATHS[dir].into(), Some(IDS[dir])));
    Logs::in_dirs(disk.clone(), dirs.into(), 100)
}

/// A segment is truncated and filled to the same size again after it was copied.
fn half_moved() -> (Follower, Logs<MemDisk>, Relocation<MemDisk>) {
    let mut follower = three_segments();
    let logs = start(&follower.disk);
    now(logs.place(&identity(), UNKNOWN)).unwrap();
    let mut relocation = now(logs.relocate(identity(), 1)).unwrap();
    now(relocation.copy_closed_segments(|_| async {})).unwrap();
    for step in [Step::Truncate(10), FETCH, FETCH, Step::Job { sync: false }] {
        follower.run(step);
    }
    now(relocation.lock()).unwrap();
    (follower, logs, relocation)
}

/// After a restart, the only log is complete and in the assigned directory.
fn check(follower: &Follower, assigned: usize) {
    let disk = follower.disk.copy();
    let logs = start(&disk);
    now(logs.place(&identity(), Assignment::Directory(IDS[assigned]))).unwrap();
    let path = |dir: usize| Path::new(PATHS[dir]).join("orders-0");
    assert!(disk.names(&path(1 - assigned)).is_empty());
    let (log, recovered) = now(Log::open(
        disk,
        path(assigned),
        identity(),
        config(),
        Wall(0),
    ))
    .unwrap();
    assert_eq!(recovered.alarms, [""; 0]);
    follower.content.compare(&log).unwrap();
}

#[test]
fn a_move_can_end_at_any_call() {
    for call in 1.. {
        let (follower, _, mut relocation) = half_moved();
        let from = follower.disk.calls() + call;
        follower.disk.fail(Some(Fail {
            from,
            count: 1,
            kind: ErrorKind::Other,
            partial: true,
            only: None,
        }));
        let switched = now(relocation.switch());
        check(&follower, 0);
        if switched.is_err() {
            now(relocation.cancel());
            assert_eq!(now(follower.disk.list(Path::new(PATHS[1]))).unwrap(), []);
            continue;
        }
        let finished = now(relocation.finish());
        check(&follower, 1);
        if finished.is_ok() {
            break;
        }
    }
}

#[test]
fn neither_copy_is_opened_until_the_metadata_has_decided() {
    let (follower, logs, mut relocation) = half_moved();
    now(relocation.switch()).unwrap();
    drop(relocation);
    assert!(now(logs.open(identity(), config(), Wall(0))).is_err());
    assert!(now(start(&follower.disk).place(&identity(), UNKNOWN)).is_err());
}

#[test]
fn a_move_does_not_wait_for_a_newer_topic_with_the_same_name() {
    let logs = start(&three_segments().disk);
    now(logs.place(&identity(), UNKNOWN)).unwrap();
    let mut relocation = now(logs.relocate(identity(), 1)).unwrap();
    let mut newer = identity();
    newer.topic_id = Uuid([0xee; 16]);
    logs.set_owner(&newer.topic, newer.topic_partition());
    assert!(now(relocation.lock()).is_err());
}
