//! Elections after a restart, in which a disk can be an old one.
#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

use crate::common::cluster::{BROKER, TOPIC};
use crate::common::{Host, registration};
use metadata::topic::numbers;
use partition::Health::{Diverged, Sound};
use types::{ErrorCode, Uuid};

const UNCLEAN: i8 = 1;

/// All nodes have crashed. Only node 3 is eligible, and it starts last.
fn after_an_outage(running: &[i32]) -> Host {
    let mut host = Host::cluster(&[]);
    host.set(TOPIC, "t", "min.insync.replicas", "1");
    host.kill(&[1, 2, 3]);
    running.iter().for_each(|id| host.start(*id));
    host.start(3);
    host
}

#[test]
fn the_best_running_log_leads() {
    type Log<'a> = (&'a [i32], usize);
    let cases: [(Log, Log, i32); 7] = [
        ((&[0, 0], 0), (&[0, 0], 2), 3),
        ((&[0, 0], 0), (&[0], 1), 3),
        // It has all of the other, and more.
        ((&[0], 0), (&[0, 0, 1], 0), 1),
        ((&[], 0), (&[0], 0), 1),
        // A later epoch can be that of a deposed leader, unless it is known to be committed.
        ((&[0, 0], 0), (&[0, 1], 1), 3),
        ((&[0, 0], 0), (&[0, 1], 2), 1),
        // Both have committed records of their own.
        ((&[0, 2], 2), (&[0, 0, 0], 3), 3),
    ];
    for (eligible, other, winner) in cases {
        let mut host = after_an_outage(&[1]);
        host.report_log(3, Sound, eligible.0, eligible.1);
        assert_eq!(host.state(), "leader -1 elr [3]");
        host.report_log(1, Sound, other.0, other.1);
        assert_eq!(
            host.state(),
            format!("leader {winner} isr [{winner}]"),
            "{eligible:?} {other:?}"
        );
        assert!(numbers(&host.partition().uncompared).contains(&2));
    }
}

#[test]
fn a_fuller_replica_takes_over_from_one_that_has_led_alone() {
    let mut host = after_an_outage(&[]);
    assert_eq!(host.state(), "leader 3 isr [3]");
    host.start(1);
    host.report_log(1, Diverged, &[0, 0], 2);
    assert_eq!(host.state(), "leader -1 elr [3]");
    host.report_log(1, Sound, &[0, 0], 2);
    host.report_log(3, Sound, &[0, 5, 5], 1);
    assert_eq!(host.state(), "leader 1 isr [1]");
    // It has had its comparison.
    host.report_log(3, Diverged, &[0, 5, 5], 1);
    assert_eq!(host.state(), "leader 1 isr [1]");
}

#[test]
fn a_broker_that_opens_its_logs_is_awaited_for_a_while() {
    let mut host = Host::cluster(&[]);
    host.kill(&[1, 2, 3]);
    host.call(registration(1, Uuid([7; 16])));
    host.start(3);
    for _ in 0..30 {
        host.report_log(3, Sound, &[0], 0);
        assert_eq!(host.state(), "leader -1 elr [2, 3]");
        let mut opening = host.heartbeat_of(1);
        opening.want_fence = true;
        host.call(opening);
        host.wait(1, &[3]);
    }
    host.report_log(3, Sound, &[0], 0);
    assert_eq!(host.state(), "leader 3 isr [3] elr [2]");
    assert_eq!(numbers(&host.partition().uncompared), [1, 2]);
}

#[test]
fn a_replica_that_has_kept_running_leads_at_once() {
    let mut host = Host::cluster(&[]);
    host.alter_isr(1, &[1, 2]);
    host.alter_isr(1, &[1]);
    host.kill(&[1]);
    assert_eq!(host.state(), "leader 2 isr [2] elr [1]");
}

#[test]
fn an_unclean_election_gives_up_the_logs_of_the_others() {
    let mut host = Host::cluster(&[]);
    host.kill(&[1, 2, 3]);
    host.start(1);
    host.report_log(1, Sound, &[0], 0);
    assert_eq!(host.elect(UNCLEAN), ErrorCode::NONE);
    host.start(2);
    host.report_log(2, Diverged, &[0, 0], 2);
    assert_eq!(host.state(), "leader 1 isr [1]");
    assert_eq!(host.alter_isr(1, &[1, 2]), ErrorCode::NONE);
    assert_eq!(numbers(&host.partition().given_up), [3]);
}

#[test]
fn a_topic_gets_syncs_only_while_all_its_replicas_are_in_sync() {
    for (resource, name) in [(TOPIC, "t"), (BROKER, "")] {
        let mut host = Host::cluster(&[]);
        let set = |host: &mut Host, value| host.set(resource, name, "ottla.durability", value);
        host.kill(&[3]);
        assert_eq!(set(&mut host, "replicated"), ErrorCode::NONE);
        assert_eq!(set(&mut host, "synced"), ErrorCode::INVALID_CONFIG);
        host.start(3);
        host.alter_isr(1, &[1, 2, 3]);
        assert_eq!(set(&mut host, "synced"), ErrorCode::NONE);
    }
}
