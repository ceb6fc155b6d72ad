//! Promises of this crate, each with a planted bug that breaks it.

#![allow(
    clippy::unwrap_used,
    reason = "a script or a world that makes no sense ends the test"
)]

use crate::script;

/// A consumer can fetch at the end of the log although nothing before it is committed yet.
fn the_end_can_be_read_from() -> bool {
    let transcript = script::run("leader epoch=1 isr=1 replicas=1\nappend t=1 n=2\nread at=2\n");
    transcript.contains("up to 0")
}

/// If a log has lost all records of an epoch, the epoch is forgotten, too.
fn epochs_end_with_the_log() -> bool {
    let transcript = script::run("recover end=5 epochs=1@0,2@3,4@7\nstate\n");
    transcript.contains("epochs 1@0 2@3;")
}

fn a_smaller_isr_commits_at_once() -> bool {
    let script = "leader epoch=1 isr=1,2 replicas=1,2\nappend t=1\nsynced upto=1\nleader epoch=1 partition-epoch=1 isr=1 replicas=1,2\n";
    script::run(script).contains("high watermark 1")
}

fn a_write_of_an_older_log_does_not_count() -> bool {
    let script = "recover fence=5\nleader epoch=1 isr=1 replicas=1\nappend t=1\nwritten upto=1 fence=4\nstate\n";
    script::run(script).contains("written 0")
}

fn repeated_metadata_leaves_an_isr_change_pending() -> bool {
    let script = "
        leader epoch=1 isr=1 replicas=1,2
        fetched from=2 epoch=1 at=0
        leader epoch=1 isr=1 replicas=1,2
        append t=1
        synced upto=1";
    !script::run(script).contains("high watermark 1")
}

fn a_follower_keeps_a_log_that_the_leader_continues() -> bool {
    let script = "
        recover end=5 epochs=1@0
        follower leader=2 epoch=2
        answered epoch=2 at=5 last=1 out-of-range leader-start=2";
    !script::run(script).contains("restart at")
}

fn an_end_that_the_leader_cannot_compare_goes() -> bool {
    let script = "
        recover end=9 epochs=0@0
        follower leader=2 epoch=3
        answered epoch=3 at=9 last=0 hw=9 leader-start=9";
    script::run(script).contains("restart at 9")
}

fn a_batch_of_a_later_epoch_is_not_copied() -> bool {
    let script = "
        follower leader=2 epoch=1
        answered epoch=1 at=0 hw=0
        replicate epoch=1 at=0 of=2";
    std::panic::catch_unwind(|| script::run(script)).is_ok_and(|it| !it.contains("copy at"))
}

fn a_removed_replica_holds_nothing_back() -> bool {
    let script = "
        leader epoch=1 isr=1 replicas=1,2
        fetched from=2 epoch=1 at=0
        fetched from=2 epoch=1 at=0
        leader epoch=1 partition-epoch=1 isr=1 replicas=1
        append t=1
        synced upto=1";
    script::run(script).contains("high watermark 1")
}

fn a_lagging_follower_does_not_join_below_min_isr() -> bool {
    let script = "
        recover min=2
        leader epoch=1 isr=1 replicas=1,2
        append t=1 acks=1
        check-followers required=1
        fetched from=2 epoch=1 at=0";
    !script::run(script).contains("propose")
}

/// Its records arrive one fetch after the leader's, and its syncs in between.
const AHEAD: &str = "
    leader epoch=1 isr=1 replicas=1,2
    append t=1 n=2
    synced upto=2
    fetched from=2 epoch=1 at=1 held=0 last=1
    append t=2
    synced upto=3
    fetched from=2 epoch=1 at=1 last=1
    fetched from=2 epoch=1 at=2 held=1 last=1
    append t=3
    synced upto=4";

fn the_leader_waits_for_a_close_follower_that_is_ahead() -> bool {
    !script::run(&[AHEAD, "\ncheck-followers"].concat()).contains("high watermark 4")
}

#[test]
fn the_leader_does_not_wait_for_a_follower_that_stays_out() {
    let rest = "\nfetched from=2 epoch=1 at=2 held=1 last=1 start=-1";
    assert!(script::run(&[AHEAD, rest].concat()).contains("high watermark 4"));
}

fn it_does_not_wait_again_while_that_disk_stands_still() -> bool {
    let rest = "
        check-followers
        check-followers
        fetched from=2 epoch=1 at=3 held=1 last=1
        append t=4
        synced upto=5";
    script::run(&[AHEAD, rest].concat()).contains("high watermark 5")
}

fn written_records_are_not_visible_yet() -> bool {
    let script = "
        leader epoch=1 isr=1,2 replicas=1,2
        append t=1 acks=1
        written upto=1
        read at=0";
    script::run(script).contains("up to 0")
}

fn a_decision_of_an_earlier_epoch_is_refused() -> bool {
    script::run("leader epoch=3 isr=1 replicas=1\nappend t=1 expect=1 end=0\n")
        .contains("FENCED_LEADER_EPOCH")
}

fn a_batch_does_not_pass_a_failed_one() -> bool {
    let script = "leader epoch=1 isr=1 replicas=1\nappend t=1 pid=9 s=0\nappend t=2 pid=9 s=1\nappend-failed t=2\nappend t=3 pid=9 s=2\n";
    script::run(script).contains("OUT_OF_ORDER")
}

fn the_next_transaction_is_no_duplicate() -> bool {
    let script = "leader epoch=1 isr=1 replicas=1\nappend t=1 pid=9 s=0 txn\nabort t=2 pid=9 e=1\nappend t=3 pid=9 e=1 s=0 txn\n";
    script::run(script).contains("append t=3 at 2")
}

fn a_restart_does_not_commit_a_marker() -> bool {
    let script = "
        leader epoch=1 isr=1,2 replicas=1,2
        append t=1 pid=9 s=0 txn
        synced upto=1
        fetched from=2 epoch=1 at=1 last=1
        commit t=2 pid=9
        restart
        state";
    script::run(script).contains("high watermark 1, stable 0;")
}

/// Each promise, and the planted bug that breaks it.
const PROMISES: &[(&str, fn() -> bool)] = &[
    (
        "replication-repeated-metadata-drops-isr-change",
        repeated_metadata_leaves_an_isr_change_pending,
    ),
    (
        "replication-keeps-uncomparable-end",
        an_end_that_the_leader_cannot_compare_goes,
    ),
    (
        "txn-snapshot-forgets-uncommitted-markers",
        a_restart_does_not_commit_a_marker,
    ),
    (
        "replication-out-of-range-drops-log",
        a_follower_keeps_a_log_that_the_leader_continues,
    ),
    (
        "replication-copies-batch-of-unknown-epoch",
        a_batch_of_a_later_epoch_is_not_copied,
    ),
    (
        "replication-waits-for-removed-replica",
        a_removed_replica_holds_nothing_back,
    ),
    (
        "replication-serves-uncommitted-records",
        written_records_are_not_visible_yet,
    ),
    (
        "replication-lagging-follower-joins-small-isr",
        a_lagging_follower_does_not_join_below_min_isr,
    ),
    (
        "replication-reports-keep-follower-out",
        the_leader_waits_for_a_close_follower_that_is_ahead,
    ),
    (
        "replication-waits-for-stalled-outsider",
        it_does_not_wait_again_while_that_disk_stands_still,
    ),
    (
        "coordinator-appends-decision-in-later-epoch",
        a_decision_of_an_earlier_epoch_is_refused,
    ),
    (
        "txn-first-batch-counts-as-duplicate",
        the_next_transaction_is_no_duplicate,
    ),
    (
        "producer-accepts-sequence-gap",
        a_batch_does_not_pass_a_failed_one,
    ),
    (
        "replication-smaller-isr-does-not-commit",
        a_smaller_isr_commits_at_once,
    ),
    (
        "replication-counts-write-of-older-log",
        a_write_of_an_older_log_does_not_count,
    ),
    ("fetch-at-log-end-is-out-of-range", the_end_can_be_read_from),
    (
        "replication-keeps-epochs-after-log-end",
        epochs_end_with_the_log,
    ),
];

#[test]
fn each_promise_holds() {
    for (bug, holds) in PROMISES {
        assert!(holds(), "the code behaves as with {bug}");
    }
}

#[cfg(planted)]
#[test]
fn each_planted_bug_breaks_its_promise() {
    for (bug, holds) in PROMISES {
        assert!(!switches::with(bug, holds), "{bug}");
    }
}
