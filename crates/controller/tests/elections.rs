//! Stories of one partition with three replicas and `min.insync.replicas=2`.
#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

use crate::common::Host;
use crate::common::cluster::{BROKER, TOPIC};
use metadata::topic::numbers;
use partition::Health::{Damaged, Lost, Sound, Unusable};
use protocol::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use protocol::{
    AssignReplicasToDirsRequest, ListPartitionReassignmentsRequest, UnregisterBrokerRequest,
};
use types::{ErrorCode, Uuid};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
const NEW_DISK: Uuid = Uuid([99; 16]);
const CLOSED: (i32, i64, i64) = (-1, -1, -1);
const EMPTY: (i32, i64, i64) = (-1, 0, 0);

#[test]
fn a_silent_leader_is_replaced_and_gets_its_partition_back_later() {
    let mut host = Host::cluster(&[]);
    host.wait(8, &[2, 3]);
    assert_eq!(host.state(), "leader 1 isr [1, 2, 3]");
    host.wait(1, &[2, 3]);
    assert_eq!(host.state(), "leader 2 isr [2, 3]");
    host.wait(1, &[1, 2, 3]);
    assert_eq!(
        host.elect(PREFERRED),
        ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE
    );
    assert_eq!(host.alter_isr(2, &[1, 2, 3]), ErrorCode::NONE);
    host.wait(289, &[1, 2, 3]);
    assert_eq!(host.state(), "leader 2 isr [1, 2, 3]");
    host.wait(1, &[1, 2, 3]);
    assert_eq!(host.state(), "leader 1 isr [1, 2, 3]");
    assert_eq!(host.elect(PREFERRED), ErrorCode::ELECTION_NOT_NEEDED);
}

#[test]
fn a_new_controller_gives_each_broker_a_whole_session() {
    let mut host = Host::cluster(&[]);
    host.wait(8, &[]);
    host.restart(&Default::default());
    host.wait(8, &[]);
    assert_eq!(host.state(), "leader 1 isr [1, 2, 3]");
    host.wait(1, &[]);
    assert_eq!(host.state(), "leader -1 elr [1, 2, 3]");
}

#[test]
fn a_late_heartbeat_does_not_bring_a_broker_back() {
    let mut host = Host::cluster(&[]);
    let late = host.heartbeat_of(1);
    host.kill(&[1]);
    assert!(host.call(late).is_fenced);
    assert!(!host.call(host.heartbeat_of(1)).is_fenced);

    let mut stop = host.heartbeat_of(2);
    stop.want_shut_down = true;
    assert!(host.call(stop).should_shut_down);
    assert_eq!(host.state(), "leader 3 isr [3] elr [2]");
    assert!(host.call(host.heartbeat_of(2)).is_fenced);
}

#[test]
fn after_a_power_loss_of_all_an_eligible_replica_leads() {
    let mut host = Host::cluster(&[]);
    host.kill(&[1, 2, 3]);
    host.start(1);
    assert_eq!(host.state(), "leader -1 elr [2, 3]");
    host.start(2);
    host.report(1, Sound, (0, 5, 0));
    host.report(2, Sound, (0, 5, 0));
    assert_eq!(host.state(), "leader 2 isr [2] elr [3]");
    assert_eq!(host.alter_isr(2, &[1, 2]), ErrorCode::NONE);
    assert_eq!(host.state(), "leader 2 isr [1, 2]");
}

#[test]
fn without_syncs_a_crashed_replica_is_the_last_resort() {
    let mut host = Host::cluster(&[("ottla.durability", "replicated")]);
    host.kill(&[1, 2, 3]);
    host.start(3);
    assert_eq!(host.state(), "leader -1 elr [2] last known [3]");
    let epoch = host.epoch(2);
    host.start_with(2, |it| it.previous_broker_epoch = epoch);
    host.report(2, Sound, (0, 9, 0));
    host.report(3, Sound, (0, 8, 0));
    assert_eq!(host.state(), "leader 2 isr [2] last known [3]");
    host.start(2);
    host.report(2, Sound, (0, 9, 0));
    // The report of an earlier process does not count.
    host.start(2);
    host.report(3, Sound, (0, 8, 0));
    assert_eq!(host.state(), "leader -1 last known [3, 2]");
    host.report(2, Sound, (0, 7, 0));
    assert_eq!(host.state(), "leader 3 isr [3]");
}

#[test]
fn a_replica_that_was_out_of_sync_wins_only_with_proof() {
    for (outsider, winner) in [
        ((0, 99, 99), 2),
        ((1, 7, 0), 2),
        ((1, 9, 0), 1),
        ((2, 9, 8), 2),
        ((2, 9, 9), 1),
    ] {
        let mut host = Host::cluster(&[("ottla.durability", "replicated")]);
        host.kill(&[1, 2, 3]);
        (1..=3).for_each(|id| host.start(id));
        host.report(1, Sound, outsider);
        host.report(2, Sound, (1, 8, 0));
        host.report(3, Sound, EMPTY);
        assert_eq!(host.partition().leader.0, winner, "{outsider:?}");
    }
}

#[test]
fn a_replica_that_could_not_write_is_eligible_again_when_it_can() {
    let mut host = Host::cluster(&[]);
    host.kill(&[3]);
    host.report(2, Unusable, CLOSED);
    assert_eq!(host.state(), "leader 1 isr [1] last known [2]");
    host.kill(&[1]);
    host.start(2);
    assert_eq!(host.state(), "leader -1 elr [1] last known [2]");
    host.report(2, Sound, (0, 5, 0));
    assert_eq!(host.state(), "leader 2 isr [2] elr [1]");
}

#[test]
fn a_pause_of_the_controller_does_not_free_the_id_of_a_broker() {
    let mut host = Host::cluster(&[]);
    host.pause(60_000);
    let error = host.start_with(1, |it| it.log_dirs = vec![NEW_DISK]);
    assert_eq!(error, ErrorCode::DUPLICATE_BROKER_REGISTRATION);
}

#[test]
fn an_empty_disk_does_not_lead() {
    let mut host = Host::cluster(&[]);
    host.set(TOPIC, "t", "min.insync.replicas", "1");
    host.alter_isr(1, &[1]);
    let replace = |host: &mut Host| host.start_with(1, |it| it.log_dirs = vec![NEW_DISK]);
    assert_eq!(replace(&mut host), ErrorCode::DUPLICATE_BROKER_REGISTRATION);
    host.wait(9, &[2, 3]);
    assert_eq!(replace(&mut host), ErrorCode::NONE);
    assert_eq!(host.state(), "leader -1 last known [1]");
    host.report(1, Sound, EMPTY);
    host.report(2, Sound, (0, 4, 0));
    assert_eq!(
        host.elect(UNCLEAN),
        ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE
    );
    host.report(3, Sound, (0, 5, 0));
    assert_eq!(host.state(), "leader -1 last known [1]");
    assert_eq!(host.elect(UNCLEAN), ErrorCode::NONE);
    assert_eq!(host.state(), "leader 3 isr [3]");
    host.alter_isr(3, &[1, 3]);
    assert_eq!(host.partition().directories[0], NEW_DISK);
}

#[test]
fn a_failed_directory_takes_only_its_replicas_until_it_is_back() {
    let mut host = Host::empty(&[]);
    let dirs = [1, 2, 3].map(|n| Uuid([n; 16]));
    host.start_with(1, |it| it.log_dirs = dirs.to_vec());
    host.create_on(&[1]);
    let topic_id = host.controller.image().topic("t").unwrap().id;
    let topics = vec![TopicData {
        topic_id,
        partitions: vec![PartitionData::default()],
    }];
    host.call(AssignReplicasToDirsRequest {
        broker_id: 1,
        broker_epoch: host.epoch(1),
        directories: vec![DirectoryData {
            id: dirs[2],
            topics,
        }],
    });
    let mut heartbeat = host.heartbeat_of(1);
    heartbeat.offline_log_dirs.push(dirs[1]);
    host.call(heartbeat.clone());
    assert_eq!(host.state(), "leader 1 isr [1]");
    heartbeat.offline_log_dirs.push(dirs[2]);
    host.call(heartbeat);
    assert_eq!(host.state(), "leader -1 last known [1]");
    host.start_with(1, |it| it.log_dirs = dirs.to_vec());
    assert_eq!(host.state(), "leader 1 isr [1]");
}

#[test]
fn allowing_unclean_elections_holds_one() {
    let mut host = Host::cluster(&[]);
    host.kill(&[1, 2, 3]);
    assert_eq!(
        host.elect(UNCLEAN),
        ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE
    );
    host.start(1);
    host.set(TOPIC, "t", "unclean.leader.election.enable", "true");
    host.report(1, Unusable, CLOSED);
    assert_eq!(host.state(), "leader -1 elr [2, 3]");
    host.report(1, Sound, EMPTY);
    assert_eq!(host.state(), "leader 1 isr [1]");
}

#[test]
fn stale_and_invalid_changes_of_the_isr_are_refused() {
    let mut host = Host::cluster(&[]);
    for (sender, isr) in [
        (2, [1, 2]),
        (1, [1, 1]),
        (1, [1, 4]),
        (1, [2, 3]),
        (4, [1, 2]),
    ] {
        assert_eq!(host.alter_isr(sender, &isr), ErrorCode::INVALID_REQUEST);
    }
    let old = host.isr_request(1, &[1, 3]);
    host.kill(&[3]);
    assert_eq!(host.send(old.clone()), ErrorCode::INVALID_UPDATE_VERSION);
    let expand = host.isr_request(1, &[1, 2, 3]);
    assert_eq!(host.send(expand.clone()), ErrorCode::INELIGIBLE_REPLICA);
    host.start(3);
    assert_eq!(host.send(expand), ErrorCode::INELIGIBLE_REPLICA);
    host.kill(&[1]);
    assert_eq!(host.send(old.clone()), ErrorCode::FENCED_LEADER_EPOCH);
    host.start(1);
    assert_eq!(host.send(old), ErrorCode::STALE_BROKER_EPOCH);
}

#[test]
fn damaged_replicas_resign_except_the_last() {
    let mut host = Host::cluster(&[]);
    for id in [3, 1, 2] {
        host.report(id, Damaged, (0, 5, 5));
    }
    assert_eq!(host.state(), "leader 2 isr [2]");
    assert_eq!(host.partition().leader_epoch.0, 3);
}

#[test]
fn a_new_min_isr_leaves_no_stale_replica_eligible() {
    let mut host = Host::cluster(&[]);
    let decided_before = host.isr_request(1, &[1, 2]);
    host.set(TOPIC, "t", "min.insync.replicas", "3");
    assert_eq!(host.send(decided_before), ErrorCode::INVALID_UPDATE_VERSION);
    host.alter_isr(1, &[1, 2]);
    assert_eq!(host.state(), "leader 1 isr [1, 2] elr [3]");
    host.set(TOPIC, "t", "min.insync.replicas", "2");
    assert_eq!(host.state(), "leader 1 isr [1, 2]");
}

#[test]
fn a_drained_broker_leads_only_if_nobody_else_can() {
    let mut host = Host::cluster(&[]);
    host.set(BROKER, "1", "ottla.drained", "true");
    assert_eq!(host.state(), "leader 2 isr [1, 2, 3]");
    host.kill(&[2, 3]);
    assert_eq!(host.state(), "leader 1 isr [1] elr [3]");
    host.start(2);
    assert_eq!(host.alter_isr(1, &[1, 2]), ErrorCode::NEW_LEADER_ELECTED);
    assert_eq!(host.state(), "leader 2 isr [1, 2]");
    host.set(BROKER, "1", "ottla.drained", "false");
    assert_eq!(host.state(), "leader 1 isr [1, 2]");
}

#[test]
fn a_reassignment_ends_when_enough_of_its_target_is_in_sync() {
    let mut host = Host::cluster(&[]);
    host.kill(&[2]);
    assert_eq!(host.reassign(Some(&[4, 2])), ErrorCode::NONE);
    host.alter_isr(1, &[1, 3, 4]);
    assert_eq!(
        host.state(),
        "leader 1 isr [4, 1, 3] adding [4] removing [1, 3]"
    );
    let all = ListPartitionReassignmentsRequest::default();
    assert_eq!(
        host.call(all.clone()).topics[0].partitions[0].replicas,
        [4, 2, 1, 3]
    );
    host.start(2);
    assert_eq!(
        host.alter_isr(1, &[1, 2, 3, 4]),
        ErrorCode::NEW_LEADER_ELECTED
    );
    assert_eq!(host.state(), "leader 4 isr [4, 2]");
    assert_eq!(host.call(all).topics, []);
}

#[test]
fn a_reassignment_is_not_cancelled_if_that_would_lose_records() {
    let mut host = Host::cluster(&[]);
    assert_eq!(host.reassign(None), ErrorCode::NO_REASSIGNMENT_IN_PROGRESS);
    assert_eq!(
        host.reassign(Some(&[5])),
        ErrorCode::INVALID_REPLICA_ASSIGNMENT
    );
    host.start(5);
    host.set(TOPIC, "t", "min.insync.replicas", "1");
    host.reassign(Some(&[4, 5]));
    host.alter_isr(1, &[1, 4]);
    host.kill(&[1]);
    assert_eq!(host.reassign(None), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    host.alter_isr(4, &[2, 4]);
    // A new target does not change what a cancellation goes back to.
    host.reassign(Some(&[5]));
    assert_eq!(host.reassign(None), ErrorCode::NONE);
    assert_eq!(host.state(), "leader 2 isr [2]");
    assert_eq!(numbers(&host.partition().replicas), [1, 2, 3]);
}

#[test]
fn an_unregistered_broker_is_not_eligible() {
    let mut host = Host::cluster(&[]);
    host.kill(&[3]);
    let request = UnregisterBrokerRequest { broker_id: 1 };
    assert_eq!(host.call(request.clone()).error_code, 0);
    assert_eq!(host.state(), "leader 2 isr [2] last known [1]");
    assert_eq!(
        ErrorCode(host.call(request).error_code),
        ErrorCode::BROKER_ID_NOT_REGISTERED
    );
}

#[test]
fn only_a_lost_log_makes_way_for_a_fenced_replica() {
    let mut host = Host::cluster(&[]);
    host.kill(&[3, 2]);
    host.report(1, Damaged, CLOSED);
    assert_eq!(host.state(), "leader 1 isr [1] elr [2]");
    host.report(1, Lost, CLOSED);
    assert_eq!(host.state(), "leader -1 elr [2]");
}

#[test]
fn the_last_candidate_without_its_log_makes_way_for_the_best_of_all_copies() {
    let mut host = Host::cluster(&[("min.insync.replicas", "1")]);
    host.alter_isr(1, &[1]);
    host.kill(&[3]);
    host.report(1, Lost, CLOSED);
    host.report(1, Sound, EMPTY);
    host.report(2, Sound, (0, 4, 0));
    assert_eq!(host.state(), "leader -1");
    host.start(3);
    host.report(3, Sound, (0, 5, 0));
    assert_eq!(host.state(), "leader 3 isr [3]");
}

#[test]
fn a_cancellation_does_not_remove_the_last_log() {
    let mut host = Host::cluster(&[]);
    host.reassign(Some(&[4]));
    for id in 1..=3 {
        host.report(id, Lost, CLOSED);
    }
    assert_eq!(host.reassign(None), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    for id in 1..=3 {
        host.report(id, Sound, EMPTY);
    }
    host.report(4, Sound, (0, 5, 0));
    assert_eq!(host.state(), "leader 4 isr [4]");
}

#[test]
fn a_cancellation_does_not_rely_on_a_fenced_replica() {
    let mut host = Host::cluster(&[]);
    host.start(5);
    host.reassign(Some(&[4, 5]));
    host.alter_isr(1, &[1, 4]);
    host.kill(&[1]);
    assert_eq!(host.reassign(None), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    host.kill(&[4]);
    assert_eq!(host.reassign(None), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
}

#[test]
fn a_partition_that_starts_below_its_min_isr_survives_its_leader() {
    let mut host = Host::empty(&[]);
    (1..=3).for_each(|id| host.start(id));
    host.kill(&[2, 3]);
    host.create_on(&[1, 2, 3]);
    host.kill(&[1]);
    host.start(3);
    assert_eq!(host.state(), "leader 3 isr [3] elr [2, 1]");
    assert!(
        host.partition()
            .directory(host.partition().leader)
            .is_some()
    );
}

#[test]
fn a_sole_replica_that_was_never_reported_returns_with_the_failed_directory() {
    let mut host = Host::empty(&[]);
    let dirs = [1, 2].map(|n| Uuid([n; 16]));
    host.start_with(1, |it| it.log_dirs = dirs.to_vec());
    host.create_on(&[1]);
    let mut heartbeat = host.heartbeat_of(1);
    heartbeat.offline_log_dirs.push(dirs[1]);
    host.call(heartbeat);
    host.start_with(1, |it| it.log_dirs = vec![dirs[0]]);
    assert_eq!(host.state(), "leader -1 last known [1]");
    host.start_with(1, |it| it.log_dirs = dirs.to_vec());
    assert_eq!(host.state(), "leader 1 isr [1]");
}

#[test]
fn an_unclean_election_waits_for_a_running_replica_that_cannot_show_its_log() {
    let mut host = Host::cluster(&[]);
    host.alter_isr(1, &[1, 2]);
    host.report(1, Unusable, CLOSED);
    host.kill(&[2]);
    host.report(1, Unusable, CLOSED);
    host.report(3, Sound, (0, 1, 1));
    assert_eq!(
        host.elect(UNCLEAN),
        ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE
    );
    host.kill(&[1]);
    assert_eq!(host.elect(UNCLEAN), ErrorCode::NONE);
}

#[test]
fn a_replica_without_its_log_waits_for_a_disk_that_is_only_absent() {
    let mut host = Host::empty(&[("min.insync.replicas", "2")]);
    (1..=2).for_each(|id| host.start(id));
    host.create_on(&[1, 2]);
    host.wait(10, &[1]);
    host.start_with(2, |it| it.log_dirs = vec![NEW_DISK]);
    host.report(1, Lost, CLOSED);
    assert_eq!(host.state(), "leader -1 last known [2]");
}
