//! Tests what a start makes of a journal that is torn, damaged or missing.

use std::cell::Cell;

use env::Wall;
use ottla_storage::write::journal::{accept_losses, find_losses};
use ottla_storage::{Logs, StorageError, format::names};
use types::NextOffset;

use crate::common::enumerator::{Story, empty, subsets};
use crate::common::journal::{BLOCK, Node, assert_complete, journals, settings, unsettled};
use crate::common::journal_damage::{self as checks, Start, damaged, outcomes, start, with_groups};
use crate::common::{self, Crash, MemDisk, now};

#[test]
fn each_block_of_the_journal_can_be_damaged() {
    checks::each_block_of_the_journal_can_be_damaged();
}

#[test]
fn damage_to_the_newest_group_leaves_a_doubt() {
    checks::damage_to_the_newest_group_leaves_a_doubt();
}

#[test]
fn a_destroyed_group_costs_only_its_records() {
    checks::a_destroyed_group_costs_only_its_records();
}

#[test]
fn the_stored_position_lists_the_entries_of_the_newest_group() {
    let (mut node, _logs) = with_groups(&[0, 1]);
    node.pass_ms(1_000);
    let disk = node.lose_power();
    disk.unreadable(&journals(&disk)[0], Some(2 * BLOCK..4 * BLOCK));
    let expected = [(2, vec![]), (2, vec![(1, 2)]), (1, vec![])];
    assert_eq!(outcomes(&disk), expected.map(Some));
}

#[test]
fn the_other_entries_of_a_damaged_group_count() {
    let (mut node, mut logs) = with_groups(&[]);
    for log in &mut logs {
        log.set_config(ottla_storage::LogConfig::default());
        node.write(log, 12_000, &mut Story::default());
    }
    node.sync(&mut logs);
    node.commit(&mut logs[0], 100, &mut Story::default());
    let expected = [(3, vec![]), (2, vec![(1, 2)]), (2, vec![])];
    assert_eq!(outcomes(&damaged(&node, 1, &[4, 5])), expected.map(Some));
}

/// Twenty groups are destroyed, and no table lists the first ones.
fn with_unknown_hole() -> MemDisk {
    let (node, _logs) = with_groups(&[&[0, 1, 0][..], &[2; 19], &[0, 0]].concat());
    damaged(&node, 1, &Vec::from_iter(4..44))
}

#[test]
fn a_log_is_held_if_its_last_entry_may_be_in_an_unknown_hole() {
    let disk = with_unknown_hole();
    let (first, third) = (Some((5, vec![(2, 3)])), Some((20, vec![(1, 20)])));
    let expected = [first, None, third];
    for _ in 0..2 {
        assert_eq!(outcomes(&disk), expected);
    }
    let losses = now(find_losses(&disk, "/data".as_ref())).unwrap();
    assert!(losses[0].ends_with("-1") && losses.len() == 1, "{losses:?}");

    let held = common::dir().with_file_name(losses[0].rsplit(' ').next().unwrap());
    now(accept_losses(&disk, "/data".as_ref(), &[held])).unwrap();
    assert_eq!(now(find_losses(&disk, "/data".as_ref())).unwrap(), [""; 0]);
    assert_eq!(outcomes::<3>(&disk)[1], Some((2, vec![])));
    assert_eq!(disk.names("/data".as_ref()), [names::ENDS_IN_DOUBT]);
}

#[test]
fn no_crash_of_a_start_releases_a_held_log() {
    let disk = with_unknown_hole();
    let expected = outcomes::<3>(&disk.copy());
    let (base, run) = (disk.copy(), disk.copy());
    outcomes::<3>(&run);
    let ops = run.ops();
    for at in 0..ops.len() {
        let crashed = Crash::new(&base, &ops[..at]).rebuild(|_| false);
        assert_eq!(outcomes(&crashed), expected, "operation {at}");
    }
}

#[test]
fn a_log_that_cannot_have_entries_is_not_held() {
    let (node, [_busy, closed, _other]) = with_groups(&[0]);
    now(closed.close()).unwrap();
    let _unwritten = node.try_open(3).unwrap();
    let disk = node.lose_power();
    disk.remove(&journals(&disk)[0]);
    let is_open = outcomes(&disk).map(|it| it.is_some());
    assert_eq!(is_open, [false, true, false, true]);
}

#[test]
fn damage_to_groups_whose_logs_have_settled_costs_nothing() {
    let (mut node, _logs) = with_groups(&[0; 22]);
    node.pass_ms(30_000);
    node.pass_ms(1_000);
    let disk = damaged(&node, 1, &Vec::from_iter(2..40));
    assert_eq!(start(&disk), Start::Sure(NextOffset(23)));
}

#[test]
fn logs_settle_if_their_journal_is_deleted_under_the_node() {
    let (mut node, _log, story) = unsettled();
    node.disk.remove(&journals(&node.disk)[0]);
    node.pass_ms(1_000);
    assert_eq!(node.logs.journal_troubles().len(), 1);
    assert_complete(&node.lose_power(), &story);
    node.pass_ms(5_000);
    assert_eq!(node.logs.journal_troubles(), []);
}

#[test]
fn no_log_opens_without_the_whole_journal() {
    checks::no_log_opens_without_the_whole_journal();
}

#[test]
fn only_a_second_copy_outlasts_a_dropped_write() {
    let ends = [1, 2].map(|copies| checks::start_after_a_dropped_write(copies, 0));
    assert_eq!(ends, [2, 3].map(|it| Start::Sure(NextOffset(it))));
}

#[test]
fn a_dropped_write_is_noticed_once_the_position_is_stored() {
    assert_eq!(
        checks::start_after_a_dropped_write(1, 1_000),
        Start::Refused
    );
}

#[test]
fn unreadable_blocks_in_the_newest_group_leave_a_doubt() {
    let (node, _log, _) = unsettled();
    let disk = node.lose_power();
    disk.unreadable(&journals(&disk)[0], Some(2 * BLOCK..4 * BLOCK));
    assert_eq!(start(&disk), Start::InDoubt(NextOffset(2)));
}

/// The ring turns twice, so groups are torn over blanks and over older groups.
#[test]
fn garbage_from_a_power_loss_never_keeps_a_log_closed() {
    let (mut node, mut log, mut story) = unsettled();
    let (doubts, mut tried) = (Cell::new(0), 0);
    for _ in 0..16 {
        let (from, durable) = (node.disk.op_count(), log.durable_end());
        node.commit(&mut log, 50, &mut story);
        let ops = node.disk.ops();
        let is_group = |op: &common::Op| matches!(op, common::Op::Write { data, .. } if data.len() == 2 * BLOCK);
        for at in (from..ops.len()).filter(|at| is_group(&ops[*at])) {
            let crash = Crash::new(&empty(), &ops[..=at]);
            let is_in_group = |atom: usize| crash.atoms[atom].0 == at;
            for kept in subsets(crash.atoms.len(), at as u64).into_iter().step_by(3) {
                tried += 1;
                let end = match start(&crash.rebuild_torn(kept, is_in_group)) {
                    Start::Sure(end) => end,
                    Start::InDoubt(end) => {
                        doubts.update(|it| it + 1);
                        end
                    }
                    Start::Refused => panic!("operation {at}"),
                };
                assert!(end >= durable);
            }
        }
    }
    assert!((1..tried).contains(&doubts.get()), "{doubts:?} of {tried}");
}

/// Recovery reads a mebibyte at a time.
#[test]
fn a_group_can_lie_in_two_pieces_of_the_file() {
    let (mut node, mut story) = (Node::start_with(empty(), 8 << 20), Story::default());
    let mut log = node.open(0, &mut story);
    log.set_config(ottla_storage::LogConfig::default());
    (0..60).for_each(|_| node.commit(&mut log, 19_000, &mut story));
    assert_complete(&node.lose_power(), &story);
}

#[test]
fn batches_beyond_the_memory_of_a_start_are_read_again_and_repaired() {
    let (mut node, mut story) = (Node::start_with(empty(), 2 << 20), Story::default());
    let mut log = node.open(0, &mut story);
    log.set_config(ottla_storage::LogConfig::default());
    for size in [300, 400, 38_000] {
        node.commit(&mut log, size, &mut story);
    }
    let open = |harm: usize, blocks: &[usize]| {
        let disk = node.lose_power();
        let logs = Logs::new(disk.clone(), "/data".into(), 1000).recovering_within(500);
        assert!(!now(logs.has_uncertain_ends()));
        for block in blocks {
            checks::HARMS[harm](&disk, &journals(&disk)[0], block * BLOCK);
        }
        let (log, found) = now(logs.open(common::identity(), settings(), Wall(0)))?;
        assert_eq!((found.log_end, &found.faulty[..]), (NextOffset(4), &[][..]));
        drop(log);
        Ok::<_, StorageError>(disk)
    };
    assert_complete(&open(0, &[]).unwrap(), &story);
    for harm in 0..checks::HARMS.len() {
        (0..15).for_each(|block| assert_complete(&open(harm, &[block]).unwrap(), &story));
    }
    // The first group is in memory, and the last is not.
    open(1, &[0, 1]).unwrap();
    assert!(matches!(open(1, &[5, 6]), Err(StorageError::Io { .. })));
}
