//! Tests the journal with several logs, crashes and a full disk.

use std::cell::Cell;

use env::{Disk, Wall};
use futures_util::FutureExt;
use ottla_storage::dirs::placement::DataDir;
use ottla_storage::tools::verify;
use ottla_storage::{Goal, LogConfig, Logs, format::names};
use types::{NextOffset, Uuid};

use crate::common;
use crate::common::enumerator::{Story, each_crash, empty, judge};
use crate::common::journal::{
    self, BLOCK, Node, assert_complete, journals, syncs_since, unsettled,
};
use crate::common::{Fail, MemDisk, NO_ANSWER, now};

#[test]
fn one_sync_serves_many_logs() {
    let (mut node, story) = (Node::start(empty()), &mut Story::default());
    let mut logs: Vec<_> = (0..20).map(|it| node.open(it, story)).collect();
    for log in &mut logs {
        node.write(log, 100, story);
    }
    let before = node.disk.op_count();
    assert!(
        node.sync(&mut logs)
            .iter()
            .all(|it| it.durable == NextOffset(2))
    );
    assert_eq!(syncs_since(&node, before), 1);

    let mut node = Node::start(node.lose_power());
    for partition in 0..20 {
        assert_eq!(journals(&node.disk).len(), 1, "a log still needs it");
        assert_eq!(
            node.try_open(partition).unwrap().log_end_offset(),
            NextOffset(2)
        );
        node.run_writer();
    }
    assert!(journals(&node.disk).is_empty());
}

#[test]
fn many_small_batches_use_the_journal_if_somebody_waits() {
    for is_awaited in [true, false] {
        let (mut node, story) = (Node::start_with(empty(), 2 << 20), &mut Story::default());
        let mut log = node.open(0, story);
        log.set_config(LogConfig {
            tail_cache_bytes: 1 << 20,
            ..LogConfig::default()
        });
        node.commit(&mut log, 100, story);
        for _ in 0..50 {
            node.write(&mut log, 1_000, story);
            log.jobs().drop_cache();
        }
        assert!(log.jobs().unsynced_bytes() > 32 << 10);
        let before = node.disk.op_count();
        let mut sync = log.jobs().start_sync(is_awaited).unwrap();
        let done = (&mut sync).now_or_never().unwrap_or_else(|| {
            node.run_writer();
            now(sync)
        });
        let end = log.finish_sync(done).durable;
        assert_eq!(syncs_since(&node, before) == 1, is_awaited);
        log.jobs().drop_cache();
        assert_eq!(log.cached_bytes(), 0);
        let node = Node::start(node.lose_power());
        assert_eq!(node.try_open(0).unwrap().log_end_offset(), end);
        assert_eq!(end, NextOffset(52));
    }
}

#[test]
fn a_sync_goes_to_the_journal_unless_it_is_large() {
    for (bytes, syncs) in [(100, 1), (200_000, 1), (300_000, 2)] {
        let (mut node, story) = (Node::start_with(empty(), 32 << 20), &mut Story::default());
        let mut log = node.open(0, story);
        log.set_config(LogConfig::default());
        for size in [70_000; 20] {
            node.write(&mut log, size, story);
        }
        common::flush(&mut log, true);
        node.commit(&mut log, 100, story);
        let before = node.disk.op_count();
        node.commit(&mut log, bytes, story);
        assert_eq!(syncs_since(&node, before), syncs, "{bytes}");
    }
}

/// One log announces an entry of `bytes` during its sync, and a second log gives one afterwards.
/// Returns whether that one is durable after `then`.
fn is_served(is_slow: bool, bytes: usize, then: fn(&mut Node, &mut common::Log<MemDisk>)) -> bool {
    let (mut node, story) = (
        Node::new(
            empty(),
            ottla_storage::write::journal::Size::new(2 << 20, 0, 1),
            is_slow,
        ),
        &mut Story::default(),
    );
    let [mut busy, mut other] = [0, 1].map(|it| node.open(it, story));
    busy.set_config(LogConfig::default());
    for _ in 0..2 {
        node.commit(&mut busy, 100, story);
    }
    node.write(&mut busy, 100, story);
    let mut sync = busy.jobs().start_sync(true).unwrap();
    assert!((&mut sync).now_or_never().is_none());
    node.append(&mut busy, bytes, story);
    busy.jobs().announce_sync(NextOffset(5));
    node.run_writer();
    busy.finish_sync(now(sync));

    node.write(&mut other, 100, story);
    let mut sync = other.jobs().start_sync(true).unwrap();
    assert!((&mut sync).now_or_never().is_none());
    node.run_writer();
    then(&mut node, &mut busy);
    node.run_writer();
    sync.now_or_never().is_some()
}

#[test]
fn a_slow_journal_waits_a_millisecond_for_an_announced_entry() {
    assert!(!is_served(true, 100, |_, _| {}));
    assert!(is_served(true, 100, |node, _| node.pass_ms(1)));
    assert!(is_served(true, 100, |node, log| {
        let before = node.disk.op_count();
        node.commit(log, 100, &mut Story::default());
        assert_eq!(syncs_since(node, before), 1);
    }));
}

#[test]
fn the_journal_does_not_wait_without_need() {
    assert!(is_served(false, 100, |_, _| {}), "a fast disk");
    assert!(is_served(true, 300_000, |_, _| {}), "too large");
    assert!(is_served(true, 100, |_, log| log
        .jobs()
        .announce_sync(NextOffset(0))));
}

#[test]
fn entries_that_do_not_fit_wait_for_the_next_group() {
    let (mut node, story) = (Node::start_with(empty(), 256 << 10), &mut Story::default());
    let mut logs: Vec<_> = (0..8).map(|it| node.open(it, story)).collect();
    for log in &mut logs {
        node.write(log, 5_000, story);
    }
    let before = node.disk.op_count();
    node.sync(&mut logs);
    assert_eq!(syncs_since(&node, before), 2, "a group has 32 KiB");
    let node = Node::start(node.lose_power());
    for partition in 0..8 {
        let log = node.try_open(partition).unwrap();
        assert_eq!(log.log_end_offset(), NextOffset(2));
    }
}

#[test]
fn a_sync_that_is_too_large_for_the_journal_also_settles_the_log() {
    let (mut node, mut log, mut story) = unsettled();
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..journal::settings()
    };
    log.set_config(config.clone());
    node.write(&mut log, 140_000, &mut story);
    let from = node.disk.op_count();
    node.make_durable(&mut log, &mut story);
    assert_eq!(syncs_since(&node, from), 2, "the segment and its claims");
    let disk = node.disk.clone();
    node.stop();
    let left = disk.names("/data".as_ref());
    assert!(!left.iter().any(|it| it.contains("journal")), "{left:?}");
    let judge = |disk: &MemDisk, ops| judge(disk, &config, &story, ops);
    each_crash("too large", &disk, from, judge).unwrap();
}

#[test]
fn blanks_replace_no_group() {
    journal::blanks_replace_no_group();
}

#[test]
fn crashes_while_the_ring_turns() {
    journal::crashes_while_the_ring_turns();
}

#[test]
fn crashes_while_the_journal_refuses() {
    journal::crashes_while_the_journal_refuses();
}

#[test]
fn a_busy_log_settles_before_the_others() {
    journal::a_busy_log_settles_before_the_others();
}

#[test]
fn a_log_that_is_set_aside_gets_its_records_first() {
    let (node, _log, story) = unsettled();
    let mut node = Node::start(node.lose_power());
    let to = now(node.logs.set_aside(&common::dir(), None)).unwrap();
    node.run_writer();
    assert!(journals(&node.disk).is_empty());
    now(node.disk.rename(&to, &common::dir())).unwrap();
    assert_complete(&node.disk, &story);
}

#[test]
fn a_log_that_is_replaced_gets_its_records_first() {
    let (node, _log, story) = unsettled();
    let mut node = Node::start(node.lose_power());
    let replaced = (node.logs).replace(common::identity(), common::config(), Wall(0));
    let (empty, _) = now(replaced).unwrap();
    now(node.logs.delete(empty)).unwrap();
    node.run_writer();
    let data = node.logs.path();
    let mut entries = now(node.disk.list(data)).unwrap().into_iter();
    let old = entries.find(|it| it.name.ends_with(names::STRAY_SUFFIX));
    now(node
        .disk
        .rename(&data.join(old.unwrap().name), &common::dir()))
    .unwrap();
    assert!(journals(&node.disk).is_empty());
    assert_complete(&node.disk, &story);
}

#[test]
fn a_log_that_cannot_take_its_records_is_replaced_anyway() {
    let (node, _log, _) = unsettled();
    let node = Node::start(node.lose_power());
    (node.disk).unreadable(&common::dir().join(names::STATE), Some(0..512));
    let replaced = (node.logs).replace(common::identity(), common::config(), Wall(0));
    assert_eq!(now(replaced).unwrap().0.log_end_offset(), NextOffset(0));
}

#[test]
fn a_log_does_not_move_without_its_records() {
    let (node, _log, _) = unsettled();
    let dirs = ["/data", "/more"].map(|path| DataDir::new(path.into(), Some(Uuid::ZERO)));
    let logs = Logs::in_dirs(node.lose_power(), dirs.into(), 1000);
    let mut relocation = now(logs.relocate(common::identity(), 1)).unwrap();
    now(relocation.lock()).unwrap();
    let error = now(relocation.switch()).unwrap_err().to_string();
    assert!(error.contains("only in the journal"), "{error}");
}

#[test]
fn a_log_settles_before_its_state_changes() {
    journal::a_log_settles_before_its_state_changes();
}

#[test]
fn outdated_entries_are_not_replayed() {
    journal::truncated_batches_do_not_come_back();
    journal::entries_are_outdated_without_the_claims();
    journal::a_new_log_does_not_get_the_batches_of_a_deleted_one();
}

#[test]
fn one_claim_is_enough_without_the_state() {
    journal::one_claim_is_enough_without_the_state();
    journal::a_compacted_segment_gets_no_entries();
}

#[test]
fn a_failed_sync_is_not_forgotten() {
    journal::a_failed_sync_is_not_forgotten();
}

/// The sync has lost data, and nobody has learnt that. The next one would succeed.
#[test]
fn a_cancelled_sync_counts_as_a_failed_one() {
    let (mut node, mut log, mut story) = unsettled();
    node.write(&mut log, 100, &mut story);
    node.disk.drop_on_failed_sync(true);
    node.disk.fail(Some(Fail {
        from: 0,
        count: u64::MAX,
        kind: NO_ANSWER,
        partial: false,
        only: Some("sync"),
    }));
    assert!(
        log.jobs()
            .start_job(Goal::Sync)
            .unwrap()
            .now_or_never()
            .is_none()
    );
    node.disk.fail(None);
    drop(log);
    let disk = node.disk.clone();
    node.stop();
    assert_complete(&disk, &story);
}

#[test]
fn verify_reports_only_what_the_journal_does_not_have() {
    let (mut node, mut log, mut story) = unsettled();
    node.commit(&mut log, 900, &mut story);
    let (disk, from) = (node.disk.clone(), node.disk.op_count());
    node.stop();
    let needed_journal = Cell::new(0);
    each_crash("verify", &disk, from, |disk, _| {
        let found = now(verify(disk, &common::dir())).unwrap();
        assert!(found.is_sound(), "{:?}", found.findings);
        let is_named = (found.findings.iter()).any(|it| it.what.contains("only in the journal"));
        journals(disk).iter().for_each(|it| disk.remove(it));
        let without = now(verify(disk, &common::dir())).unwrap();
        assert_eq!(without.is_sound(), !is_named, "{:?}", without.findings);
        needed_journal.update(|it| it + u32::from(is_named));
        Ok(())
    })
    .unwrap();
    assert!(needed_journal.get() > 0);
}

#[test]
fn crashes_while_the_journal_comes_and_goes() {
    journal::crashes_while_the_journal_comes_and_goes();
}

#[test]
fn a_log_that_does_not_open_keeps_only_its_own_journal() {
    let (node, _log, story) = unsettled();
    let mut node = Node::start(node.lose_power());
    let first = journals(&node.disk);
    let mut other = node.open(1, &mut Story::default());
    node.commit(&mut other, 100, &mut Story::default());
    assert_eq!(journals(&node.disk).len(), 2);
    let mut node = Node::start(node.disk.copy());
    assert_eq!(node.try_open(1).unwrap().log_end_offset(), NextOffset(2));
    node.run_writer();
    assert_eq!(journals(&node.disk), first);
    assert_complete(&node.disk.copy(), &story);
}

#[test]
fn entries_do_not_hide_that_the_claims_are_damaged() {
    let (mut node, mut log, mut story) = unsettled();
    node.write(&mut log, 500, &mut story);
    common::flush(&mut log, true);
    let (disk, end) = (node.lose_power(), log.size_bytes() as usize);
    disk.damage(&common::dir().join("durable-claims"), |bytes| bytes.fill(1));
    disk.damage(&common::ten::segment(0), |bytes| bytes[end - 1] ^= 1);
    let (_, found) = common::open(&disk, &journal::settings()).unwrap();
    assert_eq!((found.log_end, found.torn_bytes), (NextOffset(4), 0));
}

#[test]
fn a_stop_leaves_no_journal() {
    let (node, log, story) = unsettled();
    now(log.close()).unwrap();
    let disk = node.disk.clone();
    node.stop();
    assert!(journals(&disk).is_empty());
    assert_complete(&disk, &story);
}

#[test]
fn many_logs_settle_in_turns_before_the_journal_is_deleted() {
    let (mut node, story) = (Node::start_with(empty(), 1 << 20), &mut Story::default());
    let mut logs: Vec<_> = (0..70).map(|it| node.open(it, story)).collect();
    for log in &mut logs {
        node.write(log, 100, story);
    }
    node.sync(&mut logs);
    assert_eq!(journals(&node.disk).len(), 1);
    node.logs.pause_journal(0, true);
    node.run_writer();
    assert!(journals(&node.disk).is_empty());
    let node = Node::start(node.lose_power());
    for partition in 0..70 {
        let log = node.try_open(partition).unwrap();
        assert_eq!(log.log_end_offset(), NextOffset(2));
    }
}

#[test]
fn a_full_disk_gets_the_space_back() {
    let (mut node, mut log, mut story) = unsettled();
    node.logs.pause_journal(0, true);
    node.run_writer();
    assert!(journals(&node.disk).is_empty());
    node.commit(&mut log, 100, &mut story);
    assert_complete(&node.lose_power(), &story);
}

#[test]
fn logs_sync_their_own_files_if_the_journal_cannot_grow() {
    let (mut node, mut story) = (Node::start_with(empty(), 1 << 20), Story::default());
    let mut log = node.open(0, &mut story);
    node.commit(&mut log, 100, &mut story);
    node.disk.set_free(0);
    // The first groups find blanks.
    (0..4).for_each(|_| node.commit(&mut log, 100, &mut story));
    assert!(journals(&node.disk).is_empty());
    assert_complete(&node.lose_power(), &story);
}

#[test]
fn the_journal_grows_if_many_logs_are_slow_to_settle() {
    journal::the_journal_grows_if_many_logs_are_slow_to_settle();
}

#[test]
fn crashes_while_the_journal_grows() {
    journal::crashes_while_the_journal_grows();
}

#[test]
fn a_journal_grows_only_at_the_end_of_a_lap() {
    journal::a_journal_grows_only_at_the_end_of_a_lap();
}

#[test]
fn a_claim_fills_whole_blocks() {
    let (mut node, _log, _) = unsettled();
    let before = node.disk.op_count();
    node.pass_ms(30_000);
    let claims = node
        .disk
        .ops()
        .into_iter()
        .skip(before)
        .filter_map(|op| match op {
            common::Op::Write { data, .. } if data.starts_with(b"OTC2") => Some(data.len() % BLOCK),
            _ => None,
        });
    assert_eq!(Vec::from_iter(claims), [0]);
}
