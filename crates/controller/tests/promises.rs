//! Promises of this crate, each with a planted bug that breaks it.
#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

use std::collections::BTreeSet;

use crate::common::Host;
use ottla_controller::{Request, Response};
use protocol::create_partitions_request::CreatePartitionsTopic;
use protocol::create_topics_request::CreatableTopic;
use protocol::{AllocateProducerIdsRequest, CreatePartitionsRequest, CreateTopicsRequest, Str};
use types::{BrokerId, ErrorCode, Uuid};

/// C10: blocks of producer ids never overlap.
fn blocks_are_disjoint() -> bool {
    let mut host = Host::new(&[]);
    let broker_epoch = host.controller.image().broker(BrokerId(1)).unwrap().epoch;
    let mut starts = BTreeSet::new();
    (0..3).all(|_| {
        let request = AllocateProducerIdsRequest {
            broker_id: 1,
            broker_epoch,
        };
        match host.ask(Request::AllocateProducerIds(request)).0 {
            Response::AllocateProducerIds(response) => starts.insert(response.producer_id_start),
            other => panic!("{other:?}"),
        }
    })
}

/// G10: the coordinator partition of a group never changes.
fn groups_stay_where_they_are() -> bool {
    let mut host = Host::new(&[]);
    let name = Str::from("__consumer_offsets");
    let offsets = CreatableTopic {
        name: name.clone(),
        num_partitions: 2,
        replication_factor: 1,
        ..Default::default()
    };
    host.ask(Request::CreateTopics(CreateTopicsRequest {
        topics: vec![offsets],
        ..Default::default()
    }));
    let grow = CreatePartitionsTopic {
        name: name.clone(),
        count: 3,
        assignments: None,
    };
    let (answer, records) = host.ask(Request::CreatePartitions(CreatePartitionsRequest {
        topics: vec![grow],
        ..Default::default()
    }));
    let Response::CreatePartitions(answer) = answer else {
        panic!("{answer:?}");
    };
    let refused = answer.results[0].error_code == ErrorCode::INVALID_PARTITIONS.0;
    assert_eq!(refused, records.is_empty(), "{answer:?}");
    let topic = host.controller.image().topic(&name).unwrap();
    assert_eq!(topic.partitions.len(), if refused { 2 } else { 3 });
    refused
}

/// C2: a process has one broker epoch.
fn a_retry_keeps_the_epoch() -> bool {
    let mut host = Host::empty(&[]);
    let first = host.register(1, Uuid([1; 16]));
    host.register(1, Uuid([1; 16])) == first
}

/// C13: no node skips a record.
fn an_unknown_record_is_refused() -> bool {
    let mut image = Host::new(&[]).controller.image().clone();
    image
        .apply(&protocol::ZkMigrationStateRecord::default().into())
        .is_err()
}

fn offsets_are_replicated() -> bool {
    let mut host = Host::cluster(&[]);
    host.create("__consumer_offsets", 1, 3);
    let topic = host.controller.image().topic("__consumer_offsets").unwrap();
    topic.replication_factor() == 3
}

fn a_resignation_can_end() -> bool {
    let mut host = Host::cluster(&[]);
    host.kill(&[3]);
    host.report(2, partition::Health::Unusable, (-1, -1, -1));
    host.report(2, partition::Health::Sound, (0, 5, 0));
    host.partition().elr == [BrokerId(2)]
}

fn a_partition_below_its_min_isr_starts_with_an_elr() -> bool {
    let mut host = Host::empty(&[]);
    (1..=3).for_each(|id| host.start(id));
    host.kill(&[2, 3]);
    host.create_on(&[1, 2, 3]);
    host.partition().elr.len() == 2
}

fn a_sole_replica_returns_with_its_directory() -> bool {
    let mut host = Host::empty(&[]);
    let dirs = [1, 2].map(|n| Uuid([n; 16]));
    host.start_with(1, |it| it.log_dirs = dirs.to_vec());
    host.create_on(&[1]);
    for online in [&dirs[..1], &dirs] {
        host.start_with(1, |it| it.log_dirs = online.to_vec());
    }
    host.partition().has_leader()
}

fn a_cancellation_keeps_the_last_log() -> bool {
    let mut host = Host::cluster(&[]);
    host.reassign(Some(&[4]));
    for id in 1..=3 {
        host.report(id, partition::Health::Lost, (-1, -1, -1));
    }
    !host.reassign(None).is_none()
}

/// Each promise, and the planted bug that breaks it.
const PROMISES: &[(&str, fn() -> bool)] = &[
    (
        "replication-cancellation-removes-last-log",
        a_cancellation_keeps_the_last_log,
    ),
    (
        "replication-new-partition-lacks-elr",
        a_partition_below_its_min_isr_starts_with_an_elr,
    ),
    (
        "replication-sole-replica-stays-lost",
        a_sole_replica_returns_with_its_directory,
    ),
    (
        "replication-forgets-resigned-replica",
        a_resignation_can_end,
    ),
    (
        "controller-repeated-registration-gets-new-epoch",
        a_retry_keeps_the_epoch,
    ),
    (
        "controller-skips-unknown-record",
        an_unknown_record_is_refused,
    ),
    (
        "group-offsets-topic-has-one-replica",
        offsets_are_replicated,
    ),
    ("controller-assigns-producer-ids-twice", blocks_are_disjoint),
    ("group-offsets-topic-can-grow", groups_stay_where_they_are),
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
