//! Checks of a damaged journal. `journal_damage.rs` runs them as they are, and `checks` with planted bugs.

use std::path::Path;

use env::Wall;
use storage::write::journal::Size;
use storage::{LogConfig, LogIdentity, StorageError};
use types::{NextOffset, Offset, PartitionIndex};

use super::enumerator::{Story, empty};
use super::journal::{BLOCK, Node, assert_complete, journals, settings, unsettled};
use super::{Log, MemDisk, identity, now, read_all, storage};

/// How a node starts on a disk.
#[derive(Debug, PartialEq, Eq)]
pub enum Start {
    Sure(NextOffset),
    InDoubt(NextOffset),
    Refused,
}

pub fn start(disk: &MemDisk) -> Start {
    let mut node = Node::start(disk.clone());
    let is_in_doubt = now(node.logs.has_uncertain_ends());
    let end = match node.try_open(0) {
        Ok(log) => log.log_end_offset(),
        Err(StorageError::Damaged { .. }) => return Start::Refused,
        Err(error) => panic!("{error}"),
    };
    node.run_writer();
    assert!(journals(disk).is_empty());
    match is_in_doubt {
        true => Start::InDoubt(end),
        false => Start::Sure(end),
    }
}

/// The ways in which a block goes bad.
pub const HARMS: [fn(&MemDisk, &Path, usize); 4] = [
    |disk, path, at| disk.damage(path, |bytes| bytes[at + 100] ^= 1),
    |disk, path, at| disk.damage(path, |bytes| bytes[at..][..BLOCK].fill(0)),
    |disk, path, at| {
        disk.damage(path, |bytes| {
            bytes.copy_within(at + BLOCK..at + 2 * BLOCK, at)
        })
    },
    |disk, path, at| disk.unreadable(path, Some(at..at + 512)),
];

pub fn damaged(node: &Node, harm: usize, blocks: &[usize]) -> MemDisk {
    let disk = node.lose_power();
    for block in blocks {
        HARMS[harm](&disk, &journals(&disk)[0], block * BLOCK);
    }
    disk
}

/// The groups have 2, 2 and 11 blocks, and the last has the parity of its only stripe.
pub fn each_block_of_the_journal_can_be_damaged() {
    let (mut node, mut story) = (Node::start_with(empty(), 2 << 20), Story::default());
    let mut log = node.open(0, &mut story);
    log.set_config(LogConfig::default());
    for size in [300, 400, 38_000] {
        node.commit(&mut log, size, &mut story);
    }
    for harm in 0..HARMS.len() {
        for block in 0..17 {
            assert_complete(&damaged(&node, harm, &[block]), &story);
        }
    }
}

/// The newest group has the blocks 2 and 3.
pub fn damage_to_the_newest_group_leaves_a_doubt() {
    let (node, _log, _) = unsettled();
    for harm in 0..3 {
        let disk = damaged(&node, harm, &[2, 3]);
        let checked = storage::tools::verify::verify_journals(&disk, Path::new("/data"));
        assert!(now(checked).is_err());
        assert_eq!(start(&disk), Start::InDoubt(NextOffset(2)), "{harm}");
        // The journal is gone, and the controller has not heard of the doubt.
        assert_eq!(start(&disk), Start::InDoubt(NextOffset(2)));
        let node = Node::start(disk.clone());
        now(node.logs.forget_uncertain_ends());
        assert_eq!(start(&disk), Start::Sure(NextOffset(2)));
    }
}

/// What a log has after a start: its end and its damaged ranges. `None` if it stays closed.
pub type Outcome = Option<(i64, Vec<(i64, i64)>)>;

/// Also reads each record that is not reported as damaged.
pub fn outcomes<const N: usize>(disk: &MemDisk) -> [Outcome; N] {
    let mut node = Node::start(disk.clone());
    assert!(now(node.logs.has_uncertain_ends()));
    let outcomes = std::array::from_fn(|partition| {
        let identity = LogIdentity {
            partition: PartitionIndex(partition as i32),
            ..identity()
        };
        let (log, found) = now(node.logs.open(identity, settings(), Wall(0))).ok()?;
        let (log, end) = (Log::new(log, found.state), found.log_end.0);
        let faulty = Vec::from_iter(found.faulty.iter().map(|it| (it.from.0, it.to.0)));
        let last_damage = faulty.last().map_or(0, |it| it.1);
        read_all(&log, Offset(last_damage), 1 << 20).unwrap();
        Some((end, faulty))
    });
    node.run_writer();
    outcomes
}

/// Three logs have one record each. Then each of `writers` gets a group of two blocks.
pub fn with_groups(writers: &[usize]) -> (Node, [Log<MemDisk>; 3]) {
    let (mut node, story) = (Node::start_with(empty(), 1 << 20), &mut Story::default());
    let mut logs = [0, 1, 2].map(|it| node.open(it, story));
    for writer in writers {
        logs[*writer].set_config(LogConfig::default());
        node.commit(&mut logs[*writer], 100, story);
    }
    (node, logs)
}

/// A later group lists the entries of the destroyed ones.
pub fn a_destroyed_group_costs_only_its_records() {
    let (node, _logs) = with_groups(&[0, 0, 1, 0, 1]);
    let whole = |end| Some((end, Vec::new()));
    for harm in 0..3 {
        for (blocks, first, second) in [
            (&[0, 1][..], Some((4, vec![(1, 2)])), whole(3)),
            (&[2, 3], Some((4, vec![(2, 3)])), whole(3)),
            (&[6, 7], Some((4, vec![(3, 4)])), whole(3)),
            (
                &[2, 3, 4, 5],
                Some((4, vec![(2, 3)])),
                Some((3, vec![(1, 2)])),
            ),
        ] {
            let disk = damaged(&node, harm, blocks);
            let expected = [first, second, whole(1)];
            assert_eq!(outcomes(&disk), expected, "{harm}, {blocks:?}");
            assert!(journals(&disk).is_empty());
            assert_eq!(outcomes(&disk), expected);
        }
    }
}

pub fn no_log_opens_without_the_whole_journal() {
    let (node, _log, _) = unsettled();
    let harms: [fn(&MemDisk, &Path); 7] = [
        |disk, _| {
            let names = disk.names(Path::new("/data")).into_iter();
            let names = names.filter(|it| it.contains("journal"));
            names.for_each(|it| disk.remove(&Path::new("/data").join(it)));
        },
        |disk, path| disk.remove(path),
        |disk, path| disk.damage(path, Vec::clear),
        |disk, path| disk.damage(path, |bytes| bytes.fill(0)),
        |disk, path| disk.damage(path, |bytes| bytes.truncate(BLOCK)),
        |disk, path| disk.damage(path, |bytes| bytes.truncate(2 * BLOCK)),
        |disk, path| disk.damage(path, |bytes| bytes.truncate(2 * BLOCK + 512)),
    ];
    for harm in harms {
        let disk = node.lose_power();
        harm(&disk, &journals(&disk)[0]);
        let checked = storage::tools::verify::verify_journals(&disk, Path::new("/data"));
        assert!(now(checked).is_err());
        assert_eq!(start(&disk), Start::Refused);
    }
}

/// The disk drops the write of the newest group, so its place keeps the blanks. The power fails `ms` later.
pub fn start_after_a_dropped_write(copies: u64, ms: i64) -> Start {
    let size = Size::new(copies << 20, 0, copies);
    let (mut node, story) = (Node::new(empty(), size, false), &mut Story::default());
    let mut log = node.open(0, story);
    node.commit(&mut log, 300, story);
    let before = node.disk.read(&journals(&node.disk)[0]).unwrap();
    node.commit(&mut log, 400, story);
    node.pass_ms(ms);
    let (disk, place) = (node.lose_power(), 2 * BLOCK..4 * BLOCK);
    disk.damage(&journals(&disk)[0], |bytes| {
        bytes[place.clone()].copy_from_slice(&before[place.clone()]);
    });
    start(&disk)
}
