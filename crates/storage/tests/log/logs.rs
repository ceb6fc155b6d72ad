//! Tests the owner of a node's logs. If a topic is deleted and created again, it must get a new
//! log, no matter in which order the tasks of the node learn of it.

use std::path::{Path, PathBuf};

use env::{Disk, Wall};
use futures_util::FutureExt;
use ottla_storage::{Goal, Log, LogIdentity, Logs, StorageError};
use records::BatchHeader;
use types::{LeaderEpoch, NextOffset, Uuid};

use crate::common;
use crate::common::{MemDisk, batch, config, now};

fn data() -> PathBuf {
    PathBuf::from("/data")
}

/// The log of a topic `orders`. There can be several topics with this name over time.
fn identity(topic: u8) -> LogIdentity {
    LogIdentity {
        topic_id: Uuid([topic; 16]),
        ..common::identity()
    }
}

fn node() -> (MemDisk, Logs<MemDisk>) {
    let disk = MemDisk::default();
    now(disk.create_dir_all(&data())).unwrap();
    let logs = Logs::new(disk.clone(), data(), 1000);
    (disk, logs)
}

fn open(logs: &Logs<MemDisk>, topic: u8) -> Result<Log<MemDisk>, StorageError> {
    now(logs.open(identity(topic), config(), Wall(0))).map(|(log, _)| log)
}

fn append(log: &mut Log<MemDisk>) {
    let bytes = batch(1, 1, 100, 0);
    let header = BatchHeader::parse(&bytes).unwrap();
    let base = log.log_end_offset().position();
    let appended = log.append(&bytes, &header, base, LeaderEpoch(0), None, Wall(0));
    appended.unwrap();
}

/// A log with a record, as after a crash.
fn left_behind(logs: &Logs<MemDisk>, topic: u8) {
    let mut log = open(logs, topic).unwrap();
    append(&mut log);
    let job = log.jobs().start_job(Goal::Sync).unwrap();
    assert_eq!(log.jobs().finish_job(now(job)).error, None);
}

fn directories(disk: &MemDisk) -> Vec<String> {
    let entries = now(disk.list(&data())).unwrap().into_iter();
    entries.map(|entry| entry.name).collect()
}

#[test]
fn a_log_writes_from_the_memory_of_its_disk_but_not_the_old_data_in_it() {
    let (disk, logs) = node();
    left_behind(&logs, 1);
    assert_eq!(disk.write_buffers(), 1);
    let dir = data().join(&directories(&disk)[0]);
    let segment = disk.read(&dir.join("00000000000000000000.log")).unwrap();
    let (stored, rest) = segment.split_at(batch(1, 1, 100, 0).len());
    records::layout::verify_crc(stored).unwrap();
    assert!(!rest.is_empty() && rest.iter().all(|byte| *byte == 0));
}

#[test]
fn a_new_topic_waits_until_the_old_one_and_its_jobs_are_gone() {
    let (disk, logs) = node();
    let mut old = open(&logs, 1).unwrap();
    append(&mut old);
    let job = old.jobs().start_job(Goal::Sync).unwrap();
    let mut new = Box::pin(logs.open(identity(2), config(), Wall(0)));
    assert!(new.as_mut().now_or_never().is_none());
    now(logs.delete(old)).unwrap();
    assert!(
        new.as_mut().now_or_never().is_none(),
        "the job may still write"
    );
    drop(now(job));
    let (log, recovered) = now(new).unwrap();
    assert_eq!(log.log_end_offset(), NextOffset(0));
    assert_eq!((recovered.clean, recovered.alarms), (true, vec![]));
    assert_eq!(directories(&disk), ["orders-0"]);
}

#[test]
fn what_a_deleted_topic_left_makes_way_and_goes_when_its_deletion_is_heard_of() {
    let (disk, logs) = node();
    left_behind(&logs, 1);
    let log = open(&logs, 2).unwrap();
    assert_eq!(log.log_end_offset(), NextOffset(0));
    let stray = format!("orders-0.{}-stray", "01".repeat(16));
    assert_eq!(directories(&disk), ["orders-0", &stray]);
    now(logs.delete_closed(&identity(1))).unwrap();
    assert_eq!(directories(&disk), ["orders-0"]);
    // The new topic's log must not be deleted, even if it is not open.
    drop(log);
    now(logs.delete_closed(&identity(1))).unwrap();
    assert_eq!(directories(&disk), ["orders-0"]);
    now(logs.delete_closed(&identity(2))).unwrap();
    assert_eq!(directories(&disk), Vec::<String>::new());
}

#[test]
fn a_stray_directory_never_replaces_an_earlier_one() {
    let (disk, logs) = node();
    for _ in 0..3 {
        left_behind(&logs, 1);
        now(logs.replace(identity(1), config(), Wall(0))).unwrap();
    }
    let stray = |number| format!("orders-0.{}{number}-stray", "01".repeat(16));
    let all = ["orders-0".to_owned(), stray(""), stray(".2"), stray(".3")];
    assert_eq!(directories(&disk), all);
    now(logs.delete_closed(&identity(1))).unwrap();
    assert_eq!(directories(&disk), Vec::<String>::new());
}

#[test]
fn records_make_way_only_if_both_files_say_that_they_are_anothers() {
    let (disk, logs) = node();
    left_behind(&logs, 1);
    disk.remove(&data().join("orders-0/log-state"));
    let refused = open(&logs, 2).err().unwrap();
    assert!(
        matches!(refused, StorageError::Identity { .. }),
        "{refused}"
    );
    assert_eq!(directories(&disk), ["orders-0"]);
    assert!(
        disk.read(Path::new("/data/orders-0/00000000000000000000.log"))
            .is_some()
    );
}

#[test]
fn a_log_without_segments_is_not_anothers_for_a_damaged_topic_id() {
    let (disk, logs) = node();
    let dir = open(&logs, 1).unwrap().dir().to_path_buf();
    let is_anothers = |id| {
        now(ottla_storage::dirs::log_dir::is_anothers(
            &disk,
            &dir,
            Uuid([id; 16]),
        ))
    };
    assert!(!is_anothers(3).unwrap(), "`log-state` contradicts this id");
    assert!(is_anothers(1).unwrap());
}

#[test]
fn a_log_with_the_state_of_another_topic_is_not_replaced() {
    let state = data().join("orders-0/log-state");
    let (other, logs) = node();
    left_behind(&logs, 2);
    let (disk, logs) = node();
    left_behind(&logs, 1);
    disk.damage(&state, |bytes| *bytes = other.read(&state).unwrap());
    let refused = open(&logs, 1).err().unwrap();
    assert!(
        matches!(refused, StorageError::Identity { .. }),
        "{refused}"
    );
    assert_eq!(directories(&disk), ["orders-0"]);
}

#[test]
fn many_logs_that_are_used_at_once_keep_the_limit_of_open_files() {
    let (disk, _) = node();
    let logs = Logs::new(disk.clone(), data(), 20);
    let open = |number| {
        let partition = types::PartitionIndex(number);
        let identity = LogIdentity {
            partition,
            ..identity(1)
        };
        now(logs.open(identity, config(), Wall(0))).unwrap().0
    };
    let mut all: Vec<_> = (0..50).map(open).collect();
    all.iter_mut().for_each(append);
    let jobs: Vec<_> = all
        .iter_mut()
        .map(|log| log.jobs().start_job(Goal::Write))
        .collect();
    for (log, job) in all.iter_mut().zip(jobs) {
        assert_eq!(log.jobs().finish_job(now(job.unwrap())).error, None);
        let read = log
            .reads()
            .read(types::Offset(0), NextOffset(1), 1, true)
            .unwrap();
        assert!(now(read.run()).unwrap().bytes > 0);
    }
    assert!(
        (1..=20).contains(&disk.open_files()),
        "{}",
        disk.open_files()
    );
    assert!(logs.files_to_close() > 0);
    assert_eq!(
        all[49].durable_end(),
        NextOffset(1),
        "synced before it was closed"
    );
}

#[test]
fn a_late_open_for_a_deleted_topic_leaves_the_new_log_alone() {
    let (disk, logs) = node();
    logs.set_owner("orders", identity(2).topic_partition());
    logs.clear_owner("orders", identity(1).topic_partition());
    left_behind(&logs, 2);
    assert!(matches!(
        open(&logs, 1),
        Err(StorageError::Superseded { .. })
    ));
    assert!(now(logs.replace(identity(1), config(), Wall(0))).is_err());
    now(logs.delete_closed(&identity(1))).unwrap();
    assert_eq!(directories(&disk), ["orders-0"]);
    assert_eq!(open(&logs, 2).unwrap().log_end_offset(), NextOffset(1));
}

#[test]
fn a_directory_without_a_topic_id_stays_if_it_is_in_use_or_has_other_records() {
    let (disk, logs) = node();
    let delete_old_topic = || {
        now(disk.remove_file(&data().join("orders-0/partition.metadata"))).unwrap();
        now(logs.delete_closed(&identity(1))).unwrap();
        assert_eq!(directories(&disk), ["orders-0"]);
    };
    let log = open(&logs, 2).unwrap();
    delete_old_topic();
    drop(log);
    left_behind(&logs, 2);
    delete_old_topic();
}

#[test]
fn a_directory_that_an_earlier_deletion_has_left_does_not_block_the_next() {
    let (disk, logs) = node();
    for left in 1..=3 {
        let log = open(&logs, 1).unwrap();
        now(disk.create_dir_all(&log.dir().join("notes"))).unwrap();
        now(logs.delete(log)).unwrap();
        let names = directories(&disk);
        assert_eq!(names.len(), left);
        assert!(names.iter().all(|it| it.ends_with("-delete")), "{names:?}");
    }
}

#[test]
fn the_log_of_a_topic_with_the_longest_name_can_be_set_aside_and_deleted() {
    let (disk, logs) = node();
    let identities = [1, 2].map(|topic| LogIdentity {
        topic: "t".repeat(249),
        ..identity(topic)
    });
    for identity in &identities {
        now(logs.open(identity.clone(), config(), Wall(0))).unwrap();
    }
    assert_eq!(directories(&disk).len(), 2);
    for identity in &identities {
        now(logs.delete_closed(identity)).unwrap();
    }
    assert_eq!(directories(&disk), Vec::<String>::new());
}
