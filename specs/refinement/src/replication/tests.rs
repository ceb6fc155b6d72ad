//! Guards that no planted bug reaches. The scenarios `m1-specified` and `m2-specified-synced` show the others.

use super::spec::{Action, Decision, Replica, Replication, Rules};
use crate::log::{Log, Tip};

fn decision(epoch: i32, leader: i32, isr: &[i32]) -> Decision {
    Decision {
        leader_epoch: epoch,
        partition_epoch: epoch,
        leader: Some(leader),
        isr: isr.to_vec(),
        has_complete_replica: true,
        replicas: vec![1, 2, 3],
        replication_factor: 3,
        ..Decision::default()
    }
}

/// It has synced so many records of epoch 0.
fn replica(records: i64) -> Replica {
    Replica {
        log: Log::new(0, records, [(0, 0)].into_iter()),
        written: records,
        durable: records,
        owed: records,
        rules: Rules {
            needs_sync: true,
            min_isr: 1,
        },
        ..Replica::default()
    }
}

/// Node 1 leads epoch 1 with two records. Node 2 has one of them, and the leader has agreed with that.
fn cluster() -> Result<Replication, String> {
    let (mut it, from) = (
        Replication::default(),
        Tip {
            epoch: Some(0),
            end: 1,
        },
    );
    it.decide(&decision(1, 1, &[1, 2]), false)?;
    it.open(1, &replica(2))?;
    it.open(2, &replica(1))?;
    it.apply(1, &Action::BecomeLeader(decision(1, 1, &[1, 2])))?;
    it.apply(
        2,
        &Action::BecomeFollower {
            leader_epoch: 1,
            partition_epoch: 1,
        },
    )?;
    it.apply(
        2,
        &Action::SendFetch {
            epoch: 1,
            from,
            held: from.end,
        },
    )?;
    it.apply(
        1,
        &Action::ReceiveFetch {
            follower: 2,
            from,
            held: from.end,
        },
    )?;
    it.apply(2, &Action::ReceiveAgreement { high_watermark: 0 })?;
    Ok(it)
}

#[test]
fn each_guard_allows_one_action_and_refuses_its_neighbour() {
    let copy = |epoch| Action::Copy {
        epoch,
        base: 1,
        next: 2,
    };
    let cut = |to| Action::Truncate {
        to: Some(to),
        asked_in: Some(1),
    };
    let fetch = |end| Action::ReceiveFetch {
        follower: 2,
        held: end,
        from: Tip {
            epoch: Some(0),
            end,
        },
    };
    let lead = |isr| Action::BecomeLeader(decision(1, 1, isr));
    for (node, allowed, refused, guard) in [
        (2, copy(0), copy(1), "the leader must have the batch"),
        (2, cut(1), cut(0), "must keep what the leader has"),
        (1, fetch(1), fetch(2), "must have sent it"),
        (1, lead(&[1, 2]), lead(&[1]), "must have decided"),
        (
            1,
            Action::Commit { to: 1 },
            Action::Commit { to: 0 },
            "must rise",
        ),
        (
            1,
            Action::TakeBack { to: 2 },
            Action::TakeBack { to: 1 },
            "must not be written",
        ),
        (
            1,
            Action::DeleteRecords { before: 0 },
            Action::DeleteRecords { before: 1 },
            "must be committed",
        ),
    ] {
        assert_eq!(cluster().unwrap().apply(node, &allowed), Ok(()));
        let text = cluster().unwrap().apply(node, &refused).unwrap_err();
        assert!(text.contains(guard), "{text}");
    }
}

#[test]
fn only_a_fault_explains_a_shorter_log_or_a_leader_from_outside() {
    let mut it = cluster().unwrap();
    assert!(it.open(2, &replica(0)).is_err());
    it.lose_log(2);
    assert_eq!(it.open(2, &replica(0)), Ok(()));
    assert!(it.decide(&decision(2, 3, &[3]), false).is_err());
    assert_eq!(it.decide(&decision(2, 3, &[3]), true), Ok(()));
}
