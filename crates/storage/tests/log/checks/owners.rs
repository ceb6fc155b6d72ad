//! Checks that a directory is used only by its node and its topic.

use env::{Disk, Wall};
use futures_util::FutureExt;
use ottla_storage::dirs::dir::LogDir;
use ottla_storage::dirs::placement::{Assignment, DataDir};
use ottla_storage::{LogIdentity, Logs};
use types::{BrokerId, Uuid};

use super::fixtures::{five, large};
use crate::common::{Log, MemDisk, config, dir, identity, now};

pub fn another_nodes_disk() {
    let disk = MemDisk::default();
    let ids = [Uuid([3; 16]), Uuid([4; 16])];
    let path = std::path::PathBuf::from("/data");
    now(LogDir::open(&disk, path.clone(), BrokerId(1), None, ids)).unwrap();
    now(LogDir::open(&disk, path.clone(), BrokerId(1), None, ids)).unwrap();
    assert!(now(LogDir::open(&disk, path, BrokerId(2), None, ids)).is_err());
}

pub fn another_topic_of_the_same_name() {
    let (disk, _) = five();
    let other = LogIdentity {
        topic_id: Uuid([9; 16]),
        ..identity()
    };
    assert!(now(Log::open(disk, dir(), other, large(), Wall(0))).is_err());
}

pub fn a_topic_made_anew_waits_for_the_old_one() {
    let logs = Logs::new(MemDisk::default(), "/data".into(), 1000);
    let open = |topic: u8| {
        let topic_id = Uuid([topic; 16]);
        let identity = LogIdentity {
            topic_id,
            ..identity()
        };
        logs.open(identity, config(), Wall(0))
    };
    let _old = now(open(1)).unwrap();
    assert!(open(2).now_or_never().is_none());
}

pub fn a_deleted_topic_is_not_opened_late() {
    let disk = MemDisk::default();
    now(disk.create_dir_all("/data".as_ref())).unwrap();
    let logs = Logs::new(disk, "/data".into(), 1000);
    let successor = LogIdentity {
        topic_id: Uuid([99; 16]),
        ..identity()
    };
    logs.set_owner(&successor.topic, successor.topic_partition());
    assert!(now(logs.open(identity(), config(), Wall(0))).is_err());
}

/// A misdirected write does that.
pub fn a_log_with_the_state_of_another_stays() {
    let state = dir().join(ottla_storage::format::names::STATE);
    let other = LogIdentity {
        topic_id: Uuid([9; 16]),
        ..identity()
    };
    let elsewhere = MemDisk::default();
    let logs = Logs::new(elsewhere.clone(), "/data".into(), 1000);
    now(logs.open(other, config(), Wall(0))).unwrap();
    let (disk, _) = five();
    disk.damage(&state, |bytes| *bytes = elsewhere.read(&state).unwrap());
    let logs = Logs::new(disk, "/data".into(), 1000);
    assert!(now(logs.open(identity(), large(), Wall(0))).is_err());
}

pub fn a_slow_deletion_does_not_hit_a_new_topic_of_that_name() {
    let (disk, _) = five();
    let logs = Logs::new(disk.clone(), "/data".into(), 1000);
    let (old, slow) = (identity(), disk.hold_next_rename());
    let mut deletion = Box::pin(logs.delete_closed(&old));
    assert!(deletion.as_mut().now_or_never().is_none());
    // A move to another log directory ends.
    now(disk.rename(&dir(), "/moved".as_ref())).unwrap();
    let new = LogIdentity {
        topic_id: Uuid([9; 16]),
        ..identity()
    };
    let mut opening = Box::pin(logs.open(new, config(), Wall(0)));
    let early = opening.as_mut().now_or_never();
    drop(slow);
    let _ = now(deletion);
    let _log = early.unwrap_or_else(|| now(opening)).unwrap();
    assert!(disk.read(&dir().join("partition.metadata")).is_some());
}

pub fn a_half_created_log_is_deleted() {
    let disk = MemDisk::default();
    now(disk.create_dir_all(&dir())).unwrap();
    let logs = Logs::new(disk.clone(), "/data".into(), 1000);
    now(logs.delete_closed(&identity())).unwrap();
    assert!(now(disk.list("/data".as_ref())).unwrap().is_empty());
}

pub fn a_log_in_a_failed_directory_gets_no_second_copy() {
    let dirs = [("/data", Some(Uuid([7; 16]))), ("/failed", None)];
    let dirs = dirs.map(|(path, id)| DataDir::new(path.into(), id));
    let logs = Logs::in_dirs(MemDisk::default(), dirs.into(), 1000);
    let place = |working_dirs| now(logs.place(&identity(), Assignment::Unknown { working_dirs }));
    assert!(place(2).is_err());
    // The controller knew of the failure when it assigned this replica, so it is new.
    place(1).unwrap();
}
