//! Checks of what is special about the metadata log.

use std::path::PathBuf;

use env::Wall;
use records::control::{ControlRecord, LeaderChange};
use storage::{LogIdentity, Logs, Recovered};
use types::{BrokerId, LeaderEpoch, NextOffset, Offset, TimestampMs, Uuid};

use super::{Crash, Log, MemDisk, append, batch, config, dir, flush, identity, now, storage};

fn metadata() -> (PathBuf, LogIdentity) {
    let identity = LogIdentity {
        topic_id: Uuid::METADATA_TOPIC,
        topic: "__cluster_metadata".to_owned(),
        ..identity()
    };
    (dir().with_file_name(identity.dir_name()), identity)
}

fn first_segment(dir: PathBuf) -> PathBuf {
    dir.join(format!("{:020}.log", 0))
}

fn create(disk: &MemDisk) -> Log<MemDisk> {
    let (dir, identity) = metadata();
    now(Log::create(disk.clone(), dir, identity, config(), Wall(0))).unwrap()
}

fn recover(disk: &MemDisk) -> Recovered {
    let (dir, identity) = metadata();
    let opened = now(Log::open(disk.clone(), dir, identity, config(), Wall(0)));
    opened.unwrap().1
}

/// The power fails at each step of the second sync. Its write fits into one sector, which is left
/// with garbage if it was not durable.
pub fn power_losses_are_no_damage() {
    let disk = MemDisk::default();
    let mut log = create(&disk);
    // It fills a block, so the second write does not repeat it.
    let first = (4_000..4_096)
        .map(|size| batch(0, 1, size, 0))
        .find(|it| it.len() == 4_096);
    append(&mut log, &first.unwrap(), 1);
    flush(&mut log, true);
    let (base, before) = (disk.copy(), disk.op_count());
    append(&mut log, &batch(1, 2, 20, 0), 1);
    flush(&mut log, true);
    let ops = &disk.ops()[before..];
    for done in 0..=ops.len() {
        let crash = Crash::new(&base, &ops[..done]);
        for lost in 0..=crash.atoms.len() {
            let found = recover(&crash.rebuild_torn(|atom| atom != lost, |_| true));
            assert_eq!(found.faulty, [], "after {done} operations");
            let is_acknowledged = done == ops.len();
            assert!(!is_acknowledged || found.log_end == NextOffset(3));
        }
    }
}

/// In another log, zeros in the place of the last write pass for a sync that did not finish.
pub fn a_lost_last_write_is_damage() {
    for byte in [0, 0xa5] {
        let disk = MemDisk::default();
        let mut log = create(&disk);
        let (_, _, first) = append(&mut log, &batch(1, 1, 20, 0), 1);
        flush(&mut log, true);
        append(&mut log, &batch(2, 2, 20, 0), 1);
        flush(&mut log, true);
        let segment = first_segment(metadata().0);
        disk.damage(&segment, |bytes| bytes[first.len()..512].fill(byte));
        let faulty = recover(&disk).faulty;
        let faulty: Vec<_> = faulty.iter().map(|it| (it.from.0, it.to.0)).collect();
        assert_eq!(faulty, [(1, 3)]);
    }
}

pub fn a_wrong_topic_id_is_damage() {
    let disk = MemDisk::default();
    drop(create(&disk));
    let (dir, identity) = metadata();
    disk.damage(&dir.join("log-state"), |bytes| bytes.fill(0xa5));
    disk.damage(&dir.join("partition.metadata"), |bytes| {
        let in_the_id = bytes.len() - 10;
        bytes[in_the_id] ^= 2;
    });
    let logs = Logs::new(disk, dir.parent().unwrap().into(), 1000);
    let refused = now(logs.open(identity, config(), Wall(0))).err().unwrap();
    assert!(
        refused.to_string().contains("name the topic id"),
        "{refused}"
    );
}

/// The block lands on records that were never synced, so nothing proves what should be there.
pub fn no_topic_serves_its_first_block() {
    let disk = MemDisk::default();
    let mut quorum = create(&disk);
    let change = ControlRecord::LeaderChange(LeaderChange {
        version: 0,
        leader_id: BrokerId(1),
        voters: Vec::new(),
        granting_voters: Vec::new(),
    });
    let change = change.batch(Offset(0), LeaderEpoch(1), TimestampMs(0));
    append(&mut quorum, &change, 1);
    append(&mut quorum, &batch(1, 2, 20, 0), 1);
    flush(&mut quorum, false);
    let block = disk.read(&first_segment(metadata().0)).unwrap();
    let mut topic = super::create(&disk, &config());
    append(&mut topic, &batch(2, 1, 20, 0), 1);
    flush(&mut topic, false);
    disk.damage(&first_segment(dir()), |bytes| *bytes = block);
    let (_, found) = super::open(&disk, &config()).unwrap();
    assert_eq!(found.log_end, NextOffset(0));
    assert_eq!(recover(&disk).log_end, NextOffset(3));
}
