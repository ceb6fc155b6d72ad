//! Checks that the tests find the planted bugs of this crate. The models find most of them; this
//! file has those that need no special order of events.

#![cfg(feature = "mutants")]
#![allow(
    clippy::unwrap_used,
    reason = "a script or a world that makes no sense ends the test"
)]

mod script;

use types::mutants::activate;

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

// One test, because only one bug can be switched on in a process.
#[test]
fn each_planted_bug_shows() {
    let stories: [(&str, fn() -> bool); 4] = [
        ("REP-17", a_smaller_isr_commits_at_once),
        ("OTT-f", a_write_of_an_older_log_does_not_count),
        ("STO-19", the_end_can_be_read_from),
        ("REP-30", epochs_end_with_the_log),
    ];
    for (mutant, holds) in stories {
        assert!(holds(), "{mutant}");
        activate(Some(mutant));
        assert!(!holds(), "{mutant}");
        activate(None);
    }
}
